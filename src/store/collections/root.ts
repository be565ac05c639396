import { hashed, hashKey } from '../../consensus/engine/footprint.ts'
import { copyBytes, readU16, readU32, writeU16, writeU32 } from '../../consensus/execution/bytes.ts'
import { afterLength, readLength, sizeOfLength, writeLength } from './entries.ts'
import { lengthOf, type Span, scratch } from './spans.ts'

/**
 * The record of a collection, which stands under its key: `u8 type, u8 whether it has pages`; if it has, the name of
 * its pages and the `u48` number of the next one; `u8 length, what else the type keeps`; and per tree its top: `u8
 * levels of pages below it, u32 count of its entries, length, entries`.
 */
export interface Root {
  readonly type: number
  readonly run: PageRun
  readonly extra: Uint8Array
  readonly tops: readonly Top[]
}

/** The pages of one collection. */
export interface PageRun {
  /** Of all its pages; null before the first one. */
  name: Uint8Array | null
  /** The number of the next page. */
  next: number
}

/** The highest node of a tree. */
export interface Top {
  readonly level: number
  readonly count: number
  readonly content: Span
}

const NO_BYTES = new Uint8Array(0)

export const NAME_BYTES = 16
const RUN_BYTES = NAME_BYTES + 6
const TOP_BYTES = 5

/** When a command was taken, in ms since 1970, 0 if that is not known; and its random seed. */
export interface CommandStamp {
  readonly nowMs: number
  readonly seed: readonly [number, number]
}

/**
 * The name of the pages of a collection, which no other one ever has: also if its key gets another one, or it gets
 * another key. Equal at all replicas.
 *
 * @param count how many other names the command has made
 */
export function nameFor(key: Uint8Array, { nowMs, seed }: CommandStamp, count: number): Uint8Array {
  const name = new Uint8Array(NAME_BYTES)
  hashKey(key)
  writeU32(name, 0, hashed.lo ^ (nowMs | 0))
  writeU32(name, 4, hashed.hi + count)
  writeU32(name, 8, seed[0])
  writeU32(name, 12, seed[1])
  return name
}

/** The tops are parts of `bytes`; the name is a copy. */
export function readRoot(bytes: Uint8Array, start = 0, end = bytes.length): Root {
  const hasPages = bytes[start + 1] === 1
  let at = start + 2
  const run: PageRun = { name: null, next: 0 }
  if (hasPages) {
    run.name = bytes.slice(at, at + NAME_BYTES)
    run.next = readU32(bytes, at + NAME_BYTES) + readU16(bytes, at + NAME_BYTES + 4) * 2 ** 32
    at += RUN_BYTES
  }
  const extraEnd = at + 1 + (bytes[at] as number)
  const extra = bytes[at] === 0 ? NO_BYTES : bytes.slice(at + 1, extraEnd)
  const tops: Top[] = []
  for (at = extraEnd; at < end; ) {
    const from = afterLength(bytes, at + TOP_BYTES)
    const to = from + readLength(bytes, at + TOP_BYTES)
    tops.push({ level: bytes[at] as number, count: readU32(bytes, at + 1), content: { bytes, start: from, end: to } })
    at = to
  }
  return { type: bytes[start] as number, run, extra, tops }
}

/** In the memory of the command. */
export function writeRoot({ type, run, extra, tops }: Root): Span {
  const { name, next } = run
  let size = 3 + (name === null ? 0 : RUN_BYTES) + extra.length
  for (const { content } of tops) {
    const length = lengthOf(content)
    size += TOP_BYTES + sizeOfLength(length) + length
  }
  const start = scratch.reserve(size)
  const { bytes } = scratch
  bytes[start] = type
  bytes[start + 1] = name === null ? 0 : 1
  let at = start + 2
  if (name !== null) {
    copyBytes(name, 0, NAME_BYTES, bytes, at)
    writeU32(bytes, at + NAME_BYTES, next % 2 ** 32)
    writeU16(bytes, at + NAME_BYTES + 4, Math.floor(next / 2 ** 32))
    at += RUN_BYTES
  }
  bytes[at] = extra.length
  copyBytes(extra, 0, extra.length, bytes, at + 1)
  at += 1 + extra.length
  for (const { level, count, content } of tops) {
    bytes[at] = level
    writeU32(bytes, at + 1, count)
    at = writeLength(bytes, at + TOP_BYTES, lengthOf(content))
    copyBytes(content.bytes, content.start, content.end, bytes, at)
    at += lengthOf(content)
  }
  return { bytes, start, end: at }
}

/** When the next field of a hash ends, whose record is `bytes[start, …)`; 0 if none does, or if it is no hash. */
export function nextExpiryIn(bytes: Uint8Array, start: number): number {
  const extra = start + 2 + (bytes[start + 1] === 1 ? RUN_BYTES : 0)
  return bytes[start] === 0 && bytes[extra] !== 0 ? timeAt(bytes, extra + 1) : 0
}

/** Of a time. */
export const TIME_BYTES = 8

/** The time with the highest byte first: so the bytes have the order of the numbers. */
export function timeBytes(timeMs: number): Uint8Array {
  const bytes = new Uint8Array(TIME_BYTES)
  writeU32(bytes, 0, swapped(Math.floor(timeMs / 2 ** 32)))
  writeU32(bytes, 4, swapped(timeMs % 2 ** 32))
  return bytes
}

function swapped(word: number): number {
  return ((word << 24) | ((word & 0xff00) << 8) | ((word >>> 8) & 0xff00) | (word >>> 24)) >>> 0
}

export function timeAt(bytes: Uint8Array, at = 0): number {
  return swapped(readU32(bytes, at)) * 2 ** 32 + swapped(readU32(bytes, at + 4))
}

/**
 * The earliest expiry time among the stored fields of a hash; 0 if none has a TTL. The `extra` of a hash is empty, or
 * holds this time, or this time and {@link expiredUntil}.
 */
export function nextExpiry({ extra }: Pick<Root, 'extra'>): number {
  return extra.length === 0 ? 0 : timeAt(extra)
}

/** The fields of a hash with an expiry time up to this one have expired, but are still stored; 0 if there are none. */
export function expiredUntil({ extra }: Pick<Root, 'extra'>): number {
  return extra.length > TIME_BYTES ? timeAt(extra, TIME_BYTES) : 0
}
