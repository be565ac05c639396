import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { readU32, writeU16, writeU32 } from '../consensus/execution/bytes.ts'
import { Outcome, readResult } from './command-results.ts'
import { type Bytes, MAX_KEY_BYTES } from './commands.ts'

/**
 * Queries of the key-value store: reads of many keys, which never go through the log (`Queries` in
 * execution/machine.ts). As bytes, little-endian:
 *
 * | query | bytes |
 * |---|---|
 * | page | u8 code, u8 flags `WITH_…`, u16 length of the prefix, u16 limit, prefix, `after` (the rest) |
 * | scan | u8 code, u8 {@link ScanType}, u16 length of the prefix, u32 cursor, u16 count, prefix |
 * | sizes | u8 code |
 *
 * And their results, behind the `u8 outcome` that all results have:
 *
 * | query | bytes |
 * |---|---|
 * | page | u32 whether there are more; per key: u32 its length, u24 length of the value, u8 type or 0, key, value |
 * | scan | u32 cursor; per key: u32 its length, key |
 * | sizes | u32 number of all keys, and 256 of `Table.marked` |
 */
export const Query = { page: 0x80, scan: 0x81, sizes: 0x82 } as const
export type Query = (typeof Query)[keyof typeof Query]

export const PAGE_HEADER_BYTES = 6
export const SCAN_HEADER_BYTES = 10
export const WITH_VALUES = 1
/** With {@link ScanType}s. Older clients would take one for a part of the length: so they are there only on demand. */
export const WITH_TYPES = 2

/** Which keys a scan finds: the types of collections follow from `collection` on, in their order. */
export const ScanType = { any: 0, string: 1, collection: 2, none: 0xff } as const

/** Keys of one page, or of one step of a scan, at most. */
export const MAX_PAGE_KEYS = 1000

export interface Range {
  readonly prefix?: Bytes
  /** Only keys behind this one, which need not exist. */
  readonly after?: Bytes
  /** How many keys, at most: 1 to 1,000, which is the default. A page with large values may have fewer. */
  readonly limit?: number
}

export interface Entry {
  readonly key: Uint8Array
  /** Empty if values were not asked for, and for a collection. */
  readonly value: Uint8Array
  /** The {@link ScanType} of a collection, if types were asked for. */
  readonly type?: number
}

/**
 * Throws an `EpaxosError` with code `bad_command` for a prefix that is there, but undefined: a variable that is not set
 * would stand for all keys.
 */
export function assertPrefix(range: Range): void {
  if (!('prefix' in range) || range.prefix !== undefined) return
  throw new EpaxosError(ErrorCode.badCommand, 'the prefix is undefined: leave it out for all keys')
}

/** A page of keys, ascending by their bytes. Throws an `EpaxosError` with code `bad_command` or `too_large`. */
export function pageCommand(
  { prefix = '', after = '', limit = MAX_PAGE_KEYS }: Range = {},
  values = false,
  types = false,
): Uint8Array {
  const [start, last] = [keyBytes('prefix', prefix), keyBytes('after', after)]
  const query = new Uint8Array(PAGE_HEADER_BYTES + start.length + last.length)
  query[0] = Query.page
  query[1] = (values ? WITH_VALUES : 0) + (types ? WITH_TYPES : 0)
  writeU16(query, 2, start.length)
  writeU16(query, 4, keyCount('limit', limit))
  query.set(start, PAGE_HEADER_BYTES)
  query.set(last, PAGE_HEADER_BYTES + start.length)
  return query
}

