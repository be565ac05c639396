import type { Vector } from '../engine/engine.ts'
import type { Footprint } from '../engine/footprint.ts'
import { assert, contradiction } from './assert.ts'
import { enterCommitted, learnBatch } from './commit.ts'
import type { Context } from './context.ts'
import { contains, equal, executedOf, union } from './executed.ts'
import { Instance, transition } from './instance.ts'
import { type Batch, CommandKind, Mode, Phase } from './messages.ts'
import { wakeReads } from './reads.ts'
import { type CoreRecord, type InstanceRecord, RecordType } from './records.ts'

/** Which instances have executed, and which are truncated. */
export interface SnapshotHead {
  readonly epoch: number
  /**
   * Own slots up to here may be in use. This is the reserved limit, not just the highest used slot (protocol.md §9).
   */
  readonly slot: number
  /** The floor A: what every member has durably executed (protocol.md §10). */
  readonly floor: Vector
  readonly truncated: Vector
  /** For each row, the slot up to which all instances have executed. */
  readonly executed: Vector
  /** Per row: the executed slots after the first gap, ascending. */
  readonly beyond: readonly (readonly number[])[]
  /** Per row: the sum of the changes of the slots up to `executed` (change-sums.ts). */
  readonly sums: readonly number[]
  /** Per row: the change of each slot in `beyond`. */
  readonly changes: readonly (readonly number[])[]
}

/** An executed instance that is not truncated. */
export interface ExecutedPart {
  readonly row: number
  readonly slot: number
  readonly isNoop: boolean
  readonly deps: Vector
  /** The ballot of the commit. */
  readonly voteBallot: number
  /** Null for a no-op whose batch was never known. */
  readonly footprint: Footprint | null
  /** The journal value that holds the batch (0 if none does), and the index of the record in it. */
  readonly batchNumber: number
  readonly batchIndex: number
  /** The batch, if it is not in the journal and some member may still request it. */
  readonly batch: Batch | null
}

/** A snapshot consists of its head, the executed instances, and the records of the other ones, in this order. */
export type SnapshotPart =
  | { readonly kind: 'head'; readonly head: SnapshotHead }
  | { readonly kind: 'executed'; readonly executed: ExecutedPart }
  | { readonly kind: 'open'; readonly record: InstanceRecord }

/**
 * The core's part of a checkpoint (protocol.md §10). It reflects the time of its creation although it is read later:
 * executed instances do not change, and nothing is truncated until {@link release}.
 */
export class CoreSnapshot {
  readonly head: SnapshotHead
  readonly #context: Context
  readonly #number: number
  /** Copies of the instances that have not executed. Spilled batches are read one at a time, as they are written. */
  readonly #open: readonly Instance[]
  #isOpen = true

