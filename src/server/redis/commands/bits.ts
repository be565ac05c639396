import { ResultOutcome } from '../../../store/command-results.ts'
import { getCommand, MAX_VALUE_BYTES } from '../../../store/commands.ts'
import { setBitCommand } from '../../../store/string-commands.ts'
import type { CommandGroup, RedisCall } from '../call.ts'
import { type Plan, RedisError, reading, SYNTAX, writing } from '../plan.ts'
import { row } from '../table.ts'
import { writeNumber } from './numbers.ts'

export const BITS: CommandGroup = {
  name: 'bitmap',
  commands: [
    row(
      ['setbit', 4, 'write denyoom', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key offset value', 'Sets a bit of a string and returns its previous value.'],
      setBit,
    ),
    row(
      ['getbit', 3, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key offset', 'Returns one bit of a string.'],
      getBit,
    ),
    row(
      ['bitcount', -2, 'readonly', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key [start end [BYTE | BIT]]', 'Counts the bits that are 1.'],
      bitCount,
    ),
    row(
      ['bitpos', -3, 'readonly', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key bit [start [end [BYTE | BIT]]]', 'Returns the position of the first 0 or 1 bit.'],
      bitPos,
    ),
  ],
}

const NO_OFFSET = 'ERR bit offset is not an integer or out of range'

/** The largest offset that Redis accepts, for strings of 512 MiB. */
const MAX_OFFSET = 2 ** 32 - 1

function setBit(call: RedisCall): Plan {
  const offset = call.number(2, 0, MAX_OFFSET, NO_OFFSET)
  const bit = call.number(3, 0, 1, 'ERR bit is not an integer or out of range') as 0 | 1
  if (offset >= 8 * MAX_VALUE_BYTES) {
    throw new RedisError(`ERR string exceeds maximum allowed size (${MAX_VALUE_BYTES} bytes)`)
  }
  return writing([setBitCommand(call.key(1), offset, bit)], writeNumber)
}

function bitAt(value: Uint8Array, at: number): number {
  return ((value[at >>> 3] ?? 0) >>> (7 - (at & 7))) & 1
}

function getBit(call: RedisCall): Plan {
  const offset = call.number(2, 0, MAX_OFFSET, NO_OFFSET)
  return reading([getCommand(call.key(1))], MAX_VALUE_BYTES, (out, [result]) => {
    out.integer(
      result?.outcome === ResultOutcome.done && offset < 8 * result.value.length ? bitAt(result.value, offset) : 0,
    )
  })
}

/** Parses `start end [BYTE | BIT]` from argument `at`; returns a function from a value's length to its bit range. */
function rangeOf(call: RedisCall, at: number): (bytes: number) => readonly [first: number, last: number] {
  const start = call.count > at ? Number(call.integer(at)) : 0
  const end = call.count > at + 1 ? Number(call.integer(at + 1)) : -1
  const unit = call.count > at + 2 ? call.word(at + 2) : 'BYTE'
  if (call.count > at + 3 || (unit !== 'BYTE' && unit !== 'BIT')) throw new RedisError(SYNTAX)
  return (bytes) => {
    const length = unit === 'BIT' ? 8 * bytes : bytes
    if (start < 0 && end < 0 && start > end) return [0, -1]
    const first = Math.max(0, start < 0 ? length + start : start)
    const last = Math.min(length - 1, Math.max(0, end < 0 ? length + end : end))
    return unit === 'BIT' ? [first, last] : [8 * first, 8 * last + 7]
  }
}

/** The number of 1 bits in each byte value. */
const ONES = Uint8Array.from({ length: 256 }, (_, byte) => byte.toString(2).replaceAll('0', '').length)

function bitCount(call: RedisCall): Plan {
  if (call.count === 3) throw new RedisError(SYNTAX)
  const range = rangeOf(call, 2)
  return reading([getCommand(call.key(1))], MAX_VALUE_BYTES, (out, [result]) => {
    const value = result?.outcome === ResultOutcome.done ? result.value : new Uint8Array(0)
    const [first, last] = range(value.length)
    let count = 0
    for (let at = first; at <= last; ) {
      if ((at & 7) === 0 && at + 7 <= last) {
        count += ONES[value[at >>> 3] as number] as number
        at += 8
      } else count += bitAt(value, at++)
    }
    out.integer(count)
  })
}

function bitPos(call: RedisCall): Plan {
  const bit = call.number(2, 0, 1, 'ERR The bit argument must be 1 or 0.')
  const range = rangeOf(call, 3)
  const hasEnd = call.count > 4
  return reading([getCommand(call.key(1))], MAX_VALUE_BYTES, (out, [result]) => {
    if (result?.outcome !== ResultOutcome.done) return out.integer(bit === 1 ? -1 : 0)
    const { value } = result
    const [first, last] = range(value.length)
    const skipped = bit === 1 ? 0 : 0xff
    let at = first
    while (at <= last && bitAt(value, at) !== bit) {
      at += (at & 7) === 0 && value[at >>> 3] === skipped && at + 7 <= last ? 8 : 1
    }
    if (at <= last) out.integer(at)
    // Without an explicit end, the value counts as padded with zeros.
    else out.integer(bit === 0 && !hasEnd && first <= last ? 8 * value.length : -1)
  })
}
