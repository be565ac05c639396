import { InputAge } from './input-age.ts'
import { LIGHT_WORK, MIN_QUANTUM_WORK, SLICE_WORK, WORK_PER_MS } from './work.ts'

/** After this long, a waiting connection is overdue, and is served out of turn. No pause of the scheduler is longer. */
export const MAX_WAIT_MS = 1000

/** Input counts as at most this old. Otherwise a deep pipeline would always win by age (see {@link FairQueue}). */
const MAX_AGE_MS = 1000

/** {@link FairQueue} gives half of the work by debt, and half by age. One half may lead the other by this much. */
const MAX_LEAD_WORK = 1000 * WORK_PER_MS

/**
 * Why a connection may submit work: it has the least `debt`, the oldest input (`age`), input that is old and keeps
 * arriving (`growth`), or it is `overdue`. All but `debt` count towards the half of the work that is given by age.
 */
export type Reason = 'debt' | 'age' | 'growth' | 'overdue'

/** What the scheduler knows of a connection. */
export class Contender {
  /** Called with its next quantum, the amount of work that the connection may submit; null if it does not wait. */
  onQuantum: ((work: number) => void) | null = null
  /** When the connection began to wait, in ms. */
  sinceMs = 0
  /** When it last had a quantum, in ms. */
  quantumMs = Number.NEGATIVE_INFINITY
  readonly input: InputAge = new InputAge()
  /** Whether its port, the server of its protocol, refuses input that has waited for too long. */
  hasDeadline = false
  /** Whether the cost of its commands is still unknown, so that it is predicted from other new connections. */
  isNewcomer = true
  /** The predicted work of all its waiting input; and what one command costs beyond its size and a fixed amount. */
  inputWork = 0
  extraWork = 0
  /** The factor by which {@link inputWork} exceeds an estimate from only the size and the number of the commands. */
  workFactor = 1
  /** The reason for its last quantum; null if it had no competitors. */
  reason: Reason | null = null
  /** Whether its last quantum has submitted no request to the replica, because the port responded by itself. */
  isUnused = false
  /** The work that was counted in advance for its last quantum; 0 once that quantum has submitted a request. */
  advanceWork = 0
  /** The predicted work that it has in flight from the quanta that it got as a heavy connection. */
  heavyWork = 0
  /**
   * Virtual times. `finish` advances by all work charged to the connection, and `finishByAge` by the work that it was
   * given by age. Its debt is how far `finish` is ahead of the virtual time of the queue.
   */
  finish = 0
  finishByAge = 0
}

/**
 * The heavy connections, which are those with much work, in the order in which they get quanta. A quantum allows a
 * connection to submit some amount of work, and what it submits becomes its debt. Half of the work goes to the least
 * debt, so that a modest client does not wait for a crowd. The other half goes to the oldest input, because an equal
 * share is not enough for a connection that carries all the requests of an application.
 */
export class FairQueue {
  /** The connections that wait, in order of arrival. */
  readonly waiting: Set<Contender> = new Set()
  /** The virtual times: the {@link Contender.finish} and {@link Contender.finishByAge} that mean no debt. */
  #now = 0
  #nowByAge = 0
  /** How much more work was given by age than by debt; and within the half by age, how much more for `growth`. */
  #leadWork = 0
  #growthLeadWork = 0
  #isOverdueNext = false

