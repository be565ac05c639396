import type { Lag } from '../../../core/protocol/floor.ts'

/** A live member that lags by at most this many instances reaches the next epoch without a checkpoint. */
const NEAR_INSTANCES = 256

/** The instances that a replica retains because some members have not executed them (protocol.md §10). */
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

/** How far a member lags. It is named by its id, which unlike its index stays the same in the next epoch. */
export interface LagById extends Omit<Lag, 'peer'> {
  readonly id: number
  /** Whether it has not executed what this replica had executed a second ago, however few instances that is. */
  readonly isBehindInTime?: boolean
}

/** Whether a member is down, or so far behind in time or in instances that the backlog keeps growing. */
export function growsBacklog({ isUp, isBehindInTime = false, instances }: Omit<LagById, 'id'>): boolean {
  return !isUp || isBehindInTime || instances > NEAR_INSTANCES
}
