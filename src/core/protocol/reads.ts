import type { Vector } from '../engine/engine.ts'
import { EVERYTHING, type Footprint, isSameHash, type KeyHash } from '../engine/footprint.ts'
import type { Context } from './context.ts'
import { union, zeros } from './executed.ts'
import { CommandKind, MAX_PROBE_KEYS, MessageType, type Probe, type ProbeOk, type Writer } from './messages.ts'
import type { OpenProbe, Read, WaitingRead } from './open-reads.ts'
import { addVote, countVotes, hasVote } from './quorums.ts'
import { mayRespondToProbe } from './quota.ts'
import { reachOf } from './ranges.ts'

/**
 * Quorum reads (protocol.md §7): a linearizable read of one key that creates no instance, journals nothing and delays
 * no writer. The reader asks the replicas which instances write the key. It takes the highest slot of each row over
 * n − f responses, including its own, and waits until it has executed every instance up to there that writes the key.
 * Its local state is then recent enough: any write acknowledged before the read started is known to n − f replicas, so
 * one of the responses includes it. An instance that writes the namespace of the key counts as a writer of the key.
 */

/** Each read may add its key and its namespace to a probe. */
export const MAX_PROBE_READS = MAX_PROBE_KEYS / 2

/** The peers that a probe has spared get it at the first check after this many ms. */
const SPARED_MS = 5

/** Starts reads of one key each, or one read of everything. They share one probe, or several if there are too many. */
export function beginReads(context: Context, reads: readonly Read[]): void {
  for (let from = 0; from < reads.length; from += MAX_PROBE_READS) {
    beginProbe(context, reads.slice(from, from + MAX_PROBE_READS))
  }
}

function beginProbe(context: Context, reads: readonly Read[]): void {
  const { epoch, options } = context
  const number = ++context.reads.number
  const { keys, namespaces } = reads[0]?.everything ? NO_KEYS : keysOf(reads)
  const executed = context.executed.vector
  const probe: Probe = { type: MessageType.probe, epoch, start: options.start, number, keys, executed }
  const open: OpenProbe = {
    probe,
    reads,
    namespaces,
    writers: writersBeyond(context, keys, executed),
    floor: context.truncated,
    responded: addVote(0, context.id),
    spared: context.nowMs < context.reads.sparedUntilMs ? context.reads.spared : 0,
    sentMs: context.nowMs,
  }
  if (hasQuorum(context, open)) return finishProbe(context, open)
  context.reads.probes.set(number, open)
  for (const { id } of context.peers.others) if (!hasVote(open.spared, id)) context.sendNow(id, probe)
}

interface ProbedKeys {
  /** The lanes of the key of each read, followed by those of their namespaces. */
  readonly keys: Uint32Array
  /** See `OpenProbe.namespaces`. */
  readonly namespaces: readonly number[]
}

const NO_KEYS: ProbedKeys = { keys: new Uint32Array(0), namespaces: [-1] }

function keysOf(reads: readonly Read[]): ProbedKeys {
  const distinct: KeyHash[] = []
  /** The position in `distinct` by the lower lane. A collision only repeats a namespace. */
  const positions = new Map<number, number>()
  let last = -1
  const namespaces = reads.map(({ namespace }) => {
    if (namespace === null) return -1
    if (last < 0 || distinct[last] !== namespace) {
      last = positions.get(namespace.lo | 0) ?? -1
      if (last < 0 || !isSameHash(distinct[last] as KeyHash, namespace)) {
        last = distinct.push(namespace) - 1
        positions.set(namespace.lo | 0, last)
      }
    }
    return reads.length + last
  })
  const keys = new Uint32Array(2 * (reads.length + distinct.length))
  let at = 0
  for (const { lo, hi } of reads) {
    keys[at++] = lo
    keys[at++] = hi
  }
  for (const { lo, hi } of distinct) {
    keys[at++] = lo
    keys[at++] = hi
  }
  return { keys, namespaces }
}

/**
 * Returns, per key and row, the highest slot in the local index that writes the key, in any phase and whether durable
 * or not, unless the requester has executed it.
 */
function writersBeyond(context: Context, keys: Uint32Array, executed: Vector): Writer[] {
  const writers: Writer[] = []
  if (keys.length === 0) {
    for (const { row, highest: slot } of context.rows) {
      if (slot > (executed[row] as number)) writers.push({ key: 0, row, slot })
    }
    return writers
  }
  const found = context.engine.writersBeyond(keys, executed)
  for (let at = 0; at < found.length; at += 3) {
    const [key, row, slot] = [found[at] as number, found[at + 1] as number, found[at + 2] as number]
    writers.push({ key, row, slot })
  }
  return writers
}

