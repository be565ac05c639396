import { databaseAt, mayBeIn } from '../encoding/databases.ts'
import { NONE } from './changes.ts'
import { type GrowingHashIndex, POSITIONS } from './records/hash-index.ts'
import type { Records } from './records/records.ts'

/** The cost of freeing a record, as the number of buckets or records that a sweep can pass in the same time. */
const FREE_WORK = 10

interface Flush {
  /** The number of flushed records of the database. */
  count: number
  /** Its other records, which were written after the flush. */
  readonly later: Set<number>
}

/**
 * The records of flushed databases that are not freed yet. They are no part of the state: each replica sweeps them at
 * its own pace. Until then they stay in all indexes of the keyspace, so whatever reads an index must skip them. A key
 * has at most one record: a flushed one is freed before the key is written again.
 */
export class FlushedRecords {
  count = 0
  readonly #records: Records
  readonly #flushes = new Map<number, Flush>()
  /** The scan position of the sweep, which goes round until no flushed record is left. */
  #position = 0

  constructor(records: Records) {
    this.#records = records
  }

  /** Notes that all `size` keys of a database are deleted. */
  add(database: number, size: number): void {
    this.count += size
    this.#flushes.set(database, { count: size + (this.#flushes.get(database)?.count ?? 0), later: new Set() })
  }

  has(record: number): boolean {
    return this.#flushOf(record)?.later.has(record) === false
  }

  /** At least the number of flushed records whose keys have the prefix. */
  countWith(prefix: Uint8Array): number {
    return [...this.#flushes].reduce((sum, [database, { count }]) => sum + (mayBeIn(database, prefix) ? count : 0), 0)
  }

  /** Returns a view whose {@link has} ignores later flushes. It holds for each record until that moves or is freed. */
  view(): Pick<FlushedRecords, 'has'> {
    const view = new FlushedRecords(this.#records)
    for (const [database, flush] of this.#flushes) view.#flushes.set(database, flush)
    return view
  }

  /** Notes that the indexes replace a record. Either may be {@link NONE}. Returns whether `before` is flushed. */
  replace(before: number, after: number): boolean {
    const flush = this.#flushOf(before === NONE ? after : before)
    if (flush === undefined) return false
    if (before === NONE || flush.later.delete(before)) {
      if (after !== NONE) flush.later.add(after)
      return false
    }
    if (after === NONE) {
      flush.count--
      this.count--
    }
    return true
  }

  /** Passes the next flushed records to `free`. `work` is the number of buckets and records to pass if none is. */
  sweep(index: GrowingHashIndex, work: number, free: (record: number) => void): void {
    const found: number[] = []
    for (let left = work; left > 0 && this.count > 0; left--) {
      this.#position = index.collect(this.#position, found) % POSITIONS
      for (let record = found.pop(); record !== undefined; record = found.pop(), left--) {
        if (!this.has(record)) continue
        free(record)
        left -= FREE_WORK
      }
    }
    for (const [database, { count }] of this.#flushes) if (count === 0) this.#flushes.delete(database)
  }

  #flushOf(record: number): Flush | undefined {
    const records = this.#records
    return this.#flushes.get(databaseAt(records.bytes(record), records.keyStart(record), records.valueStart(record)))
  }
}
