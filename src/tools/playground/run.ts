/**
 * A run of the playground. Time, links and disks are virtual, and random numbers have a fixed seed, so its actions
 * determine it: undo replays all but the last, and a link encodes all of them. After a change of the protocol, an old
 * link may give another run. The actions affect only liveness, so a user cannot make replicas diverge. Checkpoints and
 * membership changes are left out.
 */
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { loadEngine } from '../../core/engine/load.ts'
import type { Core } from '../../core/protocol/core.ts'
import { type Action, MAX_ACTIONS, type Setup } from './actions.ts'
import { whyImpossible } from './command.ts'
import { World } from './world.ts'

/** The limit of commands per run; more do not fit into the diagram. */
export const MAX_COMMANDS = 40

/** The resources that a run needs to start and restart. Only one run uses them at a time. */
export type Lab = Awaited<ReturnType<typeof openLab>>

/** Rejects like `loadEngine`. */
export async function openLab(setup: Setup, CoreOfRule: typeof Core) {
  const { replicas } = setup
  const engines = await Promise.all(Array.from({ length: replicas }, () => loadEngine({ replicas })))
  return { setup, engines, CoreOfRule }
}

/** A sequence of user actions, and the resulting world. */
export class PlaygroundRun {
  readonly lab: Lab
  world: World
  #actions: Action[] = []

  constructor(lab: Lab) {
    this.lab = lab
    this.world = new World(lab)
  }

  get actions(): readonly Action[] {
    return this.#actions
  }

  /** Returns a message for the user if the action is impossible now, and null otherwise. */
  whyNot(action: Action): string | null {
    if (this.#actions.length >= MAX_ACTIONS)
      return `A run has at most ${MAX_ACTIONS} actions. Undo some, or start over.`
    const { replicas, requests, messages } = this.world
    if ('message' in action) return messages.has(action.message) ? null : 'This message is no longer in flight.'
    if (!('replica' in action)) return null
    const { up, failure, known } = replicas[action.replica] as (typeof replicas)[number]
    if (action.kind === 'restart') return whyNoRestart(action.replica, up, failure)
    if (!up) return `Replica ${action.replica} is down.`
    if (action.kind === 'recover') {
      const phase = known.get(`${action.row}.${action.slot}`)?.phase
      const isOpen = phase !== undefined && phase !== 'committed' && phase !== 'executed'
      return isOpen ? null : 'There is nothing to recover.'
    }
    if (action.kind !== 'propose') return null
    if (requests.length >= MAX_COMMANDS) return `A run has at most ${MAX_COMMANDS} commands. Undo some, or start over.`
    return whyImpossible(action.command)
  }

  /** Returns why it cannot be done; null if it was done. */
  do(action: Action): string | null {
    const why = this.whyNot(action)
    if (why !== null) return why
    if (action.kind === 'step') {
      // Nothing more happens until the user acts.
      if (this.world.isSettled || this.world.isStuck) return null
      this.world.step()
    } else {
      this.world.isStuck = false
      apply(this.world, action)
    }
    this.#actions.push(action)
    return null
  }

  /** Replays the run without its last `count` actions. */
  undo(count = 1): void {
    this.replace(this.#actions.slice(0, Math.max(0, this.#actions.length - count)))
  }

  /** Replays the run with these actions. Throws an `EpaxosError` with code `malformed` if one is impossible. */
  replace(actions: readonly Action[]): void {
    this.#actions = []
    this.world = new World(this.lab)
    for (const [at, action] of actions.entries()) {
      const why = this.do(action)
      if (why === null) continue
      const where = `This link cannot be followed beyond its action ${at + 1}`
      throw new EpaxosError(ErrorCode.malformed, `${where}: ${why} It was probably made by another version.`)
    }
  }
}

function apply(world: World, action: Exclude<Action, { readonly kind: 'step' }>): void {
  if (action.kind === 'propose') world.propose(action.replica, action.command)
  else if (action.kind === 'recover') world.takeOver(action.replica, action.row, action.slot)
  else if ('replica' in action) world[action.kind](action.replica)
  else if ('message' in action) world[action.kind](action.message)
  else world.deliverByHand(action.kind === 'by-hand')
}

function whyNoRestart(replica: number, up: boolean, failure: string | null): string | null {
  if (up) return `Replica ${replica} is running.`
  return failure === null ? null : `Replica ${replica} has halted permanently: ${failure}.`
}
