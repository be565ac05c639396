import { ErrorCode } from '../../../../core/base/errors.ts'
import type { Footprint } from '../../../../core/engine/footprint.ts'
import { KeyCounts } from '../../../../core/engine/key-counts.ts'
import type { CoreHandle } from '../../../../core/protocol/handle.ts'
import { type Batch, batchBytes, LARGE_BATCH_BYTES } from '../../../../core/protocol/messages.ts'
import type { GroupReports } from '../../../execution/allowance.ts'
import { groupSize } from '../../../execution/groups.ts'
import { Admission, type Gate } from '../../../flow/admission.ts'
import { less } from '../../../flow/miscounts.ts'
import { SyncTime } from '../../../flow/sync-time.ts'
import type { WriteRoom } from '../../../flow/uploads.ts'
import type { Metrics } from '../../../metrics/metrics.ts'
import { isCutOff } from '../../base/not-ready.ts'
import { type GroupResponse, notReadyRefusal } from '../../base/requests.ts'
import type { ClusterShares } from '../../base/shares.ts'
import type { MemberParts, PartOptions } from '../../base/turn-part.ts'
import type { BacklogLimits } from '../../limits/backlog-limits.ts'
import type { BatchQueueParts } from './batches/batch-queue.ts'
import { BatchQueue, type QueuedBatch } from './batches/batch-queue.ts'
import { blockedKeys } from './batches/blocked-keys.ts'
import { LargeWrites } from './batches/large-writes.ts'
import { Overtaking } from './batches/overtaking.ts'
import { Pacer, WINDOW } from './batches/pacer.ts'
import { awaitedPart, WITHDRAWN } from './batches/withdrawal.ts'
import type { ForwarderParts } from './conflicts/forwarder.ts'
import { Forwarder } from './conflicts/forwarder.ts'
import type { HeldBatchesParts } from './conflicts/held-batches.ts'
import { HeldBatches } from './conflicts/held-batches.ts'
import type { Entry } from './groups/entry.ts'

const NO_REPORTS: GroupReports = { growths: [], halts: new Map(), profiles: [], works: [], counts: [] }

export const BUSY = { outcome: 'refused', code: ErrorCode.busy, message: 'too many commands are waiting' } as const

/** A peer that is up sends a heartbeat more often than this, in ms. */
const SILENT_MS = 250

const LAGGED = {
  outcome: 'unknown',
  code: ErrorCode.timeout,
  message: 'the request may have been applied while this replica was lagging, so its result is not available here',
} as const

export interface ProposerParts
  extends BatchQueueParts,
    ForwarderParts,
    HeldBatchesParts,
    Pick<MemberParts, 'notReady'> {
  readonly options: Pick<PartOptions, 'machine' | 'clock' | 'startNonce' | 'requestTimeoutMs' | 'maxAllowances'> & {
    readonly shares: Pick<ClusterShares, 'linkBytes'>
    /** How many free batches, and how many held ones (see {@link Proposer}), may be in flight without any pacing. */
    readonly window?: number
  }
  readonly core: BatchQueueParts['core'] &
    Pick<CoreHandle, 'bootstrapped' | 'propose' | 'withdraw' | 'peers' | 'quorums'>
  readonly backlogLimits: Pick<BacklogLimits, 'isPaused'>
}

export type Flights = Pick<
  Metrics,
  'running' | 'runningWork' | 'runningLimit' | 'flightMs' | 'forwardedCommands' | 'forwardingFallbacks'
>

interface BatchListener {
  /** Called with the results of a batch's groups, in order. A group is the commands of one request. */
  executed(queued: QueuedBatch, results: Uint8Array, reports: GroupReports, nowMs: number): void
  /** Called for each group of a batch that will not execute here. */
  lost(entry: Entry, response: GroupResponse): void
}

/**
 * Proposes batches, or forwards them to a member that proposes them, and follows them until they have executed. A batch
 * is held if it is forwarded or waits for another replica, and otherwise free; each kind has its own queue and limits.
 *
 * While the window of own instances is full, or {@link Admission} allows no more work, new groups accumulate in the
 * next batch (protocol.md §6). A batch that has waited there too long is refused: it is certainly not applied.
 */
