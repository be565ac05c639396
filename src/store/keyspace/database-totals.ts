import { databaseAt } from '../encoding/databases.ts'
import type { Records } from './records/records.ts'

/** What some keys add to the two lanes of the hash of their keyspace, and to its logical size in bytes. */
export interface Share {
  lo: number
  hi: number
  bytes: number
}

/** The share of each Redis database, which a flush subtracts without visiting the keys. */
export class DatabaseTotals {
  /** Whether the keyspace has ever had a marked key. Until then, {@link add} need not be called. */
  isNeeded = false
  /** By the mark of the keys. Database 0 has no entry, because its share is the rest. */
  readonly #shares = new Map<number, Share>()

  add(records: Records, record: number, lo: number, hi: number, bytes: number): void {
    const mark = databaseAt(records.bytes(record), records.keyStart(record), records.valueStart(record))
    if (mark === 0) return
    const share = this.#shares.get(mark)
    if (share === undefined) this.#shares.set(mark, { lo: lo | 0, hi: hi | 0, bytes })
    else addTo(share, lo, hi, bytes)
  }

  /** Empties a database, and returns the share of the remaining keys. `all` is that of the whole keyspace. */
  remove(database: number, all: Share): Share {
    const removed = database === 0 ? all : (this.#shares.get(database) as Share)
    const rest = { ...all }
    addTo(rest, -removed.lo, -removed.hi, -removed.bytes)
    if (database === 0) for (const { lo, hi, bytes } of this.#shares.values()) addTo(rest, lo, hi, bytes)
    this.#shares.delete(database)
    return rest
  }
}

function addTo(share: Share, lo: number, hi: number, bytes: number): void {
  share.lo = (share.lo + lo) | 0
  share.hi = (share.hi + hi) | 0
  share.bytes += bytes
}
