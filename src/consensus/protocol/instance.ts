import type { Vector } from '../engine/engine.ts'
import { assert } from './assert.ts'
import type { Attempt } from './attempt.ts'
import { ChangeSums } from './change-sums.ts'
import { zeros } from './executed.ts'
import { type Batch, batchBytes, CommandKind, Mode, Phase, type Waiting } from './messages.ts'
import type { Votes } from './quorums.ts'
import { type InstanceRecord, RecordType } from './records.ts'

/** A fast commit whose record is on its way to the disk. */
interface WritingCommit {
  /** The replicas whose dependencies equal the initial ones. */
  equal: Votes
  /** What rests on the commit. */
  readonly waiting: (() => void)[]
}

/** So many replicas agree on these dependencies. */
export type ReceivedWaiting = Pick<Waiting, 'count' | 'deps'>

/** What one replica knows about one instance: the table of protocol.md §2, and where its batch is in the journal. */
export class Instance {
  readonly row: number
  readonly slot: number
  phase: Phase = Phase.none
  /** The highest promised. */
  ballot = 0
  /** The ballot of the last vote, or of the commit; a promise never changes it. */
  voteBallot = 0
  command: CommandKind = CommandKind.unknown
  /** Set exactly if the initial command is known: only PreAccept and Validate set them. */
  initDeps: Vector | null = null
  deps: Vector | null = null
  mode: Mode = Mode.all
  ok = true

  /** Whether the batch was ever known here; it leaves memory after execution. */
  known = false
  batch: Batch | null = null
  /** The journal value and the record in it that hold the batch; 0 if none does. */
  batchNumber = 0
  batchIndex = 0
  /** The journal value with its COM; 0 if it is not committed. */
  comNumber = 0

  /** Messages about this instance may be sent when the journal is durable up to this number. */
  gate = 0
  /** Its fast commit is being written, and is none before that is done or a wide quorum agrees; null otherwise. */
  writing: WritingCommit | null = null
  /** This replica has proposed it, was restarted, and may have committed it before (protocol.md §9). */
  mayHaveCommitted = false
  /** It has executed, and this is what remains of it. */
  kept = false

  /** What this replica coordinates for the instance, if anything. */
  attempt: Attempt | null = null
  /** The highest ballot heard of, promised or not: the next own ballot is higher. */
  seenBallot = 0
  /** What was heard in Waitings for this instance (protocol.md §4). */
  waitings: readonly ReceivedWaiting[] = []

  /** When something is done about it if it is still uncommitted, in ms; 0 if nothing is scheduled. */
  dueMs = 0
  /** When a tick first found it uncommitted, in ms; 0 for never. */
  noticedMs = 0
  tries = 0
  askedMs = 0

  constructor(row: number, slot: number) {
    this.row = row
    this.slot = slot
  }

  get committed(): boolean {
    return this.phase === Phase.committed
  }

  /** Adopts the batch: an instance has one batch for ever. */
  learn(batch: Batch): void {
    this.known = true
    this.batch = batch
  }

  toString(): string {
    return `${this.row}.${this.slot}`
  }
}

/**
 * What a record does to its instance (protocol.md §2 and §9): when it is written, and again when it is replayed. State
 * that a restart must keep changes nowhere else.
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

/** What remains of an instance that has executed, until every member has executed it (protocol.md §10). */
export interface InstanceOutcome {
  /** `batch` or `noop`. */
  readonly command: CommandKind
  readonly deps: Vector
  readonly ballot: number
  readonly voteBallot: number
  /** The journal value and the record in it that hold the batch; 0 if none does. */
  readonly batchNumber: number
  readonly batchIndex: number
}

const NOTHING = 0
const BATCH = 1
const NOOP = 2

/** Slots of a block. */
const SLOTS = 512

/** What is kept of one executed instance takes so much memory, besides its footprint. */
export function outcomeBytes(replicas: number): number {
  return 13 + 4 * replicas
}

