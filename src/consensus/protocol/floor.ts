import type { Vector } from '../engine/engine.ts'
import type { Context } from './context.ts'
import { union } from './executed.ts'

/** Instances forgotten in one step: a turn stays short, however many a member held back. */
const MAX_TRUNCATED_PER_TURN = 2048

/**
 * A of protocol.md §10: what every member has executed durably, as far as this replica and its peers know. It never
 * falls.
 */
export function raiseFloor(context: Context, known: Vector): void {
  const { peers, durably } = context
  const everywhere = durably.set.vector.map((own, row) =>
    peers.others.reduce((min, { executed }) => Math.min(min, executed[row] as number), own),
  )
  context.floor = union(context.floor, union(everywhere, known))
}

/** The floor as far as this replica has executed durably: it announces no more. */
export function floorToAnnounce(context: Context): Vector {
  return context.durably.set.vector.map((own, row) => Math.min(own, context.floor[row] as number))
}

/** What is kept of committed instances because some member has not executed them. */
export interface Backlog {
  readonly instances: number
  /** Of memory, besides the index: outcomes, and the batches that no journal holds. */
  readonly bytes: number
}

/** A member that has not executed everything that is executed here, as far as this replica knows. */
export interface Lag {
  /** Its row. */
  readonly peer: number
  readonly isUp: boolean
  /** The instances that it lacks. */
  readonly instances: number
}

/**
 * Forgets what every member has executed durably. It lags: a replica whose proposals do not name what others have
 * forgotten would lose the fast path, so first every peer that is up announces that it knows.
 */
export function truncate(context: Context): void {
  if (context.openSnapshots > 0) return
  let left = MAX_TRUNCATED_PER_TURN
  for (const row of context.rows) {
    const upTo = Math.min(truncationLimit(context, row.row), row.dropped + left)
    if (upTo <= row.dropped) continue
    left -= upTo - row.dropped
    context.counts.truncatedInstances += upTo - row.dropped
    row.drop(upTo)
  }
  if (left < MAX_TRUNCATED_PER_TURN) context.engine.truncate(context.dropped)
}

function truncationLimit({ floor, durably, peers }: Context, row: number): number {
  const own = Math.min(floor[row] as number, durably.set.prefix(row))
  const announced = peers.others.filter(({ alive }) => alive).map((peer) => peer.floor[row] as number)
  return Math.min(own, ...announced)
}
