import { copyBytes } from '../../core/base/bytes.ts'
import { meter } from '../base/meter.ts'
import { type Span, scratch } from '../base/spans.ts'

const NO_BYTES = new Uint8Array(0)

/**
 * The position of one entry of a tree. An entry is encoded as `key length, key, value length, value`; the entries of
 * lists have only the last two. A length takes 7 bits per byte, the lowest first; its last byte is below 128.
 */
export class Entry {
  bytes: Uint8Array = NO_BYTES
  keyStart = 0
  keyEnd = 0
  valueStart = 0
  /** Where the value, and so the entry, ends. */
  end = 0

  /** A view, valid until the collection changes. */
  get key(): Uint8Array {
    return this.bytes.subarray(this.keyStart, this.keyEnd)
  }

  /** A view, valid until the collection changes. */
  get value(): Uint8Array {
    return this.bytes.subarray(this.valueStart, this.end)
  }

  /** Reads the entry that begins at `at`. */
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

/** An iterator over entries that allocates nothing per step. */
export interface Walk<Item = Entry> {
  /** Returns an entry that is valid until the next step; null at the end. */
  next(): Item | null
}

/** Reads a length of up to 28 bits. */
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
  let end = at
  let rest = length
  for (; rest >= 0x80; rest >>>= 7) bytes[end++] = (rest & 0x7f) | 0x80
  bytes[end++] = rest
  return end
}

/** Writes `source[start, end)` behind its length, and returns where it ends. */
export function writeBytes(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): number {
  const first = writeLength(target, at, end - start)
  copyBytes(source, start, end, target, first)
  return first + end - start
}

export function sizeOfLength(length: number): number {
  if (length < 0x80) return 1
  if (length < 0x4000) return 2
  return length < 0x20_0000 ? 3 : 4
}

/** Where the entry ends that begins at `at`. */
export function afterEntry(bytes: Uint8Array, at: number, isKeyed: boolean): number {
  const keyEnd = isKeyed ? afterLength(bytes, at) + readLength(bytes, at) : at
  return afterLength(bytes, keyEnd) + readLength(bytes, keyEnd)
}

/** Encodes an entry in the scratch memory. The key is null for a list. */
export function entryOf(key: Uint8Array | null, value: Uint8Array): Span {
  const keyBytes = key === null ? 0 : sizeOfLength(key.length) + key.length
  const size = keyBytes + sizeOfLength(value.length) + value.length
  meter.reserveScratch(size)
  const start = scratch.reserve(size)
  const { bytes } = scratch
  if (key !== null) writeBytes(key, 0, key.length, bytes, start)
  writeBytes(value, 0, value.length, bytes, start + keyBytes)
  return { bytes, start, end: start + size }
}

/** Whether `bytes[start, end)` consists of whole entries. */
export function areEntries(bytes: Uint8Array, start: number, end: number, isKeyed: boolean): boolean {
  let at = start
  while (at >= start && at < end) at = afterEntry(bytes, at, isKeyed)
  return at === end
}
