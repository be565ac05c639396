import type { Clock } from '../consensus/base/clock.ts'
import { type WantedAge, withMargin } from '../consensus/base/staleness.ts'
import { encodeToken } from '../consensus/codec/token.ts'
import type { Budget } from '../consensus/execution/batch-execution.ts'
import { LearnerExecutor } from '../consensus/execution/executor.ts'
import type { MachineGate } from '../consensus/execution/machine-gate.ts'
import type { SessionLimits } from '../consensus/execution/sweep.ts'
import type { PartOptions } from '../consensus/node/base/turn-part.ts'
import { inSlices } from '../consensus/node/checkpoints/slices.ts'
import { Watches } from '../consensus/node/clients/watches/watches.ts'
import {
  ENTRY_HEADER_BYTES,
  type Entry,
  EntryKind,
  type EpochInfo,
  epochOf,
  type Piece,
  type Position,
  readEntry,
} from '../consensus/node/followers/messages.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import type { Vector } from '../core/engine/engine.ts'
import { type ClusterVersion, clusterVersionText, supports } from '../core/protocol/cluster-version.ts'
import { ExecutedSet } from '../core/protocol/executed.ts'

export interface StateOptions extends Pick<PartOptions, 'memoryBudget' | 'random'> {
  readonly clusterId: () => string
  /** Schedules a turn. */
  readonly arm: () => void
  readonly machine: MachineGate
  /** Its monotonic time includes suspensions. */
  readonly clock: Clock
  readonly wanted: WantedAge
  /** The highest cluster version that this binary and its state machine support. */
  readonly known: ClusterVersion
  /** See `ExecutorOptions.sessionLimits`. */
  readonly sessionLimits?: SessionLimits
}

/** The chunks of a checkpoint by section, and the piece that ended it. */
export interface ReceivedCheckpoint extends Extract<Piece, { type: 'checkpoint' }> {
  readonly sections: ReadonlyMap<string, Uint8Array[]>
}

/**
 * The state of a follower, from one load to the next: a checkpoint, and the entries that were applied to it.
 *
 * The entries may come from several members, which order independent instances differently. Each prefix of a member's
 * order is closed under "interferes and executed earlier", and so is a union of such prefixes. Skipping the instances
 * that have executed here is therefore all that a move needs, even to a member that is behind.
 */
export class FollowerState {
  info!: EpochInfo
  executed!: ExecutedSet
  watches!: Watches
  /** The instance that is partly applied, and `Checksums.stateSum` before it. */
  unfinished: { readonly row: number; readonly slot: number; readonly sumBefore: number } | null = null
  /** The state has every write that was acknowledged before this local time, in ms; null until that is known. */
  freshMs: number | null = null
  readonly #options: StateOptions
  #executor: LearnerExecutor

