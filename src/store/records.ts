import { compareBytes, copyBytes, equalBytes } from '../consensus/execution/bytes.ts'
import { assert } from '../consensus/protocol/assert.ts'
import { ExpiryHeap } from './expiry-heap.ts'

const UNIT_BITS = 4
const PAGE_BITS = 20
const UNITS_PER_PAGE = 1 << (PAGE_BITS - UNIT_BITS)
/** Records of up to this many units share pages; a larger record has an array of its own. */
const MAX_SHARED_UNITS = 256
/** The handle bit that marks a record with its own array. */
const ALONE = 0x4000_0000
const MAX_PAGES = ALONE / UNITS_PER_PAGE

/**
 * A slab allocator for records: a million small records are a few arrays, not a million objects for the garbage
 * collector. Space is allocated in units of 16 bytes and reused by records with the same number of units. A record is a
 * range of bytes, whose start can also be read as words.
 *
 * A handle is a number from 0 to 2³¹−2: the first unit of the record, counted over all pages; or {@link ALONE} plus an
 * index. Records never move, and a block keeps its size whether it is used or free. So a caller that can derive the
 * size of each block from its contents can iterate over all blocks ({@link pages}, {@link firstIn}, {@link endOf}). The
 * few units at the end of a page where the next record did not fit are wasted.
 */
class Slab {
  readonly #pages: Uint8Array[] = []
  readonly #wordPages: Int32Array[] = []
  /** The number of units ever used in each page. */
  readonly #used: number[] = []
  /** Freed handles, by number of units. */
  readonly #free: number[][] = Array.from({ length: MAX_SHARED_UNITS + 1 }, () => [])
  readonly #alone: (Uint8Array | null)[] = []
  readonly #freeAlone: number[] = []

  /** Allocates `size` bytes, at least 4. The contents are undefined. */
  allocate(size: number): number {
    const units = unitsOf(size)
    if (units > MAX_SHARED_UNITS) return this.#allocateAlone(units)
    return this.#free[units]?.pop() ?? this.#allocateShared(units)
  }

  /** @param size the allocated size, or another size for which {@link fits} is true */
  free(handle: number, size: number): void {
    if (handle >= ALONE) {
      this.#alone[handle ^ ALONE] = null
      this.#freeAlone.push(handle)
    } else {
      this.#free[unitsOf(size)]?.push(handle)
    }
  }

  /** Whether a record of `size` bytes may replace one of `present` bytes. */
  fits(size: number, present: number): boolean {
    return unitsOf(size) === unitsOf(present)
  }

  /** Whether the handle refers to a block, used or free. */
  has(handle: number): boolean {
    return handle < ALONE || this.#alone[handle ^ ALONE] !== null
  }

  /** The array that holds the record, from {@link offset} on. */
  bytes(handle: number): Uint8Array {
    if (handle >= ALONE) return this.#alone[handle ^ ALONE] as Uint8Array
    return this.#pages[handle >>> (PAGE_BITS - UNIT_BITS)] as Uint8Array
  }

  offset(handle: number): number {
    return handle >= ALONE ? 0 : (handle & (UNITS_PER_PAGE - 1)) << UNIT_BITS
  }

