import type { Engine, Vector } from '../engine/engine.ts'
import { assert } from '../protocol/assert.ts'
import type { ExecutedSet } from '../protocol/executed.ts'
import type { Batch } from '../protocol/messages.ts'
import { BatchRun, type Budget, UNLIMITED } from './batch-run.ts'
import { hashChunks } from './chunks.ts'
import { areGroups, GroupReader } from './groups.ts'
import { type ExecutedSection, type ExecutionImage, imageOf, restoringOf, snapshotChunks } from './image.ts'
import type { Restoring, StateMachine } from './machine.ts'
import { ResultWriter } from './results.ts'
import { SessionTable } from './sessions.ts'
import type { Limits } from './sweep.ts'

interface ExecutorOptions {
  readonly engine: Engine
  /** What has executed here; {@link onExecuted} enters each instance. */
  readonly executed: ExecutedSet
  readonly machine: StateMachine
  /** This replica: results are built for the instances of its row only. */
  readonly ownRow: number
  /** What sessions may keep; the same at all replicas. */
  readonly sessionLimits?: Limits
  /** Those that belong to the state that the machine has; if absent, there are none. */
  readonly sessions?: SessionTable
  /**
   * The batch of a committed instance; null if it was committed as a no-op. Called once, when the instance executes.
   */
  batchOf(row: number, slot: number): Batch | null
  /** Whether the batch of an own instance was made here, of groups that were checked; if absent, none was. */
  isChecked?(slot: number, batch: Batch): boolean
  /**
   * Called for each executed instance, in order: it is to be entered as executed. `results` holds the results of its
   * groups (results.ts) in bytes of their own; null for a no-op and for the instances of other rows. `change` is
   * the difference that the instance has made to `StateMachine.stateSum`, a signed 32-bit integer. It may commit
   * further instances, but must not call `run`.
   */
  onExecuted(row: number, slot: number, results: Uint8Array | null, change: number): void
  /**
   * A change of the members executes (protocol.md §11): returns whether it counts. After the component of one that
   * counts nothing executes any more. Nothing counts if it is left out.
   */
  reconfigure?(membership: Uint8Array): boolean
  /** Hears what `snapshot` of the machine threw when it was only to be compared: at most once. */
  noSnapshot?(error: Error): void
}

/** Counted since the executor was made. */
interface ExecutionCounts {
  instances: number
  /**
   * Commands of executed instances, including those that were not applied again because they had been applied before.
   */
  commands: number
  /** Commands of clients of this replica for which the rest of their groups was refused. */
  halted: number
  noops: number
  /** Components of more than one instance. */
  cycles: number
  /** Batches whose bytes are not groups: a faulty peer made them. Every replica skips them. */
  voidBatches: number
}

/** The instance that is executing. */
interface Present {
  readonly row: number
  readonly slot: number
  /** Null for a no-op. */
  readonly batch: Batch | null
  /** Null where nobody is answered: only the replica that proposed a batch answers its clients. */
  readonly results: ResultWriter | null
  /** `StateMachine.stateSum` before its first command. Between its slices only reads touch the machine. */
  readonly sumBefore: number
}

/**
 * Applies committed instances to the state machine in execution order (protocol.md §6), and each request of a session
 * once. A batch may take several slices; the only effect is that the state between two of its commands is visible in
 * between. A machine that throws makes the executor unusable: the replica must stop.
 */
export class Executor {
  /** While true, nothing is begun: what has executed in part ends. */
  held = false
  /** The same: a checkpoint begins behind the present component, before anything else executes. */
  atPoint = false
  readonly sessions: SessionTable
  /** The epoch is closed: what has not executed yet never does (protocol.md §11). */
  closed = false
  readonly #options: ExecutorOptions
  readonly #counts = { instances: 0, noops: 0, cycles: 0, voidBatches: 0 }
  readonly #group = new GroupReader()
  readonly #batch: BatchRun
  readonly #snapshotHash: SnapshotHash
  readonly #results = new ResultWriter()
  /**
   * Of the component that executes, or has executed last: 0 if it is one instance, otherwise its number among those of
   * several.
   */
  cycle = 0
  /** The order of the engine, copied, because the next commits overwrite it. */
  #order = new Float64Array(256)
  #words = 0
  #at = 0
  /** Members of the current component that have not executed. */
  #members = 0
  #present: Present | null = null
  /** Whether anything was committed since the engine last returned an order. */
  #fresh = false
  #running = false

  constructor(options: ExecutorOptions) {
    this.#options = options
    this.sessions = options.sessions ?? new SessionTable(options.sessionLimits)
    this.#snapshotHash = new SnapshotHash(options.machine, (error) => options.noSnapshot?.(error))
    const majority = Math.floor(options.engine.replicas / 2) + 1
    this.#batch = new BatchRun(options.machine, this.sessions, majority, (membership) => this.#reconfigure(membership))
  }

