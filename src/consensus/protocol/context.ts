import type { Engine, Vector } from '../engine/engine.ts'
import { type CommitPath, type Effects, type Envelope, type Progress, ProtocolCounts } from './effects.ts'
import { DurablyExecuted, ExecutedSet, zeros } from './executed.ts'
import { type Instance, MAX_RESERVED, OwnSlots, Row, transition } from './instance.ts'
import type { Membership } from './membership.ts'
import { type Batch, type InstanceMessage, type Message, MessageType } from './messages.ts'
import { OpenReads, type Read } from './open-reads.ts'
import { Peers } from './peers.ts'
import { hasVote, type Quorums, type Votes } from './quorums.ts'
import { type InstanceRecord, type JournalRecord, type MemberRecord, RecordType } from './records.ts'
import type { Timing } from './timing.ts'

/** The clocks of the members' machines, which may be wrong, and jump. */
export interface WallClocks {
  /** That of this machine, in ms since 1970. */
  now(): number
  /**
   * What a heartbeat said about the clocks of a peer at the moment when it arrived, as if it had taken half of the
   * round trip.
   *
   * @param wallMs since 1970
   * @param ownMs of its monotonic clock
   */
  heard(peer: number, wallMs: number, ownMs: number, roundTripMs: number): void
}

export interface CoreOptions {
  /** The members of the epoch that this core is for: an epoch has its own core. */
  readonly members: Membership
  /** The row of this replica: the core names members by their rows only. */
  readonly id: number
  readonly engine: Engine
  readonly timing: Timing
  /** Uniform in [0, 1): jitter is all it is used for. */
  readonly random: () => number
  /**
   * Reads a batch back from the journal, by the number of the value and the index of the record in it: batches leave
   * memory once executed. It returns null if the journal holds the value no longer. Null where nothing is journaled:
   * then batches stay in memory until every member has executed them.
   */
  readonly readBatch: ((number: number, index: number) => Batch | null) | null
  /** Names this start among all starts of this replica: random, below 2^53. */
  readonly start: number
  /** A hash, from 1 and below 2^53, of the state after exactly the executed prefixes; 0 where that cannot be said. */
  readonly stateHash?: () => number
  /** What this replica refuses its clients, one of `Refuses`; by default nothing. */
  readonly refuses?: () => number
  /** Hears that the state is not that of the others. Without it, the replica stops. */
  readonly differs?: ((why: string) => void) | undefined
  /** How far a row may reach beyond what is known of it; {@link MAX_SLOTS_AHEAD} by default. Smaller in tests. */
  readonly slotsAhead?: number | undefined
  /**
   * Whether the next proposal is thrifty (protocol.md §12); by default while conflicts are frequent, which the argument
   * says.
   */
  readonly isThrifty?: ((isFrequent: boolean) => boolean) | undefined
  /** The core knows no wall clock: it only carries what the clocks of the members say. */
  readonly wallClocks?: WallClocks
  readonly progress?: Progress | undefined
  /** Own slots that one record reserves at most; {@link MAX_RESERVED} by default. Smaller in tests. */
  readonly slotsReserved?: number | undefined
}

/**
 * A disk hangs if a write takes this many times as long as the longest one lately. Each write makes a little of that be
 * forgotten. One write makes the time after which a disk is said to hang at most twice as long, so a hang hides no
 * other one soon after, and a disk that is slow all the time is soon distinguished.
 */
const HUNG_FACTOR = 4
const WRITE_TIME_DECAY = 0.98

const NO_RECORDS: readonly JournalRecord[] = []
const NO_MESSAGES: readonly Envelope[] = []

/**
 * What the phases share: the instances, the rules of votes, and the effects that gather until the driver takes them.
 */
