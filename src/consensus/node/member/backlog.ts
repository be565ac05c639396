import type { Engine } from '../../engine/engine.ts'
import type { Core } from '../../protocol/core.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'

/** A live member that lags by at most this many instances reaches the next epoch without a checkpoint. */
const NEAR_INSTANCES = 256

/** What a replica retains because some member has not executed it, and for which members (protocol.md §10). */
export interface Backlog {
  /** See {@link backlogBytes}. */
  readonly bytes: number
  /** Members that have not executed everything that is executed here. */
  readonly lags: readonly Lag[]
}

export interface Lag {
  readonly id: number
  readonly isUp: boolean
  /** The number of instances that the member lacks. */
  readonly instances: number
}

/**
 * The approximate size of everything that is committed and not truncated: the index, outcomes and batches in memory,
 * and the part of the journal that is retained only for its batches.
 */
export function backlogBytes(core: Core, engine: Engine, checkpointer: Pick<Checkpointer, 'owedBytes'> | null): number {
  return engine.bytes + core.backlog.bytes + (checkpointer?.owedBytes ?? 0)
}

/** Whether a member is down or lags so far that the backlog keeps growing. */
export function isFar({ isUp, instances }: Omit<Lag, 'id'>): boolean {
  return !isUp || instances > NEAR_INSTANCES
}
