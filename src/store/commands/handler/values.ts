import type { ResultBuffer } from '../../../consensus/execution/result-buffer.ts'
import { copyBytes } from '../../../core/base/bytes.ts'
import { meter } from '../../base/meter.ts'
import { allocateBytes } from '../../base/scratch.ts'
import { type FoundKey, ResultOutcome, writeOutcome } from '../../encoding/command-results.ts'
import { EMPTY, MAX_VALUE_BYTES } from '../../encoding/commands.ts'
import type { Keyspace } from '../../keyspace/keyspace.ts'
import { ReplyError } from './arguments.ts'
import { type CommandContext, WRONG_TYPE } from './command-context.ts'

// The opcodes and the handlers of strings, bits and keys read string values through these functions.

/** Looks up one of the keys of a command, whatever it holds. */
export function findKey({ keyspace, keys }: CommandContext, index = 0): FoundKey {
  const bytes = keys[index] as Uint8Array
  return { bytes, keyStart: 0, keyEnd: bytes.length, entry: keyspace.find(bytes, 0, bytes.length) }
}

/** Looks up the first key of a command. Throws a {@link ReplyError} if it holds a collection. */
export function findString(context: CommandContext): FoundKey {
  const key = findKey(context)
  if (key.entry >= 0 && context.keyspace.records.isCollection(key.entry)) throw new ReplyError(WRONG_TYPE)
  return key
}

/** A view of the string at a key, valid until the next change; empty if the key does not exist. */
export function valueAt({ keyspace: { records } }: CommandContext, { entry }: FoundKey): Uint8Array {
  return entry < 0 ? EMPTY : records.bytes(entry).subarray(records.valueStart(entry), records.valueEnd(entry))
}

/** Replies with the string at a key; with null if the key does not exist or holds a collection. */
export function replyWithValue({ keyspace: { records }, out }: CommandContext, { entry }: FoundKey): void {
  if (entry < 0 || records.isCollection(entry)) out.nothing()
  else out.bytes(records.bytes(entry), records.valueStart(entry), records.valueEnd(entry))
}

/** Throws a {@link ReplyError} if a string cannot have this length. */
export function checkLength(length: number): void {
  if (length > MAX_VALUE_BYTES)
    throw new ReplyError(`ERR string exceeds maximum allowed size (${MAX_VALUE_BYTES} bytes)`)
}

/**
 * Returns a copy of a value, padded with zeros to at least `length` bytes, which is to replace the value. Throws like
 * {@link checkLength}.
 */
export function padded(value: Uint8Array, length: number): Uint8Array {
  checkLength(length)
  meter.willGrow(length - value.length)
  const copy = allocateBytes(Math.max(value.length, length))
  copyBytes(value, 0, value.length, copy, 0)
  return copy
}

/** Writes the value of an entry as the result, or `absent` if the entry is -1. */
export function writeValueResult(keyspace: Keyspace, entry: number, result: ResultBuffer): ResultOutcome {
  if (entry < 0) return writeOutcome(ResultOutcome.absent, result)
  if (keyspace.records.isCollection(entry)) return writeOutcome(ResultOutcome.wrongType, result)
  result.u8(ResultOutcome.done)
  writeValue(keyspace, entry, result)
  return ResultOutcome.done
}

export function writeValue({ records }: Keyspace, entry: number, result: ResultBuffer): void {
  const start = records.valueStart(entry)
  const length = records.valueLength(entry)
  meter.visit(length)
  result.bytes(records.bytes(entry), start, start + length)
}
