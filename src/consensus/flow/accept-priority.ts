import type { LoopClock } from '../base/clock.ts'

/** Accepting connections gets `factor` times the time that some work took, but at most `maxMs` at once. */
interface AcceptShare {
  readonly factor: number
  readonly maxMs: number
}

/** For pausing a replica's turns, the passes of its main loop. It is small, because every client and peer waits. */
export const BEFORE_TURNS: AcceptShare = { factor: 1, maxMs: 50 }

/** For pausing the input of heavy connections, which are those with much work. */
export const BEFORE_HEAVY_INPUT: AcceptShare = { factor: 2, maxMs: 1000 }

/**
 * Lets a saturated replica accept connections. A listening socket accepts only one connection per iteration of the
 * event loop. If work filled each iteration, a health check would wait for many seconds behind a crowd. So the time of
 * one kind of work becomes a debt, and that work waits until the debt is repaid, or an iteration accepts no connection.
 *
 * The debt is elapsed time, not estimated work, because estimates omit the time to send a large reply.
 */
export class AcceptPriority {
  /** Whether the work must wait in this iteration. */
  isWaiting = false
  readonly #clock: Pick<LoopClock, 'now' | 'accepted'>
  readonly #share: AcceptShare
  #accepted = 0
  #owedMs = 0
  /** The time up to which the debt is counted, and whether the work has run since. */
  #countedMs = 0
  #hasWorked = false

  constructor(clock: Pick<LoopClock, 'now' | 'accepted'>, share: AcceptShare) {
    this.#clock = clock
    this.#share = share
  }

  /** Skips the time until now: it neither adds to the debt nor repays it. */
  skipTo(nowMs: number): void {
    this.#countedMs = nowMs
  }

  /** Notes that the work runs in this iteration. All time from `startMs` to the next {@link update} becomes debt. */
  worked(startMs: number = this.#countedMs): void {
    if (!this.#hasWorked) this.#countedMs = startMs
    this.#hasWorked = true
  }

  /** Updates and returns {@link isWaiting}. Call it once per iteration, for as long as the work is due. */
  update(): boolean {
    const accepted = this.#clock.accepted?.() ?? 0
    if (accepted === this.#accepted) this.#owedMs = 0
    else {
      const { factor, maxMs } = this.#share
      const nowMs = this.#clock.now()
      const owedMs = this.#owedMs + (nowMs - this.#countedMs) * (this.#hasWorked ? factor : -1)
      this.#owedMs = Math.min(Math.max(owedMs, 0), maxMs)
      this.#countedMs = nowMs
    }
    this.#accepted = accepted
    this.#hasWorked = false
    this.isWaiting = this.#owedMs > 0
    return this.isWaiting
  }
}
