import { readU64, writeU64 } from '../../../core/base/bytes.ts'
import type { Collection } from '../../keyspace/collection.ts'
import type { KeyEvent } from '../../keyspace/events.ts'
import type { Tree } from '../../tree/tree.ts'
import { compareIds, FIRST_ID, ID_BYTES, type Id, idIn, keyOf } from './stream-ids.ts'

/** The size of the metadata of a stream: its last ID, the highest deleted ID, and the number of entries added. */
const EXTRA_BYTES = 2 * ID_BYTES + 8

/** The maximum count of added or read entries that a client may set. Counting on from it is still exact. */
export const MAX_ENTRIES: number = 2 ** 52

/** A stream during one command: its entries and its metadata. */
export class Stream {
  readonly collection: Collection

  constructor(collection: Collection) {
    this.collection = collection
    if (collection.extra.length === 0) collection.extra = new Uint8Array(EXTRA_BYTES)
    else collection.extra = collection.extra.slice()
  }

  get entries(): Tree {
    return this.collection.elements
  }

  /** The highest ID that the stream has ever had. */
  get last(): Id {
    return this.collection.extra.slice(0, ID_BYTES)
  }

  set last(id: Id) {
    this.collection.extra.set(id)
  }

  /** The highest ID that was deleted by name. Trimming does not change it, as in Redis. */
  get deleted(): Id {
    return this.collection.extra.slice(ID_BYTES, 2 * ID_BYTES)
  }

  set deleted(id: Id) {
    this.collection.extra.set(id, ID_BYTES)
  }

  /** How many entries were ever added. */
  get added(): number {
    return readU64(this.collection.extra, 2 * ID_BYTES)
  }

  set added(count: number) {
    writeU64(this.collection.extra, 2 * ID_BYTES, count)
  }

  /** The ID of the first entry; 0-0 if the stream is empty. */
  get first(): Id {
    return this.entries.count === 0 ? FIRST_ID : this.idAt(0)
  }

  /** The ID of the entry at an existing rank. */
  idAt(rank: number): Id {
    return idIn(this.entries.at(rank))
  }

  /** Whether an entry has this ID. If so, it is in `entries.entry` afterwards. */
  has(id: Id): boolean {
    return this.entries.find(keyOf(id)) >= 0
  }

  save(event?: KeyEvent): void {
    this.collection.save(event)
  }

  /** The rank of the first entry whose ID is at least `id`. */
  rankOf(id: Id): number {
    const rank = this.entries.find(keyOf(id))
    return rank < 0 ? ~rank : rank
  }

  /** The ranks `[from, to)` of the entries in an inclusive range of IDs. */
  ranksOf(from: Id, to: Id): readonly [from: number, to: number] {
    const first = this.rankOf(from)
    const last = this.entries.find(keyOf(to))
    return [first, Math.max(first, last < 0 ? ~last : last + 1)]
  }

  delete(id: Id): boolean {
    if (!this.entries.delete(keyOf(id))) return false
    if (compareIds(id, this.deleted) > 0) this.deleted = id
    return true
  }

  /** How many entries were added up to and including an ID; null if deletions make that unknown. */
  countUpTo(id: Id): number | null {
    const { added, last, entries, first, deleted } = this
    if (added === 0) return 0
    const order = compareIds(id, last)
    if (entries.count === 0 && order <= 0) return added
    if (compareIds(id, FIRST_ID) > 0 && compareIds(id, deleted) < 0) return null
    if (order >= 0) return order === 0 ? added : null
    const toFirst = compareIds(id, first)
    return this.#hasNoGaps && toFirst <= 0 ? added - entries.count + (toFirst === 0 ? 1 : 0) : null
  }

  /** Whether all entries come after the ID, with no deleted ones between them. */
  isAllAfter(id: Id): boolean {
    return compareIds(id, this.first) < 0 && this.#hasNoGaps
  }

  get #hasNoGaps(): boolean {
    return compareIds(this.deleted, FIRST_ID) === 0 || compareIds(this.deleted, this.first) < 0
  }

  /** Whether an entry at or after the ID is known to have been deleted. */
  hasDeletionsFrom(id: Id): boolean {
    return this.entries.count > 0 && compareIds(this.deleted, FIRST_ID) > 0 && compareIds(this.deleted, id) >= 0
  }
}