export function onProbe(context: Context, from: number, message: Probe): void {
  const { epoch, start, number, keys, executed } = message
  if (epoch !== context.epoch) {
    context.counts.drops.epoch++
    return
  }
  if (!mayRespondToProbe(context, from, keys.length >>> 1)) return
  const writers = writersBeyond(context, keys, executed)
  context.sendNow(from, { type: MessageType.probeOk, epoch, start, number, floor: context.truncated, writers })
}

/** A response to a probe that is not open is ignored: it is late, or was meant for an earlier run of this replica. */
export function onProbeOk(context: Context, from: number, message: ProbeOk): void {
  if (!isProbeOkInRange(context, message)) {
    context.counts.drops[message.epoch === context.epoch ? 'field' : 'epoch']++
    return
  }
  const open = message.start === context.options.start ? context.reads.probes.get(message.number) : undefined
  if (open === undefined || hasVote(open.responded, from)) return
  // A read of everything has no key, and its writers have the key index 0.
  const keys = Math.max(open.probe.keys.length >>> 1, 1)
  const max = keys * context.quorums.replicas
  if (message.writers.length > max || message.writers.some(({ key }) => key >= keys)) {
    context.counts.drops.field++
    return
  }
  open.responded = addVote(open.responded, from)
  open.floor = union(open.floor, message.floor)
  for (const writer of message.writers) open.writers.push(writer)
  if (!hasQuorum(context, open)) return
  context.reads.probes.delete(message.number)
  // On a LAN, the next probes go only to the quorum that was the fastest, until it is time to compare again.
  if (open.spared === 0 && context.nowMs < open.sentMs + SPARED_MS && context.peers.floorMs === 0) {
    context.reads.spared = ~open.responded
    context.reads.sparedUntilMs = context.nowMs + context.timing.heartbeatMs
  }
  finishProbe(context, open)
}

function isProbeOkInRange(context: Context, { epoch, floor, writers }: ProbeOk): boolean {
  if (epoch !== context.epoch) return false
  return (
    floor.every((slot, row) => slot <= reachOf(context, row)) &&
    writers.every(({ row, slot }) => slot <= reachOf(context, row))
  )
}

/** Any two sets of n − f replicas intersect. */
function hasQuorum(context: Context, { responded }: OpenProbe): boolean {
  return countVotes(responded) >= context.quorums.slow
}

function finishProbe(context: Context, { reads, namespaces, writers, floor }: OpenProbe): void {
  const upTo = new Map<number, number[]>()
  for (const { key, row, slot } of writers) {
    let vector = upTo.get(key)
    if (vector === undefined) {
      vector = [...floor]
      upTo.set(key, vector)
    }
    if (slot > (vector[row] as number)) vector[row] = slot
    // All slots up to this one are now requested, and recovered if their coordinator does not finish them.
    context.row(row).mention(slot)
  }
  const isCovered = floor.every((slot, row) => slot <= context.executed.prefix(row))
  for (let key = 0; key < reads.length; key++) {
    const read = reads[key] as Read
    const vector = upTo.size === 0 ? undefined : unionOf(upTo.get(key), upTo.get(namespaces[key] as number))
    if (vector !== undefined || !isCovered) settle(context, read, vector ?? floor)
    else {
      context.counts.reads++
      context.markReadReady(read)
    }
  }
}

function unionOf(a: Vector | undefined, b: Vector | undefined): Vector | undefined {
  return a === undefined || b === undefined ? (a ?? b) : union(a, b)
}

/** Makes the read wait until every instance up to `upTo` that writes its key has executed. */
export function settle(context: Context, read: Read, upTo: Vector): void {
  context.counts.reads++
  const waiting = { read, upTo, row: 0, slot: 0 }
  if (resumeRead(context, waiting)) return
  context.counts.readsWaited++
  const { row, slot } = waiting
  if (context.find(row, slot)?.isIndexed !== true) context.counts.readsBlocked++
}

/** Completes the read if nothing blocks it; otherwise makes it wait for the first blocking instance. */
function resumeRead(context: Context, waiting: WaitingRead): boolean {
  const { read } = waiting
  if (!seesAll(context, waiting)) {
    const { row, slot } = waiting
    const readers = context.reads.waiting[row] as Map<number, WaitingRead[]>
    const others = readers.get(slot)
    context.reads.mayBeWaiting = true
    if (others === undefined) readers.set(slot, [waiting])
    else others.push(waiting)
    return false
  }
  context.markReadReady(read)
  return true
}

