/**
 * Whom a coordinator sends its PreAccept to: all replicas, or only the nearest fast quorum while conflicts are frequent
 * (the thrifty mode, protocol.md §12). This affects only latency: any fast quorum is safe.
 */
import type { Vector } from '../engine/engine.ts'
import type { PreAccepting } from './attempt.ts'
import type { Context } from './context.ts'
import { equal } from './executed.ts'
import type { Instance } from './instance.ts'
import type { Peer } from './peers.ts'
import { addVote, hasVote, type Votes } from './quorums.ts'

/** The weight of the latest proposal in the moving average of the conflict rate. */
const CONFLICT_WEIGHT = 1 / 64

/** Thrifty instances pay off above this conflict rate: about one conflict in the last 64 instances. */
const FREQUENT = 0.005

/** How long proposals go to all replicas after a chosen member timed out, in ms. That also measures which are fast. */
const PAUSE_MS = 1000

/** Response times are compared at this granularity, in ms. */
const NEAR_MS = 5

/**
 * Returns the fast quorum for a thrifty proposal: this replica and the nearest peers that are up. Returns 0 if the
 * proposal should go to all replicas.
 */
export function chooseQuorum(context: Context, mayBeThrifty: boolean): Votes {
  const { id, quorums, peers, conflictRate, thriftyFromMs, options, nowMs } = context
  const { replicas, fast } = quorums
  if (fast === replicas) return 0
  const isLikely = (mayBeThrifty && conflictRate > FREQUENT) || options.expectsConflicts?.() === true
  const isFrequent = isLikely && nowMs >= thriftyFromMs
  if (!(options.isThrifty?.(isFrequent) ?? isFrequent)) return 0
  const up = peers.others.filter(({ alive }) => alive)
  if (up.length < fast - 1) return 0
  const distance = ({ responseMs, roundTripMs }: Peer): number => Math.round((responseMs || roundTripMs) / NEAR_MS)
  // Ties go to the next rows in cyclic order, which spreads the load evenly.
  const next = (peer: Peer): number => (peer.id - id + replicas) % replicas
  up.sort((a, b) => distance(a) - distance(b) || next(a) - next(b))
  const nearest = up.slice(0, fast - 1)
  // Across regions a timeout is expensive, so proposals to all replicas must first show that the peer is fast again.
  if (peers.floorMs > 0 && nearest.some(({ isOverdue }) => isOverdue)) return 0
  return nearest.reduce((chosen, peer) => addVote(chosen, peer.id), addVote(0, id))
}

/** Updates the conflict rate: the moving average of whether other replicas added dependencies to a proposal. */
export function noteConflicts(context: Context, instance: Instance, attempt: PreAccepting): void {
  const conflicts = equal(attempt.union, instance.initDeps as Vector) ? 0 : 1
  context.conflictRate += (conflicts - context.conflictRate) * CONFLICT_WEIGHT
}

/** Updates the moving average of the time that a replica takes to respond to a PreAccept. */
export function noteResponse({ peers, nowMs }: Context, { sentMs }: PreAccepting, from: number): void {
  const peer = peers.of(from)
  peer.isOverdue = false
  const tookMs = nowMs - sentMs
  peer.responseMs = peer.responseMs === 0 ? tookMs : peer.responseMs + (tookMs - peer.responseMs) / 8
}

/** Notes that the chosen members that have not responded have timed out, and pauses the thrifty mode. */
export function noteOverdue(context: Context, { quorum, responded }: PreAccepting): void {
  for (const peer of context.peers.others) if (hasVote(quorum & ~responded, peer.id)) peer.isOverdue = true
  context.thriftyFromMs = context.nowMs + PAUSE_MS
}