export class Context {
  readonly options: CoreOptions
  readonly id: number
  readonly epoch: number
  readonly quorums: Quorums
  readonly engine: Engine
  readonly timing: Timing
  readonly random: () => number
  readonly readBatch: CoreOptions['readBatch']
  readonly progress: Progress | undefined
  /** How often others name instances that an own proposal has not named: a rate from 0 to 1. */
  conflictRate = 0
  /** No own proposal is thrifty before this time, in ms. */
  thriftyFromMs = 0
  readonly rows: readonly Row[]
  readonly executed: ExecutedSet
  readonly durably: DurablyExecuted
  readonly peers: Peers
  /**
   * Batches in the journal's values up to here are left to checkpoints, because the journal is long: a peer that lacks
   * much takes one instead, which costs it less. 0 if the journal is short.
   */
  leftToCheckpoints = 0
  readonly counts = new ProtocolCounts()
  /** Instances of which this replica coordinates the Waiting of a recovery. */
  readonly waits = new Set<Instance>()
  /** Instances with an own attempt that has a deadline (patience). */
  readonly timedAttempts = new Set<Instance>()
  /** When the first of {@link timedAttempts} was or is due that waits only briefly, in ms; 0 for none so far. */
  firstBriefMs = 0
  /** Called after each commit while there are {@link waits}. */
  onCommitted: (context: Context) => void = () => {}
  readonly reads: OpenReads

  /** All members know each other durably; until then this replica takes no part (protocol.md §9). */
  bootstrapped = false
  nowMs = 0
  tickedMs = 0
  /** When the next heartbeat is due. */
  heartbeatMs = 0
  /** A: what every member has executed durably, as far as this replica knows (protocol.md §10). */
  floor: Vector
  /** What the next heartbeat says of it: what every proposal names that has not left yet. */
  announcedFloor: Vector
  /** Images that are being read: nothing is forgotten meanwhile. */
  openSnapshots = 0
  /** What had executed, durably or not, at the last heartbeat. */
  lastExecuted: readonly number[] = []
  /** The last time at which a peer began to differ from this replica after the same instances, in ms. */
  differentSinceMs = 0
  /** When the open instances are checked again. */
  nextCheckMs = 0
  /** When the reaches of the rows are updated to their highest slots. */
  followMs = 0
  /** The highest own slot in use. */
  slot = 0
  readonly ownSlots: OwnSlots
  /** When records that nothing waits for are written at the latest. */
  lazyMs = 0
  /** Everything in the journal up to this value is durable. */
  durableNumber = 0
  /** How long a write takes until it is durable, on average over the last ones, in ms. */
  writeMs = 0
  /** Since when nothing has become durable although something waits for it, in ms. */
  #writingMs = 0
  /** The longest time that this took recently, and the time after which the disk is said to hang, in ms. */
  #longestWriteMs = 0
  #hungAfterMs: number
  /** The number of the journal value for the records of this turn. */
  nextNumber = 1
  #records: JournalRecord[] = []
  /** Whether something waits for `#records`. */
  #urgent = false
  #messages: Envelope[] = []
  #commits: Instance[] = []
  #rejected: Instance[] = []
  #readyReads: Read[] = []
  /** What waits for the journal, by the number of the journal value. */
  readonly #waiting = new Map<number, (() => void)[]>()

  constructor(options: CoreOptions) {
    this.options = options
    this.id = options.id
    const { epoch, quorums } = options.members
    const { replicas } = quorums
    this.epoch = epoch
    this.quorums = quorums
    this.engine = options.engine
    this.timing = options.timing
    this.#hungAfterMs = options.timing.suspectMs
    this.random = options.random
    this.readBatch = options.readBatch
    this.progress = options.progress
    this.executed = new ExecutedSet(replicas)
    this.durably = new DurablyExecuted(replicas)
    this.floor = zeros(replicas)
    this.announcedFloor = zeros(replicas)
    this.rows = Array.from({ length: replicas }, (_, row) => new Row(row))
    this.peers = new Peers(options.id, replicas, options.timing.suspectMs)
    this.reads = new OpenReads(replicas)
    // After a restart the row goes on behind them, within the reach that peers allow it.
    const max = Math.min(MAX_RESERVED, Math.floor((options.slotsAhead ?? Number.POSITIVE_INFINITY) / 4))
    this.ownSlots = new OwnSlots(options.slotsReserved ?? max)
  }

