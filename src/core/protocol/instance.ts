import type { Vector } from '../engine/engine.ts'
import type { Footprint } from '../engine/footprint.ts'
import { assert } from './assert.ts'
import type { Attempt } from './attempt.ts'
import { ChangeSums } from './change-sums.ts'
import { zeros } from './executed.ts'
import { type Batch, batchBytes, CommandKind, Mode, Phase, type Waiting } from './messages.ts'
import type { Votes } from './quorums.ts'
import { type InstanceRecord, RecordType } from './records.ts'

/** A fast commit whose record is not durable yet. */
interface WritingCommit {
  /** The replicas whose dependencies equal the initial ones. */
  equal: Votes
  /** The actions that wait for the commit to become final. */
  readonly waiting: (() => void)[]
}

/** The contents of a Waiting message: `count` replicas agree on `deps`. */
export type ReceivedWaiting = Pick<Waiting, 'count' | 'deps'>

/** One replica's state of one instance: the fields of protocol.md §2, and the location of the batch in the journal. */
export class Instance {
  readonly row: number
  readonly slot: number
  phase: Phase = Phase.none
  /** The highest promised ballot. */
  ballot = 0
  /** The ballot of the last vote, or of the commit; a promise never changes it. */
  voteBallot = 0
  command: CommandKind = CommandKind.unknown
  /** Set if and only if the initial command is known. Only PreAccept and Validate set either. */
  initDeps: Vector | null = null
  deps: Vector | null = null
  mode: Mode = Mode.all
  ok = true

  /** Whether the batch was ever known here; it leaves memory after execution, or earlier (open-batches.ts). */
  known = false
  batch: Batch | null = null
  /** The footprint, if it arrived ahead of the batch. */
  earlyFootprint: Footprint | null = null
  /** The journal value that holds the batch (0 if none does), and the index of the record in it. */
  batchNumber = 0
  batchIndex = 0
  /** The size of the batch if `OpenBatches` counts it; otherwise 0. */
  recordedBytes = 0
  /** The journal value with the instance's COM record; 0 if it is not committed. */
  comNumber = 0

  /** Messages about this instance may be sent when the journal is durable up to this number. */
  gate = 0
  /** Set while a fast commit is being written. It is not final until that write is durable or a wide quorum agrees. */
  writing: WritingCommit | null = null
  /** Whether this replica proposed the instance before a restart, and may have committed it then (protocol.md §9). */
  mayHaveCommitted = false
  /** Whether the instance has executed, so that changing this object has no effect on its retained outcome. */
  kept = false

  /** This replica's attempt to coordinate the instance, if any. */
  attempt: Attempt | null = null
  /** The highest ballot seen, whether promised or not. This replica's next ballot is higher. */
  seenBallot = 0
  /** The Waiting messages received for this instance (protocol.md §4). */
  waitings: readonly ReceivedWaiting[] = []

  /** The time of the next retry or recovery if the instance is still uncommitted, in ms; 0 if none is scheduled. */
  dueMs = 0
  /** When a tick first found the instance uncommitted, in ms; 0 if none has. */
  noticedMs = 0
  /** When the commit was passed on for execution, in ms. */
  committedMs = 0
  tries = 0
  /** The attempt after the last try. If it is another one now, a recovery has advanced. */
  triedAttempt: Attempt | null = null
  askedMs = 0

  constructor(row: number, slot: number) {
    this.row = row
    this.slot = slot
  }

  get committed(): boolean {
    return this.phase === Phase.committed
  }

  /** Whether the footprint of an instance that has not executed is in the conflict index. */
  get isIndexed(): boolean {
    return this.known || this.earlyFootprint !== null
  }

  /** The size of the batch of an instance that has not executed; 0 if it is unknown. */
  get batchBytes(): number {
    return this.batch === null ? this.recordedBytes : batchBytes(this.batch)
  }

  /** Stores the batch. The batch of an instance never changes. */
  learn(batch: Batch): void {
    this.known = true
    this.batch = batch
  }

  toString(): string {
    return `${this.row}.${this.slot}`
  }
}

/**
 * Applies a record to its instance (protocol.md §2 and §9), both when the record is written and when it is replayed.
 * State that must survive a restart is modified nowhere else.
 */
