import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { type ClusterVersion, supports } from '../../../core/protocol/cluster-version.ts'
import type { ExecutedView } from '../../../core/protocol/handle.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import type { Batch } from '../../../core/protocol/messages.ts'
import type { Clock } from '../../base/clock.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { Account, MemoryBudget } from '../../flow/memory-budget.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import type { NotReady } from '../base/not-ready.ts'
import { type FollowerStatus, type Respond, refusalBy } from '../base/requests.ts'
import { FollowerLog, type Segment } from './follower-log.ts'
import { EVICTED, FollowerStream } from './follower-stream.ts'
import {
  decodeFollowRequest,
  EntryKind,
  type EpochInfo,
  encodeStreamInfo,
  epochEntry,
  type FollowerReport,
  type Position,
  REPORT_MS,
} from './messages.ts'
import { SharedCheckpoint } from './shared-checkpoint.ts'

/**
 * The size limit of the log of executed instances that is kept for followers (non-voting read replicas): about 290,000
 * writes of 100 bytes. The log also takes at most an eighth of the memory budget.
 */
const MAX_LOG_BYTES = 32 << 20

/**
 * The log is kept for this long after the last request of any follower. A silent follower stays in the status for as
 * long, unless it has stopped cleanly.
 */
const KEEP_MS = 600_000

/**
 * A follower that has not reported for this long loses its stream, and its place among the {@link MAX_FOLLOWERS} if
 * another follower needs it. After a partition or a power loss, its connection may never close here.
 */
const SILENT_MS = 30_000

/** The most followers that may be connected to a member. */
export const MAX_FOLLOWERS = 64

/** The streams are served at most this often, so that their cost does not grow with the rate of batches. */
const PACE_MS = 10
const HEARTBEAT_MS = 100

/** A member that has not been ready for this many heartbeats ends the streams of its followers. */
const NOT_READY_BEATS = 10

/** A checkpoint that no follower loads is kept for this long, for the next follower. */
const UNUSED_MS = 30_000

const NOTHING = new Uint8Array(0)

const ENDED = new EpaxosError(ErrorCode.notReady, 'the stream of this follower has ended')

export interface FeedingMember {
  readonly options: {
    readonly identity: { readonly cluster: string; readonly members: Membership }
    readonly machine: StateMachine
  }
  readonly core: { readonly executed: Pick<ExecutedView, 'runs'> }
  readonly checkpointer: { take(): Promise<CheckpointReader> } | null
  readonly freshness: { readonly freshMs: number | null; ask(): void; want(maxAgeMs: number): void }
  readonly time: { now(): number | null }
  readonly watches: { keep(): void }
  arm(): void
}

export interface FollowerFeedOptions {
  readonly node: { readonly notReady: NotReady | null }
  readonly clock: Clock
  readonly memoryBudget: MemoryBudget
  /** Makes the replica's servers flush their responses. */
  readonly flush: () => void
}

interface Follower {
  readonly account: Account
  /** Whether it has announced a clean stop. */
  isLeaving?: true
  report: FollowerReport
  reportedMs: number
  stream: FollowerStream | null
}

function isSilent({ account, reportedMs }: Follower, nowMs: number): boolean {
  return account.isClosed || nowMs - reportedMs > SILENT_MS
}

export type FeedMetrics = Pick<Metrics, Extract<keyof Metrics, `followers${string}`>>

/**
 * Sends a member's executed instances to its followers, the replicas that serve reads and do not vote. It outlives
 * epochs. Nothing waits for a follower: one that is too slow loses its stream. Until the first follower asks, there is
 * no log and no timer.
 */
export class FollowerFeed {
  readonly #options: FollowerFeedOptions
  #member!: FeedingMember
  #log: FollowerLog | null = null
  /** The followers by the memory account of their connection, so that no request can refer to another's stream. */
  readonly #followers = new Map<Account, Follower>()
  #checkpoint: SharedCheckpoint | null = null
  #askedMs = 0
  #sentMs = 0
  #isSendDue = false
  #streams = 0
  #notReadyBeats = 0
  #stopTimer = () => {}
  #sentBytes = 0
  #checkpoints = 0

  constructor(options: FollowerFeedOptions) {
    this.#options = options
  }

  /** @param continues whether the member starts with the state at which the previous one has ended */
  enter(member: FeedingMember, continues: boolean): void {
    this.#member = member
    if (!continues) this.reset()
    else if (this.#log?.last) {
      this.#log.addSegment()
      this.#log.append(epochEntry(this.#epochInfo))
    }
  }

