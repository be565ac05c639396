import type { Clock } from '../base/clock.ts'

/** The event loop is saturated if it was idle for less than half of a window of at least this length. */
const WINDOW_MS = 100

/** Bulk work waits for at most this long, so that it cannot starve. */
const MAX_WAIT_MS = 1000

/** A measurement is valid for this long, because a member that is suspended or has ended makes no new one. */
const VALID_MS = 2000

/**
 * Gives replication priority over the bulk work of clients: long pipelines, large replies and expensive commands. Peers
 * do not wait for a member outside their quorum, and one that lags cannot serve even a small request. So while it lags,
 * bulk work gets only the time that the event loop has to spare.
 */
export class SpareTime {
  readonly #clock: Pick<Clock, 'now' | 'idle' | 'soon' | 'after'>
  /** The start of the current window, and the idle time until then; null unless the replica lags. */
  #window: { readonly startMs: number; readonly idleMs: number } | null = null
  #scarceUntilMs: number | null = null
  readonly #waiting = new Set<{ readonly action: () => void }>()

  constructor(clock: Pick<Clock, 'now' | 'idle' | 'soon' | 'after'>) {
    this.#clock = clock
  }

  /** Whether the replica lags, and its event loop is saturated. */
  get isScarce(): boolean {
    return this.#scarceUntilMs !== null && this.#clock.now() < this.#scarceUntilMs
  }

  /** Call this at short intervals while the replica lags, and once afterwards. */
  update(isLagging: boolean): void {
    const clock = this.#clock
    const last = this.#window
    if (!isLagging || clock.idle === undefined) {
      this.#window = null
      return this.#release()
    }
    const nowMs = clock.now()
    if (last !== null && nowMs < last.startMs + WINDOW_MS) return
    const idleMs = clock.idle()
    this.#window = { startMs: nowMs, idleMs }
    if (last !== null && 2 * (idleMs - last.idleMs) < nowMs - last.startMs) this.#scarceUntilMs = nowMs + VALID_MS
    else this.#release()
  }

  #release(): void {
    if (this.#scarceUntilMs === null) return
    this.#scarceUntilMs = null
    for (const { action } of this.#waiting) this.#clock.soon(action)
    this.#waiting.clear()
  }

  /** Runs the next slice of bulk work: at once, or later while time is scarce. */
  run(action: () => void): void {
    if (!this.isScarce) return action()
    const waiter = { action }
    this.#waiting.add(waiter)
    this.#clock.after(MAX_WAIT_MS, () => {
      if (this.#waiting.delete(waiter)) action()
    })
  }
}
