import { assert } from '../../../core/protocol/assert.ts'
import type { OwnedArray } from '../../base/free-arrays.ts'

export const UNIT_BITS = 4
const PAGE_BITS = 20
/** A handle in a shared page consists of the page number, and of this many bits for the unit. */
const INDEX_BITS = PAGE_BITS - UNIT_BITS
const UNITS_PER_PAGE = 1 << INDEX_BITS
/** Blocks of up to this many units share pages; a larger block has an array of its own. */
const MAX_SHARED_UNITS = 256
/** The handle bit that marks a block with its own array. */
const ALONE = 0x4000_0000
const MAX_PAGES = ALONE / UNITS_PER_PAGE
const NONE = -1

// The words of a free block that point to the other free blocks of its size.
const PREVIOUS = 2
const NEXT = 3

/** The slab is sparse if its free blocks exceed this fraction of the used ones, plus {@link SPARE_UNITS}. */
const MAX_FREE_RATIO = 1 / 3
const SPARE_UNITS = 2 * UNITS_PER_PAGE

/**
 * The units to evacuate for each unit that is freed while the slab is sparse. At least a quarter of the sparsest page
 * is free, so this reclaims space faster than it is freed.
 */
const EVACUATED_PER_FREED = 6

/** The fixed cost of evacuating a block, as the number of units that can be copied in the same time. */
const BLOCK_WORK = 16

const RELEASED = new Uint8Array(0)
const RELEASED_WORDS = new Int32Array(0)

/** The slab stores no metadata in used blocks: it asks their owner. */
export interface BlockOwner {
  /** The size in bytes that the block was allocated with. It must remain derivable from the first two words. */
  sizeOf(handle: number): number
  isFree(handle: number): boolean
  /** A pinned block counts as free for its owner, but was not freed yet, and keeps its contents. */
  isPinned(handle: number): boolean
}

/**
 * An allocator for records: a million small records are a few arrays, not a million objects for the garbage collector.
 * Space is allocated in units of 16 bytes. A block is a range of bytes, whose start can also be read as words. Its
 * handle is a number from 0 to 2³¹−2: its first unit, counted over all pages; or {@link ALONE} plus an index.
 *
 * A free block keeps its size, and is reused for the same number of units. Free blocks that find no such use make the
 * slab sparse. {@link compact} then moves the used blocks out of the sparsest pages, and releases those pages.
 */
export class Slab {
  readonly #owner: BlockOwner
  readonly #pages: Uint8Array[] = []
  readonly #wordPages: Int32Array[] = []
  /** The units of each page that are divided into blocks, and those in used blocks. */
  readonly #filled: number[] = []
  readonly #used: number[] = []
  readonly #releasedPages: number[] = []
  /** The page at whose end new blocks are added. */
  #openPage = NONE
  /** The units of all pages in used blocks, and in free blocks. */
  #usedUnits = 0
  #freeUnits = 0
  /** The first free block for each number of units. */
  readonly #firstFree = new Int32Array(MAX_SHARED_UNITS + 1).fill(NONE)
  readonly #alone: (Uint8Array | null)[] = []
  readonly #freeAlone: number[] = []
  #aloneBytes = 0
  /** The page that is being evacuated, and its first unit that may still be used or linked. */
  #sparsePage = NONE
  #evacuated = 0
  /** The units that {@link compact} must evacuate to keep up with the blocks that were freed. */
  #owedUnits = 0

  constructor(owner: BlockOwner) {
    this.#owner = owner
  }

