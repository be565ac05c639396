import { EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import type { CoreStatus } from '../../../../core/protocol/handle.ts'
import type { Clock } from '../../../base/clock.ts'
import { GroupReader } from '../../../execution/group-reader.ts'
import { encodeGroup } from '../../../execution/groups.ts'
import { REPLICA_ITSELF, type Respond } from '../../base/requests.ts'
import type { MemberParts, TurnPart } from '../../base/turn-part.ts'
import type { Proposals } from '../writes/proposals.ts'
import type { AgreedTime } from './agreed-time.ts'

/** If a member proposes nothing for this long while its share of the entries is due, the next member takes over. */
const GRACE_MS = 500

/** The pause after a refusal, and after an iteration over the due entries that has found none for this member. */
const CHECK_MS = 10

/**
 * A round is one proposal for due entries. After it, the member pauses for this fraction of its duration, to leave CPU
 * time for clients. The duration counts only up to {@link MAX_BUSY_MS}: a longer round mostly waits for peers.
 */
const REST = 0.8
const MAX_BUSY_MS = 25

/** A round that expires keys is retried after these refusals. Any other refusal would recur for ever, so it throws. */
const TRANSIENT: readonly ErrorCode[] = [ErrorCode.busy, ErrorCode.diskFull, ErrorCode.clock]

export interface DueRoundsParts extends Pick<MemberParts, 'notReady' | 'arm'> {
  readonly options: { readonly clock: Pick<Clock, 'now'> }
  readonly core: Pick<CoreStatus, 'id'> & {
    readonly quorums: Pick<CoreStatus['quorums'], 'replicas'>
    readonly peers: Pick<CoreStatus['peers'], 'alive' | 'farthestMs'>
  }
  readonly time: Pick<AgreedTime, 'now' | 'passed'>
  readonly proposals: Pick<Proposals, 'submit'>
}

/** The commands that a member proposes as one group, like those of a client's request. */
export interface Round {
  readonly commands: readonly Uint8Array[]
  readonly respond?: Respond
}

/**
 * Proposes commands for the entries of one kind that are due in the state, such as keys to expire or timers to fire.
 * Many may be due at once. So the members partition them by hash, and each iterates over its share one round at a time,
 * independently of the others. That leaves capacity for clients, the more so as rounds take longer in a busy cluster.
 * Two members may propose the same entry.
 */
export abstract class DueRounds<Entry> implements TurnPart {
  /** The time that had certainly passed at the last check, by the median of the members' clocks, in ms since 1970. */
  protected passedMs = 0
  readonly #member: DueRoundsParts
  readonly #origin: 'due' | 'timers'
  readonly #group = new GroupReader()
  /** When the last round of each member executed here, by row. */
  readonly #endedMs: number[]
  /** Whether anything was due at the last check. */
  #isDue = false
  /** The time of the last check, and the earliest time of the next one. */
  #checkedMs = 0
  #nextCheckMs = 0
  /** The rest of the current iteration; null between two iterations. */
  #walk: Iterator<Entry | null> | null = null
  #isRunning = false

  /** @param origin `due` for expiries, which run even in a read-only cluster; `timers` has the limits of clients */
  constructor(member: DueRoundsParts, origin: 'due' | 'timers') {
    this.#member = member
    this.#origin = origin
    this.#endedMs = Array.from({ length: member.core.quorums.replicas }, () => 0)
  }

  /** The time of the earliest entry in ms since 1970, or infinity. */
  protected abstract get nextMs(): number

  /** Begins an iteration over the due entries. It yields null for each one that it leaves out. */
  protected abstract iterate(): Iterable<Entry | null>

  /**
   * Builds the next round, which may be empty.
   *
   * @param next continues the iteration; returns undefined at its end
   * @param elapsedMs the time since the previous check
   */
  protected abstract nextRound(next: () => Entry | null | undefined, elapsedMs: number): Round

  /** Whether `bytes[start, end)` is a command of such a round. */
  protected abstract isOfRound(bytes: Uint8Array, start: number, end: number): boolean

  /** Called when a check finds nothing due, or the member not ready. */
  protected idle?(): void

  get hasWork(): boolean {
    return this.#isDue || this.nextMs < Number.POSITIVE_INFINITY
  }

  get dueMs(): number {
    const { time } = this.#member
    const { clock } = this.#member.options
    const { nextMs } = this
    const timeMs = nextMs === Number.POSITIVE_INFINITY ? null : time.now()
    return timeMs === null ? Number.POSITIVE_INFINITY : Math.max(clock.now() + nextMs - timeMs, this.#nextCheckMs, 1)
  }

  turned(nowMs: number): void {
    if (this.#isRunning || nowMs < this.#nextCheckMs) return
    const { time } = this.#member
    const [wasDue, elapsedMs] = [this.#isDue, nowMs - this.#checkedMs]
    this.#checkedMs = nowMs
    this.passedMs = time.passed()
    this.#isDue = this.nextMs <= this.passedMs
    // Nothing was due until now, so the grace period of each member starts here.
    if (this.#isDue && !wasDue) this.#endedMs.fill(nowMs)
    if (!this.#isDue || this.#member.notReady !== null) {
      this.#walk = null
      return this.idle?.()
    }
    const round = this.nextRound(this.#next, elapsedMs)
    if (round.commands.length > 0) this.#propose(round, nowMs)
    else if (this.#walk === null) this.#nextCheckMs = nowMs + CHECK_MS
  }

  readonly #next = (): Entry | null | undefined => {
    this.#walk ??= this.iterate()[Symbol.iterator]()
    const { done, value } = this.#walk.next()
    if (done !== true) return value
    this.#walk = null
    return undefined
  }

  #propose({ commands, respond }: Round, nowMs: number): void {
    const { proposals } = this.#member
    const { clock } = this.#member.options
    const onResponse: Respond = (response) => {
      const endedMs = clock.now()
      const restMs = response.outcome === 'done' ? REST * Math.min(endedMs - nowMs, MAX_BUSY_MS) : CHECK_MS
      this.#isRunning = false
      this.#nextCheckMs = endedMs + restMs
      respond?.(response)
    }
    try {
      proposals.submit(encodeGroup(commands), clock.now(), onResponse, REPLICA_ITSELF, undefined, this.#origin)
      this.#member.arm()
      this.#isRunning = true
    } catch (error) {
      if (!(error instanceof EpaxosError) || (this.#origin === 'due' && !TRANSIENT.includes(error.code))) throw error
      // The next iteration finds these entries again.
      this.#nextCheckMs = nowMs + CHECK_MS
    }
  }

  /**
   * Called before a batch of the member in `row` executes. Returns whether its first or second group is a round. A
   * round comes second if it accesses expired keys, because a group that removes those keys precedes it.
   */
  executes(row: number, batch: Uint8Array): boolean {
    const group = this.#group
    for (let at = 0, left = 2; this.#isDue && left > 0 && at < batch.length; at = group.end, left--) {
      group.reopen(batch, at)
      if (!group.next() || !this.isOfRound(batch, group.commandStart, group.commandEnd)) continue
      this.#endedMs[row] = this.#member.options.clock.now()
      return true
    }
    return false
  }

  /**
   * Whether this member should propose the entry with this hash, which is due since `atMs`. The hash selects a member.
   * If that member is down or has let its grace period pass, the entry falls to the next member, and so on.
   */
  protected isMine(hash: number, atMs: number): boolean {
    const { core } = this.#member
    for (let i = 0; ; i++) {
      const row = (hash + i) % core.quorums.replicas
      if (row === core.id) return true
      if (!core.peers.alive(row)) continue
      const silentMs = this.#checkedMs - (this.#endedMs[row] as number)
      if (Math.min(this.passedMs - atMs, silentMs) < (i + 1) * GRACE_MS) return false
    }
  }
}
