import { resendAccept } from './accept.ts'
import { ASK_COUNT, askAhead, askNext, completeAsks, responseRoom } from './ask-window.ts'
import { askFor, requested, sendCommit } from './commit.ts'
import type { Context } from './context.ts'
import type { Instance, Row } from './instance.ts'
import { type Ask, MessageType, type Nack, type TryRecover } from './messages.ts'
import type { Peer } from './peers.ts'
import { decidePreAccept, resendPreAccept } from './preaccept.ts'
import { addVote, type Votes } from './quorums.ts'
import { chargeResponse, mayBeginRecovery, mayRespondToAsk, renewQuotas, respondTruncated } from './quota.ts'
import { rejectsBallotJump } from './ranges.ts'
import { decideRecover, postpone, recover, resendRecover } from './recover.ts'
import { resendValidate, resendWaiting } from './validate.ts'

/**
 * The number of uncommitted slots checked per row and tick. Later instances wait until these are committed. An instance
 * whose recovery waits does not count, because it may wait for a later one (protocol.md §4).
 */
export const OPEN_PER_ROW = 256

/** Missing large batches are requested for this many of the first open slots of a row, one in each check. */
const FETCH_WINDOW = 8

/**
 * The number of tries before escalating: from TryRecover to recovering locally, or from resending to a higher ballot.
 */
const TRIES = 3

/** Drives open instances: checks deadlines on every call, and missing commits and stalled instances periodically. */
export function checkOpenInstances(context: Context): void {
  if (context.timedAttempts.size > 0) expireTimeouts(context)
  if (context.nowMs < context.nextCheckMs) return
  context.nextCheckMs = context.nowMs + context.timing.checkIntervalMs
  renewQuotas(context)
  for (const row of context.rows) {
    askForMissing(context, row)
    let seen = 0
    let mayFetch = context.openBatches?.isFull(row.row) !== true
    for (let slot = row.committedPrefix + 1; slot <= row.highest && seen < OPEN_PER_ROW; slot++) {
      if (row.isCommitted(slot)) continue
      // An own slot that an instance depends on counts as used, even if this replica never proposed it.
      const instance = context.open(row.row, slot)
      if (instance.waitings.length === 0) seen++
      if (instance.noticedMs === 0) instance.noticedMs = context.nowMs
      const source = sourceOfLarge(context, instance)
      if (source !== null && mayFetch && seen <= FETCH_WINDOW) mayFetch = !fetchLarge(context, instance, source)
      // Only the first of these is also retried, in case its source fails. Retries of all would starve it.
      if (source !== null && seen > 1) instance.dueMs = 0
      else if (instance.dueMs === 0) postpone(context, instance)
      else if (context.nowMs >= instance.dueMs) retry(context, instance)
    }
  }
}

/**
 * Returns a peer that has committed an instance whose large batch is missing here; otherwise null. The link of its
 * author is the last choice, because new proposals compete for it.
 */
function sourceOfLarge({ peers }: Context, { row, slot, known, earlyFootprint }: Instance): Peer | null {
  if (known || earlyFootprint === null) return null
  const sources = peers.others.filter(({ alive, committed }) => alive && (committed[row] as number) >= slot)
  return sources.find(({ id }) => id !== row) ?? sources[0] ?? null
}

/** Requests a large batch, unless it may be on its way. Returns whether it did. */
function fetchLarge(context: Context, instance: Instance, source: Peer): boolean {
  const { nowMs, peers, timing } = context
  if (peers.isTransferring(instance.row, instance.slot)) instance.askedMs = nowMs
  if (nowMs < Math.max(instance.askedMs, instance.noticedMs) + timing.retryMs + source.roundTripMs) return false
  askFor(context, instance, source.id)
  return true
}

/**
 * A recovery that has reached its next phase since the last try is left alone: it may be about to finish. While the
 * batch is being transferred, no new ballot is started: the batch would arrive too late, and be sent again.
 */
function retry(context: Context, instance: Instance): void {
  if (context.peers.isTransferring(instance.row, instance.slot)) {
    postpone(context, instance)
    return resend(context, instance, ~0)
  }
  const { attempt, triedAttempt, seenBallot } = instance
  const hasAdvanced = attempt !== null && attempt !== triedAttempt && attempt.ballot >= Math.max(seenBallot, 1)
  if (!hasAdvanced) instance.tries++
  postpone(context, instance)
  if (!hasAdvanced) act(context, instance)
  instance.triedAttempt = instance.attempt
}

/**
 * Whether this replica may have used this own slot before a restart. No other replica is working on it and some may be
 * waiting for it, so it is recovered as soon as a quorum is up.
 */
function isClosed(context: Context, { row, slot, attempt }: Instance): boolean {
  const { ownSlots, peers, quorums } = context
  return row === context.id && slot <= ownSlots.floor && attempt === null && peers.live >= quorums.recovery
}

