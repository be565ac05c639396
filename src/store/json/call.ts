import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { readU16, readU32, writeU16, writeU64 } from '../../core/base/bytes.ts'
import { CallError, CommandError, EpaxosError, ErrorCode, isOutOfMemory } from '../../core/base/errors.ts'
import type { Call } from '../encoding/calls.ts'
import { jsonText } from './text.ts'

// The encoding of the calls of JSON commands, for replicas and clients.
//
// A command is: u8 0, which starts no other command of the store and no query; the stamp; and `[name, arguments]` as
// JSON text. A replica that repeats a view adds a third element, the keys that it names (view-expiries.ts). The replica
// fills in the stamp: u48 time in ms since 1970 (0 if it does not know the agreed time), and u16 seed (0 below format
// 17), so that the calls of one ms draw different random members.
//
// A successful result is u8 0 (255 for a read-only command), followed by the returned value as JSON text (empty for
// undefined). A failed result is the index of an error code, followed by the error message and by the `code` of
// the thrown error. Both are padded with zeros.

const TIME_AT = 1
const SEED_AT = 7
export const TEXT_AT = 9

const DONE = 0
const READ = 255

/** The error codes of failed functions. Results store the index, so never reorder them. */
const CODES = [null, ErrorCode.commandFailed, ErrorCode.tooLarge, ErrorCode.clock, ErrorCode.wrongType] as const

/**
 * Messages and codes of errors may differ between Node versions, and replicas compare the length and the first bytes of
 * results (`contentOf` in execution/session.ts). So a failed result has a fixed size, and both follow those bytes.
 */
const FAILURE_BYTES = 576
const MESSAGE_AT = 16
const CODE_AT = 512

/** The codes of thrown errors that reach the caller. */
const THROWN_CODE = /^[ -~]{1,64}$/

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Builds a call. Throws an `EpaxosError` with code `bad_command` if the arguments cannot be represented as JSON. */
export function jsonCall<Result>(name: string | null, args: readonly unknown[]): Call<Result> {
  const given = jsonText(givenArguments(args), `${name ?? 'timer'}: arguments`)
  return {
    command: commandOf(`[${JSON.stringify(name)},${given}]`),
    parse: (result) => parseResult<Result>(result, name ?? ''),
  }
}

/** Builds a stamped call from parsed arguments. */
export function encodeCall({ name, args, named }: SentCall, stamp: Stamp): Uint8Array {
  const command = commandOf(JSON.stringify([name, args, named]))
  writeStamp(command, 0, stamp)
  return command
}

function commandOf(json: string): Uint8Array {
  const text = encoder.encode(json)
  const command = new Uint8Array(TEXT_AT + text.length)
  command.set(text, TEXT_AT)
  return command
}

/** Trailing undefined arguments count as omitted. */
export function givenArguments(args: readonly unknown[]): readonly unknown[] {
  return args.slice(0, args.findLastIndex((arg) => arg !== undefined) + 1)
}

export interface SentCall {
  readonly name: string
  readonly args: unknown[]
  /** The undeclared keys that a repeated view names, with one character per byte. It is not validated. */
  readonly named?: unknown
}

/** Parses the call `bytes[start, end)`; null if it is malformed. */
export function readCall(bytes: Uint8Array, start: number, end: number): SentCall | null {
  const [name, args, named] = readArray(bytes, start, end)
  return typeof name === 'string' && Array.isArray(args) ? { name, args, named } : null
}

/** Parses the text of a call; empty if it is no array. */
export function readArray(bytes: Uint8Array, start: number, end: number): readonly unknown[] {
  try {
    const parsed: unknown = JSON.parse(strictDecoder.decode(bytes.subarray(start + TEXT_AT, end)))
    if (Array.isArray(parsed)) return parsed
  } catch (error) {
    if (isOutOfMemory(error)) throw error
  }
  return []
}

/** What a replica writes into a call. */
export interface Stamp {
  /** In ms since 1970; 0 if the replica did not know the agreed time. */
  readonly stampMs: number
  /** Only its low 16 bits are kept. */
  readonly seed: number
}

export function stampOf(bytes: Uint8Array, start: number): Stamp {
  const stampMs = readU32(bytes, start + TIME_AT) + 2 ** 32 * readU16(bytes, start + TIME_AT + 4)
  return { stampMs, seed: readU16(bytes, start + SEED_AT) }
}

export function writeStamp(bytes: Uint8Array, start: number, { stampMs, seed }: Stamp): void {
  writeU64(bytes, start + TIME_AT, stampMs)
  writeU16(bytes, start + SEED_AT, seed)
}

/** @param text the returned value as JSON; empty for undefined */
export function writeSuccess(text: Uint8Array, reads: boolean, result: ResultBuffer): void {
  result.u8(reads ? READ : DONE)
  result.bytes(text)
}

/** @param cause the value that a function threw */
export function writeFailure(cause: unknown, result: ResultBuffer): void {
  const bytes = new Uint8Array(FAILURE_BYTES)
  const index = cause instanceof EpaxosError ? CODES.indexOf(cause.code as (typeof CODES)[number]) : 0
  bytes[0] = Math.max(1, index)
  encoder.encodeInto(messageOf(cause), bytes.subarray(MESSAGE_AT, CODE_AT))
  encoder.encodeInto(codeOf(cause), bytes.subarray(CODE_AT))
  result.bytes(bytes)
}

/** The `code` of a thrown value; empty if it has none that can be kept. */
function codeOf(cause: unknown): string {
  try {
    const { code } = cause as { readonly code?: unknown }
    // The checks of what a function returns throw `bad_command`, although the call itself was valid.
    if (cause instanceof EpaxosError && code === ErrorCode.badCommand) return ''
    return typeof code === 'string' && THROWN_CODE.test(code) ? code : ''
  } catch {
    return ''
  }
}

/**
 * Includes the error name, since a `TypeError`, for example, usually means a bug. Errors may come from another realm.
 */
function messageOf(cause: unknown): string {
  try {
    const { name, message } = cause as Partial<Error>
    if (typeof message !== 'string') return String(cause)
    return name === 'Error' || cause instanceof EpaxosError ? message : `${name}: ${message}`
  } catch {
    return 'the function threw a value that cannot be converted to a string'
  }
}

/** Whether the result belongs to a read-only command. If so, the next call of that command can bypass the log. */
export function isReadResult(result: Uint8Array): boolean {
  return result[0] === READ
}

/** Parses a result. Throws a `CommandError` if the function failed. */
function parseResult<Result>(result: Uint8Array, command: string): Result {
  const code = CODES[result[0] as number] ?? null
  if (code === null) return (result.length === 1 ? undefined : JSON.parse(decoder.decode(result.subarray(1)))) as Result
  const why = unpadded(result.subarray(MESSAGE_AT, CODE_AT))
  if (code !== ErrorCode.commandFailed) throw Object.assign(new CommandError(code, 'refused', why), { command })
  throw Object.assign(new CallError(unpadded(result.subarray(CODE_AT)) || code, why), { command })
}

function unpadded(text: Uint8Array): string {
  const end = text.indexOf(0)
  return decoder.decode(end < 0 ? text : text.subarray(0, end))
}
