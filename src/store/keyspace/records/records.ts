import { compareBytes, copyBytes, equalBytes } from '../../../core/base/bytes.ts'
import type { OwnedArray } from '../../base/free-arrays.ts'
import { ExpiryHeap } from './expiry-heap.ts'
import { ExpiryTotals } from './expiry-totals.ts'
import { type BlockOwner, Slab, UNIT_BITS, unitsOf } from './slab.ts'

// The header words of a record. The key and the value follow them.
/** The length of the key, whether the record is free, and its generation. */
const HEAD = 0
/**
 * The length of the value. The sign bit is set if the record has a TTL, and the next bit if it is a collection.
 */
const VALUE = 1
/** The record's share of the keyspace hash, in two lanes. */
const SHARE_LO = 2
const SHARE_HI = 3
const HEADER_BYTES = 16

// The bit fields of the HEAD word.
const KEY_LENGTH_MASK = 0x3fff
const FREE = 0x4000
const GENERATION_SHIFT = 15
const GENERATION_MASK = 0x1ffff

const VALUE_LENGTH_MASK = 0x3fff_ffff
const TIMED = 0x8000_0000 | 0
const COLLECTION = 0x4000_0000
/** A record with a TTL ends with three words: its stamp (two words), and its position in the expiry heap. */
const TIMED_BYTES = 12
const NOT_IN_HEAP = -1

/** What a key adds to `Keyspace.liveBytes` besides its name and value: its header, TTL and index entries. */
export const ENTRY_BYTES = 80

/**
 * The records of a keyspace: each holds a key, its value, and their metadata. A record is identified by its slab
 * handle, and its bytes move only in {@link compact}.
 *
 * Incremental snapshots (incremental-snapshot.ts) use the generation of a record: the number of the last snapshot that
 * contains it, or that started before the record was created.
 */
export class Records implements BlockOwner {
  /** The expiry times of the records that have a TTL. */
  readonly expiries: ExpiryHeap = new ExpiryHeap(this)
  readonly expiryTotals: ExpiryTotals = new ExpiryTotals()
  /**
   * The records that have left the keyspace, and whose blocks a snapshot has yet to write, with the expiry times that
   * they had. Only this class changes the map and the sum of their sizes.
   */
  readonly pinned = new Map<number, number>()
  pinnedBytes = 0
  readonly #slab: Slab = new Slab(this)

