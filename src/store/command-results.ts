import { CommandError, EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { readU16, readU32, readU64 } from '../consensus/execution/bytes.ts'
import type { ResultBuffer } from '../consensus/execution/result-buffer.ts'
import { TAG_BYTES, TIME_BYTES } from './commands.ts'
import type { Table } from './table.ts'

/**
 * The results of the key-value store in bytes: `u8 outcome`, and for `done` the result of the command. Get: the value.
 * All numbers (of increments, new lengths, old bits, counts): in ASCII. Set with its old value: see {@link oldValue}.
 * Look: see {@link readLook}. A transaction or sequence: `u8 succeeded`, and per operation `u32 size, result`. A
 * transaction that could not be done has a `u16`: the position in its branch of the operation that failed.
 */
export const Outcome = {
  done: 0,
  /** The key does not exist. */
  absent: 1,
  /** Increment: the value is not a counter, or would leave ±(2⁵³−1). Nothing was changed. */
  notCounter: 2,
  /** A condition of the command does not hold. Nothing was changed. */
  unmet: 3,
  /**
   * The value would be too large. Transaction: the results are larger than {@link MAX_TRANSACTION_RESULT_BYTES}, or it
   * rewrites too much, or takes too long. Nothing was changed.
   */
  tooLarge: 4,
  /** The bytes are not a command: a faulty replica passed them on. Nothing was changed. */
  invalid: 5,
  /** The value is a number, but the sum would be beyond 64 bits, or infinite. Nothing was changed. */
  overflow: 6,
  /** Script: it touches a key that it does not declare. Nothing was changed, and the rest of its group was refused. */
  undeclared: 7,
  /** Script: its reply is longer than its command allows. As for `undeclared`. */
  cramped: 8,
  /** The key has a collection, and the command is for strings. Nothing was changed. */
  wrongType: 9,
  /** Script: the store does not keep its text, and only its name was sent. As for `undeclared`. */
  unknownScript: 10,
  /**
   * A script or a collection command needs the agreed time, and the replica that received it did not know the time.
   * Nothing was changed, and a transaction or sequence that contains the command is rolled back.
   */
  noTime: 11,
} as const
export type Outcome = (typeof Outcome)[keyof typeof Outcome]

export const MAX_TRANSACTION_RESULT_BYTES = 4 << 20

/** Of a transaction: the outcome, and whether it succeeded. */
export const TRANSACTION_RESULT_HEADER_BYTES = 2

export interface CommandResult {
  readonly outcome: Outcome
  /** A view: the value of a get, the new number of an increment in ASCII; otherwise empty. */
  readonly value: Uint8Array
}

export interface TransactionResult {
  readonly outcome: Outcome
  /** Which branch was taken: true for `then`. False if the outcome is not `done`. */
  readonly succeeded: boolean
  /** Per operation of the branch; empty if the outcome is not `done`. */
  readonly results: readonly CommandResult[]
  /** The position in its branch of the operation that could not be done; -1 if there is none. */
  readonly failedAt: number
}

const NO_VALUE = new Uint8Array(0)

/** The result of any command except a transaction. Throws an `EpaxosError` with code `malformed` for anything else. */
export function readResult(result: Uint8Array): CommandResult {
  const outcome = result[0]
  if (outcome === undefined || outcome > Outcome.noTime) throw malformed()
  return { outcome: outcome as Outcome, value: result.length === 1 ? NO_VALUE : result.subarray(1) }
}

/** The result of a transaction. Throws an `EpaxosError` with code `malformed` for anything else. */
export function readTransactionResult(result: Uint8Array): TransactionResult {
  const { outcome } = readResult(result)
  if (outcome !== Outcome.done) {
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

/** What a set with `returnOld` replaced, or would have replaced; null if there was no such key. */
export function oldValue({ value }: CommandResult): Uint8Array | null {
  return value.length === 0 ? null : value.subarray(1)
}

/** In the place of the length of a value: the key has a collection. */
export const NO_STRING = 0xffff_ffff

export interface Look {
  /** Ms since 1970; null if the key has no deadline. */
  readonly deadlineMs: number | null
  /**
   * Until the deadline, at least 0: a key whose deadline has passed is there until that is decided. Null without a
   * deadline, and while the replica does not know the time.
   */
  readonly remainingMs: number | null
  /** Of the key as it is: for the condition `unchanged`. */
  readonly tag: Uint8Array
  readonly length: number
  /** Then it has no length and no value. */
  readonly isCollection: boolean
  /** A view; empty unless the look was for the value, too. */
  readonly value: Uint8Array
}

/** The tag of a key that does not exist. */
export const NO_TAG: Uint8Array = new Uint8Array(0)

/** The time of a look, also at a key that does not exist, in ms since 1970; null while the replica does not know it. */
export function timeOfLook({ value }: CommandResult): number | null {
  if (value.length < TIME_BYTES) throw malformed()
  return readU64(value, 0) || null
}

/** Null if there is no such key. The result is `u64 time, tag, value`; the tag begins with the deadline, 0 for none. */
export function readLook(result: CommandResult): Look | null {
  const nowMs = timeOfLook(result)
  const { outcome, value } = result
  if (outcome !== Outcome.done) return null
  const end = TIME_BYTES + TAG_BYTES
  if (value.length < end) throw malformed()
  const deadlineMs = readU64(value, TIME_BYTES) || null
  const remainingMs = deadlineMs === null || nowMs === null ? null : Math.max(deadlineMs - nowMs, 0)
  const length = readU32(value, end - 4)
  const isCollection = length === NO_STRING
  return {
    ...{ deadlineMs, remainingMs, tag: value.slice(TIME_BYTES, end) },
    ...{ length: isCollection ? 0 : length, isCollection, value: value.subarray(end) },
  }
}

/**
 * How long the key of a look will live: infinity if it does not expire, null if there is no such key. Throws a
 * `CommandError` with code `clock` if the replica did not know the time.
 */
export function remainingMs(result: CommandResult): number | null {
  const look = readLook(result)
  if (look === null) return null
  if (look.deadlineMs === null) return Number.POSITIVE_INFINITY
  if (look.remainingMs !== null) return look.remainingMs
  throw new CommandError(ErrorCode.clock, 'refused', 'the replica does not know the time')
}

/** Whether a script was taken back to be sent again, in another way. */
export function isHalted(outcome: Outcome): boolean {
  return outcome === Outcome.undeclared || outcome === Outcome.cramped || outcome === Outcome.unknownScript
}

/** Whether a command could not be done, for another reason than a condition. */
export function isFailure(outcome: Outcome): boolean {
  return outcome > Outcome.absent && outcome !== Outcome.unmet
}

/**
 * Why a command of the key-value store was not done; null if it was, and for conditions that were not met.
 *
 * @param where which part of the command is to blame, for people
 */
export function failureOf(outcome: Outcome, where = ''): CommandError | null {
  const [code, why] = FAILURES[outcome] ?? []
  return code === undefined ? null : new CommandError(code, 'refused', `${why}${where}`)
}

const FAILURES: { readonly [outcome in Outcome]?: readonly [code: ErrorCode, why: string] } = {
  [Outcome.notCounter]: [ErrorCode.notCounter, 'the value is no counter, or the sum is beyond ±(2^53-1)'],
  [Outcome.overflow]: [ErrorCode.notCounter, 'the sum is beyond 64 bits'],
  [Outcome.tooLarge]: [ErrorCode.tooLarge, 'the value, the results or the work of the transaction would be too large'],
  [Outcome.cramped]: [ErrorCode.tooLarge, 'the value or the results would be too large'],
  [Outcome.undeclared]: [ErrorCode.badCommand, 'the script touches a key that it does not declare'],
  [Outcome.invalid]: [ErrorCode.badCommand, 'the command cannot be applied'],
  [Outcome.unknownScript]: [ErrorCode.badCommand, 'the store does not keep the text of the script'],
  [Outcome.noTime]: [ErrorCode.clock, 'the replica does not know the time'],
  [Outcome.wrongType]: [ErrorCode.wrongType, 'the key has a collection, and no string'],
}

function malformed(): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, 'a result of the key-value machine is malformed')
}

export function writeFailedTransaction(outcome: Outcome, operation: number, result: ResultBuffer): void {
  result.u8(outcome)
  result.u8(operation & 0xff)
  result.u8(operation >>> 8)
}

/**
 * An operation in the bytes of its batch: the key is `bytes[keyStart, keyEnd)`, and the payload reaches from there to
 * `end`; commands.ts describes it.
 */
export interface Place {
  readonly bytes: Uint8Array
  readonly keyStart: number
  readonly keyEnd: number
  readonly end: number
}

/** The same with the entry that the key has; -1 for none. */
export interface Item extends Place {
  readonly entry: number
}

/** A result without anything else. Like the others here, returns its outcome. */
export function tell(outcome: Outcome, result: ResultBuffer): Outcome {
  result.u8(outcome)
  return outcome
}

export function tellText(text: string, result: ResultBuffer): Outcome {
  result.u8(Outcome.done)
  result.text(text)
  return Outcome.done
}

/** The value of an entry; `absent` for -1. */
export function tellValue(table: Table, entry: number, result: ResultBuffer): Outcome {
  if (entry < 0) return tell(Outcome.absent, result)
  if (table.records.isCollection(entry)) return tell(Outcome.wrongType, result)
  result.u8(Outcome.done)
  writeValue(table, entry, result)
  return Outcome.done
}

export function writeValue({ records }: Table, entry: number, result: ResultBuffer): void {
  result.bytes(records.bytes(entry), records.valueStart(entry), records.valueEnd(entry))
}
