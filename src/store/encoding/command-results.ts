import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { readU16, readU32, readU64 } from '../../core/base/bytes.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { TAG_BYTES, TIME_BYTES } from './commands.ts'

/**
 * The encoding of the results of the key-value store: `u8 outcome`, followed for `done` by a payload.
 * - get: the value
 * - increment and add: the sum in ASCII digits
 * - script and collection: the RESP reply
 * - set with `returnOld`: see {@link oldValue}
 * - stat: see {@link readStat}
 * - transaction or sequence: `u8 succeeded`, and `u32 size, result` per operation
 *
 * A failed transaction has a `u16` payload instead: the index of the failed operation in its branch.
 *
 * A result with the outcome `undeclared` ends with the namespaces that the script lacked, or with none if it needs all
 * keys (`missingScope` in script-command.ts). One with `uncounted` ends with the channels that it lacked.
 */
export const ResultOutcome = {
  done: 0,
  /** The key does not exist. */
  absent: 1,
  /** Increment: the value is not a counter, or would leave ±(2⁵³−1). Nothing was changed. */
  notCounter: 2,
  /** A condition of the command does not hold. Nothing was changed. */
  unmet: 3,
  /** The value would be too large, or there would be too many users. Nothing was changed. */
  tooLarge: 4,
  /** The bytes are not a valid command, so a faulty replica proposed them. Nothing was changed. */
  invalid: 5,
  /** The value is a number, but the sum would exceed 64 bits or be infinite. Nothing was changed. */
  overflow: 6,
  /** A script used an undeclared key. Nothing was changed. After a write, the rest of its group was refused. */
  undeclared: 7,
  /** A string command was applied to a key that holds a collection. Nothing was changed. */
  wrongType: 9,
  /** A script was sent by its SHA-1, and the store does not have its source. The effects are those of `undeclared`. */
  unknownScript: 10,
  /**
   * A script or a data command needs the agreed time, and the replica that received it did not know the time.
   * Nothing was changed, and a transaction or sequence that contains the command is rolled back.
   */
  noTime: 11,
  /** The replicas no longer know the writes since an `EXEC` was sent. The effects are those of `undeclared`. */
  staleView: 12,
  /** A script that counts as a read has found a key or field that is due. Resend it with `expiringScript`. */
  due: 13,
  /** A script has used a count of receivers that it does not carry. The effects are those of `undeclared`. */
  uncounted: 14,
} as const
export type ResultOutcome = (typeof ResultOutcome)[keyof typeof ResultOutcome]

export interface CommandResult {
  readonly outcome: ResultOutcome
  /** A view of the value of a get, or of the new number of an increment in ASCII; otherwise empty. */
  readonly value: Uint8Array
}

export interface TransactionResult {
  readonly outcome: ResultOutcome
  /** Which branch was taken: true for `then`. False if the outcome is not `done`. */
  readonly succeeded: boolean
  /** One result per operation of the branch; empty if the outcome is not `done`. */
  readonly results: readonly CommandResult[]
  /** The index of the failed operation in its branch; -1 if none failed. */
  readonly failedAt: number
}

const NO_VALUE = new Uint8Array(0)

/**
 * Parses the result of any command but a transaction. Throws an `EpaxosError` with code `malformed` if it is invalid.
 */
export function readResult(result: Uint8Array): CommandResult {
  const outcome = result[0]
  if (outcome === undefined || outcome > ResultOutcome.uncounted) throw malformed()
  return { outcome: outcome as ResultOutcome, value: result.length === 1 ? NO_VALUE : result.subarray(1) }
}

/** Parses the result of a transaction. Throws an `EpaxosError` with code `malformed` if it is invalid. */
export function readTransactionResult(result: Uint8Array): TransactionResult {
  const { outcome } = readResult(result)
  if (outcome !== ResultOutcome.done) {
    return { outcome, succeeded: false, results: [], failedAt: result.length >= 3 ? readU16(result, 1) : -1 }
  }
  if (result.length < 2) throw malformed()
  const results: CommandResult[] = []
  let at = 2
  while (at < result.length) {
    const end = at + 4 <= result.length ? at + 4 + readU32(result, at) : Number.POSITIVE_INFINITY
    if (end > result.length) throw malformed()
    results.push(readResult(result.subarray(at + 4, end)))
    at = end
  }
  return { outcome, succeeded: result[1] === 1, results, failedAt: -1 }
}

/** The value that a set with `returnOld` replaced, or would have replaced; null if the key did not exist. */
export function oldValue({ value }: CommandResult): Uint8Array | null {
  return value.length === 0 ? null : value.subarray(1)
}

/** Replaces the value length if the key holds a collection. */
export const NO_STRING = 0xffff_ffff

export interface KeyStat {
  /** The expiry time in ms since 1970; null if the key has no TTL. */
  readonly expiresAt: number | null
  /**
   * The remaining TTL, at least 0: an expired key exists until its deletion has executed. Null if the key has no TTL,
   * or the replica does not know the agreed time.
   */
  readonly remainingMs: number | null
  /** A fingerprint of the current state of the key, for the condition `unchanged`. */
  readonly tag: Uint8Array
  readonly length: number
  /** For a collection, `length` is 0 and `value` is empty. */
  readonly isCollection: boolean
  /** A view of the value; empty unless the stat requested it. */
  readonly value: Uint8Array
}

