import { compareBytes, copyBytes } from '../../../core/base/bytes.ts'
import { meter } from '../../base/meter.ts'
import { timeAt, timeBytes } from '../../keyspace/collection-root.ts'
import type { Entry } from '../../tree/entries.ts'
import { type CommandContext, ReplyError } from '../handler/command-context.ts'

/** The ID of a stream entry: two big-endian 64-bit numbers, so that byte order is ID order. */
export type Id = Uint8Array

export const ID_BYTES = 16
const HALF = ID_BYTES / 2
export const FIRST_ID: Id = new Uint8Array(ID_BYTES)
export const LAST_ID: Id = new Uint8Array(ID_BYTES).fill(0xff)

const INVALID = 'ERR Invalid stream ID specified as stream command argument'
const MAX = 2n ** 64n - 1n

/** The costs of comparing, formatting and parsing an ID, in ns. */
const COMPARE_WORK = 25
const FORMAT_WORK = 200
const PARSE_WORK = 400

export function compareIds(a: Id, b: Id): number {
  meter.spend(COMPARE_WORK)
  return compareBytes(a, 0, ID_BYTES, b, 0, ID_BYTES)
}

/** A buffer for one ID: copying an ID into it is faster than creating a view of the ID. */
const bytes = new Uint8Array(ID_BYTES)
const numbers = new DataView(bytes.buffer)

function parts(id: Id): DataView {
  for (let i = 0; i < ID_BYTES; i++) bytes[i] = id[i] as number
  return numbers
}

export function idOf(first: bigint, second: bigint): Id {
  numbers.setBigUint64(0, first)
  numbers.setBigUint64(8, second)
  return bytes.slice()
}

export function idText(id: Id): string {
  meter.spend(FORMAT_WORK)
  const view = parts(id)
  return `${partAt(view, 0)}-${partAt(view, HALF)}`
}

/** One of the two numbers of an ID; a bigint only if a number cannot hold it. */
function partAt(view: DataView, at: number): number | bigint {
  const high = view.getUint32(at)
  return high < 2 ** 21 ? high * 2 ** 32 + view.getUint32(at + 4) : view.getBigUint64(at)
}

/**
 * The tree key of an entry: each number of its ID as a byte count, followed by its bytes without leading zeros. Keys
 * sort like their IDs, and most are half as long.
 */
export function keyOf(id: Id): Uint8Array {
  let first = 0
  let second = HALF
  while (first < HALF && id[first] === 0) first++
  while (second < ID_BYTES && id[second] === 0) second++
  const key = new Uint8Array(2 + HALF - first + ID_BYTES - second)
  key[0] = HALF - first
  copyBytes(id, first, HALF, key, 1)
  key[1 + HALF - first] = ID_BYTES - second
  copyBytes(id, second, ID_BYTES, key, 2 + HALF - first)
  return key
}

/** The ID of a stream entry; the inverse of {@link keyOf}. */
export function idIn({ bytes, keyStart, keyEnd }: Entry): Id {
  const id = new Uint8Array(ID_BYTES)
  const firstEnd = keyStart + 1 + (bytes[keyStart] as number)
  copyBytes(bytes, keyStart + 1, firstEnd, id, HALF - (bytes[keyStart] as number))
  copyBytes(bytes, firstEnd + 1, keyEnd, id, ID_BYTES - (bytes[firstEnd] as number))
  return id
}

/** The next ID, or the previous one if `step` is -1; null if there is none. */
export function neighbour(id: Id, step: 1 | -1 = 1): Id | null {
  const next = id.slice()
  for (let at = ID_BYTES - 1; at >= 0; at--) {
    const byte = (id[at] as number) + step
    next[at] = byte
    if (byte >= 0 && byte <= 0xff) return next
  }
  return null
}

/**
 * Parses an ID, or throws a {@link ReplyError}.
 *
 * @param missing the sequence number, if the text has none
 */
export function readId(text: string, missing = 0n): Id {
  meter.spend(PARSE_WORK)
  const [, first, second] = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(text) ?? []
  if (first === undefined) throw new ReplyError(INVALID)
  const [high, low] = [BigInt(first), second === undefined ? missing : BigInt(second)]
  if (high > MAX || low > MAX) throw new ReplyError(INVALID)
  return idOf(high, low)
}

/**
 * The ID of a new entry: the given one, with any `*` filled in. Throws a {@link ReplyError} unless it is greater than
 * `last`.
 */
export function newId(context: CommandContext, text: string, last: Id): Id {
  const smaller = 'ERR The ID specified in XADD is equal or smaller than the target stream top item'
  const isNew = (id: Id) => compareIds(id, last) > 0
  if (text === '*') {
    meter.spend(COMPARE_WORK)
    const nowMs = context.drawTime()
    const next = nowMs > timeAt(last) ? timeBytes(nowMs, ID_BYTES) : neighbour(last)
    if (next === null)
      throw new ReplyError('ERR The stream has exhausted the last possible ID, unable to add more items')
    return next
  }
  if (text.endsWith('-*')) {
    const id = readId(text.slice(0, -2))
    if (isNew(id)) return compareIds(id, FIRST_ID) === 0 ? idOf(0n, 1n) : id
    const next = neighbour(last)
    if (next === null || compareBytes(next, 0, 8, id, 0, 8) !== 0) throw new ReplyError(smaller)
    return next
  }
  const id = readId(text)
  if (compareIds(id, FIRST_ID) === 0) throw new ReplyError('ERR The ID specified in XADD must be greater than 0-0')
  if (!isNew(id)) throw new ReplyError(smaller)
  return id
}

/** Parses a range bound into an inclusive one: `-`, `+`, an ID, or an exclusive ID after `(`. */
export function endOf(text: string, isLow: boolean): Id {
  if (text === '-') return FIRST_ID
  if (text === '+') return LAST_ID
  const isOpen = text.startsWith('(')
  const id = readId(isOpen ? text.slice(1) : text, isLow ? 0n : MAX)
  if (!isOpen) return id
  const next = neighbour(id, isLow ? 1 : -1)
  if (next === null) throw new ReplyError(`ERR invalid ${isLow ? 'start' : 'end'} ID for the interval`)
  return next
}
