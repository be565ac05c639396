import { MessageType } from '../../../core/protocol/messages.ts'
import type { Action, Rule } from '../actions.ts'
import type { PlaygroundCommand } from '../command.ts'
import type { PlaygroundRun } from '../run.ts'
import type { World } from '../world.ts'

/** Maps each sentence to a predicate that must hold for the run when it is shown; null if no run can show it. */
export type Sentences = Readonly<Record<string, ((world: World) => boolean) | null>>

export interface Beat {
  /** Starts a new run with this rule. */
  readonly begins?: Rule
  /** The actions to perform before the text is shown. */
  readonly play: (script: Script) => void
  readonly sentences: Sentences
}

export function beat(play: Beat['play'], sentences: Sentences): Beat {
  return { play, sentences }
}

/** A short explanation on a run of three replicas. */
export interface Chapter {
  /** Identifies the chapter in links. */
  readonly name: string
  readonly title: string
  readonly beats: readonly Beat[]
}

export function wordsOf(beat: Beat): string {
  return Object.keys(beat.sentences).join(' ')
}

/** The actions of each beat. They are the same in each run of the same rule. */
export type Acts = readonly (readonly Action[])[]

/** Plays the beats from `from` up to the next one that starts a new run. Calls `onBeat` after each. */
export function playBeats(
  { beats }: Chapter,
  from: number,
  run: PlaygroundRun,
  onBeat: (beat: Beat, number: number) => void = () => {},
): Acts {
  run.replace([])
  const acts: Action[][] = []
  const script = new Script(run)
  for (const [number, beat] of beats.entries()) {
    if (number < from) continue
    if (number > from && beat.begins !== undefined) break
    const before = run.actions.length
    beat.play(script)
    acts.push(run.actions.slice(before))
    onBeat(beat, number)
  }
  return acts
}

/** Performs user actions on a run, addressing messages by type. Throws if an action is impossible. */
export class Script {
  readonly #run: PlaygroundRun

  constructor(run: PlaygroundRun) {
    this.#run = run
  }

  do(action: Action): this {
    const why = this.#run.do(action)
    if (why !== null) throw new Error(`${JSON.stringify(action)}: ${why}`)
    return this
  }

  propose(replica: number, command: PlaygroundCommand): this {
    return this.do({ kind: 'propose', replica, command })
  }

  step(times = 1): this {
    for (let i = 0; i < times; i++) this.do({ kind: 'step' })
    return this
  }

  until(holds: (world: World) => boolean): this {
    while (!holds(this.#run.world)) {
      const { isSettled, isStuck } = this.#run.world
      if (isSettled || isStuck) throw new Error('the condition that the chapter waits for never holds')
      this.step()
    }
    return this
  }

  settle(): this {
    return this.until((world) => world.isSettled)
  }

  /** Steps until all pending disk writes are durable. */
  write(): this {
    return this.until(({ replicas }) => replicas.every(({ up, journal, durable }) => !up || durable === journal.length))
  }

  /** Delivers, holds or drops the newest message of this type from `from` to `to`. */
  send(kind: 'deliver' | 'hold' | 'drop', type: keyof typeof MessageType, from: number, to: number): this {
    const found = [...this.#run.world.messages.values()].filter(
      (sent) => sent.message.type === MessageType[type] && sent.from === from && sent.to === to,
    )
    return this.do({ kind, message: found.at(-1)?.number ?? 0 })
  }

  /** Delivers a request and its response manually. */
  ask(request: keyof typeof MessageType, response: keyof typeof MessageType, from: number, to: number): this {
    return this.send('deliver', request, from, to).write().send('deliver', response, to, from)
  }

  /** Makes the replica recover instance 0.1, and delivers the helper's response. */
  takeOver(replica: number, helper: number): this {
    return this.do({ kind: 'recover', replica, row: 0, slot: 1 }).write().ask('recover', 'recoverOk', replica, helper)
  }
}