  /** Creates a record: copies the key, and reserves space for the value. `expiresAt` is 0 for a key without a TTL. */
  make(
    key: Uint8Array,
    start: number,
    end: number,
    valueLength: number,
    generation: number,
    expiresAt: number,
    stampMs: number,
    isCollection: boolean,
  ): number {
    const size = HEADER_BYTES + end - start + valueLength + (expiresAt > 0 ? TIMED_BYTES : 0)
    const record = this.#slab.allocate(size)
    const words = this.#slab.words(record)
    const at = this.#slab.offset(record)
    words[(at >> 2) + HEAD] = (end - start) | (generation << GENERATION_SHIFT)
    words[(at >> 2) + VALUE] = isCollection ? valueLength | COLLECTION : valueLength
    copyBytes(key, start, end, this.#slab.bytes(record), at + HEADER_BYTES)
    if (expiresAt > 0) {
      this.setExpiry(record, expiresAt)
      this.setStamp(record, stampMs)
    }
    return record
  }

  free(record: number): void {
    this.detach(record)
    if (!this.isPinned(record)) this.#slab.free(record)
  }

  /** Keeps a record readable after {@link free}, which must follow in the same command, until it is freed again. */
  pin(record: number): void {
    this.pinned.set(record, this.expiresAt(record))
    this.pinnedBytes += this.sizeOf(record)
  }

  unpin(record: number): void {
    if (this.pinned.delete(record)) this.pinnedBytes -= this.sizeOf(record)
  }

  isPinned(record: number): boolean {
    return this.pinnedBytes > 0 && this.pinned.has(record)
  }

  /** Detaches the record from its key, and removes its expiry time. The record stays readable. */
  detach(record: number): void {
    this.clearExpiry(record)
    this.#setWord(record, HEAD, this.#slab.word(record, HEAD) | FREE)
  }

  /** Attaches a detached record to its key again. */
  reattach(record: number): void {
    this.unpin(record)
    this.#setWord(record, HEAD, this.#slab.word(record, HEAD) & ~FREE)
  }

  /** The expiry time of the record in ms since 1970; 0 if it has none, or if the record is -1. */
  expiresAt(record: number): number {
    const position = this.#position(record)
    return position < 0 ? 0 : this.expiries.at(position)
  }

  /** Sets the expiry time of a record that was created with space for one. */
  setExpiry(record: number, timeMs: number): void {
    this.#setWord(record, VALUE, this.#slab.word(record, VALUE) | TIMED)
    this.expiries.add(record, timeMs)
    this.countExpiry(record, timeMs, 1)
  }

  /** Adds an expiry time of a record to {@link expiryTotals}, or subtracts it. */
  countExpiry(record: number, timeMs: number, sign: 1 | -1): void {
    this.expiryTotals.change(this.bytes(record), this.keyStart(record), this.valueStart(record), timeMs, sign)
  }

  /**
   * The latest time of the commands that set the record's TTL, as `TtlStamps` encodes it. The TTL of a delayed command
   * counts from this time. Returns 0 for a record without a TTL or without a stamp, and for -1.
   */
  stamp(record: number): number {
    if (record < 0 || this.#slab.word(record, VALUE) >= 0) return 0
    const words = this.#slab.words(record)
    const at = this.#positionAt(record) - 2
    return ((words[at + 1] as number) >>> 0) * 2 ** 32 + ((words[at] as number) >>> 0)
  }

  /** The record must have an expiry time. */
  setStamp(record: number, timeMs: number): void {
    const words = this.#slab.words(record)
    const at = this.#positionAt(record) - 2
    words[at] = timeMs | 0
    words[at + 1] = Math.floor(timeMs / 2 ** 32)
  }

  clearExpiry(record: number): void {
    const position = this.#position(record)
    if (position < 0) return
    this.countExpiry(record, this.expiries.at(position), -1)
    this.expiries.remove(position)
    this.setPosition(record, NOT_IN_HEAP)
  }

  /** Called by {@link ExpiryHeap}. */
  setPosition(record: number, position: number): void {
    this.#slab.words(record)[this.#positionAt(record)] = position
  }

  /** Whether the value is the root of a collection (collection-root.ts), as it also is for a paged string. */
  isCollection(record: number): boolean {
    return (this.#slab.word(record, VALUE) & COLLECTION) !== 0
  }

  /** Writes the value, which has the length that the record was created for, and the share of the keyspace hash. */
  fill(record: number, value: Uint8Array, start: number, end: number, shareLo: number, shareHi: number): void {
    const words = this.#slab.words(record)
    const at = this.#slab.offset(record)
    const head = at >> 2
    words[head + SHARE_LO] = shareLo
    words[head + SHARE_HI] = shareHi
    const keyEnd = HEADER_BYTES + ((words[head + HEAD] as number) & KEY_LENGTH_MASK)
    copyBytes(value, start, end, this.#slab.bytes(record), at + keyEnd)
  }

  /**
   * Like {@link fill} for a string of any length that fits in the record; returns whether it does. This always fails
   * for a record with a TTL or with a collection, because their flags count as a part of the length.
   */
  setString(record: number, value: Uint8Array, start: number, end: number, shareLo: number, shareHi: number): boolean {
    const words = this.#slab.words(record)
    const at = this.#slab.offset(record)
    const head = at >> 2
    const keyEnd = HEADER_BYTES + ((words[head + HEAD] as number) & KEY_LENGTH_MASK)
    if (unitsOf(keyEnd + end - start) !== unitsOf(keyEnd + (words[head + VALUE] as number))) return false
    words[head + VALUE] = end - start
    words[head + SHARE_LO] = shareLo
    words[head + SHARE_HI] = shareHi
    copyBytes(value, start, end, this.#slab.bytes(record), at + keyEnd)
    return true
  }

  /** Whether the record holds the key. The record may be -1, freed, or reused for another key. */
  isOf(record: number, key: Uint8Array, start: number, end: number): boolean {
    if (record < 0 || !this.#slab.has(record)) return false
    if ((this.#slab.word(record, HEAD) & (KEY_LENGTH_MASK | FREE)) !== end - start) return false
    const keyStart = this.#slab.offset(record) + HEADER_BYTES
    return equalBytes(this.#slab.bytes(record), keyStart, keyStart + end - start, key, start, end)
  }

  /** Prefetches the headers of records; see {@link Keyspace.prefetch}. */
  touch(records: Int32Array, count: number): number {
    return this.#slab.touch(records, count)
  }

  keyLength(record: number): number {
    return this.#slab.word(record, HEAD) & KEY_LENGTH_MASK
  }

  /** The array that contains the key and the value, possibly among other records. */
  bytes(record: number): Uint8Array {
    return this.#slab.bytes(record)
  }

  keyStart(record: number): number {
    return this.#slab.offset(record) + HEADER_BYTES
  }

  /** Where the key ends and the value begins. */
  valueStart(record: number): number {
    return this.keyStart(record) + this.keyLength(record)
  }

  valueLength(record: number): number {
    return this.#slab.word(record, VALUE) & VALUE_LENGTH_MASK
  }

  valueEnd(record: number): number {
    return this.valueStart(record) + this.valueLength(record)
  }

  /** Negative if the key of the record sorts before `key[start, end)`, 0 if they are equal. */
  compareKey(record: number, key: Uint8Array, start: number, end: number): number {
    return compareBytes(this.bytes(record), this.keyStart(record), this.valueStart(record), key, start, end)
  }

  shareLo(record: number): number {
    return this.#slab.word(record, SHARE_LO)
  }

  shareHi(record: number): number {
    return this.#slab.word(record, SHARE_HI)
  }

  setShare(record: number, lo: number, hi: number): void {
    this.#setWord(record, SHARE_LO, lo)
    this.#setWord(record, SHARE_HI, hi)
  }

  generation(record: number): number {
    return this.#slab.word(record, HEAD) >>> GENERATION_SHIFT
  }

  setGeneration(record: number, generation: number): void {
    const head = this.#slab.word(record, HEAD) & ~(GENERATION_MASK << GENERATION_SHIFT)
    this.#setWord(record, HEAD, head | (generation << GENERATION_SHIFT))
  }

  /** Yields each record, or -1 for a free or pinned block; see {@link Slab.blocks}. */
  blocks(isLast = false): Iterable<number> {
    return this.#slab.blocks(isLast)
  }

  /** The memory of the records and of their expiry times, in bytes. */
  get allocatedBytes(): number {
    return this.#slab.allocatedBytes + this.expiries.allocatedBytes
  }

  *arrays(): Iterable<OwnedArray> {
    yield* this.#slab.arrays()
    yield* this.expiries.arrays()
  }

  /** Whether {@link compact} has work to do. */
  get isSparse(): boolean {
    return this.#slab.isSparse
  }

  /**
   * Moves records out of sparse pages; see {@link Slab.compact}. No record may be detached, unless it is pinned.
   *
   * @param moved replaces the references to a record with those to its copy; both are readable during the call
   */
  compact(work: number, isIdle: boolean, moved: (from: number, to: number) => void): void {
    const slab = this.#slab
    slab.compact(work, isIdle, (from, to) => {
      const start = slab.offset(from)
      copyBytes(
        slab.bytes(from),
        start,
        start + (unitsOf(this.sizeOf(from)) << UNIT_BITS),
        slab.bytes(to),
        slab.offset(to),
      )
      if (this.isPinned(from)) {
        this.pinned.set(to, this.pinned.get(from) as number).delete(from)
        return
      }
      moved(from, to)
      const position = this.#position(from)
      if (position !== NOT_IN_HEAP) this.expiries.replace(position, to)
      this.#setWord(from, HEAD, this.#slab.word(from, HEAD) | FREE)
    })
  }

  isFree(record: number): boolean {
    return (this.#slab.word(record, HEAD) & FREE) !== 0
  }

  /** The size of the record in the slab, in bytes. */
  sizeOf(record: number): number {
    const value = this.#slab.word(record, VALUE)
    const length = HEADER_BYTES + this.keyLength(record) + (value & VALUE_LENGTH_MASK)
    return value < 0 ? length + TIMED_BYTES : length
  }

  /** The position of the record in the expiry heap; {@link NOT_IN_HEAP} if it has no expiry time. */
  #position(record: number): number {
    if (record < 0 || this.#slab.word(record, VALUE) >= 0) return NOT_IN_HEAP
    return this.#slab.words(record)[this.#positionAt(record)] as number
  }

  /** The index of the last word of the record, which stores its heap position. */
  #positionAt(record: number): number {
    return (this.#slab.offset(record) >> 2) + 4 * unitsOf(this.sizeOf(record)) - 1
  }

  #setWord(record: number, word: number, value: number): void {
    this.#slab.words(record)[(this.#slab.offset(record) >> 2) + word] = value
  }
}

/** Generations wrap around to 0 at this number. */
export const GENERATIONS = GENERATION_MASK + 1

// The hash of a keyspace is the sum of one share per key. These functions compute one 32-bit lane of a share, from the
// same lane of the unkeyed hashes of the key and of its value.

/** Mixes the hashes of a key and a value asymmetrically, so that swapping two values changes the sum. */
export function scramble(key: number, value: number): number {
  let h = Math.imul(key ^ Math.imul(value, 0x9e3779b1), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 15), 0xc2b2ae35)
  return h ^ (h >>> 13)
}

/**
 * What an expiry time and its stamp add to the share of their key. A key without a TTL or without a stamp keeps the
 * share that it had in the versions before those features.
 */
export function ttlShare(key: number, expiresAt: number, stampMs: number): number {
  if (expiresAt === 0) return 0
  const share = timeShare(key, expiresAt)
  return stampMs === 0 ? share : timeShare(share, stampMs)
}

/** The share of a key that holds a collection with the given sum. */
export function collectionShare(key: number, sum: number, expiresAt: number, stampMs: number): number {
  return (scramble(scramble(key, sum), 1) + ttlShare(key, expiresAt, stampMs)) | 0
}

function timeShare(key: number, timeMs: number): number {
  return scramble(key ^ Math.floor(timeMs / 2 ** 32), timeMs | 0)
}
