/** Entries of a page: the heap grows by pages, so that it never has to be copied. */
const PAGE_BITS = 13
const PAGE_MASK = (1 << PAGE_BITS) - 1

/**
 * The deadlines of records, in ms since 1970, as a binary heap: the next one is at hand. Each takes 12 bytes here.
 */
export class Deadlines {
  /** The earliest one; infinity if there is none. Read very often. */
  nextMs: number = Number.POSITIVE_INFINITY
  #count = 0
  /** They remember their positions in the heap. */
  readonly #owner: { setPosition(record: number, position: number): void }
  readonly #times: Float64Array[] = []
  readonly #records: Int32Array[] = []

  constructor(owner: { setPosition(record: number, position: number): void }) {
    this.#owner = owner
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
    this.#rise(position, record, timeMs)
  }

  remove(position: number): void {
    const last = --this.#count
    if (last === 0) this.nextMs = Number.POSITIVE_INFINITY
    if (position === last) return
    const [record, timeMs] = [this.recordAt(last), this.at(last)]
    if (position > 0 && timeMs < this.at((position - 1) >> 1)) this.#rise(position, record, timeMs)
    else this.#sink(position, record, timeMs)
  }

  /**
   * The next position of a walk over the deadlines up to `timeMs`, in no order; -1 at its end. Deadlines may come and
   * go between two steps: then the walk leaves some out.
   *
   * @param open where the walk goes on: `[0]` at its beginning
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

  /** Enters a record at a free position, or above it. */
  #rise(free: number, record: number, timeMs: number): void {
    let position = free
    while (position > 0) {
      const parent = (position - 1) >> 1
      if (this.at(parent) <= timeMs) break
      this.#enter(position, this.recordAt(parent), this.at(parent))
      position = parent
    }
    this.#enter(position, record, timeMs)
  }

  /** The same, below it. */
  #sink(free: number, record: number, timeMs: number): void {
    let position = free
    for (let child = 2 * position + 1; child < this.#count; child = 2 * position + 1) {
      if (child + 1 < this.#count && this.at(child + 1) < this.at(child)) child++
      if (this.at(child) >= timeMs) break
      this.#enter(position, this.recordAt(child), this.at(child))
      position = child
    }
    this.#enter(position, record, timeMs)
  }

  #enter(position: number, record: number, timeMs: number): void {
    ;(this.#times[position >> PAGE_BITS] as Float64Array)[position & PAGE_MASK] = timeMs
    ;(this.#records[position >> PAGE_BITS] as Int32Array)[position & PAGE_MASK] = record
    this.#owner.setPosition(record, position)
    if (position === 0) this.nextMs = timeMs
  }
}
