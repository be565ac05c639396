import type { Lag } from '../../../core/protocol/floor.ts'
import type { CoreStatus } from '../../../core/protocol/handle.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'
import { Throttle } from '../limits/throttle.ts'
import type { WriteLimits } from '../limits/write-limits.ts'
import type { MemberOptions } from './member-options.ts'

/** A live member that lags by at most this many instances reaches the next epoch without a checkpoint. */
const NEAR_INSTANCES = 256

interface BacklogParts {
  readonly options: Pick<MemberOptions, 'engine' | 'backlogLimitBytes' | 'listener'>
  readonly core: CoreStatus
  readonly checkpointer: Pick<Checkpointer, 'owedBytes'> | null
  readonly limits: Pick<WriteLimits, 'maxWriteBytes'>
}

/** What a replica retains because some member has not executed it, and for which members (protocol.md §10). */
export interface Backlog {
  /** Its approximate size, in memory and in the journal. */
  readonly bytes: number
  /** Whether it takes so much memory or disk that a rollover to a new epoch should discard it. */
  readonly needsRollover?: boolean
  /** Whether it fills so much of the journal's share of the disk that writes are throttled. */
  readonly fillsJournal?: boolean
  /** Members that have not executed everything that is executed here. */
  readonly lags: readonly LagById[]
}

/** How far a member lags. It is named by its id, which unlike its row stays the same in the next epoch. */
export interface LagById extends Omit<Lag, 'peer'> {
  readonly id: number
  /** Whether the member has yet to execute what this replica had executed a second ago. */
  readonly isLate?: boolean
}

/**
 * The approximate size of everything that is committed and not truncated: the conflict index, outcomes and batches in
 * memory, and the part of the journal that is retained only for its batches.
 */
export function backlogBytes({ options, core, checkpointer }: BacklogParts): number {
  return options.engine.bytes + core.backlog.bytes + (checkpointer?.owedBytes ?? 0)
}

/** Whether a member is down or lags so far that the backlog keeps growing. */
export function isFar({ isUp, isLate = false, instances }: Omit<LagById, 'id'>): boolean {
  return !isUp || isLate || instances > NEAR_INSTANCES
}

/**
 * Enforces the operator's limit of the backlog while a state transfer postpones the rollover of the epoch. At any other
 * time the epoch rolls over, or the failure to do so is logged.
 */
export class BacklogThrottle extends Throttle {
  constructor(member: BacklogParts) {
    const { options, core, checkpointer, limits } = member
    super({
      // Without a disk there are no epoch rollovers.
      limitBytes: checkpointer === null ? 0 : options.backlogLimitBytes,
      backlogBytes: () => (options.listener.isPostponed() && core.lags.some(isFar) ? backlogBytes(member) : 0),
      accept: (maxBytes) => {
        limits.maxWriteBytes.backlog = maxBytes
      },
    })
  }
}