  row(row: number): Row {
    return this.rows[row] as Row
  }

  /** Per row: every slot up to here is forgotten. */
  get dropped(): Vector {
    const dropped: number[] = []
    for (const row of this.rows) dropped.push(row.dropped)
    return dropped
  }

  isTruncated(row: number, slot: number): boolean {
    return slot <= (this.rows[row] as Row).dropped
  }

  /** What is known of the instance, if anything; changes nothing. */
  find(row: number, slot: number): Instance | undefined {
    return (this.rows[row] as Row).find(slot)
  }

  /**
   * The instance, made if nothing is known of it; it is not forgotten. An own slot that anybody mentions is in use
   * (protocol.md §2).
   */
  open(row: number, slot: number): Instance {
    const instances = this.rows[row] as Row
    const known = instances.find(slot)
    if (known !== undefined) return known
    if (row === this.id && slot > this.slot) this.slot = slot
    return instances.make(slot)
  }

  /** An instance depends on these prefixes: what is open in them is looked after. */
  mention(deps: Vector): void {
    for (let r = 0; r < deps.length; r++) {
      const row = this.rows[r] as Row
      if ((deps[r] as number) > row.highest) row.highest = deps[r] as number
    }
  }

  /** Whether anything has to become durable: otherwise a restart is none, but a new replica. */
  get isJournaled(): boolean {
    return this.readBatch !== null
  }

  /** Own slots are reserved before they are used (protocol.md §9). */
  reserveSlots(): void {
    if (!this.isJournaled) return
    const limit = this.ownSlots.reserve(this.slot, this.nextNumber)
    if (limit !== null) this.#records.push({ type: RecordType.row, epoch: this.epoch, limit })
  }

  /** The journal value with everything that is known here now. */
  get lastNumber(): number {
    return this.#records.length > 0 ? this.nextNumber : this.nextNumber - 1
  }

  /** The journal is replayed up to value `number`. */
  resumeAt(number: number): void {
    this.nextNumber = number + 1
    this.durableNumber = number
    this.durably.durable(number)
  }

  /** Makes the transition and journals it. Messages of the instance rest on it: they wait for it. */
  record(instance: Instance, record: InstanceRecord): void {
    this.recordLazily(instance, record)
    instance.gate = this.nextNumber
    this.#urgent = true
  }

  /** The same if nothing waits for it: it is journaled with the next value that is written anyway, or soon. */
  recordLazily(instance: Instance, record: InstanceRecord): void {
    transition(instance, record)
    if (record.type === RecordType.com) instance.comNumber = this.nextNumber
    if ('batch' in record && record.batch !== null) {
      instance.batchNumber = this.nextNumber
      instance.batchIndex = this.#records.length
      // It leaves memory when it has executed, and is then read back from the journal.
      this.#urgent = true
    }
    this.#records.push(record)
  }

  journalMemberRecords(records: readonly MemberRecord[]): number {
    this.#records.push(...records)
    this.#urgent = true
    return this.nextNumber
  }

  /** The batch for a record of the instance: once in the journal is enough. */
  batchToRecord(instance: Instance): Batch | null {
    return instance.batchNumber === 0 ? instance.batch : null
  }

  /**
   * Does something when the journal is durable up to value `number`: at once if it is. The one way in which anything
   * waits for the journal. Actions run in the order of their numbers, and in the order of the calls for each number.
   */
  afterDurable(number: number, action: () => void): void {
    if (number <= this.durableNumber) return action()
    const waiting = this.#waiting.get(number)
    if (waiting === undefined) this.#waiting.set(number, [action])
    else waiting.push(action)
  }

  /** Something waits for the journal. */
  get isWriting(): boolean {
    return this.#urgent || this.durableNumber < this.nextNumber - 1
  }

  /** When the records that nothing waits for are written at the latest, in ms; infinity if there are none. */
  get lazyFlushMs(): number {
    return this.#records.length > 0 ? this.lazyMs : Number.POSITIVE_INFINITY
  }

