const [MINUS, POINT, ZERO] = [0x2d, 0x2e, 0x30]
/** The powers of ten up to 10¹⁷, which are all exact. */
const POWERS = Array.from({ length: 18 }, (_, power) => Number(`1e${power}`))

/** Whether a number is an integer that has at most so many digits, from 1 to 17. */
export function isShortInteger(number: number, digits: number): boolean {
  return Number.isSafeInteger(number) && Math.abs(number) < (POWERS[digits] as number)
}

/** Formats a number like C's `%.{digits}g`, for 1 to 17 digits. */
export function significant(number: number, digits: number): string {
  if (isShortInteger(number, digits)) return Object.is(number, -0) ? '-0' : String(number)
  if (!Number.isFinite(number)) return Number.isNaN(number) ? '-nan' : number > 0 ? 'inf' : '-inf'
  const [mantissa = '', exponent] = rounded(Math.abs(number), digits).split('e')
  const power = Number(exponent)
  const sign = number < 0 ? '-' : ''
  const figures = mantissa.replace('.', '').replace(/0+$/, '')
  if (power < -4 || power >= digits) {
    return `${sign}${withPoint(figures, 1)}e${power < 0 ? '-' : '+'}${String(Math.abs(power)).padStart(2, '0')}`
  }
  return sign + (power < 0 ? `0.${'0'.repeat(-power - 1)}${figures}` : withPoint(figures, power + 1))
}

function withPoint(figures: string, before: number): string {
  return figures.length > before ? `${figures.slice(0, before)}.${figures.slice(before)}` : figures.padEnd(before, '0')
}

/** Like `toExponential`, but rounds an exact half to the even digit, as C does. */
function rounded(number: number, digits: number): string {
  // An exact half has at most 18 digits, and so at most 27 binary places.
  if (number < 1e41 && Number.isInteger(number * 2 ** 27)) {
    const [mantissa = '', exponent] = number.toExponential(digits).split('e')
    const isHalf = /[02468]\.?5$/.test(mantissa) && number.toExponential(50).startsWith(mantissa.padEnd(52, '0'))
    if (isHalf) return `${mantissa.slice(0, -1)}e${exponent}`
  }
  return number.toExponential(digits - 1)
}

/** Parses a decimal number such as `-12.5`, whose digits form a safe integer. Returns NaN for any other text. */
export function parseShortDecimal(bytes: Uint8Array, start: number, end: number): number {
  const first = bytes[start] === MINUS ? start + 1 : start
  if (end === first || end - first > POWERS.length) return Number.NaN
  let whole = 0
  let point = -1
  for (let at = first; at < end; at++) {
    const digit = (bytes[at] as number) - ZERO
    if (digit >= 0 && digit <= 9) whole = whole * 10 + digit
    else if (bytes[at] === POINT && point < 0 && at > first) point = at
    else return Number.NaN
  }
  if (!Number.isSafeInteger(whole)) return Number.NaN
  const number = point < 0 ? whole : whole / (POWERS[end - point - 1] as number)
  return first > start ? -number : number
}

/** Parses a decimal number with any digits and an optional exponent. Returns NaN for any other text. */
export function parseDecimal(text: string): number {
  return /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/.test(text) ? Number(text) : Number.NaN
}