  /** Call this when a connection begins to compete. Having been idle only lets it win a tie in debt. */
  enter(contender: Contender): void {
    contender.finish = Math.max(contender.finish, this.#now - 1)
  }

  add(contender: Contender, nowMs: number): void {
    contender.sinceMs = nowMs
    this.waiting.add(contender)
  }

  remove(contender: Contender, nowMs: number): void {
    contender.onQuantum = null
    contender.input.stop(nowMs)
    this.waiting.delete(contender)
  }

  /** Returns the connection that has waited longest, if it is overdue. */
  overdue(nowMs: number): Contender | undefined {
    const [first] = this.waiting
    return first !== undefined && nowMs >= first.sinceMs + MAX_WAIT_MS ? first : undefined
  }

  /** Returns whose quantum is next, in a queue that is not empty. Every other quantum goes to an overdue connection. */
  next(nowMs: number): [Contender, Reason] {
    const overdue = this.#isOverdueNext ? this.overdue(nowMs) : undefined
    if (overdue !== undefined) return [overdue, 'overdue']
    if (this.#leadWork >= 0) return [this.#leastDebt(), 'debt']
    const reason = this.#growthLeadWork < 0 ? 'growth' : 'age'
    return [this.#oldest(nowMs, reason), reason]
  }

  /**
   * Whether a connection need not queue. That requires that the cost of its commands is known, that its debt and its
   * work add up to less than the smallest quantum, and that not much more work was given by debt than by age.
   */
  isModest({ isNewcomer, finish, heavyWork, inputWork }: Contender): boolean {
    return !isNewcomer && this.#leadWork > -SLICE_WORK && finish - this.#now + heavyWork + inputWork < MIN_QUANTUM_WORK
  }

  #leastDebt(): Contender {
    let [best] = this.waiting as Iterable<Contender> as [Contender]
    for (const other of this.waiting) if (other.finish + other.heavyWork < best.finish + best.heavyWork) best = other
    this.#now = Math.max(this.#now, best.finish)
    return best
  }

  /**
   * Returns the connection with the oldest input. Ties go to the least debt from quanta by age. For `growth`, the time
   * between its oldest and its newest input is added to the age. That favors an application, whose backlog grows while
   * it waits, over a bulk loader, which just stops sending. An endless stream's backlog grows too, so `growth` gets
   * only half of the work given by age.
   */
  #oldest(nowMs: number, reason: Reason): Contender {
    let [best] = this.waiting as Iterable<Contender> as [Contender]
    let bestMs = 0
    for (const other of this.waiting) {
      const spanMs = reason === 'growth' ? other.input.spanMs : 0
      const ms = Math.min(other.input.oldestMs(nowMs), MAX_AGE_MS) + Math.min(spanMs, MAX_AGE_MS)
      if (ms > bestMs || (ms === bestMs && other.finishByAge < best.finishByAge)) [best, bestMs] = [other, ms]
    }
    this.#nowByAge = Math.max(this.#nowByAge, best.finishByAge)
    return best
  }

  take(contender: Contender, nowMs: number): void {
    this.remove(contender, nowMs)
    this.#isOverdueNext = !this.#isOverdueNext
  }

  /** Charges a quantum in advance, because commands that the port serves by itself never reach the replica. */
  chargeQuantum(contender: Contender, reason: Reason | null, work: number): void {
    contender.finish += LIGHT_WORK
    contender.reason = reason
    contender.isUnused = true
    contender.advanceWork = work
    this.count(contender, reason, work)
  }

  /** Replaces the work that was counted in advance for a quantum with the predicted work of its requests. */
  submitted(contender: Contender, work: number): void {
    this.count(contender, contender.reason, work - contender.advanceWork)
    contender.advanceWork = 0
  }

  /** Counts work towards the half, by debt or by age, that `reason` belongs to. Negative work corrects a prediction. */
  count(contender: Contender, reason: Reason | null, work: number): void {
    if (reason === null) return
    this.#leadWork = bounded(this.#leadWork + (reason === 'debt' ? -work : work))
    if (reason === 'debt') return
    this.#growthLeadWork = bounded(this.#growthLeadWork + (reason === 'growth' ? work : -work))
    contender.finishByAge = Math.max(contender.finishByAge, this.#nowByAge) + work
  }

  charge(contender: Contender, work: number): void {
    contender.finish = Math.max(contender.finish, this.#now) + work
    // Work that has kept no connection waiting leaves no debt.
    if (this.waiting.size > 0) return
    this.#now = contender.finish
    this.#leadWork = this.#growthLeadWork = 0
  }
}

function bounded(leadWork: number): number {
  return Math.min(Math.max(leadWork, -MAX_LEAD_WORK), MAX_LEAD_WORK)
}
