import { copyBytes } from '../../../core/base/bytes.ts'
import { meter } from '../../base/meter.ts'
import { allocateRanks, chargeSort, compareMetered } from '../../base/scratch.ts'
import { Entry, type Walk } from '../../tree/entries.ts'
import { SCORE_BYTES, writeScore } from './scores.ts'

/** The cost of adding or reading an entry, without its bytes, in ns. */
const ENTRY_WORK = 50
/** The cost of the cache miss when an entry is read in sorted order, and of storing it elsewhere, in ns. */
const WALK_WORK = 400
/** The cost of locating two entries whose prefixes are equal, in ns. */
const TIE_WORK = 70
/** The number of leading key bytes that a double holds exactly. */
const PREFIX_BYTES = 6

/**
 * Entries that a command collects, usually in order to sort them. They are packed into two arrays, so a million entries
 * are not a million objects. The buffer charges the meter, and is valid until the current data command ends.
 *
 * To add an entry, append the parts of its key, call {@link endKey}, append the parts of its value, and call {@link
 * endEntry}.
 */
export class EntryBuffer {
  count = 0
  #bytes: Uint8Array = new Uint8Array(64)
  #end = 0
  /** Entry `i` starts at `#offsets[2 * i]`, and its value at `#offsets[2 * i + 1]`. */
  #offsets: Uint32Array
  readonly #entry = new Entry()

  /** @param capacity the maximum number of entries */
  constructor(capacity: number) {
    this.#offsets = allocateRanks(2 * capacity + 1)
  }

  append(bytes: Uint8Array, start = 0, end = bytes.length): this {
    const at = this.#extend(end - start)
    copyBytes(bytes, start, end, this.#bytes, at)
    return this
  }

  /** Appends a number in the encoding whose byte order is the numeric order. */
  appendScore(score: number): this {
    const at = this.#extend(SCORE_BYTES)
    writeScore(score, this.#bytes, at)
    return this
  }

  endKey(): this {
    this.#offsets[2 * this.count + 1] = this.#end
    return this
  }

  endEntry(): void {
    meter.spend(ENTRY_WORK)
    this.#offsets[2 * ++this.count] = this.#end
  }

  /** The entry that was added at this index. The object is reused by the next call. */
  at(index: number): Entry {
    meter.spend(ENTRY_WORK)
    const entry = this.#entry
    entry.bytes = this.#bytes
    entry.keyStart = this.#offsets[2 * index] as number
    entry.keyEnd = entry.valueStart = this.#offsets[2 * index + 1] as number
    entry.end = this.#offsets[2 * index + 2] as number
    return entry
  }

  /** The entries, ascending by key and then by value. */
  sorted(): Walk {
    const order = this.order()
    meter.spend(WALK_WORK * order.length)
    let rank = 0
    return { next: () => (rank < order.length ? this.at(order[rank++] as number) : null) }
  }

  /**
   * The indexes of the entries, ascending by key and then by value. This is a merge sort of our own, because all
   * replicas must make the same comparisons. It moves the first bytes of each key along with its index, so most
   * comparisons do not access the entries.
   */
  order(): Uint32Array {
    const { count } = this
    chargeSort(count)
    let from = allocateRun(count)
    let to = allocateRun(count)
    for (let index = 0; index < count; index++) {
      from.indexes[index] = index
      from.prefixes[index] = this.#prefixOf(index)
    }
    for (let width = 1; width < count; width *= 2) {
      for (let start = 0; start < count; start += 2 * width) {
        this.#merge(from, to, start, Math.min(start + width, count), Math.min(start + 2 * width, count))
      }
      ;[from, to] = [to, from]
    }
    meter.releaseScratch(from.prefixes.byteLength + to.prefixes.byteLength + to.indexes.byteLength)
    return from.indexes
  }

  /** Merges the sorted ranges `[start, middle)` and `[middle, end)` of one run into the other. */
  #merge(from: Run, to: Run, start: number, middle: number, end: number): void {
    const isInOrder = middle === end || !this.#isAfter(from, middle - 1, middle)
    let left = start
    let right = middle
    for (let at = start; at < end; at++) {
      const takesRight = left === middle || (!isInOrder && right < end && this.#isAfter(from, left, right))
      const taken = takesRight ? right++ : left++
      to.indexes[at] = from.indexes[taken] as number
      to.prefixes[at] = from.prefixes[taken] as number
    }
  }

  #isAfter({ indexes, prefixes }: Run, left: number, right: number): boolean {
    const difference = (prefixes[left] as number) - (prefixes[right] as number)
    if (difference !== 0) return difference > 0
    meter.spend(TIE_WORK)
    const a = 2 * (indexes[left] as number)
    const b = 2 * (indexes[right] as number)
    return (this.#compareParts(a, b) || this.#compareParts(a + 1, b + 1)) > 0
  }

  /** Compares two keys or two values, given by their positions in `#offsets`. */
  #compareParts(a: number, b: number): number {
    const bytes = this.#bytes
    const at = this.#offsets
    return compareMetered(bytes, at[a] as number, at[a + 1] as number, bytes, at[b] as number, at[b + 1] as number)
  }

  #prefixOf(index: number): number {
    const start = this.#offsets[2 * index] as number
    const end = this.#offsets[2 * index + 1] as number
    let prefix = 0
    for (let at = start; at < start + PREFIX_BYTES; at++) {
      prefix = 256 * prefix + (at < end ? (this.#bytes[at] as number) : 0)
    }
    return prefix
  }

  /** Makes room for `size` more bytes, and returns their offset. */
  #extend(size: number): number {
    const at = this.#end
    meter.reserveScratch(size)
    this.#end += size
    if (this.#end > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(2 * this.#bytes.length, this.#end))
      larger.set(this.#bytes)
      this.#bytes = larger
    }
    return at
  }
}

/** Indexes of entries, each with the first bytes of its key as a number. */
interface Run {
  readonly indexes: Uint32Array
  readonly prefixes: Float64Array
}

function allocateRun(count: number): Run {
  meter.reserveScratch(Float64Array.BYTES_PER_ELEMENT * count)
  return { indexes: allocateRanks(count), prefixes: new Float64Array(count) }
}
