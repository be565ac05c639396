import type { Context } from './context.ts'
import { compareStates, stateHashToReport, stopIfOutvoted, sumsToReport, truncateSums } from './divergence.ts'
import { union } from './executed.ts'
import { floorToAnnounce, raiseFloor } from './floor.ts'
import type { Row } from './instance.ts'
import { askForLost } from './liveness.ts'
import { type Heartbeat, MessageType, Refuses } from './messages.ts'
import { type Peer, WIDE_AREA_MS } from './peers.ts'
import { applyClaims, isHeartbeatInRange, reachOf } from './ranges.ts'
import { probePeer } from './reads.ts'
import { OUTAGE_MS, OUTAGE_SILENCE_MS } from './timing.ts'

/** Weight of a new round-trip measurement in the smoothed one. */
const SMOOTHING = 1 / 8

export function sendHeartbeats(context: Context): void {
  if (context.nowMs < context.heartbeatMs) return
  const { heartbeatMs, idleHeartbeatMs } = context.timing
  const lateMs = context.nowMs - context.heartbeatMs
  context.heartbeatMs = context.nowMs + (isIdle(context) ? idleHeartbeatMs : heartbeatMs)
  context.lastHeartbeatMs = context.nowMs
  raiseFloor(context, context.floor)
  const committed = context.rows.map((row) => row.committedPrefix)
  const executed = context.durably.set.vector
  const journal = context.durableNumber
  const state = stateHashToReport(context)
  stopIfOutvoted(context)
  truncateSums(context)
  const sums = sumsToReport(context, executed)
  const floor = context.announcedFloor
  // Earlier proposals may not include the new floor, and are sent only once they are durable. They must go first.
  const next = floorToAnnounce(context)
  context.afterDurable(context.lastNumber, () => {
    context.announcedFloor = next
  })
  context.peers.updateFloor(context.quorums.slow, context.options.wideAreaMs)
  const forwardingCost = context.options.forwardingCost?.(lateMs) ?? 0
  for (const peer of context.peers.others) {
    const echoMs = peer.sentMs === 0 ? 0 : peer.sentMs + (context.nowMs - peer.heartbeatMs)
    const { epoch, nowMs } = context
    context.sendNow(peer.id, {
      type: MessageType.heartbeat,
      epoch,
      sentMs: nowMs,
      echoMs,
      committed,
      executed,
      floor,
      journal,
      state,
      sums,
      rowFloor: rowFloorToAnnounce(context),
      wallMs: context.options.wallClocks?.now() ?? 0,
      refuses: context.options.refuses?.() ?? Refuses.nothing,
      memoryLimit: context.options.memoryLimits?.own.memoryLimit ?? 0,
      diskLimit: context.options.memoryLimits?.own.diskLimit ?? 0,
      forwardingCost,
      fullForwardingMs: context.options.fullForwardingMs?.() ?? 0,
      transfers: context.options.transfers?.(peer.id) ?? [],
      peerBytes: context.options.shares?.own.peerBytes ?? 0,
      sessionBytes: context.options.shares?.own.sessionBytes ?? 0,
      journalMib: context.options.shares?.own.journalMib ?? 0,
    })
  }
}

/** Whether nothing is open, as far as this replica knows. There may still be lazy records to write. */
export function isIdle(context: Context): boolean {
  if (context.isWriting || context.timedAttempts.size + context.reads.probes.size > 0) return false
  return !context.rows.some((row) => isOpen(context, row))
}

/** Whether the row has an instance that is uncommitted here, or that is known to be committed only elsewhere. */
function isOpen({ peers }: Context, row: Row): boolean {
  if (row.committedPrefix < row.highest || row.askDueMs > 0) return true
  return peers.others.some(({ alive, committed }) => alive && (committed[row.row] as number) > row.committedPrefix)
}

/** The row floor is announced only once it is committed: open slots would block every instance that depends on it. */
function rowFloorToAnnounce({ ownSlots, id, rows }: Context): number {
  const { floor } = ownSlots
  return (rows[id] as Row).committedPrefix >= floor ? floor : 0
}

