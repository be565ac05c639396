import { assertNames } from '../../consensus/execution/arguments.ts'
import { writeU64 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import {
  type Bytes,
  Code,
  item,
  OnlyIf,
  OnlyIfExpiry,
  putCommand,
  TIME_BYTES,
  TTL_BYTES,
  type Ttl,
  valueBytes,
  writeTtl,
} from './commands.ts'

// Builders for the opcodes with TTLs. They throw the same errors as the builders in commands.ts.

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

/** Deletes a key that is due at this time; below format 17, only if it expires exactly then. Replicas propose this. */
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
