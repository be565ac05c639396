import type { Vector } from '../../../../core/engine/engine.ts'
import type { CoreHandle, ExecutedView } from '../../../../core/protocol/handle.ts'

/**
 * The bounds of the period for which a written key stays hot, in ms. A longer period gains nothing, because the
 * consensus core no longer remembers the keys of older writes.
 */
const MIN_PERIOD_MS = 15
const MAX_PERIOD_MS = 1000

/**
 * This many successful attempts to read outside the log make up for a failed one. Up to that share of failures,
 * attempts cost less than the log.
 */
const SUCCESSES_PER_FAILURE = 4

/**
 * This many reads that were not attempted also make up for a failure. Otherwise a long period could prevent all the
 * attempts that would shorten it.
 */
const SKIPS_PER_FAILURE = 256

/**
 * The bound of `HotKeys.#failures`, above and below 0. One write makes all attempts in flight fail, so the bound must
 * exceed their number.
 */
const MAX_FAILURES = 1024

/**
 * Predicts whether an attempt to read several keys outside the log would fail, because one of them is written while the
 * peers are asked. A key is hot if it was written in the last one to two periods. The length of a period follows the
 * share of failed attempts, so it grows on a slow or busy machine. Hot keys do not affect the reads of other keys.
 */
export class HotKeys {
  readonly #core: Pick<CoreHandle, 'unexecutedWriters'> & { readonly executed: Pick<ExecutedView, 'vector'> }
  /** The failed attempts, less those that successes and skips have made up for. Each above 0 doubles the period. */
  #failures = 0
  #periodMs = MIN_PERIOD_MS
  /** How far each replica's instances had executed when the previous and the current period began. */
  #previous: Vector = []
  #current: Vector = []
  #sinceMs = Number.NEGATIVE_INFINITY

  constructor(core: Pick<CoreHandle, 'unexecutedWriters'> & { readonly executed: Pick<ExecutedView, 'vector'> }) {
    this.#core = core
  }

  /** Whether any key, given as the two 32-bit halves of its hash, is hot. If so, the read counts as not attempted. */
  includesAny(keys: Uint32Array, nowMs: number): boolean {
    const ageMs = nowMs - this.#sinceMs
    if (ageMs >= this.#periodMs) {
      const { vector } = this.#core.executed
      this.#previous = ageMs < 2 * this.#periodMs ? this.#current : vector
      this.#current = vector
      this.#sinceMs = nowMs
    }
    const isHot = this.#core.unexecutedWriters(keys, this.#previous).length > 0
    if (isHot) this.#count(-1 / SKIPS_PER_FAILURE)
    return isHot
  }

  attempted(hasSucceeded: boolean): void {
    this.#count(hasSucceeded ? -1 / SUCCESSES_PER_FAILURE : 1)
  }

  #count(failures: number): void {
    this.#failures = Math.min(Math.max(this.#failures + failures, -MAX_FAILURES), MAX_FAILURES)
    this.#periodMs = Math.min(MIN_PERIOD_MS * 2 ** Math.max(this.#failures, 0), MAX_PERIOD_MS)
  }
}
