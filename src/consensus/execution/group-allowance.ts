/**
 * The encoding of the allowance of a group (groups.ts). The replica that accepts a group appends it, so clients need
 * not know of it. It consists of the flags in the header, and of four u32 after the commands: work in µs, memory,
 * reply and growth.
 */
import { type GroupAllowance, NO_LIMITS } from './allowance.ts'
import { readU16, readU32, writeU16, writeU32 } from './bytes.ts'

export const GROUP_FLAGS_AT = 6

export const ALLOWANCE_BYTES = 16

/** Apart from `allowance`, each flag stands for a field of `GroupAllowance`. */
const Flag = { allowance: 1, replyIsFinal: 2, growthIsFinal: 4, overtakes: 8 } as const
const ALL_FLAGS = 15

const NO_LIMIT = 0xffff_ffff

/** Whether these are the flags of a group with an allowance. A group without one has none. */
export function areAllowanceFlags(flags: number): boolean {
  return (flags & Flag.allowance) !== 0 && flags <= ALL_FLAGS
}

/**
 * Appends an allowance to the client's group `bytes[start, end)`, in place. There must be room for
 * {@link ALLOWANCE_BYTES} after it.
 */
export function appendAllowance(bytes: Uint8Array, start: number, end: number, allowance: GroupAllowance): void {
  const { work, memory, reply, growth, isReplyFinal, isGrowthFinal, overtakes } = allowance
  const finals = (isReplyFinal ? Flag.replyIsFinal : 0) | (isGrowthFinal ? Flag.growthIsFinal : 0)
  writeU32(bytes, start, end - start + ALLOWANCE_BYTES)
  writeU16(bytes, start + GROUP_FLAGS_AT, Flag.allowance | finals | (overtakes ? Flag.overtakes : 0))
  writeU32(bytes, end, Math.min(Math.ceil(work / 1000), NO_LIMIT))
  writeU32(bytes, end + 4, Math.min(memory, NO_LIMIT))
  writeU32(bytes, end + 8, Math.min(reply, NO_LIMIT))
  writeU32(bytes, end + 12, Math.min(growth, NO_LIMIT))
}

function readLimit(bytes: Uint8Array, at: number): number {
  const limit = readU32(bytes, at)
  return limit === NO_LIMIT ? Number.POSITIVE_INFINITY : limit
}

/** Returns a validated group as its client sent it, apart from stamps: a copy without its allowance, if it has one. */
export function withoutAllowance(group: Uint8Array): Uint8Array {
  if (readU16(group, GROUP_FLAGS_AT) === 0) return group
  const copy = new Uint8Array(group.subarray(0, group.length - ALLOWANCE_BYTES))
  writeU32(copy, 0, copy.length)
  writeU16(copy, GROUP_FLAGS_AT, 0)
  return copy
}

/** An allowance that is reused for one group after another. */
export class ReusedAllowance implements GroupAllowance {
  work = NO_LIMITS.work
  memory = NO_LIMITS.memory
  reply = NO_LIMITS.reply
  growth = NO_LIMITS.growth
  isReplyFinal = false
  isGrowthFinal = false
  overtakes = false

  /** Decodes the allowance of the group that has these flags and ends at `end`. */
  read(bytes: Uint8Array, end: number, flags: number): this {
    const at = end - ALLOWANCE_BYTES
    this.work = 1000 * readLimit(bytes, at)
    this.memory = readLimit(bytes, at + 4)
    this.reply = readLimit(bytes, at + 8)
    this.growth = readLimit(bytes, at + 12)
    this.isReplyFinal = (flags & Flag.replyIsFinal) !== 0
    this.isGrowthFinal = (flags & Flag.growthIsFinal) !== 0
    this.overtakes = (flags & Flag.overtakes) !== 0
    return this
  }
}
