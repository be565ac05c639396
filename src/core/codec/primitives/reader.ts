import type { EpaxosError } from '../../base/errors.ts'
import { Slab } from '../../base/slab.ts'
import type { Vector } from '../../engine/engine.ts'
import { isFootprint } from '../../engine/footprint.ts'
import type { Batch } from '../../protocol/messages.ts'
import { MAX_BATCH_BYTES, MAX_FOOTPRINT_WORDS, MAX_REPLICAS, MAX_UPPER_LANE, malformed } from './limits.ts'

/** The position of an optional field that the message leaves out. */
const ABSENT = -1

const batches = new Slab()

const decoder = new TextDecoder()

/**
 * Reads the flatbuffers in one byte range and validates everything that it reads: tables, vtables, the position and
 * alignment of each field, and the length of each vector against the message and its limit. It never reads outside the
 * message, and throws `malformed` at the first violation. Fields are addressed by id; the generated readers
 * (generated/*) know the ids.
 */
export class Reader {
  readonly bytes: Uint8Array
  readonly view: DataView
  readonly replicas: number
  #start = 0
  #end = 0
  #table = 0
  #tableSize = 0
  #vtable = 0
  #vtableSize = 0
  /** Where the body of the message begins. */
  #body = 0
  /** The number of elements of the last vector. */
  #length = 0

  /** `bytes` may be any view, also a Buffer, at any offset. Vectors must have `replicas` entries. */
  constructor(bytes: Uint8Array, replicas: number) {
    this.bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    this.replicas = replicas
  }

  /** Moves to the message at `[start, end)`, which must lie within the bytes. Returns the type of its body. */
  open(start: number, end: number, identifier: number): number {
    if (end - start < 16) throw malformed('message is too short')
    if (this.view.getUint32(start + 4, true) !== identifier) throw malformed('wrong file identifier')
    this.#start = start
    this.#end = end
    const { view } = this
    if (
      end - start >= 28 &&
      view.getUint32(start, true) === 16 &&
      view.getUint32(start + 8, true) === 0xc0008 &&
      view.getUint32(start + 12, true) === 0x40008 &&
      view.getUint32(start + 16, true) === 8
    ) {
      this.#body = start + 20 + view.getUint32(start + 20, true)
      return view.getUint8(start + 24)
    }
    this.#enter(start + this.view.getUint32(start, true), 'the message', 2)
    const body = this.#field(1, 4, 'body')
    this.#body = body + this.view.getUint32(body, true)
    return this.byte(0, 'body_type')
  }

  /** Moves to the body, a table with `fields` known fields. */
  enter(name: string, fields: number): void {
    this.#enter(this.#body, name, fields)
  }

  has(id: number): boolean {
    const entry = 4 + 2 * id
    return entry < this.#vtableSize && this.view.getUint16(this.#vtable + entry, true) !== 0
  }

  /** Returns `value` if it is in range, and throws otherwise. */
  within(value: number, min: number, max: number, name: string): number {
    if (value < min || value > max) throw outOfRange(value, min, max, name)
    return value
  }

  byte(id: number, name: string): number {
    const at = this.#field(id, 1, name, true)
    return at === ABSENT ? 0 : this.view.getUint8(at)
  }

  flag(id: number, name: string): boolean {
    const at = this.#field(id, 1, name, true)
    const value = at === ABSENT ? 0 : this.view.getUint8(at)
    if (value > 1) throw outOfRange(value, 0, 1, name)
    return value === 1
  }

  uint32(id: number, name: string): number {
    const at = this.#field(id, 4, name, true)
    return at === ABSENT ? 0 : this.view.getUint32(at, true)
  }

  /** Returns the position of the struct. */
  struct(id: number, size: number, name: string): number {
    return this.#field(id, size, name)
  }

