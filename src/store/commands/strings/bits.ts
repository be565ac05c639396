import { traversed } from '../../base/scratch.ts'
import { ReplyError, SYNTAX } from '../handler/arguments.ts'
import type { CommandContext } from '../handler/command-context.ts'
import { replaceValue } from '../handler/counters.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads, writes } from '../handler/key-specs.ts'
import { checkLength, findString, padded, valueAt } from '../handler/values.ts'

/** The commands on single bits of strings. Bit 0 is the most significant bit of the first byte. */
export const BITS: Declarations = {
  setbit: {
    spec: [4, writes(1), 'write denyoom'],
    help: ['key offset value', 'Sets a bit of a string and returns its previous value.'],
    run: setBit,
  },
  getbit: {
    spec: [3, reads(1), 'readonly fast'],
    help: ['key offset', 'Returns one bit of a string.'],
    run: (context) => {
      const offset = offsetOf(context)
      context.out.integer(bitAt(valueAt(context, findString(context)), offset))
    },
  },
  bitcount: {
    spec: [-2, reads(1), 'readonly'],
    help: ['key [start end [BYTE | BIT]]', 'Counts the bits that are 1.'],
    run: bitCount,
  },
  bitpos: {
    spec: [-3, reads(1), 'readonly'],
    help: ['key bit [start [end [BYTE | BIT]]]', 'Returns the position of the first 0 or 1 bit.'],
    run: bitPos,
  },
}

/** The largest offset that Redis accepts, for strings of 512 MiB. */
const MAX_OFFSET = 2 ** 32 - 1

function offsetOf(context: CommandContext): number {
  return context.between(0, 0, MAX_OFFSET, 'ERR bit offset is not an integer or out of range')
}

function bitAt(value: Uint8Array, at: number): number {
  return ((value[at >>> 3] ?? 0) >>> (7 - (at & 7))) & 1
}

function setBit(context: CommandContext): void {
  const offset = offsetOf(context)
  const bit = context.between(1, 0, 1, 'ERR bit is not an integer or out of range')
  const at = offset >>> 3
  checkLength(at + 1)
  const key = findString(context)
  const present = valueAt(context, key)
  const old = bitAt(present, offset)
  context.out.integer(old)
  if (at < present.length && old === bit) return
  const value = padded(present, at + 1)
  if (old !== bit) value[at] = (value[at] as number) ^ (0x80 >>> (offset & 7))
  replaceValue(context.keyspace, key, value)
}

/** Parses `start end [BYTE | BIT]` from argument `at`; returns a function from a value to its range of bits. */
function rangeOf(context: CommandContext, at: number): (value: Uint8Array) => readonly [first: number, last: number] {
  const count = context.args.length
  const start = count > at ? context.number(at) : 0
  const end = count > at + 1 ? context.number(at + 1) : -1
  const unit = count > at + 2 ? context.word(at + 2) : 'BYTE'
  if (count > at + 3 || (unit !== 'BYTE' && unit !== 'BIT')) throw new ReplyError(SYNTAX)
  return (value) => {
    const length = unit === 'BIT' ? 8 * value.length : value.length
    if (start < 0 && end < 0 && start > end) return [0, -1]
    const first = Math.max(0, start < 0 ? length + start : start)
    const last = Math.min(length - 1, Math.max(0, end < 0 ? length + end : end))
    const bits = unit === 'BIT' ? ([first, last] as const) : ([8 * first, 8 * last + 7] as const)
    traversed(value.subarray(bits[0] / 8, bits[1] / 8 + 1))
    return bits
  }
}

/** The number of 1 bits in each byte value. */
const ONES = Uint8Array.from({ length: 256 }, (_, byte) => byte.toString(2).replaceAll('0', '').length)

function bitCount(context: CommandContext): void {
  if (context.args.length === 1) throw new ReplyError(SYNTAX)
  const range = rangeOf(context, 0)
  const value = valueAt(context, findString(context))
  const [first, last] = range(value)
  let count = 0
  for (let at = first; at <= last; ) {
    if ((at & 7) === 0 && at + 7 <= last) {
      count += ONES[value[at >>> 3] as number] as number
      at += 8
    } else count += bitAt(value, at++)
  }
  context.out.integer(count)
}

function bitPos(context: CommandContext): void {
  const { args, out } = context
  const bit = context.between(0, 0, 1, 'ERR The bit argument must be 1 or 0.')
  const range = rangeOf(context, 1)
  const key = findString(context)
  if (key.entry < 0) return out.integer(bit === 1 ? -1 : 0)
  const value = valueAt(context, key)
  const [first, last] = range(value)
  const skipped = bit === 1 ? 0 : 0xff
  let at = first
  while (at <= last && bitAt(value, at) !== bit) {
    at += (at & 7) === 0 && value[at >>> 3] === skipped && at + 7 <= last ? 8 : 1
  }
  if (at <= last) out.integer(at)
  // Without an explicit end, the value counts as padded with zeros.
  else out.integer(bit === 0 && args.length < 3 && first <= last ? 8 * value.length : -1)
}