export class Proposer {
  readonly queue: BatchQueue
  readonly forwarder: Forwarder
  readonly held: HeldBatches
  readonly large: LargeWrites
  readonly syncTime = new SyncTime()
  readonly #member: ProposerParts
  readonly #listener: BatchListener
  readonly #window: number
  readonly #admission: Admission
  readonly #pacer: Pacer
  /** The batches in flight, by own slot. */
  readonly #running = new Map<number, QueuedBatch>()
  #runningBytes = 0

  constructor(member: ProposerParts, listener: BatchListener) {
    this.#member = member
    this.#listener = listener
    const { requestTimeoutMs, clock, window = WINDOW } = member.options
    this.#window = window
    // A kind of batch, free or held, with nothing in flight ignores the other kind's bytes, so that it is not starved.
    const gate: Gate = (isIdle) => (isIdle ? 0 : this.#runningBytes) < this.#flightBytes
    this.#admission = new Admission(requestTimeoutMs, gate)
    this.large = new LargeWrites(this.#admission, { window, requestTimeoutMs })
    this.#pacer = new Pacer(member)
    this.forwarder = new Forwarder(member, {
      leftOut: (whole, part) => this.#leftOut(whole, part),
      executed: (queued, results, reports) => this.#finish(queued, results, clock.now(), reports),
    })
    this.held = new HeldBatches(member, {
      window,
      gate,
      flightBytes: () => this.#flightBytes,
      forwarder: this.forwarder,
      running: this.#running,
      awaited: (queued) => this.#awaited(queued),
      propose: (queued, nowMs) => this.#propose(queued, nowMs),
    })
    this.queue = new BatchQueue(member, {
      admission: this.#admission,
      held: this.held,
      isHeld: (slot) => (this.#running.get(slot)?.route ?? 'free') !== 'free',
    })
  }

  /** Whether anything is forwarded, or is waiting to be proposed. */
  get hasWork(): boolean {
    return !this.queue.isEmpty || !this.held.isEmpty
  }

  /** The number of own instances that have not executed. */
  get running(): number {
    return this.#running.size
  }

  /**
   * No batch is proposed while this many bytes are in flight; 0 stops all proposals. This limit keeps the links to a
   * quorum from filling up, so the batches that a commit needs are not dropped.
   */
  get #flightBytes(): number {
    const { options, core, backlogLimits } = this.#member
    return backlogLimits.isPaused ? 0 : options.shares.linkBytes(core.quorums.replicas)
  }

  turn(nowMs: number): void {
    this.queue.closeOvertaking()
    this.shed(nowMs)
    for (; !this.queue.isEmpty && this.#mayPropose(nowMs); this.shed(nowMs)) {
      const taken = this.queue.take()
      if (taken === null) break
      const queued = this.#awaited(taken)
      if (queued === null) continue
      this.#admission.proposed(queued.work)
      this.#propose(queued, nowMs)
    }
    if (!this.held.isEmpty) this.held.turn(nowMs, this.queue.firstOrder)
    this.#updateOvertaking()
  }

  /** Ends the groups of a batch that no client awaits. Returns the rest of the batch; null if there is none. */
  #awaited(queued: QueuedBatch): QueuedBatch | null {
    const part = awaitedPart(queued)
    if (part === queued) return queued
    this.#leftOut(queued, part)
    return part.entries.length > 0 ? part : null
  }

  #leftOut(whole: QueuedBatch, part: QueuedBatch): void {
    const kept = new Set(part.entries)
    for (const entry of whole.entries) if (!kept.has(entry)) this.#listener.lost(entry, WITHDRAWN)
  }

