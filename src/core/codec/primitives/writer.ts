import { Slab } from '../../base/slab.ts'
import type { Vector } from '../../engine/engine.ts'
import type { Batch } from '../../protocol/messages.ts'
import { MAX_BATCH_BYTES, MAX_FOOTPRINT_WORDS, MAX_REPLICAS, tooLarge } from './limits.ts'

/** Messages share a slab, so each costs a view and no allocation. A slab holds several batches of a busy turn. */
const SLAB_BYTES = 256 << 10

/** A writer that grew beyond this for one large value frees the memory. */
const KEPT_BYTES = 1 << 20

if (new Uint8Array(new Uint32Array([1]).buffer)[0] !== 1) throw new Error('epaxos needs a little-endian machine')

/** The constant prefix of all messages of one type, up to the fields of the body, and the total size in words. */
export interface Shape {
  readonly head: Uint32Array
  readonly words: number
}

/**
 * The flatbuffer begins, in 32-bit words:
 *
 * ```
 * root offset · identifier · vtable of the envelope (2) · envelope: vtable, body, type (3)
 * vtable of the body · body: vtable, then its fields
 * ```
 *
 * @param size the size of the body, in bytes
 * @param offsets the offsets of its fields, by id; 0 for an absent field
 */
export function shape(identifier: number, type: number, size: number, offsets: readonly number[]): Shape {
  const vtable = 4 + 2 * offsets.length
  const body = 7 + ((vtable + 3) >>> 2)
  const head = new Uint32Array(body + 1)
  head.set([16, identifier, 8 | (12 << 16), 8 | (4 << 16), 8, 4 * (body - 5), type, vtable | (size << 16)])
  new Uint16Array(head.buffer).set(offsets, 16)
  head[body] = 4 * (body - 7)
  return { head, words: body + ((size + 3) >>> 2) }
}

/**
 * Writes messages in one fixed layout (see scripts/codecs.mjs). Memory is reused only after {@link copy}: the caller of
 * {@link view} owns the returned piece. Positions are in 32-bit words.
 *
 * The bytes are valid flatbuffers, and the readers accept any layout. So other implementations can use the code that
 * flatc generates from the same schemas, and the tests use that code to check ours.
 */
export class Writer {
  readonly #copies = new Slab()
  #words: Uint32Array
  #bytes: Uint8Array
  #from = 0
  /** Where the next field of the table goes. */
  #next = 0
  #end = 0

  /** @param bytes the size of its first slab */
  constructor(bytes = SLAB_BYTES) {
    this.#words = new Uint32Array(bytes >>> 2)
    this.#bytes = new Uint8Array(this.#words.buffer)
  }

