import { TTL_TICKS } from '../../../../src/consensus/execution/age.ts'
import type { ExpiredSessions } from '../../../../src/consensus/execution/sessions.ts'
import type { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import type { Counters } from '../counters.ts'
import type { Options } from '../options.ts'
import { Violation } from './violation.ts'

/** Virtual time is added up in fractions of a ms. */
const ROUNDING_MS = 0.01

/**
 * Checks the session clock: the end of a tick has the same effect on all replicas, a tick is not shorter than a
 * majority of the clocks allows, and no session expires within the TTL after its last use.
 */
export class AgeWatch {
  readonly #counters: Counters
  readonly #time: VirtualTime
  /** The minimum length of a tick in virtual time; 0 if clocks of a majority jump. */
  readonly #minMs: number
  /** The sessions that each tick expired where it was first executed, and when that was. */
  readonly #ends: { readonly aged: ExpiredSessions; readonly atMs: number }[] = []
  /** The requests that were executed anywhere, and by session the time of the latest first execution. */
  readonly #first = new Set<string>()
  readonly #usedMs = new Map<string, number>()

  constructor(counters: Counters, time: VirtualTime, options: Options) {
    const { sessionTtlMs, replicas, clockRates, faults, changes } = options
    this.#counters = counters
    this.#time = time
    const jumps = new Set(faults.flatMap((fault) => (fault.kind === 'jump' ? [fault.replica] : [])))
    const slewOf = (replica: number) =>
      Math.max(
        0,
        ...faults.map((fault) =>
          fault.kind === 'slew' && fault.replica % replicas === replica ? Math.abs(fault.rate) : 0,
        ),
      )
    const rates = clockRates.map((rate, id) => (jumps.has(id) ? Number.POSITIVE_INFINITY : rate + slewOf(id)))
    const fastestFirst = rates.sort((a, b) => b - a)
    // The slowest clock of the fastest majority ends a tick. With membership changes, that may be any clock.
    const slowest = changes === undefined ? Math.floor(replicas / 2) : 0
    this.#minMs = sessionTtlMs / TTL_TICKS / (fastestFirst[slowest] as number)
  }

  /** `session#number` was applied. */
  used(request: string): void {
    if (this.#first.has(request)) return
    this.#first.add(request)
    this.#usedMs.set(request.slice(0, request.lastIndexOf('#')), this.#time.now)
  }

  ended(tick: number, aged: ExpiredSessions): void {
    const first = this.#ends[tick]
    if (first !== undefined) {
      const names = ({ sessions, tombstones }: ExpiredSessions) =>
        JSON.stringify([[...sessions].sort(), [...tombstones].sort()])
      if (names(first.aged) === names(aged)) return
      throw new Violation('Sweeps', `the end of tick ${tick} removed ${names(first.aged)}, then ${names(aged)}`)
    }
    const atMs = this.#time.now
    this.#ends[tick] = { aged, atMs }
    this.#counters.add('ticks of sessions')
    this.#counters.add('sessions that aged', aged.sessions.length)
    const lastedMs = atMs - (this.#ends[tick - 1]?.atMs ?? 0)
    if (lastedMs < this.#minMs - ROUNDING_MS) {
      throw new Violation('Sweeps', `tick ${tick} lasted ${lastedMs} ms, not ${this.#minMs}`)
    }
    for (const session of aged.sessions) this.#checkAge(session, atMs)
  }

  #checkAge(session: string, atMs: number): void {
    const usedMs = this.#usedMs.get(session)
    if (usedMs === undefined || atMs - usedMs >= TTL_TICKS * this.#minMs - ROUNDING_MS) return
    throw new Violation('Exactly once', `${session} expired ${atMs - usedMs} ms after its last use`)
  }
}
