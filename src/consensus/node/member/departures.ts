import type { MemberParts } from '../base/turn-part.ts'
import type { Proposals } from '../clients/writes/proposals.ts'

/** A connection is accepted in one iteration of the event loop, its input is read in the next, and then its end. */
const QUIET_ITERATIONS = 3

/** The longest wait for a stream of new connections to end, in request timeouts. */
const MAX_TIMEOUTS = 1 / 4

interface DeparturesParts extends MemberParts {
  readonly proposals: Pick<Proposals, 'hasWork'>
}

/**
 * Holds proposals back after a gap of the event loop, until the ports have read which clients have closed their
 * connections meanwhile. Those clients may have written elsewhere since (architecture.md, Outages).
 */
export class Departures {
  readonly #member: DeparturesParts
  #waits = 0
  /** When the last gap or its wait ended, in ms. */
  #endedMs = Number.NEGATIVE_INFINITY
  /** Whether proposals have waited, and have had no turn since. */
  #owesTurn = false

  constructor(member: DeparturesParts) {
    this.#member = member
  }

  /** Whether input that was read at this time, in ms, may have waited through a gap. */
  covers(readMs: number): boolean {
    return this.#waits > 0 || readMs <= this.#endedMs
  }

  /** Returns whether proposals may have their turn, which they must then take. */
  takeTurn(): boolean {
    if (this.#waits > 0) return false
    this.#owesTurn = false
    return true
  }

  /** Called after a gap that work explains. A series of those must not keep writes from ever leaving. */
  afterWork(): void {
    this.#endedMs = this.#member.options.clock.now()
    if (this.#waits === 0 && !this.#owesTurn) this.afterPause()
  }

  /** Called after any other gap. Waits until the accept backlogs are empty, and their input is read. */
  afterPause(): void {
    const { proposals } = this.#member
    const { clock, requestTimeoutMs } = this.#member.options
    const untilMs = clock.now() + MAX_TIMEOUTS * requestTimeoutMs
    const wait = (iterations: number, before: number | undefined): void => {
      const accepted = clock.accepted?.()
      const left = accepted !== before && clock.now() < untilMs ? QUIET_ITERATIONS : iterations
      if (left > 0) return clock.soon(() => wait(left - 1, accepted))
      this.#waits--
      this.#endedMs = clock.now()
      this.#owesTurn = proposals.hasWork
      this.#member.arm()
    }
    this.#waits++
    // If the caller runs in an I/O callback, no poll precedes the first action.
    clock.soon(() => wait(QUIET_ITERATIONS, clock.accepted?.()))
  }
}