  /** Allocates a slab with space for `words` more words, and moves the unfinished piece there. */
  #grow(words: number): void {
    const unfinished = this.#words.subarray(this.#from, this.#end)
    const larger = new Uint32Array(Math.max(SLAB_BYTES >>> 2, 2 * unfinished.length + words))
    larger.set(unfinished)
    this.#words = larger
    this.#bytes = new Uint8Array(larger.buffer)
    this.#next -= this.#from
    this.#end -= this.#from
    this.#from = 0
  }

  /** Reserves `words` words. Returns their position, relative to the start of the unfinished piece. */
  skip(words: number): number {
    if (this.#end + words > this.#words.length) this.#grow(words)
    const at = this.#end - this.#from
    this.#end += words
    return at
  }

  /** Overwrites two words at a position that {@link skip} returned. */
  patch(at: number, first: number, second: number): void {
    this.#words[this.#from + at] = first
    this.#words[this.#from + at + 1] = second
  }

  /** Starts a piece with three words, discarding any unfinished piece. */
  open(first: number, second: number, third: number): void {
    this.#end = this.#from
    this.skip(3)
    this.patch(0, first, second)
    this.#words[this.#from + 2] = third
  }

  /** Starts a size-prefixed message, discarding any unfinished one. */
  start(): void {
    this.#end = this.#from
    this.skip(1)
  }

  finish(): Uint8Array {
    this.#words[this.#from] = 4 * (this.#end - this.#from - 1)
    return this.view()
  }

  /** The bytes written from word `at` on (positions as in {@link skip}): a view, valid until the next call. */
  since(at: number): Uint8Array {
    return this.#bytes.subarray(4 * (this.#from + at), 4 * this.#end)
  }

  /**
   * Begins the next message: writes its constant part. The next calls write the fields of its table, in their order;
   * what a field points at is appended.
   */
  begin(shape: Shape): void {
    const { head, words } = shape
    if (this.#end + words > this.#words.length) this.#grow(words)
    const to = this.#words
    const start = this.#end
    for (let i = 0; i < head.length; i++) to[start + i] = head[i] as number
    this.#next = start + head.length
    this.#end = start + words
  }

  uint32(value: number): void {
    this.#words[this.#next++] = value
  }

  /** Writes an integer below 2⁵³. */
  uint53(value: number): void {
    this.#words[this.#next++] = value
    this.#words[this.#next++] = value < 0x1_0000_0000 ? 0 : value / 0x1_0000_0000
  }

  /** Writes the id of an instance. */
  instance(epoch: number, row: number, slot: number): void {
    const words = this.#words
    const to = this.#next
    words[to] = epoch
    words[to + 1] = row
    words[to + 2] = slot
    words[to + 3] = slot < 0x1_0000_0000 ? 0 : slot / 0x1_0000_0000
    this.#next = to + 4
  }

  /** Writes one integer per replica. */
  uint53s(vector: Vector, name: string): void {
    const { length } = vector
    let to = this.#vector(length, 2 * length, MAX_REPLICAS, name)
    const words = this.#words
    for (let i = 0; i < length; i++, to += 2) {
      const value = vector[i] as number
      words[to] = value
      words[to + 1] = value < 0x1_0000_0000 ? 0 : value / 0x1_0000_0000
    }
  }

  uint32s(values: Uint32Array, limit: number, name: string): void {
    const { length } = values
    const to = this.#vector(length, length, limit, name)
    const words = this.#words
    if (length <= 32) for (let i = 0; i < length; i++) words[to + i] = values[i] as number
    else words.set(values, to)
  }

  ubytes(values: Uint8Array, limit: number, name: string): void {
    const { length } = values
    const to = this.#vector(length, (length + 3) >>> 2, limit, name)
    if (length > 0) this.#words[this.#end - 1] = 0
    this.#bytes.set(values, 4 * to)
  }

  exactly(values: Uint8Array, size: number, name: string): void {
    if (values.length !== size) throw tooLarge(name, values.length, size)
    this.ubytes(values, size, name)
  }

  /** The footprint and the commands: two fields. */
  batch({ footprint, commands }: Batch): void {
    this.uint32s(footprint, MAX_FOOTPRINT_WORDS, 'footprint')
    this.ubytes(commands, MAX_BATCH_BYTES, 'commands')
  }

  /** Writes a vector of structs of `words` words each. `write` writes one struct, like the fields of a table. */
  list<T>(items: readonly T[], limit: number, name: string, words: number, write: (item: T) => void): void {
    const to = this.#vector(items.length, words * items.length, limit, name)
    const next = this.#next
    this.#next = to
    for (const item of items) write(item)
    this.#next = next
  }

  /** Finishes the piece and returns a view of it. Its memory is never written again. */
  view(): Uint8Array {
    const piece = new Uint8Array(this.#bytes.buffer, 4 * this.#from, 4 * (this.#end - this.#from))
    this.#from = this.#end
    return piece
  }

  /** Finishes the piece and returns a copy of it. Its memory is reused. */
  copy(): Uint8Array {
    const piece = this.#copies.copy(this.since(0))
    this.#end = this.#from
    if (this.#bytes.length > KEPT_BYTES) {
      this.#words = new Uint32Array(SLAB_BYTES >>> 2)
      this.#bytes = new Uint8Array(this.#words.buffer)
      this.#from = 0
      this.#end = 0
    }
    return piece
  }

  /** Allocates a vector and points the next field at it. Returns the position of its first element. */
  #vector(length: number, words: number, limit: number, name: string): number {
    if (length > limit) throw tooLarge(name, length, limit)
    if (this.#end + 1 + words > this.#words.length) this.#grow(1 + words)
    const at = this.#end
    this.#words[this.#next] = 4 * (at - this.#next)
    this.#next++
    this.#words[at] = length
    this.#end = at + 1 + words
    return at + 1
  }
}