  /** The size of all arrays, in bytes. */
  get allocatedBytes(): number {
    return (this.#pages.length - this.#releasedPages.length) * 2 ** PAGE_BITS + this.#aloneBytes
  }

  *arrays(): Iterable<OwnedArray> {
    yield* this.#pages
    for (const bytes of this.#alone) if (bytes !== null) yield bytes
  }

  /** Whether {@link compact} has work to do. */
  get isSparse(): boolean {
    return this.#sparsePage !== NONE || this.#freeUnits > MAX_FREE_RATIO * this.#usedUnits + SPARE_UNITS
  }

  /** Allocates `size` bytes, at least 1. The contents are undefined. */
  allocate(size: number): number {
    const units = unitsOf(size)
    if (units > MAX_SHARED_UNITS) return this.#allocateAlone(units)
    const handle = this.#firstFree[units] as number
    if (handle === NONE) return this.#append(units)
    this.#unlink(handle, units)
    this.#countUsed(handle, units)
    return handle
  }

  /** Frees a block, and overwrites its third and fourth word. */
  free(handle: number): void {
    if (handle >= ALONE) {
      this.#aloneBytes -= this.bytes(handle).length
      this.#alone[handle ^ ALONE] = null
      this.#freeAlone.push(handle)
      return
    }
    const units = unitsOf(this.#owner.sizeOf(handle))
    const next = this.#firstFree[units] as number
    this.#setNeighbour(handle, PREVIOUS, NONE)
    this.#setNeighbour(handle, NEXT, next)
    if (next !== NONE) this.#setNeighbour(next, PREVIOUS, handle)
    this.#firstFree[units] = handle
    this.#countUsed(handle, -units)
    if (this.isSparse) this.#owedUnits += EVACUATED_PER_FREED * units
  }

  /** Whether a handle that was valid after the last {@link compact} still refers to a block, used or free. */
  has(handle: number): boolean {
    return handle < ALONE || this.#alone[handle ^ ALONE] !== null
  }

  /** The array that holds the block, from {@link offset} on. */
  bytes(handle: number): Uint8Array {
    if (handle >= ALONE) return this.#alone[handle ^ ALONE] as Uint8Array
    return this.#pages[handle >>> INDEX_BITS] as Uint8Array
  }

  offset(handle: number): number {
    return handle >= ALONE ? 0 : (handle & (UNITS_PER_PAGE - 1)) << UNIT_BITS
  }

  /** The array that holds the block as 32-bit words, from a quarter of {@link offset} on. */
  words(handle: number): Int32Array {
    if (handle >= ALONE) return new Int32Array((this.#alone[handle ^ ALONE] as Uint8Array).buffer)
    return this.#wordPages[handle >>> INDEX_BITS] as Int32Array
  }

  /** Returns one 32-bit word of the block. */
  word(handle: number, word: number): number {
    if (handle >= ALONE) return this.words(handle)[word] as number
    const words = this.#wordPages[handle >>> INDEX_BITS] as Int32Array
    return words[((handle & (UNITS_PER_PAGE - 1)) << (UNIT_BITS - 2)) + word] as number
  }

  /** Prefetches the first word of blocks in shared pages; see {@link Keyspace.prefetch}. The result is meaningless. */
  touch(handles: Int32Array, count: number): number {
    const pages = this.#wordPages
    let sink = 0
    for (let i = 0; i < count; i++) {
      const handle = handles[i] as number
      if (handle >= ALONE || handle < 0) continue
      const words = pages[handle >>> INDEX_BITS] as Int32Array
      sink ^= words[(handle & (UNITS_PER_PAGE - 1)) << (UNIT_BITS - 2)] as number
    }
    return sink
  }

  /**
   * Iterates in memory order: yields the handle of a used block, or -1 for a free one. Between two steps, blocks may be
   * allocated, freed and moved. The iteration may or may not include those, and includes all others exactly once.
   *
   * @param isLast the slab has no other use any more, so each array is released when the iteration has passed it
   */
  *blocks(isLast: boolean): Iterable<number> {
    const [pages, alone] = [this.#pages.length, this.#alone.length]
    for (let page = 0; page < pages; page++) {
      // A released page may be replaced by one whose blocks have other boundaries.
      const bytes = this.#pages[page]
      for (let unit = 0; this.#pages[page] === bytes && unit < (this.#filled[page] as number);) {
        const handle = page * UNITS_PER_PAGE + unit
        unit += unitsOf(this.#owner.sizeOf(handle))
        yield this.#owner.isFree(handle) ? NONE : handle
      }
      if (!isLast) continue
      this.#pages[page] = RELEASED
      this.#wordPages[page] = RELEASED_WORDS
    }
    for (let i = 0; i < alone; i++) {
      yield this.#alone[i] === null || this.#owner.isPinned(i | ALONE) ? NONE : i | ALONE
      if (isLast) this.#alone[i] = null
    }
  }

  /**
   * Evacuates and releases sparse pages.
   *
   * @param work the limit for this call, in units that can be copied in the same time
   * @param isIdle false to do only as much as the blocks that were freed since the last call require
   * @param move copies the used block `from` to the new block `to`, updates all references, and marks `from` as free
   */
  compact(work: number, isIdle: boolean, move: (from: number, to: number) => void): void {
    for (let left = work; left > 0 && this.isSparse && (isIdle || this.#owedUnits > 0);) {
      if (this.#sparsePage === NONE) this.#sparsePage = this.#sparsestPage()
      const handle = this.#sparsePage * UNITS_PER_PAGE + this.#evacuated
      const units = unitsOf(this.#owner.sizeOf(handle))
      if (this.#owner.isFree(handle) && !this.#owner.isPinned(handle)) this.#unlink(handle, units)
      else {
        // A free block is no destination, because its page may be the next one to be evacuated.
        move(handle, this.#append(units))
        this.#countUsed(handle, -units)
      }
      this.#evacuated += units
      this.#owedUnits = Math.max(0, this.#owedUnits - units)
      left -= BLOCK_WORK + units
      if (this.#evacuated === this.#filled[this.#sparsePage]) this.#releaseSparsePage()
    }
    if (!this.isSparse) this.#owedUnits = 0
  }

  #sparsestPage(): number {
    let [sparsest, maxFree] = [NONE, 0]
    for (let page = 0; page < this.#pages.length; page++) {
      const free = (this.#filled[page] as number) - (this.#used[page] as number)
      if (page === this.#openPage || free <= maxFree) continue
      sparsest = page
      maxFree = free
    }
    return sparsest
  }

  #releaseSparsePage(): void {
    const page = this.#sparsePage
    assert(this.#used[page] === 0, 'an evacuated page has no used blocks')
    this.#freeUnits -= this.#evacuated
    this.#pages[page] = RELEASED
    this.#wordPages[page] = RELEASED_WORDS
    this.#filled[page] = 0
    this.#releasedPages.push(page)
    this.#sparsePage = NONE
    this.#evacuated = 0
  }

  /** Adds a used block to the open page. The few units at the end of a page where a block did not fit are wasted. */
  #append(units: number): number {
    if (this.#openPage === NONE || (this.#filled[this.#openPage] as number) + units > UNITS_PER_PAGE) this.#addPage()
    const filled = this.#filled[this.#openPage] as number
    const handle = this.#openPage * UNITS_PER_PAGE + filled
    this.#filled[this.#openPage] = filled + units
    this.#freeUnits += units
    this.#countUsed(handle, units)
    return handle
  }

  #addPage(): void {
    const page = this.#releasedPages.pop() ?? this.#pages.length
    assert(page < MAX_PAGES, 'the keys and values up to 4 KiB fit into 16 GiB')
    const bytes = new Uint8Array(1 << PAGE_BITS)
    this.#pages[page] = bytes
    this.#wordPages[page] = new Int32Array(bytes.buffer)
    this.#filled[page] = 0
    this.#used[page] = 0
    this.#openPage = page
  }

  #allocateAlone(units: number): number {
    const handle = this.#freeAlone.pop() ?? this.#alone.length | ALONE
    this.#alone[handle ^ ALONE] = new Uint8Array(units << UNIT_BITS)
    this.#aloneBytes += units << UNIT_BITS
    return handle
  }

  /** Counts units of a block as used instead of free; a negative number does the opposite. */
  #countUsed(handle: number, units: number): void {
    const page = handle >>> INDEX_BITS
    this.#used[page] = (this.#used[page] as number) + units
    this.#usedUnits += units
    this.#freeUnits -= units
  }

  #unlink(handle: number, units: number): void {
    const words = this.words(handle)
    const at = this.offset(handle) >> 2
    const previous = words[at + PREVIOUS] as number
    const next = words[at + NEXT] as number
    if (previous === NONE) this.#firstFree[units] = next
    else this.#setNeighbour(previous, NEXT, next)
    if (next !== NONE) this.#setNeighbour(next, PREVIOUS, previous)
  }

  #setNeighbour(handle: number, word: number, other: number): void {
    this.words(handle)[(this.offset(handle) >> 2) + word] = other
  }
}

/** The units of 16 bytes that a block of `size` bytes takes. */
export function unitsOf(size: number): number {
  return (size + (1 << UNIT_BITS) - 1) >>> UNIT_BITS
}