  /** Does something that rests on the instance's records. */
  #afterRecords({ writing, gate }: Instance, action: () => void): void {
    if (writing === null) this.afterDurable(gate, action)
    else writing.waiting.push(action)
  }

  /** Sends a message that rests on the instance's records. */
  send(to: number, instance: Instance, message: InstanceMessage): void {
    this.#afterRecords(instance, () => this.#messages.push({ to, message }))
  }

  /** The same to some of the peers. */
  sendTo(peers: Votes, instance: Instance, message: InstanceMessage): void {
    for (const { id } of this.peers.others) if (hasVote(peers, id)) this.send(id, instance, message)
  }

  /** The instance has promised a higher ballot than that of the request. */
  refuse(to: number, instance: Instance): void {
    const { row, slot, ballot } = instance
    this.send(to, instance, { type: MessageType.nack, epoch: this.epoch, row, slot, ballot })
  }

  /** Sends a message that rests on no record. */
  sendNow(to: number, message: Message): void {
    this.#messages.push({ to, message })
  }

  /**
   * Hands a commit to the execution, as soon as it is one.
   * @param path how it was decided, null if another replica did that; left out if it was committed before
   */
  execute(instance: Instance, path?: CommitPath | null): void {
    this.#afterRecords(instance, () => {
      this.#commits.push(instance)
      if (path !== undefined) this.progress?.(instance, 'committed', path)
    })
  }

  /** A fast commit was given to the journal: it is one when that is durable, or when a wide quorum agrees. */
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

  /** What this replica coordinates for the instance is over. */
  endAttempt(instance: Instance): void {
    instance.attempt = null
    this.timedAttempts.delete(instance)
    this.waits.delete(instance)
  }

  reject(instance: Instance): void {
    this.#rejected.push(instance)
  }

  /** The state may be read for this read. */
  markReadReady(read: Read): void {
    this.#readyReads.push(read)
  }

  /**
   * Whether the disk makes nothing durable, although its recent writes took much less time. A slow disk does not hang:
   * the replica sends nothing and finishes nothing until it is back.
   */
  get isDiskHung(): boolean {
    return this.durableNumber < this.nextNumber - 1 && this.nowMs - this.#writingMs > this.#hungAfterMs
  }

  /** This replica was stopped, not its disk: the time of the current write begins anew. */
  resetWriteTimer(): void {
    this.#writingMs = this.nowMs
  }

  /** The journal is durable up to value `number`: {@link take} returns what waited for it. */
  durable(number: number): void {
    const first = this.durableNumber + 1
    if (number < first) return
    const tookMs = this.nowMs - this.#writingMs
    this.writeMs += (tookMs - this.writeMs) / 8
    const countedMs = Math.min(tookMs, (2 * this.#hungAfterMs) / HUNG_FACTOR)
    this.#longestWriteMs = Math.max(countedMs, this.#longestWriteMs * WRITE_TIME_DECAY)
    this.#hungAfterMs = Math.max(this.timing.suspectMs, HUNG_FACTOR * this.#longestWriteMs)
    this.#writingMs = this.nowMs
    this.durableNumber = number
    this.durably.durable(number)
    for (let n = first; n <= number; n++) {
      const waiting = this.#waiting.get(n)
      if (waiting === undefined) continue
      this.#waiting.delete(n)
      for (const action of waiting) action()
    }
  }

  /**
   * The effects since the last call. Records that nothing waits for are held back until `lazyMs`, for a value that is
   * written anyway.
   */
  take(): Effects {
    const due = this.#areRecordsDue
    if (due && this.durableNumber === this.nextNumber - 1) this.#writingMs = this.nowMs
    const effects = {
      records: due ? this.#records : NO_RECORDS,
      number: due ? this.nextNumber++ : this.nextNumber - 1,
      // Peers count on any replica that speaks: a replica that can promise nothing is silent until its disk is back.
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

  /** Records held back are written with the next {@link take}. */
  flushLazyRecords(): void {
    this.#urgent = this.#records.length > 0
  }
}
