import type { Vector } from '../engine/engine.ts'
import { startAccept } from './accept.ts'
import { assert } from './assert.ts'
import type { Recovering, Validating, Waiting } from './attempt.ts'
import { learnBatch, requested } from './commit.ts'
import type { Context } from './context.ts'
import { equal, includes, zeros } from './executed.ts'
import type { Instance, ReceivedWaiting } from './instance.ts'
import {
  type Batch,
  CommandKind,
  type Conflict,
  MessageType,
  Mode,
  Phase,
  type RecoverOk,
  type Validate,
  type ValidateOk,
  type Waiting as WaitingMessage,
} from './messages.ts'
import { addVote, countVotes, hasVote, mayLack, type Votes } from './quorums.ts'
import { RecordType } from './records.ts'

/** The proposal that may have been committed on the fast path with the votes of R. */
export type RecoveredProposal = Pick<Validating, 'count' | 'mayHaveCommitted' | 'mode' | 'batch' | 'deps' | 'initDeps'>

/** Case e of a recovery: asks every member of Q, including this replica, which instances invalidate the command. */
export function startValidate(
  context: Context,
  instance: Instance,
  recovery: Recovering,
  proposal: RecoveredProposal,
): void {
  const attempt: Validating = {
    kind: 'validating',
    ballot: recovery.ballot,
    holders: recovery.holders,
    sentMs: context.nowMs,
    quorum: recovery.responded,
    ...proposal,
    late: [],
    responded: 0,
    conflicts: new Map(),
  }
  instance.attempt = attempt
  resendValidate(context, instance, attempt, ~0)
  const own = validate(context, instance, proposal)
  countValidateOk(context, instance, attempt, context.id, own)
}

/** Sends Validate to the replicas in `to` that are in Q and have not responded. */
export function resendValidate(context: Context, instance: Instance, attempt: Validating, to: Votes): void {
  const { epoch } = context
  const { row, slot } = instance
  const { ballot, deps, initDeps, batch } = attempt
  const message: Validate = { type: MessageType.validate, epoch, row, slot, ballot, deps, initDeps, batch }
  context.sendTo(to & attempt.quorum & ~attempt.responded, instance, message)
}

export function onValidate(context: Context, from: number, message: Validate): void {
  const { row, slot, ballot } = message
  const instance = requested(context, from, row, slot)
  if (instance === null) return
  if (ballot < instance.ballot) return context.refuse(from, instance)
  // The phase check guards against duplicate messages; without it, Agreement is violated.
  if (ballot !== instance.ballot || instance.phase === Phase.accepted) return
  const conflicts = validate(context, instance, message)
  const validateOk: ValidateOk = { type: MessageType.validateOk, epoch: context.epoch, row, slot, ballot, conflicts }
  context.send(from, instance, validateOk)
}

/** Stores the initial command and dependencies, adds the command to the conflict index, and returns I. */
function validate(
  context: Context,
  instance: Instance,
  { batch, deps, initDeps }: Pick<RecoveredProposal, 'batch' | 'deps' | 'initDeps'>,
): Conflict[] {
  assert(
    instance.phase === Phase.none || instance.phase === Phase.preAccepted,
    `${instance} is validated before it is accepted`,
  )
  learnBatch(context, instance, batch)
  const { row, slot } = instance
  const carried = context.batchToRecord(instance)
  context.record(instance, { type: RecordType.val, epoch: context.epoch, row, slot, initDeps, batch: carried })
  context.mention(deps)
  return invalidating(context, instance, batch, deps)
}

/** Computes I of protocol.md §4 over every indexed instance outside the prefix, not just the highest of each row. */
function invalidating(context: Context, instance: Instance, batch: Batch, deps: Vector): Conflict[] {
  const { row, slot } = instance
  const open: Conflict[] = []
  for (const id of context.engine.conflicts(row, slot, batch.footprint, deps)) {
    const other = context.find(id.row, id.slot)
    assert(other !== undefined, 'every indexed instance is known', id.row, id.slot)
    if (other.committed) {
      // One committed invalidating instance decides the recovery, so the others need not be sent.
      if (invalidates(other, row, slot)) return [{ row: id.row, slot: id.slot, phase: Phase.committed }]
    } else if (other.initDeps !== null && !includes(other.initDeps, row, slot)) {
      open.push({ row: id.row, slot: id.slot, phase: other.phase })
    }
  }
  return open
}

