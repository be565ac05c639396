import { copyBytes, equalBytes, latin1, readU32 } from '../consensus/execution/bytes.ts'
import type { ResultBuffer } from '../consensus/execution/result-buffer.ts'
import { copyCollection } from './collections/copy.ts'
import { type Item, type ItemRange, ResultOutcome, writeOutcome, writeTextResult } from './command-results.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES, STEP_BYTES } from './commands.ts'
import { reservedPrefixOf } from './reserved-keys.ts'
import { MARK, type Table } from './table.ts'

const DECIMAL = /^([+-]?)(\d*)\.?(\d*)(?:e([+-]?\d{1,4}))?$/i
const INFINITY = /^[+-]?inf(inity)?$/i

/** The result for a sum that is infinite, or has too many digits to write out. */
export const INFINITE = 'infinite'

/** The decimal places that a sum keeps. The rest is rounded half to even. */
const DIGITS = 17

/** The maximum length of a number as text, and the maximum number of integer digits of a sum. */
export const MAX_NUMBER_LENGTH = 255
const MAX_WHOLE_DIGITS = 309

/** Beyond this exponent a number counts as infinite or as 0, because exact arithmetic would be slow. */
const MAX_SCALE = 600

/** A decimal number, exactly: `digits / 10^scale`. */
interface Decimal {
  readonly digits: bigint
  readonly scale: number
}

/**
 * Adds two decimal numbers, and formats the sum without an exponent. Unlike floating-point addition it is exact: 0.1 +
 * 0.2 is 0.3. Returns null if an operand is not a number, and {@link INFINITE} if the sum is out of range.
 */
export function addDecimals(one: string, other: string): string | null {
  const [a, b] = [parse(one), parse(other)]
  if (a === null || b === null) return null
  if (a === INFINITE || b === INFINITE) return INFINITE
  const scale = Math.max(a.scale, b.scale, DIGITS)
  const sum = a.digits * 10n ** BigInt(scale - a.scale) + b.digits * 10n ** BigInt(scale - b.scale)
  return write(rounded(sum, scale - DIGITS))
}

function parse(text: string): Decimal | typeof INFINITE | null {
  if (INFINITY.test(text)) return INFINITE
  const parts = text.length > MAX_NUMBER_LENGTH ? null : DECIMAL.exec(text)
  if (parts === null) return null
  const [, sign, whole = '', fraction = '', exponent = '0'] = parts
  if (whole === '' && fraction === '') return null
  const digits = BigInt(whole + fraction)
  const scale = fraction.length - Number(exponent)
  if (digits === 0n || scale > MAX_SCALE) return { digits: 0n, scale: 0 }
  return scale < -MAX_SCALE ? INFINITE : { digits: sign === '-' ? -digits : digits, scale }
}

/** `number / 10^places`, half to even. */
function rounded(number: bigint, places: number): bigint {
  const unit = 10n ** BigInt(places)
  const [quotient, rest] = [number / unit, (number % unit) * 2n]
  const size = rest < 0n ? -rest : rest
  if (size < unit || (size === unit && quotient % 2n === 0n)) return quotient
  return quotient + (number < 0n ? -1n : 1n)
}

/** @param number in units of the last decimal place */
function write(number: bigint): string {
  const digits = String(number < 0n ? -number : number).padStart(DIGITS + 1, '0')
  const [whole, fraction] = [digits.slice(0, -DIGITS), digits.slice(-DIGITS).replace(/0+$/, '')]
  if (whole.length > MAX_WHOLE_DIGITS) return INFINITE
  return `${number < 0n ? '-' : ''}${whole}${fraction === '' ? '' : `.${fraction}`}`
}

// The operations that change part of a value, or move it. A changed value keeps its TTL.

/** {@link Table.marked} does not count the key that consists of this byte alone. */
const MARK_ALONE = Uint8Array.of(MARK)

/** Visiting this many keys blocks the event loop for about 100 ms. */
const MAX_VISITED_KEYS = 20_000

/** The number of digits of 2⁵³−1. */
const MAX_DIGITS = 16
const MINUS = 0x2d
const ZERO = 0x30

const INTEGER = /^(0|-?[1-9]\d{0,18})$/

/**
 * Parses a value as a counter: decimal digits, an optional `-`, no leading zeros, within ±(2⁵³−1). Returns NaN for any
 * other value, and 0 for an absent key.
 */
function counterOf({ records }: Table, entry: number): number {
  if (entry < 0) return 0
  const [bytes, start, end] = [records.bytes(entry), records.valueStart(entry), records.valueEnd(entry)]
  const isNegative = bytes[start] === MINUS
  const first = isNegative ? start + 1 : start
  const digits = end - first
  if (digits < 1 || digits > MAX_DIGITS || (bytes[first] === ZERO && (digits > 1 || isNegative))) return Number.NaN
  let number = 0
  for (let i = first; i < end; i++) {
    const digit = (bytes[i] as number) - ZERO
    if (digit < 0 || digit > 9) return Number.NaN
    number = number * 10 + digit
  }
  if (!Number.isSafeInteger(number)) return Number.NaN
  return isNegative ? -number : number
}

