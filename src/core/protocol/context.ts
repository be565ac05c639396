import type { Engine, InstanceId, Vector } from '../engine/engine.ts'
import type { Footprint } from '../engine/footprint.ts'
import { DiskTimer } from './disk-timer.ts'
import { type CommitPath, type Effects, type Envelope, type Progress, ProtocolCounts } from './effects.ts'
import { DurablyExecuted, ExecutedSet, zeros } from './executed.ts'
import { type Instance, MAX_RESERVED, OwnSlots, Row, transition } from './instance.ts'
import { JournaledSums } from './journaled-sums.ts'
import type { Membership } from './membership.ts'
import {
  type Batch,
  type DataLimits,
  type InstanceMessage,
  type Message,
  MessageType,
  type Shares,
} from './messages.ts'
import { isSpilled, OpenBatches, readSpilled } from './open-batches.ts'
import { OpenReads, type Read } from './open-reads.ts'
import { Peers } from './peers.ts'
import { hasVote, type Quorums, type Votes } from './quorums.ts'
import { type InstanceRecord, type JournalRecord, type MemberRecord, RecordType, type SumRecord } from './records.ts'
import type { Timing } from './timing.ts'

/** The wall clocks of the members' hosts, which may be wrong and may jump. */
export interface WallClocks {
  /** Returns the wall-clock time of this host, in ms since 1970. */
  now(): number
  /**
   * Reports a peer's clocks as of the arrival of its heartbeat, assuming that the heartbeat took half a round trip.
   *
   * @param wallMs the peer's wall clock, in ms since 1970
   * @param ownMs the peer's monotonic clock
   */
  onPeerClocks(peer: number, wallMs: number, ownMs: number, roundTripMs: number): void
}

export interface CoreOptions {
  /** The membership of the epoch. Each epoch has its own core. */
  readonly members: Membership
  /** The row of this replica. The core identifies members only by their rows. */
  readonly id: number
  readonly engine: Engine
  readonly timing: Timing
  /** Returns a uniform random number in [0, 1). It is used only for jitter. */
  readonly random: () => number
  /**
   * Reads a batch from the journal, given the number of the journal value and the index of the record in it; batches
   * leave memory once they have executed. The function returns null if the journal no longer has the value. If the
   * option is null, batches stay in memory until every member has executed them.
   */
  readonly readBatch: ((number: number, index: number) => Batch | null) | null
  /** Whether the driver keeps the records. Default: whether there is a {@link readBatch}. */
  readonly isJournaled?: boolean
  /** Identifies this run among all runs of this replica: a random number below 2^53. */
  readonly start: number
  /** Returns a hash (1 to below 2^53) of the state after exactly the executed prefixes, or 0 if none is available. */
  readonly stateHash?: () => number
  /** Returns which client requests this replica refuses, as one of `Refuses`. Default: none. */
  readonly refuses?: () => number
  /** The memory limits of the members. The core only carries them in heartbeats. */
  readonly memoryLimits?: { readonly own: DataLimits; onPeerLimits(row: number, limits: DataLimits): void }
  /** The shares of the members' memory and disks. The core only carries them in heartbeats. */
  readonly shares?: { readonly own: Shares; onPeerShares(row: number, shares: Shares): void }
  /** Returns the memory for batches that have not executed, in bytes. It needs a journal. Default: no limit. */
  readonly openBatchBytes?: () => number
  /** False for a machine without checksums, which has no sums to journal. Default: true. */
  readonly hasChecksums?: boolean
  /** Called when {@link Context.isOutvoted} becomes true. */
  readonly onOutvoted?: () => void
  /** How far a message may reach beyond the known slots of a row. Default: {@link MAX_SLOTS_AHEAD}; less in tests. */
  readonly slotsAhead?: number | undefined
  /**
   * Decides whether the next proposal is thrifty (protocol.md §12). By default it is while conflicts are frequent,
   * which is passed as the argument.
   */
  readonly isThrifty?: ((isFrequent: boolean) => boolean) | undefined
  /** Whether any proposal may conflict, whatever its keys, so that all should be thrifty. Default: false. */
  readonly expectsConflicts?: () => boolean
  /** The core does not use wall clocks itself; it only carries their readings in heartbeats. */
  readonly wallClocks?: WallClocks
  /** See `WIDE_AREA_MS`, which is the default; less in simulations. */
  readonly wideAreaMs?: number | undefined
  /** Returns `Heartbeat.forwardingCost` for a heartbeat that is sent `lateMs` after it was due. Default: 0. */
  readonly forwardingCost?: (lateMs: number) => number
  /** Returns `Heartbeat.fullForwardingMs`. Default: 0. */
  readonly fullForwardingMs?: () => number
  /** Returns `Heartbeat.transfers` for the peer in a row. Default: none. */
  readonly transfers?: (to: number) => readonly InstanceId[]
  readonly progress?: Progress | undefined
  /** The maximum number of own slots that one record reserves. Default: {@link MAX_RESERVED}; less in tests. */
  readonly slotsReserved?: number | undefined
}

