import { compareBytes, copyBytes, equalBytes } from '../consensus/execution/bytes.ts'
import { assert } from '../consensus/protocol/assert.ts'
import { Deadlines } from './deadlines.ts'

const UNIT_BITS = 4
const PAGE_BITS = 20
const UNITS_PER_PAGE = 1 << (PAGE_BITS - UNIT_BITS)
/** Records of up to this many units share pages; a larger record has an array of its own. */
const MAX_SHARED_UNITS = 256
/** The bit in the handle of a record that has an array of its own. */
const ALONE = 0x4000_0000
const MAX_PAGES = ALONE / UNITS_PER_PAGE

/**
 * Memory for records, in pages: a million small records are a few arrays, not a million objects for the garbage
 * collector. Space is allocated in units of 16 bytes and reused by records with the same number of units. A record is
 * bytes; its beginning can also be read as words.
 *
 * A handle is a number from 0 to 2³¹−2: the first unit of the record, counted over all pages; or {@link ALONE} and a
 * number. Records never move, and the place of a record keeps its number of units, used or free: so whoever can tell
 * the size of each place from its contents can walk over all of them ({@link pages}, {@link firstIn}, {@link endOf}).
 * The few units at the end of a page, where the next record did not fit, are lost.
 */
class Slab {
  readonly #pages: Uint8Array[] = []
  readonly #wordPages: Int32Array[] = []
  /** Of each page, the units that were ever used. */
  readonly #used: number[] = []
  /** Freed handles, by number of units. */
  readonly #free: number[][] = Array.from({ length: MAX_SHARED_UNITS + 1 }, () => [])
  readonly #alone: (Uint8Array | null)[] = []
  readonly #freeAlone: number[] = []

  /** Room for `size` bytes, at least 4; the contents are undefined. */
  allocate(size: number): number {
    const units = unitsOf(size)
    if (units > MAX_SHARED_UNITS) return this.#allocateAlone(units)
    return this.#free[units]?.pop() ?? this.#allocateShared(units)
  }

  /** `size` as it was allocated, or another size for which {@link fits} is true. */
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

  /** Whether there is a record, or free space where there was one. */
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

  /** Loads the first words of records that share pages; see {@link Table.loadAnnounced}. The result has no meaning. */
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

  /** The handle of the first place in a page; that of the next place is as much larger as the place has units. */
  firstIn(page: number): number {
    return page * UNITS_PER_PAGE
  }

