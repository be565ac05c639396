import { assert } from '../../core/protocol/assert.ts'
import type { OwnedArray } from '../base/free-arrays.ts'
import { BTree, cursor } from '../tree/btree.ts'
import { Entry, sizeOfLength, writeLength } from '../tree/entries.ts'
import { type Leaf, Leaves } from '../tree/nodes.ts'
import {
  idOf,
  isLarge,
  nextExpiryIn,
  nextRemovalIn,
  TIME_BYTES,
  type Trees,
  timeAt,
  timeBytes,
} from './collection-root.ts'
import type { Records } from './records/records.ts'

interface Stored {
  readonly trees: Trees
  /** The number of records with the id of the trees, including those that only the undo log keeps. */
  references: number
}

/** A hash whose next field expires at a time. */
export interface FieldTimer {
  readonly key: Uint8Array
  readonly expiresAt: number
}

/**
 * What a keyspace keeps for its collections outside their records: the trees of the large ones, and an index of the
 * hashes by the expiry time of their next field. The keyspace reports what happens to its records, and both follow from
 * that. So neither needs an undo log, and trees become garbage together with their last record.
 */
export class CollectionStorage {
  /** The earliest expiry time of any field, in ms since 1970; infinity if there is none. */
  nextExpiryMs: number = Number.POSITIVE_INFINITY
  readonly #stored = new Map<number, Stored>()
  #lastId = 0
  /** The trees that have the last id, until a record has it. */
  #offered: Trees | null = null
  /** The key of each entry is an expiry time, followed by the key of the hash. */
  readonly #timers = new BTree(true, false)

  /** The number of large collections. */
  get size(): number {
    return this.#stored.size
  }

  /** The arrays of the large collections. Copies share some. */
  *arrays(): Iterable<OwnedArray> {
    for (const { trees } of this.#stored.values()) {
      for (const tree of trees) {
        if (tree === undefined) continue
        const leaves = new Leaves(tree.root)
        for (let leaf = leaves.next(); leaf !== null; leaf = leaves.next()) yield leaf.bytes
      }
    }
  }

  /** Returns an id for the record that is put next. Nothing leaks if the meter prevents that. */
  offer(trees: Trees): number {
    for (const tree of trees) tree?.settle()
    this.#offered = trees
    return ++this.#lastId
  }

  /** Returns the trees of a large collection by the value of its record. */
  treesOf(value: Uint8Array, start: number): Trees {
    return (this.#stored.get(idOf(value, start)) as Stored).trees
  }

  /** Reports that a collection record with this value was created. */
  retain(value: Uint8Array, start: number): void {
    if (!isLarge(value, start)) return
    const id = idOf(value, start)
    const stored = this.#stored.get(id)
    if (stored !== undefined) stored.references++
    else {
      assert(id === this.#lastId && this.#offered !== null, 'a large collection has trees')
      this.#stored.set(id, { trees: this.#offered, references: 1 })
      this.#offered = null
    }
  }

  /** Reports that a collection record with this value is being freed. */
  release(value: Uint8Array, start: number): void {
    if (!isLarge(value, start)) return
    const id = idOf(value, start)
    const stored = this.#stored.get(id) as Stored
    if (--stored.references > 0) return
    this.#stored.delete(id)
    for (const tree of stored.trees) tree?.discard()
  }

  /** Reports that a key has another record now. Either may be -1, or a string. */
  replaced(records: Records, before: number, after: number): void {
    const beforeMs = nextFieldExpiry(records, before, nextRemovalIn)
    const afterMs = nextFieldExpiry(records, after, nextRemovalIn)
    if (beforeMs === afterMs) return
    const timers = this.#timers
    if (beforeMs > 0) timers.remove(this.#seek(timerEntry(records, before, beforeMs)))
    if (afterMs > 0) {
      const entry = timerEntry(records, after, afterMs)
      timers.insert(this.#seek(entry), entry.bytes, 0, entry.end)
    }
    this.nextExpiryMs = this.#timerAt(0)?.expiresAt ?? Number.POSITIVE_INFINITY
  }

  /** Yields the hashes with a field that is due at `timeMs`. The keyspace may change between two steps. */
  *due(timeMs: number): Iterable<FieldTimer> {
    for (let timer = this.#timerAt(0); timer !== null && timer.expiresAt <= timeMs;) {
      yield timer
      this.#seek(entryFor(timer.expiresAt, timer.key))
      timer = this.#timerAt(cursor.rank + (cursor.isFound ? 1 : 0))
    }
  }

  #seek({ bytes, keyStart, keyEnd }: Entry): Leaf {
    return this.#timers.seekKey(bytes, keyStart, keyEnd)
  }

  #timerAt(rank: number): FieldTimer | null {
    if (rank >= this.#timers.root.count) return null
    const leaf = this.#timers.seek(rank)
    const entry = new Entry()
    entry.read(leaf.bytes, leaf.startOf(cursor.index), true)
    return {
      key: leaf.bytes.slice(entry.keyStart + TIME_BYTES, entry.keyEnd),
      expiresAt: timeAt(leaf.bytes, entry.keyStart),
    }
  }
}

/** The earliest expiry time of a field in a record; 0 if there is none, or if the record is -1. */
export function nextFieldExpiry(records: Records, record: number, timeIn = nextExpiryIn): number {
  if (record < 0 || !records.isCollection(record)) return 0
  return timeIn(records.bytes(record), records.valueStart(record))
}

function timerEntry(records: Records, record: number, timeMs: number): Entry {
  return entryFor(timeMs, records.bytes(record).subarray(records.keyStart(record), records.valueStart(record)))
}

/** The entry of a timer, with an empty value, in an array of its own. */
function entryFor(timeMs: number, key: Uint8Array): Entry {
  const length = TIME_BYTES + key.length
  const bytes = new Uint8Array(sizeOfLength(length) + length + 1)
  const at = writeLength(bytes, 0, length)
  bytes.set(timeBytes(timeMs), at)
  bytes.set(key, at + TIME_BYTES)
  const entry = new Entry()
  entry.read(bytes, 0, true)
  return entry
}