const NO_RECORDS: readonly JournalRecord[] = []
const NO_MESSAGES: readonly Envelope[] = []

/** The state shared by all phases: the instances, the voting rules, and the effects that the driver has yet to take. */
export class Context {
  readonly options: CoreOptions
  readonly id: number
  readonly epoch: number
  readonly quorums: Quorums
  readonly engine: Engine
  readonly timing: Timing
  readonly random: () => number
  readonly readBatch: CoreOptions['readBatch']
  /** Whether this replica has a journal. Without one it cannot restart, and can come back only as a new replica. */
  readonly isJournaled: boolean
  readonly progress: Progress | undefined
  readonly rows: readonly Row[]
  readonly executed: ExecutedSet
  readonly durably: DurablyExecuted
  readonly sums: JournaledSums = new JournaledSums(this)
  readonly peers: Peers
  /**
   * When the journal is long, batches in journal values up to this number are not sent to peers: a peer that is far
   * behind fetches a checkpoint instead, which is cheaper for it. 0 if the journal is short.
   */
  leftToCheckpoints = 0
  readonly counts = new ProtocolCounts()
  /** The instances whose recovery this replica coordinates and that are in the Waiting state. */
  readonly waits = new Set<Instance>()
  /** Called after each commit while there are {@link waits}. */
  onCommitted: (context: Context) => void = () => {}
  readonly reads: OpenReads
  /** Null if all batches stay in memory until they have executed. */
  readonly openBatches: OpenBatches | null

  /** Whether all members have durably recorded each other. Until then this replica is passive (protocol.md §9). */
  bootstrapped = false
  nowMs = 0
  /** The floor A: what every member has durably executed, as far as this replica knows (protocol.md §10). */
  floor: Vector
  /** The floor that the next heartbeat announces. Every proposal that has not been sent yet already includes it. */
  announcedFloor: Vector
  /** The number of snapshots that are being read. Nothing is truncated while there are any. */
  openSnapshots = 0
  /** The executed prefixes, durable or not, at the time of the last heartbeat. */
  lastExecuted: readonly number[] = []
  /** The last time at which a peer's state started to differ from this replica's after the same instances, in ms. */
  differentSinceMs = 0
  /** Whether the members that agree with this replica's state do not outnumber those that differ (divergence.ts). */
  isOutvoted = false
  /** The journal value that last voided the sums; 0 if none has. */
  voidNumber = 0
  /** Until this time, in ms, the sums are not added to a journal value that something waits for. */
  #sumsMs = 0
  /** The highest own slot in use. */
  slot = 0
  readonly ownSlots: OwnSlots
  /** The deadline for writing lazy records, which are those that nothing waits for. */
  lazyMs = 0
  /** Everything in the journal up to this value is durable. */
  durableNumber = 0
  /** The number of the journal value for the records of this turn. */
  nextNumber = 1
  #records: JournalRecord[] = []
  /** Whether something waits for `#records`. */
  #urgent = false
  #messages: Envelope[] = []
  #commits: Instance[] = []
  #rejected: Instance[] = []
  #readyReads: Read[] = []
  /** The actions that wait for the journal, by the number of the journal value. */
  readonly #waiting = new Map<number, (() => void)[]>()

  // The remaining fields decide only when something is done, or whom a proposal is sent to.

