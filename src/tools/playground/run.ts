import { loadEngine } from '../../consensus/engine/load.ts'
import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import type { Core } from '../../consensus/protocol/core.ts'
import { type Action, MAX_ACTIONS, type Setup } from './actions.ts'
import { whyImpossible } from './command.ts'
import { World } from './world.ts'

/** Commands of one run: more do not fit into the picture. */
export const MAX_COMMANDS = 40

/** What a run needs to begin, and to begin again. Only one run uses it at a time. */
export type Lab = Awaited<ReturnType<typeof openLab>>

/** Rejects like `loadEngine`. */
export async function openLab(setup: Setup, CoreOfRule: typeof Core) {
  const { replicas } = setup
  const engines = await Promise.all(Array.from({ length: replicas }, () => loadEngine({ replicas })))
  return { setup, engines, CoreOfRule }
}

/** The actions of a reader, and what they led to. */
export class Run {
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

  /** Why the action cannot be done now, for people; null if it can. */
  whyNot(action: Action): string | null {
    if (this.#actions.length >= MAX_ACTIONS)
      return `A run has at most ${MAX_ACTIONS} actions. Undo some, or begin anew.`
    const { replicas, requests, messages } = this.world
    if ('message' in action) return messages.has(action.message) ? null : 'This message is not on its way any more.'
    if (!('replica' in action)) return null
    const { up, failure, known } = replicas[action.replica] as (typeof replicas)[number]
    if (action.kind === 'restart') return whyNoRestart(action.replica, up, failure)
    if (!up) return `Replica ${action.replica} is down.`
    if (action.kind === 'recover') {
      const phase = known.get(`${action.row}.${action.slot}`)?.phase
      const isOpen = phase !== undefined && phase !== 'committed' && phase !== 'executed'
      return isOpen ? null : 'There is nothing to finish.'
    }
    if (action.kind !== 'propose') return null
    if (requests.length >= MAX_COMMANDS) return `A run has at most ${MAX_COMMANDS} commands. Undo some, or begin anew.`
    return whyImpossible(action.command)
  }

  /** Returns why it cannot be done; null if it was done. */
  do(action: Action): string | null {
    const why = this.whyNot(action)
    if (why !== null) return why
    if (action.kind === 'step') {
      // Nothing happens any more before somebody does something.
      if (this.world.isSettled || this.world.isStuck) return null
      this.world.step()
    } else {
      this.world.isStuck = false
      apply(this.world, action)
    }
    this.#actions.push(action)
    return null
  }

  /** Begins anew, and does everything again except the last `count` actions. */
  undo(count = 1): void {
    this.replace(this.#actions.slice(0, Math.max(0, this.#actions.length - count)))
  }

  /** Begins anew with these actions. Throws an `EpaxosError` with code `malformed` if one of them cannot be done. */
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
  return failure === null ? null : `Replica ${replica} has stopped itself for good: ${failure}.`
}
