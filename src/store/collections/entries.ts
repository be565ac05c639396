import { copyBytes, readU16, readU32, writeU16, writeU32 } from '../../consensus/execution/bytes.ts'
import { lengthOf, type Span, scratch } from './spans.ts'

const NO_BYTES = new Uint8Array(0)

/**
 * What nodes consist of: entries, one after the other.
 *
 * An entry of a leaf is `length of the key, key, length of the value, value`; those of lists have no key. An entry of a
 * node above is `length of the separator, separator, child`: all keys from the separator on are in that child, up to
 * the next separator. A child is `u48 number of its page, u32 count of all entries in it, u64 hash of its page`.
 *
 * A length takes 7 bits per byte, the lowest first; its last byte is below 128.
 */
export class Entry {
  bytes: Uint8Array = NO_BYTES
  keyStart = 0
  keyEnd = 0
  valueStart = 0
  /** Where the next entry begins. */
  end = 0

  /** A view, valid until the collection changes. */
  get key(): Uint8Array {
    return this.bytes.subarray(this.keyStart, this.keyEnd)
  }

  /** Like {@link key}. */
  get value(): Uint8Array {
    return this.bytes.subarray(this.valueStart, this.end)
  }

  /** Reads the entry of a leaf that begins at `at`. */
  read(bytes: Uint8Array, at: number, isKeyed: boolean): void {
    this.bytes = bytes
    this.keyStart = this.keyEnd = at
    if (isKeyed) {
      this.keyStart = afterLength(bytes, at)
      this.keyEnd = this.keyStart + readLength(bytes, at)
    }
    this.valueStart = afterLength(bytes, this.keyEnd)
    this.end = this.valueStart + readLength(bytes, this.keyEnd)
  }
}

/** Entries with keys, in their order. */
export interface Walk {
  /** Valid until the next step; null at the end. */
  next(): Entry | null
}

/** A length of up to 28 bits. */
export function readLength(bytes: Uint8Array, at: number): number {
  const first = bytes[at] as number
  if (first < 0x80) return first
  const second = bytes[at + 1] as number
  if (second < 0x80) return (first & 0x7f) | (second << 7)
  const third = bytes[at + 2] as number
  const low = (first & 0x7f) | ((second & 0x7f) << 7) | ((third & 0x7f) << 14)
  return third < 0x80 ? low : low | ((bytes[at + 3] as number) << 21)
}

/** Where the length ends that begins at `at`. */
export function afterLength(bytes: Uint8Array, at: number): number {
  let end = at
  while ((bytes[end] as number) >= 0x80) end++
  return end + 1
}

/** Returns where the length ends. */
export function writeLength(bytes: Uint8Array, at: number, length: number): number {
  let [end, rest] = [at, length]
  for (; rest >= 0x80; rest >>>= 7) bytes[end++] = (rest & 0x7f) | 0x80
  bytes[end++] = rest
  return end
}

export function sizeOfLength(length: number): number {
  if (length < 0x80) return 1
  if (length < 0x4000) return 2
  return length < 0x20_0000 ? 3 : 4
}

/** Where the entry of a leaf ends that begins at `at`. */
export function afterEntry(bytes: Uint8Array, at: number, isKeyed: boolean): number {
  const keyEnd = isKeyed ? afterLength(bytes, at) + readLength(bytes, at) : at
  return afterLength(bytes, keyEnd) + readLength(bytes, keyEnd)
}

/** @param key null in a list */
export function entryOf(key: Uint8Array | null, value: Uint8Array): Span {
  const keyBytes = key === null ? 0 : sizeOfLength(key.length) + key.length
  const size = keyBytes + sizeOfLength(value.length) + value.length
  const start = scratch.reserve(size)
  const { bytes } = scratch
  if (key !== null) copyBytes(key, 0, key.length, bytes, writeLength(bytes, start, key.length))
  copyBytes(value, 0, value.length, bytes, writeLength(bytes, start + keyBytes, value.length))
  return { bytes, start, end: start + size }
}

const CHILD_BYTES = 18

/** Where the entry of a node above the leaves ends that begins at `at`. */
export function afterChild(bytes: Uint8Array, at: number): number {
  return afterLength(bytes, at) + readLength(bytes, at) + CHILD_BYTES
}

/** The number of the page of a child whose entry ends at `end`. */
export function numberOf(bytes: Uint8Array, end: number): number {
  return readU32(bytes, end - CHILD_BYTES) + readU16(bytes, end - CHILD_BYTES + 4) * 2 ** 32
}

/** How many entries of leaves there are in a child whose entry ends at `end`. */
export function countOf(bytes: Uint8Array, end: number): number {
  return readU32(bytes, end - CHILD_BYTES + 6)
}

/** The entry of a child that ends at `end` says that it has `change` more entries, and another hash. */
export function changeChild(bytes: Uint8Array, end: number, change: number, lo: number, hi: number): void {
  writeU32(bytes, end - CHILD_BYTES + 6, countOf(bytes, end) + change)
  writeU32(bytes, end - CHILD_BYTES + 10, lo)
  writeU32(bytes, end - CHILD_BYTES + 14, hi)
}

export interface Child {
  readonly separator: Span
  readonly number: number
  readonly count: number
  /** The hash of its page. */
  readonly lo: number
  readonly hi: number
}

export function childEntryOf({ separator, number, count, lo, hi }: Child): Span {
  const length = lengthOf(separator)
  const start = scratch.reserve(sizeOfLength(length) + length + CHILD_BYTES)
  const { bytes } = scratch
  const at = writeLength(bytes, start, length)
  copyBytes(separator.bytes, separator.start, separator.end, bytes, at)
  const from = at + length
  writeU32(bytes, from, number % 2 ** 32)
  writeU16(bytes, from + 4, Math.floor(number / 2 ** 32))
  writeU32(bytes, from + 6, count)
  writeU32(bytes, from + 10, lo)
  writeU32(bytes, from + 14, hi)
  return { bytes, start, end: from + CHILD_BYTES }
}

/** The numbers of the pages that a node above the leaves, `bytes[start, end)`, leads to. */
export function childrenOf(bytes: Uint8Array, start: number, end: number): number[] {
  const numbers: number[] = []
  for (let at = start; at < end; ) {
    at = afterChild(bytes, at)
    numbers.push(numberOf(bytes, at))
  }
  return numbers
}
