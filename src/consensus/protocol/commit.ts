import type { Vector } from '../engine/engine.ts'
import { chargeResponse, lackingFrom, mayRespond, respondTruncated } from './allowance.ts'
import { assert, contradiction } from './assert.ts'
import type { Context } from './context.ts'
import type { CommitPath } from './effects.ts'
import { equal, zeros } from './executed.ts'
import type { Instance } from './instance.ts'
import { type Batch, batchBytes, CommandKind, type Commit, MessageType, Mode } from './messages.ts'
import { addVote, hasVote, type Votes } from './quorums.ts'
import { wakeReads } from './reads.ts'
import { type ComRecord, RecordType } from './records.ts'

/**
 * The instance that a peer asks something about, made if it is not known here. Null if it is decided: then the peer
 * gets its Commit, or Truncated if that is forgotten, whatever it asked.
 */
export function requested(context: Context, from: number, row: number, slot: number): Instance | null {
  if (context.isTruncated(row, slot)) {
    if (mayRespond(context, from)) respondTruncated(context, from, row, slot)
    return null
  }
  const instance = context.open(row, slot)
  if (!instance.committed) return instance
  respondWithCommit(context, instance, from)
  return null
}

/** The batch of an instance became known: from now on it is in the conflict index, whatever happens to the instance. */
export function learnBatch(context: Context, instance: Instance, batch: Batch): void {
  if (instance.known) return
  instance.learn(batch)
  context.engine.enter(instance.row, instance.slot, batch.footprint)
  wakeReads(context, instance.row, instance.slot)
}

/** This replica, as its coordinator, decides the instance and tells all. */
export function decide(
  context: Context,
  instance: Instance,
  ballot: number,
  command: CommandKind,
  deps: Vector,
  how: Decision,
): void {
  commit(context, instance, ballot, command, deps, how)
  broadcastCommit(context, instance, how.holders)
}

interface Decision {
  /** The replicas that have the batch. */
  readonly holders: Votes
  /**
   * Of a fast commit that only its own record proves: who agrees so far. The message, the execution and the answer wait
   * for the record, or for a wide quorum (protocol.md §9). Null if the votes of others prove the decision.
   */
  readonly unproved: Votes | null
  readonly path: CommitPath
}

/** Another replica has decided. */
const LEARNED = { unproved: null, path: null }

function broadcastCommit(context: Context, instance: Instance, holders: Votes): void {
  const bare = commitMessage(context, instance, false)
  // In ballot 0 the batch is already on its way to all that were asked; a replica that missed it asks.
  const whole = instance.voteBallot === 0 && instance.mode === Mode.all ? bare : commitMessage(context, instance, true)
  for (const { id } of context.peers.others) context.send(id, instance, hasVote(holders, id) ? bare : whole)
}

function commitMessage(context: Context, instance: Instance, whole: boolean): Commit {
  const { row, slot, voteBallot: ballot, command } = instance
  const deps = instance.deps as Vector
  const batch = whole && command === CommandKind.batch ? batchOf(context, instance) : null
  return { type: MessageType.commit, epoch: context.epoch, row, slot, ballot, command, deps, batch }
}

/**
 * The batch of a committed instance, read back from the journal if it has left memory; null if the journal holds it no
 * longer, or if all members have executed it.
 */
function batchOf(context: Context, instance: Instance): Batch | null {
  if (instance.batch !== null || context.readBatch === null) return instance.batch
  return instance.batchNumber === 0 ? null : context.readBatch(instance.batchNumber, instance.batchIndex)
}

/** A longer batch is not sent to peers that may have it, or to which it is on its way: they ask if they lack it. */
export const SHORT_BYTES = 16 << 10

/**
 * Any request about an instance that is committed here is answered with its Commit, including the batch unless that is
 * long.
 */
function respondWithCommit(context: Context, instance: Instance, to: number): void {
  if (!mayRespond(context, to)) return
  const gone = () => respondTruncated(context, to, instance.row, instance.slot)
  sendCommit(context, instance, to, gone, SHORT_BYTES)
}

/**
 * Sends the whole Commit; returns the bytes of the batch. If that is gone, or left to checkpoints, the Commit goes
 * without it, and behind what `gone` sends: who has the batch needs nothing else, and who has not needs a checkpoint.
 */