  uint53(id: number, name: string): number {
    return this.uint53At(this.#field(id, 8, name), name)
  }

  /** Reads a time in µs and returns it in ms. From 2⁵¹ µs on, or the year 2041, only whole ms convert without loss. */
  ms(id: number, name: string): number {
    const us = this.uint53(id, name)
    if (us >= 2 ** 51 && us % 1000 !== 0) throw tooHigh(name)
    return us / 1000
  }

  /** Reads an integer below 2⁵³ at a position within the message. */
  uint53At(at: number, name: string): number {
    const upper = this.view.getUint32(at + 4, true)
    if (upper >= MAX_UPPER_LANE) throw tooHigh(name)
    return upper * 0x1_0000_0000 + this.view.getUint32(at, true)
  }

  /** Reads one integer per replica. */
  uint53s(id: number, name: string): Vector {
    const from = this.#vector(this.#field(id, 4, name), 8, MAX_REPLICAS, name)
    const length = this.#length
    if (length !== this.replicas) throw malformed(`${name} has ${length} entries for ${this.replicas} replicas`)
    const { view } = this
    const vector: number[] = []
    for (let at = from; at < from + 8 * length; at += 8) {
      const upper = view.getUint32(at + 4, true)
      if (upper >= MAX_UPPER_LANE) throw tooHigh(name)
      vector.push(upper * 0x1_0000_0000 + view.getUint32(at, true))
    }
    return vector
  }

  /** Returns a copy that the caller owns. */
  uint32s(id: number, limit: number, name: string): Uint32Array {
    const from = this.#vector(this.#field(id, 4, name), 4, limit, name)
    const words = new Uint32Array(this.#length)
    for (let i = 0; i < words.length; i++) words[i] = this.view.getUint32(from + 4 * i, true)
    return words
  }

  /** Returns a copy that the caller owns. */
  ubytes(id: number, limit: number, name: string): Uint8Array {
    return this.inPlace(id, limit, name).slice()
  }

  /** Returns a copy of a vector that must have exactly `size` bytes. */
  exactly(id: number, size: number, name: string): Uint8Array {
    const bytes = this.ubytes(id, size, name)
    if (bytes.length !== size) throw malformed(`${name} has ${bytes.length} bytes instead of ${size}`)
    return bytes
  }

  /** Returns a view that is valid as long as the bytes of the message. */
  inPlace(id: number, limit: number, name: string): Uint8Array {
    const from = this.#vector(this.#field(id, 4, name), 1, limit, name)
    return this.bytes.subarray(from, from + this.#length)
  }

  /** Returns an empty string if the field is absent. */
  text(id: number, limit: number, name: string): string {
    if (!this.has(id)) return ''
    return this.#textAt(this.#field(id, 4, name), limit, name)
  }

  texts(id: number, limit: number, each: number, name: string): string[] {
    return this.list(id, limit, name, 4, (at) => this.#textAt(at, each, name))
  }

  /** Maps each struct of a vector through `read`, which receives its position. */
  list<T>(id: number, limit: number, name: string, size: number, read: (at: number) => T): T[] {
    const from = this.#vector(this.#field(id, 4, name), size, limit, name)
    const end = from + size * this.#length
    const items: T[] = []
    for (let at = from; at < end; at += size) items.push(read(at))
    return items
  }

  /** Returns a copy of the footprint (field `id`) and the commands (field `id + 1`). */
  batch(id: number): Batch {
    const footprintAt = this.#vector(this.#field(id, 4, 'footprint'), 4, MAX_FOOTPRINT_WORDS, 'footprint')
    const words = this.#length
    const commandsAt = this.#vector(this.#field(id + 1, 4, 'commands'), 1, MAX_BATCH_BYTES, 'commands')
    const length = this.#length
    // The two vectors are usually adjacent. A single copy that spans both is never longer than the message.
    const from = Math.min(footprintAt, commandsAt)
    const copy = batches.copy(this.bytes.subarray(from, Math.max(footprintAt + 4 * words, commandsAt + length)))
    const { buffer, byteOffset } = copy
    const footprint = new Uint32Array(buffer, byteOffset + footprintAt - from, words)
    if (!isFootprint(footprint)) throw malformed('invalid footprint')
    return { footprint, commands: new Uint8Array(buffer, byteOffset + commandsAt - from, length) }
  }

  #enter(at: number, name: string, fields: number): void {
    const { view } = this
    const start = this.#start
    const end = this.#end
    if (at + 4 > end || ((at - start) & 3) !== 0) throw malformed(`${name} has an invalid offset`)
    const vtable = at - view.getInt32(at, true)
    if (vtable < start || vtable + 4 > end || ((vtable - start) & 1) !== 0)
      throw malformed(`${name}'s vtable has an invalid offset`)
    const vtableSize = view.getUint16(vtable, true)
    const tableSize = view.getUint16(vtable + 2, true)
    if (vtableSize < 4 || (vtableSize & 1) !== 0 || vtable + vtableSize > end)
      throw malformed(`${name}'s vtable is truncated`)
    if (vtableSize > 4 + 2 * fields) throw malformed(`${name} has unknown fields`)
    if (tableSize < 4 || at + tableSize > end) throw malformed(`${name} is truncated`)
    this.#table = at
    this.#tableSize = tableSize
    this.#vtable = vtable
    this.#vtableSize = vtableSize
  }

  /** Returns the position of a field, which is either one byte or a number of 32-bit words. */
  #field(id: number, size: number, name: string, isOptional = false): number {
    const entry = 4 + 2 * id
    const offset = entry < this.#vtableSize ? this.view.getUint16(this.#vtable + entry, true) : 0
    if (offset === 0 && isOptional) return ABSENT
    if (offset < 4 || offset + size > this.#tableSize || (size !== 1 && (offset & 3) !== 0))
      throw misplaced(offset, size, this.#tableSize, name)
    return this.#table + offset
  }

  #textAt(field: number, limit: number, name: string): string {
    const from = this.#vector(field, 1, limit, name)
    const end = from + this.#length
    if (end >= this.#end || this.view.getUint8(end) !== 0) throw malformed(`${name} is not terminated`)
    return decoder.decode(this.bytes.subarray(from, end))
  }

  /** Returns the position of the first element of the vector that the field points to, and sets `#length`. */
  #vector(field: number, size: number, limit: number, name: string): number {
    const { view } = this
    const end = this.#end
    // Signed integers are faster, and no valid offset exceeds their range.
    const at = field + view.getInt32(field, true)
    if (at < field || at + 4 > end || ((at - this.#start) & 3) !== 0) throw malformed(`${name} has an invalid offset`)
    const length = view.getInt32(at, true)
    if (length < 0 || length > limit || at + 4 + length * size > end) throw tooLong(length >>> 0, limit, name)
    this.#length = length
    return at + 4
  }
}

// The errors are built out of line, so that the methods above stay short enough to be inlined.

function outOfRange(value: number, min: number, max: number, name: string): EpaxosError {
  return malformed(`${name} ${value} is ${value < min ? `less than ${min}` : `more than ${max}`}`)
}

function tooHigh(name: string): EpaxosError {
  return malformed(`${name} is beyond 2^53`)
}

function tooLong(length: number, limit: number, name: string): EpaxosError {
  return malformed(length > limit ? `${name}: ${length} elements exceed the limit of ${limit}` : `${name} is truncated`)
}

function misplaced(offset: number, size: number, tableSize: number, name: string): EpaxosError {
  if (offset === 0) return malformed(`${name} is missing`)
  return malformed(`${name} is ${offset < 4 || offset + size > tableSize ? 'outside its table' : 'not aligned'}`)
}
