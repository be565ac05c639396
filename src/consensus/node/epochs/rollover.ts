import { type CheckpointAsk, Refuses } from '../../../core/protocol/messages.ts'
import type { Clock } from '../../base/clock.ts'
import type { Logger } from '../base/logger.ts'
import { growsBacklog, type LagById } from '../limits/backlog.ts'
import type { Member } from '../member/member.ts'
import type { ClusterView } from './cluster-view.ts'
import type { NodeState } from './node-state.ts'

export interface EpochRolloverOptions {
  /** The size of the backlog above which the epoch rolls over, as {@link EpochRollover} explains; 0 for no limit. */
  readonly limitBytes: number
  readonly node: Pick<NodeState, 'notReady' | 'linked'> & {
    readonly member: Pick<Member, 'backlog' | 'hasSpace'> | null
  }
  readonly cluster: Pick<ClusterView, 'refusesOf'>
  /** Whether this replica is sending the state to a joining replica, or writing this epoch's first full checkpoint. */
  readonly isTransferring: () => boolean
  /** Notifies the other members that the epoch must not end yet; they call {@link EpochRollover.postpone}. */
  readonly notifyPeers: () => void
  /** Starts the next epoch with the same members. Rejects with an `EpaxosError` on failure. */
  readonly rollOver: () => Promise<void>
  readonly clock: Clock
  readonly logger: Logger
}

/** A backlog above this size also triggers a rollover if the disk cannot hold the same amount again. */
const LARGE_BYTES = 16 << 20

const POLL_MS = 1000

/** How long a peer's report of a state transfer postpones rollovers. It spans several polls, as reports may be lost. */
const POSTPONE_MS = 3000

/** The delay after a failed rollover. */
const RETRY_MS = 10_000

/**
 * A rollover waits for a peer's stalled transfer for this long, or for as long as the transfer had been making
 * progress, whichever is longer.
 */
const PROGRESS_TIMEOUT_MS = 10_000

/** The period in which a peer was seen to make progress. */
interface Progress {
  readonly sinceMs: number
  readonly atMs: number
}

/** The progress of a peer that fetches a checkpoint from this replica. */
interface Fetch extends Progress {
  /** The last chunk that was requested. */
  readonly chunk: number
}

/** The progress of a member that was down, until it has nearly caught up. */
interface Rejoin extends Progress {
  readonly minInstances: number
}

const DOWN: Rejoin = { minInstances: Number.POSITIVE_INFINITY, sinceMs: 0, atMs: Number.NEGATIVE_INFINITY }

/**
 * Bounds the backlog: what the other members retain for one that is down (protocol.md §11). When the backlog exceeds
 * `limitBytes` or the memory set aside for it, they start the next epoch with the same members, which drops the
 * backlog. No member is removed: the one that was down returns through a checkpoint of the current epoch. Every member
 * decides this independently, and the first proposal wins.
 *
 * A rollover would restart any state transfer, so it is postponed while a transfer makes progress. Each member notifies
 * the others of the transfers that it sees. Before the backlog fills the disk space that is set aside for the journal,
 * the rollover becomes overdue, and stops waiting.
 */
export class EpochRollover {
  readonly #options: EpochRolloverOptions
  #stopTimer: () => void = () => {}
  #isRunning = false
  /** The earliest time of the next attempt. */
  #retryMs = 0
  /** When each peer last reported a transfer. */
  readonly #notices = new Map<number, number>()
  #postponedMs = Number.NEGATIVE_INFINITY
  /** The transfers in this epoch, by peer. */
  readonly #fetches = new Map<number, Fetch>()
  readonly #rejoins = new Map<number, Rejoin>()

  constructor(options: EpochRolloverOptions) {
    this.#options = options
  }

  start(): void {
    this.#stopTimer = this.#options.clock.every(POLL_MS, () => this.poll(false))
  }

  stop(): void {
    this.#stopTimer()
  }

  /** Records that a peer fetches a checkpoint from this replica. Restarting the fetch does not count as progress. */
  onCheckpointRequest(peer: number, { chunk }: Pick<CheckpointAsk, 'chunk'>): void {
    const nowMs = this.#options.clock.now()
    const before = this.#fetches.get(peer)
    if (before !== undefined && chunk <= before.chunk) return
    // An earlier fetch that ended or stalled does not count towards the current fetch.
    const sinceMs = before !== undefined && isRecent(before, nowMs) ? before.sinceMs : nowMs
    this.#fetches.set(peer, { chunk, sinceMs, atMs: nowMs })
  }