  get executed(): ExecutedSet {
    return this.#options.executed
  }

  get counts(): ExecutionCounts {
    return { ...this.#counts, commands: this.#batch.commands, halted: this.#batch.halted }
  }

  /** The instance that has executed only in part; null if there is none. */
  get unfinished(): { readonly row: number; readonly slot: number } | null {
    return this.#present
  }

  /** Whether {@link run} may have work to do. */
  get pending(): boolean {
    if (this.#members > 0) return true
    return (this.#fresh || this.#at < this.#words) && !this.held && !this.atPoint && !this.closed
  }

  /**
   * Whether no component has executed only in part: the state is that of a set of instances that contains everything
   * they depend on.
   */
  get betweenComponents(): boolean {
    return this.#members === 0
  }

  /** The instance is committed with `deps`, or as a no-op (`null`). A repeated commit has no effect. */
  commit(row: number, slot: number, deps: Vector | null): void {
    if (this.executed.has(row, slot)) return
    this.#options.engine.commit(row, slot, deps)
    this.#fresh = true
  }

  /** A payload may have become known, which makes others executable without a commit (protocol.md §6). */
  look(): void {
    if (this.#options.engine.pending > 0) this.#fresh = true
  }

  /** Executes what has become executable, until the budget is spent; returns the number of instances that ended. */
  run(budget: Budget = UNLIMITED): number {
    assert(!this.#running, 'execution is not re-entered, and does not go on after a machine threw')
    this.#running = true
    if (this.#members === 0 && this.#at === this.#words) this.#takeOrder()
    let instances = 0
    while ((this.#present !== null || this.#begin(budget)) && this.#goOn(budget)) instances++
    this.#running = false
    return instances
  }

  /**
   * A hash of the machine's state and of the sessions: equal at replicas that have executed the same. If a batch has
   * executed only in part, the hash includes how far: it equals only that of a replica that is equally far in the same
   * batch.
   */
  stateHash(): string {
    const { machine } = this.#options
    return this.#withSessions(machine.stateHash?.() ?? hashChunks(machine.snapshot()))
  }

  #withSessions(state: string): string {
    const hash = `${state}-${this.sessions.hash()}`
    const present = this.#present
    return present === null ? hash : `${hash}+${present.row}.${present.slot}:${this.#batch.done}`
  }

  /**
   * A short form of {@link stateHash}, from 1 and below 2^53, that costs little. 0 if a batch has executed only in
   * part, if more than the prefixes has executed, or if the state is large and the machine has no hash at hand.
   */
  quickHash(): number {
    if (this.#present !== null || !this.executed.isPrefix) return 0
    const state = this.#options.machine.stateHash?.() ?? this.#snapshotHash.after(this.executed.vector)
    if (state === null) return 0
    let [lo, hi] = [0x811c9dc5, 0x9e3779b1]
    const text = this.#withSessions(state)
    for (let i = 0; i < text.length; i++) {
      lo = Math.imul(lo ^ text.charCodeAt(i), 0x01000193)
      hi = Math.imul(hi ^ lo, 0x85ebca6b)
    }
    return (hi >>> 11) * 2 ** 32 + (lo >>> 0) || 1
  }

  /**
   * Begins an image of the state and the sessions as they are now, {@link betweenComponents}: they are those of the set
   * of executed instances. One image is open at a time. It takes a moment, except where the machine offers no image.
   */
  capture(): ExecutionImage {
    assert(this.betweenComponents, 'an image is begun between two components')
    return imageOf(this.#options.machine, this.sessions.capture())
  }

  /**
   * Replaces the state and the sessions by those of an image. Throws an `EpaxosError` with code `corrupt`: then the
   * replica must stop.
   */
  restore(chunksOf: (section: ExecutedSection) => Iterable<Uint8Array>): void {
    assert(this.betweenComponents, 'the state is replaced between two components')
    const { steps, finish } = this.restoring(chunksOf)
    for (const _ of steps);
    finish()
  }

  /** The same in steps, beside the present state and sessions; both are replaced at the end, between two components. */
  restoring(chunksOf: (section: ExecutedSection) => Iterable<Uint8Array>): Restoring {
    const { steps, finish } = restoringOf(this.#options.machine, this.sessions, chunksOf)
    return {
      steps,
      finish: () => {
        assert(this.betweenComponents, 'the state is replaced between two components')
        finish()
        // What was to execute next is in it, or is committed again.
        this.#words = 0
        this.#at = 0
        this.#fresh = true
      },
    }
  }

  #takeOrder(): void {
    this.#fresh = false
    const order = this.#options.engine.execute()
    if (order.length > this.#order.length) this.#order = new Float64Array(2 * order.length)
    this.#order.set(order)
    this.#words = order.length
    this.#at = 0
  }

  /** Begins the next instance of the order; returns false if there is none, or the budget is spent. */
  #begin(budget: Budget): boolean {
    if (this.#at === this.#words || budget.spent) return false
    // Nothing executes behind the present component.
    if (this.#members === 0 && (this.held || this.atPoint || this.closed)) return false
    budget.spend(0)
    if (this.#members === 0) {
      this.#members = this.#order[this.#at++] as number
      this.cycle = this.#members > 1 ? ++this.#counts.cycles : 0
    }
    const row = this.#order[this.#at++] as number
    const slot = this.#order[this.#at++] as number
    const { batchOf, ownRow, isChecked } = this.#options
    const batch = batchOf(row, slot)
    const results = row === ownRow ? this.#results : null
    this.#present = { row, slot, batch, results, sumBefore: this.#options.machine.stateSum?.() ?? 0 }
    if (batch === null) this.#counts.noops++
    else if ((row === ownRow && isChecked?.(slot, batch) === true) || areGroups(batch.commands, this.#group)) {
      this.#batch.begin(batch.commands, results, row)
    } else this.#counts.voidBatches++
    return true
  }

  /** Returns whether the instance has ended. */
  #goOn(budget: Budget): boolean {
    if (!this.#batch.goOn(budget)) return false
    const { row, slot, batch, results, sumBefore } = this.#present as Present
    const change = ((this.#options.machine.stateSum?.() ?? 0) - sumBefore) | 0
    this.#present = null
    this.#members--
    this.#counts.instances++
    this.#options.onExecuted(row, slot, batch === null || results === null ? null : results.take(), change)
    return true
  }

  #reconfigure(membership: Uint8Array): boolean {
    const counts = !this.closed && this.#options.reconfigure?.(membership) === true
    if (counts) this.closed = true
    return counts
  }
}

/** Making and hashing a snapshot of so many bytes takes some ms, and is done each time when clients fall silent. */
const MOST_BYTES = 1 << 18

/** The hash of a machine that has none at hand: that of its snapshot, as long as this is small. */
export class SnapshotHash {
  readonly #machine: StateMachine
  readonly #failed: (error: Error) => void
  /** From now on there is none: the state is large, or the machine threw an error. */
  #isOver: boolean
  #hash = ''
  /** What had executed when the hash was made. */
  #executed = ''

  /** @param failed hears at most once what `snapshot` threw: nobody needs the snapshot yet */
  constructor(machine: StateMachine, failed: (error: Error) => void) {
    this.#machine = machine
    this.#failed = failed
    // Who can capture a state has a large one.
    this.#isOver = machine.capture !== undefined
  }

  /** Null if there is none. */
  after(executed: Vector): string | null {
    if (this.#isOver) return null
    const now = executed.join()
    if (now === this.#executed) return this.#hash
    try {
      this.#hash = hashChunks(this.#beginning())
    } catch (error) {
      this.#isOver = true
      this.#failed(error as Error)
    }
    this.#executed = now
    return this.#isOver ? null : this.#hash
  }

  /** The snapshot, up to where it is seen to be large: the rest would take long to make, and much memory. */
  *#beginning(): Iterable<Uint8Array> {
    let bytes = 0
    for (const chunk of snapshotChunks(this.#machine)) {
      bytes += chunk.length
      this.#isOver = bytes > MOST_BYTES
      if (this.#isOver) return
      yield chunk
    }
  }
}

export interface FollowerOptions {
  readonly machine: StateMachine
  /** Members of the epoch whose batches it applies. */
  readonly replicas: number
  /** See `ExecutorOptions.sessionLimits`. */
  readonly sessionLimits?: Limits
}

/**
 * The state of a replica that takes no part yet: it applies batches in the order in which a member has executed them,
 * and answers nobody. An {@link Executor} finds that order itself.
 */
export class Follower {
  readonly sessions: SessionTable
  readonly #machine: StateMachine
  readonly #batch: BatchRun
  readonly #group = new GroupReader()

  constructor({ machine, replicas, sessionLimits }: FollowerOptions) {
    this.#machine = machine
    this.sessions = new SessionTable(sessionLimits)
    // Whoever sends the order says what becomes of a change of the members.
    this.#batch = new BatchRun(machine, this.sessions, Math.floor(replicas / 2) + 1, () => false)
  }

  /** See `Executor.restoring`. */
  restoring(chunksOf: (section: ExecutedSection) => Iterable<Uint8Array>): Restoring {
    return restoringOf(this.#machine, this.sessions, chunksOf)
  }

  /** The next batch, when the last one has ended. `row`: of the replica that proposed it. */
  begin(row: number, commands: Uint8Array): void {
    if (areGroups(commands, this.#group)) this.#batch.begin(commands, null, row)
  }

  /** Continues until the batch ends or the budget is spent; returns whether it has ended. */
  goOn(budget: Budget): boolean {
    return this.#batch.goOn(budget)
  }

  /** See `Executor.capture`. Called between two batches. */
  capture(): ExecutionImage {
    return imageOf(this.#machine, this.sessions.capture())
  }
}
