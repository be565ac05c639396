import { EpaxosError, ErrorCode } from '../../../../../core/base/errors.ts'
import { EVERYTHING } from '../../../../../core/engine/footprint.ts'
import type { CoreStatus } from '../../../../../core/protocol/handle.ts'
import type { Batch } from '../../../../../core/protocol/messages.ts'
import type { GroupAllowance } from '../../../../execution/allowance.ts'
import type { PreparedGroup } from '../../../../execution/prepare-group.ts'
import type { Admission } from '../../../../flow/admission.ts'
import { REPLICA_ITSELF } from '../../../base/requests.ts'
import { Entry } from '../groups/entry.ts'
import type { BatchBuilderParts } from './batching.ts'
import { BatchBuilder, type FullBatch } from './batching.ts'
import { blockedKeys } from './blocked-keys.ts'
import { isNegligible, type Overtaking } from './overtaking.ts'
import type { Part, Route } from './splitting.ts'

let batches = 0

/** A batch collects requests for at most this fraction of the queue timeout, because they all time out together. */
const BATCH_SPAN = 1 / 8

/** The `order` of an internal command that goes first. Adding it to an `order` puts that batch before normal ones. */
const FIRST_ORDER = Number.MIN_SAFE_INTEGER

export interface QueuedBatch {
  /** The sequence number of the batch. A batch that is proposed again keeps it. */
  readonly order: number
  readonly batch: Batch
  readonly entries: Entry[]
  /** True for the commands of clients, false for the internal commands of replicas. */
  readonly ofClients: boolean
  readonly route: Route
  /** Whether it repeats batches that this replica forwarded to a member, which then failed to propose them. */
  readonly hasOwnCopies: boolean
  /** Whether the batch has small groups that go ahead of large waiting ones. A group is the commands of one request. */
  readonly overtakes?: true
  /** The estimated cost of executing the batch: its bytes, plus a fixed amount for each command. */
  readonly work: number
  /**
   * The time in ms of the first turn (pass of the replica's main loop) that could have proposed the batch; null before
   * that turn. So a long turn does not count as queueing time.
   */
  sinceMs: number | null
  /** When the batch was last proposed, in ms; null if never. */
  proposedMs: number | null
  /** The total idle time of the event loop at {@link proposedMs}, in ms. */
  idleMs: number
}

/** Returns a new batch of client commands, whose `order` is after that of all others. */
export function queuedBatch(
  batch: Batch,
  entries: Entry[],
  route: Route,
  work: number,
  sinceMs: number | null = null,
): QueuedBatch {
  const order = batches++
  return {
    order,
    batch,
    entries,
    ofClients: true,
    route,
    hasOwnCopies: false,
    work,
    sinceMs,
    proposedMs: null,
    idleMs: 0,
  }
}

export interface BatchQueueParts extends BatchBuilderParts {
  readonly core: Pick<CoreStatus, 'id' | 'slot' | 'unexecutedWriters'>
  readonly expiries: BatchBuilderParts['expiries'] & {
    /** Returns the commands that remove a group's expired keys, or null. They precede the group in its batch. */
    before(group: Uint8Array, isRepeated: boolean): Uint8Array | null
  }
}

interface QueueOptions {
  readonly admission: Admission
  /** The queue of the batches that wait for other replicas, or are forwarded to one. */
  readonly held: {
    readonly isEmpty: boolean
    readonly isSteering: boolean
    readonly admission: Admission
    readonly pipelineRoom: number
    readonly batches: readonly QueuedBatch[]
    split(fullBatch: FullBatch, blocked: ReadonlySet<number>): Part[]
    add(queued: QueuedBatch): void
  }
  /** Whether an own unexecuted instance was proposed from `held`. */
  readonly isHeld: (ownSlot: number) => boolean
}

/**
 * The groups that wait to be proposed: the batch that is being filled, and the closed (complete) batches that are free,
 * which means that they wait for no other replica. The other closed batches are passed to `held`.
 */
export class BatchQueue {
  /** Whether no batch is waiting, closed or not. Only the queue changes it. */
  isEmpty = true
  /** Decides which small groups may go ahead of the waiting batches; null while no limit on load holds batches back. */
  overtaking: Overtaking | null = null
  readonly #member: BatchQueueParts
  readonly #admission: Admission
  readonly #options: QueueOptions
  readonly #builder: BatchBuilder
  /** The entries of the batch that is being filled, and its {@link QueuedBatch.sinceMs}. */
  #entries: Entry[] = []
  #sinceMs: number | null = null
  /** The {@link overtaking} that has let the groups of the current batch go ahead; null if they do not. */
  #admittedBy: Overtaking | null = null
  /** The closed batches, by `order`. */
  readonly #closed: QueuedBatch[] = []
  #closedBytes = 0
  #closedWork = 0

