/**
 * The rules of ballot 0, up to the choice of the fast or the slow path (protocol.md §3). What affects only latency is
 * elsewhere: whom to ask in quorum-choice.ts, and how long to wait in quorum-waits.ts.
 */
import type { Vector } from '../engine/engine.ts'
import { startAccept } from './accept.ts'
import { assert } from './assert.ts'
import type { PreAccepting } from './attempt.ts'
import { noticeWhileCalm } from './calm.ts'
import { decide, requested, SHORT_BYTES } from './commit.ts'
import type { Context } from './context.ts'
import { equal, union } from './executed.ts'
import type { Instance } from './instance.ts'
import {
  type Batch,
  batchBytes,
  CommandKind,
  MessageType,
  Mode,
  Phase,
  type PreAccept,
  type PreAcceptOk,
} from './messages.ts'
import { chooseQuorum, noteConflicts, noteOverdue, noteResponse } from './quorum-choice.ts'
import { awaitsChosenQuorum, awaitsFastQuorum, awaitsWideQuorum } from './quorum-waits.ts'
import { addVote, countVotes, hasVote, type Votes } from './quorums.ts'
import { wakeReads } from './reads.ts'
import { type PreRecord, RecordType } from './records.ts'
import { agreesWithChosen, knowsAll } from './thrifty.ts'

/** Proposes a batch in the next own slot: `propose` in protocol.md §3. */
export function propose(context: Context, batch: Batch, mayBeThrifty: boolean): Instance {
  const instance = context.open(context.id, context.slot + 1)
  assert(instance.phase === Phase.none && instance.ballot === 0, 'an own slot is unused', instance)
  context.reserveSlots()
  const deps = initialDeps(context, instance, batch)
  const quorum = chooseQuorum(context, mayBeThrifty)
  instance.learn(batch)
  const mode = quorum === 0 ? Mode.all : Mode.thrifty
  preAccept(context, instance, { mode, ok: true, initDeps: deps, deps, batch })
  const attempt: PreAccepting = {
    kind: 'preAccepting',
    ballot: 0,
    quorum,
    isOpen: false,
    holders: addVote(0, context.id),
    responded: 0,
    equal: 0,
    refused: 0,
    agreed: null,
    union: deps,
    sentMs: context.nowMs,
    deadlineMs: 0,
  }
  instance.attempt = attempt
  if (context.calmUntilMs > 0) noticeWhileCalm(context, instance)
  resendPreAccept(context, instance, attempt, ~0)
  // Nothing is decided before the own PRE is durable, because a recovery could not discover it (protocol.md §9).
  context.afterDurable(instance.gate, () => {
    if (instance.attempt === attempt) countPreAccept(context, instance, attempt, context.id, { ok: true, deps })
  })
  return instance
}

/**
 * Returns the dependencies of a proposal. They include the floor, because instances below it may be truncated from
 * every index (protocol.md §10), and the row floors that restarted members will add anyway, so that all agree (§9).
 */
function initialDeps(context: Context, { row, slot }: Instance, { footprint }: Batch): Vector {
  const deps = union(context.engine.dependencies(row, slot, footprint), context.floor) as number[]
  for (const { id, rowFloor } of context.peers.others) if (rowFloor > (deps[id] as number)) deps[id] = rowFloor
  return deps
}

function preAccept(
  context: Context,
  instance: Instance,
  { mode, ok, initDeps, deps, batch }: Pick<PreRecord, 'mode' | 'ok' | 'initDeps' | 'deps' | 'batch'>,
): void {
  const { row, slot } = instance
  context.record(instance, { type: RecordType.pre, epoch: context.epoch, row, slot, mode, ok, initDeps, deps, batch })
  context.progress?.(instance, 'preaccepted', null)
  context.mention(deps)
  if (context.reads.mayBeWaiting) wakeReads(context, instance.row, instance.slot)
}

/**
 * Sends PreAccept to the replicas in `to` that have not responded. It does not wait for the coordinator's PRE record,
 * only for the reservation of the slot to be durable.
 */
export function resendPreAccept(context: Context, instance: Instance, attempt: PreAccepting, to: Votes): void {
  const { row, slot, mode } = instance
  const [initDeps, batch] = [instance.initDeps as Vector, instance.batch as Batch]
  const message: PreAccept = { type: MessageType.preAccept, epoch: context.epoch, row, slot, mode, initDeps, batch }
  const outside = attempt.isOpen ? { ...message, mode: Mode.outside } : null
  const isLong = batchBytes(batch) > SHORT_BYTES
  context.afterDurable(context.ownSlots.reservedBy(slot), () => {
    for (const { id } of context.peers.others) {
      if (!hasVote(to & ~attempt.responded, id)) continue
      const asks = attempt.quorum === 0 || hasVote(attempt.quorum, id) ? message : outside
      if (asks === null) continue
      context.sendNow(id, asks)
      // The batch is now in flight; a replica that misses it requests it.
      if (isLong) attempt.holders = addVote(attempt.holders, id)
    }
  })
}