export function onValidateOk(context: Context, from: number, message: ValidateOk): void {
  const instance = context.find(message.row, message.slot)
  const attempt = instance?.attempt
  if (instance === undefined || attempt?.kind !== 'validating' || attempt.ballot !== message.ballot) return
  if (!hasVote(attempt.quorum, from) || hasVote(attempt.responded, from)) return
  attempt.holders = addVote(attempt.holders, from)
  countValidateOk(context, instance, attempt, from, message.conflicts)
}

function countValidateOk(
  context: Context,
  instance: Instance,
  attempt: Validating,
  from: number,
  conflicts: readonly Conflict[],
): void {
  attempt.responded = addVote(attempt.responded, from)
  for (const conflict of conflicts) {
    const key = `${conflict.row}.${conflict.slot}`
    if (attempt.conflicts.get(key)?.phase !== Phase.committed) attempt.conflicts.set(key, conflict)
    context.row(conflict.row).mention(conflict.slot)
  }
  if (attempt.responded === attempt.quorum) decideValidate(context, instance, attempt)
}

function decideValidate(context: Context, instance: Instance, attempt: Validating): void {
  const conflicts: Conflict[] = []
  for (const conflict of attempt.conflicts.values()) {
    const known = context.find(conflict.row, conflict.slot)
    if (!known?.committed) conflicts.push(conflict)
    else if (invalidates(known, instance.row, instance.slot)) conflicts.push({ ...conflict, phase: Phase.committed })
  }
  if (conflicts.length === 0) {
    return startAccept(context, instance, attempt.ballot, CommandKind.batch, attempt.deps, attempt.holders, true)
  }
  const isMinimal = attempt.count === countVotes(attempt.quorum) - mayLack(context.quorums, attempt.mayHaveCommitted)
  const impossible = conflicts.some(
    (x) => x.phase === Phase.committed || (isMinimal && !hasVote(attempt.quorum, x.row)),
  )
  if (impossible) return acceptNoop(context, instance)
  startWait(context, instance, attempt, conflicts)
}

/**
 * The last resort of case e: the outcome depends on the instances in I, so the recoverer waits until they are decided
 * (protocol.md §4).
 */
function startWait(context: Context, instance: Instance, validated: Validating, conflicts: readonly Conflict[]): void {
  const attempt: Waiting = { ...validated, kind: 'waiting', sentMs: context.nowMs, conflicts }
  instance.attempt = attempt
  recordWaiting(instance, { count: countToReport(attempt), deps: attempt.deps })
  for (const x of conflicts) if (!context.isTruncated(x.row, x.slot)) context.open(x.row, x.slot)
  context.waits.add(instance)
  resendWaiting(context, instance, attempt, ~0)
  decideWait(context, instance, attempt)
  // Another local recovery may have been waiting for this Waiting.
  reconsiderWaits(context)
}

/**
 * Excludes the initial coordinator, because a commit that it may have lost proves nothing to others (protocol.md §4).
 */
function countToReport({ count, mayHaveCommitted }: Waiting): number {
  return mayHaveCommitted ? count - 1 : count
}

/** Sends Waiting. Liveness requires that it is repeated for as long as the wait lasts. */
export function resendWaiting(context: Context, instance: Instance, attempt: Waiting, to: Votes): void {
  const about = { epoch: context.epoch, row: instance.row, slot: instance.slot }
  const report = { count: countToReport(attempt), deps: attempt.deps }
  context.sendTo(to, instance, { type: MessageType.waiting, ...about, ...report })
}

export function onWaiting(context: Context, from: number, message: WaitingMessage): void {
  const instance = requested(context, from, message.row, message.slot)
  if (instance === null) return
  if (recordWaiting(instance, message)) reconsiderWaits(context)
}

/** Stores a Waiting message. Returns whether it adds information to those received earlier. */
function recordWaiting(instance: Instance, { count, deps }: ReceivedWaiting): boolean {
  const { waitings } = instance
  if (waitings.some((received) => received.count >= count && equal(received.deps, deps))) return false
  instance.waitings = [...waitings, { count, deps }]
  return true
}

/**
 * Whether a committed, interfering instance outside the dependencies of (row, slot) proves that (row, slot) cannot have
 * been committed with those dependencies.
 */
