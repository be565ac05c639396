import { compareBytes, copyBytes, latin1, readU16, writeU16 } from '../../core/base/bytes.ts'
import { hashed, hashKey } from '../../core/engine/footprint.ts'
import { afterEntry, afterLength, readLength } from './entries.ts'
import { addFirst, addRunFirst, addUnordered, listLane } from './sums.ts'

/** Each entry of a leaf has a slot with its offset. */
export const SLOT_BYTES = 2
/** The entries and slots of a leaf take at most this many bytes, unless it has only one entry. */
export const MAX_LEAF_BYTES = 4096
export const MAX_LEAF_ENTRIES = 256

/** A double holds this many bytes exactly. */
const PREFIX_BYTES = 6

const spare = new Uint8Array(MAX_LEAF_BYTES)

export type Node = Leaf | Branch

/**
 * Consecutive entries in one array. The slots are at its start, in the order of the entries. The entries are at its
 * end, in any order, with gaps where entries were removed. So a change moves slots, but no entries.
 */
export class Leaf {
  count = 0
  /** The bytes of all entries, without slots and gaps. */
  size = 0
  /** The lanes of the sum (sums.ts). */
  lo = 0
  hi = 0
  /** Tells a tree whether it may change the node in place; see `BTree`. */
  stamp: number
  /** What a snapshot has noted about the leaf; see `FrozenLeaves`. */
  mark = 0
  bytes: Uint8Array
  /** The lowest offset that an entry or a gap occupies. */
  #low: number
  /** Whether the entries are known to be in order and without gaps, as {@link load} leaves them. */
  #isPacked = false

  constructor(bytes: Uint8Array, stamp: number) {
    this.stamp = stamp
    this.bytes = bytes
    this.#low = bytes.length
  }

  /** The bytes of all entries and slots. */
  get used(): number {
    return this.size + SLOT_BYTES * this.count
  }

  /** The bytes between the slots and the entries. */
  get free(): number {
    return this.#low - SLOT_BYTES * this.count
  }

  startOf(index: number): number {
    return readU16(this.bytes, SLOT_BYTES * index)
  }

  /** Returns the index of a key, or `~index` of where it would be. */
  search(key: Uint8Array, start: number, end: number): number {
    const { bytes } = this
    let low = 0
    let high = this.count
    while (low < high) {
      const middle = (low + high) >>> 1
      const at = readU16(bytes, SLOT_BYTES * middle)
      const keyStart = afterLength(bytes, at)
      const order = compareBytes(bytes, keyStart, keyStart + readLength(bytes, at), key, start, end)
      if (order === 0) return middle
      if (order < 0) low = middle + 1
      else high = middle
    }
    return ~low
  }

  /** Returns the number of leading bytes that a key shares with the key at an index. */
  commonPrefix(index: number, key: Uint8Array): number {
    const start = afterLength(this.bytes, this.startOf(index))
    const max = Math.min(key.length, readLength(this.bytes, this.startOf(index)))
    let length = 0
    while (length < max && this.bytes[start + length] === key[length]) length++
    return length
  }

