import type { MemberParts } from '../base/turn-part.ts'
import type { Proposals } from '../clients/writes/proposals.ts'

/**
 * The iterations of the event loop that must pass without a new connection. A connection is accepted in one iteration,
 * its input is read in the next, and its end in the third.
 */
const QUIET_ITERATIONS = 3

/** The longest wait for a stream of new connections to end, as a fraction of the request timeout. */
const MAX_TIMEOUTS = 1 / 4

interface DeparturesParts extends MemberParts {
  readonly proposals: Pick<Proposals, 'hasWork'>
}

/**
 * Holds proposals back after a gap, in which the event loop stood still, until the servers have noticed which clients
 * disconnected meanwhile. Their old writes must not overwrite what they have written elsewhere since (architecture.md,
 * Outages).
 */
export class Departures {
  readonly #member: DeparturesParts
  #waits = 0
  /** When the last gap, or the wait that followed it, ended, in ms. */
  #endedMs = Number.NEGATIVE_INFINITY
  /** Whether proposals have waited, and have had no chance to be sent since. */
  #owesTurn = false

  constructor(member: DeparturesParts) {
    this.#member = member
  }

  /** Whether input that was read at this time, in ms, may have waited through a gap. */
  covers(readMs: number): boolean {
    return this.#waits > 0 || readMs <= this.#endedMs
  }

  /** Returns whether proposals may be sent now. If so, the caller must send them. */
  takeTurn(): boolean {
    if (this.#waits > 0) return false
    this.#owesTurn = false
    return true
  }

  /**
   * Called after a gap in which the process was busy. Waits like {@link afterPause}, unless proposals are still unsent
   * from the last wait: a series of long commands must not hold them back for ever.
   */
  afterWork(): void {
    this.#endedMs = this.#member.options.clock.now()
    if (this.#waits === 0 && !this.#owesTurn) this.afterPause()
  }

  /** Called after a pause of the process. Waits until all queued connections are accepted and read. */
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
    // Skip one iteration: if the caller runs in an I/O callback, the first `soon` runs before the next poll for I/O.
    clock.soon(() => wait(QUIET_ITERATIONS, clock.accepted?.()))
  }
}
