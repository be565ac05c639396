import type { Vector } from '../engine/engine.ts'
import { isFootprint } from '../engine/footprint.ts'
import type { EpaxosError } from '../errors.ts'
import type { Batch } from '../protocol/messages.ts'
import { MAX_BATCH_BYTES, MAX_FOOTPRINT_WORDS, MAX_REPLICAS, MAX_UPPER_LANE, malformed } from './limits.ts'

/** The position of an optional field that the message leaves out. */
const ABSENT = -1

/** An instance that stays open for a long time holds at most this much memory besides its own batch. */
const SLAB_BYTES = 64 << 10

/** A longer batch has memory of its own: much of what is shared would be left over. */
const LARGE_BYTES = SLAB_BYTES / 8

const decoder = new TextDecoder()

/**
 * Reads the flatbuffers of one piece of bytes, and checks everything that it reads: tables, vtables, the place and
 * alignment of each field, the length of each vector against the message and its limit. It never reads outside the
 * message, and throws `malformed` at the first thing that is wrong. Fields are named by their ids; the generated
 * readers (generated/*) know them.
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

  /** Goes to the message at `[start, end)`, which must lie within the bytes. Returns the type of its body. */
  open(start: number, end: number, identifier: number): number {
    if (end - start < 16) throw malformed('shorter than any message')
    if (this.view.getUint32(start + 4, true) !== identifier) throw malformed('another kind of message')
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

  /** Goes to the body, a table of so many known fields. */
  enter(name: string, fields: number): void {
    this.#enter(this.#body, name, fields)
  }

  has(id: number): boolean {
    const entry = 4 + 2 * id
    return entry < this.#vtableSize && this.view.getUint16(this.#vtable + entry, true) !== 0
  }

  /** The number, if it is in the range. */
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

  /** Where the struct begins. */
  struct(id: number, size: number, name: string): number {
    return this.#field(id, size, name)
  }

  uint53(id: number, name: string): number {
    return this.uint53At(this.#field(id, 8, name), name)
  }

  /** A time in µs, as ms. Below 2⁵¹ µs, which is 71 years, no µs is lost. */
  ms(id: number, name: string): number {
    const us = this.uint53(id, name)
    if (us >= 2 ** 51) throw tooHigh(name)
    return us / 1000
  }

  /** A whole number below 2⁵³ at a position within the message. */
  uint53At(at: number, name: string): number {
    const upper = this.view.getUint32(at + 4, true)
    if (upper >= MAX_UPPER_LANE) throw tooHigh(name)
    return upper * 0x1_0000_0000 + this.view.getUint32(at, true)
  }

  /** One whole number per replica. */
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

  /** A copy, for good. */
  uint32s(id: number, limit: number, name: string): Uint32Array {
    const from = this.#vector(this.#field(id, 4, name), 4, limit, name)
    return new Uint32Array(this.bytes.slice(from, from + 4 * this.#length).buffer)
  }

  /** A copy, for good. */
  ubytes(id: number, limit: number, name: string): Uint8Array {
    return this.inPlace(id, limit, name).slice()
  }

  /** A copy, for good, of exactly so many bytes. */
  exactly(id: number, size: number, name: string): Uint8Array {
    const bytes = this.ubytes(id, size, name)
    if (bytes.length !== size) throw malformed(`${name} has ${bytes.length} bytes instead of ${size}`)
    return bytes
  }

  /** A view, valid as long as the bytes of the message. */
  inPlace(id: number, limit: number, name: string): Uint8Array {
    const from = this.#vector(this.#field(id, 4, name), 1, limit, name)
    return this.bytes.subarray(from, from + this.#length)
  }

  /** Empty if there is none. */
  text(id: number, limit: number, name: string): string {
    if (!this.has(id)) return ''
    return this.#textAt(this.#field(id, 4, name), limit, name)
  }

  texts(id: number, limit: number, each: number, name: string): string[] {
    return this.list(id, limit, name, 4, (at) => this.#textAt(at, each, name))
  }

  /** What `read` makes of each struct, from its position. */
  list<T>(id: number, limit: number, name: string, size: number, read: (at: number) => T): T[] {
    const from = this.#vector(this.#field(id, 4, name), size, limit, name)
    const end = from + size * this.#length
    const items: T[] = []
    for (let at = from; at < end; at += size) items.push(read(at))
    return items
  }

  /** A copy, for good, of the footprint and the commands, which have the next id. */
  batch(id: number): Batch {
    const footprintAt = this.#vector(this.#field(id, 4, 'footprint'), 4, MAX_FOOTPRINT_WORDS, 'footprint')
    const words = this.#length
    const commandsAt = this.#vector(this.#field(id + 1, 4, 'commands'), 1, MAX_BATCH_BYTES, 'commands')
    const length = this.#length
    // Usually one follows the other. One copy of all from the first to the last byte is never longer than the message.
    const from = Math.min(footprintAt, commandsAt)
    const to = copies.add(this.bytes.subarray(from, Math.max(footprintAt + 4 * words, commandsAt + length)))
    const footprint = new Uint32Array(copies.buffer, to + footprintAt - from, words)
    if (!isFootprint(footprint)) throw malformed('not a footprint')
    return { footprint, commands: new Uint8Array(copies.buffer, to + commandsAt - from, length) }
  }

  #enter(at: number, name: string, fields: number): void {
    const { view } = this
    const start = this.#start
    const end = this.#end
    if (at + 4 > end || ((at - start) & 3) !== 0) throw malformed(`${name} is out of place`)
    const vtable = at - view.getInt32(at, true)
    if (vtable < start || vtable + 4 > end || ((vtable - start) & 1) !== 0)
      throw malformed(`${name}'s vtable is out of place`)
    const vtableSize = view.getUint16(vtable, true)
    const tableSize = view.getUint16(vtable + 2, true)
    if (vtableSize < 4 || (vtableSize & 1) !== 0 || vtable + vtableSize > end)
      throw malformed(`${name}'s vtable is cut`)
    if (vtableSize > 4 + 2 * fields) throw malformed(`${name} has unknown fields`)
    if (tableSize < 4 || at + tableSize > end) throw malformed(`${name} is cut`)
    this.#table = at
    this.#tableSize = tableSize
    this.#vtable = vtable
    this.#vtableSize = vtableSize
  }

  /** Where the field is, which must be there: a byte, or whole words. */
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

  /** Where the elements of the vector begin at which the field points; sets their number. */
  #vector(field: number, size: number, limit: number, name: string): number {
    const { view } = this
    const end = this.#end
    // Signed numbers are faster, and beyond their range nothing is valid.
    const at = field + view.getInt32(field, true)
    if (at < field || at + 4 > end || ((at - this.#start) & 3) !== 0) throw malformed(`${name} is out of place`)
    const length = view.getInt32(at, true)
    if (length < 0 || length > limit || at + 4 + length * size > end) throw tooLong(length >>> 0, limit, name)
    this.#length = length
    return at + 4
  }
}

// Errors are made elsewhere than they are found: short methods become part of their callers.

function outOfRange(value: number, min: number, max: number, name: string): EpaxosError {
  return malformed(`${name} ${value} is ${value < min ? `less than ${min}` : `more than ${max}`}`)
}

function tooHigh(name: string): EpaxosError {
  return malformed(`${name} is beyond 2^53`)
}

function tooLong(length: number, limit: number, name: string): EpaxosError {
  return malformed(length > limit ? `${name}: ${length} elements are more than ${limit}` : `${name} is cut`)
}

function misplaced(offset: number, size: number, tableSize: number, name: string): EpaxosError {
  if (offset === 0) return malformed(`${name} is missing`)
  return malformed(`${name} is ${offset < 4 || offset + size > tableSize ? 'outside its table' : 'not aligned'}`)
}

/**
 * The memory of decoded batches. Small batches share a piece of memory, so that one costs two views and no allocation.
 */
class Copies {
  /** What holds the last batch, maybe among others. */
  buffer = new ArrayBuffer(SLAB_BYTES)
  #slab = new Uint8Array(this.buffer)
  #end = 0

  /** Copies the bytes into {@link buffer}. Returns their position there, a multiple of 4. */
  add(bytes: Uint8Array): number {
    if (bytes.length > LARGE_BYTES) {
      this.buffer = bytes.slice().buffer
      return 0
    }
    if (this.#end + bytes.length > SLAB_BYTES) {
      this.#slab = new Uint8Array(SLAB_BYTES)
      this.#end = 0
    }
    this.buffer = this.#slab.buffer as ArrayBuffer
    const at = this.#end
    this.#slab.set(bytes, at)
    this.#end = (at + bytes.length + 3) & ~3
    return at
  }
}

const copies = new Copies()
