import type { Engine } from '../../engine/engine.ts'
import type { Core } from '../../protocol/core.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'

/** A member that is up and lacks no more instances than this follows into the next epoch by itself. */
const NEAR_INSTANCES = 256

/** What a replica keeps because some member has not executed it, and for whom (protocol.md §10). */
export interface Backlog {
  /** See {@link backlogBytes}. */
  readonly bytes: number
  /** Members that have not executed everything that is executed here. */
  readonly lags: readonly Lag[]
}

export interface Lag {
  readonly id: number
  readonly isUp: boolean
  /** The instances that it lacks. */
  readonly instances: number
}

/**
 * About all that is committed and not forgotten: the index, outcomes and batches in memory, and the batches in the part
 * of the journal that nothing else needs.
 */
export function backlogBytes(core: Core, engine: Engine, checkpointer: Pick<Checkpointer, 'owedBytes'> | null): number {
  return engine.bytes + core.backlog.bytes + (checkpointer?.owedBytes ?? 0)
}

/** Whether a member lacks so much that more and more is kept for it. */
export function isFar({ isUp, instances }: Omit<Lag, 'id'>): boolean {
  return !isUp || instances > NEAR_INSTANCES
}
