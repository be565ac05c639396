import { repeat } from '../system/housekeeping.ts'

/** The initial and the maximum delay before redialling. */
export const FIRST_PAUSE_MS = 50
export const LONGEST_PAUSE_MS = 1000

/** A link that stays open this long resets the backoff. */
export const STABLE_MS = 1000

/** The delay before redialling a peer that was not ready yet. The peer does not announce when it becomes ready. */
export const AGAIN_MS = 250

/**
 * Runs `action` once after `delayMs`, never before the call returns; the returned function cancels it. Housekeeping
 * may run up to a second early, to share a wake-up.
 */
export type Schedule = (delayMs: number, action: () => void, kind?: 'housekeeping') => () => void

export const systemSchedule: Schedule = (delayMs, action, kind) => {
  if (kind === undefined) {
    const timer = setTimeout(action, delayMs)
    return () => clearTimeout(timer)
  }
  const cancel = repeat(delayMs, () => {
    cancel()
    action()
  })
  return cancel
}

/** Exponential backoff from {@link FIRST_PAUSE_MS} to {@link LONGEST_PAUSE_MS}, with jitter between 50% and 100%. */
export class Backoff {
  readonly #random: () => number
  #nextMs = FIRST_PAUSE_MS

  /** `random` returns numbers in [0, 1). */
  constructor(random: () => number) {
    this.#random = random
  }

  /** Returns the next delay in ms. */
  pause(): number {
    const fullMs = this.#nextMs
    this.#nextMs = Math.min(fullMs * 2, LONGEST_PAUSE_MS)
    return fullMs / 2 + (this.#random() * fullMs) / 2
  }

  reset(): void {
    this.#nextMs = FIRST_PAUSE_MS
  }
}