export function transition(instance: Instance, record: InstanceRecord): void {
  switch (record.type) {
    case RecordType.pre:
      instance.mode = record.mode
      instance.ok = record.ok
      instance.command = CommandKind.batch
      instance.initDeps = record.initDeps
      instance.deps = record.deps
      instance.phase = Phase.preAccepted
      return
    case RecordType.idx:
      instance.earlyFootprint = record.footprint
      return
    case RecordType.bal:
      instance.ballot = record.ballot
      return
    case RecordType.acc:
      instance.ballot = record.ballot
      instance.voteBallot = record.ballot
      instance.command = record.command
      instance.deps = record.deps
      instance.phase = Phase.accepted
      return
    case RecordType.val:
      instance.command = CommandKind.batch
      instance.initDeps = record.initDeps
      return
    case RecordType.com:
      instance.ballot = Math.max(instance.ballot, record.ballot)
      instance.voteBallot = Math.max(instance.voteBallot, record.ballot)
      instance.command = record.command
      instance.deps = record.deps
      instance.phase = Phase.committed
  }
}

/** What is retained of an executed instance until every member has executed it (protocol.md §10). */
export interface InstanceOutcome {
  /** `batch` or `noop`. */
  readonly command: CommandKind
  readonly deps: Vector
  readonly ballot: number
  readonly voteBallot: number
  /** The journal value that holds the batch (0 if none does), and the index of the record in it. */
  readonly batchNumber: number
  readonly batchIndex: number
}

const NOTHING = 0
const BATCH = 1
const NOOP = 2

/** The number of slots in a block. */
const SLOTS = 512

/** Returns the bytes of memory retained per executed instance, excluding its footprint. */
export function outcomeBytes(replicas: number): number {
  return 13 + 4 * replicas
}

/** The outcomes of consecutive slots in flat arrays, {@link outcomeBytes} per slot. */
class Block {
  count = 0
  /** The lowest journal value that holds a batch of this block, including slots that were truncated since. */
  lowestValue = Number.POSITIVE_INFINITY
  readonly state = new Uint8Array(SLOTS)
  readonly numbers = new Float64Array(SLOTS)
  readonly indexes = new Uint32Array(SLOTS)
  /** The low 32 bits of the dependencies. The rest is in `#high`, unless the entire vector is in `others`. */
  readonly low: Uint32Array
  /** The high parts of the dependencies, taken from the first batch that was stored. */
  #high: readonly number[] | null = null
  readonly others = new Map<number, Vector>()
  /** The ballots and vote ballots that are not 0. A map suffices, because few instances are recovered. */
  readonly ballots = new Map<number, readonly [number, number]>()

  constructor(replicas: number) {
    this.low = new Uint32Array(SLOTS * replicas)
  }

