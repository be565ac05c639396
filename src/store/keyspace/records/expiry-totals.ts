import { DATABASES, databaseAt } from '../../encoding/databases.ts'

/** Times are summed in two parts, below and above this, because their plain sum would soon be rounded. */
const SPLIT = 2 ** 26

/** The number of keys with a TTL and the sum of their expiry times, for each Redis database. */
export class ExpiryTotals {
  readonly #counts = new Array<number>(DATABASES).fill(0)
  readonly #low = new Array<number>(DATABASES).fill(0)
  readonly #high = new Array<number>(DATABASES).fill(0)

  /** Adds or removes the expiry time of the stored key `bytes[start, end)`. */
  change(bytes: Uint8Array, start: number, end: number, timeMs: number, sign: 1 | -1): void {
    const database = databaseAt(bytes, start, end)
    // HTTP clients can write keys that belong to no database.
    if (database >= DATABASES) return
    const high = Math.floor(timeMs / SPLIT)
    ;(this.#counts[database] as number) += sign
    ;(this.#low[database] as number) += sign * (timeMs - high * SPLIT)
    ;(this.#high[database] as number) += sign * high
  }

  clear(database: number): void {
    this.#counts[database] = this.#low[database] = this.#high[database] = 0
  }

  countOf(database: number): number {
    return this.#counts[database] as number
  }

  /** The mean expiry time in ms since 1970; 0 if no key has a TTL. */
  meanOf(database: number): number {
    const sum = (this.#high[database] as number) * SPLIT + (this.#low[database] as number)
    return sum / Math.max(this.countOf(database), 1)
  }
}
