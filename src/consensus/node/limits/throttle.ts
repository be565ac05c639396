/** While throttled, the backlog may grow by `stepBytes` in this time. Each further step takes twice as long. */
const STEP_MS = 60_000

/**
 * A write is accepted if `SHARE` writes of its size would take the backlog at most `stepBytes / PART` above its allowed
 * size. So small writes pass while large ones wait, and no client waits for long.
 */
const SHARE = 16
const PART = 8

/**
 * Throttles writes while the backlog, which is retained for members that lag, is above a bound. The backlog then grows
 * ever more slowly, but writes never stop completely.
 */
export class Throttle {
  readonly #graceMs: number
  /** The backlog size that is currently allowed. */
  #maxBytes = 0
  /** The time of the last check; null before the first one. */
  #checkedMs: number | null = null
  /** When the backlog was last within the bound, and its size when throttling started. */
  #freeMs = 0
  #firstBytes = 0

  /** @param graceMs how long the backlog may exceed the bound before writes are throttled */
  constructor(graceMs: number) {
    this.#graceMs = graceMs
  }

  /**
   * Returns the size above which writes must be refused now; infinity while they are not throttled. Call it every few
   * ms.
   *
   * @param bytes the size of the backlog
   * @param freeBytes the bound up to which it is never throttled
   * @param stepBytes the unit in which it may grow beyond that
   */
  check(bytes: number, freeBytes: number, stepBytes: number, nowMs: number): number {
    const passedMs = nowMs - (this.#checkedMs ?? nowMs)
    if (this.#checkedMs === null || bytes <= freeBytes) this.#freeMs = nowMs
    this.#checkedMs = nowMs
    if (nowMs - this.#freeMs < this.#graceMs) {
      this.#firstBytes = this.#maxBytes = Math.max(freeBytes, bytes)
      return Number.POSITIVE_INFINITY
    }
    const steps = (this.#maxBytes - this.#firstBytes) / stepBytes
    this.#maxBytes += (stepBytes * passedMs) / (STEP_MS * 2 ** steps)
    return Math.max(0, this.#maxBytes + stepBytes / PART - bytes) / SHARE
  }
}
