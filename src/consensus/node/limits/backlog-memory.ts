import type { MemberParts, TurnPart } from '../base/turn-part.ts'
import { Throttle } from './throttle.ts'
import type { WriteLimits } from './write-limits.ts'

/** The memory of an instance that has not executed, without its batch and its keys. */
const OPEN_INSTANCE_BYTES = 512

/**
 * With a member down, the epoch rolls over once the backlog takes this fraction of its share of the memory, so that no
 * client has to wait.
 */
const ROLLOVER = 3 / 4

/**
 * Writes are throttled only after an excess of this many ms. If all members keep up, the backlog is truncated sooner.
 */
const TRUNCATION_MS = 400

/** While no rollover is possible, the backlog may exceed its share by this fraction in a minute, then more slowly. */
const STEP = 1 / 8

const CHECK_MS = 5

interface BacklogMemoryParts extends MemberParts {
  readonly checkpointer: { hasten(): void } | null
  readonly limits: Pick<WriteLimits, 'maxWriteBytes'>
}

/**
 * The backlog is what a replica retains until all members have executed it. This part keeps the memory of the backlog
 * within its share (protocol.md §11). Above the share, no batch of clients is proposed until instances are truncated.
 * If that takes long, a member is down or lags, and the epoch rolls over, which discards the backlog. While a state
 * transfer postpones the rollover, writes are throttled.
 */
export class BacklogMemory implements TurnPart {
  /** The memory of the backlog at the member that needs the most for it, as of the last check. */
  bytes = 0
  /** Whether the batches of clients must wait. */
  isPaused = false
  readonly #member: BacklogMemoryParts
  readonly #throttle: Throttle
  /** The smallest lag of each lagging member since it was last down, by row. */
  #minLags = new Map<number, number>()
  #isAnyDown = false
  #maxWriteBytes = Number.POSITIVE_INFINITY
  #checkMs = 0
  /** When writes were last not throttled. */
  #freeMs = 0

  constructor(member: BacklogMemoryParts) {
    this.#member = member
    this.#throttle = new Throttle({
      get limitBytes() {
        return STEP * member.options.shares.backlogBytes
      },
      freeLimits: 1 / STEP,
      graceMs: TRUNCATION_MS,
      backlogBytes: () => this.bytes,
      accept: (maxBytes) => {
        this.#maxWriteBytes = maxBytes
      },
    })
  }

  /** Whether only a rollover can free the memory in time. */
  get needsRollover(): boolean {
    const { shares, backlogLimitBytes } = this.#member.options
    return (
      this.#isThrottled || (backlogLimitBytes !== 0 && this.#isAnyDown && this.bytes > ROLLOVER * shares.backlogBytes)
    )
  }

  get #isThrottled(): boolean {
    return this.#maxWriteBytes < Number.POSITIVE_INFINITY
  }

  turned(nowMs: number): void {
    if (nowMs < this.#checkMs) return
    this.#checkMs = nowMs + CHECK_MS
    const { core, checkpointer, limits } = this.#member
    const { engine, shares, backlogLimitBytes, requestTimeoutMs } = this.#member.options
    this.bytes = engine.bytes + core.backlog.bytes + OPEN_INSTANCE_BYTES * this.#openInstances()
    if (backlogLimitBytes === 0) return
    this.#throttle.turned(nowMs)
    if (!this.#isThrottled) this.#freeMs = nowMs
    // When throttling begins, nothing is allowed until the queued groups have timed out. They would otherwise use up at
    // once what the throttle allows in a long time.
    const queueTimeoutMs = requestTimeoutMs / 2
    const maxBytes = this.#isThrottled && nowMs - this.#freeMs <= queueTimeoutMs ? 0 : this.#maxWriteBytes
    limits.maxWriteBytes.memory = maxBytes
    this.isPaused = this.#isThrottled ? maxBytes === 0 : this.bytes > shares.backlogBytes
    // The rollover may be waiting for a checkpoint in progress.
    if (this.needsRollover) checkpointer?.hasten()
  }

  /** Estimates the most instances that a member has received and not executed: by how many its lag has grown. */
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
