import type { LoopClock } from './scheduler.ts'

/** The longest wait of a turn, however long the ones before it took. */
const MAX_WAIT_MS = 50

/**
 * Lets a saturated replica accept connections. Its turns would otherwise fill each iteration of the event loop, in
 * which a port accepts only one connection, and a health check would wait for many seconds behind a crowd. So while
 * each iteration accepts a connection, turns wait, for at most as long as the last ones took with all that followed.
 */
export class AcceptShare {
  /** Whether no turn may run in this iteration. */
  isWaiting = false
  readonly #clock: Pick<LoopClock, 'now' | 'accepted'>
  #accepted = 0
  /** When the first turn since the last {@link update} began, in ms; null if there was none. */
  #busySinceMs: number | null = null
  #untilMs = 0

  constructor(clock: Pick<LoopClock, 'now' | 'accepted'>) {
    this.#clock = clock
  }

  /** Updates {@link isWaiting}. Call it once per iteration, for as long as a turn is due. */
  update(): void {
    const accepted = this.#clock.accepted?.() ?? 0
    if (accepted === this.#accepted) this.isWaiting = false
    else {
      const nowMs = this.#clock.now()
      if (!this.isWaiting) this.#untilMs = nowMs + Math.min(nowMs - (this.#busySinceMs ?? nowMs), MAX_WAIT_MS)
      this.isWaiting = nowMs < this.#untilMs
    }
    this.#accepted = accepted
    this.#busySinceMs = null
  }

  /** Notes a turn that began at this time. */
  turned(startMs: number): void {
    this.#busySinceMs ??= startMs
  }
}