/** Whether all slots up to `upTo` are settled. Advances `waiting` to the first one that is not. */
function seesAll(context: Context, waiting: WaitingRead): boolean {
  const { read, upTo } = waiting
  let known: Vector | null = null
  for (; waiting.row < upTo.length; waiting.row++, waiting.slot = 0) {
    const last = upTo[waiting.row] as number
    const executed = context.executed.prefix(waiting.row)
    for (waiting.slot = Math.max(waiting.slot, executed + 1); waiting.slot <= last; waiting.slot++) {
      known ??= read.everything ? zeros(upTo.length) : knownWriters(context, read)
      const isBeyond = waiting.slot > (known[waiting.row] as number)
      if (!isSettled(context, waiting, isBeyond)) return false
    }
  }
  return true
}

/** Returns, per row, the highest slot in the local index that writes the key or its namespace. */
function knownWriters({ engine }: Context, { lo, hi, namespace }: Read): Vector {
  const writers = engine.writers(lo, hi)
  return namespace === null ? writers : union(writers, engine.writers(namespace.lo, namespace.hi))
}

/**
 * Whether the read need not wait for the instance, because it has executed, is a no-op, or does not write the key. An
 * unknown payload may be the write that the read must see, even if a later known slot became a no-op.
 *
 * @param beyond whether the instance comes after all known writers of the key in its row
 */
function isSettled(context: Context, { read, row, slot }: WaitingRead, beyond: boolean): boolean {
  if (context.executed.has(row, slot)) return true
  const instance = context.find(row, slot)
  if (instance === undefined) return false
  if (instance.committed && instance.command === CommandKind.noop) return true
  if (!instance.isIndexed || read.everything) return false
  return beyond || !writes(context.openFootprint(instance) as Footprint, read)
}

function writes(footprint: Footprint, read: Read): boolean {
  return writesHash(footprint, read) || (read.namespace !== null && writesHash(footprint, read.namespace))
}

function writesHash(footprint: Footprint, { lo, hi }: KeyHash): boolean {
  const header = footprint[0] as number
  if (header >= EVERYTHING) return true
  for (let i = 1; i <= 2 * header; i += 2) if (footprint[i] === lo && footprint[i + 1] === hi) return true
  return false
}

/**
 * Returns how many of the leading reads have keys that this replica has certainly not written since its executed
 * prefixes were `executed`.
 */
export function countUnwritten(context: Context, reads: readonly Read[], executed: Vector): number {
  // The index no longer holds the writes of truncated instances.
  if (context.rows.some(({ row, truncated }) => truncated > (executed[row] as number))) return 0
  const { keys, namespaces } = keysOf(reads)
  const found = context.engine.writersBeyond(keys, executed)
  if (found.length === 0) return reads.length
  const written = new Set<number>()
  for (let at = 0; at < found.length; at += 3) written.add(found[at] as number)
  return namespaces.findIndex((namespace, key) => written.has(key) || written.has(namespace))
}

/** Resumes the reads that wait for an instance, after it has executed, become a no-op, or had its payload learned. */
export function wakeReads(context: Context, row: number, slot: number): void {
  const readers = context.reads.waiting[row] as Map<number, WaitingRead[]>
  if (readers.size === 0) return
  const waiting = readers.get(slot)
  if (waiting === undefined) return
  readers.delete(slot)
  for (const each of waiting) if (each.read.wanted) resumeRead(context, each)
}

/**
 * Periodically resends incomplete probes under their original numbers, and discards reads that are no longer wanted.
 */
export function checkOpenReads(context: Context): void {
  for (const open of context.reads.probes.values()) {
    if (open.spared === 0 || context.nowMs < open.sentMs + SPARED_MS) continue
    for (const { id } of context.peers.others) if (hasVote(open.spared, id)) context.sendNow(id, open.probe)
    open.spared = context.reads.sparedUntilMs = 0
  }
  if (context.nowMs < context.reads.nextCheckMs) return
  context.reads.nextCheckMs = context.nowMs + context.timing.retryMs
  for (const [number, open] of context.reads.probes) {
    if (!open.reads.some(({ wanted }) => wanted)) context.reads.probes.delete(number)
    else if (context.nowMs >= open.sentMs + context.timing.retryMs) {
      open.sentMs = context.nowMs
      for (const { id } of context.peers.others) probeAgain(context, open, id)
    }
  }
  for (const readers of context.reads.waiting) {
    for (const [slot, waiting] of readers) {
      const wanted = waiting.filter(({ read }) => read.wanted)
      if (wanted.length === 0) readers.delete(slot)
      else if (wanted.length < waiting.length) readers.set(slot, wanted)
    }
  }
  context.reads.mayBeWaiting = context.reads.waiting.some((readers) => readers.size > 0)
}

/** Resends the open probes when a link comes up, because earlier messages may have been lost. */
export function probePeer(context: Context, to: number): void {
  for (const open of context.reads.probes.values()) probeAgain(context, open, to)
}

function probeAgain(context: Context, { probe, responded }: OpenProbe, to: number): void {
  if (!hasVote(responded | context.peers.congested, to)) context.sendNow(to, probe)
}
