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
import { MIN_ROUND_TRIPS, type Peer, WIDE_AREA_MS } from './peers.ts'
import { addVote, countVotes, hasVote, type Votes } from './quorums.ts'
import { wakeReads } from './reads.ts'
import { type PreRecord, RecordType } from './records.ts'

/** The weight of the latest proposal in the moving average of the conflict rate. */
const CONFLICT_WEIGHT = 1 / 64

/** Thrifty instances pay off above this conflict rate: about one conflict in the last 64 instances. */
const FREQUENT = 0.005

/** The minimum time that the chosen members have to respond, in ms. */
const THRIFTY_MS = 60

/** How long proposals go to all replicas after a chosen member timed out, in ms. That also measures which are fast. */
const PAUSE_MS = 1000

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
  if (attempt?.kind === 'preAccepting' || writing !== null) context.peers.of(from).isLate = false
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
  const peer = context.peers.of(from)
  peer.isOverdue = false
  const tookMs = context.nowMs - attempt.sentMs
  peer.responseMs = peer.responseMs === 0 ? tookMs : peer.responseMs + (tookMs - peer.responseMs) / 8
  if (agrees(context, instance, attempt, from, response)) attempt.equal = addVote(attempt.equal, from)
  if (!equal(response.deps, attempt.union)) attempt.union = union(attempt.union, response.deps)
  decidePreAccept(context, instance, attempt)
}

function agrees(
  context: Context,
  instance: Instance,
  attempt: PreAccepting,
  from: number,
  { ok, deps }: Pick<PreAcceptOk, 'ok' | 'deps'>,
): boolean {
  if (attempt.quorum === 0) return equal(deps, instance.initDeps as Vector)
  // In a thrifty instance, the coordinator's own dependencies may be a subset of the agreed ones.
  if (from === context.id || !ok) return ok
  attempt.agreed ??= deps
  return equal(deps, attempt.agreed)
}

/**
 * Chooses the path. The fast path is taken as soon as n − e responses equal the initial dependencies, regardless of the
 * others; with fewer than n − e2, the commit waits for its record (protocol.md §9). The slow path is taken as soon as
 * n − f have responded and the fast path is impossible or clearly later. While a better outcome is possible, the
 * coordinator waits for it for a bounded time.
 */
export function decidePreAccept(context: Context, instance: Instance, attempt: PreAccepting): void {
  const { fast, slow, wide } = context.quorums
  if (!hasVote(attempt.responded, context.id)) return
  if (attempt.quorum !== 0) return decideThrifty(context, instance, attempt)
  const equals = countVotes(attempt.equal)
  if (equals >= fast) {
    // Without a journal no replica restarts, so none can come back having lost a commit.
    const isProved = equals >= wide || !context.isJournaled
    if (!isProved && awaitsWide(context, instance, attempt)) return
    return commitFast(context, instance, attempt, instance.initDeps as Vector, isProved)
  }
  if (countVotes(attempt.responded) < slow) return
  const outstanding = context.peers.others.filter((peer) => awaited(attempt, peer) && !isTooFar(context, attempt, peer))
  if (equals + outstanding.length >= fast) {
    if (attempt.deadlineMs === 0) awaitFor(context, instance, attempt, fastQuorumTimeoutMs(context, attempt))
    if (context.nowMs < attempt.deadlineMs) return
  }
  goSlow(context, instance, attempt)
}