  readonly disk: DiskTimer
  /** When the next heartbeat is due. */
  heartbeatMs = 0
  /** When the last heartbeats were sent, in ms. */
  lastHeartbeatMs = 0
  /** When the open instances are next checked. */
  nextCheckMs = 0
  /** When the calm state ends (calm.ts), in ms, or 0 if it has ended; and the bytes of batches that it still allows. */
  calmUntilMs = 0
  calmBytes = 0
  /** When the reach of each row is next updated from its highest slot. */
  followMs = 0
  /** The instances for which this replica has an attempt with a deadline. */
  readonly timedAttempts = new Set<Instance>()
  /** The earliest brief deadline among {@link timedAttempts}, in ms. It may be in the past, and is 0 initially. */
  firstBriefMs = 0
  /** The fraction of own proposals, from 0 to 1, to which other replicas added dependencies. */
  conflictRate = 0
  /** No proposal is thrifty before this time, in ms. */
  thriftyFromMs = 0

  constructor(options: CoreOptions) {
    this.options = options
    this.id = options.id
    const { epoch, quorums } = options.members
    const { replicas } = quorums
    this.epoch = epoch
    this.quorums = quorums
    this.engine = options.engine
    this.timing = options.timing
    this.disk = new DiskTimer(options.timing.suspectMs)
    this.random = options.random
    this.readBatch = options.readBatch
    this.isJournaled = options.isJournaled ?? options.readBatch !== null
    this.progress = options.progress
    this.executed = new ExecutedSet(replicas)
    this.durably = new DurablyExecuted(replicas)
    this.floor = zeros(replicas)
    this.announcedFloor = zeros(replicas)
    this.rows = Array.from({ length: replicas }, (_, row) => new Row(row))
    this.peers = new Peers(options.id, replicas, options.timing.suspectMs)
    this.reads = new OpenReads(replicas)
    const { openBatchBytes } = options
    this.openBatches =
      openBatchBytes !== undefined && this.readBatch !== null
        ? new OpenBatches(openBatchBytes, this.id, replicas)
        : null
    // After a restart the row continues after the reserved slots, which must be within the reach that peers allow.
    const max = Math.min(MAX_RESERVED, Math.floor((options.slotsAhead ?? Number.POSITIVE_INFINITY) / 4))
    this.ownSlots = new OwnSlots(options.slotsReserved ?? max)
  }

  row(row: number): Row {
    return this.rows[row] as Row
  }

  /** For each row, the slot up to which instances are truncated. */
  get truncated(): Vector {
    const truncated: number[] = []
    for (const row of this.rows) truncated.push(row.truncated)
    return truncated
  }

  isTruncated(row: number, slot: number): boolean {
    return slot <= (this.rows[row] as Row).truncated
  }

  /** Returns the instance if it is known, without creating it. */
  find(row: number, slot: number): Instance | undefined {
    return (this.rows[row] as Row).find(slot)
  }

  /**
   * Returns the instance, which must not be truncated, and creates it if it is unknown. An own slot that any replica
   * refers to counts as used (protocol.md §2).
   */
  open(row: number, slot: number): Instance {
    const instances = this.rows[row] as Row
    const known = instances.find(slot)
    if (known !== undefined) return known
    if (row === this.id && slot > this.slot) this.slot = slot
    return instances.make(slot)
  }

  /** Notes that an instance depends on these prefixes, so that the open instances in them get finished. */
  mention(deps: Vector): void {
    for (let r = 0; r < deps.length; r++) {
      const row = this.rows[r] as Row
      if ((deps[r] as number) <= row.highest) continue
      row.highest = deps[r] as number
      this.calmUntilMs = 0
    }
  }

  /** Own slots are reserved before they are used (protocol.md §9). */
  reserveSlots(): void {
    if (!this.isJournaled) return
    const limit = this.ownSlots.reserve(this.slot, this.nextNumber)
    if (limit !== null) this.#records.push({ type: RecordType.row, epoch: this.epoch, limit })
  }

  /** The number of the journal value that covers everything known here so far. */
  get lastNumber(): number {
    return this.#records.length > 0 ? this.nextNumber : this.nextNumber - 1
  }

  /** Notes that the journal has been replayed up to value `number`. */
  resumeAt(number: number): void {
    this.nextNumber = number + 1
    this.durableNumber = number
    this.durably.durable(number)
  }

