import type { Lifetime } from '../../../store/string-commands.ts'
import type { Call } from '../call.ts'
import { Refusal } from '../plan.ts'

const MOST = 2n ** 63n - 1n

/** The options that give a key its deadline: in how many seconds or ms, or when. */
const UNITS = { EX: 1000n, PX: 1n, EXAT: 1000n, PXAT: 1n } as const

export function isLifetime(option: string): option is keyof typeof UNITS {
  return option in UNITS
}

/** The argument behind such an option, above 0. */
export function lifetimeOf(call: Call, option: keyof typeof UNITS, at: number): Lifetime {
  const value = call.integer(at)
  if (value <= 0n) throw invalid(call)
  return lifetime(call, value * UNITS[option], option.endsWith('AT'))
}

/**
 * Checks the range as Redis does: a deadline has 63 bits.
 * @param isTime ms since 1970, not from now on
 */
export function lifetime(call: Call, ms: bigint, isTime: boolean): Lifetime {
  const atMs = isTime ? ms : ms + BigInt(call.nowMs)
  if (atMs > MOST || ms < -MOST) throw invalid(call)
  return isTime ? { atMs: Number(ms) } : { inMs: Number(ms) }
}

function invalid(call: Call): Refusal {
  return new Refusal(`ERR invalid expire time in '${call.word(0).toLowerCase()}' command`)
}
