import type { Footprint } from '../../../../../core/engine/footprint.ts'
import { KeyCounts } from '../../../../../core/engine/key-counts.ts'
import { type Batch, batchBytes, LARGE_BATCH_BYTES } from '../../../../../core/protocol/messages.ts'
import { areGroups, GroupReader } from '../../../../execution/group-reader.ts'
import { GROUP_KIND_AT, GroupKind } from '../../../../execution/groups.ts'
import { Admission, type Gate } from '../../../../flow/admission.ts'
import type { MemberParts, PartOptions } from '../../../base/turn-part.ts'
import { type QueuedBatch, queuedBatch } from '../batches/batch-queue.ts'
import { type FullBatch, isFullBatch } from '../batches/batching.ts'
import { Pacer } from '../batches/pacer.ts'
import { joinBatches, type Part, splitBatch } from '../batches/splitting.ts'
import type { Forwarder } from './forwarder.ts'
import type { Steering } from './steering.ts'

/** The limit on the waiting batches of clients, and separately on those that other members have forwarded. */
const MAX_HELD_BYTES = 16 << 20

/**
 * The limit on the batches that this replica has forwarded and not yet executed, as a multiple of `window`. It is high
 * because they use no slots here, and the member that proposes them merges them.
 */
const FORWARDED_WINDOWS = 16

const ALL_KEYS = { interferes: () => true }

export interface HeldBatchesParts extends Pick<MemberParts, 'arm'> {
  readonly options: Pick<PartOptions, 'clock' | 'requestTimeoutMs'>
  readonly steering: Steering
}

interface HeldBatchesOptions {
  readonly gate: Gate
  /** Returns the limit on the bytes of batches in flight. It also bounds the forwarded batches that wait here. */
  readonly flightBytes: () => number
  /** How many held batches may be unexecuted before further ones are spread over a round trip. */
  readonly window: number
  readonly forwarder: Forwarder
  /** The batches of all unexecuted instances that this replica has proposed, by slot. */
  readonly running: ReadonlyMap<number, QueuedBatch>
  /** Ends the groups (requests) of a batch that no client awaits. Returns the rest; null if there is none. */
  readonly awaited: (queued: QueuedBatch) => QueuedBatch | null
  /** Proposes a batch, and adds it to {@link running}. */
  readonly propose: (queued: QueuedBatch, nowMs: number) => void
}

/**
 * The batches that are held because they wait for writes of other replicas, or are forwarded to the member that
 * proposes contended keys (the target). All other batches are free. Held batches have their own queue, window and
 * admission control, so a key that is contended, or waits for a recovery, does not stall free batches. Waiting batches
 * are merged when they leave.
 *
 * Batches that interfere execute in the order of their arrival. Slots ensure that within one row, and sequence numbers
 * for forwarded batches. So a batch is not proposed here while an interfering one is forwarded, and vice versa.
 */
export class HeldBatches {
  /** Whether no batch is waiting or forwarded. Only this class changes it. */
  isEmpty = true
  /** The number of held batches that this replica has proposed, and that have not executed. */
  running = 0
  /** The size of the waiting batches of clients. */
  bytes = 0
  readonly admission: Admission
  readonly #member: HeldBatchesParts
  readonly #options: HeldBatchesOptions
  readonly #proposing: Pacer
  readonly #forwarding: Pacer
  readonly #group = new GroupReader()
  readonly #waiting: QueuedBatch[] = []
  #work = 0
  /**
   * The keys of the waiting batches that are proposed here (`blocked`) or forwarded (`steered`). Most batches leave at
   * once, so their keys are added only on demand. Until then, a batch is in `#uncounted`.
   */
  readonly #keys = { blocked: new KeyCounts(), steered: new KeyCounts() }
  readonly #uncounted = new Set<QueuedBatch>()
  /** The batches that did not fit into the queue. */
  readonly #refused: QueuedBatch[] = []
  /** The forwarded batches that this replica has yet to propose: those of peers, and its own if the target failed. */
  readonly #copies: QueuedBatch[] = []
  #copiesBytes = 0