/**
 * Schedules the recovery of the instances of a peer that went down, and stops waiting for its responses.
 *
 * @param wasSilent the failure timeout has passed, so recovery starts at once. A closed link may be back soon.
 */
export function onPeerDown(context: Context, peer: number, wasSilent: boolean): void {
  for (const instance of [...context.timedAttempts]) reconsider(context, instance)
  for (const instance of openIn(context.row(peer))) {
    if (wasSilent && instance.ballot === 0) instance.dueMs = context.nowMs
    else dueSoon(context, instance)
  }
  for (let slot = context.row(context.id).committedPrefix + 1; slot <= context.slot; slot++) {
    const own = context.find(context.id, slot)
    if (own?.attempt?.kind === 'preAccepting') reconsider(context, own)
  }
}

/**
 * Called when a peer is back: resets the backoff of the attempts that failed without it, and retries them soon. Own
 * slots that were closed by a restart are recovered immediately.
 */
export function retryAfterReconnect(context: Context): void {
  for (const row of context.rows) {
    const isMine = context.peers.responsible(row.row) === context.id
    for (const instance of openIn(row)) {
      if (isClosed(context, instance)) instance.dueMs = context.nowMs
      else if (instance.tries === 0 || (instance.attempt === null && !isMine)) continue
      else {
        instance.tries = 0
        dueSoon(context, instance)
      }
    }
  }
}

function* openIn(row: Row): Iterable<Instance> {
  const last = Math.min(row.highest, row.committedPrefix + OPEN_PER_ROW)
  for (let slot = row.committedPrefix + 1; slot <= last; slot++) {
    const instance = row.find(slot)
    if (instance !== undefined && !instance.committed) yield instance
  }
}

function dueSoon(context: Context, instance: Instance): void {
  const soon = context.nowMs + context.timing.recoverMs * (1 + context.random())
  instance.dueMs = instance.dueMs === 0 ? soon : Math.min(instance.dueMs, soon)
}

export function expireTimeouts(context: Context): void {
  const { nowMs, timing } = context
  let briefMs = Number.POSITIVE_INFINITY
  for (const instance of [...context.timedAttempts]) {
    const { attempt } = instance
    const hasDeadline = attempt?.kind === 'preAccepting' || attempt?.kind === 'recovering'
    if (!hasDeadline || nowMs >= attempt.deadlineMs) reconsider(context, instance)
    else if (attempt.deadlineMs <= nowMs + timing.recordMs) briefMs = Math.min(briefMs, attempt.deadlineMs)
  }
  // The earliest brief deadline has passed, so the next one takes its place.
  if (context.firstBriefMs <= nowMs && briefMs < Number.POSITIVE_INFINITY) context.firstBriefMs = briefMs
}

/** Decides an attempt that was waiting for more responses, if that is now possible. */
function reconsider(context: Context, instance: Instance): void {
  const { attempt } = instance
  if (attempt?.kind === 'preAccepting') decidePreAccept(context, instance, attempt)
  else if (attempt?.kind === 'recovering') decideRecover(context, instance, attempt)
  else context.timedAttempts.delete(instance)
}

function act(context: Context, instance: Instance): void {
  const { row, slot, attempt } = instance
  if (attempt !== null) {
    const duelled = instance.seenBallot > attempt.ballot
    const mayRestart = attempt.ballot > 0 || duelled
    if (mayRestart && (duelled || instance.tries % TRIES === 0)) recover(context, instance)
    else resend(context, instance, ~0)
    return
  }
  const responsible = context.peers.responsible(row)
  if (responsible === context.id || instance.tries > TRIES) recover(context, instance)
  else context.sendNow(responsible, { type: MessageType.tryRecover, epoch: context.epoch, row, slot })
}

/** Resends the attempt's message to the replicas in `whom` that owe a response and do not have it in flight. */
function resend(context: Context, instance: Instance, whom: Votes): void {
  const { attempt } = instance
  if (attempt === null) return
  const to = whom & ~context.peers.awaiting(attempt.sentMs)
  attempt.sentMs = context.nowMs
  switch (attempt.kind) {
    case 'preAccepting':
      return resendPreAccept(context, instance, attempt, to)
    case 'accepting':
      return resendAccept(context, instance, attempt, to)
    case 'recovering':
      return resendRecover(context, instance, attempt, to)
    case 'validating':
      return resendValidate(context, instance, attempt, to)
    case 'waiting':
      return resendWaiting(context, instance, attempt, to)
  }
}

/**
 * Handles a request to finish an instance. If this replica has no attempt for it, it starts a recovery: otherwise all
 * replicas could keep sending TryRecover forever.
 */
