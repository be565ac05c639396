import { fromLatin1, latin1, readU16, readU64 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { counterOf } from '../commands/handler/counters.ts'
import { itemsOf } from '../commands/operations.ts'
import { Code, ITEM_HEADER_BYTES } from '../encoding/commands.ts'
import { RESERVED_PREFIXES, reservedPrefixOf } from '../encoding/reserved-keys.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'

/** More tokens than one lock can issue after a backup: 1,000 a second for 30 years. */
const TOKEN_GAP = 10 ** 12

/** Tokens that follow the time rise by this much per ms, which is faster than a lock can change hands. */
const TOKENS_PER_MS = 100

/** As for `epaxos raise-tokens`, 15 digits keep the tokens below 2⁵³. */
export const MAX_TOKEN_FLOOR = 10 ** 15 - 1

/**
 * Stores the token floor of a restored state, and returns it. The default depends only on the state, so all members get
 * the same. Throws an `EpaxosError` with code `configuration` if the floor is out of range, or if the default is not
 * below the tokens of the time `nowMs`: then a second restore would repeat the tokens of the first.
 */
export function raiseTokenFloor(keyspace: Keyspace, given: number | undefined, nowMs: number): number {
  const reserved = keyspace.reserved as Keyspace
  const { records } = reserved
  let highest = 0
  for (const entry of reserved.entries()) {
    const key = latin1(records.bytes(entry), records.keyStart(entry), records.valueStart(entry))
    if (key.endsWith('/token') || RESERVED_PREFIXES.some((prefix) => prefix === key))
      highest = Math.max(highest, counterOf(reserved, entry) || 0)
  }
  const floor = given === undefined ? highest + (highest < TOKEN_GAP ? TOKEN_GAP : 0) : given
  if (given === undefined && floor >= TOKENS_PER_MS * nowMs) {
    const remedy = 'correct the clock, or choose a --token-floor above all tokens that were ever issued'
    const why = `the fencing tokens of the backup (${highest}) are ahead of the time: ${remedy}`
    throw new EpaxosError(ErrorCode.configuration, why)
  }
  if (!Number.isInteger(floor) || floor < highest || floor > MAX_TOKEN_FLOOR) {
    const rule = `0, or an integer of at most 15 digits from ${highest}, the highest token of the backup`
    throw new EpaxosError(ErrorCode.configuration, `invalid token floor: must be ${rule}, got ${floor}`)
  }
  const value = fromLatin1(`${floor}`)
  for (const key of RESERVED_PREFIXES) reserved.put(fromLatin1(key), 0, key.length, value, 0, value.length)
  return floor
}

/** The lower of the floors of locks and of elections; 0 for none. */
export function tokenFloorOf(keyspace: Keyspace): number {
  const reserved = keyspace.reserved as Keyspace
  const floors = RESERVED_PREFIXES.map((key) => counterOf(reserved, reserved.find(fromLatin1(key), 0, key.length)) || 0)
  return Math.min(...floors)
}

/**
 * All clusters that are restored from one backup have the same floor. So if the floor is as high as a restore sets it,
 * a lock that has no token above it starts from the time at which it is taken.
 *
 * @param at the start of an increment in the transaction `bytes[start, end)`, which is about to be applied
 */
export function startTokenAtTime(keyspace: Keyspace, bytes: Uint8Array, at: number, start: number, end: number): void {
  const keyStart = at + ITEM_HEADER_BYTES
  const keyEnd = keyStart + readU16(bytes, at + 2)
  const prefix = reservedPrefixOf(bytes, keyStart, keyEnd)
  if (prefix === null || !keyspace.format.timesTokens) return
  const reserved = keyspace.keyspaceFor(bytes, keyStart, keyEnd)
  const floor = counterOf(reserved, reserved.find(prefix, 0, prefix.length))
  if (!(floor >= TOKEN_GAP && counterOf(reserved, reserved.find(bytes, keyStart, keyEnd)) <= floor)) return
  // The key of the holder has a TTL, so its item is stamped.
  const holder = [...itemsOf(bytes, start, end)].find(({ code }) => code === Code.set)
  const token = holder === undefined ? 0 : TOKENS_PER_MS * readU64(bytes, holder.keyEnd)
  if (token <= floor) return
  const value = fromLatin1(`${token}`)
  reserved.put(bytes, keyStart, keyEnd, value, 0, value.length)
}
