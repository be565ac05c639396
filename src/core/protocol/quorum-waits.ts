/**
 * How long a coordinator waits for more responses to its PreAccept, which may give it a quicker way to commit. This
 * affects only latency: a wait may end at any time. Each `awaits…` function that returns true has also set a deadline,
 * at which the coordinator decides again.
 */
import type { PreAccepting } from './attempt.ts'
import type { Context } from './context.ts'
import type { Instance } from './instance.ts'
import { MIN_ROUND_TRIPS, type Peer, WIDE_AREA_MS } from './peers.ts'
import { countVotes, hasVote } from './quorums.ts'

/** The minimum time that the chosen members of a thrifty instance have to respond, in ms. */
const THRIFTY_MS = 60

/** Whether to put off the slow path, because the peers that have yet to respond may complete a fast quorum in time. */
export function awaitsFastQuorum(context: Context, instance: Instance, attempt: PreAccepting): boolean {
  const outstanding = context.peers.others.filter((peer) => awaited(attempt, peer) && !isTooFar(context, attempt, peer))
  if (countVotes(attempt.equal) + outstanding.length < context.quorums.fast) return false
  if (attempt.deadlineMs === 0) awaitFor(context, instance, attempt, fastQuorumTimeoutMs(context, attempt))
  return context.nowMs < attempt.deadlineMs
}

/** Whether to wait for the rest of a wide quorum, because it will probably arrive before a record would be durable. */
export function awaitsWideQuorum(context: Context, instance: Instance, attempt: PreAccepting): boolean {
  const { recordMs } = context.timing
  const waitedMs = context.nowMs - attempt.sentMs
  const near = context.peers.others.filter(
    (peer) => awaited(attempt, peer) && !peer.respondsLate && peer.roundTripMs - waitedMs <= recordMs,
  )
  if (countVotes(attempt.equal) + near.length < context.quorums.wide) return false
  const latestMs = context.nowMs + recordMs
  attempt.deadlineMs = attempt.deadlineMs === 0 ? latestMs : Math.min(attempt.deadlineMs, latestMs)
  if (context.nowMs >= attempt.deadlineMs) {
    for (const peer of near) peer.respondsLate = true
    return false
  }
  context.timedAttempts.add(instance)
  if (context.firstBriefMs <= context.nowMs) context.firstBriefMs = attempt.deadlineMs
  return true
}

/** Whether to wait for the chosen members of a thrifty instance, because they may all still agree in time. */
export function awaitsChosenQuorum(context: Context, instance: Instance, attempt: PreAccepting): boolean {
  const { quorum, equal, responded } = attempt
  const silent = context.peers.others.filter(({ id }) => hasVote(quorum & ~responded, id))
  const isPossible = (responded & quorum & ~equal) === 0 && silent.every((peer) => awaited(attempt, peer))
  if (isPossible && !attempt.isOpen) {
    if (attempt.deadlineMs === 0) {
      const farthest = Math.max(...silent.map(({ roundTripMs }) => roundTripMs))
      const waitMs = Math.min(context.timing.quorumTimeoutMs, Math.max(2 * farthest, THRIFTY_MS))
      awaitFor(context, instance, attempt, waitMs)
    }
    if (context.nowMs < attempt.deadlineMs) return true
  }
  context.timedAttempts.delete(instance)
  return false
}

/** Sets a deadline that the regular ticks enforce. */
function awaitFor(context: Context, instance: Instance, attempt: PreAccepting, ms: number): void {
  attempt.deadlineMs = context.nowMs + ms
  context.timedAttempts.add(instance)
  context.calmUntilMs = 0
}

function awaited({ responded, refused }: PreAccepting, { id, alive }: Peer): boolean {
  return alive && !hasVote(responded | refused, id)
}

/**
 * Whether the slow path would end clearly before this peer can respond. A majority has responded, and an Accept takes
 * about as long again. The peer is judged by its shortest round trip, which neither load nor a pause lengthens.
 */
function isTooFar({ nowMs, options, quorums }: Context, { sentMs }: PreAccepting, peer: Peer): boolean {
  // If a majority is a fast quorum, only a conflict leads here, and the next proposals are thrifty anyway.
  if (quorums.fast === quorums.slow || peer.roundTrips < MIN_ROUND_TRIPS) return false
  return peer.distanceMs >= 2 * (nowMs - sentMs) + (options.wideAreaMs ?? WIDE_AREA_MS)
}

/** Returns how much longer to wait for the nearest peer that has not responded: 1.5 round trips in total. */
function fastQuorumTimeoutMs(context: Context, attempt: PreAccepting): number {
  let nearest = context.timing.quorumTimeoutMs
  for (const peer of context.peers.others) {
    if (awaited(attempt, peer) && peer.roundTripMs > 0) nearest = Math.min(nearest, peer.roundTripMs * 1.5)
  }
  const waited = context.nowMs - attempt.sentMs
  return Math.max(1, nearest - waited)
}