const step = new DataView(new ArrayBuffer(STEP_BYTES))

export function readStep(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < STEP_BYTES; i++) step.setUint8(i, bytes[at + i] as number)
  return step.getFloat64(0, true)
}

/** Adds to a counter within ±(2⁵³−1). */
export function increment(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd, end, entry } = item
  if (end - keyEnd !== STEP_BYTES) return writeOutcome(ResultOutcome.invalid, result)
  const sum = Math.max(counterOf(table, entry), floorOf(table, item)) + readStep(bytes, keyEnd)
  return Number.isSafeInteger(sum)
    ? putText(table, item, String(sum), result)
    : writeOutcome(ResultOutcome.notCounter, result)
}

/** The token floor that applies to a reserved key (reserved-keys.ts); −∞ if there is none, and for other keys. */
function floorOf(table: Table, { bytes, keyStart, keyEnd }: ItemRange): number {
  const key = reservedPrefixOf(bytes, keyStart, keyEnd)
  const floor = key === null ? 0 : counterOf(table, table.find(key, 0, key.length))
  return floor > 0 ? floor : Number.NEGATIVE_INFINITY
}

/** Adds to a 64-bit integer. */
export function add(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd, entry } = item
  const [low, high] = [readU32(bytes, keyEnd), readU32(bytes, keyEnd + 4) | 0]
  const value = counterOf(table, entry)
  const sum = value + high * 2 ** 32 + low
  // Fast path: usually all three are safe integers, and then the sum is exact.
  if (Number.isSafeInteger(value) && Number.isSafeInteger(high * 2 ** 32 + low) && Number.isSafeInteger(sum)) {
    return putText(table, item, String(sum), result)
  }
  const text = entry < 0 ? '0' : textOf(table, entry, 20)
  const number = INTEGER.test(text) ? BigInt(text) : null
  if (number === null || number !== BigInt.asIntN(64, number)) return writeOutcome(ResultOutcome.notCounter, result)
  const large = number + (BigInt(high) << 32n) + BigInt(low)
  if (large !== BigInt.asIntN(64, large)) return writeOutcome(ResultOutcome.overflow, result)
  return putText(table, item, String(large), result)
}

export function addFloat(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd, end, entry } = item
  const sum = addDecimals(entry < 0 ? '0' : textOf(table, entry, 256), latin1(bytes, keyEnd, end))
  if (sum === null) return writeOutcome(ResultOutcome.notCounter, result)
  if (sum === INFINITE) return writeOutcome(ResultOutcome.overflow, result)
  return putText(table, item, sum, result)
}

export function append(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd, end, entry } = item
  const length = lengthOf(table, entry)
  return overwrite(table, item, length, bytes.subarray(keyEnd, end), result)
}

export function setRange(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd, end, entry } = item
  const part = bytes.subarray(keyEnd + 4, end)
  if (part.length === 0) return writeTextResult(String(lengthOf(table, entry)), result)
  return overwrite(table, item, readU32(bytes, keyEnd), part, result)
}

export function setBit(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyStart, keyEnd, entry } = item
  const offset = readU32(bytes, keyEnd)
  const at = offset >>> 3
  if (at >= MAX_VALUE_BYTES) return writeOutcome(ResultOutcome.tooLarge, result)
  const { records } = table
  const bit = 0x80 >>> (offset & 7)
  const exists = at < lengthOf(table, entry)
  const wasSet = exists && ((records.bytes(entry)[records.valueStart(entry) + at] as number) & bit) !== 0
  const sets = bytes[keyEnd + 4] === 1
  // Only a write counts as work, so a command that changes nothing must not copy the value.
  if (!exists || wasSet !== sets) {
    const value = longer(table, entry, at + 1)
    value[at] = sets ? (value[at] as number) | bit : (value[at] as number) & ~bit
    table.put(bytes, keyStart, keyEnd, value, 0, value.length, records.expiresAt(entry))
  }
  return writeTextResult(wasSet ? '1' : '0', result)
}

/**
 * Moves or copies the value to the target key `bytes[other, end)`. The byte before that key is the only-if-absent flag.
 */
export function moveTo(table: Table, item: Item, other: number, isCopy: boolean, result: ResultBuffer): ResultOutcome {
  const { bytes, keyStart, keyEnd, end, entry } = item
  if (end - other > MAX_KEY_BYTES) return writeOutcome(ResultOutcome.invalid, result)
  if (entry < 0) return writeOutcome(ResultOutcome.absent, result)
  const isTaken = bytes[other - 1] === 1 && table.find(bytes, other, end) >= 0
  if (isTaken) return writeOutcome(ResultOutcome.unmet, result)
  if (equalBytes(bytes, keyStart, keyEnd, bytes, other, end)) return writeOutcome(ResultOutcome.done, result)
  const { records } = table
  const isCollection = records.isCollection(entry)
  // Any previous value of the target key is deleted as a whole.
  if (isCollection) table.removeSilently(bytes, other, end)
  let [value, valueStart, valueEnd] = [records.bytes(entry), records.valueStart(entry), records.valueEnd(entry)]
  if (isCollection && isCopy) {
    value = copyCollection(table, value.slice(valueStart, valueEnd), item)
    ;[valueStart, valueEnd] = [0, value.length]
  }
  const [expiresAt, stampMs] = [records.expiresAt(entry), records.stamp(entry)]
  table.put(bytes, other, end, value, valueStart, valueEnd, expiresAt, stampMs, isCollection)
  if (!isCopy) table.remove(bytes, keyStart, keyEnd, false, isCollection)
  return writeOutcome(ResultOutcome.done, result)
}