export function onPreAccept(context: Context, from: number, message: PreAccept): void {
  const { row, slot, initDeps } = message
  const instance = requested(context, from, row, slot, true)
  if (instance === null) return
  if (instance.ballot > 0) return context.refuse(from, instance)
  if (instance.phase === Phase.none) {
    instance.learn(message.batch)
    const known = union(context.engine.dependencies(row, slot, message.batch.footprint), context.truncated)
    const deps = union(initDeps, known) as number[]
    // Own instances that this replica lost in a restart are not in its index (protocol.md §9).
    deps[context.id] = Math.max(deps[context.id] as number, context.ownSlots.floor)
    // The fast quorum of a thrifty instance never changes once it is chosen.
    const mode = message.mode === Mode.all ? Mode.all : Mode.thrifty
    const ok = mode === Mode.all || (message.mode === Mode.thrifty && knowsAll(context, initDeps, deps))
    preAccept(context, instance, { mode, ok, initDeps, deps, batch: message.batch })
    if (context.calmUntilMs > 0) noticeWhileCalm(context, instance)
  }
  // A duplicate PreAccept gets the stored response, never a recomputed one, and none if Accept(0) has overtaken it.
  if (instance.phase !== Phase.preAccepted) return
  const deps = instance.deps as Vector
  context.send(from, instance, {
    type: MessageType.preAcceptOk,
    epoch: context.epoch,
    row,
    slot,
    ok: instance.ok,
    deps,
  })
}

export function onPreAcceptOk(context: Context, from: number, message: PreAcceptOk): void {
  const instance = context.find(message.row, message.slot)
  if (instance === undefined) return
  const { attempt, writing } = instance
  if (attempt?.kind === 'preAccepting' || writing !== null) context.peers.of(from).respondsLate = false
  if (attempt?.kind === 'preAccepting') return countPreAccept(context, instance, attempt, from, message)
  // A later Accept also needs to know which replicas have the batch.
  if (attempt !== null) attempt.holders = addVote(attempt.holders, from)
  if (writing !== null && instance.mode === Mode.all && equal(message.deps, instance.initDeps as Vector)) {
    writing.equal = addVote(writing.equal, from)
    if (countVotes(writing.equal) >= context.quorums.wide) context.endWriting(instance)
  }
}

function countPreAccept(
  context: Context,
  instance: Instance,
  attempt: PreAccepting,
  from: number,
  response: Pick<PreAcceptOk, 'ok' | 'deps'>,
): void {
  if (hasVote(attempt.responded, from)) return
  attempt.responded = addVote(attempt.responded, from)
  attempt.holders = addVote(attempt.holders, from)
  noteResponse(context, attempt, from)
  const agrees =
    attempt.quorum === 0
      ? equal(response.deps, instance.initDeps as Vector)
      : agreesWithChosen(context, attempt, from, response)
  if (agrees) attempt.equal = addVote(attempt.equal, from)
  if (!equal(response.deps, attempt.union)) attempt.union = union(attempt.union, response.deps)
  decidePreAccept(context, instance, attempt)
}

/**
 * Takes the fast path as soon as n − e responses equal the initial dependencies, regardless of the others; with fewer
 * than n − e2, the commit waits for its record (protocol.md §9). Otherwise it takes the slow path once n − f have
 * responded. Either may be put off for a bounded time, while a better outcome is possible.
 */
export function decidePreAccept(context: Context, instance: Instance, attempt: PreAccepting): void {
  const { fast, slow, wide } = context.quorums
  if (!hasVote(attempt.responded, context.id)) return
  if (attempt.quorum !== 0) return decideThrifty(context, instance, attempt)
  const equals = countVotes(attempt.equal)
  if (equals >= fast) {
    // Without a journal no replica restarts, so none can come back having lost a commit.
    const isProved = equals >= wide || !context.isJournaled
    if (!isProved && awaitsWideQuorum(context, instance, attempt)) return
    return commitFast(context, instance, attempt, instance.initDeps as Vector, isProved)
  }
  if (countVotes(attempt.responded) < slow || awaitsFastQuorum(context, instance, attempt)) return
  goSlow(context, instance, attempt)
}

/**
 * A thrifty instance takes the fast path if all chosen members agree (protocol.md §12). Once they are no longer
 * awaited, it takes the slow path, and asks the other replicas as well if fewer than n − f have responded.
 */
function decideThrifty(context: Context, instance: Instance, attempt: PreAccepting): void {
  if (attempt.equal === attempt.quorum) {
    return commitFast(context, instance, attempt, attempt.agreed as Vector, !context.isJournaled)
  }
  if (awaitsChosenQuorum(context, instance, attempt)) return
  if (countVotes(attempt.responded) >= context.quorums.slow) return goSlow(context, instance, attempt)
  if (attempt.isOpen) return
  attempt.isOpen = true
  noteOverdue(context, attempt)
  resendPreAccept(context, instance, attempt, ~attempt.quorum)
}

function commitFast(
  context: Context,
  instance: Instance,
  attempt: PreAccepting,
  deps: Vector,
  isProved: boolean,
): void {
  context.counts.fast++
  noteConflicts(context, instance, attempt)
  const { holders, equal } = attempt
  decide(context, instance, 0, CommandKind.batch, deps, { holders, unproved: isProved ? null : equal, path: 'fast' })
}

function goSlow(context: Context, instance: Instance, attempt: PreAccepting): void {
  context.counts.slow++
  noteConflicts(context, instance, attempt)
  startAccept(context, instance, 0, CommandKind.batch, attempt.union, attempt.holders, false)
}