  /** Applies the record to the instance and journals it. Messages about the instance wait until it is durable. */
  record(instance: Instance, record: InstanceRecord): void {
    this.recordLazily(instance, record)
    instance.gate = this.nextNumber
    this.#urgent = true
  }

  /** Like {@link record}, but nothing waits for the record: it is written with the next journal value, or soon. */
  recordLazily(instance: Instance, record: InstanceRecord): void {
    transition(instance, record)
    if (record.type === RecordType.com) instance.comNumber = this.nextNumber
    if ('batch' in record && record.batch !== null) {
      instance.batchNumber = this.nextNumber
      instance.batchIndex = this.#records.length
      this.openBatches?.recorded(instance)
      // The batch leaves memory once it has executed, and must then be readable from the journal.
      this.#urgent = true
    }
    this.#records.push(record)
  }

  /** Journals the sums of the executed prefixes lazily, if those have advanced and the machine has checksums. */
  recordSums(): void {
    const record = this.isJournaled && this.options.hasChecksums !== false ? this.sums.next() : null
    if (record === null) return
    this.#records.push(record)
    this.#sumsMs = this.nowMs + this.timing.heartbeatMs
  }

  /** Voids the journaled sums, so that a release whose replay gives another state may start. */
  voidSums(): void {
    const record = this.sums.void()
    if (this.isJournaled) this.voidNumber = this.journalNow([record])
  }

  /** Journals records that concern no instance, and returns the number of their journal value. */
  journalNow(records: readonly (MemberRecord | SumRecord)[]): number {
    this.#records.push(...records)
    this.#urgent = true
    return this.nextNumber
  }

  /** Returns the batch of an instance that has not executed, from the journal if it is spilled; null if unknown. */
  openBatch(instance: Instance): Batch | null {
    return isSpilled(instance) && this.readBatch !== null ? readSpilled(instance, this.readBatch) : instance.batch
  }

  /** Like {@link openBatch}, for its footprint, which the conflict index has too. */
  openFootprint(instance: Instance): Footprint | null {
    const indexed = isSpilled(instance) ? this.engine.footprint(instance.row, instance.slot) : null
    return indexed ?? this.openBatch(instance)?.footprint ?? instance.earlyFootprint
  }

  /** Returns the batch to include in a record, or null if the journal already has it. */
  batchToRecord(instance: Instance): Batch | null {
    return instance.batchNumber === 0 ? instance.batch : null
  }

  /**
   * Runs `action` when the journal is durable up to value `number`, or immediately if it already is. This is the only
   * way to wait for the journal. Actions run in the order of their numbers, and in call order for the same number.
   */
  afterDurable(number: number, action: () => void): void {
    if (number <= this.durableNumber) return action()
    const waiting = this.#waiting.get(number)
    if (waiting === undefined) this.#waiting.set(number, [action])
    else waiting.push(action)
  }

  /** Whether anything is waiting for the journal. */
  get isWriting(): boolean {
    return this.#urgent || this.durableNumber < this.nextNumber - 1
  }

  /** The deadline for writing the lazy records, in ms; infinity if there are none. */
  get lazyFlushMs(): number {
    return this.#records.length > 0 ? this.lazyMs : Number.POSITIVE_INFINITY
  }