  /** The end of the places in a page. */
  endOf(page: number): number {
    return page * UNITS_PER_PAGE + (this.#used[page] as number)
  }

  /** How many handles of records with an array of their own there are, used or free. */
  get alone(): number {
    return this.#alone.length
  }

  /** Their i-th handle; -1 if it is free. */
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

// The words at the beginning of a record; the key and the value follow them.
/** The length of the key, whether the record is free, and its generation. */
const HEAD = 0
/**
 * The length of the value; negative, by the highest bit, if the record has a deadline, and with the next bit if it is
 * part of a collection.
 */
const VALUE = 1
/** What the record adds to the hash of the whole table, two lanes. */
const SHARE_LO = 2
const SHARE_HI = 3
const HEADER_BYTES = 16

// The parts of the head.
const KEY_LENGTH_MASK = 0x7ff
const FREE = 0x800
const GENERATION_SHIFT = 12
const GENERATION_MASK = 0xfffff

const VALUE_LENGTH_MASK = 0x3fff_ffff
const TIMED = 0x8000_0000 | 0
const COLLECTION = 0x4000_0000
/** At the end of the memory of a record with a deadline: its stamp, two words, and its position among the deadlines. */
const TIMED_BYTES = 12
const ENDED = -1

/** The header and the key of a page, in units: a full page has a power of two of bytes behind them. */
const PAGE_HEAD_UNITS = 3

/**
 * Room for a part of a collection. They grow piece by piece, many at once: with few sizes, the place that one leaves
 * is soon that of another.
 */
function roomy(size: number): number {
  const units = Math.max(1, unitsOf(size) - PAGE_HEAD_UNITS)
  const power = 1 << (31 - Math.clz32(units))
  const between = power + (power >>> 1)
  return (PAGE_HEAD_UNITS + (units === power ? power : units <= between ? between : 2 * power)) << UNIT_BITS
}

/**
 * The records of a table: each holds a key, its value, and what belongs to them. A record is named by its handle in the
 * slab; its bytes stay where they are until it is freed.
 *
 * A record has a generation, which images use (table-image.ts): the number of the last image that has it, or that was
 * begun before the record was made.
 */
export class Records {
  /** Of the records that have one. */
  readonly deadlines: Deadlines = new Deadlines(this)
  readonly #slab = new Slab()

  /** A new record: the key is copied, and there is room for the value, and on demand for a deadline. */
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
    const record = this.#slab.allocate(isCollection ? roomy(size) : size)
    const words = this.#slab.words(record)
    const at = this.#slab.offset(record)
    words[(at >> 2) + HEAD] = (end - start) | (generation << GENERATION_SHIFT)
    words[(at >> 2) + VALUE] = isCollection ? valueLength | COLLECTION : valueLength
    copyBytes(key, start, end, this.#slab.bytes(record), at + HEADER_BYTES)
    return record
  }

  free(record: number): void {
    this.leave(record)
    this.#slab.free(record, this.#sizeOf(record))
  }

  /** The record is no longer that of its key, and its deadline ends. It stays readable. */
  leave(record: number): void {
    this.endDeadline(record)
    this.#setWord(record, HEAD, this.#word(record, HEAD) | FREE)
  }

  /** A record that was left is that of its key again. */
  comeBack(record: number): void {
    this.#setWord(record, HEAD, this.#word(record, HEAD) & ~FREE)
  }

  /** Of the record, in ms since 1970; 0 if it has none, and for -1. */
  deadline(record: number): number {
    const position = this.#position(record)
    return position < 0 ? 0 : this.deadlines.at(position)
  }

  /** A record that was made with room for it gets a deadline. */
  setDeadline(record: number, timeMs: number): void {
    this.#setWord(record, VALUE, this.#word(record, VALUE) | TIMED)
    this.deadlines.add(record, timeMs)
  }

  /**
   * The latest time of the commands that gave the record its lifetime, in ms since 1970; 0 for one without a lifetime,
   * for those from a backup of an older version, and for -1. A command that comes late counts from here.
   */
  stamp(record: number): number {
    if (record < 0 || this.#word(record, VALUE) >= 0) return 0
    const words = this.#slab.words(record)
    const at = this.#positionAt(record) - 2
    return ((words[at + 1] as number) >>> 0) * 2 ** 32 + ((words[at] as number) >>> 0)
  }

  /** Of a record that has a deadline. */
  setStamp(record: number, timeMs: number): void {
    const words = this.#slab.words(record)
    const at = this.#positionAt(record) - 2
    words[at] = timeMs | 0
    words[at + 1] = Math.floor(timeMs / 2 ** 32)
  }

  endDeadline(record: number): void {
    const position = this.#position(record)
    if (position < 0) return
    this.deadlines.remove(position)
    this.setPosition(record, ENDED)
  }

  /** For {@link Deadlines}. */
  setPosition(record: number, position: number): void {
    this.#slab.words(record)[this.#positionAt(record)] = position
  }

  /** Whether its value is that of a collection, or a page of one, and no string. */
  isCollection(record: number): boolean {
    return (this.#word(record, VALUE) & COLLECTION) !== 0
  }

  /**
   * Writes the value, and what the record adds to the hash of the table, if the record has room for the value; returns
   * whether it has. One with a deadline has none, and that of a string has none for a part of a collection, or the
   * other way round.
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
      if (!this.#slab.fits(roomy(keyEnd + length), roomy(size))) return false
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

  /**
   * Whether the record is that of the key. It may have been freed, and be that of another key by now; -1 is that of
   * none.
   */
  isOf(record: number, key: Uint8Array, start: number, end: number): boolean {
    if (record < 0 || !this.#slab.has(record)) return false
    const at = this.#slab.offset(record)
    const head = this.#slab.words(record)[at >> 2] as number
    if ((head & (KEY_LENGTH_MASK | FREE)) !== end - start) return false
    const keyStart = at + HEADER_BYTES
    return equalBytes(this.#slab.bytes(record), keyStart, keyStart + end - start, key, start, end)
  }

  /** Loads the heads of records; see {@link Table.loadAnnounced}. */
  touch(records: Int32Array, count: number): number {
    return this.#slab.touch(records, count)
  }

  keyLength(record: number): number {
    return this.#word(record, HEAD) & KEY_LENGTH_MASK
  }

  /** The array that holds the key and the value, among others. */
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

  /** Below 0 if the key of the record comes before `key[start, end)`, 0 if it is the same. */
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
   * All places in the order of memory, used or free, as far as there were any when the walk began: the record that is
   * there, or -1. Records may be made, changed and freed between two steps.
   */
  *places(): Iterable<number> {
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
    return (value & COLLECTION) === 0 ? size : roomy(size)
  }

  /** Among the deadlines; {@link ENDED} if it has none. */
  #position(record: number): number {
    if (record < 0 || this.#word(record, VALUE) >= 0) return ENDED
    return this.#slab.words(record)[this.#positionAt(record)] as number
  }

  /** The last word of its memory, among the words of the slab. */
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

/** Generations are numbers below this: the next one after the last is 0. */
export const GENERATIONS = GENERATION_MASK + 1
