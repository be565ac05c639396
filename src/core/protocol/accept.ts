import type { Vector } from '../engine/engine.ts'
import { assert } from './assert.ts'
import type { Accepting } from './attempt.ts'
import { askFor, decide, learnBatch, requested } from './commit.ts'
import type { Context } from './context.ts'
import type { Instance } from './instance.ts'
import { type Accept, type AcceptOk, CommandKind, MessageType, Phase } from './messages.ts'
import { addVote, countVotes, hasVote, type Votes } from './quorums.ts'
import { rejectsBallotJump } from './ranges.ts'
import { RecordType } from './records.ts'

/**
 * Starts the second phase of the slow path or of a recovery by sending Accept to all. In ballot 0 the message is sent
 * while the coordinator's own vote is still being written, because its PRE is already durable. The coordinator's vote
 * counts once it is durable (protocol.md §9).
 */
export function startAccept(
  context: Context,
  instance: Instance,
  ballot: number,
  command: CommandKind,
  deps: Vector,
  holders: Votes,
  recovery: boolean,
): void {
  assert(instance.ballot === ballot && !instance.committed, 'Accept must use the promised ballot', instance)
  vote(context, instance, ballot, command, deps)
  const attempt: Accepting = {
    kind: 'accepting',
    ballot,
    holders: addVote(holders, context.id),
    sentMs: context.nowMs,
    votes: 0,
    recovery,
  }
  instance.attempt = attempt
  context.waits.delete(instance)
  resendAccept(context, instance, attempt, ~0)
  context.afterDurable(instance.gate, () => {
    if (instance.attempt === attempt) countAccept(context, instance, attempt, context.id)
  })
}

/** Sends Accept to the replicas in `to` that have not voted, and includes the batch for those that may lack it. */
export function resendAccept(context: Context, instance: Instance, attempt: Accepting, to: Votes): void {
  const { row, slot, command } = instance
  const { ballot, votes, holders } = attempt
  const deps = instance.deps as Vector
  const bare: Accept = { type: MessageType.accept, epoch: context.epoch, row, slot, ballot, command, deps, batch: null }
  const withBatch = command === CommandKind.batch ? { ...bare, batch: context.openBatch(instance) } : bare
  for (const { id } of context.peers.others) {
    if (!hasVote(to & ~votes, id)) continue
    const message = hasVote(holders, id) ? bare : withBatch
    if (ballot === 0) context.sendNow(id, message)
    else context.send(id, instance, message)
  }
}

function vote(context: Context, instance: Instance, ballot: number, command: CommandKind, deps: Vector): void {
  const { row, slot } = instance
  const batch = command === CommandKind.batch ? context.batchToRecord(instance) : null
  context.record(instance, { type: RecordType.acc, epoch: context.epoch, row, slot, ballot, command, deps, batch })
  context.progress?.(instance, 'accepted', null)
  context.mention(deps)
}

export function onAccept(context: Context, from: number, message: Accept): void {
  const { row, slot, ballot, command } = message
  const instance = requested(context, from, row, slot)
  if (instance === null) return
  if (rejectsBallotJump(context, instance, ballot)) return
  if (ballot < instance.ballot) return context.refuse(from, instance)
  // The batch of an instance never changes, so a batch that is already known here is the right one.
  if (command === CommandKind.batch && message.batch !== null) learnBatch(context, instance, message.batch)
  if (command === CommandKind.batch && !instance.known) return askFor(context, instance, from)
  const voted = instance.phase === Phase.accepted && instance.voteBallot === ballot
  if (!voted) {
    instance.attempt = null
    context.waits.delete(instance)
    vote(context, instance, ballot, command, message.deps)
  }
  const acceptOk: AcceptOk = { type: MessageType.acceptOk, epoch: context.epoch, row, slot, ballot }
  context.send(from, instance, acceptOk)
}

export function onAcceptOk(context: Context, from: number, message: AcceptOk): void {
  const instance = context.find(message.row, message.slot)
  const attempt = instance?.attempt
  if (instance === undefined || attempt?.kind !== 'accepting' || attempt.ballot !== message.ballot) return
  countAccept(context, instance, attempt, from)
}

function countAccept(context: Context, instance: Instance, attempt: Accepting, from: number): void {
  const { ballot } = attempt
  attempt.votes = addVote(attempt.votes, from)
  if (countVotes(attempt.votes) < context.quorums.slow) return
  if (instance.ballot !== ballot || instance.phase !== Phase.accepted || instance.voteBallot !== ballot) return
  if (attempt.recovery) context.counts.recovered++
  decide(context, instance, ballot, instance.command, instance.deps as Vector, {
    holders: attempt.holders | attempt.votes,
    unproved: null,
    path: attempt.recovery ? 'recovered' : 'slow',
  })
}