  /** Called when a new epoch starts. Forgets the fetches, so that a peer whose fetch had stalled is awaited again. */
  begin(): void {
    this.#fetches.clear()
  }

  /** Whether rollovers are postponed by a state transfer, on this replica or on another member. */
  get isPostponed(): boolean {
    return this.#options.clock.now() - this.#postponedMs <= POSTPONE_MS
  }

  /** Called when another member reports a state transfer. */
  postpone(peer: number): void {
    this.#postponedMs = this.#options.clock.now()
    this.#notices.set(peer, this.#postponedMs)
  }

  /** @param isOverdue whether the backlog must be discarded even if a peer has to restart its transfer */
  poll(isOverdue: boolean): void {
    const { node, cluster, isTransferring, notifyPeers, clock } = this.#options
    const nowMs = clock.now()
    const kept = node.member?.backlog ?? null
    if (kept === null) return
    const far = kept.lags.filter(growsBacklog)
    this.#trackRejoins(far, nowMs)
    const isTransferringHere = isTransferring()
    // A peer that waits for a checkpoint which is still being written cannot make progress, so it does not time out.
    for (const [peer, fetch] of this.#fetches) {
      if (isTransferringHere && isRecent(fetch, nowMs)) this.#fetches.set(peer, { ...fetch, atMs: nowMs })
      // A disconnected peer may just be loading the checkpoint. So it is waited for until the backlog throttles writes.
      if (isOverdue || (kept.fillsJournal && !node.linked.has(peer))) this.#fetches.delete(peer)
    }
    if (isOverdue) this.#rejoins.clear()
    const isWaitedFor = [...this.#fetches.values(), ...this.#rejoins.values()].some((one) => isRecent(one, nowMs))
    if (isWaitedFor || isTransferringHere) {
      this.#postponedMs = nowMs
      return notifyPeers()
    }
    if (!(kept.needsRollover || this.#exceedsLimit(kept.bytes)) || far.length === 0 || node.notReady !== null) return
    if (this.#isRunning || nowMs < this.#retryMs) return
    for (const [peer, atMs] of this.#notices) {
      // A peer that refuses writes but does not lag may be writing the checkpoint that lets it trim its full journal.
      // A rollover would abort that checkpoint.
      const isFull = cluster.refusesOf(peer) === Refuses.writes && !far.some(({ id }) => id === peer)
      if (nowMs - atMs <= POSTPONE_MS && (isFull || !isOverdue)) return
    }
    void this.#rollOver(kept.bytes, far)
  }

  #exceedsLimit(bytes: number): boolean {
    const { limitBytes, node } = this.#options
    return limitBytes > 0 && (bytes > limitBytes || (bytes > LARGE_BYTES && node.member?.hasSpace(bytes) === false))
  }

  /** Tracks returning members, which have the epoch's initial state but still lack the writes since then. */
  #trackRejoins(far: readonly LagById[], nowMs: number): void {
    for (const id of this.#rejoins.keys()) if (!far.some((lag) => lag.id === id)) this.#rejoins.delete(id)
    for (const { id, isUp, instances } of far) {
      const before = this.#rejoins.get(id)
      if (!isUp) this.#rejoins.set(id, DOWN)
      // A member that was never down is just slow, and can catch up in the next epoch.
      else if (before !== undefined && instances < before.minInstances) {
        this.#rejoins.set(id, {
          minInstances: instances,
          sinceMs: before === DOWN ? nowMs : before.sinceMs,
          atMs: nowMs,
        })
      }
    }
  }

  async #rollOver(backlogBytes: number, far: readonly LagById[]): Promise<void> {
    const { limitBytes, rollOver, clock, logger } = this.#options
    this.#isRunning = true
    const down = far.map(({ id }) => id)
    logger.warn(
      { down, backlogBytes, limitBytes },
      'backlog for down or lagging members is too large; starting a new epoch to discard it',
    )
    try {
      await rollOver()
    } catch (error) {
      const { code, message } = error as { code?: string; message: string }
      logger.error({ code, error: message }, 'failed to start a new epoch to discard the backlog')
      this.#retryMs = clock.now() + RETRY_MS
    }
    this.#isRunning = false
  }
}

function isRecent({ sinceMs, atMs }: Progress, nowMs: number): boolean {
  return nowMs - atMs <= Math.max(PROGRESS_TIMEOUT_MS, atMs - sinceMs)
}