/** Sets a deadline that the regular ticks enforce. */
function awaitFor(context: Context, instance: Instance, attempt: PreAccepting, ms: number): void {
  attempt.deadlineMs = context.nowMs + ms
  context.timedAttempts.add(instance)
  context.calmUntilMs = 0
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

/** Updates the conflict rate: the moving average of whether other replicas added dependencies to a proposal. */
function noteConflicts(context: Context, instance: Instance, attempt: PreAccepting): void {
  const conflicts = equal(attempt.union, instance.initDeps as Vector) ? 0 : 1
  context.conflictRate += (conflicts - context.conflictRate) * CONFLICT_WEIGHT
}

/**
 * Chooses the path of a thrifty instance (protocol.md §12). The fast path is taken if all chosen members respond ok and
 * the peers among them agree on the dependencies, whatever the coordinator's are. The slow path is taken as soon as
 * that is impossible and n − f have responded. If a chosen member times out, the other replicas are asked as well.
 */
function decideThrifty(context: Context, instance: Instance, attempt: PreAccepting): void {
  const { quorum, equal, responded } = attempt
  if (equal === quorum) {
    return commitFast(context, instance, attempt, attempt.agreed as Vector, !context.isJournaled)
  }
  const silent = context.peers.others.filter(({ id }) => hasVote(quorum & ~responded, id))
  const isPossible = (responded & quorum & ~equal) === 0 && silent.every((peer) => awaited(attempt, peer))
  if (isPossible && !attempt.isOpen) {
    if (attempt.deadlineMs === 0) {
      const farthest = Math.max(...silent.map(({ roundTripMs }) => roundTripMs))
      const waitMs = Math.min(context.timing.quorumTimeoutMs, Math.max(2 * farthest, THRIFTY_MS))
      awaitFor(context, instance, attempt, waitMs)
    }
    if (context.nowMs < attempt.deadlineMs) return
  }
  context.timedAttempts.delete(instance)
  if (countVotes(responded) >= context.quorums.slow) return goSlow(context, instance, attempt)
  if (attempt.isOpen) return
  attempt.isOpen = true
  for (const peer of silent) peer.isOverdue = true
  context.thriftyFromMs = context.nowMs + PAUSE_MS
  resendPreAccept(context, instance, attempt, ~quorum)
}

/** Whether to wait for the rest of a wide quorum, because it will probably arrive before a record would be durable. */
function awaitsWide(context: Context, instance: Instance, attempt: PreAccepting): boolean {
  const { recordMs } = context.timing
  const waitedMs = context.nowMs - attempt.sentMs
  const near = context.peers.others.filter(
    (peer) => awaited(attempt, peer) && !peer.isLate && peer.roundTripMs - waitedMs <= recordMs,
  )
  if (countVotes(attempt.equal) + near.length < context.quorums.wide) return false
  const latestMs = context.nowMs + recordMs
  attempt.deadlineMs = attempt.deadlineMs === 0 ? latestMs : Math.min(attempt.deadlineMs, latestMs)
  if (context.nowMs >= attempt.deadlineMs) {
    for (const peer of near) peer.isLate = true
    return false
  }
  context.timedAttempts.add(instance)
  if (context.firstBriefMs <= context.nowMs) context.firstBriefMs = attempt.deadlineMs
  return true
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

/** Response times are compared at this granularity, in ms. */
const NEAR_MS = 5

/**
 * Returns the fast quorum for a thrifty proposal (protocol.md §12): this replica and the nearest peers that are up.
 * Returns 0 if the proposal should go to all replicas.
 */
function chooseQuorum(context: Context, mayBeThrifty: boolean): Votes {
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

/**
 * Whether this replica has voted for every instance that it adds to the initial dependencies. Only then may its
 * response count for the fast path of a thrifty instance (protocol.md §12). A pre-accept that was not ok is no vote.
 * Safety does not depend on this, since an extra dependency is harmless. It prevents a cycle of recoveries that wait
 * for each other, in which each instance depends on the previous one so that no Waiting ends a wait.
 */
function knowsAll(context: Context, initDeps: Vector, deps: Vector): boolean {
  for (let row = 0; row < deps.length; row++) {
    // Committed instances have been voted for, and there may be many of them, so they are skipped.
    const known = Math.max(initDeps[row] as number, context.row(row).committedPrefix)
    for (let slot = deps[row] as number; slot > known; slot--) {
      const added = context.find(row, slot)
      if (added === undefined || added.phase === Phase.none) return false
      if (added.phase === Phase.preAccepted && !added.ok) return false
    }
  }
  return true
}