export function sendCommit(
  context: Context,
  instance: Instance,
  to: number,
  gone: () => void,
  maxBytes = Number.POSITIVE_INFINITY,
): number {
  // A peer that has executed what has not executed here can take no checkpoint of this replica, and perhaps of nobody:
  // it gets every batch (protocol.md §10).
  const isOwed = instance.batchNumber > context.leftToCheckpoints || context.peers.of(to).checkpointRefusals > 1
  const message = commitMessage(context, instance, instance.batch !== null || isOwed)
  if (message.command === CommandKind.batch && message.batch === null) gone()
  const size = message.batch === null ? 0 : batchBytes(message.batch)
  const isLong = size > maxBytes
  const bytes = isLong ? 0 : size
  chargeResponse(context, to, bytes)
  context.send(to, instance, isLong ? { ...message, batch: null } : message)
  return bytes
}

function commit(
  context: Context,
  instance: Instance,
  ballot: number,
  command: CommandKind,
  deps: Vector,
  { unproved, path }: Omit<Decision, 'holders'> | typeof LEARNED,
): void {
  assert(!instance.committed, 'an instance is committed once', instance)
  assert(command === CommandKind.noop || instance.known, 'an instance is committed with a known batch', instance)
  context.endAttempt(instance)
  const isNoop = command === CommandKind.noop
  const record: ComRecord = {
    type: RecordType.com,
    epoch: context.epoch,
    row: instance.row,
    slot: instance.slot,
    ballot: Math.max(instance.voteBallot, ballot),
    command,
    deps: isNoop ? zeros(context.quorums.replicas) : deps,
    batch: isNoop ? null : context.batchToRecord(instance),
  }
  if (unproved === null) {
    context.recordLazily(instance, record)
    instance.gate = 0
  } else {
    context.record(instance, record)
    context.startWriting(instance, unproved)
  }
  enterCommitted(context, instance)
  context.execute(instance, path)
  if (isNoop && instance.row === context.id) context.reject(instance)
  if (isNoop) wakeReads(context, instance.row, instance.slot)
  if (context.waits.size > 0) context.onCommitted(context)
}

/** The consequences of a commit, at run time and in a replay. */
export function enterCommitted(context: Context, instance: Instance): void {
  if (instance.command === CommandKind.noop) context.counts.noop++
  context.mention(instance.deps as Vector)
  context.row(instance.row).advanceCommitted()
}

/** Decisions are final: a Commit counts whatever the own ballot is. */
export function onCommit(context: Context, from: number, message: Commit): void {
  if (context.isTruncated(message.row, message.slot)) return
  const instance = context.open(message.row, message.slot)
  if (instance.committed) {
    if (contradicts(context, instance, message)) {
      throw contradiction(`replica ${from} has committed ${instance} with another outcome`)
    }
    return
  }
  if (message.command === CommandKind.batch && message.batch !== null) learnBatch(context, instance, message.batch)
  if (message.command === CommandKind.batch && !instance.known) return askFor(context, instance, from)
  const attempt = instance.attempt
  commit(context, instance, message.ballot, message.command, message.deps, LEARNED)
  // A coordinator passes it on.
  if (attempt !== null) broadcastCommit(context, instance, addVote(attempt.holders, from))
}

/**
 * Whether the Commit contradicts a committed instance. An instance has one payload for ever, so a second payload is a
 * contradiction as well.
 */
function contradicts(context: Context, instance: Instance, { command, deps, batch }: Commit): boolean {
  if (instance.command !== command) return true
  if (command === CommandKind.noop) return false
  if (!equal(instance.deps as Vector, deps)) return true
  const own = batch === null ? null : batchOf(context, instance)
  return batch !== null && own !== null && !sameBytes(own.commands, batch.commands)
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i])
}

/** The batch is missing: asks the sender of a message that assumes it is known, unless it has said that it is gone. */
export function askFor(context: Context, instance: Instance, from: number): void {
  if (instance.askedMs > 0 && context.nowMs < instance.askedMs + context.timing.askMs) return
  if (lackingFrom(context, from) !== null) return
  instance.askedMs = Math.max(1, context.nowMs)
  const { row, slot } = instance
  context.sendNow(from, { type: MessageType.ask, epoch: context.epoch, row, slot, count: 1 })
}
