import { latin1 } from '../../../core/base/bytes.ts'
import { meter } from '../../base/meter.ts'

/** A command fails without changing anything. The message has the Redis format `CODE text`. */
export class ReplyError extends Error {
  constructor(message: string) {
    // Capturing a stack trace would take ten times as long as a typical command.
    const { stackTraceLimit } = Error
    Error.stackTraceLimit = 0
    super(message)
    Error.stackTraceLimit = stackTraceLimit
  }
}

export const SYNTAX = 'ERR syntax error'
export const NO_INTEGER = 'ERR value is not an integer or out of range'

const MINUS = 0x2d
const ZERO = 0x30

/** Any number with this many digits is a safe integer. */
const SAFE_DIGITS = 15
/** The number of digits of 2⁶³. */
const MAX_DIGITS = 19

/** The cost of turning one byte into a character and matching it, in ns. */
const TEXT_BYTE_WORK = 4

/** No option has a longer name. */
const MAX_WORD_BYTES = 32

/**
 * Parses a signed 64-bit integer in the strict format of Redis: no `+`, no leading zeros, no spaces. Returns null for
 * anything else, and a bigint only if the number has more than 15 digits.
 */
export function parseInteger(bytes: Uint8Array, start = 0, end: number = bytes.length): number | bigint | null {
  const isNegative = bytes[start] === MINUS
  const first = isNegative ? start + 1 : start
  const digits = end - first
  if (digits < 1 || digits > MAX_DIGITS || (bytes[first] === ZERO && (digits > 1 || isNegative))) return null
  let number = 0
  for (let at = first; at < end; at++) {
    const digit = (bytes[at] as number) - ZERO
    if (digit < 0 || digit > 9) return null
    number = number * 10 + digit
  }
  if (digits <= SAFE_DIGITS) return isNegative ? -number : number
  const large = BigInt(latin1(bytes, start, end))
  return large === BigInt.asIntN(64, large) ? large : null
}

/** Parses the arguments of a command. The methods throw a {@link ReplyError} for an invalid or missing argument. */
export class Arguments {
  /** The lower-case name of the command; `container|name` for a subcommand. */
  readonly name: string
  readonly args: readonly Uint8Array[]

  constructor(name: string, args: readonly Uint8Array[]) {
    this.name = name
    this.args = args
  }

  /** The argument with one character per byte; empty if there is none. */
  text(at: number): string {
    const arg = this.args[at]
    if (arg === undefined) return ''
    meter.spend(TEXT_BYTE_WORK * arg.length)
    return latin1(arg)
  }

  /** The start of the argument in upper case, for matching option names; empty if there is none. */
  word(at: number): string {
    const arg = this.args[at]
    if (arg === undefined) return ''
    let word = ''
    for (let i = 0, end = Math.min(arg.length, MAX_WORD_BYTES); i < end; i++) {
      const byte = arg[i] as number
      word += String.fromCharCode(byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte)
    }
    return word
  }

  /** The argument as a signed 64-bit integer: see {@link parseInteger}. */
  exact(at: number, problem = NO_INTEGER): number | bigint {
    const arg = this.args[at]
    const number = arg === undefined ? null : parseInteger(arg)
    if (number === null) throw new ReplyError(problem)
    return number
  }

  /** Like {@link exact}, but always a bigint. */
  integer(at: number, problem = NO_INTEGER): bigint {
    return BigInt(this.exact(at, problem))
  }

  /** Like {@link exact}, but rounded beyond ±2⁵³. */
  number(at: number, problem = NO_INTEGER): number {
    return Number(this.exact(at, problem))
  }

  /** An integer from `min` to `max`. `problem` is the error for anything else. */
  between(at: number, min: number, max: number, problem: string): number {
    const number = this.number(at, problem)
    if (number < min || number > max) throw new ReplyError(problem)
    return number
  }

  /** An integer from `min` to `max`. `problem` is the error for anything else, except for a larger integer. */
  count(at: number, min: number, problem: string, max = Number.POSITIVE_INFINITY): number {
    const number = this.number(at, problem)
    if (number < min) throw new ReplyError(problem)
    if (number > max) throw new ReplyError(`ERR value is out of range, must be at most ${max}`)
    return number
  }
}