  constructor(context: Context) {
    const { executed, rows } = context
    const beyond = rows.map(({ row }) => executed.beyond(row))
    this.#context = context
    this.#number = context.nextNumber - 1
    this.head = {
      epoch: context.epoch,
      slot: Math.max(context.slot, context.ownSlots.limit),
      floor: context.floor,
      truncated: context.truncated,
      executed: executed.vector,
      beyond,
      sums: rows.map(({ row, sums }) => sums.upTo(executed.prefix(row)) as number),
      changes: rows.map(({ row, sums }) => (beyond[row] as number[]).map((slot) => sums.earlyChange(slot))),
    }
    this.#open = context.rows.flatMap((row) =>
      [...row.open].map((open) => Object.assign(new Instance(open.row, open.slot), open)),
    )
    context.openSnapshots++
  }

  *parts(): Generator<SnapshotPart> {
    assert(this.#isOpen, 'a snapshot is read before it is released')
    yield { kind: 'head', head: this.head }
    const { truncated, executed, beyond } = this.head
    for (const [row, last] of executed.entries()) {
      for (let slot = (truncated[row] as number) + 1; slot <= last; slot++) yield this.#executed(row, slot)
      for (const slot of beyond[row] as readonly number[]) yield this.#executed(row, slot)
    }
    for (const instance of this.#open) {
      for (const record of recordsOf(this.#context, instance)) yield { kind: 'open', record }
    }
  }

  /** Ends the snapshot, whether or not it was read, so that truncation can resume. */
  release(): void {
    if (this.#isOpen) this.#context.openSnapshots--
    this.#isOpen = false
  }

  #executed(row: number, slot: number): SnapshotPart {
    const instance = this.#context.find(row, slot)
    assert(instance?.kept === true, 'an instance is kept while a snapshot is read', row, slot)
    const { command, voteBallot, batchNumber, batchIndex, batch } = instance
    // A record that is not in the journal yet may never be, and another value may get its number.
    const isWritten = batchNumber > 0 && batchNumber <= this.#number
    return {
      kind: 'executed',
      executed: {
        row,
        slot,
        isNoop: command === CommandKind.noop,
        deps: instance.deps as Vector,
        voteBallot,
        footprint: this.#context.engine.footprint(row, slot),
        batchNumber: isWritten ? batchNumber : 0,
        batchIndex: isWritten ? batchIndex : 0,
        batch,
      },
    }
  }
}

/** Returns the records from which a restart can rebuild an instance that has not executed. */
function recordsOf(context: Context, instance: Instance): InstanceRecord[] {
  const { epoch } = context
  const { row, slot, phase, ballot, voteBallot, command, mode, ok, initDeps } = instance
  const deps = instance.deps as Vector
  const about = { epoch, row, slot }
  const records: InstanceRecord[] = []
  // The batch goes into the first record that can carry it.
  let carried = context.openBatch(instance)
  const carry = (): Batch | null => {
    const batch = carried
    carried = null
    return batch
  }
  const footprint = instance.known ? null : instance.earlyFootprint
  if (footprint !== null) records.push({ type: RecordType.idx, ...about, footprint })
  if (phase === Phase.preAccepted) {
    const batch = carry() as Batch
    records.push({ type: RecordType.pre, ...about, mode, ok, initDeps: initDeps as Vector, deps, batch })
  } else if (initDeps !== null) records.push({ type: RecordType.val, ...about, initDeps, batch: carry() })
  else if (command === CommandKind.noop && carried !== null) {
    // The instance was first accepted with its batch, and later as a no-op.
    records.push({
      type: RecordType.acc,
      ...about,
      ballot: voteBallot,
      command: CommandKind.batch,
      deps,
      batch: carry(),
    })
  }
  if (phase === Phase.accepted || phase === Phase.committed) {
    const type = phase === Phase.accepted ? RecordType.acc : RecordType.com
    const batch = command === CommandKind.batch ? carry() : null
    records.push({ type, ...about, ballot: voteBallot, command, deps, batch })
  }
  if (ballot > (records.length > 0 ? voteBallot : 0)) records.push({ type: RecordType.bal, ...about, ballot })
  return records
}

/** Restores one part of a snapshot, in order, before the journal that follows it is replayed. */
export function restore(context: Context, part: SnapshotPart): void {
  switch (part.kind) {
    case 'head':
      return restoreHead(context, part.head)
    case 'executed':
      return restoreExecuted(context, part.executed)
    case 'open':
      return replay(context, part.record, 0, 0)
  }
}

function restoreHead(context: Context, head: SnapshotHead): void {
  const { slot, floor, truncated, executed, beyond } = head
  context.ownSlots.restore(slot)
  context.floor = floor
  context.executed.restore(executed, beyond)
  context.durably.set.restore(executed, beyond)
  for (const row of context.rows) row.restore(truncated[row.row] as number, executed[row.row] as number)
  restoreSums(context, head)
  context.engine.restart(truncated)
}

function restoreSums({ rows }: Context, { executed, beyond, sums, changes }: SnapshotHead): void {
  for (const [at, row] of rows.entries()) {
    row.sums.restore(executed[at] as number, sums[at] as number, beyond[at] ?? [], changes[at] ?? [])
  }
}

function restoreExecuted(context: Context, part: ExecutedPart): void {
  const { row, slot, isNoop, deps, voteBallot, footprint, batchNumber, batchIndex, batch } = part
  const command = isNoop ? CommandKind.noop : CommandKind.batch
  const outcome = { command, deps, ballot: voteBallot, voteBallot, batchNumber, batchIndex }
  context.row(row).keep(slot, outcome, batch)
  context.engine.enterExecuted(row, slot, footprint)
}

/** Returns the head of the snapshot with which an epoch starts. */
export function emptySnapshotHead(epoch: number, replicas: number): SnapshotHead {
  const zeros = new Array<number>(replicas).fill(0)
  const beyond = zeros.map(() => [])
  return { epoch, slot: 0, floor: zeros, truncated: zeros, executed: zeros, beyond, sums: zeros, changes: beyond }
}

/** Returns a snapshot that consists only of its head. */
export function emptySnapshot(head: SnapshotHead): Pick<CoreSnapshot, 'head' | 'parts' | 'release'> {
  function* parts(): Generator<SnapshotPart> {
    yield { kind: 'head', head }
  }
  return { head, parts, release: () => {} }
}

/** The effects of an install on the clients of this replica. */
export interface InstallResult {
  /** Own slots whose batches were executed elsewhere, so that their results are unknown here. */
  readonly executedElsewhere: readonly number[]
}

/** An instance that is in this replica's conflict index, or is to be added to it. */
interface Indexed {
  readonly row: number
  readonly slot: number
  readonly footprint: Footprint | null
}

/**
 * Installs the executed instances from a peer's snapshot (protocol.md §10, "Install, never merge"). The snapshot, and
 * the state that replaces this replica's, contain everything that has executed here. For instances that have executed
 * on neither replica, this replica keeps its own knowledge, promises and votes, and takes nothing from the snapshot.
 * Instances that are committed here and not in the snapshot are handed to the executor again.
 *
 * The install is neither durable nor announced before {@link DurablyExecuted.settle}.
 */
export function install(context: Context, parts: Iterable<SnapshotPart>): InstallResult {
  const iterator = parts[Symbol.iterator]()
  const first = iterator.next().value as SnapshotPart | undefined
  assert(first?.kind === 'head', 'a snapshot begins with its head')
  const { head } = first
  checkHead(context, head)
  const indexed = indexOf(context)
  const executedElsewhere: number[] = []
  for (let next = iterator.next(); !next.done; next = iterator.next()) {
    const part = next.value
    // The sender's open instances and votes are not installed.
    if (part.kind !== 'executed' || context.executed.has(part.executed.row, part.executed.slot)) continue
    const { row, slot, isNoop } = part.executed
    // The index also needs the payload of a no-op, which the sender may never have seen.
    const known = context.find(row, slot)
    const footprint = part.executed.footprint ?? (known === undefined ? null : context.openFootprint(known))
    installExecuted(context, part.executed)
    indexed.push({ row, slot, footprint })
    if (row === context.id && !isNoop) executedElsewhere.push(slot)
  }
  context.executed.restore(head.executed, head.beyond)
  context.durably.blockUntilDurable(executedOf(head.executed, head.beyond))
  context.floor = union(context.floor, head.floor)
  restoreSums(context, head)
  for (const row of context.rows) {
    row.advanceCommitted()
    // An own slot that has executed is in use, even if only a peer remembers it.
    if (row.row === context.id) context.slot = Math.max(context.slot, row.highest)
  }
  rebuild(context, indexed)
  for (const { row, slot } of indexed) wakeReads(context, row, slot)
  context.onCommitted(context)
  return { executedElsewhere }
}

function checkHead(context: Context, head: SnapshotHead): void {
  assert(head.epoch === context.epoch, 'a snapshot of this epoch is installed')
  const { executed } = context
  const containsAll = contains(executedOf(head.executed, head.beyond), executed.runs)
  assert(containsAll, 'a snapshot contains what has executed here')
  // The sender can have truncated only what every member has durably executed.
  const isKnown = head.truncated.every((slot, row) => slot <= executed.prefix(row))
  if (!isKnown) throw contradiction('a peer has truncated instances that this replica has not executed')
}

/** Returns the instances that have executed here and are not truncated. */
function indexOf({ rows, executed, engine }: Context): Indexed[] {
  const indexed: Indexed[] = []
  for (const { row, truncated } of rows) {
    const add = (slot: number) => indexed.push({ row, slot, footprint: engine.footprint(row, slot) })
    for (let slot = truncated + 1; slot <= executed.prefix(row); slot++) add(slot)
    for (const slot of executed.beyond(row)) add(slot)
  }
  return indexed
}

/**
 * Records an instance that was executed elsewhere: its outcome from the snapshot, and the local location of its batch.
 */
function installExecuted(context: Context, part: ExecutedPart): void {
  const { row, slot, isNoop, deps, footprint } = part
  const command = isNoop ? CommandKind.noop : CommandKind.batch
  const known = context.find(row, slot)
  if (known?.committed) {
    const isSame = known.command === command && (isNoop || equal(known.deps ?? [], deps))
    if (!isSame) throw contradiction(`a peer has executed instance ${known} with a different outcome`)
  }
  if (known !== undefined) context.endAttempt(known)
  if (isNoop && row === context.id && known !== undefined) context.reject(known)
  const { batchNumber = 0, batchIndex = 0 } = known ?? {}
  // The ballots are set as a Commit would set them.
  const ballot = Math.max(known?.ballot ?? 0, part.voteBallot)
  const voteBallot = Math.max(known?.voteBallot ?? 0, part.voteBallot)
  const outcome = { command, deps, ballot, voteBallot, batchNumber, batchIndex }
  // A batch that is not in the local journal stays in memory, because a third member may request it.
  const isInJournal = context.readBatch !== null && batchNumber > 0
  const batch = isNoop || isInJournal ? null : (known?.batch ?? part.batch)
  if (known !== undefined) context.openBatches?.executed(known)
  context.row(row).keep(slot, outcome, batch)
  assert(isNoop || footprint !== null, 'a batch has a footprint', row, slot)
}

/** Rebuilds the engine: executed instances are only indexed, and committed ones are queued for execution. */
function rebuild(context: Context, indexed: readonly Indexed[]): void {
  const { engine, rows } = context
  const open = rows.flatMap((row) =>
    [...row.open].map((instance) => [instance, context.openFootprint(instance)] as const),
  )
  engine.restart(context.truncated)
  for (const { row, slot, footprint } of indexed) engine.enterExecuted(row, slot, footprint)
  for (const [instance, footprint] of open) {
    if (footprint !== null) engine.enter(instance.row, instance.slot, footprint)
    // A commit that was decided here may still wait for its record.
    if (instance.committed) context.execute(instance)
  }
}

/**
 * Rebuilds an instance from its records. No attempt is restored: the replica resumes no ballot that it was
 * coordinating, not even ballot 0 (protocol.md §9).
 */
export function replay(context: Context, record: CoreRecord, number: number, index: number): void {
  context.resumeAt(number)
  if (record.type === RecordType.row) return context.ownSlots.restore(record.limit)
  if (record.type === RecordType.sum) return context.sums.replay(record)
  // The checkpoint that precedes the journal may already contain the execution.
  if (context.executed.has(record.row, record.slot)) return replayExecuted(context, record, number, index)
  const instance = context.open(record.row, record.slot)
  if ('batch' in record && record.batch !== null) {
    learnBatch(context, instance, record.batch)
    instance.batchNumber = number
    instance.batchIndex = index
    context.openBatches?.replayed(instance)
  }
  if (record.type === RecordType.idx) context.engine.enter(record.row, record.slot, record.footprint)
  transition(instance, record)
  if (record.type !== RecordType.com) return
  instance.comNumber = number
  enterCommitted(context, instance)
  context.execute(instance)
}

/**
 * Closes all reserved own slots after the replay, because they may have been used without leaving a durable record. An
 * own instance that is found pre-accepted may have been committed (protocol.md §9).
 */
export function closeOwnSlots(context: Context): void {
  const { ownSlots } = context
  ownSlots.restore(context.slot)
  ownSlots.floor = ownSlots.limit
  context.slot = ownSlots.limit
  for (let slot = context.row(context.id).committedPrefix + 1; slot <= ownSlots.floor; slot++) {
    const instance = context.open(context.id, slot)
    // A thrifty instance is committed only after its record is durable.
    instance.mayHaveCommitted = instance.phase === Phase.preAccepted && instance.mode === Mode.all
  }
  context.reserveSlots()
}

function replayExecuted(context: Context, record: InstanceRecord, number: number, index: number): void {
  const hasBatch = 'batch' in record && record.batch !== null
  if (hasBatch) context.row(record.row).setBatchLocation(record.slot, number, index)
}