  /** Called before the instance is marked as executed. `batch` is null for a no-op. */
  executed(row: number, slot: number, change: number, batch: Pick<Batch, 'commands'> | null): void {
    if (this.#log === null || this.#log.last === null) return
    const kind = batch === null ? EntryKind.noop : EntryKind.batch
    this.#log.append({ kind, row, slot, change, bytes: batch?.commands ?? NOTHING })
    this.#sendSoon()
  }

  /**
   * Called when a quorum read has confirmed how fresh this member's state is. Followers whose reads have a staleness
   * bound learn that at once.
   */
  confirmed(): void {
    if (this.#followers.values().some(({ stream }) => stream?.hasBound))
      this.#options.clock.soon(() => this.#send('check'))
  }

  /** Drops the log and ends all streams, because the state was replaced, the replica stops, or no follower is left. */
  reset(): void {
    this.#stopTimer()
    this.#log?.clear()
    this.#checkpoint?.close()
    for (const follower of this.#followers.values()) this.#endStream(follower, EVICTED)
    this.#followers.clear()
  }

  /** Handles a request from a connection that is authorized to follow. `respond` is called exactly once. */
  request(group: Uint8Array, respond: Respond, account: Account): void {
    try {
      const request = decodeFollowRequest(group)
      const nowMs = this.#options.clock.now()
      const follower = this.#followers.get(account)
      this.#askedMs = nowMs
      if (request.type === 'keep' || request.type === 'leave') {
        if (request.type === 'keep') this.#keep(account, request, nowMs)
        else if (follower !== undefined) follower.isLeaving = true
        return respond({ outcome: 'done', results: NOTHING })
      }
      if (request.type === 'open') return respond({ outcome: 'done', results: this.#open(account, request.from) })
      if (!follower?.stream) throw ENDED
      follower.stream.addCredit(respond, request.sentMs, nowMs)
      follower.stream.hasBound = request.maxAgeMs !== undefined
      if (request.maxAgeMs !== undefined) this.#member.freshness.want(request.maxAgeMs)
      if (!follower.stream.isIdle) this.#sendSoon()
    } catch (error) {
      respond(refusalBy(error))
    }
  }

  #keep(account: Account, report: FollowerReport, reportedMs: number): void {
    const { clock, memoryBudget, node } = this.#options
    const known = this.#followers.get(account)
    if (known === undefined && node.notReady !== null) throw new EpaxosError(ErrorCode.notReady, node.notReady.text)
    if (this.#member.checkpointer === null)
      throw new EpaxosError(ErrorCode.configuration, 'a cluster with durability memory cannot have followers')
    if (known === undefined && this.#followers.size >= MAX_FOLLOWERS) {
      const [silent] = this.#followers.entries().find(([, other]) => isSilent(other, reportedMs)) ?? []
      if (silent === undefined)
        throw new EpaxosError(ErrorCode.busy, `too many followers: the limit is ${MAX_FOLLOWERS}`)
      this.#forget(silent)
    }
    this.#followers.set(account, Object.assign(known ?? { account, stream: null }, { report, reportedMs }))
    if (report.isWatched && node.notReady === null) this.#member.watches.keep()
    const maxBytes = Math.min(MAX_LOG_BYTES, (memoryBudget.limitBytes - memoryBudget.maxReplyBytes) / 8)
    const position = () => ({ epoch: this.#epochInfo.epoch, executed: this.#member.core.executed.runs })
    this.#log ??= new FollowerLog(memoryBudget.open(), maxBytes, position)
    if (this.#log.last !== null) return
    this.#log.addSegment()
    this.#stopTimer = clock.every(HEARTBEAT_MS, () => this.#beat())
  }

  #open(account: Account, from: Position | null): Uint8Array {
    const [follower, { notReady }] = [this.#followers.get(account), this.#options.node]
    if (notReady !== null) throw new EpaxosError(ErrorCode.notReady, notReady.text)
    if (follower === undefined || follower.stream !== null)
      throw new EpaxosError(ErrorCode.notReady, 'a follower must report first, and has one stream')
    if (from !== null && from.epoch > this.#epochInfo.epoch)
      throw new EpaxosError(ErrorCode.notReady, 'this member is in an earlier epoch than the follower')
    const checkpoint = from === null ? this.#sharedCheckpoint() : null
    const segment = from === null ? checkpoint?.segment : this.#log?.find(from)
    if (segment === undefined) throw EVICTED
    follower.stream = new FollowerStream(account, segment, checkpoint?.pieces() ?? null)
    this.#streams++
    const { identity, machine } = this.#member.options
    return encodeStreamInfo({ cluster: identity.cluster, machineKind: machine.keyspace?.kind ?? '' })
  }

  /** A follower that is always too slow would ask for checkpoints for ever, so their rate is limited. */
  #sharedCheckpoint(): SharedCheckpoint {
    const [last, { clock }] = [this.#checkpoint, this.#options]
    if (last?.isUsable) return last
    if (last !== null && (clock.now() < last.restedMs || this.#isLoading))
      throw new EpaxosError(ErrorCode.busy, 'this member has recently taken a checkpoint for a follower')
    last?.close()
    const taking = this.#member.checkpointer?.take() as Promise<CheckpointReader>
    this.#checkpoint = new SharedCheckpoint(taking, this.#log?.last as Segment, this.#epochInfo, clock)
    this.#checkpoints++
    return this.#checkpoint
  }

  get #isLoading(): boolean {
    return this.#followers.values().some(({ stream }) => Boolean(stream?.checkpoint))
  }

  get #epochInfo(): EpochInfo {
    const { epoch, members, clusterVersion } = this.#member.options.identity.members
    return { epoch, rows: members.length, clusterVersion }
  }

  #beat(): void {
    const [nowMs, { notReady }] = [this.#options.clock.now(), this.#options.node]
    this.#notReadyBeats = notReady === null ? 0 : this.#notReadyBeats + 1
    const isUnfit = notReady !== null && (this.#notReadyBeats > NOT_READY_BEATS || notReady.kind === 'outvoted')
    for (const [account, follower] of this.#followers) {
      if (this.#isGone(follower, nowMs)) this.#forget(account)
      else if (isSilent(follower, nowMs)) this.#endStream(follower, ENDED)
      else if (isUnfit) this.#endStream(follower, new EpaxosError(ErrorCode.notReady, notReady.text))
    }
    const checkpoint = this.#checkpoint
    if (checkpoint !== null && this.#isLoading) checkpoint.usedMs = nowMs
    else if (checkpoint !== null && (!checkpoint.isUsable || nowMs - checkpoint.usedMs > UNUSED_MS)) checkpoint.close()
    if (nowMs - this.#askedMs > KEEP_MS) this.reset()
    if (this.#streams > 0) {
      this.#send('heartbeat')
      // Followers learn how stale they are from this member's quorum reads. An idle member starts none until woken.
      if (notReady === null) this.#member.arm()
    } else if (isUnfit) this.#options.flush()
  }

  /** Whether a follower has stopped cleanly, has been silent for long, or has reconnected under the same name. */
  #isGone(follower: Follower, nowMs: number): boolean {
    if (!isSilent(follower, nowMs)) return false
    const isSuccessor = (other: Follower) => other.report.name === follower.report.name && !isSilent(other, nowMs)
    if (follower.isLeaving) return true
    return nowMs - follower.reportedMs > KEEP_MS || this.#followers.values().some(isSuccessor)
  }

  #forget(account: Account): void {
    this.#endStream(this.#followers.get(account) as Follower, ENDED)
    this.#followers.delete(account)
  }

  #sendSoon(): void {
    if (this.#isSendDue || this.#streams === 0) return
    const { clock } = this.#options
    this.#isSendDue = true
    clock.after(Math.max(this.#sentMs + PACE_MS - clock.now(), 0), () => {
      this.#isSendDue = false
      this.#sentMs = clock.now()
      this.#send('entries')
    })
  }

  #send(cause: 'entries' | 'heartbeat' | 'check'): void {
    const { freshness, time } = this.#member
    const source = { freshMs: freshness.freshMs, timeMs: time.now() }
    freshness.ask()
    for (const follower of this.#followers.values()) {
      if (cause === 'check' && follower.stream?.hasBound !== true) continue
      try {
        const bytes = follower.stream?.send(source, cause !== 'entries') ?? 0
        this.#sentBytes += bytes
        if (bytes > 0 && !follower.stream?.isIdle) this.#sendSoon()
      } catch (error) {
        if (!(error instanceof EpaxosError)) throw error
        this.#endStream(follower, error)
      }
    }
    this.#options.flush()
  }

  #endStream(follower: Follower, error: EpaxosError): void {
    const { stream } = follower
    if (stream === null) return
    follower.stream = null
    this.#streams--
    stream.end(error)
  }

  /** The followers that are connected, or were lost recently. */
  get status(): FollowerStatus[] {
    const nowMs = this.#options.clock.now()
    return Array.from(this.#followers.values(), ({ account, report: { name, known, ageMs }, reportedMs, stream }) => ({
      name,
      known,
      // A follower that has stopped reporting has presumably stopped applying.
      ageMs: ageMs === null ? null : Math.round(ageMs + Math.max(nowMs - reportedMs - 2 * REPORT_MS, 0)),
      isStreaming: stream !== null,
      isConnected: !account.isClosed,
      lastSeenMs: Math.round(nowMs - reportedMs),
    }))
  }

  /** The names of the connected followers that do not support a version. */
  lacking(version: ClusterVersion): string[] {
    return this.status.flatMap(({ name, known, isConnected }) => (isConnected && !supports(known, version) ? name : []))
  }

  get metrics(): FeedMetrics {
    const all = this.status.filter(({ isConnected }) => isConnected)
    return {
      followers: all.length,
      followersMaxAgeMs: Math.max(0, ...all.map(({ ageMs }) => ageMs ?? 0)),
      followersLogBytes: this.#log?.bytes ?? 0,
      followersSentBytes: this.#sentBytes,
      followersCheckpoints: this.#checkpoints,
    }
  }
}