  constructor(member: HeldBatchesParts, options: HeldBatchesOptions) {
    this.#member = member
    this.#options = options
    this.admission = new Admission(member.options.requestTimeoutMs, options.gate)
    this.#proposing = new Pacer(member)
    this.#forwarding = new Pacer(member)
  }

  /** The estimated execution cost that clients with long pipelines may add to the waiting batches now. */
  get pipelineRoom(): number {
    return this.admission.pipelineRoom(this.#work)
  }

  /** Whether keys are contended or all writes go to the target, so that even a batch without conflicts may be held. */
  get isSteering(): boolean {
    const { steering } = this.#member
    const { clock } = this.#member.options
    return steering.peers.floorMs > 0 && (steering.contention.size > 0 || steering.isFullForwarding(clock.now()))
  }

  /**
   * Splits a new batch into the groups that are free, those that are held here, and those that are forwarded.
   *
   * @param blocked its keys that wait for instances of other replicas, as the lower 32 bits of their hashes
   */
  split(fullBatch: FullBatch, blocked: ReadonlySet<number>): Part[] {
    const { forwarder } = this.#options
    const { steering } = this.#member
    const { clock } = this.#member.options
    const { contention, peers } = steering
    const nowMs = clock.now()
    const { batch, ends } = fullBatch
    if (peers.floorMs > 0 && blocked.size > 0) steering.examine(batch.footprint, forwarder.keys, nowMs)
    this.#countKeys()
    const local = [new KeyCounts(blocked), this.#keys.blocked]
    // A group is forwarded if it interferes with earlier forwarded groups. The writes of a session all interfere, so
    // while one of them is forwarded, the next is too.
    const forwarded = [this.#keys.steered, forwarder.keys]
    const isFull = steering.isFullForwarding(nowMs)
    if (steering.target(nowMs) === null || (contention.size === 0 && !isFull)) {
      return splitBatch(fullBatch, { blocked: [contention, ...local, ...forwarded], steered: [] })
    }
    // Large groups would delay everything on the link to the target.
    const steersAll = isFull && batch.commands.length <= LARGE_BATCH_BYTES * ends.length
    return splitBatch(fullBatch, { blocked: local, steered: steersAll ? [ALL_KEYS] : [contention, ...forwarded] })
  }

  /** Queues a batch that is new, or whose instance became a no-op. A new batch is refused if it would wait too long. */
  add(queued: QueuedBatch): void {
    const nowMs = this.#member.options.clock.now()
    this.isEmpty = false
    queued.sinceMs ??= nowMs
    const isOverloaded = this.bytes > MAX_HELD_BYTES || this.admission.refuses(this.#work, nowMs, nowMs)
    if (queued.route === 'copies') {
      insertByOrder(this.#copies, queued)
      this.#copiesBytes += batchBytes(queued.batch)
    } else if (isOverloaded && queued.proposedMs === null) this.#refused.push(queued)
    else {
      insertByOrder(this.#waiting, queued)
      this.#uncounted.add(queued)
      this.bytes += queued.batch.commands.length
      this.#work += queued.work
    }
  }

  /**
   * Queues a batch that another member has forwarded. Returns false if it is malformed. It is dropped if this replica
   * is not a target or is overloaded: the sender then proposes it.
   */
  receive(batch: Batch): boolean {
    const { commands } = batch
    if (commands[GROUP_KIND_AT] !== GroupKind.forwarded || !areGroups(commands, this.#group)) return false
    const maxBytes = Math.min(MAX_HELD_BYTES, this.#options.flightBytes())
    const isAccepted = this.#member.steering.isTarget && this.#copiesBytes < maxBytes
    if (isAccepted) this.add(queuedBatch(batch, [], 'copies', 0))
    return true
  }

  /** Discards the batches that others have forwarded and that are not proposed yet. Their senders propose them. */
  dropCopies(): void {
    this.#copies.length = this.#copiesBytes = 0
  }

  /**
   * Proposes and forwards the waiting batches, as far as the limits allow.
   *
   * @param freeOrder the `order` of the first waiting free batch. Later batches stay, as they may interfere with it.
   */
  turn(nowMs: number, freeOrder: number): void {
    const { forwarder, running } = this.#options
    if (forwarder.needsOwnCopies(nowMs) && ![...running.values(), ...this.#copies].some((each) => each.hasOwnCopies)) {
      for (const copy of forwarder.ownCopies()) this.add({ ...queuedBatch(copy, [], 'copies', 0), hasOwnCopies: true })
    }
    for (let hasSent = true; hasSent;) {
      const areCopiesOlder = (this.#copies[0]?.order ?? Number.POSITIVE_INFINITY) < (this.#waiting[0]?.order ?? 0)
      hasSent = (!areCopiesOlder && this.#sendWaiting(nowMs, freeOrder)) || this.#proposeCopies(nowMs)
      if (areCopiesOlder) hasSent ||= this.#sendWaiting(nowMs, freeOrder)
    }
    this.isEmpty = this.#waiting.length + this.#refused.length + this.#copies.length + forwarder.size === 0
  }

  #proposeCopies(nowMs: number): boolean {
    if (this.#copies.length === 0 || !this.#mayPropose(nowMs)) return false
    const batches = this.#copies.splice(0, countMergeable(this.#copies))
    for (const { batch } of batches) this.#copiesBytes -= batchBytes(batch)
    this.#propose(merged(batches), nowMs)
    return true
  }

  /** Proposes or forwards the first waiting batches as one. Returns false if they must wait. */
  #sendWaiting(nowMs: number, freeOrder: number): boolean {
    const [first] = this.#waiting
    if (first === undefined || first.order > freeOrder || !this.admission.isOpen()) return false
    const { forwarder } = this.#options
    const { steering } = this.#member
    const target = steering.target(nowMs)
    const isForwarded = ({ route }: QueuedBatch) => route === 'steered' && target !== null
    const isLocal = (queued: QueuedBatch) => !isForwarded(queued) && !forwarder.keys.interferes(queued.batch.footprint)
    const row = isForwarded(first) ? target : null
    const predecessors = row === null ? [] : this.#predecessors()
    const isReady = (queued: QueuedBatch) => isForwarded(queued) && !interferesWithAny(queued.batch, predecessors)
    const goesAlong = row === null ? isLocal : isReady
    if (!goesAlong(first) || !(row === null ? this.#mayPropose(nowMs) : this.#mayForward(row, nowMs))) return false
    const { maxBatchWork } = this.admission
    const count = countMergeable(
      this.#waiting,
      (queued, work) => work <= maxBatchWork && queued.order < freeOrder && goesAlong(queued),
    )
    const queued = this.#options.awaited(merged(this.#remove(0, count)))
    if (queued === null) return true
    this.admission.proposed(queued.work)
    queued.proposedMs = nowMs
    if (row === null) this.#propose(queued, nowMs)
    else forwarder.send(row, queued, this.#countCommands(queued.batch))
    return true
  }

  #propose(queued: QueuedBatch, nowMs: number): void {
    this.running++
    this.#options.propose(queued, nowMs)
  }

  #mayPropose(nowMs: number): boolean {
    const { window, running } = this.#options
    const { floorMs } = this.#member.steering.peers
    return this.#proposing.mayPropose(this.running, running.size - this.running, window, floorMs, nowMs)
  }

  /** Returns the footprints of the unexecuted own instances that a waiting batch could overtake if forwarded. */
  #predecessors(): Footprint[] {
    this.#countKeys()
    const footprints: Footprint[] = []
    for (const { entries, ofClients, batch } of this.#options.running.values()) {
      if (ofClients && entries.length > 0 && this.#keys.steered.interferes(batch.footprint))
        footprints.push(batch.footprint)
    }
    return footprints
  }

  #mayForward(row: number, nowMs: number): boolean {
    const { window, forwarder } = this.#options
    const { steering } = this.#member
    if (!forwarder.maySendTo(row)) return false
    const flightMs = steering.peers.of(row).distanceMs + steering.peers.floorMs
    return (
      forwarder.size < window || this.#forwarding.allows(forwarder.size, FORWARDED_WINDOWS * window, flightMs, nowMs)
    )
  }

  #countCommands({ commands }: Batch): number {
    let count = 0
    for (let at = 0; at < commands.length; at = this.#group.end) {
      this.#group.reopen(commands, at)
      count += this.#group.count
    }
    return count
  }

  /**
   * Removes and returns a batch that must be refused, because it did not fit or has waited too long; null if there is
   * none. A batch that was proposed or forwarded before is never refused, because its commands may still execute.
   */
  takeOverdue(nowMs: number): QueuedBatch | null {
    if (this.#refused.length > 0) return this.#refused.shift() as QueuedBatch
    const at = this.#waiting.findIndex(({ proposedMs }) => proposedMs === null)
    const waitedMs = nowMs - (this.#waiting[at]?.sinceMs ?? nowMs)
    return waitedMs > this.admission.queueTimeoutMs ? (this.#remove(at, 1)[0] as QueuedBatch) : null
  }

  /** The batches of clients that are waiting or forwarded. */
  get batches(): QueuedBatch[] {
    return [...this.#options.forwarder.batches, ...this.#waiting, ...this.#refused]
  }

  /** Removes and returns all {@link batches}, because the epoch has ended. */
  takeAll(): QueuedBatch[] {
    const waiting = this.#remove(0, this.#waiting.length)
    return [...this.#options.forwarder.takeAll(), ...waiting, ...this.#refused.splice(0)]
  }

  /** Postpones the timeouts of all batches by `ms`, during which long commands have blocked the event loop. */
  discount(ms: number): void {
    for (const queued of this.#waiting) (queued.sinceMs as number) += ms
    for (const queued of this.#options.forwarder.batches) (queued.proposedMs as number) += ms
  }

  #remove(at: number, count: number): QueuedBatch[] {
    const removed = this.#waiting.splice(at, count)
    for (const queued of removed) {
      if (!this.#uncounted.delete(queued)) this.#keysOf(queued).count(queued.batch.footprint, -1)
      this.bytes -= queued.batch.commands.length
      this.#work -= queued.work
    }
    return removed
  }

  #countKeys(): void {
    for (const queued of this.#uncounted) this.#keysOf(queued).count(queued.batch.footprint, 1)
    this.#uncounted.clear()
  }

  #keysOf({ route }: QueuedBatch): KeyCounts {
    return route === 'steered' ? this.#keys.steered : this.#keys.blocked
  }
}

function interferesWithAny({ footprint }: Batch, others: readonly Footprint[]): boolean {
  if (others.length === 0) return false
  const keys = new KeyCounts()
  keys.count(footprint, 1)
  return others.some((other) => keys.interferes(other))
}

function insertByOrder(batches: QueuedBatch[], queued: QueuedBatch): void {
  let at = batches.length
  while (at > 0 && (batches[at - 1] as QueuedBatch).order > queued.order) at--
  batches.splice(at, 0, queued)
}

/** Returns how many of the first batches fit into one instance; at least one. */
function countMergeable(batches: readonly QueuedBatch[], isWanted = (_: QueuedBatch, _work: number) => true): number {
  let [count, bytes, keys, work] = [0, 0, 0, 0]
  for (const queued of batches) {
    bytes += queued.batch.commands.length
    keys += queued.batch.footprint.length >>> 1
    work += queued.work
    if (count > 0 && (isFullBatch(bytes, keys, work) || !isWanted(queued, work))) break
    count++
  }
  return count
}

/** Joins batches into one, with the `order` of the last, so that no part overtakes an earlier free batch. */
function merged(batches: readonly QueuedBatch[]): QueuedBatch {
  const last = batches.at(-1) as QueuedBatch
  if (batches.length === 1) return last
  return {
    ...last,
    batch: joinBatches(batches.map(({ batch }) => batch)),
    entries: batches.flatMap(({ entries }) => entries),
    work: batches.reduce((sum, { work }) => sum + work, 0),
    hasOwnCopies: batches.some(({ hasOwnCopies }) => hasOwnCopies),
  }
}
