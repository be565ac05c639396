import { assertNumber } from '../../consensus/base/input.ts'
import { readU32, writeU16, writeU32 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { ResultOutcome, readResult } from './command-results.ts'
import { type Bytes, MAX_KEY_BYTES } from './commands.ts'

/**
 * The queries of the key-value store: multi-key reads that never go through the log (`Queries` in
 * execution/machine.ts). The encoding is little-endian:
 *
 * | query | bytes |
 * |---|---|
 * | page | u8 code, u8 flags, u16 prefix length, u16 limit, prefix, `after`; if `BOUNDED`: `before`, its u16 length |
 * | scan | u8 code, u8 {@link ScanType}, u16 prefix length, u32 cursor, u16 count, prefix |
 * | sizes | u8 code |
 * | timers | u8 code, and a page, which lists the timers instead of the keys |
 *
 * Their results, after the `u8 outcome` that starts every result:
 *
 * | query | bytes |
 * |---|---|
 * | page | u32 whether there are more; per key: u32 key length, u24 value length, u8 type or 0, key, value |
 * | scan | u32 cursor; per key: u32 key length, key |
 * | sizes | u32 total number of keys, and the 256 counts of `Keyspace.marked` |
 */
export const Query = { page: 0x80, scan: 0x81, sizes: 0x82, timers: 0x83 } as const
export type Query = (typeof Query)[keyof typeof Query]

export const PAGE_HEADER_BYTES = 6
export const SCAN_HEADER_BYTES = 10
export const WITH_VALUES = 1
/**
 * Requests the {@link ScanType} of each key.
 */
export const WITH_TYPES = 2
/** The page has an upper bound. */
export const BOUNDED = 4
/** The page is in descending order. */
export const REVERSED = 8
/** Cuts each value after {@link PREVIEW_BYTES} + 1 bytes. The additional byte shows that the value is longer. */
export const WITH_PREVIEWS = 16
export const PREVIEW_BYTES = 1024

/** The types of collections, as `TYPE` names them. Only a paged string is stored as one (paged-string.ts). */
export const TYPES = ['hash', 'set', 'zset', 'list', 'stream', 'string'] as const
export type TypeName = (typeof TYPES)[number]

/** The type filter of a scan. The collection types are numbered consecutively from `collection`. */
export const ScanType = { any: 0, string: 1, collection: 2, none: 0xff } as const

/** The maximum number of keys in a page or a scan step. */
export const MAX_PAGE_KEYS = 1000

export interface KeyRange {
  readonly prefix?: Bytes
  /** Returns only keys greater than this one, which need not exist. */
  readonly after?: Bytes
  /** Returns only keys less than this one, which need not exist. */
  readonly before?: Bytes
  /** Starts at the greatest key of the range, and descends. Default: false. */
  readonly reverse?: boolean
  /** The maximum number of keys: 1 to 1,000 (the default). A page with large values may have fewer. */
  readonly limit?: number
}

export interface PageEntry {
  readonly key: Uint8Array
  /** The value; empty if values were not requested, for a collection, and for a string above 1 MiB. */
  readonly value: Uint8Array
  /** Present if the value is omitted: the type of a collection, or `string` for a string above 1 MiB. */
  readonly type?: TypeName
}

/**
 * Throws an `EpaxosError` with code `bad_command` if `prefix` is present but undefined: an unset variable would
 * otherwise select all keys.
 */
export function assertPrefix(range: KeyRange): void {
  if (!('prefix' in range) || range.prefix !== undefined) return
  throw new EpaxosError(ErrorCode.badCommand, 'invalid prefix: got undefined; omit it to select all keys')
}

/** Builds a query for a page of keys in byte order. Throws an `EpaxosError` with code `bad_command` or `too_large`. */
export function pageCommand(
  { prefix = '', after = '', before, reverse = false, limit = MAX_PAGE_KEYS }: KeyRange = {},
  values: boolean | 'preview' = false,
  types = false,
): Uint8Array {
  const [start, last] = [keyBytes('prefix', prefix), keyBytes('after', after)]
  const bound = before === undefined ? null : keyBytes('before', before)
  if (typeof reverse !== 'boolean')
    throw new EpaxosError(ErrorCode.badCommand, `invalid reverse: must be true or false, got ${typeof reverse}`)
  const boundAt = PAGE_HEADER_BYTES + start.length + last.length
  const query = new Uint8Array(boundAt + (bound === null ? 0 : bound.length + 2))
  query[0] = Query.page
  query[1] = (values ? WITH_VALUES : 0) + (types ? WITH_TYPES : 0) + (bound ? BOUNDED : 0) + (reverse ? REVERSED : 0)
  if (values === 'preview') query[1] += WITH_PREVIEWS
  writeU16(query, 2, start.length)
  writeU16(query, 4, keyCount('limit', limit))
  query.set(start, PAGE_HEADER_BYTES)
  query.set(last, PAGE_HEADER_BYTES + start.length)
  if (bound === null) return query
  query.set(bound, boundAt)
  writeU16(query, query.length - 2, bound.length)
  return query
}

/** Parses the result of a page into views. Throws an `EpaxosError` with code `malformed` if it is invalid. */
export function readPage(result: Uint8Array): { readonly entries: PageEntry[]; readonly more: boolean } {
  const bytes = payloadOf(result, 4)
  const entries: PageEntry[] = []
  for (let at = 4; at < bytes.length;) {
    const keyStart = at + 8
    const valueStart = keyStart + readU32(bytes, at)
    const sizeAndType = readU32(bytes, keyStart - 4)
    const type = TYPES[(sizeAndType >>> 24) - ScanType.collection]
    at = valueStart + (sizeAndType & 0xff_ffff)
    if (keyStart > bytes.length || at > bytes.length) throw malformed()
    const entry = { key: bytes.subarray(keyStart, valueStart), value: bytes.subarray(valueStart, at) }
    entries.push(type === undefined ? entry : { ...entry, type })
  }
  return { entries, more: bytes[0] === 1 }
}

/**
 * Builds one step of a scan over all keys. The order is the same on all replicas, and needs no extra index. A key that
 * exists during the whole scan is returned exactly once.
 *
 * @param cursor the cursor that the previous step returned; 0 to start
 * @param count the desired number of keys, at most 1,000: a step may return a few more, fewer, or none. A long
 *   key counts as its `keyWeight`
 * @param type a {@link ScanType}
 */
export function scanCommand(
  cursor: number,
  count: number,
  prefix: Bytes = '',
  type: number = ScanType.any,
): Uint8Array {
  if (!Number.isInteger(cursor) || cursor < 0 || cursor >= 2 ** 32) {
    throw new EpaxosError(ErrorCode.badCommand, `invalid cursor: must be an integer from 0 to 2³²−1, got ${cursor}`)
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

/**
 * Parses the result of a scan: views of the keys, and the next cursor (0 at the end). Throws `malformed` if invalid.
 */
export function readScan(result: Uint8Array): { readonly cursor: number; readonly keys: Uint8Array[] } {
  const bytes = payloadOf(result, 4)
  const keys: Uint8Array[] = []
  for (let at = 4; at < bytes.length;) {
    const start = at + 4
    at = start + readU32(bytes, at)
    if (start > bytes.length || at > bytes.length) throw malformed()
    keys.push(bytes.subarray(start, at))
  }
  return { cursor: readU32(bytes, 0), keys }
}

/** Builds a query for the number of keys. */
export function sizesCommand(): Uint8Array {
  return Uint8Array.of(Query.sizes)
}

/** Parses the result of a sizes query. `marked[n]` is the number of keys that start with the bytes FF n. */
export function readSizes(result: Uint8Array): { readonly all: number; readonly marked: readonly number[] } {
  const bytes = payloadOf(result, 4 * 257)
  return { all: readU32(bytes, 0), marked: Array.from({ length: 256 }, (_, n) => readU32(bytes, 4 * n + 4)) }
}

const encoder = new TextEncoder()

function keyBytes(name: string, given: Bytes): Uint8Array {
  const bytes = typeof given === 'string' ? encoder.encode(given) : given
  if (!(bytes instanceof Uint8Array)) {
    throw new EpaxosError(
      ErrorCode.badCommand,
      `invalid ${name}: must be a string or a Uint8Array, got ${typeof given}`,
    )
  }
  if (bytes.length <= MAX_KEY_BYTES) return bytes
  throw new EpaxosError(ErrorCode.tooLarge, `${name} has at most ${MAX_KEY_BYTES} bytes`)
}

function keyCount(name: string, given: number): number {
  if (Number.isInteger(given) && given >= 1 && given <= MAX_PAGE_KEYS) return given
  assertNumber(name, given)
  throw new EpaxosError(
    ErrorCode.badCommand,
    `invalid ${name}: must be an integer from 1 to ${MAX_PAGE_KEYS}, got ${given}`,
  )
}

function payloadOf(result: Uint8Array, minBytes: number): Uint8Array {
  const { outcome, value } = readResult(result)
  if (outcome !== ResultOutcome.done || value.length < minBytes) throw malformed()
  return value
}

function malformed(): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, 'malformed query result')
}