export function onTryRecover(context: Context, from: number, message: TryRecover): void {
  const instance = requested(context, from, message.row, message.slot)
  if (instance === null) return
  if (instance.attempt !== null) {
    if (context.nowMs >= instance.attempt.sentMs + context.timing.recoverMs) resend(context, instance, ~0)
    return
  }
  // A ballot was recently promised to another replica, which may still finish the instance.
  const busy = instance.ballot > 0 && instance.dueMs > context.nowMs
  if (busy || !mayBeginRecovery(context, from)) return
  context.peers.of(from).quota.recoveries--
  instance.tries++
  postpone(context, instance)
  recover(context, instance)
  instance.triedAttempt = instance.attempt
}

/**
 * Handles the committed prefixes in the first heartbeat on a new link. Commits that are missing here were probably sent
 * while the link was down and are lost, so they are requested immediately.
 */
export function askForLost(context: Context, committed: readonly number[]): void {
  for (const row of context.rows) {
    if (row.askedTo === 0 && (committed[row.row] as number) > row.committedPrefix) row.askDueMs = context.nowMs
  }
}

/** Requests the commits that a row lacks from a peer that is ahead, when that is due. */
function askForMissing(context: Context, row: Row): void {
  if (row.askedTo > 0 && row.committedPrefix >= row.askedTo) completeAsks(context, row)
  const due = row.askDueMs > 0 && context.nowMs >= row.askDueMs
  // A response may stop at its size limit. Once the row no longer advances, the entire response has arrived.
  const hasStalled = row.committedPrefix === row.checkedPrefix && row.committedPrefix > row.askedPrefix
  row.checkedPrefix = row.committedPrefix
  const progressed = row.askedTo > 0 && (row.committedPrefix >= row.askedTo || hasStalled)
  const silent = due && row.askedTo > 0 && row.committedPrefix === row.askedPrefix ? row.askedPeer : -1
  const peer = furthest(context, row, silent)
  if (peer === context.id) {
    row.askDueMs = 0
    row.askedTo = 0
    row.asksInFlight.length = 0
    return
  }
  // A large batch that is on its way, or that `fetchLarge` requests, would be sent twice.
  const first = row.find(row.committedPrefix + 1)
  const isFetched = first !== undefined && first.tries === 0 && sourceOfLarge(context, first) !== null
  const waits = row.askDueMs === 0 || isFetched || context.peers.isTransferring(row.row, row.committedPrefix + 1)
  if (waits) row.askDueMs = context.nowMs + context.timing.askMs
  else if (progressed || due) askNext(context, row, peer)
  else askAhead(context, row)
}

/**
 * Returns the live peer with the longest committed prefix in the row. `silent` is the peer that did not respond to the
 * last Ask; it is chosen only if no other peer is ahead.
 */
function furthest(context: Context, row: Row, silent: number): number {
  const claimOf = ({ committed }: Peer): number => committed[row.row] as number
  const further = context.peers.others.filter((peer) => peer.alive && claimOf(peer) > row.committedPrefix)
  const others = further.filter(({ id }) => id !== silent)
  // Ties go to the first peer.
  const [best] = (others.length > 0 ? others : further).sort((a, b) => claimOf(b) - claimOf(a))
  return best?.id ?? context.id
}

export function onAsk(context: Context, from: number, message: Ask): void {
  const row = context.row(message.row)
  const end = message.slot + Math.min(message.count, ASK_COUNT)
  const maxBytes = responseRoom(context, from, message)
  let bytes = 0
  let isReported = false
  // One Truncated covers the entire range: the requester needs a checkpoint, whatever else it lacks.
  const gone = (slot: number) => {
    if (!isReported) respondTruncated(context, from, message.row, slot)
    isReported = true
  }
  for (let slot = message.slot; slot < end && bytes < maxBytes && mayRespondToAsk(context, from); slot++) {
    context.peers.of(from).quota.slots--
    const instance = row.find(slot)
    if (instance === undefined) {
      if (context.isTruncated(message.row, slot)) gone(slot)
    } else if (instance.committed) bytes += sendCommit(context, instance, from, () => gone(slot))
    else if (instance.attempt !== null) {
      // The requester lacks the batch.
      instance.attempt.holders &= ~addVote(0, from)
      resend(context, instance, addVote(0, from))
      const sent = instance.batchBytes
      chargeResponse(context, from, sent)
      bytes += sent
    }
  }
  if (bytes > 0) context.peers.of(from).responsesInFlight.push({ ...message, bytes, sentMs: context.nowMs })
}

export function onNack(context: Context, from: number, message: Nack): void {
  const instance = context.find(message.row, message.slot)
  if (instance === undefined || instance.committed) return
  if (rejectsBallotJump(context, instance, message.ballot)) return
  instance.seenBallot = Math.max(instance.seenBallot, message.ballot)
  const { attempt } = instance
  if (attempt === null || attempt.ballot >= message.ballot) return
  if (attempt.kind !== 'preAccepting') return
  // The sender will not respond to the PreAccept.
  attempt.refused = addVote(attempt.refused, from)
  decidePreAccept(context, instance, attempt)
}
