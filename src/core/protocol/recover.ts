import type { Vector } from '../engine/engine.ts'
import { assert } from './assert.ts'
import type { Recovering } from './attempt.ts'
import { requested, SHORT_BYTES } from './commit.ts'
import type { Context } from './context.ts'
import { equal } from './executed.ts'
import type { Instance } from './instance.ts'
import { MessageType, Mode, Phase, type Recover, type RecoverOk } from './messages.ts'
import { addVote, countVotes, hasVote, MAX_BALLOT, mayLack, nextBallot, type Votes } from './quorums.ts'
import { chargeResponse, mayRepeat, mayRespond } from './quota.ts'
import { rejectsBallotJump } from './ranges.ts'
import { RecordType } from './records.ts'
import { acceptNoop, adopt, onLateRecoverOk, type RecoveredProposal, startValidate } from './validate.ts'

/**
 * Starts a recovery of the instance, in a ballot of this replica above every ballot that it has seen (protocol.md §4).
 */
export function recover(context: Context, instance: Instance): void {
  assert(!instance.committed, 'an instance is recovered only while it is uncommitted', instance)
  const ballot = nextBallot(Math.max(instance.ballot, instance.seenBallot), context.id, context.quorums.replicas)
  // Only a faulty peer can exhaust the ballots.
  if (ballot > MAX_BALLOT) return
  context.counts.recoveries++
  promise(context, instance, ballot)
  const attempt: Recovering = {
    kind: 'recovering',
    ballot,
    holders: instance.known ? addVote(0, context.id) : 0,
    sentMs: context.nowMs,
    responses: [],
    responded: 0,
    deadlineMs: 0,
  }
  instance.attempt = attempt
  resendRecover(context, instance, attempt, ~0)
  countRecoverOk(context, instance, attempt, context.id, recoverOkOf(context, instance))
}

/** Sends Recover to the replicas in `to` that have not responded. */
export function resendRecover(context: Context, instance: Instance, attempt: Recovering, to: Votes): void {
  const { row, slot } = instance
  const message: Recover = { type: MessageType.recover, epoch: context.epoch, row, slot, ballot: attempt.ballot }
  context.sendTo(to & ~attempt.responded, instance, message)
}

/** Promises the ballot, which ends any local attempt in a lower ballot, including ballot 0. */
function promise(context: Context, instance: Instance, ballot: number): void {
  context.endAttempt(instance)
  const { row, slot } = instance
  context.record(instance, { type: RecordType.bal, epoch: context.epoch, row, slot, ballot })
  context.progress?.(instance, 'recovering', null)
}

function recoverOkOf(context: Context, instance: Instance): RecoverOk {
  const { epoch } = context
  const { row, slot, ballot, voteBallot, phase, command, mode, ok, initDeps, deps } = instance
  const batch = context.openBatch(instance)
  const maybeCommitted = instance.mayHaveCommitted && phase === Phase.preAccepted
  const vote = { ballot, voteBallot, phase, command, mode, ok, initDeps, deps, batch, maybeCommitted }
  return { type: MessageType.recoverOk, epoch, row, slot, ...vote }
}

export function onRecover(context: Context, from: number, message: Recover): void {
  const { row, slot, ballot } = message
  if (!mayRespond(context, from)) return
  const instance = requested(context, from, row, slot)
  if (instance === null) return
  if (rejectsBallotJump(context, instance, ballot)) return
  if (ballot < instance.ballot) return context.refuse(from, instance)
  if (ballot > instance.ballot) {
    promise(context, instance, ballot)
    yieldTo(context, instance)
  } else if (instance.phase === Phase.accepted && instance.voteBallot === ballot) {
    return
  }
  const bytes = instance.batchBytes
  // A large response may still be in flight. A small one is never delayed, because a link can stay congested for as
  // long as clients write.
  if (bytes > SHORT_BYTES && !mayRepeat(context, from)) return
  chargeResponse(context, from, bytes)
  context.send(from, instance, recoverOkOf(context, instance))
}

export function onRecoverOk(context: Context, from: number, message: RecoverOk): void {
  const instance = context.find(message.row, message.slot)
  const attempt = instance?.attempt
  if (instance === undefined || !attempt || attempt.ballot !== message.ballot) return
  if (message.batch !== null) attempt.holders = addVote(attempt.holders, from)
  if (attempt.kind === 'recovering') countRecoverOk(context, instance, attempt, from, message)
  else if (attempt.kind === 'validating' || attempt.kind === 'waiting') {
    onLateRecoverOk(context, from, instance, attempt, message)
  }
}

