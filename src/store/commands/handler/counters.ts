import type { ResultBuffer } from '../../../consensus/execution/result-buffer.ts'
import { fromLatin1, readU32 } from '../../../core/base/bytes.ts'
import { meter } from '../../base/meter.ts'
import type { FoundKey } from '../../encoding/command-results.ts'
import {
  type Item,
  type ItemRange,
  ResultOutcome,
  writeOutcome,
  writeTextResult,
} from '../../encoding/command-results.ts'
import { STEP_BYTES } from '../../encoding/commands.ts'
import { reservedPrefixOf } from '../../encoding/reserved-keys.ts'
import type { Keyspace } from '../../keyspace/keyspace.ts'
import { parseInteger } from './arguments.ts'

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

/** The cost of one sum, in ns. The limits above keep the slowest one within a few times this. */
const DECIMAL_WORK = 4000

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
  meter.spend(DECIMAL_WORK)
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

// The counters. A changed value keeps its TTL.

/** Parses the value of an entry as a 64-bit integer: see `parseInteger`. An absent key counts as 0. */
function integerAt({ records }: Keyspace, entry: number): number | bigint | null {
  if (entry < 0) return 0
  // A paged string is too long to be a number.
  if (records.isCollection(entry)) return null
  return parseInteger(records.bytes(entry), records.valueStart(entry), records.valueEnd(entry))
}

/** Like {@link integerAt}, but returns NaN for anything that is not an integer within ±(2⁵³−1). */
export function counterOf(keyspace: Keyspace, entry: number): number {
  const number = Number(integerAt(keyspace, entry) ?? Number.NaN)
  return Number.isSafeInteger(number) ? number : Number.NaN
}

const step = new DataView(new ArrayBuffer(STEP_BYTES))

export function readStep(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < STEP_BYTES; i++) step.setUint8(i, bytes[at + i] as number)
  return step.getFloat64(0, true)
}

/** Adds to a counter within ±(2⁵³−1). */
export function increment(keyspace: Keyspace, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd, end, entry } = item
  if (end - keyEnd !== STEP_BYTES) return writeOutcome(ResultOutcome.invalid, result)
  const sum = Math.max(counterOf(keyspace, entry), floorOf(keyspace, item)) + readStep(bytes, keyEnd)
  if (!Number.isSafeInteger(sum)) return writeOutcome(ResultOutcome.notCounter, result)
  const value = fromLatin1(String(sum))
  replaceValue(keyspace, item, value)
  result.u8(ResultOutcome.done)
  result.bytes(value)
  return ResultOutcome.done
}

/** The token floor that applies to a reserved key (reserved-keys.ts); −∞ if there is none, and for other keys. */
function floorOf(keyspace: Keyspace, { bytes, keyStart, keyEnd }: ItemRange): number {
  const key = reservedPrefixOf(bytes, keyStart, keyEnd)
  const floor = key === null ? 0 : counterOf(keyspace, keyspace.find(key, 0, key.length))
  return floor > 0 ? floor : Number.NEGATIVE_INFINITY
}

/** Adds the 64-bit step of an item. */
export function add(keyspace: Keyspace, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyEnd } = item
  const step = (BigInt(readU32(bytes, keyEnd + 4) | 0) << 32n) + BigInt(readU32(bytes, keyEnd))
  const sum = addInteger(keyspace, item, step)
  return typeof sum === 'number' ? writeOutcome(sum, result) : writeTextResult(String(sum.value), result)
}

/** Adds to the 64-bit integer at a key. Returns the sum, or the reason why nothing was changed. */
export function addInteger(
  keyspace: Keyspace,
  key: FoundKey,
  step: number | bigint,
): { readonly value: number | bigint } | typeof ResultOutcome.notCounter | typeof ResultOutcome.overflow {
  const present = integerAt(keyspace, key.entry)
  if (present === null) return ResultOutcome.notCounter
  const value = addIntegers(present, step)
  if (value === null) return ResultOutcome.overflow
  replaceValue(keyspace, key, fromLatin1(String(value)))
  return { value }
}

/** The sum of two results of `parseInteger`; null if it exceeds 64 bits. */
export function addIntegers(a: number | bigint, b: number | bigint): number | bigint | null {
  // Two numbers of at most 15 digits have an exact sum.
  if (typeof a === 'number' && typeof b === 'number') return a + b
  const sum = BigInt(a) + BigInt(b)
  return sum === BigInt.asIntN(64, sum) ? sum : null
}

/** Sets the value of a key, and keeps its TTL. */
export function replaceValue(
  keyspace: Keyspace,
  { bytes, keyStart, keyEnd, entry }: FoundKey,
  value: Uint8Array,
): void {
  keyspace.put(bytes, keyStart, keyEnd, value, 0, value.length, keyspace.records.expiresAt(entry))
}