  /** Turns own instances that have not reached a quorum into no-ops. Only groups that a client awaits are retried. */
  withdraw(): void {
    for (const slot of this.#running.keys()) this.#member.core.withdraw(slot)
    this.held.dropCopies()
  }

  #updateOvertaking(): void {
    const { queue, held } = this
    queue.overtaking =
      this.#isFirstAdmitted && held.admission.isOpen()
        ? null
        : new Overtaking([...this.#running.values(), ...queue.closed, ...held.batches], this.#window)
  }

  #propose(queued: QueuedBatch, nowMs: number): void {
    const { core, options } = this.#member
    const { batch, route } = queued
    // Across regions, a proposal to only the nearest quorum (thrifty) is slow if one of those members fails. It is
    // worth that risk only if conflicts are likely, as they are for a held batch.
    const mayBeThrifty = route !== 'free' || core.peers.floorMs === 0
    queued.proposedMs = nowMs
    queued.idleMs = options.clock.idle?.() ?? nowMs
    if (core.peers.floorMs > 0) this.large.proposed(queued)
    this.#runningBytes += batchBytes(batch)
    this.#running.set(core.propose(batch, mayBeThrifty).slot, queued)
  }

  /** Removes and returns the batch of an own instance; undefined if this process did not propose it. */
  #takeRunning(slot: number): QueuedBatch | undefined {
    const queued = this.#running.get(slot)
    if (queued === undefined) return undefined
    this.#running.delete(slot)
    this.#runningBytes = less(this.#runningBytes, batchBytes(queued.batch), 'bytes in flight')
    if (queued.route !== 'free') this.held.running--
    if (this.large.work > 0) this.large.ended(queued, this.#member.options.clock.now())
    return queued
  }

  /** Tells admission control that a batch in flight will not execute here. */
  #release({ route, work }: QueuedBatch): void {
    ;(route === 'free' ? this.#admission : this.held.admission).rejected(work)
  }

  isRunning(slot: number): boolean {
    return this.#running.has(slot)
  }

  /** Whether a client still waits for the group at this index of a running instance. */
  hasWaiter(slot: number, group: number): boolean {
    return this.#running.get(slot)?.entries[group]?.hasWaiter !== false
  }

  /** Whether `footprint` interferes with an unexecuted write of a peer, or one that arrived here after `afterMs`. */
  hasOpenWrite(footprint: Footprint, afterMs: number, footprintOf: (group: Uint8Array) => Footprint): boolean {
    const isNewer = ({ arrivedMs }: Entry) => arrivedMs !== null && arrivedMs > afterMs
    if (this.queue.entries().some(isNewer)) this.queue.close()
    const keys = new KeyCounts()
    keys.count(footprint, 1)
    for (const { entries, batch } of [...this.#running.values(), ...this.held.batches, ...this.queue.closed]) {
      if (!entries.some(isNewer) || !keys.interferes(batch.footprint)) continue
      for (let index = 0, at = 0; index < entries.length; index++, at += groupSize(batch.commands, at))
        if (isNewer(entries[index] as Entry) && keys.interferes(footprintOf(batch.commands.subarray(at)))) return true
    }
    const batch = { footprint, commands: new Uint8Array(0) }
    return blockedKeys({ batch, ends: [] }, this.#member.core, () => false).size > 0
  }

  /** Whether the batch of an own instance was built here, and so consists of validated groups. */
  isOwn(slot: number, batch: Batch): boolean {
    return this.#running.get(slot)?.batch.commands === batch.commands
  }

  /** Called when an own instance has executed, with the results of its groups in order. */
  executed(slot: number, results: Uint8Array, nowMs: number, reports = NO_REPORTS): void {
    const queued = this.#takeRunning(slot)
    // Only a free batch's latency measures the syncs of the disks: a held batch also waits for its dependencies.
    if (queued?.route === 'free') {
      const { clock } = this.#member.options
      const { floorMs } = this.#member.core.peers
      const idleMs = (clock.idle?.() ?? nowMs) - queued.idleMs
      this.syncTime.add(nowMs - (queued.proposedMs as number) - floorMs, idleMs - floorMs)
    }
    if (queued !== undefined && queued.route !== 'copies') this.#finish(queued, results, nowMs, reports)
  }

  #finish(queued: QueuedBatch, results: Uint8Array, nowMs: number, reports: GroupReports): void {
    const { batch, route, work } = queued
    const { contention } = this.#member.steering
    const admission = route === 'free' ? this.#admission : this.held.admission
    admission.executed(work, queued.proposedMs as number, nowMs, results.length)
    if (this.queue.overtaking !== null && !this.hasWork) this.#updateOvertaking()
    if (contention.size > 0) contention.executedOwn(batch.footprint)
    this.#listener.executed(queued, results, reports, nowMs)
  }

  /** Called when an own instance became a no-op. Its batch did not execute, and is proposed again before newer ones. */
  rejected(slot: number): void {
    const queued = this.#takeRunning(slot)
    if (queued === undefined) return
    this.#release(queued)
    // These are forwarded batches. Only their sender knows whether clients still wait, and it proposes them itself.
    if (queued.route === 'copies') return
    this.queue.addAgain(queued)
  }

  /**
   * Called when instances have executed only on other replicas, so that their results are unknown here: the own
   * instances in `slots`, and possibly those with batches that this replica has forwarded.
   *
   * @param slots null for all, because the epoch has ended. Otherwise a forwarded batch may still execute later.
   */
  executedElsewhere(slots: Iterable<number> | null): void {
    const own = [...(slots ?? this.#running.keys())].flatMap((slot) => this.#takeRunning(slot) ?? [])
    for (const queued of [...own, ...this.forwarder.takeAll()]) {
      this.#release(queued)
      const isSettled = slots === null || own.includes(queued)
      for (const entry of queued.entries) this.#listener.lost(entry, { ...LAGGED, isSettled })
    }
  }

  /** Removes and returns all batches, because the epoch has ended. */
  takeAll(): QueuedBatch[] {
    const batches = [...this.#running.values()]
    this.#running.clear()
    this.#runningBytes = 0
    for (let queued = this.queue.take(); queued !== null; queued = this.queue.take()) batches.push(queued)
    return [...batches, ...this.held.takeAll()]
  }

  *entries(): Generator<Entry> {
    for (const { entries } of this.#running.values()) yield* entries
    for (const { entries } of this.held.batches) yield* entries
    yield* this.queue.entries()
  }

  /** Postpones the timeouts of all batches by `ms`, during which long commands have blocked the event loop. */
  discount(ms: number): void {
    this.queue.discount(ms)
    this.held.discount(ms)
    for (const queued of this.#running.values()) (queued.proposedMs as number) += ms
  }

  get load(): Flights {
    const { work, limit, flightMs } = this.#admission.load
    return {
      running: this.#running.size,
      runningWork: work + this.held.admission.load.work,
      runningLimit: limit,
      flightMs,
      forwardedCommands: this.forwarder.counts.commands,
      forwardingFallbacks: this.forwarder.counts.fallbacks,
    }
  }

  /** The bytes that large requests may add: what may be in flight, half as much for the queue, less what is in use. */
  get room(): WriteRoom {
    const isHeld = !this.held.isEmpty || this.held.running > 0
    const { work, limit, flightMs } = (isHeld ? this.held.admission : this.#admission).load
    const maxBytes = Math.min(limit, this.#flightBytes)
    return { bytes: 1.5 * maxBytes - Math.min(work, maxBytes), flightMs }
  }

  #mayPropose(nowMs: number): boolean {
    if (!this.#isFirstAdmitted && !this.#isFirstExempt) return false
    const held = this.held.running
    return this.#pacer.mayPropose(this.#running.size - held, held, this.#window, this.#member.core.peers.floorMs, nowMs)
  }

  get #isFirstAdmitted(): boolean {
    return this.#admission.isOpen(this.queue.firstBytes > LARGE_BATCH_BYTES ? 0 : this.large.work)
  }

  get #isFirstExempt(): boolean {
    const [first] = this.queue.closed
    // Internal commands are exempt, because they may free the memory that clients are waiting for. So are small groups
    // that overtake large ones, unless proposals are stopped altogether.
    return first?.ofClients === false || (first?.overtakes === true && this.#flightBytes !== 0)
  }

  /**
   * Whether the queue stands still because no quorum responds. That is no overload, so clients are not told to retry.
   * They wait until the quorum returns, or fail over once this replica reports it as lost.
   */
  isStalled(nowMs: number): boolean {
    const { peers, quorums } = this.#member.core
    return peers.countHeard(nowMs - SILENT_MS) < quorums.slow
  }

  /** Refuses the batches that have been queued for too long. */
  shed(nowMs: number): void {
    while (!this.queue.isEmpty || !this.held.isEmpty) {
      if (this.isStalled(nowMs) && this.#member.notReady === null) return
      const overdue = this.queue.takeOverdue(nowMs) ?? (this.held.isEmpty ? null : this.held.takeOverdue(nowMs))
      if (overdue === null) return
      const reason = this.#member.notReady
      const refusal = isCutOff(reason) ? notReadyRefusal(reason) : BUSY
      for (const entry of overdue.entries) this.#listener.lost(entry, refusal)
    }
  }
}
