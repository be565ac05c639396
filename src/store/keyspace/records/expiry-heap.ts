import type { OwnedArray } from '../../base/free-arrays.ts'

/** The heap grows by pages of 2¹³ entries, so that it never has to be copied. */
const PAGE_BITS = 13
const PAGE_MASK = (1 << PAGE_BITS) - 1

/** A binary min-heap of the expiry times of records, in ms since 1970. Each entry takes 12 bytes. */
export class ExpiryHeap {
  /** The earliest expiry time, or infinity. It is cached because it is read very often. */
  nextMs: number = Number.POSITIVE_INFINITY
  #count = 0
  /** The owner stores the heap position of each record. */
  readonly #owner: { setPosition(record: number, position: number): void }
  readonly #times: Float64Array[] = []
  readonly #records: Int32Array[] = []

  constructor(owner: { setPosition(record: number, position: number): void }) {
    this.#owner = owner
  }

  get allocatedBytes(): number {
    return this.#times.length * (12 << PAGE_BITS)
  }

  arrays(): Iterable<OwnedArray> {
    return [...this.#times, ...this.#records]
  }

  at(position: number): number {
    return (this.#times[position >> PAGE_BITS] as Float64Array)[position & PAGE_MASK] as number
  }

  add(record: number, timeMs: number): void {
    const position = this.#count++
    if (position >> PAGE_BITS === this.#times.length) {
      this.#times.push(new Float64Array(PAGE_MASK + 1))
      this.#records.push(new Int32Array(PAGE_MASK + 1))
    }
    this.#siftUp(position, record, timeMs)
  }

  remove(position: number): void {
    const last = --this.#count
    // One spare page stays, so that a count near a page boundary does not allocate repeatedly.
    if ((last >> PAGE_BITS) + 2 < this.#times.length) {
      this.#times.pop()
      this.#records.pop()
    }
    if (last === 0) this.nextMs = Number.POSITIVE_INFINITY
    if (position === last) return
    const [record, timeMs] = [this.recordAt(last), this.at(last)]
    if (position > 0 && timeMs < this.at((position - 1) >> 1)) this.#siftUp(position, record, timeMs)
    else this.#siftDown(position, record, timeMs)
  }

  /** Updates an entry whose record has moved. */
  replace(position: number, record: number): void {
    this.#store(position, record, this.at(position))
  }

  /**
   * Returns the next position of an unordered iteration over the expiry times up to `timeMs`, or -1 at the end. If the
   * heap changes between two calls, the iteration may skip entries.
   *
   * @param open the positions still to visit; initially `[0]`
   */
  next(open: number[], timeMs: number): number {
    for (let position = open.pop(); position !== undefined; position = open.pop()) {
      if (position >= this.#count || this.at(position) > timeMs) continue
      open.push(2 * position + 2, 2 * position + 1)
      return position
    }
    return -1
  }

  recordAt(position: number): number {
    return (this.#records[position >> PAGE_BITS] as Int32Array)[position & PAGE_MASK] as number
  }

  /** Inserts a record at the free position, or above it. */
  #siftUp(free: number, record: number, timeMs: number): void {
    let position = free
    while (position > 0) {
      const parent = (position - 1) >> 1
      if (this.at(parent) <= timeMs) break
      this.#store(position, this.recordAt(parent), this.at(parent))
      position = parent
    }
    this.#store(position, record, timeMs)
  }

  /** Inserts a record at the free position, or below it. */
  #siftDown(free: number, record: number, timeMs: number): void {
    let position = free
    for (let child = 2 * position + 1; child < this.#count; child = 2 * position + 1) {
      if (child + 1 < this.#count && this.at(child + 1) < this.at(child)) child++
      if (this.at(child) >= timeMs) break
      this.#store(position, this.recordAt(child), this.at(child))
      position = child
    }
    this.#store(position, record, timeMs)
  }

  #store(position: number, record: number, timeMs: number): void {
    ;(this.#times[position >> PAGE_BITS] as Float64Array)[position & PAGE_MASK] = timeMs
    ;(this.#records[position >> PAGE_BITS] as Int32Array)[position & PAGE_MASK] = record
    this.#owner.setPosition(record, position)
    if (position === 0) this.nextMs = timeMs
  }
}