  /**
   * Restores a checkpoint into the machine, and frees each chunk once it is read. Any rejection is fatal.
   * @param throwIfAborted see `inSlices`
   */
  static async load(
    { info, executed, sections }: ReceivedCheckpoint,
    options: StateOptions,
    throwIfAborted: () => void,
  ): Promise<FollowerState> {
    const state = new FollowerState(options, info)
    const { steps, finish } = state.#executor.beginRestore(function* (section) {
      const chunks = sections.get(section)?.reverse() ?? []
      while (chunks.length > 0) yield chunks.pop() as Uint8Array
    })
    await inSlices(steps, options.clock, throwIfAborted)
    finish()
    const beyond = executed.prefix.map((): number[] => [])
    for (const { row, first, count } of executed.runs) for (let i = 0; i < count; i++) beyond[row]?.push(first + i)
    state.executed.restore(executed.prefix, beyond)
    state.watches.starts()
    return state
  }

  private constructor(options: StateOptions, info: EpochInfo) {
    this.#options = options
    this.#executor = new LearnerExecutor({ ...options, replicas: info.rows })
    this.#begin(info)
  }

  #begin(info: EpochInfo): void {
    const { machine, known, clusterId, arm } = this.#options
    const { epoch, rows, clusterVersion } = info
    if (!supports(known, clusterVersion)) {
      const versions = `${clusterVersionText(clusterVersion)}, and this follower only ${clusterVersionText(known)}`
      throw new EpaxosError(ErrorCode.outdated, `the cluster uses ${versions}: start it with a newer release`)
    }
    this.info = info
    this.executed = new ExecutedSet(rows)
    machine.versioning?.useVersion(clusterVersion)
    machine.keyspace?.bookkeeping?.follow(epoch, this.executed)
    this.watches = new Watches({
      options: this.#options,
      core: this,
      executor: this,
      freshness: this,
      epoch,
      get clusterId() {
        return clusterId()
      },
      arm,
    })
  }

  /** The state, the sessions and the watches continue. */
  #enter(info: EpochInfo): void {
    const [previous, { sessions }] = [this.watches, this.#executor]
    this.#executor.endBatch()
    this.#begin(info)
    this.#executor = new LearnerExecutor({ ...this.#options, replicas: info.rows, sessions })
    const requests = previous.handOver()
    previous.abandon(ErrorCode.closed, 'the epoch has ended')
    this.watches.continueFrom(previous)
    this.watches.starts()
    this.watches.takeOver(requests)
  }

  /**
   * Applies entries from offset `start` on, until the budget is spent. Returns the offset at which to continue. Any
   * exception is fatal; it has the code `contradiction` if an instance has another effect here than on the member.
   */
  apply(entries: Uint8Array, start: number, budget: Budget): number {
    let at = start
    while (at < entries.length && !budget.spent) {
      const entry = readEntry(entries, at)
      if (entry.kind === EntryKind.epoch) {
        const info = epochOf(entry)
        // A stream may start with the entry of the epoch in which the follower is.
        if (info.epoch > this.info.epoch) this.#enter(info)
      } else if (!this.executed.has(entry.row, entry.slot) && !this.#execute(entry, budget)) break
      at += ENTRY_HEADER_BYTES + entry.bytes.length
    }
    this.#executor.endBatch()
    return at
  }

  /** Returns whether the instance has ended. */
  #execute({ kind, row, slot, change, bytes }: Entry, budget: Budget): boolean {
    const { epoch } = this.info
    if (this.unfinished === null) {
      this.unfinished = { row, slot, sumBefore: this.#stateSum }
      if (kind === EntryKind.batch) this.#executor.begin(row, bytes, epoch, slot)
    }
    if (!this.#executor.resume(budget)) return false
    if (((this.#stateSum - this.unfinished.sumBefore) | 0) !== change) {
      const what = `instance ${row}.${slot} of epoch ${epoch} has changed the state differently than on its source`
      throw new EpaxosError(ErrorCode.contradiction, `this follower has diverged: ${what}`)
    }
    this.unfinished = null
    this.executed.add(row, slot)
    this.watches.executed(row, slot)
    return true
  }

  get #stateSum(): number {
    return this.#options.machine.checksums?.stateSum() ?? 0
  }

  /** See `Progress.ageMs`. */
  get ageMs(): number | null {
    return this.freshMs === null ? null : withMargin(this.#options.clock.now() - this.freshMs)
  }

  /** See `Freshness.want`. The source learns of the bound with the next credits. */
  want(maxAgeMs: number): void {
    this.#options.wanted.add(maxAgeMs, this.#options.clock.now())
  }

  /** See `Freshness.hurry`. A follower can only ask its source for a bound. */
  hurry(): void {
    this.want(0)
  }

  get position(): Position {
    return { epoch: this.info.epoch, executed: this.executed.runs }
  }

  /** Whether every instance up to these slots of an epoch has executed. */
  hasReached(epoch: number, slots: Vector): boolean {
    if (epoch !== this.info.epoch) return epoch < this.info.epoch
    return slots.every((slot, row) => slot <= this.executed.prefix(row))
  }

  /** See `Progress.token`. */
  get token(): string {
    const { row, slot = 0 } = this.unfinished ?? {}
    const frontier = this.executed.frontier.map((last, at) => (at === row ? Math.max(last, slot) : last))
    return encodeToken({ clusterId: this.#options.clusterId(), epoch: this.info.epoch }, frontier)
  }

  /** See `Status.stateHash`. */
  get stateHash(): string {
    return this.unfinished === null ? this.#executor.stateHash() : ''
  }
}