export function onHeartbeat(context: Context, from: number, message: Heartbeat): void {
  if (!isHeartbeatInRange(context, message)) {
    context.counts.drops.heartbeat++
    return
  }
  const peer = context.peers.of(from)
  if (peer.sentMs === 0) {
    askForLost(context, message.committed)
    // The peer's link is now up as well, so any responses that it sent earlier were lost.
    probePeer(context, from)
    // An immediate heartbeat gives the peer the round-trip time, which it needs to compare the clocks.
    if (context.options.wallClocks !== undefined) context.heartbeatMs = context.nowMs
  }
  peer.sentMs = message.sentMs
  peer.heartbeatMs = context.nowMs
  peer.committed = message.committed
  peer.executed = union(peer.executed, message.executed)
  peer.floor = union(peer.floor, message.floor)
  raiseFloor(context, message.floor)
  peer.journal = Math.max(peer.journal, message.journal)
  peer.transfers = message.transfers
  // The ports send their clients elsewhere at the end of a turn.
  if (peer.refuses !== message.refuses) context.calmUntilMs = 0
  peer.refuses = message.refuses
  peer.forwardingCost = message.forwardingCost
  peer.fullForwardingMs = message.fullForwardingMs
  context.options.memoryLimits?.onPeerLimits(from, message)
  context.options.shares?.onPeerShares(from, message)
  peer.rowFloor = Math.max(peer.rowFloor, Math.min(message.rowFloor, reachOf(context, from)))
  compareStates(context, peer, message)
  if (message.echoMs >= peer.outageMs) peer.outageMs = 0
  if (message.echoMs > 0) {
    const measured = Math.max(0, context.nowMs - message.echoMs)
    peer.roundTripMs = peer.roundTripMs === 0 ? measured : peer.roundTripMs + (measured - peer.roundTripMs) * SMOOTHING
    peer.distanceMs = peer.roundTrips++ === 0 ? measured : Math.min(peer.distanceMs, measured)
    // A peer that was slow is left out of thrifty quorums, so no response would show that it is the nearest again.
    if (context.peers.floorMs > 0 && peer.responseMs > 0) peer.responseMs += (measured - peer.responseMs) * SMOOTHING
    const { sentMs, wallMs } = message
    context.options.wallClocks?.onPeerClocks(from, wallMs + measured / 2, sentMs + measured / 2, measured)
  }
  peer.suspicionTimeout.decay()
  applyClaims(context)
  if (context.calmUntilMs > 0 && !isIdle(context)) context.calmUntilMs = 0
  if (peer.distanceMs < (context.options.wideAreaMs ?? WIDE_AREA_MS)) alignHeartbeat(context)
}

/**
 * Sends a heartbeat early if one has just arrived and this replica's is due soon, because aligned heartbeats wake idle
 * replicas less often. Heartbeats stay at least `heartbeatMs` apart, or replicas would trigger each other endlessly.
 * Among distant replicas, a chain of triggered heartbeats can take longer than that, so they do not align.
 */
function alignHeartbeat(context: Context): void {
  const { heartbeatMs, idleHeartbeatMs } = context.timing
  const dueMs = context.heartbeatMs - context.nowMs
  if (dueMs > 0 && isIdle(context) && dueMs < idleHeartbeatMs - heartbeatMs) context.heartbeatMs = context.nowMs
}

/** Marks the peers that have been silent for too long as down, and returns them. */
export function suspect({ peers, nowMs }: Context): Peer[] {
  const silent: Peer[] = []
  for (const peer of peers.others) {
    const silentMs = nowMs - peer.lastReceivedMs
    // A peer sends no heartbeat before its bootstrap, however long that takes.
    if (peer.sentMs > 0 && silentMs > (peer.alive ? OUTAGE_SILENCE_MS : OUTAGE_MS)) peer.outageMs = nowMs
    if (!peer.alive || silentMs <= peer.suspicionTimeout.ms) continue
    peer.alive = false
    silent.push(peer)
  }
  return silent
}
