/**
 * The allowance of a group (groups.ts): its encoding, and the account of what the group has used. The replica that
 * accepts a group appends the allowance, so clients need not know of it. It consists of the flags in the header, and of
 * five u32 after the commands: work in µs, memory, reply, growth and room. In a pooled stream, the three fields of
 * `ChainStep` precede them as u64. An `ExpiryCheck` comes first, as u64, u32 and u8.
 */

import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../core/base/bytes.ts'
import {
  type Allowance,
  type ChainStep,
  type CommandLimits,
  type Excess,
  type ExpiryCheck,
  type GroupAllowance,
  type Halt,
  NO_LIMITS,
  type StreamPlace,
} from './allowance.ts'
import { MAX_GROUP_RESULT_BYTES, MAX_INSTANCE_RESULT_BYTES, SMALL_RESULT_BYTES } from './results.ts'

export const GROUP_FLAGS_AT = 6

export const ALLOWANCE_BYTES = 20
const STEP_BYTES = 24
export const MAX_ALLOWANCE_BYTES: number = STEP_BYTES + ALLOWANCE_BYTES

/** `session` and `step` stand for the two kinds of `StreamPlace`, and exclude each other. */
const Flag = { allowance: 1, replyIsFinal: 2, session: 4, step: 8, trial: 16, moveRoom: 32, workCredit: 64 } as const
const MAX_FLAGS = 127
const PLACES = Flag.session | Flag.step

/** The flag and the size of an `ExpiryCheck`, which the limits above do not include. */
const HAS_CHECK = 128
export const CHECK_BYTES = 13

/** The size of the allowance, by the flags of its group. */
export const ALLOWANCE_SIZES: Uint8Array = Uint8Array.from({ length: HAS_CHECK + MAX_FLAGS + 1 }, (_, flags) =>
  flags === 0 ? 0 : (flags & HAS_CHECK ? CHECK_BYTES : 0) + (flags & Flag.step ? MAX_ALLOWANCE_BYTES : ALLOWANCE_BYTES),
)

const NO_LIMIT = 0xffff_ffff

/** Whether these are the flags of a group with an allowance. A group without one has none. */
export function areAllowanceFlags(flags: number): boolean {
  return (flags & Flag.allowance) !== 0 && flags <= HAS_CHECK + MAX_FLAGS && (flags & PLACES) !== PLACES
}

/**
 * Appends an allowance to the client's group `bytes[start, end)`, in place, and returns the new end. There must be room
 * for {@link MAX_ALLOWANCE_BYTES} and {@link CHECK_BYTES} after it.
 */
export function appendAllowance(bytes: Uint8Array, start: number, end: number, allowance: GroupAllowance): number {
  const { work, memory, reply, growth, room, isReplyFinal, isTrial, hasMoveRoom, hasWorkCredit, stream } = allowance
  const limits = (isReplyFinal ? Flag.replyIsFinal : 0) | (isTrial ? Flag.trial : 0) | (hasMoveRoom ? Flag.moveRoom : 0)
  const order = stream === undefined ? 0 : stream === 'session' ? Flag.session : Flag.step
  const stepAt = allowance.check ? writeCheck(bytes, end, allowance.check) : end
  const at = typeof stream === 'object' ? writeStep(bytes, stepAt, stream) : stepAt
  const extras = (hasWorkCredit ? Flag.workCredit : 0) | (allowance.check ? HAS_CHECK : 0)
  writeU32(bytes, start, at - start + ALLOWANCE_BYTES)
  writeU16(bytes, start + GROUP_FLAGS_AT, Flag.allowance | limits | extras | order)
  writeU32(bytes, at, Math.min(Math.ceil(work / 1000), NO_LIMIT))
  writeU32(bytes, at + 4, Math.min(memory, NO_LIMIT))
  writeU32(bytes, at + 8, Math.min(reply, NO_LIMIT))
  writeU32(bytes, at + 12, Math.min(growth, NO_LIMIT))
  writeU32(bytes, at + 16, Math.min(room, NO_LIMIT))
  return at + ALLOWANCE_BYTES
}

function writeCheck(bytes: Uint8Array, at: number, { passedMs, leadMs, isRepeated, expires }: ExpiryCheck): number {
  writeU64(bytes, at, passedMs)
  writeU32(bytes, at + 8, Math.min(leadMs, NO_LIMIT))
  bytes[at + 12] = (isRepeated ? 1 : 0) | (expires ? 2 : 0)
  return at + CHECK_BYTES
}

function readCheck(bytes: Uint8Array, at: number): ExpiryCheck {
  const [passedMs, leadMs, flags] = [readU64(bytes, at), readU32(bytes, at + 8), bytes[at + 12] as number]
  return { passedMs, leadMs, isRepeated: (flags & 1) !== 0, expires: (flags & 2) !== 0 }
}