  constructor(member: BatchQueueParts, options: QueueOptions) {
    this.#member = member
    this.#admission = options.admission
    this.#options = options
    this.#builder = new BatchBuilder(member)
  }

  get bytes(): number {
    return this.#closedBytes + this.#builder.length
  }

  get closed(): readonly QueuedBatch[] {
    return this.#closed
  }

  /** The `order` of the first closed batch; infinity if there is none. */
  get firstOrder(): number {
    return this.#closed[0]?.order ?? Number.POSITIVE_INFINITY
  }

  /**
   * The work that clients with long pipelines may add now. Their input is not parsed yet, so it may end up in free or
   * in held batches, and must fit into both queues.
   */
  get pipelineRoom(): number {
    const room = Math.min(this.#admission.pipelineRoom(this.#closedWork), this.#options.held.pipelineRoom)
    return room - this.#builder.work
  }

  /** Whether a new group would wait here for too long. */
  isOverloaded(nowMs: number): boolean {
    const oldest = this.#closed.find(({ proposedMs, work, overtakes }) => proposedMs === null && work > 0 && !overtakes)
    const oldestMs = (oldest === undefined ? this.#sinceMs : oldest.sinceMs) ?? nowMs
    return this.#admission.refuses(this.#closedWork + this.#builder.work, oldestMs, nowMs)
  }

  /**
   * Whether a group is so much smaller than the average queued group that it is admitted despite overload, so that
   * large writes cannot lock small ones out. Each such group lowers the average, so together they add little.
   */
  isNegligible(bytes: number): boolean {
    const groups = this.#closed.reduce((sum, { entries }) => sum + entries.length, this.#entries.length)
    return isNegligible(bytes, groups, this.bytes)
  }

  /**
   * Adds the commands that remove a group's expired keys, and copies and validates the group. The caller must then
   * {@link add} or {@link drop} it. Throws an `EpaxosError` if it is invalid.
   */
  prepare(group: Uint8Array, nowMs: number, isStamped: boolean): PreparedGroup {
    const admittedBy = this.overtaking?.admit(group.length) === true ? this.overtaking : null
    if (this.#builder.length > 0 && (admittedBy !== this.#admittedBy || this.#isFull(group, nowMs))) this.close()
    this.#admittedBy = admittedBy
    const first = this.#member.expiries.before(group, isStamped)
    if (first !== null) {
      this.#builder.add(this.#prepareSomewhere(first), first.length, null, true)
      this.#entries.push(new Entry([], null, Number.POSITIVE_INFINITY, REPLICA_ITSELF))
      this.isEmpty = false
    }
    return this.#prepareSomewhere(group, isStamped)
  }

  /** Adds the group that was prepared last, which has this size. `allowance` limits its resources, unless null. */
  add(entry: Entry, prepared: PreparedGroup, bytes: number, allowance: GroupAllowance | null): void {
    this.#builder.add(prepared, bytes, allowance)
    this.#entries.push(entry)
    this.isEmpty = false
  }

  drop(): void {
    this.#builder.drop()
  }

  /** Like {@link drop}, but returns a copy of the group, with the time that was stamped into it. */
  withdraw(bytes: number): Uint8Array {
    this.#builder.drop()
    return this.#builder.copy(bytes)
  }

  /** Adds the batch of an internal command, after all others or ahead of them. */
  addAlone(batch: Batch, entry: Entry, isFirst: boolean): void {
    if (!isFirst) this.close()
    const last = { ...queuedBatch(batch, [entry], 'free', 0), ofClients: false }
    const queued = isFirst ? { ...last, order: FIRST_ORDER } : last
    this.#insert(queued, isFirst ? 0 : this.#closed.length)
  }

  /** Queues a batch again whose instance became a no-op, before all newer batches. */
  addAgain(queued: QueuedBatch): void {
    if (queued.route === 'free') this.#insertByOrder(queued)
    else this.#options.held.add(queued)
  }

  /** Closes the current batch if its groups may overtake. */
  closeOvertaking(): void {
    if (this.#admittedBy !== null) this.close()
  }

  /**
   * Closes the current batch. Groups that wait for other replicas get a separate batch: otherwise they would delay all
   * other groups, and in turn everything that interferes with those.
   */
  close(): void {
    if (this.#builder.length === 0) return
    const { held, isHeld } = this.#options
    const [{ work }, entries, sinceMs] = [this.#builder, this.#entries, this.#sinceMs]
    const fullBatch = this.#builder.take()
    this.#entries = []
    this.#sinceMs = null
    const small = this.#admittedBy?.split(fullBatch, [...this.#closed, ...held.batches])
    if (small?.[0]?.route === 'free') return this.#addParts(small, entries, sinceMs, true)
    const blocked = blockedKeys(fullBatch, this.#member.core, isHeld)
    const isBarrier = (fullBatch.batch.footprint[0] as number) >= EVERYTHING
    if (held.isEmpty && blocked.size === 0 && (isBarrier || !held.isSteering)) {
      return this.#insert(queuedBatch(fullBatch.batch, entries, 'free', work, sinceMs), this.#closed.length)
    }
    this.#addParts(held.split(fullBatch, blocked), entries, sinceMs, false)
  }

  /** The size of the first batch, closed or not. */
  get firstBytes(): number {
    return this.#closed[0]?.batch.commands.length ?? this.#builder.length
  }

  /** @param overtakes whether the free part goes ahead of the waiting batches */
  #addParts(parts: readonly Part[], entries: readonly Entry[], sinceMs: number | null, overtakes: boolean): void {
    this.isEmpty = this.#closed.length === 0
    for (const part of parts) {
      const own = part.groups.map((i) => entries[i] as Entry)
      const queued = queuedBatch(part.batch, own, part.route, part.work, sinceMs)
      if (part.route !== 'free') this.#options.held.add(queued)
      else if (overtakes) this.#insertByOrder({ ...queued, order: FIRST_ORDER + queued.order, overtakes })
      else this.#insert(queued, this.#closed.length)
    }
  }

  /** Removes and returns the first batch; null if there is none, because all groups are held. */
  take(): QueuedBatch | null {
    if (this.#closed.length === 0) this.close()
    return this.#closed.length === 0 ? null : this.#remove(0)
  }

  /**
   * Removes and returns a batch that has been queued for too long; null if there is none. A batch that was proposed
   * before stays, and is proposed again while clients wait: its requests may have been applied in another instance.
   */
  takeOverdue(nowMs: number): QueuedBatch | null {
    const { queueTimeoutMs } = this.#admission
    if (this.#builder.length > 0) this.#sinceMs ??= nowMs
    if (this.#sinceMs !== null && nowMs - this.#sinceMs > queueTimeoutMs) this.close()
    for (let at = 0; at < this.#closed.length; at++) {
      const queued = this.#closed[at] as QueuedBatch
      queued.sinceMs ??= nowMs
      if (queued.proposedMs === null && nowMs - queued.sinceMs > queueTimeoutMs) return this.#remove(at)
    }
    return null
  }

  /** Postpones the timeouts of the queued batches by `ms`, during which long commands have blocked the event loop. */
  discount(ms: number): void {
    if (this.#sinceMs !== null) this.#sinceMs += ms
    for (const queued of this.#closed) if (queued.sinceMs !== null) queued.sinceMs += ms
  }

  *entries(): Generator<Entry> {
    for (const { entries } of this.#closed) yield* entries
    yield* this.#entries
  }

  #insertByOrder(queued: QueuedBatch): void {
    const younger = this.#closed.findIndex(({ order }) => order > queued.order)
    this.#insert(queued, younger < 0 ? this.#closed.length : younger)
  }

  #insert(queued: QueuedBatch, at: number): void {
    if (at === this.#closed.length) this.#closed.push(queued)
    else this.#closed.splice(at, 0, queued)
    this.#closedBytes += queued.batch.commands.length
    this.#closedWork += queued.work
    this.isEmpty = false
  }

  #remove(at: number): QueuedBatch {
    const [queued] = this.#closed.splice(at, 1) as [QueuedBatch]
    this.#closedBytes -= queued.batch.commands.length
    this.#closedWork -= queued.work
    this.isEmpty = this.#builder.length === 0 && this.#closed.length === 0
    return queued
  }

  /** Prepares the group in the current batch, or in a new one if its keys do not fit. */
  #prepareSomewhere(group: Uint8Array, isStamped = false): PreparedGroup {
    try {
      return this.#builder.prepare(group, isStamped)
    } catch (error) {
      const full = error instanceof EpaxosError && error.code === ErrorCode.tooLarge && this.#builder.length > 0
      if (!full) throw error
      this.close()
      return this.#builder.prepare(group, isStamped)
    }
  }

  /** Whether the current batch must be closed before the group is added. */
  #isFull(group: Uint8Array, nowMs: number): boolean {
    if (this.#builder.isFull(group.length)) return true
    const { held } = this.#options
    const { work } = this.#builder
    if (work > this.#admission.maxBatchWork || (!held.isEmpty && work > held.admission.maxBatchWork)) return true
    return nowMs - (this.#sinceMs ?? nowMs) > this.#admission.queueTimeoutMs * BATCH_SPAN
  }
}
