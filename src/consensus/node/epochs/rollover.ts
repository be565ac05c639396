import type { CheckpointAsk } from '../../protocol/messages.ts'
import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'
import { type Backlog, isFar, type Lag } from '../member/backlog.ts'

export interface EpochRolloverOptions {
  /** 0 for no limit. */
  readonly limitBytes: number
  /** Null at a replica that takes no part, or is no member. */
  readonly backlog: () => Backlog | null
  /** Whether the disk has space for so many bytes, besides what must stay free. */
  readonly hasSpace: (bytes: number) => boolean
  /** Whether this replica may begin a change of the epoch now. */
  readonly isReady: () => boolean
  /** Whether a state is on its way here: to a replica that joins, or to the disk for the first time in this epoch. */
  readonly isTransferring: () => boolean
  /** Tells the other members that the epoch must not end yet: they call {@link EpochRollover.postpone}. */
  readonly notifyPeers: () => void
  /** Begins the next epoch with the same members. Rejects with an `EpaxosError` if there is none. */
  readonly rollOver: () => Promise<void>
  readonly clock: Clock
  readonly logger: Logger
}

/** More than this may not be kept either if as much again does not fit on the disk. */
const LARGE_BYTES = 16 << 20

const POLL_MS = 1000

/** What a member says of a state that is on its way counts for so long: some polls may get lost. */
const POSTPONE_MS = 3000

/** After a renewal that was refused. */
const RETRY_MS = 10_000

/** Whoever gets no further for so long, or for as long as it took until then, is not waited for. */
const PROGRESS_TIMEOUT_MS = 10_000

/** Somebody who gets further, as far as that shows here. */
interface Progress {
  readonly sinceMs: number
  readonly atMs: number
}

/** Of a checkpoint that is fetched here. */
interface Fetch extends Progress {
  /** The last one that was asked for. */
  readonly chunk: number
}

/** Of a member that was away, until it lacks little. */
interface Rejoin extends Progress {
  readonly minInstances: number
}

const DOWN: Rejoin = { minInstances: Number.POSITIVE_INFINITY, sinceMs: 0, atMs: Number.NEGATIVE_INFINITY }

/**
 * A bound on what a member that stays away costs the others (protocol.md §11, Renewal): beyond it, they begin the next
 * epoch with the same members, and what the present one has kept goes with it. Nobody loses the seat: whoever was away
 * comes back by a checkpoint of the present epoch. Every member does this by itself, and the first one counts.
 *
 * Whoever takes a state would have to begin anew in the next epoch. So there is none while somebody gets further: each
 * member tells the others what it knows of that.
 */
export class EpochRollover {
  readonly #options: EpochRolloverOptions
  #stopTimer: () => void = () => {}
  #isRunning = false
  /** Not before this time. */
  #retryMs = 0
  #notifiedByPeerMs = Number.NEGATIVE_INFINITY
  #notifiedPeersMs = Number.NEGATIVE_INFINITY
  /** By peer, in this epoch. */
  readonly #fetches = new Map<number, Fetch>()
  readonly #rejoins = new Map<number, Rejoin>()

  constructor(options: EpochRolloverOptions) {
    this.#options = options
  }

  start(): void {
    this.#stopTimer = this.#options.clock.every(POLL_MS, () => this.#poll())
  }

  stop(): void {
    this.#stopTimer()
  }

  /** A replica fetches a checkpoint of this one. Whoever begins again and again gets no further. */
  onCheckpointRequest(peer: number, { chunk }: Pick<CheckpointAsk, 'chunk'>): void {
    const nowMs = this.#options.clock.now()
    const before = this.#fetches.get(peer)
    if (before !== undefined && chunk <= before.chunk) return
    // One that has ended, or stood still, says nothing of this one.
    const sinceMs = before !== undefined && isRecent(before, nowMs) ? before.sinceMs : nowMs
    this.#fetches.set(peer, { chunk, sinceMs, atMs: nowMs })
  }

  /** Another epoch has begun: everybody gets another try. */
  begin(): void {
    this.#fetches.clear()
  }

  /** Whether a state is on its way, here or at another member: no epoch is renewed before it is there. */
  get isPostponed(): boolean {
    return this.#options.clock.now() - Math.max(this.#notifiedByPeerMs, this.#notifiedPeersMs) <= POSTPONE_MS
  }

  /** Another member knows of a state that is on its way. */
  postpone(): void {
    this.#notifiedByPeerMs = this.#options.clock.now()
  }

  #poll(): void {
    const { backlog, isReady, isTransferring, notifyPeers, clock } = this.#options
    const nowMs = clock.now()
    const kept = backlog()
    if (kept === null) return
    const far = kept.lags.filter(isFar)
    this.#trackRejoins(far, nowMs)
    const isTransferringHere = isTransferring()
    // Whoever asks for a state that is being written gets no further before it is whole.
    for (const [peer, fetch] of this.#fetches) {
      if (isTransferringHere && isRecent(fetch, nowMs)) this.#fetches.set(peer, { ...fetch, atMs: nowMs })
    }
    const isWaitedFor = [...this.#fetches.values(), ...this.#rejoins.values()].some((one) => isRecent(one, nowMs))
    if (isWaitedFor || isTransferringHere) {
      this.#notifiedPeersMs = nowMs
      return notifyPeers()
    }
    if (!this.#exceedsLimit(kept.bytes) || far.length === 0 || !isReady()) return
    if (this.#isRunning || nowMs < this.#retryMs || nowMs - this.#notifiedByPeerMs <= POSTPONE_MS) return
    void this.#rollOver(kept.bytes, far)
  }

  #exceedsLimit(bytes: number): boolean {
    const { limitBytes, hasSpace } = this.#options
    return limitBytes > 0 && (bytes > limitBytes || (bytes > LARGE_BYTES && !hasSpace(bytes)))
  }

  /** Whoever has the state of this epoch still lacks what was written since. */
  #trackRejoins(far: readonly Lag[], nowMs: number): void {
    for (const id of this.#rejoins.keys()) if (!far.some((lag) => lag.id === id)) this.#rejoins.delete(id)
    for (const { id, isUp, instances } of far) {
      const before = this.#rejoins.get(id)
      if (!isUp) this.#rejoins.set(id, DOWN)
      // One that was never away is slow, and has its time in the next epoch.
      else if (before !== undefined && instances < before.minInstances) {
        this.#rejoins.set(id, {
          minInstances: instances,
          sinceMs: before === DOWN ? nowMs : before.sinceMs,
          atMs: nowMs,
        })
      }
    }
  }

  async #rollOver(backlogBytes: number, far: readonly Lag[]): Promise<void> {
    const { limitBytes, rollOver, clock, logger } = this.#options
    this.#isRunning = true
    const down = far.map(({ id }) => id)
    logger.warn(
      { down, backlogBytes, limitBytes },
      'backlog for down or lagging members is too large; starting an epoch rollover',
    )
    try {
      await rollOver()
    } catch (error) {
      const { code, message } = error as { code?: string; message: string }
      logger.error({ code, error: message }, 'epoch rollover failed')
      this.#retryMs = clock.now() + RETRY_MS
    }
    this.#isRunning = false
  }
}

function isRecent({ sinceMs, atMs }: Progress, nowMs: number): boolean {
  return nowMs - atMs <= Math.max(PROGRESS_TIMEOUT_MS, atMs - sinceMs)
}
