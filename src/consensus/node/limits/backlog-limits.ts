import type { MemberParts, PartOptions, TurnPart } from '../base/turn-part.ts'
import { growsBacklog } from './backlog.ts'
import { Throttle } from './throttle.ts'
import type { WriteLimits } from './write-limits.ts'

/** The memory of an instance that has not executed, without its batch and its keys. */
const OPEN_INSTANCE_BYTES = 512

/** With a member down, a new epoch discards the backlog at this fraction of its memory share, so no write waits. */
const ROLLOVER = 3 / 4

/** A backlog above its memory share throttles writes only after this long. Normally it shrinks sooner. */
const TRUNCATION_MS = 400

/** While writes are throttled, the backlog may grow by this fraction of its memory share in the first minute. */
const STEP = 1 / 8

/** Writes are throttled once the backlog exceeds this multiple of `backlogLimitBytes`. */
const FREE_LIMITS = 2

/** An excess over {@link FREE_LIMITS} throttles only after this long, in which a new epoch usually discards it. */
const ROLLOVER_MS = 5000

const CHECK_MS = 5

interface BacklogLimitsParts extends MemberParts {
  readonly options: PartOptions & {
    /** Whether a state transfer postpones the rollover of the epoch. */
    readonly listener: { isPostponed(): boolean }
  }
  /** `owedBytes` is the part of the journal that is retained only for members that have not executed it. */
  readonly checkpointer: { readonly owedBytes: number; hasten(): void } | null
  readonly limits: Pick<WriteLimits, 'maxWriteBytes'>
}

/**
 * Bounds the backlog: the instances that are retained because some member has not executed them (protocol.md §11). A
 * rollover to a new epoch discards it, but is postponed during a state transfer. There are two bounds:
 *
 * - It has a share of the memory. Above that share, no batch of clients is proposed until instances are truncated. If
 *   that takes long, a member is down or lags: the epoch must roll over, and writes are throttled until it does.
 * - Its size in memory and on disk is limited by `backlogLimitBytes`. Far above that, writes are throttled while the
 *   rollover is postponed.
 */
export class BacklogLimits implements TurnPart {
  /** An estimate of the most memory that the backlog takes on any member, as of the last check. */
  memoryBytes = 0
  /** Whether the batches of clients must wait. */
  isPaused = false
  readonly #member: BacklogLimitsParts
  readonly #memoryThrottle = new Throttle(TRUNCATION_MS)
  readonly #sizeThrottle = new Throttle(ROLLOVER_MS)
  /** The smallest lag of each lagging member since it was last down, by row. */
  #minLags = new Map<number, number>()
  #isAnyDown = false
  #checkMs = 0
  /** Whether writes are throttled because of the backlog's memory, and when they last were not. */
  #isThrottled = false
  #freeMs = 0

  constructor(member: BacklogLimitsParts) {
    this.#member = member
  }

  /**
   * The approximate size of the whole backlog: the conflict index, outcomes and batches in memory, and the part of the
   * journal that is retained only for its batches.
   */
  get bytes(): number {
    const { options, core, checkpointer } = this.#member
    return options.engine.bytes + core.backlog.bytes + (checkpointer?.owedBytes ?? 0)
  }

  /** Whether only a rollover can free the memory in time. */
  get needsRollover(): boolean {
    const { shares, backlogLimitBytes } = this.#member.options
    if (backlogLimitBytes === 0) return false
    return this.#isThrottled || (this.#isAnyDown && this.memoryBytes > ROLLOVER * shares.backlogBytes)
  }

  turned(nowMs: number): void {
    if (nowMs < this.#checkMs) return
    this.#checkMs = nowMs + CHECK_MS
    const { options, core, checkpointer } = this.#member
    this.memoryBytes = options.engine.bytes + core.backlog.bytes + OPEN_INSTANCE_BYTES * this.#openInstances()
    if (options.backlogLimitBytes === 0) return
    this.#limitMemory(nowMs)
    // Without a disk there are no rollovers.
    if (checkpointer === null) return
    this.#limitSize(nowMs)
    // The rollover may be waiting for a checkpoint in progress.
    if (this.needsRollover) checkpointer.hasten()
  }

  #limitMemory(nowMs: number): void {
    const { options, limits } = this.#member
    const shareBytes = options.shares.backlogBytes
    const allowedBytes = this.#memoryThrottle.check(this.memoryBytes, shareBytes, STEP * shareBytes, nowMs)
    this.#isThrottled = allowedBytes < Number.POSITIVE_INFINITY
    if (!this.#isThrottled) this.#freeMs = nowMs
    // When throttling begins, no write is allowed until the queued ones have timed out. They would otherwise use up at
    // once the growth that the throttle spreads over a long time.
    const queueTimeoutMs = options.requestTimeoutMs / 2
    const maxBytes = this.#isThrottled && nowMs - this.#freeMs <= queueTimeoutMs ? 0 : allowedBytes
    limits.maxWriteBytes.memory = maxBytes
    this.isPaused = this.#isThrottled ? maxBytes === 0 : this.memoryBytes > shareBytes
  }

  /** Throttles only while a state transfer postpones the rollover. Otherwise the rollover runs, or logs its failure. */
  #limitSize(nowMs: number): void {
    const { options, core, limits } = this.#member
    const limitBytes = options.backlogLimitBytes
    const bytes = options.listener.isPostponed() && core.lags.some(growsBacklog) ? this.bytes : 0
    limits.maxWriteBytes.backlog = this.#sizeThrottle.check(bytes, FREE_LIMITS * limitBytes, limitBytes, nowMs)
  }

  /** Estimates the most unexecuted instances in any member's memory, as the growth of its lag while it was up. */
  #openInstances(): number {
    const { lags } = this.#member.core
    const minLags = new Map<number, number>()
    let most = 0
    for (const { peer, isUp, instances } of lags) {
      const minLag = isUp ? Math.min(instances, this.#minLags.get(peer) ?? instances) : instances
      minLags.set(peer, minLag)
      most = Math.max(most, instances - minLag)
    }
    this.#minLags = minLags
    this.#isAnyDown = lags.some(({ isUp }) => !isUp)
    return most
  }
}