  /** The array that holds the record as 32-bit words, from a quarter of {@link offset} on. */
  words(handle: number): Int32Array {
    if (handle >= ALONE) return new Int32Array((this.#alone[handle ^ ALONE] as Uint8Array).buffer)
    return this.#wordPages[handle >>> (PAGE_BITS - UNIT_BITS)] as Int32Array
  }

  /** Prefetches the first word of records in shared pages; see {@link Table.prefetch}. The result is meaningless. */
  touch(handles: Int32Array, count: number): number {
    const pages = this.#wordPages
    let sink = 0
    for (let i = 0; i < count; i++) {
      const handle = handles[i] as number
      if (handle >= ALONE || handle < 0) continue
      const words = pages[handle >>> (PAGE_BITS - UNIT_BITS)] as Int32Array
      sink ^= words[(handle & (UNITS_PER_PAGE - 1)) << (UNIT_BITS - 2)] as number
    }
    return sink
  }

  get pages(): number {
    return this.#pages.length
  }

  /** The handle of the first block in a page. Adding the size of a block in units gives the next handle. */
  firstIn(page: number): number {
    return page * UNITS_PER_PAGE
  }

  /** The end of the blocks in a page. */
  endOf(page: number): number {
    return page * UNITS_PER_PAGE + (this.#used[page] as number)
  }

  /** The number of handles, used or free, for records with their own array. */
  get alone(): number {
    return this.#alone.length
  }

  /** The i-th handle for a record with its own array; -1 if it is free. */
  aloneAt(i: number): number {
    return this.#alone[i] === null ? -1 : i | ALONE
  }

  #allocateShared(units: number): number {
    const page = this.#pages.length - 1
    const used = this.#used[page] ?? UNITS_PER_PAGE
    if (used + units > UNITS_PER_PAGE) {
      this.#addPage()
      return this.#allocateShared(units)
    }
    this.#used[page] = used + units
    return page * UNITS_PER_PAGE + used
  }

  #addPage(): void {
    assert(this.#pages.length < MAX_PAGES, 'the keys and values up to 4 KiB fit into 16 GiB')
    const page = new Uint8Array(1 << PAGE_BITS)
    this.#pages.push(page)
    this.#wordPages.push(new Int32Array(page.buffer))
    this.#used.push(0)
  }

  #allocateAlone(units: number): number {
    const handle = this.#freeAlone.pop() ?? this.#alone.length | ALONE
    this.#alone[handle ^ ALONE] = new Uint8Array(units << UNIT_BITS)
    return handle
  }
}

/** Units of 16 bytes that a record of `size` bytes takes. */
function unitsOf(size: number): number {
  return (size + (1 << UNIT_BITS) - 1) >>> UNIT_BITS
}

// The header words of a record. The key and the value follow them.
/** The length of the key, whether the record is free, and its generation. */
const HEAD = 0
/**
 * The length of the value. The sign bit is set if the record has a TTL, and the next bit if it is part of a collection.
 */
const VALUE = 1
/** The record's share of the table hash, in two lanes. */
const SHARE_LO = 2
const SHARE_HI = 3
const HEADER_BYTES = 16

// The bit fields of the HEAD word.
const KEY_LENGTH_MASK = 0x7ff
const FREE = 0x800
const GENERATION_SHIFT = 12
const GENERATION_MASK = 0xfffff

const VALUE_LENGTH_MASK = 0x3fff_ffff
const TIMED = 0x8000_0000 | 0
const COLLECTION = 0x4000_0000
/** A record with a TTL ends with three words: its stamp (two words), and its position in the expiry heap. */
const TIMED_BYTES = 12
const NOT_IN_HEAP = -1

/** The size of the header and key of a page, in units. The rest of a full page is a power of two of bytes. */
const PAGE_HEAD_UNITS = 3

/**
 * Rounds the size of a part of a collection up to a size class. Many parts grow gradually at the same time: with few
 * size classes, the block that one part frees is soon reused by another.
 */
function sizeClassOf(size: number): number {
  const units = Math.max(1, unitsOf(size) - PAGE_HEAD_UNITS)
  const power = 1 << (31 - Math.clz32(units))
  const between = power + (power >>> 1)
  return (PAGE_HEAD_UNITS + (units === power ? power : units <= between ? between : 2 * power)) << UNIT_BITS
}

/**
 * The records of a table: each holds a key, its value, and their metadata. A record is identified by its slab handle,
 * and its bytes do not move until it is freed.
 *
 * Incremental snapshots (incremental-snapshot.ts) use the generation of a record: the number of the last snapshot that
 * contains it, or that started before the record was created.
 */
export class Records {
  /** The expiry times of the records that have a TTL. */
  readonly expiries: ExpiryHeap = new ExpiryHeap(this)
  readonly #slab = new Slab()

