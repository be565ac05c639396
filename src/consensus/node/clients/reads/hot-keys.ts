import type { Vector } from '../../../../core/engine/engine.ts'
import type { CoreHandle, ExecutedView } from '../../../../core/protocol/handle.ts'

/** The bounds of a period, in ms. A longer one gains nothing, because truncated writes have left the index. */
const MIN_PERIOD_MS = 15
const MAX_PERIOD_MS = 1000

/** A failed attempt doubles the period, and this many successful ones halve it. So about one in as many fails. */
const SUCCESSES_PER_FAILURE = 32
const SHRINKAGE = 2 ** (-1 / SUCCESSES_PER_FAILURE)

/**
 * Predicts whether a read of several keys would probe in vain, because one of them is written meanwhile. A key is hot
 * if it was written in the last one to two periods. The length of a period follows the share of failed attempts, so it
 * grows on a slow or busy machine. Hot keys do not affect the reads of other keys.
 */
export class HotKeys {
  readonly #core: Pick<CoreHandle, 'unexecutedWriters'> & { readonly executed: Pick<ExecutedView, 'vector'> }
  #periodMs = MIN_PERIOD_MS
  /** The executed prefixes at the start of the previous and of the current period, and when that began. */
  #previous: Vector = []
  #current: Vector = []
  #sinceMs = Number.NEGATIVE_INFINITY

  constructor(core: Pick<CoreHandle, 'unexecutedWriters'> & { readonly executed: Pick<ExecutedView, 'vector'> }) {
    this.#core = core
  }

  /** Whether any of the keys, given as pairs of hash lanes, is hot. */
  includesAny(keys: Uint32Array, nowMs: number): boolean {
    const ageMs = nowMs - this.#sinceMs
    if (ageMs >= this.#periodMs) {
      const { vector } = this.#core.executed
      this.#previous = ageMs < 2 * this.#periodMs ? this.#current : vector
      this.#current = vector
      this.#sinceMs = nowMs
    }
    return this.#core.unexecutedWriters(keys, this.#previous).length > 0
  }

  /** Notes the end of an attempt. */
  attempted(hasSucceeded: boolean): void {
    const periodMs = this.#periodMs * (hasSucceeded ? SHRINKAGE : 2)
    this.#periodMs = Math.min(Math.max(periodMs, MIN_PERIOD_MS), MAX_PERIOD_MS)
  }
}
