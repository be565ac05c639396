import { resendAccept } from './accept.ts'
import {
  chargeResponse,
  mayBeginRecovery,
  mayRepeat,
  mayRespondToAsk,
  renewAllowances,
  respondTruncated,
} from './allowance.ts'
import { requested, sendCommit } from './commit.ts'
import type { Context } from './context.ts'
import type { Instance, Row } from './instance.ts'
import { type Ask, batchBytes, MessageType, type Nack, type TryRecover } from './messages.ts'
import type { Peer } from './peers.ts'
import { decidePreAccept, resendPreAccept } from './preaccept.ts'
import { addVote, type Votes } from './quorums.ts'
import { rejectsBallotJump } from './ranges.ts'
import { decideRecover, postpone, recover, resendRecover } from './recover.ts'
import { resendValidate, resendWaiting } from './validate.ts'

/** Uncommitted slots checked per row and tick; an instance behind them waits for its turn. */
export const OPEN_PER_ROW = 256

/** Slots that a row that is behind asks for at once. */
const ASK_COUNT = 256

/** Bytes of batches in the answer to one Ask; the next Ask continues where it ended. */
const ASK_RESPONSE_BYTES = 1 << 20

/** Tries in one way before another way: a nudged replica recovers, or an attempt starts again with a higher ballot. */
const TRIES = 3

/**
 * Takes care of what is open: deadlines at once; missing commits, and instances that nobody finishes, at an interval.
 */
export function checkOpenInstances(context: Context): void {
  if (context.timedAttempts.size > 0) expireTimeouts(context)
  if (context.nowMs < context.nextCheckMs) return
  context.nextCheckMs = context.nowMs + context.timing.checkIntervalMs
  renewAllowances(context)
  for (const row of context.rows) {
    askForMissing(context, row)
    let seen = 0
    for (let slot = row.committedPrefix + 1; slot <= row.highest && seen < OPEN_PER_ROW; slot++) {
      if (row.isCommitted(slot)) continue
      // An own slot that an instance depends on is in use, whoever used it.
      const instance = context.open(row.row, slot)
      seen++
      if (instance.noticedMs === 0) instance.noticedMs = context.nowMs
      if (instance.dueMs === 0) postpone(context, instance)
      else if (context.nowMs >= instance.dueMs) {
        instance.tries++
        postpone(context, instance)
        act(context, instance)
      }
    }
  }
}

/**
 * Whether this replica may have used the own slot before a restart. Nobody else works on it, and others wait for it, so
 * it is recovered as soon as a quorum is up.
 */
function isClosed(context: Context, { row, slot, attempt }: Instance): boolean {
  const { ownSlots, peers, quorums } = context
  return row === context.id && slot <= ownSlots.floor && attempt === null && peers.live >= quorums.recovery
}

/** A peer went down: what it coordinates is due soon, and nobody waits for its answers any more. */
export function onPeerDown(context: Context, peer: number): void {
  for (const instance of [...context.timedAttempts]) reconsider(context, instance)
  for (const instance of openIn(context.row(peer))) dueSoon(context, instance)
  for (let slot = context.row(context.id).committedPrefix + 1; slot <= context.slot; slot++) {
    const own = context.find(context.id, slot)
    if (own?.attempt?.kind === 'preAccepting') reconsider(context, own)
  }
}

/**
 * A peer is back: what this replica tried in vain without it is tried anew, with the pauses of a first try. Own slots
 * that were closed in a restart are recovered at once.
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

function expireTimeouts(context: Context): void {
  const { nowMs, timing } = context
  let briefMs = Number.POSITIVE_INFINITY
  for (const instance of [...context.timedAttempts]) {
    const { attempt } = instance
    const patient = attempt?.kind === 'preAccepting' || attempt?.kind === 'recovering'
    if (!patient || nowMs >= attempt.deadlineMs) reconsider(context, instance)
    else if (attempt.deadlineMs <= nowMs + timing.recordMs) briefMs = Math.min(briefMs, attempt.deadlineMs)
  }
  // The deadline that has passed was the first one: now it is the next one's turn.
  if (context.firstBriefMs <= nowMs && briefMs < Number.POSITIVE_INFINITY) context.firstBriefMs = briefMs
}

/** Decides an attempt that has waited for more answers, if possible now. */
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

/** Sends again what the attempt waits for, to those of `whom` that owe an answer and do not have it in flight. */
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
 * A nudge: finish the instance. If nobody coordinates it here, it is recovered, otherwise everybody would nudge for
 * ever.
 */
export function onTryRecover(context: Context, from: number, message: TryRecover): void {
  const instance = requested(context, from, message.row, message.slot)
  if (instance === null) return
  if (instance.attempt !== null) {
    if (context.nowMs >= instance.attempt.sentMs + context.timing.recoverMs) resend(context, instance, ~0)
    return
  }
  // Another replica has just been promised a ballot: it may finish.
  const busy = instance.ballot > 0 && instance.dueMs > context.nowMs
  if (busy || !mayBeginRecovery(context, from)) return
  context.peers.of(from).allowance.recoveries--
  instance.tries++
  postpone(context, instance)
  recover(context, instance)
}