function invalidates(committed: Instance, row: number, slot: number): boolean {
  return committed.command !== CommandKind.noop && !includes(committed.deps as Vector, row, slot)
}

/** Handles a RecoverOk of the current ballot that arrives from outside Q, after Q was fixed. */
export function onLateRecoverOk(
  context: Context,
  from: number,
  instance: Instance,
  attempt: Validating | Waiting,
  message: RecoverOk,
): void {
  if (hasVote(attempt.quorum, from) || attempt.late.some((late) => late.from === from)) return
  attempt.late.push({ from, response: message })
  if (attempt.kind === 'waiting') decideWait(context, instance, attempt)
}

/** Re-evaluates all waiting recoveries, after a commit or a Waiting message. */
export function reconsiderWaits(context: Context): void {
  for (const instance of [...context.waits]) {
    if (instance.attempt?.kind === 'waiting') decideWait(context, instance, instance.attempt)
  }
}

/** Called when an instance in I has been truncated, so that its outcome is unknown. A new recovery computes a new I. */
function restartRecovery(context: Context, instance: Instance): void {
  instance.attempt = null
  context.waits.delete(instance)
  instance.dueMs = context.nowMs
}

function decideWait(context: Context, instance: Instance, attempt: Waiting): void {
  const open: Conflict[] = []
  for (const x of attempt.conflicts) {
    if (context.isTruncated(x.row, x.slot)) return restartRecovery(context, instance)
    const other = context.open(x.row, x.slot)
    if (other.committed) {
      if (invalidates(other, instance.row, instance.slot)) return acceptNoop(context, instance)
    } else open.push(x)
  }
  attempt.conflicts = open
  if (open.length === 0) {
    return startAccept(context, instance, attempt.ballot, CommandKind.batch, attempt.deps, attempt.holders, true)
  }
  for (const { from, response } of attempt.late) {
    if (response.phase === Phase.accepted) return adopt(context, instance, response)
    if (contradicts(attempt, response)) return acceptNoop(context, instance)
    if (from !== instance.row || hasVote(attempt.quorum, from)) continue
    if (!response.maybeCommitted) return acceptNoop(context, instance)
    joinQuorum(attempt, from)
    if (attempt.count < countVotes(attempt.quorum) - mayLack(context.quorums, true))
      return acceptNoop(context, instance)
  }
  const { waiting, wideCrashes } = context.quorums
  const proving = attempt.mayHaveCommitted ? wideCrashes : waiting + 1
  const isProof = ({ count, deps }: ReceivedWaiting) => count >= proving && !includes(deps, instance.row, instance.slot)
  if (open.some((x) => context.open(x.row, x.slot).waitings.some(isProof))) return acceptNoop(context, instance)
}

/** Whether a member of a thrifty instance's fast quorum reports other dependencies, which rules out a fast commit. */
function contradicts({ mode, deps }: Waiting, { phase, ok, deps: others }: RecoverOk): boolean {
  return mode === Mode.thrifty && phase === Phase.preAccepted && ok && !equal(others as Vector, deps)
}

/** Adds the initial coordinator to Q and R, after it has come back and reported that it may have committed. */
function joinQuorum(attempt: Waiting, coordinator: number): void {
  attempt.quorum = addVote(attempt.quorum, coordinator)
  attempt.count++
  attempt.mayHaveCommitted = true
}

/** The ways in which a recovery ends (protocol.md §4). The chosen value always goes through Accept in its ballot. */

/** Proposes a previously accepted value in this replica's ballot. */
export function adopt(context: Context, instance: Instance, accepted: RecoverOk): void {
  const attempt = instance.attempt
  assert(attempt !== null, 'an instance is being recovered here', instance)
  const { command, deps, batch } = accepted
  if (command === CommandKind.batch && batch !== null) learnBatch(context, instance, batch)
  startAccept(context, instance, attempt.ballot, command, deps as Vector, attempt.holders, true)
}

export function acceptNoop(context: Context, instance: Instance): void {
  const attempt = instance.attempt
  assert(attempt !== null, 'an instance is being recovered here', instance)
  const none = zeros(context.quorums.replicas)
  startAccept(context, instance, attempt.ballot, CommandKind.noop, none, attempt.holders, true)
}