/**
 * Removes all keys that start with the item's key, except those that start with the payload, if there is one. It visits
 * every key only if some keys remain; if the table is too large for that, nothing is removed and the outcome is
 * `tooLarge`. A payload of only {@link MARK} keeps the databases other than 0, so it does not keep the escaped keys of
 * database 0.
 */
export function clear(table: Table, item: ItemRange, result: ResultBuffer): ResultOutcome {
  const { bytes, keyStart, keyEnd, end } = item
  const { size } = table
  const begin = beginningWith(table, bytes, keyStart, keyEnd)
  const keepsDatabases = end - keyEnd === 1 && bytes[keyEnd] === MARK
  const excepted = keyEnd < end ? beginningWith(table, bytes, keyEnd, end) : 0
  const stay = excepted !== null && keepsDatabases ? excepted - (table.marked[0] as number) : excepted
  // The excepted keys need not be a subset of the keys with the prefix.
  const isKnown = begin !== null && stay !== null && (stay === 0 || keyStart === keyEnd)
  const gone = isKnown ? begin - stay : null
  if (gone === 0) return writeTextResult('0', result)
  if (gone === size) {
    table.clear()
    return writeTextResult(String(size), result)
  }
  if (size > MAX_VISITED_KEYS) return writeOutcome(ResultOutcome.tooLarge, result)
  const { records } = table
  const begins = (record: number, start: number, until: number) => {
    const at = records.keyStart(record)
    if (records.keyLength(record) < until - start) return false
    return equalBytes(records.bytes(record), at, at + until - start, bytes, start, until)
  }
  const isEscaped = (record: number) =>
    records.keyLength(record) > 1 && records.bytes(record)[records.keyStart(record) + 1] === 0
  let count = 0
  for (const record of table.entries()) {
    const stays = keyEnd < end && begins(record, keyEnd, end) && !(keepsDatabases && isEscaped(record))
    if (stays || !begins(record, keyStart, keyEnd)) continue
    table.remove(records.bytes(record), records.keyStart(record), records.valueStart(record))
    count++
  }
  return writeTextResult(String(count), result)
}

/** The number of keys with this prefix; null if the table does not count them. */
function beginningWith(table: Table, bytes: Uint8Array, start: number, end: number): number | null {
  if (start === end) return table.size
  if (bytes[start] !== MARK || end - start > 2) return null
  if (end - start === 2) return table.marked[bytes[start + 1] as number] as number
  return table.marked.reduce((sum, count) => sum + count, table.find(MARK_ALONE, 0, 1) < 0 ? 0 : 1)
}

/** Writes `part` into a value, extending the value if necessary. The result is the new length. */
function overwrite(table: Table, item: Item, offset: number, part: Uint8Array, result: ResultBuffer): ResultOutcome {
  const { bytes, keyStart, keyEnd, entry } = item
  if (offset + part.length > MAX_VALUE_BYTES) return writeOutcome(ResultOutcome.tooLarge, result)
  const value = longer(table, entry, offset + part.length)
  value.set(part, offset)
  table.put(bytes, keyStart, keyEnd, value, 0, value.length, table.records.expiresAt(entry))
  return writeTextResult(String(value.length), result)
}

/** Returns a copy of the value, padded with zeros to at least `length` bytes. */
function longer(table: Table, entry: number, length: number): Uint8Array {
  const present = lengthOf(table, entry)
  const value = new Uint8Array(Math.max(present, length))
  const { records } = table
  if (entry >= 0) copyBytes(records.bytes(entry), records.valueStart(entry), records.valueEnd(entry), value, 0)
  return value
}

function putText(table: Table, item: Item, text: string, result: ResultBuffer): ResultOutcome {
  const { bytes, keyStart, keyEnd, entry } = item
  const value = new Uint8Array(text.length)
  for (let i = 0; i < text.length; i++) value[i] = text.charCodeAt(i)
  table.put(bytes, keyStart, keyEnd, value, 0, value.length, table.records.expiresAt(entry))
  result.u8(ResultOutcome.done)
  result.bytes(value)
  return ResultOutcome.done
}

/** The value as text, truncated to `max + 1` characters so that a value that is too long stays recognizable. */
function textOf({ records }: Table, entry: number, max: number): string {
  const start = records.valueStart(entry)
  return latin1(records.bytes(entry), start, Math.min(records.valueEnd(entry), start + max + 1))
}

function lengthOf(table: Table, entry: number): number {
  return entry < 0 ? 0 : table.records.valueEnd(entry) - table.records.valueStart(entry)
}
