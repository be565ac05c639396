import type { Clock } from '../base/clock.ts'

/** The longest wait of a turn, however long the one before it took. */
const MAX_WAIT_MS = 25

/**
 * Lets a saturated replica accept connections. Its turns would otherwise fill each iteration of the event loop, in which
 * a port accepts only one connection, and a health check would wait for many seconds behind a crowd. So while each
 * iteration accepts a connection, the next turn waits, for at most as long as the last one took.
 */
export class AcceptShare {
  readonly #clock: Pick<Clock, 'now' | 'accepted'>
  #accepted = 0
  #untilMs = 0

  constructor(clock: Pick<Clock, 'now' | 'accepted'>) {
    this.#clock = clock
  }

  /** Whether a turn should wait for the next iteration. Call it once per iteration. */
  mustWait(): boolean {
    const accepted = this.#clock.accepted?.() ?? 0
    if (accepted === this.#accepted) return false
    this.#accepted = accepted
    return this.#clock.now() < this.#untilMs
  }

  /** Notes the end of a turn that began at this time. */
  turned(startMs: number): void {
    const nowMs = this.#clock.now()
    this.#untilMs = nowMs + Math.min(nowMs - startMs, MAX_WAIT_MS)
  }
}
