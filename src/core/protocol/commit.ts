import { equalBytes } from '../base/bytes.ts'
import type { Vector } from '../engine/engine.ts'
import { assert, contradiction } from './assert.ts'
import type { Context } from './context.ts'
import type { CommitPath } from './effects.ts'
import { equal, zeros } from './executed.ts'
import type { Instance } from './instance.ts'
import { type Batch, batchBytes, CommandKind, type Commit, MessageType, Mode } from './messages.ts'
import { isSpilled } from './open-batches.ts'
import { addVote, hasVote, type Votes } from './quorums.ts'
import { chargeResponse, lackingFrom, mayRespond, respondTruncated } from './quota.ts'
import { wakeReads } from './reads.ts'
import { type ComRecord, RecordType } from './records.ts'

/**
 * Returns the instance that a peer's request refers to, and creates it if it is unknown. Returns null if the instance
 * is decided: whatever the request was, the peer then gets the Commit, or Truncated if the instance is truncated.
 *
 * @param hasBatch the request shows that the peer has the batch
 */
export function requested(
  context: Context,
  from: number,
  row: number,
  slot: number,
  hasBatch = false,
): Instance | null {
  if (context.isTruncated(row, slot)) {
    if (mayRespond(context, from)) respondTruncated(context, from, row, slot)
    return null
  }
  const instance = context.open(row, slot)
  if (!instance.committed) return instance
  respondWithCommit(context, instance, from, hasBatch ? 0 : SHORT_BYTES)
  return null
}

/** Stores the batch of an instance. From now on it stays in the conflict index, whatever the instance's outcome. */
export function learnBatch(context: Context, instance: Instance, batch: Batch): void {
  if (instance.known) return
  instance.learn(batch)
  context.engine.enter(instance.row, instance.slot, batch.footprint)
  if (context.reads.mayBeWaiting) wakeReads(context, instance.row, instance.slot)
}

/** Commits an instance that this replica coordinates, and broadcasts the Commit. */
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
   * For a fast commit that only the coordinator's own record will prove, the replicas that agree so far. The Commit
   * message, the execution and the response to the client wait for that record or for a wide quorum (protocol.md §9).
   * Null if the votes of other replicas prove the decision.
   */
  readonly unproved: Votes | null
  readonly path: CommitPath
}

/** The decision was made by another replica. */
const LEARNED = { unproved: null, path: null }

function broadcastCommit(context: Context, instance: Instance, holders: Votes): void {
  const bare = commitMessage(context, instance, false)
  // In ballot 0 the batch was already sent with the PreAccept; a replica that missed it requests it.
  const withBatch =
    instance.voteBallot === 0 && instance.mode === Mode.all ? bare : commitMessage(context, instance, true)
  for (const { id } of context.peers.others) context.send(id, instance, hasVote(holders, id) ? bare : withBatch)
}

function commitMessage(context: Context, instance: Instance, withBatch: boolean): Commit {
  const { row, slot, voteBallot: ballot, command } = instance
  const deps = instance.deps as Vector
  const batch = withBatch && command === CommandKind.batch ? batchOf(context, instance) : null
  return { type: MessageType.commit, epoch: context.epoch, row, slot, ballot, command, deps, batch }
}

/**
 * Returns the batch of a committed instance, from the journal if it is no longer in memory. Returns null if the journal
 * no longer has it, or if all members have executed it.
 */
function batchOf(context: Context, instance: Instance): Batch | null {
  if (instance.batch !== null || context.readBatch === null) return instance.batch
  return instance.batchNumber === 0 ? null : context.readBatch(instance.batchNumber, instance.batchIndex)
}

/** A batch above this size is not sent to peers that may already have it or be receiving it: they request it. */
export const SHORT_BYTES = 16 << 10

/** Responds to any request about a committed instance with its Commit, including a batch of up to `maxBytes`. */
function respondWithCommit(context: Context, instance: Instance, to: number, maxBytes: number): void {
  if (!mayRespond(context, to)) return
  const gone = () => respondTruncated(context, to, instance.row, instance.slot)
  sendCommit(context, instance, to, gone, maxBytes)
}

/**
 * Sends the Commit with its batch, and returns the size of the batch. If the batch is gone, or is left to checkpoints,
 * this calls `gone` first and then sends the Commit without it: a peer that has the batch needs nothing more, and a
 * peer that lacks it needs a checkpoint.
 */
export function sendCommit(
  context: Context,
  instance: Instance,
  to: number,
  gone: () => void,
  maxBytes = Number.POSITIVE_INFINITY,
): number {
  // A peer that has executed instances which this replica has not cannot install this replica's checkpoint, and perhaps
  // no other replica's either, so it gets every batch (protocol.md §10).
  const isOwed = instance.batchNumber > context.leftToCheckpoints || context.peers.of(to).checkpointRefusals > 1
  const message = commitMessage(context, instance, instance.batch !== null || isSpilled(instance) || isOwed)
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

/** Updates the bookkeeping after a commit, both at run time and during replay. */
export function enterCommitted(context: Context, instance: Instance): void {
  if (instance.command === CommandKind.noop) context.counts.noop++
  context.mention(instance.deps as Vector)
  context.row(instance.row).advanceCommitted()
}

/** Decisions are final, so a Commit is applied whatever ballot this replica has promised. */
export function onCommit(context: Context, from: number, message: Commit): void {
  if (context.isTruncated(message.row, message.slot)) return
  const instance = context.open(message.row, message.slot)
  if (instance.committed) {
    if (contradicts(context, instance, message)) {
      throw contradiction(`replica ${from} has committed instance ${instance} with a different outcome`)
    }
    return
  }
  if (message.command === CommandKind.batch && message.batch !== null) {
    learnBatch(context, instance, message.batch)
    const row = context.row(message.row)
    row.fetchedBytes += batchBytes(message.batch)
    row.fetchedMs = context.nowMs
  }
  if (message.command === CommandKind.batch && !instance.known) return askFor(context, instance, from)
  const attempt = instance.attempt
  commit(context, instance, message.ballot, message.command, message.deps, LEARNED)
  // If this replica was coordinating the instance, it forwards the Commit.
  if (attempt !== null) broadcastCommit(context, instance, addVote(attempt.holders, from))
}

/**
 * Whether the Commit contradicts a committed instance. The payload of an instance never changes, so a different payload
 * is a contradiction too.
 */
function contradicts(context: Context, instance: Instance, { command, deps, batch }: Commit): boolean {
  if (instance.command !== command) return true
  if (command === CommandKind.noop) return false
  if (!equal(instance.deps as Vector, deps)) return true
  const own = batch === null ? null : batchOf(context, instance)
  if (batch === null || own === null) return false
  return !equalBytes(own.commands, 0, own.commands.length, batch.commands, 0, batch.commands.length)
}

/** Requests a missing batch from the sender of a message that omitted it, unless that peer has reported Truncated. */
export function askFor(context: Context, instance: Instance, from: number): void {
  if (instance.askedMs > 0 && context.nowMs < instance.askedMs + context.timing.askMs) return
  if (lackingFrom(context, from) !== null) return
  instance.askedMs = Math.max(1, context.nowMs)
  const { row, slot } = instance
  context.sendNow(from, { type: MessageType.ask, epoch: context.epoch, row, slot, count: 1 })
}
