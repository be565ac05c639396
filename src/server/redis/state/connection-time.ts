import type { UniqueTimes } from '../../../store/base/unique-times.ts'

/** A time that is further behind an earlier one shows that the clocks were set back. */
const SET_BACK_US = 1_000_000

/**
 * Keeps `TIME` from going back on one connection. A plain `TIME` and a script are stamped in the order of the
 * connection, but the script sees a later time if its keys have had one. All times are in µs since 1970.
 */
export class ConnectionTime {
  /** The number of scripts that were planned. */
  scripts = 0
  /** The times of the last script that has asked for one, and of the last plain `TIME`, in the order of the replies. */
  scriptUs = 0
  #plainUs = 0

  /**
   * Returns the reply to a plain `TIME`. It repeats the previous time only where a later one could pass that of the
   * next script.
   *
   * @param scripts the value of {@link scripts} when it was planned
   */
  next(stampUs: number, scripts: number, times: UniqueTimes | undefined): number {
    const lastUs = Math.max(this.scriptUs, this.#plainUs)
    if (lastUs > stampUs + SET_BACK_US) this.scriptUs = 0
    if (lastUs > stampUs + SET_BACK_US || stampUs > lastUs) this.#plainUs = stampUs
    else if (scripts < this.scripts) this.#plainUs = lastUs
    else {
      // A time that is far ahead cannot be drawn. The next script then follows only that of the last script.
      const drawnUs = times?.next(Math.floor(stampUs / 1000), lastUs) ?? 0
      this.#plainUs = Math.max(drawnUs, this.#plainUs > this.scriptUs ? lastUs + 1 : lastUs)
    }
    return this.#plainUs
  }
}
