import type { Lag } from '../../../core/protocol/floor.ts'

/** A live member that lags by at most this many instances reaches the next epoch without a checkpoint. */
const NEAR_INSTANCES = 256

/** What a replica retains because some member has not executed it, and for which members (protocol.md §10). */
export interface Backlog {
  /** Its approximate size, in memory and in the journal. */
  readonly bytes: number
  /** Whether it takes so much of its share of the memory or of the disk that a new epoch should discard it. */
  readonly needsRollover?: boolean
  /** Whether it fills so much of the journal's share of the disk that writes are throttled. */
  readonly fillsJournal?: boolean
  /** Members that have not executed everything that is executed here. */
  readonly lags: readonly LagById[]
}

/** A {@link Lag} with the id of its member, which outlasts the epoch, instead of the row. */
export interface LagById extends Omit<Lag, 'peer'> {
  readonly id: number
  /** See `JournalShare.late`. */
  readonly isLate?: boolean
}

/** Whether a member is down or lags so far that the backlog keeps growing. */
export function isFar({ isUp, isLate = false, instances }: Omit<LagById, 'id'>): boolean {
  return !isUp || isLate || instances > NEAR_INSTANCES
}
