import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { assertNames } from '../consensus/execution/arguments.ts'
import { writeU32, writeU64 } from '../consensus/execution/bytes.ts'
import {
  type Bytes,
  Code,
  EMPTY,
  item,
  keyBytesOf,
  OnlyIf,
  OnlyIfExpiry,
  putCommand,
  SEED_BYTES,
  TIME_BYTES,
  TTL_BYTES,
  type Ttl,
  valueBytes,
  writeTtl,
} from './commands.ts'
import { assertPrefix } from './queries.ts'

// Builders for the remaining Redis string and TTL commands, beyond put, get, delete and increment. They throw the same
// errors as the builders in commands.ts.

export type { Ttl }

export interface SetOptions {
  readonly onlyIf?: 'absent' | 'present'
  /** When the key expires; `keep` retains its current expiry time. By default the key does not expire. */
  readonly ttl?: Ttl | 'keep'
  /** Returns the previous value in the result: see `oldValue`. */
  readonly returnOld?: boolean
}

/** Sets a key. If `onlyIf` does not hold, nothing is changed and the outcome is `unmet`. */
export function setCommand(key: Bytes, value: Bytes, options: SetOptions = {}): Uint8Array {
  assertNames('a set', options, ['onlyIf', 'ttl', 'returnOld'])
  const { onlyIf, ttl, returnOld = false } = options
  if (onlyIf === undefined && ttl === undefined && !returnOld) return putCommand(key, value)
  const bytes = valueBytes(value)
  const payload = new Uint8Array(TTL_BYTES + 2 + bytes.length)
  writeTtl(payload, ttl === 'keep' ? null : (ttl ?? 'persist'))
  payload[TTL_BYTES] = codeOf(OnlyIf, onlyIf ?? 'always')
  payload[TTL_BYTES + 1] = returnOld ? 1 : 0
  payload.set(bytes, TTL_BYTES + 2)
  return item(Code.set, key, payload)
}

/**
 * Sets the TTL of a key; `persist` removes it. An expiry time in the past deletes the key immediately. The outcome is
 * `absent` if the key does not exist, and `unmet` if `onlyIf` does not hold or there was no TTL to remove.
 */
export function expireCommand(
  key: Bytes,
  ttl: Ttl | 'persist',
  onlyIf: keyof typeof OnlyIfExpiry = 'always',
): Uint8Array {
  const payload = new Uint8Array(TTL_BYTES + 1)
  writeTtl(payload, ttl)
  payload[TTL_BYTES] = codeOf(OnlyIfExpiry, onlyIf)
  return item(Code.expire, key, payload)
}

export function getAndExpireCommand(key: Bytes, ttl: Ttl | 'persist'): Uint8Array {
  const payload = new Uint8Array(TTL_BYTES)
  writeTtl(payload, ttl)
  return item(Code.getAndExpire, key, payload)
}

export function getAndDeleteCommand(key: Bytes): Uint8Array {
  return item(Code.getAndDelete, key, EMPTY)
}

/** Checks whether a key exists: the outcome is `done` or `absent`. */
export function existsCommand(key: Bytes): Uint8Array {
  return item(Code.exists, key, EMPTY)
}

/** Adds the decimal number `by`, for example `-1.5` or `2e3`. The result has up to 17 decimal places. */
export function incrementFloatCommand(key: Bytes, by: string): Uint8Array {
  return item(Code.addFloat, key, valueBytes(by))
}

/** Appends to a value. The result is the new length in ASCII, as for {@link setRangeCommand}. */
export function appendCommand(key: Bytes, bytes: Bytes): Uint8Array {
  return item(Code.append, key, valueBytes(bytes))
}

/** Overwrites part of a value, padding it with zeros up to `offset`. Empty `bytes` change nothing. */
export function setRangeCommand(key: Bytes, offset: number, bytes: Bytes): Uint8Array {
  const part = valueBytes(bytes)
  const payload = new Uint8Array(4 + part.length)
  writeU32(payload, 0, offsetOf(offset))
  payload.set(part, 4)
  return item(Code.setRange, key, payload)
}

/** Sets a bit. Bit 0 is the most significant bit of the first byte. The result is the old bit in ASCII. */
export function setBitCommand(key: Bytes, offset: number, bit: 0 | 1): Uint8Array {
  const payload = new Uint8Array(5)
  writeU32(payload, 0, offsetOf(offset))
  payload[4] = bit
  return item(Code.setBit, key, payload)
}

/** Moves the value and its TTL to another key. The outcome is `unmet` if `onlyIfAbsent` is set and `to` exists. */
export function renameCommand(from: Bytes, to: Bytes, onlyIfAbsent = false): Uint8Array {
  return item(Code.rename, from, flagAndKey(onlyIfAbsent, to))
}

/** Like {@link renameCommand}, but keeps `from`. */
export function copyCommand(from: Bytes, to: Bytes, replace = false): Uint8Array {
  return item(Code.copy, from, flagAndKey(!replace, to, TIME_BYTES + SEED_BYTES))
}

/**
 * Deletes all keys that start with `prefix`, except those that start with `except`. The command interferes with all
 * others. The result is the number of deleted keys in ASCII. If some keys would remain and the store has more than
 * 20,000, nothing is deleted and the outcome is `tooLarge`. The reserved keys, under `locks/` and `leaders/`, always
 * remain. An `except` of the single byte FF keeps the Redis databases other than 0, but not the keys that start with FF
 * 00 (databases.ts).
 */
export function clearCommand(range: { readonly prefix?: Bytes; readonly except?: Bytes } = {}): Uint8Array {
  assertNames('a clear', range, ['prefix', 'except'])
  assertPrefix(range)
  const { prefix = EMPTY, except = EMPTY } = range
  return item(Code.clear, prefix, except.length === 0 ? EMPTY : keyBytesOf(except))
}

/** Deletes a key if it still has this expiry time. Replicas propose this command to expire keys. */
export function deleteExpiredCommand(key: Bytes, expiresAt: number): Uint8Array {
  const payload = new Uint8Array(TIME_BYTES)
  writeU64(payload, 0, expiresAt)
  return item(Code.deleteExpired, key, payload)
}

/** Rejects unknown names, which would otherwise be encoded as `always`. */
function codeOf<Name extends string>(codes: { readonly [name in Name]: number }, name: Name): number {
  if (Object.hasOwn(codes, name)) return codes[name]
  throw new EpaxosError(
    ErrorCode.badCommand,
    `invalid onlyIf: must be one of ${Object.keys(codes).join(', ')}, got ${name}`,
  )
}

function offsetOf(offset: number): number {
  if (Number.isInteger(offset) && offset >= 0 && offset < 2 ** 32) return offset
  throw new EpaxosError(ErrorCode.badCommand, `invalid offset: must be an integer from 0 to 2³²−1, got ${offset}`)
}

function flagAndKey(flag: boolean, key: Bytes, at = 0): Uint8Array {
  const bytes = keyBytesOf(key)
  const payload = new Uint8Array(at + 1 + bytes.length)
  payload[at] = flag ? 1 : 0
  payload.set(bytes, at + 1)
  return payload
}
