import type { PartOptions } from '../../../base/turn-part.ts'

/** Across regions, the own unexecuted instances are limited to this many windows. */
export const WIDE_WINDOWS = 4

/** A paced window lasts for this many flights, so that it is not full before its first batch has executed. */
const PACE_MARGIN = 1.15

/** Spreads a large window over the time of a flight. Otherwise a burst would fill it, and the next batch would wait. */
export class Pacer {
  readonly #options: Pick<PartOptions, 'clock' | 'arm'>
  #nextMs = 0
  #isArmed = false

  constructor(options: Pick<PartOptions, 'clock' | 'arm'>) {
    this.#options = options
  }

  /**
   * Returns whether one more batch may leave now. If it is only too early, schedules a turn.
   *
   * @param count the batches in flight
   * @param flightMs the shortest flight; 0 on a LAN, where a small window is enough and nothing is allowed
   */
  allows(count: number, size: number, flightMs: number, nowMs: number): boolean {
    if (flightMs === 0 || count >= size) return false
    const isDue = nowMs >= this.#nextMs
    if (isDue) this.#nextMs = nowMs + (PACE_MARGIN * flightMs) / size
    else if (!this.#isArmed) {
      this.#isArmed = true
      this.#options.clock.after(Math.ceil(this.#nextMs - nowMs), () => {
        this.#isArmed = false
        this.#options.arm()
      })
    }
    return isDue
  }
}
