import { readU64, writeU64 } from '../../consensus/execution/bytes.ts'
import type { Collection } from './collection.ts'
import { compareIds, FIRST_ID, ID_BYTES, type Id, idIn, keyOf } from './stream-ids.ts'
import type { Tree } from './tree.ts'

/** What a stream keeps besides its entries: its last id, the highest that was deleted, and how many were added. */
const EXTRA_BYTES = 2 * ID_BYTES + 8

/** A client may say that so many were added, or read: counting on from there is still exact. */
export const MAX_ENTRIES: number = 2 ** 52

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

  /** The highest id that there ever was. */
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

  /** The id of the first entry that is there; 0-0 if there is none. */
  get first(): Id {
    return this.entries.count === 0 ? FIRST_ID : this.idAt(0)
  }

  /** Of the entry at a place that there is. */
  idAt(place: number): Id {
    return idIn(this.entries.at(place))
  }

  /** If it has, that is `entries.entry` afterwards. */
  has(id: Id): boolean {
    return this.entries.find(keyOf(id)) >= 0
  }

  save(): void {
    this.collection.save()
  }

  /** The place of the first entry that is not before the id. */
  rankOf(id: Id): number {
    const place = this.entries.find(keyOf(id))
    return place < 0 ? ~place : place
  }

  /** The places from one id to another one, both included. */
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

  /** How many entries were added up to an id, that one included; null if that is not known any more. */
  countUpTo(id: Id): number | null {
    const { added, last, entries, first, deleted } = this
    if (added === 0) return 0
    const order = compareIds(id, last)
    if (entries.count === 0 && order <= 0) return added
    if (compareIds(id, FIRST_ID) > 0 && compareIds(id, deleted) < 0) return null
    if (order >= 0) return order === 0 ? added : null
    const place = compareIds(id, first)
    return this.#hasNoGaps && place <= 0 ? added - entries.count + (place === 0 ? 1 : 0) : null
  }

  /** Whether all entries come after the ID, with no deleted ones between them. */
  isAllAfter(id: Id): boolean {
    return compareIds(id, this.first) < 0 && this.#hasNoGaps
  }

  get #hasNoGaps(): boolean {
    return compareIds(this.deleted, FIRST_ID) === 0 || compareIds(this.deleted, this.first) < 0
  }

  /** Whether an entry behind the id was deleted, as far as is known. */
  lacksBehind(id: Id): boolean {
    return this.entries.count > 0 && compareIds(this.deleted, FIRST_ID) > 0 && compareIds(this.deleted, id) >= 0
  }
}
