import { type Allowance, type Excess, type GroupAllowance, NO_LIMITS } from './allowance.ts'
import { ReusedAllowance } from './group-allowance.ts'
import { MAX_GROUP_RESULT_BYTES, MAX_INSTANCE_RESULT_BYTES, SMALL_RESULT_BYTES } from './results.ts'

/**
 * A group may start another write until its writes have done this fraction of the work that one of them may do. Each
 * write that starts gets the whole allowance, so no work is ever wasted on a write that is rolled back and resent.
 */
const WORK_SHARE = 1 / 8

/** The allowance of a group that has none: expiries, which must always pass. */
const UNLIMITED_GROUP: GroupAllowance = new ReusedAllowance()

/**
 * Tracks what the current group has used of its allowance. Only writes draw on it, and only by amounts that are equal
 * on all replicas, so all of them halt a group at the same command.
 */
export class GroupAccount {
  total: GroupAllowance = UNLIMITED_GROUP
  /** The limit on the results of the group's writes, and separately on those of its reads. It always applies. */
  maxResultBytes = MAX_GROUP_RESULT_BYTES
  /** The size of the largest result that the next write may return. */
  replyBytes = 0
  /** The size of the results of the group's writes so far. */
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
    this.maxResultBytes = allowance?.reply ?? MAX_GROUP_RESULT_BYTES
    this.#work = this.writtenBytes = this.#readWork = 0
    this.#firstLiveBytes = liveBytes
    this.#drawReply(0)
  }

  /** The net growth of the group so far. What one write frees, later ones may use. */
  growthAt(liveBytes: number): number {
    return liveBytes - this.#firstLiveBytes
  }

  /** Returns the allowance of the next write. It is valid until the next call. */
  forWrite(liveBytes: number): Allowance {
    const { total } = this
    const next = this.#next
    next.work = this.#work > WORK_SHARE * total.work ? 0 : total.work
    next.memory = total.memory
    next.reply = total === UNLIMITED_GROUP ? total.reply : this.replyBytes
    next.growth = Math.max(total.growth - this.growthAt(liveBytes), 0)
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

  /** Whether the last write would exceed its allowance in any attempt, so that it fails instead of being resent. */
  isFinal({ resource, needed }: Excess): boolean {
    const { total } = this
    if (resource === 'work') return this.#next.work > 0
    if (resource === 'reply') return total.isReplyFinal && needed > total.reply
    return resource === 'memory' || total.isGrowthFinal
  }

  /** Whether another read may start. Reads have a separate limit, so that they cannot block the replica for long. */
  get mayRead(): boolean {
    return this.#readWork <= this.total.work
  }

  /** Returns the allowance of the next read, which does not depend on the writes. It is valid until the next call. */
  forRead(): Allowance {
    const { work, memory, reply, isReplyFinal } = this.total
    const next = this.#next
    next.work = work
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
