import { MessageType } from '../../../consensus/protocol/messages.ts'
import type { Action, Rule } from '../actions.ts'
import type { Command } from '../command.ts'
import type { Run } from '../run.ts'
import type { World } from '../world.ts'

/**
 * Sentences, and what must be true of the run when a reader has each before him; null for what no run can show.
 */
export type Sentences = Readonly<Record<string, ((world: World) => boolean) | null>>

export interface Beat {
  /** The run begins anew, by this rule. */
  readonly begins?: Rule
  /** What happens before it is said. */
  readonly play: (script: Script) => void
  readonly says: Sentences
}

export function beat(play: Beat['play'], says: Sentences): Beat {
  return { play, says }
}

/** A short explanation on a run of three replicas. */
export interface Chapter {
  /** In links. */
  readonly name: string
  readonly title: string
  readonly beats: readonly Beat[]
}

export function wordsOf(beat: Beat): string {
  return Object.keys(beat.says).join(' ')
}

/** The actions of each beat. They are the same in each run of the same rule. */
export type Acts = readonly (readonly Action[])[]

/** Plays the beats from `from` on, up to the next one that begins anew; `told` is called after each. */
export function playBeats(
  { beats }: Chapter,
  from: number,
  run: Run,
  told: (beat: Beat, number: number) => void = () => {},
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
    told(beat, number)
  }
  return acts
}

/** Does to a run what a reader could do, and names messages by what they are. Throws if it cannot be done. */
export class Script {
  readonly #run: Run

  constructor(run: Run) {
    this.#run = run
  }

  do(action: Action): this {
    const why = this.#run.do(action)
    if (why !== null) throw new Error(`${JSON.stringify(action)}: ${why}`)
    return this
  }

  propose(replica: number, command: Command): this {
    return this.do({ kind: 'propose', replica, command })
  }

  step(times = 1): this {
    for (let i = 0; i < times; i++) this.do({ kind: 'step' })
    return this
  }

  until(holds: (world: World) => boolean): this {
    while (!holds(this.#run.world)) {
      const { isSettled, isStuck } = this.#run.world
      if (isSettled || isStuck) throw new Error('what the story waits for does not happen')
      this.step()
    }
    return this
  }

  settle(): this {
    return this.until((world) => world.isSettled)
  }

  /** Until everything is on the disks that was to be written. */
  write(): this {
    return this.until(({ replicas }) => replicas.every(({ up, journal, durable }) => !up || durable === journal.length))
  }

  /** With the newest message of this type between the two. */
  send(kind: 'deliver' | 'hold' | 'drop', type: keyof typeof MessageType, from: number, to: number): this {
    const found = [...this.#run.world.messages.values()].filter(
      (sent) => sent.message.type === MessageType[type] && sent.from === from && sent.to === to,
    )
    return this.do({ kind, message: found.at(-1)?.number ?? 0 })
  }

  /** Question and answer, by hand. */
  ask(question: keyof typeof MessageType, answer: keyof typeof MessageType, from: number, to: number): this {
    return this.send('deliver', question, from, to).write().send('deliver', answer, to, from)
  }

  /** The replica takes over 0.1, and hears what the helper knows of it. */
  takeOver(replica: number, helper: number): this {
    return this.do({ kind: 'recover', replica, row: 0, slot: 1 }).write().ask('recover', 'recoverOk', replica, helper)
  }
}
