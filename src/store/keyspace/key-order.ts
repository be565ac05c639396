import { assert } from '../../core/protocol/assert.ts'
import type { OwnedArray } from '../base/free-arrays.ts'
import type { Records } from './records/records.ts'

const LEAF_RECORDS = 256

/** Records inserted per step while the index is built. A step takes less than 0.1 ms. */
const RECORDS_PER_STEP = 32

/**
 * An index of the records of a keyspace, sorted by key bytes. A keyspace creates it on the first request for keys in
 * order. It is built in small steps while the keyspace keeps changing, and is maintained from then on.
 *
 * The index is a list of leaves, and a leaf is a sorted array of handles: 4.5 to 7 bytes per key. Two levels are
 * enough, because a leaf is added to the list less than once per hundred new keys.
 */
export class KeyOrder {
  readonly #records: Records
  /** No leaf is empty. */
  readonly #leaves: Int32Array[] = []
  readonly #counts: number[] = []
  /** The records that existed when the build started and have not been visited yet; null once the build is complete. */
  #left: Iterator<number> | null

  constructor(records: Records) {
    this.#records = records
    this.#left = records.blocks()[Symbol.iterator]()
  }

  get allocatedBytes(): number {
    return this.#leaves.length * 4 * LEAF_RECORDS
  }

  arrays(): Iterable<OwnedArray> {
    return this.#leaves
  }

  get isComplete(): boolean {
    return this.#left === null
  }

  /**
   * Inserts the missing records. A caller may stop early and resume with another call. Records that the keyspace
   * creates or frees meanwhile are inserted and removed immediately, so the build may visit a record that is already
   * indexed.
   */
  *build(): Iterable<void> {
    for (let i = 1; this.#left !== null; i++) {
      const { done, value: record } = this.#left.next()
      if (done) this.#left = null
      else if (record >= 0) this.insert(record)
      if (i % RECORDS_PER_STEP === 0) yield
    }
  }

  /** Inserts a record, whose key must already be written. */
  insert(record: number): void {
    const key = this.#records.bytes(record)
    const start = this.#records.keyStart(record)
    const end = this.#records.valueStart(record)
    if (this.#leaves.length === 0) return this.#addLeaf(0, Int32Array.of(record))
    const at = this.#leafOf(key, start, end)
    const index = this.#indexIn(at, key, start, end)
    const leaf = this.#leaves[at] as Int32Array
    const count = this.#counts[at] as number
    if (index < count && leaf[index] === record) return assert(!this.isComplete, 'a record is inserted once')
    if (count < LEAF_RECORDS) {
      leaf.copyWithin(index + 1, index, count)
      leaf[index] = record
      this.#counts[at] = count + 1
      return
    }
    // Keys inserted in ascending order leave full leaves.
    const isLast = at === this.#leaves.length - 1 && index === count
    const half = isLast ? count : count >>> 1
    this.#addLeaf(at + 1, isLast ? Int32Array.of(record) : leaf.subarray(half, count))
    if (isLast) return
    this.#counts[at] = half
    this.insert(record)
  }

  /** Replaces a record that is about to be freed with `next`, which has the same key, or removes it if `next` is -1. */
  replace(record: number, next: number): void {
    if (this.#leaves.length === 0) return this.#replaceUnvisited(next)
    const key = this.#records.bytes(record)
    const start = this.#records.keyStart(record)
    const end = this.#records.valueStart(record)
    const at = this.#leafOf(key, start, end)
    const index = this.#indexIn(at, key, start, end)
    const leaf = this.#leaves[at] as Int32Array
    const count = this.#counts[at] as number
    if (index === count || leaf[index] !== record) this.#replaceUnvisited(next)
    else if (next >= 0) leaf[index] = next
    else if (count > 1) {
      leaf.copyWithin(index, index + 1, count)
      this.#counts[at] = count - 1
      this.#mergeIfSparse(at)
      this.#mergeIfSparse(at - 1)
    } else this.#removeLeaf(at)
  }

  /** The build has not reached the replaced record, but may have passed the block of its replacement. */
  #replaceUnvisited(next: number): void {
    assert(!this.isComplete, 'a freed record is in the index')
    if (next >= 0) this.insert(next)
  }

  /** Merges a leaf with the next one if together they fill at most half a leaf. */
  #mergeIfSparse(at: number): void {
    if (at < 0 || at + 1 >= this.#leaves.length) return
    const count = this.#counts[at] as number
    const added = this.#counts[at + 1] as number
    if (count + added > LEAF_RECORDS / 2) return
    const leaf = this.#leaves[at] as Int32Array
    leaf.set((this.#leaves[at + 1] as Int32Array).subarray(0, added), count)
    this.#counts[at] = count + added
    this.#removeLeaf(at + 1)
  }

  #removeLeaf(at: number): void {
    this.#leaves.splice(at, 1)
    this.#counts.splice(at, 1)
  }

  /** Yields the records whose keys are at least `key[start, end)`. The iterator is valid until the keyspace changes. */
  *from(key: Uint8Array, start = 0, end = key.length): Iterable<number> {
    if (this.#leaves.length === 0) return
    const first = this.#leafOf(key, start, end)
    let index = this.#indexIn(first, key, start, end)
    for (let at = first; at < this.#leaves.length; at++, index = 0) {
      const leaf = this.#leaves[at] as Int32Array
      for (const count = this.#counts[at] as number; index < count; index++) yield leaf[index] as number
    }
  }

  /** Like {@link from}, for the keys that are less than `key`, in descending order. Null is above all keys. */
  *below(key: Uint8Array | null): Iterable<number> {
    if (this.#leaves.length === 0) return
    const first = key === null ? this.#leaves.length - 1 : this.#leafOf(key, 0, key.length)
    for (let at = first; at >= 0; at--) {
      const leaf = this.#leaves[at] as Int32Array
      const end = at === first && key !== null ? this.#indexIn(at, key, 0, key.length) : (this.#counts[at] as number)
      for (let index = end - 1; index >= 0; index--) yield leaf[index] as number
    }
  }

  #addLeaf(at: number, records: Int32Array): void {
    const leaf = new Int32Array(LEAF_RECORDS)
    leaf.set(records)
    this.#leaves.splice(at, 0, leaf)
    this.#counts.splice(at, 0, records.length)
  }

  /** The last leaf whose first key is at most the given key; the first leaf if there is none. */
  #leafOf(key: Uint8Array, start: number, end: number): number {
    let low = 0
    let high = this.#leaves.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      const first = (this.#leaves[middle] as Int32Array)[0] as number
      if (this.#records.compareKey(first, key, start, end) <= 0) low = middle
      else high = middle
    }
    return low
  }

  /** The index of the first record in a leaf whose key is at least the given key. */
  #indexIn(at: number, key: Uint8Array, start: number, end: number): number {
    const leaf = this.#leaves[at] as Int32Array
    let low = 0
    let high = this.#counts[at] as number
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#records.compareKey(leaf[middle] as number, key, start, end) < 0) low = middle + 1
      else high = middle
    }
    return low
  }
}
