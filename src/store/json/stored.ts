import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { meter } from '../base/meter.ts'
import { MAX_VALUE_BYTES } from '../encoding/commands.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { isString, stringLength, stringOf } from '../keyspace/paged-string.ts'
import { quoted } from './text.ts'

/** The cost of parsing or serializing one byte of JSON, in ns. */
const JSON_WORK = 16

/** The string at a key; undefined if the key does not exist. Throws `wrong_type` or `too_large`. */
export function storedValue(keys: Keyspace, key: Uint8Array): Uint8Array | undefined {
  const keyspace = keys.keyspaceFor(key)
  const { records } = keyspace
  const entry = keyspace.find(key, 0, key.length)
  if (entry < 0) return undefined
  if (!isString(records, entry)) {
    throw new EpaxosError(ErrorCode.wrongType, `the key ${quoted(key)} holds a collection, not a JSON value`)
  }
  const length = stringLength(records, entry)
  if (length > MAX_VALUE_BYTES) {
    const why = `the value of ${quoted(key)} has ${length} bytes, the limit is ${MAX_VALUE_BYTES}`
    throw new EpaxosError(ErrorCode.tooLarge, why)
  }
  charge(length)
  return stringOf(keyspace, entry).subarray()
}

/** Replaces the value of a key, which keeps its TTL; null deletes the key. */
export function store(keyspace: Keyspace, key: Uint8Array, value: Uint8Array | null): void {
  if (value === null) keyspace.remove(key, 0, key.length)
  else {
    charge(value.length)
    const expiresAt = keyspace.records.expiresAt(keyspace.find(key, 0, key.length))
    keyspace.put(key, 0, key.length, value, 0, value.length, expiresAt)
  }
}

/** Charges for holding this many bytes of JSON text, and for converting them from or to values. */
export function charge(bytes: number): void {
  meter.reserve(bytes)
  meter.spend(JSON_WORK * bytes)
}
