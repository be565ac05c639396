/**
 * No replica knows the cost of a read in advance. So while time or memory is short, a read first gets a trial, in which
 * only a small one succeeds. The large ones then take turns, and the small ones do not wait for all of them.
 *
 * A read that fails its trial halts its group, which is resent. No other replica knows of that halt, so it needs a
 * group outside a stream, with no write after the read. Any other read that fails a trial has no result.
 */
import type { Allowance } from './allowance.ts'

/** The work of a trial in ns, and its memory, for a result of an unknown size. */
const TRIAL_WORK = 500_000
const TRIAL_MEMORY_BYTES = 1 << 20

/** The work and the memory for each byte of a result whose size is known. */
const COST_PER_BYTE = 4

/** The cost of reads, in ns or in bytes of results, after which the next ones get a trial. */
const READ_SHARE = 32 << 20

/** Beyond this cost, even a read that cannot be resent gets a trial. */
const MAX_INSTANCE_READ_WORK = 2 ** 31

/** What trials need of `MemoryBudget`. */
export interface ReplyRoom {
  readonly hasReplyRoom: boolean
  readonly smallBytes: number
}

/** Returns the allowance of a trial whose result may have `smallBytes`, or `knownBytes` if that is more. */
export function trialOf(max: Allowance, smallBytes: number, knownBytes = 0): Allowance {
  return {
    work: Math.min(max.work, TRIAL_WORK + COST_PER_BYTE * knownBytes),
    memory: Math.min(max.memory, TRIAL_MEMORY_BYTES + COST_PER_BYTE * knownBytes),
    reply: Math.min(max.reply, Math.max(smallBytes, knownBytes)),
    growth: max.growth,
  }
}

/** Tracks the reads of one instance. Only the responding replica executes them, so nothing here is replicated. */
export class InstanceReads {
  /** The cost of the reads so far. */
  work = 0
  room: ReplyRoom = { hasReplyRoom: true, smallBytes: 64 << 10 }

  /** Whether a read that can be resent gets a trial. */
  get isShort(): boolean {
    return this.work > READ_SHARE || !this.room.hasReplyRoom
  }

  /** Whether every read gets a trial. */
  get isSpent(): boolean {
    return this.work > MAX_INSTANCE_READ_WORK
  }

  /** @param knownBytes the size of the result, if all replicas have measured it */
  trialOf(max: Allowance, knownBytes: number, isRepeatable: boolean): Allowance {
    const { hasReplyRoom, smallBytes } = this.room
    return trialOf(max, smallBytes, hasReplyRoom || !isRepeatable ? knownBytes : 0)
  }
}
