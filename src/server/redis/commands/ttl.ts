import type { Ttl } from '../../../store/string-commands.ts'
import type { RedisCall } from '../call.ts'
import { RedisError } from '../plan.ts'

const MAX_INT64 = 2n ** 63n - 1n

/** The options that set a TTL or an expiry time, with their units in ms. */
const UNITS = { EX: 1000n, PX: 1n, EXAT: 1000n, PXAT: 1n } as const

export function isTtlOption(option: string): option is keyof typeof UNITS {
  return option in UNITS
}

/** Parses the argument of such an option, which must be positive. */
export function parseTtl(call: RedisCall, option: keyof typeof UNITS, at: number): Ttl {
  const value = BigInt(call.integer(at))
  if (value <= 0n) throw invalid(call)
  return checkedTtl(call, value * UNITS[option], option.endsWith('AT'))
}

/**
 * Checks the range as Redis does: an expiry time has 63 bits.
 * @param isTime `ms` is a Unix time, not a duration
 */
export function checkedTtl(call: RedisCall, ms: bigint, isTime: boolean): Ttl {
  const atMs = isTime ? ms : ms + BigInt(call.nowMs)
  if (atMs > MAX_INT64 || ms < -MAX_INT64) throw invalid(call)
  return isTime ? { atMs: Number(ms) } : { inMs: Number(ms) }
}

function invalid(call: RedisCall): RedisError {
  return new RedisError(`ERR invalid expire time in '${call.word(0).toLowerCase()}' command`)
}