  /** Runs `action` once the records of the instance are durable. */
  #afterRecords({ writing, gate }: Instance, action: () => void): void {
    if (writing === null) this.afterDurable(gate, action)
    else writing.waiting.push(action)
  }

  /** Sends a message once the records of the instance are durable. */
  send(to: number, instance: Instance, message: InstanceMessage): void {
    this.#afterRecords(instance, () => this.#messages.push({ to, message }))
  }

  /** Like {@link send}, to a set of peers. */
  sendTo(peers: Votes, instance: Instance, message: InstanceMessage): void {
    for (const { id } of this.peers.others) if (hasVote(peers, id)) this.send(id, instance, message)
  }

  /** Sends a Nack, because this replica has promised a higher ballot than that of the request. */
  refuse(to: number, instance: Instance): void {
    const { row, slot, ballot } = instance
    this.send(to, instance, { type: MessageType.nack, epoch: this.epoch, row, slot, ballot })
  }

  /** Sends a message that does not depend on any record being durable. */
  sendNow(to: number, message: Message): void {
    this.#messages.push({ to, message })
  }

  /**
   * Hands a committed instance to the executor as soon as the commit is final.
   *
   * @param path how the instance was decided; null if by another replica, and omitted if it was committed earlier
   */
  execute(instance: Instance, path?: CommitPath | null): void {
    this.#afterRecords(instance, () => {
      this.#commits.push(instance)
      instance.committedMs = this.nowMs
      if (path !== undefined) this.progress?.(instance, 'committed', path)
    })
  }

  /** Marks a fast commit as being journaled. It becomes final when its record is durable or a wide quorum agrees. */
  startWriting(instance: Instance, equal: Votes): void {
    instance.writing = { equal, waiting: [] }
    this.afterDurable(instance.gate, () => this.endWriting(instance))
  }

  endWriting(instance: Instance): void {
    const { writing } = instance
    instance.writing = null
    instance.gate = 0
    for (const action of writing?.waiting ?? []) action()
  }

  /** Ends this replica's attempt to coordinate the instance. */
  endAttempt(instance: Instance): void {
    instance.attempt = null
    this.timedAttempts.delete(instance)
    this.waits.delete(instance)
  }

  reject(instance: Instance): void {
    this.#rejected.push(instance)
  }

  /** Reports that the local state is now recent enough for the read. */
  markReadReady(read: Read): void {
    this.#readyReads.push(read)
  }

  /**
   * Whether a write has been pending for much longer than recent writes took. A disk that is merely slow is not hung.
   * While the disk is hung, the replica sends nothing and finishes no instances.
   */
  get isDiskHung(): boolean {
    return this.durableNumber < this.nextNumber - 1 && this.nowMs - this.disk.sinceMs > this.disk.hungAfterMs
  }

  /** Notes that the journal is durable up to value `number`. {@link take} returns the effects that this releases. */
  durable(number: number): void {
    const first = this.durableNumber + 1
    if (number < first) return
    this.disk.finished(this.nowMs)
    this.durableNumber = number
    this.durably.durable(number)
    this.openBatches?.durable(number)
    for (let n = first; n <= number; n++) {
      const waiting = this.#waiting.get(n)
      if (waiting === undefined) continue
      this.#waiting.delete(n)
      for (const action of waiting) action()
    }
  }

  /**
   * Returns the effects since the last call. Lazy records are held back until `lazyMs`, so that they can share a
   * journal value that has to be written anyway.
   */
  take(): Effects {
    const due = this.#areRecordsDue
    if (due && this.durableNumber === this.nextNumber - 1) this.disk.sinceMs = this.nowMs
    // The sums share a value that is written anyway. A lazy one may be the last before the replica becomes idle.
    if (due && (!this.#urgent || this.nowMs >= this.#sumsMs)) this.recordSums()
    const effects = {
      records: due ? this.#records : NO_RECORDS,
      number: due ? this.nextNumber++ : this.nextNumber - 1,
      // Peers wait for any replica that sends messages, so one that cannot promise stays silent until its disk
      // recovers.
      messages: this.#messages.length > 0 && this.isDiskHung ? NO_MESSAGES : this.#messages,
      commits: this.#commits,
      rejected: this.#rejected,
      reads: this.#readyReads,
    }
    if (due) {
      this.#records = []
      this.#urgent = false
      this.lazyMs = this.nowMs + this.timing.lazyMs
    }
    this.#messages = []
    this.#commits = []
    this.#rejected = []
    this.#readyReads = []
    return effects
  }

  /** Whether {@link take} returns anything. */
  get hasEffects(): boolean {
    if (this.#messages.length + this.#commits.length + this.#rejected.length + this.#readyReads.length > 0) return true
    return this.#records.length > 0 && this.#areRecordsDue
  }

  get #areRecordsDue(): boolean {
    return this.#records.length > 0 && (this.#urgent || this.nowMs >= this.lazyMs)
  }

  /** Makes the next {@link take} return the lazy records. */
  flushLazyRecords(): void {
    this.#urgent = this.#records.length > 0
  }
}