/**
 * The first heartbeat since the link to the peer came up says what it has committed. What is missing here was probably
 * sent while there was no link, and is lost: it is asked for at once.
 */
export function askForLost(context: Context, committed: readonly number[]): void {
  for (const row of context.rows) {
    if (row.askedTo === 0 && (committed[row.row] as number) > row.committedPrefix) row.askDueMs = context.nowMs
  }
}

/** Asks a peer that is further for the commits that a row lacks, when that is due. */
function askForMissing(context: Context, row: Row): void {
  const due = row.askDueMs > 0 && context.nowMs >= row.askDueMs
  // An answer ends at its limit; when the row stands still, the whole answer has arrived.
  const stands = row.committedPrefix === row.checkedPrefix && row.committedPrefix > row.askedPrefix
  row.checkedPrefix = row.committedPrefix
  const progressed = row.askedTo > 0 && (row.committedPrefix >= row.askedTo || stands)
  const silent = due && row.askedTo > 0 && row.committedPrefix === row.askedPrefix ? row.askedPeer : -1
  const peer = furthest(context, row, silent)
  if (peer === context.id) {
    row.askDueMs = 0
    row.askedTo = 0
    return
  }
  const committed = context.peers.of(peer).committed[row.row] as number
  if (row.askDueMs === 0) row.askDueMs = context.nowMs + context.timing.askMs
  else if (progressed || due) askForNext(context, row, peer, committed)
}

/** The peer that is up and claims most of the row; `silent`, which did not answer, only if no other peer is further. */
function furthest(context: Context, row: Row, silent: number): number {
  const claimOf = ({ committed }: Peer): number => committed[row.row] as number
  const further = context.peers.others.filter((peer) => peer.alive && claimOf(peer) > row.committedPrefix)
  const others = further.filter(({ id }) => id !== silent)
  // Of equal ones the first.
  const [best] = (others.length > 0 ? others : further).sort((a, b) => claimOf(b) - claimOf(a))
  return best?.id ?? context.id
}

function askForNext(context: Context, row: Row, peer: number, committed: number): void {
  const slot = row.committedPrefix + 1
  const count = Math.min(ASK_COUNT, committed - row.committedPrefix)
  row.askedTo = slot + count - 1
  row.asks = row.committedPrefix === row.askedPrefix ? row.asks + 1 : 0
  row.askedPrefix = row.committedPrefix
  row.askedPeer = peer
  // Whoever asks again before the answer can be here gets it many times, and nothing else gets through.
  const { askMs, maxRetryMs } = context.timing
  const pauseMs = Math.min(askMs * 3 * 2 ** Math.min(row.asks, 16), maxRetryMs)
  row.askDueMs = context.nowMs + pauseMs + Math.min(context.peers.of(peer).roundTripMs, maxRetryMs)
  context.sendNow(peer, { type: MessageType.ask, epoch: context.epoch, row: row.row, slot, count })
}

export function onAsk(context: Context, from: number, message: Ask): void {
  if (!mayRepeat(context, from)) return
  const row = context.row(message.row)
  const end = message.slot + Math.min(message.count, ASK_COUNT)
  let bytes = 0
  let isReported = false
  // One for the whole range: the asker needs a checkpoint, whatever else it lacks.
  const gone = (slot: number) => {
    if (!isReported) respondTruncated(context, from, message.row, slot)
    isReported = true
  }
  for (let slot = message.slot; slot < end && bytes < ASK_RESPONSE_BYTES && mayRespondToAsk(context, from); slot++) {
    context.peers.of(from).allowance.slots--
    const instance = row.find(slot)
    if (instance === undefined) {
      if (context.isTruncated(message.row, slot)) gone(slot)
    } else if (instance.committed) bytes += sendCommit(context, instance, from, () => gone(slot))
    else if (instance.attempt !== null) {
      // The asker lacks the batch.
      instance.attempt.holders &= ~addVote(0, from)
      resend(context, instance, addVote(0, from))
      const sent = instance.batch === null ? 0 : batchBytes(instance.batch)
      chargeResponse(context, from, sent)
      bytes += sent
    }
  }
}

export function onNack(context: Context, from: number, message: Nack): void {
  const instance = context.find(message.row, message.slot)
  if (instance === undefined || instance.committed) return
  if (rejectsBallotJump(context, instance, message.ballot)) return
  instance.seenBallot = Math.max(instance.seenBallot, message.ballot)
  const { attempt } = instance
  if (attempt === null || attempt.ballot >= message.ballot) return
  if (attempt.kind !== 'preAccepting') return
  // It will not answer the PreAccept.
  attempt.refused = addVote(attempt.refused, from)
  decidePreAccept(context, instance, attempt)
}