function writeStep(bytes: Uint8Array, at: number, { chain, number, after }: ChainStep): number {
  writeU64(bytes, at, chain)
  writeU64(bytes, at + 8, number)
  writeU64(bytes, at + 16, after)
  return at + STEP_BYTES
}

function readStep(bytes: Uint8Array, at: number): ChainStep {
  return { chain: readU64(bytes, at), number: readU64(bytes, at + 8), after: readU64(bytes, at + 16) }
}

function readLimit(bytes: Uint8Array, at: number): number {
  const limit = readU32(bytes, at)
  return limit === NO_LIMIT ? Number.POSITIVE_INFINITY : limit
}

/** Returns a validated group as its client sent it, apart from stamps: a copy without its allowance, if it has one. */
export function withoutAllowance(group: Uint8Array): Uint8Array {
  const size = ALLOWANCE_SIZES[readU16(group, GROUP_FLAGS_AT)] as number
  if (size === 0) return group
  const copy = new Uint8Array(group.subarray(0, group.length - size))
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
  room = NO_LIMITS.growth
  isReplyFinal = false
  isTrial = false
  hasMoveRoom = false
  hasWorkCredit = false
  stream: StreamPlace | undefined = undefined
  check: ExpiryCheck | null = null

  /** Decodes the allowance of the group that has these flags and ends at `end`. */
  read(bytes: Uint8Array, end: number, flags: number): this {
    const at = end - ALLOWANCE_BYTES
    this.work = 1000 * readLimit(bytes, at)
    this.memory = readLimit(bytes, at + 4)
    this.reply = readLimit(bytes, at + 8)
    this.growth = readLimit(bytes, at + 12)
    this.isReplyFinal = (flags & Flag.replyIsFinal) !== 0
    this.isTrial = (flags & Flag.trial) !== 0
    this.hasMoveRoom = (flags & Flag.moveRoom) !== 0
    this.hasWorkCredit = (flags & Flag.workCredit) !== 0
    this.room = readLimit(bytes, at + 16)
    this.check = (flags & HAS_CHECK) === 0 ? null : readCheck(bytes, end - (ALLOWANCE_SIZES[flags] as number))
    if ((flags & Flag.step) !== 0) this.stream = readStep(bytes, at - STEP_BYTES)
    else this.stream = (flags & Flag.session) === 0 ? undefined : 'session'
    return this
  }
}

/** A group may start another write until its writes have done this fraction of the work that one of them may do. */
const WORK_SHARE = 3 / 4

/** The fraction that a write gets in a trial. That much is wasted on a write that needs more, and is resent. */
export const TRIAL_SHARE: number = 1 / 5

/** A write with up to this much work, in ns, delays other clients less than its second attempt would. */
const MIN_TRIAL_WORK = 100_000

/** The multiple that a write gets on credit. */
const CREDIT_FACTOR = 6

/**
 * The trial and the credit grow with the limit only up to this one, in ns, so that a raised limit does not make them an
 * outage. Unlike a default, it is in the format.
 */
export const MAX_BASE_WORK = 325e6

function trialWork(maxWork: number): number {
  return Math.min(Math.max(TRIAL_SHARE * Math.min(maxWork, MAX_BASE_WORK), MIN_TRIAL_WORK), maxWork)
}

/** The allowance of a group that has none: expiries, which must always pass. */
const UNLIMITED_GROUP: GroupAllowance = new ReusedAllowance()

/**
 * Tracks what the current group has used of its allowance. Writes and measured reads draw on it, only by amounts that
 * are equal on all replicas, so all of them halt a group at the same command.
 *
 * The work credit raises the maximum of each write, but not the fraction up to which the group starts another. So only
 * one write can use it: an attempt does at most 1¾ times the work limit without the credit, and 6¾ times with it.
 */
export class GroupAccount {
  total: GroupAllowance = UNLIMITED_GROUP
  /** Holds the current limits of this replica. Without it, those of each group apply. */
  own: { readonly limits: CommandLimits } | undefined
  /** The work limit in ns, for reads and diagnostics. A trial may have less, which concerns only its writes. */
  maxWork = NO_LIMITS.work
  /** The limit on the results of the group's writes, and separately on those of its reads. It always applies. */
  maxResultBytes = MAX_GROUP_RESULT_BYTES
  /** The size of the largest result that the next write may return. */
  replyBytes = 0
  /** The size of the results of the group's writes and measured reads so far. */
  writtenBytes = 0
  readonly #next = { ...NO_LIMITS }
  #work = 0
  /** The results of all writes of the instance. */
  #instanceBytes = 0
  #firstLiveBytes = 0
  /** The work of the reads of the group, which only the responding replica executes. */
  #readWork = 0

