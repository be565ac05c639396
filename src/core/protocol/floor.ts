import type { Vector } from '../engine/engine.ts'
import type { Context } from './context.ts'
import { union } from './executed.ts'
import { LARGE_BATCH_BYTES } from './messages.ts'

/** Bounds the work of one turn, however large the backlog that a member has caused. */
const MAX_TRUNCATED_PER_TURN = 2048

/**
 * Raises the floor, A in protocol.md §10, to what every member has durably executed, as far as this replica and its
 * peers know. The floor never decreases.
 */
export function raiseFloor(context: Context, known: Vector): void {
  const { peers, durably } = context
  const everywhere = durably.set.vector.map((own, row) =>
    peers.others.reduce((min, { executed }) => Math.min(min, executed[row] as number), own),
  )
  context.floor = union(context.floor, union(everywhere, known))
}

/**
 * Returns the floor for a heartbeat, capped at what this replica has durably executed. Heartbeats overtake a proposal
 * with a large batch, which would lose the fast path if peers truncated beyond its dependencies, so those cap it too.
 */
export function floorToAnnounce(context: Context): Vector {
  let floor = context.durably.set.vector.map((own, row) => Math.min(own, context.floor[row] as number))
  for (const { attempt, batchBytes, initDeps } of context.row(context.id).open) {
    if (attempt?.kind !== 'preAccepting' || batchBytes <= LARGE_BATCH_BYTES) continue
    floor = floor.map((slot, row) => Math.min(slot, initDeps?.[row] as number))
  }
  return floor
}

/** The committed instances that are retained because some member has not executed them. */
export interface Backlog {
  readonly instances: number
  /** The memory used, excluding the conflict index: outcomes, and the batches that are not in the journal. */
  readonly bytes: number
}

/** A member that, as far as this replica knows, has not executed everything that this replica has. */
export interface Lag {
  /** The row of the member. */
  readonly peer: number
  readonly isUp: boolean
  /** The number of instances that the member lacks. */
  readonly instances: number
}

/**
 * Truncates the instances that every member has durably executed, once every peer that is up has announced that floor.
 * Without the delay, a peer's proposals would omit instances that others have truncated, and lose the fast path.
 */
export function truncate(context: Context): void {
  if (context.openSnapshots > 0) return
  let left = MAX_TRUNCATED_PER_TURN
  for (const row of context.rows) {
    const upTo = Math.min(truncationLimit(context, row.row), row.truncated + left)
    if (upTo <= row.truncated) continue
    left -= upTo - row.truncated
    context.counts.truncatedInstances += upTo - row.truncated
    row.truncate(upTo)
  }
  if (left < MAX_TRUNCATED_PER_TURN) context.engine.truncate(context.truncated)
}

function truncationLimit({ floor, durably, peers }: Context, row: number): number {
  let limit = Math.min(floor[row] as number, durably.set.prefix(row))
  for (const peer of peers.others) if (peer.alive) limit = Math.min(limit, peer.floor[row] as number)
  return limit
}
