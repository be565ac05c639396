import type { TurnPart } from '../base/turn-part.ts'

interface ThrottleOptions {
  /** The unit in which the backlog is allowed to grow; 0 for no limit. */
  readonly limitBytes: number
  /** The multiple of the limit that is never throttled; {@link FREE_LIMITS} by default. */
  readonly freeLimits?: number
  /** How long an excess is not throttled; {@link GRACE_MS} by default. */
  readonly graceMs?: number
  /** The size of the backlog that is retained for lagging members. */
  readonly backlogBytes: () => number
  /** Sets the size above which writes are refused as `busy`; infinite while writes are not throttled. */
  readonly accept: (maxBytes: number) => void
}

const FREE_LIMITS = 2

/** A brief excess is normal: if an epoch rollover is possible, it happens within a few seconds. */
const GRACE_MS = 5000

/** While throttled, the backlog may grow by one limit in this time, by the next in twice this time, and so on. */
const STEP_MS = 60_000

/**
 * A write is accepted if `SHARE` writes of its size fit into the room that is left, plus 1/`PART` of the limit. So
 * small writes pass while large ones wait, and no client waits for long.
 */
const SHARE = 16
const PART = 8

/** The interval between checks. */
const CHECK_MS = 5

/**
 * Throttles writes while the backlog is far above its limit and no epoch rollover happens, which would discard the
 * backlog but abort the transfer of a checkpoint to a member. The backlog grows ever more slowly, but writes never stop
 * completely.
 */
export class Throttle implements TurnPart {
  readonly #options: ThrottleOptions
  /** The backlog size that is currently allowed. */
  #maxBytes = 0
  /** The time of the last check; null before the first one. */
  #checkedMs: number | null = null
  /** When the backlog was last within the free limits, and its size when throttling started. */
  #freeMs = 0
  #firstBytes = 0

  constructor(options: ThrottleOptions) {
    this.#options = options
  }

  turned(nowMs: number): void {
    const { limitBytes, freeLimits = FREE_LIMITS, graceMs = GRACE_MS, backlogBytes, accept } = this.#options
    const passedMs = nowMs - (this.#checkedMs ?? nowMs - CHECK_MS)
    if (limitBytes === 0 || passedMs < CHECK_MS) return
    if (this.#checkedMs === null) this.#freeMs = nowMs
    this.#checkedMs = nowMs
    const bytes = backlogBytes()
    const freeBytes = freeLimits * limitBytes
    if (bytes <= freeBytes) this.#freeMs = nowMs
    if (nowMs - this.#freeMs < graceMs) {
      this.#firstBytes = this.#maxBytes = Math.max(freeBytes, bytes)
      return accept(Number.POSITIVE_INFINITY)
    }
    const steps = (this.#maxBytes - this.#firstBytes) / limitBytes
    this.#maxBytes += (limitBytes * passedMs) / (STEP_MS * 2 ** steps)
    accept(Math.max(0, this.#maxBytes + limitBytes / PART - bytes) / SHARE)
  }
}