  /** Creates a record: copies the key, and reserves space for the value and, if `isTimed`, for an expiry time. */
  make(
    key: Uint8Array,
    start: number,
    end: number,
    valueLength: number,
    generation: number,
    isTimed: boolean,
    isCollection: boolean,
  ): number {
    const size = HEADER_BYTES + end - start + valueLength + (isTimed ? TIMED_BYTES : 0)
    const record = this.#slab.allocate(isCollection ? sizeClassOf(size) : size)
    const words = this.#slab.words(record)
    const at = this.#slab.offset(record)
    words[(at >> 2) + HEAD] = (end - start) | (generation << GENERATION_SHIFT)
    words[(at >> 2) + VALUE] = isCollection ? valueLength | COLLECTION : valueLength
    copyBytes(key, start, end, this.#slab.bytes(record), at + HEADER_BYTES)
    return record
  }

  free(record: number): void {
    this.detach(record)
    this.#slab.free(record, this.#sizeOf(record))
  }

  /** Detaches the record from its key, and removes its expiry time. The record stays readable. */
  detach(record: number): void {
    this.clearExpiry(record)
    this.#setWord(record, HEAD, this.#word(record, HEAD) | FREE)
  }

  /** Attaches a detached record to its key again. */
  reattach(record: number): void {
    this.#setWord(record, HEAD, this.#word(record, HEAD) & ~FREE)
  }

  /** The expiry time of the record in ms since 1970; 0 if it has none, or if the record is -1. */
  expiresAt(record: number): number {
    const position = this.#position(record)
    return position < 0 ? 0 : this.expiries.at(position)
  }

  /** Sets the expiry time of a record that was created with space for one. */
  setExpiry(record: number, timeMs: number): void {
    this.#setWord(record, VALUE, this.#word(record, VALUE) | TIMED)
    this.expiries.add(record, timeMs)
  }

  /**
   * The latest time of the commands that set the record's TTL, in ms since 1970. The TTL of a delayed command counts
   * from this time. Returns 0 for a record without a TTL, for one from a backup of an older version, and for -1.
   */
  stamp(record: number): number {
    if (record < 0 || this.#word(record, VALUE) >= 0) return 0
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
    this.expiries.remove(position)
    this.setPosition(record, NOT_IN_HEAP)
  }

  /** Called by {@link ExpiryHeap}. */
  setPosition(record: number, position: number): void {
    this.#slab.words(record)[this.#positionAt(record)] = position
  }

  /** Whether the value is a collection, or a page of one, and not a string. */
  isCollection(record: number): boolean {
    return (this.#word(record, VALUE) & COLLECTION) !== 0
  }

  /**
   * Overwrites the value and the share of the table hash if the value fits in the record, and returns whether it does.
   * This always fails for a record with a TTL, and between strings and parts of collections.
   */
  setValue(
    record: number,
    value: Uint8Array,
    start: number,
    end: number,
    shareLo: number,
    shareHi: number,
    isCollection: boolean,
  ): boolean {
    const words = this.#slab.words(record)
    const at = this.#slab.offset(record)
    const head = at >> 2
    const keyEnd = HEADER_BYTES + ((words[head + HEAD] as number) & KEY_LENGTH_MASK)
    const length = end - start
    const present = words[head + VALUE] as number
    if (isCollection) {
      if (present < COLLECTION) return false
      const size = keyEnd + (present & VALUE_LENGTH_MASK)
      if (!this.#slab.fits(sizeClassOf(keyEnd + length), sizeClassOf(size))) return false
      words[head + VALUE] = length | COLLECTION
    } else {
      if (!this.#slab.fits(keyEnd + length, keyEnd + present)) return false
      words[head + VALUE] = length
    }
    words[head + SHARE_LO] = shareLo
    words[head + SHARE_HI] = shareHi
    copyBytes(value, start, end, this.#slab.bytes(record), at + keyEnd)
    return true
  }

  /** Whether the record holds the key. The record may be -1, freed, or reused for another key. */
  isOf(record: number, key: Uint8Array, start: number, end: number): boolean {
    if (record < 0 || !this.#slab.has(record)) return false
    const at = this.#slab.offset(record)
    const head = this.#slab.words(record)[at >> 2] as number
    if ((head & (KEY_LENGTH_MASK | FREE)) !== end - start) return false
    const keyStart = at + HEADER_BYTES
    return equalBytes(this.#slab.bytes(record), keyStart, keyStart + end - start, key, start, end)
  }

  /** Prefetches the headers of records; see {@link Table.prefetch}. */
  touch(records: Int32Array, count: number): number {
    return this.#slab.touch(records, count)
  }

  keyLength(record: number): number {
    return this.#word(record, HEAD) & KEY_LENGTH_MASK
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

  valueEnd(record: number): number {
    return this.valueStart(record) + (this.#word(record, VALUE) & VALUE_LENGTH_MASK)
  }

  /** Negative if the key of the record sorts before `key[start, end)`, 0 if they are equal. */
  compareKey(record: number, key: Uint8Array, start: number, end: number): number {
    return compareBytes(this.bytes(record), this.keyStart(record), this.valueStart(record), key, start, end)
  }

  shareLo(record: number): number {
    return this.#word(record, SHARE_LO)
  }

  shareHi(record: number): number {
    return this.#word(record, SHARE_HI)
  }

  setShare(record: number, lo: number, hi: number): void {
    this.#setWord(record, SHARE_LO, lo)
    this.#setWord(record, SHARE_HI, hi)
  }

  generation(record: number): number {
    return this.#word(record, HEAD) >>> GENERATION_SHIFT
  }

  setGeneration(record: number, generation: number): void {
    const head = this.#word(record, HEAD) & ~(GENERATION_MASK << GENERATION_SHIFT)
    this.#setWord(record, HEAD, head | (generation << GENERATION_SHIFT))
  }

  /**
   * Iterates in memory order over all blocks that existed at the start: yields the record, or -1 for a free block.
   * Records may be created, changed and freed between two steps.
   */
  *blocks(): Iterable<number> {
    const slab = this.#slab
    const { pages, alone } = slab
    for (let page = 0; page < pages; page++) {
      for (let record = slab.firstIn(page); record < slab.endOf(page); record += unitsOf(this.#sizeOf(record))) {
        yield (this.#word(record, HEAD) & FREE) === 0 ? record : -1
      }
    }
    for (let i = 0; i < alone; i++) yield slab.aloneAt(i)
  }

  #sizeOf(record: number): number {
    const value = this.#word(record, VALUE)
    const length = HEADER_BYTES + this.keyLength(record) + (value & VALUE_LENGTH_MASK)
    const size = value < 0 ? length + TIMED_BYTES : length
    return (value & COLLECTION) === 0 ? size : sizeClassOf(size)
  }

  /** The position of the record in the expiry heap; {@link NOT_IN_HEAP} if it has no expiry time. */
  #position(record: number): number {
    if (record < 0 || this.#word(record, VALUE) >= 0) return NOT_IN_HEAP
    return this.#slab.words(record)[this.#positionAt(record)] as number
  }

  /** The index of the last word of the record, which stores its heap position. */
  #positionAt(record: number): number {
    return (this.#slab.offset(record) >> 2) + 4 * unitsOf(this.#sizeOf(record)) - 1
  }

  #word(record: number, word: number): number {
    return this.#slab.words(record)[(this.#slab.offset(record) >> 2) + word] as number
  }

  #setWord(record: number, word: number, value: number): void {
    this.#slab.words(record)[(this.#slab.offset(record) >> 2) + word] = value
  }
}

/** Generations wrap around to 0 at this number. */
export const GENERATIONS = GENERATION_MASK + 1
