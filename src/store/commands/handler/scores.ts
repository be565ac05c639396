import { meter } from '../../base/meter.ts'

/** The cost of formatting a score that is not a safe integer, and of parsing any score, in ns. */
const FORMAT_WORK = 600
const PARSE_WORK = 100
/** The cost of parsing one character of a score, in ns. */
const DIGIT_WORK = 4

const view = new DataView(new ArrayBuffer(8))

/** An integer score up to this size is written with all its digits. */
const MAX_WHOLE = 2 ** 62

/** A score as Redis 8 writes it: the shortest text that reads back the same. */
export function scoreText(score: number): string {
  if (!Number.isFinite(score)) return score > 0 ? 'inf' : '-inf'
  // A weight can produce -0 in a reply. Stored scores are never -0.
  if (Object.is(score, -0)) return '-0'
  if (Number.isSafeInteger(score)) return String(score)
  meter.spend(FORMAT_WORK)
  if (Number.isInteger(score) && Math.abs(score) <= MAX_WHOLE) return String(BigInt(score))
  const [mantissa = '', power = ''] = score.toExponential().split('e')
  const digits = mantissa.replace(/[-.]/g, '')
  const sign = score < 0 ? '-' : ''
  const exponent = Number(power)
  // The value is the digits times this power of ten.
  const scale = exponent - digits.length + 1
  if (scale >= 0 && exponent < digits.length + 7) return `${sign}${digits}${'0'.repeat(scale)}`
  if (scale < 0 && (scale > -7 || Math.abs(exponent) < 4)) {
    if (exponent < 0) return `${sign}0.${'0'.repeat(-exponent - 1)}${digits}`
    return `${sign}${digits.slice(0, exponent + 1)}.${digits.slice(exponent + 1)}`
  }
  return `${mantissa}e${power}`
}

const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i
const HEXADECIMAL = /^([+-]?)0x([\da-f]+)$/i
const INFINITE = /^([+-]?)inf(inity)?$/i

/** Parses a score. Returns null if the text is not a number, or is beyond the range of a double. */
export function readScore(text: string): number | null {
  meter.spend(PARSE_WORK + DIGIT_WORK * text.length)
  if (NUMBER.test(text)) {
    const score = Number(text)
    return Number.isFinite(score) ? score : null
  }
  const infinite = INFINITE.exec(text)
  if (infinite !== null) return infinite[1] === '-' ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY
  const [, sign, digits] = HEXADECIMAL.exec(text) ?? []
  if (digits === undefined) return null
  return (sign === '-' ? -1 : 1) * Number(`0x${digits}`)
}

export const SCORE_BYTES = 8

/** Writes a score so that the bytes have the order of the numbers; -0 is 0. */
export function writeScore(score: number, bytes: Uint8Array, at: number): void {
  view.setFloat64(0, score + 0)
  const isNegative = (view.getUint8(0) & 0x80) !== 0
  for (let i = 0; i < SCORE_BYTES; i++) {
    const byte = view.getUint8(i)
    bytes[at + i] = isNegative ? byte ^ 0xff : i === 0 ? byte | 0x80 : byte
  }
}

export function scoreAt(bytes: Uint8Array, at: number): number {
  const isNegative = ((bytes[at] as number) & 0x80) === 0
  for (let i = 0; i < SCORE_BYTES; i++) {
    const byte = bytes[at + i] as number
    view.setUint8(i, isNegative ? byte ^ 0xff : i === 0 ? byte & 0x7f : byte)
  }
  return view.getFloat64(0)
}
