/**
 * The disk counts as hung when a write takes this many times as long as the longest recent write, whose duration decays
 * slightly with each write. A single write can at most double the threshold, so one hang does not mask another soon
 * after, while a disk that is always slow is soon recognized as such.
 */
const HUNG_FACTOR = 4
const WRITE_TIME_DECAY = 0.98

/**
 * Times the writes of the journal, to tell a hung disk from a slow one. This affects only latency: a replica whose disk
 * is hung falls silent, so that its peers stop waiting for it. All times are in ms.
 */
export class DiskTimer {
  /** Since when a write has been pending without any write becoming durable. */
  sinceMs = 0
  /** The moving average of the time that a write takes to become durable. */
  averageMs = 0
  /** The disk counts as hung once a write has been pending for longer than this. */
  hungAfterMs: number
  readonly #minHungAfterMs: number
  #longestMs = 0

  constructor(minHungAfterMs: number) {
    this.#minHungAfterMs = minHungAfterMs
    this.hungAfterMs = minHungAfterMs
  }

  /** Notes that a write has become durable. */
  finished(nowMs: number): void {
    const tookMs = nowMs - this.sinceMs
    this.averageMs += (tookMs - this.averageMs) / 8
    const countedMs = Math.min(tookMs, (2 * this.hungAfterMs) / HUNG_FACTOR)
    this.#longestMs = Math.max(countedMs, this.#longestMs * WRITE_TIME_DECAY)
    this.hungAfterMs = Math.max(this.#minHungAfterMs, HUNG_FACTOR * this.#longestMs)
    this.sinceMs = nowMs
  }
}