  set(at: number, { command, deps, ballot, voteBallot, batchNumber, batchIndex }: InstanceOutcome): void {
    this.count++
    if (ballot > 0) this.ballots.set(at, [ballot, voteBallot])
    this.state[at] = command === CommandKind.noop ? NOOP : BATCH
    this.setBatchLocation(at, batchNumber, batchIndex)
    if (command === CommandKind.noop) return
    this.#high ??= deps.map((slot) => slot - (slot >>> 0))
    for (let r = 0; r < deps.length; r++) {
      const slot = deps[r] as number
      const word = slot >>> 0
      // A low word of 0 stands for no dependency on the row.
      if (slot !== 0 && (slot - word !== this.#high[r] || word === 0)) this.others.set(at, deps)
      this.low[at * deps.length + r] = word
    }
  }

  deps(at: number): Vector {
    const other = this.others.get(at)
    if (other !== undefined) return other
    const replicas = this.low.length / SLOTS
    const deps = zeros(replicas)
    if (this.state[at] === NOOP) return deps
    for (let r = 0; r < replicas; r++) {
      const word = this.low[at * replicas + r] as number
      if (word !== 0) deps[r] = (this.#high?.[r] as number) + word
    }
    return deps
  }

  setBatchLocation(at: number, number: number, index: number): void {
    this.numbers[at] = number
    this.indexes[at] = index
    if (this.state[at] === BATCH && number > 0) this.lowestValue = Math.min(this.lowestValue, number)
  }

  /** Returns the lowest journal value that holds a batch at or after index `at`; Infinity if none does. */
  lowestValueFrom(at: number): number {
    // Truncated slots lie before the requested range, so the cached minimum does not include any.
    if (at <= 0) return this.lowestValue
    const values = this.numbers.subarray(at).filter((value, i) => value > 0 && this.state[at + i] === BATCH)
    return Math.min(...values)
  }

  clear(at: number): void {
    this.count--
    this.state[at] = NOTHING
    this.others.delete(at)
    this.ballots.delete(at)
  }
}

function blockOf(slot: number): number {
  return Math.floor(slot / SLOTS)
}

export interface AskInFlight {
  readonly first: number
  readonly last: number
  readonly sentMs: number
}

/** The instances of one row, and its committed prefix. */
export class Row {
  readonly row: number
  readonly sums: ChangeSums = new ChangeSums()
  /** The instances that have not executed. */
  readonly #instances = new Map<number, Instance>()
  /** The outcomes of the instances that have executed and are not truncated. */
  readonly #kept = new Map<number, Block>()
  /** The batches of those instances that are not in the journal, and their total size. */
  readonly #batches = new Map<number, Batch>()
  batchBytes = 0
  /** Every slot up to here is truncated, because every member has executed it. */
  truncated = 0
  /** Every slot up to here is committed. */
  committedPrefix = 0
  /** The highest slot that was seen, or that an instance depends on. */
  highest = 0
  /**
   * The highest slot that a message may refer to, as of the last periodic update; and the committed prefix that the
   * peers claim (ranges.ts).
   */
  reach = 0
  claimed = 0
  /** The peer to which the last Ask was sent; -1 for none. */
  askedPeer = -1
  /** The last slot requested with an Ask, or 0. `askDueMs` is when to ask (again), or 0 if nothing is missing. */
  askedTo = 0
  /** The number of consecutive Asks that brought no progress. */
  asks = 0
  /** The committed prefix at the last Ask, and at the last check. */
  askedPrefix = 0
  checkedPrefix = 0
  askDueMs = 0
  /** The Asks in flight, oldest first. The first ends at `askedTo`. */
  readonly asksInFlight: AskInFlight[] = []
  /** The last slot of any Ask that was given up, whose response may still arrive. */
  abandonedTo = 0
  /** The size of the batches that Commits have brought since the last complete response, and when the last one did. */
  fetchedBytes = 0
  fetchedMs = 0
  /** The size of the last response, and its time beyond a round trip; null if that is unknown. */
  lastResponse: { readonly bytes: number; readonly ms: number } | null = null

  constructor(row: number) {
    this.row = row
  }

  /** The known instances that have not executed. */
  get open(): Iterable<Instance> {
    return this.#instances.values()
  }

  /** Returns the instance if it is known. For an executed instance this is a copy, and modifying it has no effect. */
  find(slot: number): Instance | undefined {
    const open = this.#instances.get(slot)
    if (open !== undefined) return open
    const block = this.#kept.get(blockOf(slot))
    const at = slot % SLOTS
    if (block === undefined || block.state[at] === NOTHING) return undefined
    const instance = new Instance(this.row, slot)
    instance.kept = true
    instance.phase = Phase.committed
    instance.command = block.state[at] === NOOP ? CommandKind.noop : CommandKind.batch
    instance.known = instance.command === CommandKind.batch
    instance.deps = block.deps(at)
    instance.ballot = block.ballots.get(at)?.[0] ?? 0
    instance.voteBallot = block.ballots.get(at)?.[1] ?? 0
    instance.batchNumber = block.numbers[at] as number
    instance.batchIndex = block.indexes[at] as number
    instance.batch = this.#batches.get(slot) ?? null
    return instance
  }

  make(slot: number): Instance {
    assert(slot > this.truncated && !this.#instances.has(slot), 'an instance is created once', this.row, slot)
    const instance = new Instance(this.row, slot)
    this.#instances.set(slot, instance)
    if (slot > this.highest) this.highest = slot
    return instance
  }

  isCommitted(slot: number): boolean {
    const open = this.#instances.get(slot)
    if (open !== undefined) return open.committed
    return (this.#kept.get(blockOf(slot))?.state[slot % SLOTS] ?? NOTHING) !== NOTHING
  }

  /** Replaces an executed instance with its compact outcome. Pass `batch` if it is not in the journal. */
  keep(slot: number, outcome: InstanceOutcome, batch: Batch | null): void {
    this.#instances.delete(slot)
    this.mention(slot)
    const number = blockOf(slot)
    let block = this.#kept.get(number)
    if (block === undefined) {
      block = new Block(outcome.deps.length)
      this.#kept.set(number, block)
    }
    block.set(slot % SLOTS, outcome)
    if (batch === null) return
    this.#batches.set(slot, batch)
    this.batchBytes += batchBytes(batch)
  }

  /** Sets the journal value and the record index that hold the batch of an executed instance. */
  setBatchLocation(slot: number, number: number, index: number): void {
    const block = this.#kept.get(blockOf(slot))
    if (block?.state[slot % SLOTS] === BATCH) block.setBatchLocation(slot % SLOTS, number, index)
  }

  /** The lowest journal value that holds a batch of an executed slot above `slot`; Infinity if none does. */
  lowestValueAfter(slot: number): number {
    let lowest = Number.POSITIVE_INFINITY
    for (const [number, block] of this.#kept) {
      const at = slot + 1 - number * SLOTS
      if (at < SLOTS) lowest = Math.min(lowest, block.lowestValueFrom(at))
    }
    return lowest
  }

  /** Notes that an instance has this slot, or depends on every slot up to it. */
  mention(slot: number): void {
    if (slot > this.highest) this.highest = slot
  }

  /** Initializes an empty row from a checkpoint. */
  restore(truncated: number, executed: number): void {
    this.truncated = truncated
    this.committedPrefix = executed
    this.mention(executed)
  }

  /** Truncates every slot up to `upTo`. All of them must have executed. */
  truncate(upTo: number): void {
    while (this.truncated < upTo) {
      const slot = ++this.truncated
      const block = this.#kept.get(blockOf(slot))
      assert(
        block !== undefined && block.state[slot % SLOTS] !== NOTHING,
        'only executed instances are truncated',
        this.row,
        slot,
      )
      block.clear(slot % SLOTS)
      if (block.count === 0) this.#kept.delete(blockOf(slot))
      const batch = this.#batches.get(slot)
      if (batch !== undefined) this.batchBytes -= batchBytes(batch)
      this.#batches.delete(slot)
    }
  }

  advanceCommitted(): void {
    while (this.committedPrefix < this.highest && this.isCommitted(this.committedPrefix + 1)) this.committedPrefix++
  }
}

/** The initial and the maximum number of slots that one record reserves (protocol.md §9). */
const FIRST_RESERVED = 8
export const MAX_RESERVED = 64

/**
 * The slot reservations in this replica's own row. A PreAccept is sent before the coordinator's record of it is
 * durable, so after a restart there may be no trace that its slot was used. Slots are therefore reserved in advance,
 * and a PreAccept waits until the reservation of its slot is durable. After a restart, all reserved slots are closed.
 */
export class OwnSlots {
  /**
   * The row floor: slots up to here may have been used before the last restart without leaving a record. Every
   * dependency vector that this replica computes includes them.
   */
  floor = 0
  readonly #max: number
  /** How many slots the last record has reserved. */
  #size = 0
  /** Every own slot up to here is reserved, durably or not. */
  limit = 0
  #number = 0
  #earlierLimit = 0
  #earlierNumber = 0

  constructor(max: number) {
    this.#max = max
  }

  /** Restores the limit from the journal or a checkpoint. */
  restore(limit: number): void {
    this.limit = Math.max(this.limit, limit)
  }

  /**
   * Reserves more slots once over half of the last reservation is used. A busy replica reserves more at a time.
   *
   * @param slot the highest slot in use
   * @param number the journal value that will hold the reservation
   * @returns the new limit, or null if nothing was reserved
   */
  reserve(slot: number, number: number): number | null {
    const left = this.limit - slot
    if (left > 0 && 2 * left >= this.#size) return null
    this.#earlierLimit = this.limit
    this.#earlierNumber = this.#number
    this.#size = Math.min(Math.max(FIRST_RESERVED, 2 * this.#size), this.#max)
    this.limit = slot + this.#size
    this.#number = number
    return this.limit
  }

  /** Returns the journal value that must be durable before a PreAccept for this slot is sent. */
  reservedBy(slot: number): number {
    return slot <= this.#earlierLimit ? this.#earlierNumber : this.#number
  }
}