/** Views. Throws an `EpaxosError` with code `malformed` for anything but the result of a page. */
export function readPage(result: Uint8Array): { readonly entries: Entry[]; readonly more: boolean } {
  const bytes = answerOf(result, 4)
  const entries: Entry[] = []
  for (let at = 4; at < bytes.length; ) {
    const keyStart = at + 8
    const valueStart = keyStart + readU32(bytes, at)
    const sizeAndType = readU32(bytes, keyStart - 4)
    const type = sizeAndType >>> 24
    at = valueStart + (sizeAndType & 0xff_ffff)
    if (keyStart > bytes.length || at > bytes.length) throw malformed()
    const entry = { key: bytes.subarray(keyStart, valueStart), value: bytes.subarray(valueStart, at) }
    entries.push(type < ScanType.collection ? entry : { ...entry, type })
  }
  return { entries, more: bytes[0] === 1 }
}

/**
 * One step of a walk over all keys, in an order that is the same at all replicas and costs them nothing. A key that is
 * there during the whole walk is met once.
 *
 * @param cursor where the walk goes on, as the last step said; 0 to begin
 * @param count how many keys, at most 1,000: a step may give a few more, or fewer, or none
 * @param type a {@link ScanType}
 */
export function scanCommand(
  cursor: number,
  count: number,
  prefix: Bytes = '',
  type: number = ScanType.any,
): Uint8Array {
  if (!Number.isInteger(cursor) || cursor < 0 || cursor >= 2 ** 32) {
    throw new EpaxosError(ErrorCode.badCommand, `a cursor is a whole number from 0 and below 2³², not ${cursor}`)
  }
  const start = keyBytes('prefix', prefix)
  const query = new Uint8Array(SCAN_HEADER_BYTES + start.length)
  query[0] = Query.scan
  query[1] = type
  writeU16(query, 2, start.length)
  writeU32(query, 4, cursor)
  writeU16(query, 8, keyCount('count', count))
  query.set(start, SCAN_HEADER_BYTES)
  return query
}

/** The keys as views, and the next cursor: 0 at the end. Throws `malformed` for anything but the result of a scan. */
export function readScan(result: Uint8Array): { readonly cursor: number; readonly keys: Uint8Array[] } {
  const bytes = answerOf(result, 4)
  const keys: Uint8Array[] = []
  for (let at = 4; at < bytes.length; ) {
    const start = at + 4
    at = start + readU32(bytes, at)
    if (start > bytes.length || at > bytes.length) throw malformed()
    keys.push(bytes.subarray(start, at))
  }
  return { cursor: readU32(bytes, 0), keys }
}

/** How many keys there are. */
export function sizesCommand(): Uint8Array {
  return Uint8Array.of(Query.sizes)
}

/** `marked[n]`: of all keys, those that begin with the bytes FF n. */
export function readSizes(result: Uint8Array): { readonly all: number; readonly marked: readonly number[] } {
  const bytes = answerOf(result, 4 * 257)
  return { all: readU32(bytes, 0), marked: Array.from({ length: 256 }, (_, n) => readU32(bytes, 4 * n + 4)) }
}

const encoder = new TextEncoder()

function keyBytes(name: string, given: Bytes): Uint8Array {
  const bytes = typeof given === 'string' ? encoder.encode(given) : given
  if (!(bytes instanceof Uint8Array)) {
    throw new EpaxosError(ErrorCode.badCommand, `${name} is a string or a Uint8Array, not ${typeof given}`)
  }
  if (bytes.length <= MAX_KEY_BYTES) return bytes
  throw new EpaxosError(ErrorCode.tooLarge, `${name} has at most ${MAX_KEY_BYTES} bytes`)
}

function keyCount(name: string, given: number): number {
  if (Number.isInteger(given) && given >= 1 && given <= MAX_PAGE_KEYS) return given
  throw new EpaxosError(ErrorCode.badCommand, `${name} is a whole number from 1 to ${MAX_PAGE_KEYS}, not ${given}`)
}

function answerOf(result: Uint8Array, least: number): Uint8Array {
  const { outcome, value } = readResult(result)
  if (outcome !== Outcome.done || value.length < least) throw malformed()
  return value
}

function malformed(): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, 'not the answer to this query')
}
