import type { Vector } from '../engine/engine.ts'
import { contradiction } from './assert.ts'
import type { Context } from './context.ts'
import { equal } from './executed.ts'
import type { Heartbeat } from './messages.ts'
import type { Peer } from './peers.ts'

// Replicas compare their states in heartbeats (protocol.md §9, Divergence): the whole hash while nothing executes, and
// the sums of change-sums.ts at all times.

/** A difference must persist this long, in ms, so that every peer that is up has reported its state meanwhile. */
const LASTING_MS = 1000

/** What makes the states of replicas differ although they have executed the same instances. */
export const DIVERGENCE_CAUSES =
  'a command was changed without a new version, a footprint omits a key that its command reads or writes, apply() ' +
  'is not deterministic, or snapshot() of a machine without checksums gives different bytes for equal states, as ' +
  'when it does not sort its entries'

/** Why an outvoted replica serves no clients. */
export const OUTVOTED = 'outvoted: the state differs from that of the peers'

const RECOVERY =
  'The majority may be the side that is wrong: compare the releases and the Node versions of all members, and keep ' +
  'this data directory. See docs/backup.md#replicas-have-diverged'

/**
 * Returns the state hash for a heartbeat, or 0. The hash is reported only if the state has not changed since the last
 * heartbeat: under load, hashing would cost time and no peer could compare the result. The state must also correspond
 * exactly to the durably executed prefixes that the heartbeat reports.
 */
export function stateHashToReport(context: Context): number {
  const executed = context.executed.vector
  const isStable = equal(executed, context.lastExecuted) && equal(executed, context.durably.set.vector)
  context.lastExecuted = executed
  return isStable ? (context.options.stateHash?.() ?? 0) : 0
}

/** Returns `Heartbeat.sums` for a heartbeat that reports `executed`. */
export function sumsToReport(context: Context, executed: Vector): Vector {
  return executed.map((slot, row) => context.row(row).sums.report(slot))
}

/** Drops the sums that no peer will report any more. {@link stopIfOutvoted} must first compare the pending reports. */
export function truncateSums(context: Context): void {
  for (const { sums, truncated } of context.rows) sums.truncate(truncated)
}

/** Compares a heartbeat with the state of this replica. Throws like {@link stopIfOutvoted}. */
export function compareStates(context: Context, peer: Peer, heartbeat: Heartbeat): void {
  compareHashes(context, peer, heartbeat)
  comparePending(context, peer)
  for (const [row, sum] of heartbeat.sums.entries()) {
    const slot = heartbeat.executed[row] as number
    if (sum === 0) continue
    if (slot <= context.executed.prefix(row)) compareSums(context, peer, row, slot, sum)
    // The oldest report is kept, because a replica that always lags would never reach the newest one.
    else if (!peer.pendingSums.has(row)) peer.pendingSums.set(row, { slot, sum })
  }
  stopIfOutvoted(context)
}

function compareHashes(context: Context, peer: Peer, { state, executed }: Heartbeat): void {
  if (state === 0 || !equal(context.executed.vector, executed)) return
  const own = context.options.stateHash?.() ?? 0
  if (own !== 0) noteResult(context, peer, 'hash', own === state)
}

function comparePending(context: Context, peer: Peer): void {
  for (const [row, { slot, sum }] of peer.pendingSums) {
    if (slot > context.executed.prefix(row)) continue
    peer.pendingSums.delete(row)
    compareSums(context, peer, row, slot, sum)
  }
}

function compareSums(context: Context, peer: Peer, row: number, slot: number, sum: number): void {
  const own = context.row(row).sums.report(slot)
  if (own !== 0) noteResult(context, peer, row, own === sum)
}

function noteResult(context: Context, { differences }: Peer, compared: number | 'hash', isEqual: boolean): void {
  if (isEqual) {
    // A sum agrees again only if a state was replaced. Its hash is then out of date, and under load no other follows.
    if (differences.delete(compared)) differences.delete('hash')
    return
  }
  if (differences.size === 0) context.differentSinceMs = context.nowMs
  differences.add(compared)
}

/**
 * Updates `Context.isOutvoted`. Returns the number of peers that differ, or 0 if more members agree with this replica:
 * one faulty member must not stop the others. A peer counts for neither side if it has sent no heartbeat yet, or has
 * been down since before the difference appeared.
 */
export function countVotes(context: Context): number {
  const { peers, options } = context
  for (const peer of peers.others) if (peer.pendingSums.size > 0) comparePending(context, peer)
  let [agreeing, against] = [1, 0]
  for (const { differences, alive, sentMs, heartbeatMs } of peers.others) {
    if (differences.size > 0) against++
    else if ((alive && sentMs > 0) || heartbeatMs >= context.differentSinceMs) agreeing++
  }
  const wasOutvoted = context.isOutvoted
  context.isOutvoted = against >= agreeing
  if (context.isOutvoted && !wasOutvoted) {
    context.voidSums()
    options.onOutvoted?.()
  }
  return against < agreeing ? 0 : against
}

/** Counts the votes. Throws `contradiction` if this replica stays outvoted, once its sums are durably void. */
export function stopIfOutvoted(context: Context): void {
  const against = countVotes(context)
  const { differentSinceMs, nowMs, durableNumber, voidNumber } = context
  if (against === 0 || nowMs < differentSinceMs + LASTING_MS || durableNumber < voidNumber) return
  const { vector } = context.executed
  const why = `state divergence: ${against} peer(s) differ after executing the same instances [${vector}]`
  throw contradiction(`${why}: ${DIVERGENCE_CAUSES}. ${RECOVERY}`)
}