  /** Stores an entry, which must fit into {@link free}. The caller then updates the count, the size and the sum. */
  insert(index: number, source: Uint8Array, start: number, end: number): void {
    const { bytes, count } = this
    this.#isPacked &&= index === 0
    this.#low -= end - start
    copyBytes(source, start, end, bytes, this.#low)
    if (index < count) bytes.copyWithin(SLOT_BYTES * (index + 1), SLOT_BYTES * index, SLOT_BYTES * count)
    writeU16(bytes, SLOT_BYTES * index, this.#low)
  }

  /** Removes an entry of `size` bytes. The caller then updates the count, the size and the sum. */
  remove(index: number, size: number): void {
    const { bytes, count } = this
    this.#isPacked &&= index === 0
    if (this.startOf(index) === this.#low) this.#low += size
    if (index + 1 < count) bytes.copyWithin(SLOT_BYTES * index, SLOT_BYTES * (index + 1), SLOT_BYTES * count)
  }

  /** Replaces an entry of `size` bytes by one that is no larger. The caller then updates the size and the sum. */
  overwrite(index: number, size: number, source: Uint8Array, start: number, end: number): void {
    this.#isPacked &&= end - start === size
    copyBytes(source, start, end, this.bytes, this.startOf(index))
  }

  /** Writes the entries with the indexes `[from, to)` one after the other, and returns where they end. */
  pack(from: number, to: number, isKeyed: boolean, target: Uint8Array, at: number): number {
    const { bytes } = this
    if (this.#isPacked && to - from === this.count) {
      copyBytes(bytes, this.#low, bytes.length, target, at)
      return at + bytes.length - this.#low
    }
    let written = at
    // Entries that are adjacent already are copied together.
    let start = 0
    let end = 0
    for (let index = from; index < to; index++) {
      const next = this.startOf(index)
      if (next !== end) {
        copyBytes(bytes, start, end, target, written)
        written += end - start
        start = next
      }
      end = afterEntry(bytes, next, isKeyed)
    }
    copyBytes(bytes, start, end, target, written)
    return written + end - start
  }

  /** Replaces the entries by those that are packed in `source[start, end)`. The sum stays as it is. */
  load(source: Uint8Array, start: number, end: number, isKeyed: boolean): void {
    const { bytes } = this
    this.size = end - start
    this.#low = bytes.length - this.size
    copyBytes(source, start, end, bytes, this.#low)
    let count = 0
    for (let at = this.#low; at < bytes.length; at = afterEntry(bytes, at, isKeyed)) {
      writeU16(bytes, SLOT_BYTES * count++, at)
    }
    this.count = count
    this.#isPacked = true
  }

  /** Moves the entries, without gaps, to another array or within their own. Not for a leaf beyond the maximum size. */
  moveTo(bytes: Uint8Array, isKeyed: boolean): void {
    const size = this.pack(0, this.count, isKeyed, spare, 0)
    this.bytes = bytes
    this.load(spare, 0, size, isKeyed)
  }

  copy(stamp: number): Leaf {
    const copy = new Leaf(this.bytes.slice(), stamp)
    copy.#low = this.#low
    return withTotals(copy, this)
  }

  /** Computes the sum from the entries. */
  refresh(isKeyed: boolean): void {
    const { bytes } = this
    this.lo = this.hi = 0
    for (let index = this.count - 1; index >= 0; index--) {
      const start = this.startOf(index)
      hashKey(bytes, start, afterEntry(bytes, start, isKeyed))
      if (isKeyed) addUnordered(this, hashed.lo | 0, hashed.hi | 0)
      else addFirst(this, listLane(hashed.lo), listLane(hashed.hi))
    }
  }
}

/** A node above the leaves. Its totals are those of all entries below it. */
export class Branch {
  count = 0
  size = 0
  lo = 0
  hi = 0
  stamp: number
  readonly children: Node[]
  /**
   * For each child, a Latin-1 string that is above all keys of the children before it, and not above its own. The first
   * one has no meaning. In a list, all are empty.
   */
  readonly separators: string[]
  /** The count of each child, so that a descent does not load the children that it passes. */
  counts: number[] = []
  /** The first bytes of each separator as a number, so that a search rarely loads the separators. */
  #prefixes: number[] = []

  constructor(children: Node[], separators: string[], stamp: number) {
    this.stamp = stamp
    this.children = children
    this.separators = separators
  }

  /** Returns the index of the child that is responsible for a key. */
  search(key: Uint8Array, start: number, end: number): number {
    const { separators } = this
    const prefixes = this.#prefixes
    let prefix = 0
    for (let at = start; at < start + PREFIX_BYTES; at++) prefix = 256 * prefix + (at < end ? (key[at] as number) : 0)
    let low = 1
    let high = separators.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const other = prefixes[middle] as number
      if (other === prefix ? isAbove(separators[middle] as string, key, start, end) : other > prefix) high = middle
      else low = middle + 1
    }
    return low - 1
  }

  copy(stamp: number): Branch {
    const copy = new Branch(this.children.slice(), this.separators.slice(), stamp)
    copy.counts = this.counts.slice()
    copy.#prefixes = this.#prefixes
    return withTotals(copy, this)
  }

  /** Computes the totals from the children. Must be called after the children or the separators have changed. */
  refresh(isKeyed: boolean): void {
    const { children } = this
    if (this.counts.length !== children.length) this.counts = children.map(() => 0)
    if (isKeyed) this.#prefixes = this.separators.map(prefixOf)
    this.count = this.size = this.lo = this.hi = 0
    for (let index = children.length - 1; index >= 0; index--) {
      const child = children[index] as Node
      const { count, size } = child
      if (isKeyed) addUnordered(this, child.lo, child.hi)
      else addRunFirst(this, child)
      this.counts[index] = count
      this.count += count
      this.size += size
    }
  }
}

function prefixOf(separator: string): number {
  let prefix = 0
  for (let at = 0; at < PREFIX_BYTES; at++)
    prefix = 256 * prefix + (at < separator.length ? separator.charCodeAt(at) : 0)
  return prefix
}

function withTotals<T extends Node>(copy: T, { count, size, lo, hi }: Node): T {
  copy.count = count
  copy.size = size
  copy.lo = lo
  copy.hi = hi
  return copy
}

/** Whether a separator sorts after the key `key[start, end)`. */
export function isAbove(separator: string, key: Uint8Array, start: number, end: number): boolean {
  const length = Math.min(separator.length, end - start)
  for (let i = 0; i < length; i++) {
    const difference = separator.charCodeAt(i) - (key[start + i] as number)
    if (difference !== 0) return difference > 0
  }
  return separator.length > end - start
}

/** The shortest separator between two neighbouring leaves with keys. */
export function separatorBetween(left: Leaf, right: Leaf): string {
  const last = left.startOf(left.count - 1)
  const low = afterLength(left.bytes, last)
  const high = afterLength(right.bytes, right.startOf(0))
  const max = readLength(left.bytes, last)
  let length = 0
  while (length < max && left.bytes[low + length] === right.bytes[high + length]) length++
  return latin1(right.bytes, high, high + length + 1)
}

/** The array size for a leaf that uses `used` bytes, with room for some more entries unless they are large. */
export function capacityFor(used: number, count: number): number {
  return used > MAX_LEAF_BYTES ? used : used + 64 + Math.min(used >>> 3, 8 * count)
}

/** A new leaf with the entries that are packed in `source[start, end)`. */
export function leafOf(source: Uint8Array, start: number, end: number, capacity: number, isKeyed: boolean): Leaf {
  const leaf = new Leaf(new Uint8Array(capacity), clock.now)
  leaf.load(source, start, end, isKeyed)
  leaf.refresh(isKeyed)
  return leaf
}

/** A new leaf with the entries `[from, to)` of a leaf that is within the maximum size. */
export function partOf(leaf: Leaf, from: number, to: number, isKeyed: boolean): Leaf {
  const size = leaf.pack(from, to, isKeyed, spare, 0)
  return leafOf(spare, 0, size, capacityFor(size + SLOT_BYTES * (to - from), to - from), isKeyed)
}

/** A new leaf with the entries of two leaves that fit into one. */
export function merged(left: Leaf, right: Leaf, isKeyed: boolean): Leaf {
  const size = right.pack(0, right.count, isKeyed, spare, left.pack(0, left.count, isKeyed, spare, 0))
  return leafOf(spare, 0, size, capacityFor(left.used + right.used, left.count + right.count), isKeyed)
}

/** The source of the stamps of nodes. It advances whenever a tree freezes its nodes. */
export const clock = { now: 0 }

/** Iterates over the leaves below a node, and keeps only the nodes alive that are still ahead. */
export class Leaves {
  readonly #ahead: Node[]

  constructor(root: Node) {
    this.#ahead = root.count === 0 ? [] : [root]
  }

  /** Returns null at the end. */
  next(): Leaf | null {
    const ahead = this.#ahead
    for (let node = ahead.pop(); node !== undefined; node = ahead.pop()) {
      if (node instanceof Leaf) return node
      for (let index = node.children.length - 1; index >= 0; index--) ahead.push(node.children[index] as Node)
    }
    return null
  }
}