/** The tag of a key that does not exist. */
export const NO_TAG: Uint8Array = new Uint8Array(0)

/** The time of a stat in ms since 1970, even for an absent key; null if the replica did not know the agreed time. */
export function timeOfStat({ value }: CommandResult): number | null {
  if (value.length < TIME_BYTES) throw malformed()
  return readU64(value, 0) || null
}

/**
 * Parses the result of a stat; null if the key does not exist. The encoding is `u64 time, tag, value`, and the tag
 * starts with the expiry time (0 for none).
 */
export function readStat(result: CommandResult): KeyStat | null {
  const nowMs = timeOfStat(result)
  const { outcome, value } = result
  if (outcome !== ResultOutcome.done) return null
  const end = TIME_BYTES + TAG_BYTES
  if (value.length < end) throw malformed()
  const expiresAt = readU64(value, TIME_BYTES) || null
  const remainingMs = expiresAt === null || nowMs === null ? null : Math.max(expiresAt - nowMs, 0)
  const length = readU32(value, end - 4)
  const isCollection = length === NO_STRING
  return {
    expiresAt,
    remainingMs,
    tag: value.slice(TIME_BYTES, end),
    length: isCollection ? 0 : length,
    isCollection,
    value: value.subarray(end),
  }
}

/**
 * The remaining TTL in the result of a stat: infinity if the key has no TTL, null if it does not exist. Throws a
 * `CommandError` with code `clock` if the replica did not know the agreed time.
 */
export function remainingMs(result: CommandResult): number | null {
  const stat = readStat(result)
  if (stat === null) return null
  if (stat.expiresAt === null) return Number.POSITIVE_INFINITY
  if (stat.remainingMs !== null) return stat.remainingMs
  throw new CommandError(ErrorCode.clock, 'refused', 'agreed time is unknown on this replica')
}

/** Whether a script was rolled back and must be resent in another form. */
export function isHalted(outcome: ResultOutcome): boolean {
  const { undeclared, unknownScript, due, uncounted } = ResultOutcome
  return outcome === undeclared || outcome === unknownScript || outcome === due || outcome === uncounted
}

/** Whether a command failed for a reason other than an unmet condition. */
export function isFailure(outcome: ResultOutcome): boolean {
  return outcome > ResultOutcome.absent && outcome !== ResultOutcome.unmet
}

/**
 * The error for an outcome; null if the command was applied, or a condition was not met.
 *
 * @param where a suffix for the message that names the failed part of the command
 */
export function failureOf(outcome: ResultOutcome, where = ''): CommandError | null {
  const [code, why] = FAILURES[outcome] ?? []
  return code === undefined ? null : new CommandError(code, 'refused', `${why}${where}`)
}

const UNCOUNTED =
  'the script uses the result of PUBLISH for channels that cannot be predicted, and there are too many subscriptions'

const FAILURES: { readonly [outcome in ResultOutcome]?: readonly [code: ErrorCode, why: string] } = {
  [ResultOutcome.notCounter]: [ErrorCode.notCounter, 'the value is not an integer, or the sum exceeds ±(2^53-1)'],
  [ResultOutcome.overflow]: [ErrorCode.notCounter, 'the sum overflows 64 bits'],
  [ResultOutcome.tooLarge]: [ErrorCode.tooLarge, 'the value is too large'],
  [ResultOutcome.undeclared]: [ErrorCode.badCommand, 'the script accessed an undeclared key'],
  [ResultOutcome.invalid]: [ErrorCode.badCommand, 'the command cannot be applied'],
  [ResultOutcome.unknownScript]: [ErrorCode.badCommand, 'script not found in the script cache'],
  [ResultOutcome.due]: [ErrorCode.busy, 'the script accessed a key that has just expired'],
  [ResultOutcome.uncounted]: [ErrorCode.tooLarge, UNCOUNTED],
  [ResultOutcome.noTime]: [ErrorCode.clock, 'agreed time is unknown on this replica'],
  [ResultOutcome.wrongType]: [ErrorCode.wrongType, 'the key holds a collection, not a string'],
}

function malformed(): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, 'malformed result from the key-value store')
}

export function writeFailedTransaction(outcome: ResultOutcome, operation: number, result: ResultBuffer): void {
  result.u8(outcome)
  result.u8(operation & 0xff)
  result.u8(operation >>> 8)
}

/**
 * The location of an operation in its batch: the key is `bytes[keyStart, keyEnd)`, and the payload is `bytes[keyEnd,
 * end)`. commands.ts describes the encoding.
 */
export interface ItemRange {
  readonly bytes: Uint8Array
  readonly keyStart: number
  readonly keyEnd: number
  readonly end: number
}

/** The key `bytes[keyStart, keyEnd)` with its entry, which is -1 if the key does not exist. */
export interface FoundKey {
  readonly bytes: Uint8Array
  readonly keyStart: number
  readonly keyEnd: number
  readonly entry: number
}

/** An operation with the entry of its key. */
export interface Item extends ItemRange, FoundKey {}

/** Writes a result without a payload. Like the other result writers, this returns the outcome. */
export function writeOutcome(outcome: ResultOutcome, result: ResultBuffer): ResultOutcome {
  result.u8(outcome)
  return outcome
}

export function writeTextResult(text: string, result: ResultBuffer): ResultOutcome {
  result.u8(ResultOutcome.done)
  result.text(text)
  return ResultOutcome.done
}