function countRecoverOk(
  context: Context,
  instance: Instance,
  attempt: Recovering,
  from: number,
  message: RecoverOk,
): void {
  if (hasVote(attempt.responded, from)) return
  attempt.responded = addVote(attempt.responded, from)
  attempt.responses[from] = message
  decideRecover(context, instance, attempt)
}

/**
 * Decides once per ballot, from the responses of Q: immediately if one of them has accepted; otherwise when every
 * member that is up has responded, or a bounded time after the first quorum. Case a of protocol.md §4 never gets here,
 * because a replica responds to a request about a committed instance with its Commit.
 */
export function decideRecover(context: Context, instance: Instance, attempt: Recovering): void {
  if (countVotes(attempt.responded) < context.quorums.recovery) return
  const responses = attempt.responses.filter((a) => a !== undefined)
  const highest = Math.max(...responses.map((a) => a.voteBallot))
  const accepted = responses.find((a) => a.voteBallot === highest && a.phase === Phase.accepted)
  const lacks = context.peers.others.some(({ id, alive }) => alive && !hasVote(attempt.responded, id))
  if (accepted === undefined && lacks) {
    if (attempt.deadlineMs === 0) {
      attempt.deadlineMs = context.nowMs + stragglerTimeoutMs(context)
      context.timedAttempts.add(instance)
    }
    if (context.nowMs < attempt.deadlineMs) return
  }
  context.timedAttempts.delete(instance)
  choose(context, instance, attempt, responses, accepted)
}

/** Returns how long to wait for stragglers: up to one round trip to the farthest peer that is up. */
function stragglerTimeoutMs(context: Context): number {
  return Math.min(Math.max(1, context.peers.farthestMs), context.timing.quorumTimeoutMs)
}

/** Cases b to e of protocol.md §4. */
function choose(
  context: Context,
  instance: Instance,
  attempt: Recovering,
  responses: readonly RecoverOk[],
  accepted: RecoverOk | undefined,
): void {
  if (accepted !== undefined) return adopt(context, instance, accepted)
  const coordinator = attempt.responses[instance.row]
  const mayHaveCommitted = coordinator?.maybeCommitted === true
  // The initial coordinator has not fast-committed, and never will, because it has promised this ballot.
  if (coordinator !== undefined && !mayHaveCommitted) return acceptNoop(context, instance)
  const voted = responses.filter((a) => a.phase === Phase.preAccepted)
  const isThrifty = voted.some((a) => a.mode === Mode.thrifty)
  const agreeing = voted.filter((a) => (isThrifty ? a.ok : equal(a.deps as Vector, a.initDeps as Vector)))
  const size = responses.length
  // A fast commit would have left more agreeing replicas.
  if (agreeing.length < size - mayLack(context.quorums, mayHaveCommitted)) return acceptNoop(context, instance)
  const [first] = agreeing
  // R cannot be empty here, because n − f > e.
  assert(first !== undefined, 'R is not empty')
  const { batch, deps, initDeps, mode } = first as RecoverOk & RecoveredProposal
  const isOne = agreeing.every((a) => equal(a.deps as Vector, deps))
  // A thrifty instance can have been fast-committed only if its members agree.
  if (!isOne && isThrifty) return acceptNoop(context, instance)
  assert(isOne, 'all of R agree', instance)
  const count = agreeing.length
  startValidate(context, instance, attempt, { count, mayHaveCommitted, mode, batch, deps, initDeps })
}

/**
 * Schedules the next try: sooner if the coordinator is down, with exponential backoff, and with jitter so that dueling
 * recoverers do not livelock.
 */
export function postpone(context: Context, instance: Instance): void {
  const { retryMs, recoverMs, maxRetryMs } = context.timing
  // An own instance without an attempt was proposed before a restart.
  const coordinated = instance.row === context.id ? instance.attempt !== null : context.peers.alive(instance.row)
  const base = coordinated ? retryMs : recoverMs
  const pause = Math.min(base * 2 ** Math.min(instance.tries, 16), maxRetryMs)
  const networkMs = instance.tries === 0 ? 0 : twoRoundTripsMs(context)
  instance.dueMs = context.nowMs + networkMs + pause * (1 + context.random())
}

/** Postpones the next try, to give another replica that is working on the instance time to finish. */
export function yieldTo(context: Context, instance: Instance): void {
  const pause = context.timing.retryMs * (1 + context.random()) + twoRoundTripsMs(context)
  instance.dueMs = Math.max(instance.dueMs, context.nowMs + pause)
}

/** Retrying before the responses can arrive would cause a livelock and congest slow links. */
function twoRoundTripsMs({ peers, timing }: Context): number {
  return Math.min(2 * peers.farthestMs, 2 * timing.maxRetryMs)
}
