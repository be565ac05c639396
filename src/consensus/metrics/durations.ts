/** The upper bounds of the buckets, in ms. */
export const BOUNDS_MS = [0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000] as const

/**
 * A histogram of durations. Each request adds a sample, so it has no labels to look up. The `Histogram` of
 * `@prometheus-io/client` would also load that package at every start, instead of at the first scrape.
 */
export class DurationHistogram {
  /** Samples per bucket, not cumulative. The last entry counts the samples above all bounds. */
  readonly counts: readonly number[] = new Array(BOUNDS_MS.length + 1).fill(0)
  sumMs = 0

  add(ms: number): void {
    let bucket = 0
    while (bucket < BOUNDS_MS.length && ms > (BOUNDS_MS[bucket] as number)) bucket++
    ;(this.counts as number[])[bucket]!++
    this.sumMs += ms
  }
}
