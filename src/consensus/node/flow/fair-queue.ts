import { LIGHT_WORK } from './work.ts'

/** After this long, a waiting connection is overdue whatever its debt, and a slice starts whatever is in flight. */
export const MAX_WAIT_MS = 1000

/** What the scheduler knows of a connection. Ports use its `Share` instead. */
export class Contender {
  /** Called with the work of the turn that the connection waits for; null if it does not wait. */
  onTurn: ((work: number) => void) | null = null
  /** Since when it waits, in ms. */
  sinceMs = 0
  /** Whether its port refuses input that is late. */
  hasDeadline = false
  /** The predicted work of its input, and of one command beyond `COMMAND_WORK` and its size. */
  inputWork = 0
  extraWork = 0
  /** Whether its last turn has submitted no request, because the port served it by itself. */
  isUnused = false
  /** The predicted work that it has submitted while it was heavy, and that has no response yet. */
  heavyWork = 0
  /** The virtual time at which its charged work ends. */
  finish = 0
}

/** The heavy connections that wait for a turn, and their order (flow.md). */
export class FairQueue {
  /** The connections that wait, in order of arrival. */
  readonly waiting: Set<Contender> = new Set()
  /** The virtual time: the {@link Contender.finish} of a connection without debt. */
  #now = 0
  #isOverdueNext = false

  /** Call this when a connection begins to compete. Without debt, it goes before those that are just due. */
  enter(contender: Contender): void {
    contender.finish = Math.max(contender.finish, this.#now - 1)
  }

  add(contender: Contender, nowMs: number): void {
    contender.sinceMs = nowMs
    this.waiting.add(contender)
  }

  remove(contender: Contender): void {
    contender.onTurn = null
    this.waiting.delete(contender)
  }

  /** Returns the connection that has waited longest, if it is overdue. */
  overdue(nowMs: number): Contender | undefined {
    const [first] = this.waiting
    return first !== undefined && nowMs >= first.sinceMs + MAX_WAIT_MS ? first : undefined
  }

  /** Returns the connection with the least debt. Every other turn goes to an overdue one, if there is one. */
  next(nowMs: number): Contender | undefined {
    let [best] = this.waiting
    if (best === undefined || (this.#isOverdueNext && best === this.overdue(nowMs))) return best
    for (const other of this.waiting) if (other.finish + other.heavyWork < best.finish + best.heavyWork) best = other
    this.#now = Math.max(this.#now, best.finish)
    return best
  }

  /** Removes a connection whose turn begins. */
  take(contender: Contender): void {
    this.remove(contender)
    this.#isOverdueNext = !this.#isOverdueNext
  }

  /** Commands that the port serves by itself get no response from the replica, so a turn has a price too. */
  chargeTurn(contender: Contender): void {
    contender.finish += LIGHT_WORK
  }

  /** Charges the work of a request that has its response. */
  charge(contender: Contender, work: number): void {
    contender.finish = Math.max(contender.finish, this.#now) + work
    // Work that has kept no connection waiting leaves no debt.
    if (this.waiting.size === 0) this.#now = contender.finish
  }
}
