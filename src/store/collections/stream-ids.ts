import { compareBytes, copyBytes } from '../../consensus/execution/bytes.ts'
import { type CommandContext, ReplyError } from './command-context.ts'
import type { Entry } from './entries.ts'

/** The id of an entry of a stream: two 64-bit numbers, the highest byte first, so that the bytes have their order. */
export type Id = Uint8Array

export const ID_BYTES = 16
const HALF = ID_BYTES / 2
export const FIRST_ID: Id = new Uint8Array(ID_BYTES)
export const LAST_ID: Id = new Uint8Array(ID_BYTES).fill(0xff)

const INVALID = 'ERR Invalid stream ID specified as stream command argument'
const MAX = 2n ** 64n - 1n

export function compareIds(a: Id, b: Id): number {
  return compareBytes(a, 0, ID_BYTES, b, 0, ID_BYTES)
}

/** The bytes of one id, and its numbers: to make a view for each takes longer than to copy it. */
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
  return `${parts(id).getBigUint64(0)}-${parts(id).getBigUint64(8)}`
}

/**
 * The key of an entry: each number of its id as the count of its bytes, and these without the zeros in front. Keys have
 * the order of their ids, and most take half the bytes.
 */
export function keyOf(id: Id): Uint8Array {
  let [first, second] = [0, HALF]
  while (first < HALF && id[first] === 0) first++
  while (second < ID_BYTES && id[second] === 0) second++
  const key = new Uint8Array(2 + HALF - first + ID_BYTES - second)
  key[0] = HALF - first
  copyBytes(id, first, HALF, key, 1)
  key[1 + HALF - first] = ID_BYTES - second
  copyBytes(id, second, ID_BYTES, key, 2 + HALF - first)
  return key
}

/** Reads what {@link keyOf} has made. */
export function idIn({ bytes, keyStart, keyEnd }: Entry): Id {
  const id = new Uint8Array(ID_BYTES)
  const firstEnd = keyStart + 1 + (bytes[keyStart] as number)
  copyBytes(bytes, keyStart + 1, firstEnd, id, HALF - (bytes[keyStart] as number))
  copyBytes(bytes, firstEnd + 1, keyEnd, id, ID_BYTES - (bytes[firstEnd] as number))
  return id
}

/** The next one, or with -1 the one before; null if there is none. */
export function neighbour(id: Id, step: 1 | -1 = 1): Id | null {
  const number = ((parts(id).getBigUint64(0) << 64n) | parts(id).getBigUint64(8)) + BigInt(step)
  return number < 0n || number >> 64n > MAX ? null : idOf(number >> 64n, number & MAX)
}

/** @param missing the second part, if the text has only one */
export function readId(text: string, missing = 0n): Id {
  const [, first, second] = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(text) ?? []
  if (first === undefined) throw new ReplyError(INVALID)
  const [high, low] = [BigInt(first), second === undefined ? missing : BigInt(second)]
  if (high > MAX || low > MAX) throw new ReplyError(INVALID)
  return idOf(high, low)
}

/**
 * The id for a new entry behind `last`: the given one, or what `*` stands for. Throws a {@link ReplyError} if it does
 * not come behind.
 */
export function newId(context: CommandContext, text: string, last: Id): Id {
  const smaller = 'ERR The ID specified in XADD is equal or smaller than the target stream top item'
  const isNew = (id: Id) => compareIds(id, last) > 0
  if (text === '*') {
    const now = idOf(BigInt(context.nowMs), 0n)
    const next = isNew(now) ? now : neighbour(last)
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

/** An end of a range: `-`, `+`, an id, or one behind `(` that is not in it. */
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
