import { copyBytes, readU32, writeU32 } from '../../core/base/bytes.ts'
import { allocateBytes, traversed } from '../base/scratch.ts'
import { type Entry, entryOf } from '../tree/entries.ts'
import { Collection } from './collection.ts'
import { HEADER_BYTES, PAGED_STRING } from './collection-root.ts'
import type { Keyspace } from './keyspace.ts'
import type { Records } from './records/records.ts'

/** Four pages fill a leaf of a tree. A write copies and hashes each page that it touches. */
export const PAGE_BYTES = 1000

/** Both forms have `length`, `at`, `subarray` and `set`, so most handlers need not tell them apart. */
export type StringValue = Uint8Array | PagedString

const pageKey = new Uint8Array(3)
const newPage = new Uint8Array(PAGE_BYTES)

/**
 * A long string that changes in parts, as one command sees it. It is stored as a collection, so a write, its rollback
 * and a snapshot copy only the pages that change. The extra bytes of the collection hold the `u32` length. Its tree
 * maps the big-endian `u24` number of each page to its bytes; a page of zeros is not stored.
 *
 * A command that changes it must call {@link save} afterwards, or fail so that it is rolled back.
 *
 * Only a write of the whole value moves it back into its record. Listeners get no value, since each change would
 * otherwise copy the whole string.
 *
 * Writes of bytes page only a string above the largest whole value, so that watches keep getting all smaller ones.
 */
export class PagedString {
  /** A writer may raise it, which appends zeros. */
  length: number
  readonly #collection: Collection

  constructor(collection: Collection) {
    this.#collection = collection
    this.length = collection.extra.length === 0 ? 0 : readU32(collection.extra, 0)
  }

  /** Creates a string with these bytes, which no key has before {@link save}. */
  static make(keyspace: Keyspace, key: Uint8Array, bytes: Uint8Array): PagedString {
    const made = new PagedString(Collection.make(keyspace, key, 'string'))
    made.length = bytes.length
    made.set(bytes, 0)
    return made
  }

  /** The byte at an offset; 0 beyond the end. */
  at(offset: number): number {
    const { elements } = this.#collection
    if (elements.find(keyAt(offset)) < 0) return 0
    return elements.entry.bytes[elements.entry.valueStart + (offset % PAGE_BYTES)] as number
  }

  /** Returns a copy of the bytes `[start, end)`, as far as the string has them. It counts as scratch memory. */
  subarray(start = 0, end: number = this.length): Uint8Array {
    const copy = allocateBytes(Math.max(0, Math.min(end, this.length) - start))
    for (const [offset, page] of this.pages(start, start + copy.length)) {
      const from = Math.max(0, start - offset)
      copyBytes(page, from, Math.min(PAGE_BYTES, start + copy.length - offset), copy, offset + from - start)
    }
    return copy
  }

  /** Yields a view of each stored page that overlaps `[start, end)`, with its offset. All other bytes are 0. */
  *pages(start: number, end: number): Iterable<readonly [offset: number, bytes: Uint8Array]> {
    if (start >= end) return
    const { elements } = this.#collection
    const rank = elements.find(keyAt(start))
    for (const entry of elements.entries(rank < 0 ? ~rank : rank)) {
      const offset = offsetOf(entry)
      if (offset < end) yield [offset, entry.value]
      if (offset + PAGE_BYTES >= end) return
    }
  }

  /** Writes bytes at an offset. They must end within {@link length}. */
  set(bytes: Uint8Array, offset: number): void {
    const { elements } = this.#collection
    for (let done = 0; done < bytes.length;) {
      const within = (offset + done) % PAGE_BYTES
      const count = Math.min(PAGE_BYTES - within, bytes.length - done)
      const key = keyAt(offset + done)
      const present = elements.get(key)
      if (present === null) newPage.fill(0)
      else newPage.set(present)
      copyBytes(bytes, done, done + count, newPage, within)
      if (!isZero(traversed(newPage))) elements.put(key, entryOf(key, newPage))
      else if (present !== null) elements.delete(key)
      done += count
    }
  }

  /** Writes the record after a change. An existing key keeps its TTL. */
  save(): void {
    const extra = new Uint8Array(4)
    writeU32(extra, 0, this.length)
    this.#collection.extra = extra
    this.#collection.save()
  }
}

/** The key of the page with this offset; valid until the next call. */
function keyAt(offset: number): Uint8Array {
  const number = Math.floor(offset / PAGE_BYTES)
  pageKey[0] = number >>> 16
  pageKey[1] = number >>> 8
  pageKey[2] = number
  return pageKey
}

function offsetOf({ bytes, keyStart: at }: Entry): number {
  return PAGE_BYTES * (((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number))
}

function isZero(page: Uint8Array): boolean {
  for (let at = 0; at < page.length; at++) if (page[at] !== 0) return false
  return true
}

/** Whether a record holds a string, in either form. */
export function isString(records: Records, record: number): boolean {
  return !records.isCollection(record) || records.bytes(record)[records.valueStart(record)] === PAGED_STRING
}

/** The length of the string in a record. It charges nothing. */
export function stringLength(records: Records, record: number): number {
  if (!records.isCollection(record)) return records.valueLength(record)
  return readU32(records.bytes(record), records.valueStart(record) + HEADER_BYTES)
}

/** The string in a record, valid until the next change. Call `Keyspace.preserve` first in order to change pages. */
export function stringOf(keyspace: Keyspace, record: number): StringValue {
  const { records } = keyspace
  const [bytes, start] = [records.bytes(record), records.valueStart(record)]
  if (!records.isCollection(record)) return bytes.subarray(start, records.valueEnd(record))
  return new PagedString(Collection.of(keyspace, bytes.slice(records.keyStart(record), start), record))
}
