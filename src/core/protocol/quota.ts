import type { InstanceId } from '../engine/engine.ts'
import type { Context } from './context.ts'
import { MessageType, type Truncated } from './messages.ts'
import { QUOTA } from './peers.ts'
import { hasVote } from './quorums.ts'

export function renewQuotas(context: Context): void {
  for (const { quota } of context.peers.others) Object.assign(quota, QUOTA)
}

/** Whether the peer may get one more response. The last response may exceed the byte quota. */
export function mayRespond(context: Context, peer: number): boolean {
  const { bytes, responses } = context.peers.of(peer).quota
  return isLeft(context, bytes > 0 && responses > 0)
}

/**
 * Like {@link mayRespond}, for a response to an Ask. Asks may use only half of the allowed bytes and responses, so that
 * a peer that is catching up can still take part in recoveries.
 */
export function mayRespondToAsk(context: Context, peer: number): boolean {
  const { bytes, responses, slots } = context.peers.of(peer).quota
  return isLeft(context, bytes > QUOTA.bytes / 2 && responses > QUOTA.responses / 2 && slots > 0)
}

/**
 * Whether to resend batches that may still be in flight to the peer. The peer repeats its request, and a link can stay
 * congested for as long as clients write, so it gets one response per round trip, which grows with the congestion.
 */
export function mayRepeat({ peers, nowMs }: Context, id: number): boolean {
  const peer = peers.of(id)
  if (hasVote(peers.congested, id) && nowMs < peer.repeatedMs + peer.roundTripMs) return false
  peer.repeatedMs = nowMs
  return true
}

/** The fixed cost of a Probe, counted in keys. */
const PROBE_KEYS = 16

/** Charges the peer for a Probe with this many keys. Returns whether the Probe may get a response. */
export function mayRespondToProbe(context: Context, peer: number, keys: number): boolean {
  const { quota } = context.peers.of(peer)
  const may = isLeft(context, quota.keys > 0)
  if (may) quota.keys -= keys + PROBE_KEYS
  return may
}

export function mayBeginRecovery(context: Context, peer: number): boolean {
  return isLeft(context, context.peers.of(peer).quota.recoveries > 0)
}

function isLeft(context: Context, left: boolean): boolean {
  if (!left) context.counts.deferred++
  return left
}

export function chargeResponse(context: Context, peer: number, bytes: number): void {
  const { quota } = context.peers.of(peer)
  quota.bytes -= bytes
  quota.responses--
}

/**
 * Responds to a request about an instance that has executed here and whose data is truncated. The response is never a
 * vote (protocol.md §10); the requester needs a checkpoint.
 */
export function respondTruncated(context: Context, to: number, row: number, slot: number): void {
  context.counts.truncatedResponses++
  chargeResponse(context, to, 0)
  context.sendNow(to, { type: MessageType.truncated, epoch: context.epoch, row, slot })
}

/** The peer no longer has the outcome of an instance. If it is still open here, only a checkpoint can supply it. */
export function onTruncated(context: Context, from: number, { row, slot }: Truncated): void {
  if (!isOpen(context, row, slot)) return
  context.peers.of(from).lacking = { row, slot }
}

/** Returns an instance that is still open here and that the peer has truncated, or null. */
export function lackingFrom(context: Context, id: number): InstanceId | null {
  const { lacking } = context.peers.of(id)
  return lacking !== null && isOpen(context, lacking.row, lacking.slot) ? lacking : null
}

function isOpen(context: Context, row: number, slot: number): boolean {
  return !context.isTruncated(row, slot) && !context.row(row).isCommitted(slot)
}