/** The outcomes of neighbouring slots in flat arrays: {@link outcomeBytes} for each. */
class Block {
  count = 0
  /** The lowest journal value that holds a batch of it, also of one that was dropped since. */
  lowestValue = Number.POSITIVE_INFINITY
  readonly state = new Uint8Array(SLOTS)
  readonly numbers = new Float64Array(SLOTS)
  readonly indexes = new Uint32Array(SLOTS)
  /** The low words of the dependencies. What is above them is in `high`, or the vector is one of `others`. */
  readonly low: Uint32Array
  /** Of the first batch. */
  #high: readonly number[] | null = null
  readonly others = new Map<number, Vector>()
  /** Ballots and vote ballots that are not 0: few instances are recovered. */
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

  /** The lowest journal value that holds a batch from this place on; Infinity if none does. */
  lowestValueFrom(at: number): number {
    // What was dropped lies before.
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

/** The instances of one row, and how far they are all committed. */
export class Row {
  readonly row: number
  readonly sums: ChangeSums = new ChangeSums()
  /** What has not executed. */
  readonly #instances = new Map<number, Instance>()
  /** What has executed and is not forgotten. */
  readonly #kept = new Map<number, Block>()
  /** The batches of these that no journal holds, and their bytes. */
  readonly #batches = new Map<number, Batch>()
  batchBytes = 0
  /** Every slot up to here is forgotten: every member has executed it. */
  dropped = 0
  /** Every slot up to here is committed. */
  committedPrefix = 0
  /** The highest slot that was seen, or that an instance depends on. */
  highest = 0
  /**
   * The highest slot that a message may name: as of the last second, and as the peers claim to have committed
   * (ranges.ts).
   */
  reach = 0
  claimed = 0
  /** The peer that was asked, -1 for none. */
  askedPeer = -1
  /** The last slot that a peer was asked for, 0 for none; and when to ask (again), in ms, 0 if nothing is missing. */
  askedTo = 0
  /** How often it has asked in vain. */
  asks = 0
  /** How far the row was committed when it asked, and at the last check. */
  askedPrefix = 0
  checkedPrefix = 0
  askDueMs = 0

  constructor(row: number) {
    this.row = row
  }

  /** What is known of and has not executed. */
  get open(): Iterable<Instance> {
    return this.#instances.values()
  }

  /** What is known of the instance. What remains of an executed one is a copy: changing it has no effect. */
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
    assert(slot > this.dropped && !this.#instances.has(slot), 'a slot is made once', this.row, slot)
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

  /** The instance has executed, here or elsewhere: little of it is kept. `batch` where no journal holds it. */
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

  /** The journal value and the record in it that hold the batch of an executed instance. */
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

  /** There is an instance with this slot, or that depends on every slot up to it. */
  mention(slot: number): void {
    if (slot > this.highest) this.highest = slot
  }

  /** From a checkpoint, before anything else is known. */
  restore(dropped: number, executed: number): void {
    this.dropped = dropped
    this.committedPrefix = executed
    this.mention(executed)
  }

  /** Forgets every slot up to this one; all have executed. */
  drop(upTo: number): void {
    while (this.dropped < upTo) {
      const slot = ++this.dropped
      const block = this.#kept.get(blockOf(slot))
      assert(block !== undefined && block.state[slot % SLOTS] !== NOTHING, 'an instance is kept', this.row, slot)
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

/** Slots that one record reserves: at first, and at most (protocol.md §9). */
const FIRST_RESERVED = 8
export const MAX_RESERVED = 64

/**
 * The own row of an epoch. A PreAccept leaves before its own record is durable, so after a restart nothing else may say
 * that its slot is in use. Slots are reserved ahead instead: a PreAccept waits until the record is durable that
 * reserves its slot. After a restart, all reserved slots are closed.
 */
export class OwnSlots {
  /**
   * After a restart: up to here, slots may have been used in a way that this replica has forgotten. Every vector that
   * it computes names them.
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

  /** From the journal or a checkpoint. */
  restore(limit: number): void {
    this.limit = Math.max(this.limit, limit)
  }

  /**
   * Reserves more slots if at least half of the last ones are in use. A replica that is busy reserves more at once.
   *
   * @param slot the highest in use
   * @param number of the journal value that will say so
   * @returns the new limit, null if there is none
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

  /** The journal value that must be durable before a PreAccept for this slot leaves. */
  reservedBy(slot: number): number {
    return slot <= this.#earlierLimit ? this.#earlierNumber : this.#number
  }
}
