import { fromLatin1, latin1 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { counterOf } from '../commands/handler/counters.ts'
import { RESERVED_PREFIXES } from '../encoding/reserved-keys.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'

/** More tokens than one lock can issue after a backup: 1,000 a second for 30 years. */
const TOKEN_GAP = 10 ** 12

/** As for `epaxos raise-tokens`, 15 digits keep the tokens below 2⁵³. */
const MAX_TOKEN_FLOOR = 10 ** 15 - 1

/**
 * Stores the token floor of a restored state, and returns it. The default depends only on the state, so all members get
 * the same. Throws an `EpaxosError` with code `configuration` if the floor is out of range.
 */
export function raiseTokenFloor(reserved: Keyspace, given: number | undefined): number {
  const { records } = reserved
  let highest = 0
  for (const entry of reserved.entries()) {
    const key = latin1(records.bytes(entry), records.keyStart(entry), records.valueStart(entry))
    if (key.endsWith('/token') || RESERVED_PREFIXES.some((prefix) => prefix === key))
      highest = Math.max(highest, counterOf(reserved, entry) || 0)
  }
  const floor = given === undefined ? highest + TOKEN_GAP : given
  if (!Number.isInteger(floor) || floor < highest || floor > MAX_TOKEN_FLOOR) {
    const rule = `0, or an integer of at most 15 digits from ${highest}, the highest token of the backup`
    throw new EpaxosError(ErrorCode.configuration, `invalid token floor: must be ${rule}, got ${floor}`)
  }
  const value = fromLatin1(`${floor}`)
  for (const key of RESERVED_PREFIXES) reserved.put(fromLatin1(key), 0, key.length, value, 0, value.length)
  return floor
}
