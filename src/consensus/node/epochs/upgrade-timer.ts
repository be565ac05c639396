import { type ClusterVersion, isSameClusterVersion } from '../../../core/protocol/cluster-version.ts'
import type { Clock } from '../../base/clock.ts'
import type { PendingUpgrade, PendingUpgradeStore } from '../../storage/pending-upgrade.ts'
import type { Logger } from '../base/logger.ts'

/**
 * All members must also have been up without a break for this fraction of the delay of an automatic upgrade
 * (`afterMs`). So the upgrade does not start in the middle of a deployment, or right after the restart of a cluster
 * that was stopped for a day.
 */
const STEADY_PART = 1 / 100

export interface UpgradeTimerOptions {
  /** How long all members must support a newer version before the automatic upgrade. */
  readonly afterMs: number
  /** Stores when the delay began; absent if the replica has no data directory. */
  readonly pendingUpgrade?: PendingUpgradeStore | undefined
  readonly clock: Pick<Clock, 'now' | 'wall'>
  readonly logger: Logger
}

/** Counts the time since all members first supported a newer cluster version, across restarts. */
export class UpgradeTimer {
  /** The version that is waited for, and since when; null while no count is running. Only this class changes it. */
  pending: PendingUpgrade | null
  readonly #options: UpgradeTimerOptions
  /** When the count began, and since when all members are up, in ms of the monotonic clock, which does not jump. */
  #sinceMs = 0
  #steadySinceMs = Number.POSITIVE_INFINITY

  constructor(options: UpgradeTimerOptions) {
    const { pendingUpgrade, clock } = options
    this.#options = options
    this.pending = pendingUpgrade?.read() ?? null
    // A stored time in the future counts as now. It is not overwritten, because the clock may be wrong only now.
    if (this.pending !== null) this.#sinceMs = clock.now() - Math.max(clock.wall() - this.pending.sinceMs, 0)
  }

  /** Call this while all members are up and support this version. Returns whether the upgrade is due. */
  count(version: ClusterVersion): boolean {
    const { afterMs, clock } = this.#options
    const nowMs = clock.now()
    if (this.pending === null || !isSameClusterVersion(this.pending, version)) {
      this.#sinceMs = nowMs
      this.#store({ ...version, sinceMs: Math.floor(clock.wall()) })
    }
    this.#steadySinceMs = Math.min(this.#steadySinceMs, nowMs)
    return nowMs - this.#sinceMs >= afterMs && nowMs - this.#steadySinceMs >= STEADY_PART * afterMs
  }

  /** How long ago the delay ended, in ms. It is valid only while {@link pending} is set. */
  get overdueMs(): number {
    return this.#options.clock.now() - this.#sinceMs - this.#options.afterMs
  }

  /** Call this while a member is down. The count goes on. */
  interrupt(): void {
    this.#steadySinceMs = Number.POSITIVE_INFINITY
  }

  reset(): void {
    this.#store(null)
  }

  #store(pending: PendingUpgrade | null): void {
    this.pending = pending
    try {
      this.#options.pendingUpgrade?.write(pending)
    } catch (error) {
      this.#options.logger.warn({ error: (error as Error).message }, 'failed to record the time of a pending upgrade')
    }
  }
}