  beginInstance(): void {
    this.#instanceBytes = 0
  }

  beginGroup(allowance: GroupAllowance | null, liveBytes: number): void {
    this.total = allowance ?? UNLIMITED_GROUP
    const ownMs = this.total.isTrial ? (this.own?.limits.maxCommandWorkMs ?? 0) : 0
    this.maxWork = Math.max(this.total.work, 1e6 * ownMs)
    this.maxResultBytes = allowance?.reply ?? MAX_GROUP_RESULT_BYTES
    this.#work = this.writtenBytes = this.#readWork = 0
    this.#firstLiveBytes = liveBytes
    this.#drawReply(0)
  }

  /** The net growth of the group so far. What one write frees, later ones may use. */
  growthAt(liveBytes: number): number {
    return liveBytes - this.#firstLiveBytes
  }

  /** The most work that a write of the group gets, in ns. */
  get maxWriteWork(): number {
    const { work, hasWorkCredit } = this.total
    return hasWorkCredit ? Math.max(CREDIT_FACTOR * Math.min(work, MAX_BASE_WORK), work) : work
  }

  /** Returns the fraction of the full credit that a write with this much work has used. */
  creditShareOf(work: number): number {
    const aboveLimit = Math.min(work, this.maxWriteWork) - this.total.work
    return aboveLimit > 0 ? aboveLimit / ((CREDIT_FACTOR - 1) * Math.min(this.total.work, MAX_BASE_WORK)) : 0
  }

  /** Returns the allowance of the next write. It is valid until the next call. */
  forWrite(liveBytes: number): Allowance {
    const { total } = this
    const next = this.#next
    const work = total.isTrial ? trialWork(total.work) : this.maxWriteWork
    next.work = this.#work > WORK_SHARE * total.work ? 0 : work
    next.memory = total.memory
    next.reply = total === UNLIMITED_GROUP ? total.reply : this.replyBytes
    const grown = this.growthAt(liveBytes)
    // Outside a trial, one write may cross the grant, so that a long one does not run only to learn its growth.
    const growth = total.isTrial || grown > total.growth ? total.growth : Math.max(total.growth, total.room)
    next.growth = Math.max(growth - grown, 0)
    return next
  }

  /** Records what a write has used. The work of a write that was rolled back counts too. */
  drawWrite(work: number, replyBytes: number): void {
    this.#work += work
    // A machine that ignores the allowance may write a larger result, which is omitted.
    if (replyBytes <= this.replyBytes) this.#drawReply(replyBytes)
  }

  #drawReply(replyBytes: number): void {
    this.writtenBytes += replyBytes
    this.#instanceBytes += replyBytes
    const left = this.#instanceBytes >= MAX_INSTANCE_RESULT_BYTES ? 0 : this.maxResultBytes - this.writtenBytes
    this.replyBytes = Math.max(left, SMALL_RESULT_BYTES)
  }

  /** Returns the halt after which the last write is resent; null if it would exceed its allowance in any attempt. */
  haltFor({ resource, needed, isMove }: Excess, liveBytes: number): Halt | null {
    const { total } = this
    if (resource === 'memory') return null
    const halt = { reason: resource, needed }
    if (resource === 'work') return this.#next.work < total.work ? halt : null
    if (resource === 'reply') return total.isReplyFinal && needed > total.reply ? null : halt
    if (needed <= total.room - this.growthAt(liveBytes)) return halt
    return isMove && total.hasMoveRoom ? { ...halt, isMove } : null
  }

  /**
   * Reserves room for the result of a read whose size all replicas know. Returns the reserved bytes, which are 0 if no
   * attempt would have room, or null if the group must halt.
   */
  reserveRead(bytes: number): number | null {
    const { total } = this
    if (total === UNLIMITED_GROUP || (total.isReplyFinal && bytes > total.reply)) return 0
    if (bytes > this.replyBytes) return null
    this.#drawReply(bytes)
    return bytes
  }

  /** Whether another read may start. Reads have a separate limit, so that they cannot block the replica for long. */
  get mayRead(): boolean {
    return this.#readWork < this.maxWork
  }

  /** Returns the allowance of the next read, which does not depend on the writes. It is valid until the next call. */
  forRead(): Allowance {
    const { memory, reply, isReplyFinal } = this.total
    const next = this.#next
    next.work = this.maxWork
    next.memory = memory
    // A result that does not fit into what is left of the response is omitted, and the client can repeat the read.
    next.reply = isReplyFinal ? reply : NO_LIMITS.reply
    next.growth = NO_LIMITS.growth
    return next
  }

  drawRead(work: number): void {
    this.#readWork += work
  }
}
