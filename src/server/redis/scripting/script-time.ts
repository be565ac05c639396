// From format 17 on, the result of a script that has called `TIME` starts with `u8 TIME_MARK, u64 µs since 1970`.

import { readU64, writeU64 } from '../../../core/base/bytes.ts'
import type { ConnectionTime } from '../state/connection-time.ts'

/** No reply starts with this byte, and no message (script-messages.ts). */
const TIME_MARK = 0x54
const TIME_PREFIX_BYTES = 9

export function withTime(us: number, result: Uint8Array): Uint8Array {
  const timed = new Uint8Array(TIME_PREFIX_BYTES + result.length)
  timed[0] = TIME_MARK
  writeU64(timed, 1, us)
  timed.set(result, TIME_PREFIX_BYTES)
  return timed
}

/** Returns the result without its time, if it has one, which it notes for the connection. */
export function takeTime(result: Uint8Array, time: ConnectionTime): Uint8Array {
  if (result[0] !== TIME_MARK) return result
  time.scriptUs = readU64(result, 1)
  return result.subarray(TIME_PREFIX_BYTES)
}
