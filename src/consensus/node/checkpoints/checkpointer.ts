import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { CoreSnapshot } from '../../../core/protocol/snapshot.ts'
import type { MachineGate } from '../../execution/machine-gate.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import type { ExecutionSnapshot } from '../../execution/snapshot.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { CheckpointReader, CheckpointStore, CheckpointWriter } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import { guarded } from '../base/guard.ts'
import type { TurnPart } from '../base/turn-part.ts'
import type { Incarnations } from '../identity/incarnations.ts'
import type { JournalShareParts } from '../limits/journal-share.ts'
import { JournalShare } from '../limits/journal-share.ts'
import type { BackupBarrierParts } from './backup-barrier.ts'
import { BackupBarrier, CheckpointRequests } from './backup-barrier.ts'
import type { EpochStart } from './epoch-start.ts'
import { JournalTrimmer } from './journal-trimmer.ts'
import { CheckpointPacing } from './pacing.ts'
import type { RestoreOptions } from './restore.ts'
import { restoreCheckpoint } from './restore.ts'
import type { CheckpointLimits } from './write-checkpoint.ts'
import { CHECKPOINT_LIMITS, headerOf, type Piece, slicesOf } from './write-checkpoint.ts'

/**
 * A checkpoint is also due after this much execution time, which a restart would have to repeat. For a large state the
 * time is longer: 1 ms per {@link BYTES_PER_EXECUTION_MS} of the journal growth that makes a checkpoint due.
 */
const MIN_EXECUTION_MS = 10_000
const BYTES_PER_EXECUTION_MS = 8 << 10

/** With incremental snapshots, a checkpoint is also due after `#lastBytes / BYTES_PER_INSTANCE` instances. */
const BYTES_PER_INSTANCE = 1 << 10

/**
 * Large values are cheap to replay for their size, so a journal of them may grow to `growth` times the state before a
 * checkpoint is due. The values count as large if the journal has grown by `bytesPerCommand` for each command, and by
 * `bytesPerMs` for each ms of execution, because one command can carry many small values.
 */
const LARGE_VALUES = { growth: 3, bytesPerCommand: 32 << 10, bytesPerMs: 128 << 10 }

const RETRY_MS = 10_000

/** The interval between warnings that a checkpoint does not fit on the disk. It does not delay the checkpoint. */
const NO_SPACE_REPORT_MS = 60_000

interface CheckpointerParts extends JournalShareParts, BackupBarrierParts {
  readonly options: JournalShareParts['options'] &
    Pick<RestoreOptions, 'makeEngine' | 'openInitialState'> & {
      readonly machine: MachineGate
      readonly epochStart: EpochStart | null
      readonly checkpointLimits?: CheckpointLimits
      /** Set if the machine and these sessions already have the state of the newest checkpoint. */
      readonly sessions: SessionRegistry | null
    }
  readonly incarnations: Incarnations
  /** Counts the bytes appended to the journal since the start. */
  readonly journal: { readonly bytes: number }
}

/** The counters of this replica at the time a checkpoint started. */
interface Point {
  readonly bytes: number
  readonly instances: number
  readonly commands: number
  readonly executionMs: number
}

interface CheckpointInProgress {
  readonly writer: CheckpointWriter
  /** The checkpoint covers the journal up to the value (the entry) with this number. */
  readonly number: number
  readonly snapshot: CoreSnapshot
  readonly execution: ExecutionSnapshot
  readonly slices: Iterator<Piece, undefined>
  readonly sinceMs: number
  /** The counters of the previous checkpoint, which apply again if the checkpoint in progress is aborted. */
  readonly before: Point
  readonly liveBytes: number
  readonly pacing: CheckpointPacing
}

/**
 * Takes checkpoints (protocol.md §10): a snapshot of the whole replica between two strongly connected components,
 * written in the background, one slice per turn of the event loop ({@link CheckpointPacing}). Once the checkpoint is
 * complete and synced, the journal before that point may be trimmed ({@link JournalTrimmer}).
 */
export class Checkpointer implements TurnPart {
  readonly share: JournalShare
  readonly #member: CheckpointerParts
  readonly #store: CheckpointStore
  readonly #journal: Journal
  readonly #limits: CheckpointLimits
  readonly #wanted = new CheckpointRequests()
  readonly #backupBarrier: BackupBarrier
  readonly #trimmer: JournalTrimmer
  #writing: CheckpointInProgress | null = null
  #point: Point = { bytes: 0, instances: 0, commands: 0, executionMs: 0 }
  /** A random factor on the thresholds for the next checkpoint, so that members take theirs at different times. */
  #dueShare: number
  /** The time spent on execution since the start, including the replay of the journal. */
  #executionMs = 0
  /** The size of the last checkpoint, and the logical size of the state in it. */
  #lastBytes = 0
  #lastLiveBytes = 0
  /** A restart does not need the journal up to this value. */
  #number = 0
  /** The newest checkpoint omits the machine's state. Until one has it, a restart needs the last epoch's journal. */
  #lacksState = false
  #retryMs = 0
  /**
   * The end of the rest after the last checkpoint, which lasts as long as that checkpoint took. During the rest,
   * {@link BYTES_PER_INSTANCE} makes no checkpoint due.
   */
  #restedMs = 0
  #noSpaceReportMs = 0
  /** A checkpoint may be due or is in progress, so each turn of the event loop must call this object. */
  hasWork = true
  #isRepairing = false
  /** A checkpoint is due, and all records have been flushed to the journal in this turn, so that it can start. */
  #flushed = false
  #taken = 0
  #ended = false
  #failures = 0
  /** An aborted checkpoint is being removed. The store allows only one unfinished checkpoint. */
  #abandoning: Promise<void> | null = null

  constructor(member: CheckpointerParts, store: CheckpointStore, journal: Journal) {
    this.#member = member
    this.#store = store
    this.#journal = journal
    this.#limits = member.options.checkpointLimits ?? CHECKPOINT_LIMITS
    this.share = new JournalShare(member, journal)
    this.#trimmer = new JournalTrimmer({ core: member.core, journal, share: this.share, limits: this.#limits })
    this.#dueShare = this.#drawShare()
    this.#backupBarrier = new BackupBarrier(member, () => this.take())
  }

  /** Restores everything from the last checkpoint, if there is one; returns the last journal entry it covers, or 0. */
  async restore(): Promise<number> {
    const { options, core, executor, incarnations } = this.#member
    const { number, bytes, withoutState } = await restoreCheckpoint({
      ...options,
      core,
      executor,
      incarnations,
      store: this.#store,
      journal: this.#journal,
      hasState: options.sessions !== null,
    })
    this.#lastBytes = withoutState ? this.#bytesWithState() : bytes
    this.#lastLiveBytes = this.#liveBytes
    this.#lacksState = withoutState
    if (!withoutState) this.#number = number
    return number
  }

  /** The size of the last checkpoint that includes the machine's state, as an estimate for the next checkpoint. */
  #bytesWithState(): number {
    try {
      for (const number of [...this.#store.complete].reverse()) {
        const reader = this.#store.read(number)
        const { header, bytes } = reader
        reader.close()
        if (header.withoutState !== true) return bytes
      }
    } catch (error) {
      // After a change of epoch, the state is still in memory, so a deleted checkpoint is no error: it is rewritten.
      if (this.#member.options.sessions === null || (error as EpaxosError).code !== ErrorCode.corrupt) throw error
    }
    return this.#journal.bytes
  }

  /** @param bytes the size of the replayed journal after the last checkpoint */
  replayed(bytes: number): void {
    this.#point = { bytes: this.#member.journal.bytes - bytes, instances: 0, commands: 0, executionMs: 0 }
    // If a peer's checkpoint was installed, the process may have crashed before `cutJournal`, so each start repeats
    // that call. The journal makes it durable before the record of this start, which precedes any link to a peer.
    if (this.#member.options.sessions === null) void this.cutJournal()
  }

  /** Called with the time that each slice of execution took, by the clock: a machine need not estimate its own work. */
  executed(ms: number): void {
    this.#executionMs += ms
    this.#writing?.pacing.executed(ms)
  }

  get metrics(): Pick<Metrics, 'checkpoints' | 'checkpointFailures' | 'checkpointBytes' | 'journalFull'> {
    const counts = { checkpoints: this.#taken, checkpointFailures: this.#failures }
    const { isJournalFull, isNeededPeerFull } = this.#member.limits
    return { ...counts, checkpointBytes: this.#lastBytes, journalFull: Number(isJournalFull || isNeededPeerFull) }
  }

  /**
   * Takes a checkpoint at a point after this call, whether or not one is due. Resolves when it is complete; the caller
   * must close the reader. Rejects with an `EpaxosError`: `disk_full`, `storage`, or `closed`.
   */
  take(): Promise<CheckpointReader> {
    return this.#want(this.#wanted)
  }

  /**
   * Like {@link take}, but the checkpoint has every write that any replica has acknowledged before the call. Also
   * rejects with `not_ready`.
   */
  takeForBackup(): Promise<CheckpointReader> {
    return this.#want(this.#backupBarrier)
  }

  /** Like {@link take}, but unthrottled. It replaces a lost file, without which the replica could not restart. */
  async repair(): Promise<void> {
    this.#isRepairing = true
    try {
      const reader = await this.take()
      reader.close()
    } finally {
      this.#isRepairing = false
    }
  }

  #want(wanted: { want(): Promise<CheckpointReader> }): Promise<CheckpointReader> {
    if (this.#ended) return Promise.reject(new EpaxosError(ErrorCode.closed, 'checkpointing has stopped'))
    this.hasWork = true
    this.#member.arm()
    this.hasten()
    return wanted.want()
  }

  /** Speeds up the checkpoint in progress, because it is being waited for. */
  hasten(): void {
    this.#writing?.pacing.hasten()
  }

  /**
   * A peer is waiting for a checkpoint that does not exist yet. Returns the approximate progress in percent.
   *
   * @param wouldNewHelp whether a checkpoint that starts now would help the peer
   */
  neededByPeer(wouldNewHelp: boolean): number {
    this.hasten()
    if (!this.busy && wouldNewHelp) {
      this.take().then(
        (reader) => reader.close(),
        // The peer asks again.
        () => {},
      )
    }
    const bytes = this.#writing?.writer.bytes ?? 0
    return Math.min(99, Math.floor((100 * bytes) / Math.max(1, this.#lastBytes)))
  }

  /**
   * Called after the first checkpoint of a state installed from a peer. Replaying the journal on top of earlier
   * checkpoints would not reach that state, so the journal is cut: replays no longer see the values before this
   * checkpoint. The journal still holds batches that other members may need. Resolves when the cut is durable.
   */
  cutJournal(): Promise<void> {
    return this.#journal.cut(this.#number + 1)
  }

  /** The journal bytes retained only because a member has not executed them; updated every second. */
  get owedBytes(): number {
    return this.#journal.bytesFrom(this.#trimmer.owedFrom)
  }

  /** Whether {@link owedBytes} is so much of the journal's share of the disk that a new epoch should discard it. */
  get needsRollover(): boolean {
    return (
      this.#member.options.backlogLimitBytes !== 0 && this.owedBytes > this.share.smallestBytes(this.#lastBytes) / 2
    )
  }

  /** Whether this epoch's first checkpoint that includes the machine's state is being written. */
  get isWritingState(): boolean {
    return this.#lacksState && this.#writing !== null
  }

  /** Whether a checkpoint is being written that {@link repair} waits for. */
  get isWritingRepair(): boolean {
    return this.#isRepairing && this.#writing !== null
  }

  /** Whether a checkpoint is requested or in progress. */
  get busy(): boolean {
    return this.#wanted.any || this.#writing !== null
  }

  /** Decides whether a checkpoint starts at the end of this turn. It must run before the turn writes to the journal. */
  turn(nowMs: number): void {
    if (this.#mayBegin) this.#backupBarrier.turn()
    this.#flushed = this.#isDue(nowMs)
    this.hasWork = this.#flushed || this.busy || this.#backupBarrier.waits
    // The core holds back records that are not urgent. They must enter the journal before the snapshot is taken, or a
    // restart would replay them on top of a snapshot that already includes them.
    if (this.#flushed) this.#member.core.flushLazyRecords()
    else this.#member.executor.atPoint = false
  }

  turned(nowMs: number): void {
    const isPoint = this.#flushed && this.#member.executor.betweenComponents
    // Stop execution after the current component. Otherwise, under a series of long commands, no turn might end between
    // two components, where the checkpoint has to start.
    if (this.#flushed) this.#member.executor.atPoint = true
    this.#flushed = false
    // A closed executor means that the epoch has ended. Its final state belongs in the next epoch's first checkpoint.
    if (!isPoint || this.#member.executor.closed) return
    this.#begin(nowMs)
    this.#member.executor.atPoint = false
  }

  poll(nowMs: number): void {
    if (nowMs >= this.#trimmer.nextMs) this.#trim(nowMs)
    if (this.share.poll(nowMs, this.#lastBytes, this.#trimmer.owedFrom)) this.hasten()
    if (this.hasWork || !this.#mayBegin || !this.#isGrown(nowMs)) return
    this.hasWork = true
    this.#member.arm()
  }

  /** Writes the next slice. Called at the end of a turn, after everything has been sent. */
  background(): void {
    const writing = this.#writing
    if (writing === null) return
    if (writing.pacing.beginSlice()) this.#writeSlice(writing)
    this.#member.executor.waitsForCheckpoint = this.#writing === writing && writing.pacing.pressure > 1
  }

  #writeSlice(writing: CheckpointInProgress): void {
    let slice: Piece | undefined
    try {
      slice = writing.slices.next().value
    } catch (error) {
      if (!isSnapshotFailure(error)) throw error
      return this.#giveUp(writing, error)
    }
    if (slice?.[1].length === 0) return this.#member.arm()
    writing.pacing.waits = true
    if (slice === undefined) return this.#finish(writing)
    writing.writer.append(...slice).then(
      () => writing.pacing.resumeAfterThrottle(),
      (error) => this.#giveUp(writing, error as Error),
    )
  }

  /** Aborts the checkpoint in progress, as when the disk is full, or the state differs from that of a majority. */
  stop(code: ErrorCode = ErrorCode.closed): void {
    this.#backupBarrier.giveUp()
    this.#wanted.failed(code, 'the checkpoint was aborted')
    this.#abandon()
  }

  #abandon(): void {
    const writing = this.#writing
    this.#writing = null
    if (writing === null) return
    release(writing)
    if (this.#member.executor.waitsForCheckpoint) this.#member.arm()
    this.#member.executor.waitsForCheckpoint = false
    this.#point = writing.before
    this.#retryMs = this.#member.options.clock.now() + RETRY_MS
    this.#abandoning = writing.writer.abandon().then(() => {
      this.#abandoning = null
    })
  }

  /** Stops taking checkpoints for good. Resolves when the store has no unfinished checkpoint. */
  async end(): Promise<void> {
    this.#ended = true
    this.stop()
    await this.#abandoning
  }

  get #mayBegin(): boolean {
    if (this.#member.options.machine.isReleased) return false
    if (this.#member.core.isOutvoted) return false
    // After a peer's checkpoint is installed, the next local checkpoint needs a higher journal number than the last, or
    // {@link cutJournal} could not tell the two apart. The wait ends at the latest when the replica commits a write to
    // check its readiness.
    if (this.#member.core.durably.isBlocked && this.#journal.last === this.#number) return false
    return !this.#ended && this.#writing === null && this.#abandoning === null && !this.#backupBarrier.inFlight
  }

  #isDue(nowMs: number): boolean {
    const { logger } = this.#member.options
    if (!this.#mayBegin || (!this.#wanted.any && !this.#isGrown(nowMs))) return false
    // The size is estimated as that of the last checkpoint plus a margin, which may be smaller for a requested one.
    const moreBytes = this.#wanted.any ? Math.min(this.#grownBytes, this.#limits.minBytes) : this.#limits.minBytes
    // The estimate shrinks with the state, so that deleting data is a way out of a lack of space.
    const keptShare = this.#liveBytes < this.#lastLiveBytes ? this.#liveBytes / this.#lastLiveBytes : 1
    const bytes = Math.round(keptShare * this.#lastBytes + moreBytes)
    if (this.#member.hasSpace(bytes)) return true
    this.#wanted.failed(ErrorCode.diskFull, 'not enough disk space')
    if (nowMs >= this.#noSpaceReportMs) {
      this.#noSpaceReportMs = nowMs + NO_SPACE_REPORT_MS
      this.#failures++
      logger.warn({ bytes }, 'not enough disk space for a checkpoint; the journal cannot be trimmed')
    }
    return false
  }

  get #liveBytes(): number {
    return this.#member.options.machine.sizes?.liveBytes ?? 0
  }

  /** The growth of the journal since the last checkpoint started. */
  get #grownBytes(): number {
    return this.#member.journal.bytes - this.#point.bytes
  }

  /** Whether the journal has grown enough to make a restart slow, or there is no state on disk. */
  #isGrown(nowMs: number): boolean {
    // The state was found to differ from the majority's. A checkpoint would keep it, whereas a replay by the right
    // release can still correct it.
    if (nowMs < this.#retryMs || this.#member.core.sums.areVoid) return false
    if (this.#lacksState) return true
    if (this.#member.core.openBatches?.delaysCheckpoints === true) return false
    const grownBytes = this.#grownBytes / this.#dueShare
    if (grownBytes >= this.#dueBytes(1) && (!this.#hasLargeValues || grownBytes >= this.#dueBytes(LARGE_VALUES.growth)))
      return true
    if (this.#executionMs - this.#point.executionMs >= this.#dueExecutionMs) return true
    const { executor } = this.#member
    const { machine } = this.#member.options
    const instances = (executor.counts.instances - this.#point.instances) / this.#dueShare
    if (instances < this.#limits.minInstances) return false
    if (this.#lastBytes <= this.#limits.minBytes && grownBytes >= this.#lastBytes / 2) return true
    // Only a machine with incremental snapshots can afford frequent checkpoints: any other pauses for the whole
    // snapshot.
    return (
      machine.incremental !== undefined && nowMs >= this.#restedMs && instances >= this.#lastBytes / BYTES_PER_INSTANCE
    )
  }

  get #hasLargeValues(): boolean {
    const commands = this.#member.executor.counts.commands - this.#point.commands
    const ms = this.#executionMs - this.#point.executionMs
    return this.#grownBytes >= Math.max(commands * LARGE_VALUES.bytesPerCommand, ms * LARGE_VALUES.bytesPerMs)
  }

  /** The growth of the journal at which a checkpoint is due, if it may grow by this multiple of the state. */
  #dueBytes(growth: number): number {
    return Math.min(
      Math.max(this.#limits.minBytes, growth * this.#lastBytes),
      this.share.smallestBytes(this.#lastBytes) / 2,
    )
  }

  get #dueExecutionMs(): number {
    return Math.max(MIN_EXECUTION_MS, this.#dueBytes(1) / BYTES_PER_EXECUTION_MS)
  }

  #begin(nowMs: number): void {
    const { core, executor, incarnations } = this.#member
    const { identity, epochStart: start } = this.#member.options
    const { clock } = this.#member.options
    const { clusterVersion } = identity.members
    const snapshot = core.snapshot()
    let execution: ExecutionSnapshot | undefined
    let writer: CheckpointWriter
    try {
      execution = executor.capture()
      writer = this.#store.begin(headerOf({ ...identity, clusterVersion }, this.#journal.last, snapshot.head))
    } catch (error) {
      snapshot.release()
      if (execution === undefined && !isSnapshotFailure(error)) throw error
      execution?.release()
      return this.#reportFailure(error as Error)
    }
    const contents = {
      clusterVersion,
      start,
      members: incarnations.snapshot(),
      core: snapshot,
      state: execution.sections,
    }
    const pacing: CheckpointPacing = new CheckpointPacing(
      {
        clock,
        arm: () => this.#member.arm(),
        limits: this.#limits,
        writer,
        execution,
        grownBytes: () => this.#grownBytes,
        // Without state on disk, this replica cannot bring any peer into its epoch. If the quorum depends on the
        // waiting peers, no client is served until the checkpoint is written.
        isUrgent: () => this.#lacksState || this.#isRepairing,
        isInProgress: () => this.#writing?.pacing === pacing,
      },
      this.#wanted.any,
      nowMs,
    )
    this.#writing = {
      writer,
      number: this.#journal.last,
      snapshot,
      execution,
      slices: slicesOf(contents, pacing.slice, clock),
      sinceMs: nowMs,
      before: this.#point,
      liveBytes: this.#liveBytes,
      pacing,
    }
    this.#wanted.begun()
    this.#dueShare = this.#drawShare()
    const { instances, commands } = executor.counts
    this.#point = { bytes: this.#member.journal.bytes, instances, commands, executionMs: this.#executionMs }
    this.#member.arm()
  }

  #finish(writing: CheckpointInProgress): void {
    // The journal entries that the snapshot covers must be durable first, or a restart could reuse their numbers.
    this.#member.core.afterDurable(writing.number, () => {
      if (this.#writing !== writing) return
      writing.writer.finish().then(
        guarded(
          (error) => this.#member.fail(error),
          () => this.#finished(writing),
        ),
        (error) => this.#giveUp(writing, error as Error),
      )
    })
  }

  #finished(writing: CheckpointInProgress): void {
    const { clock, logger } = this.#member.options
    release(writing)
    const nowMs = clock.now()
    const { number, writer, sinceMs } = writing
    this.#taken++
    this.#restedMs = 2 * nowMs - sinceMs
    this.#number = number
    this.#lacksState = false
    this.#lastBytes = writer.bytes
    this.#lastLiveBytes = writing.liveBytes
    logger.info({ journal: number, bytes: writer.bytes, ms: Math.round(nowMs - sinceMs) }, 'checkpoint taken')
    this.#trim(nowMs)
    if (this.#writing !== writing) return
    this.#writing = null
    this.#wanted.finished(() => this.#store.latest() as CheckpointReader)
  }

  #giveUp(writing: CheckpointInProgress, error: Error): void {
    if (this.#writing !== writing) return
    this.#abandon()
    this.#reportFailure(error)
  }

  #reportFailure({ message }: Error): void {
    this.#wanted.failed(ErrorCode.storage, message)
    this.#failures++
    this.#retryMs = this.#member.options.clock.now() + RETRY_MS
    this.#member.options.logger.error({ error: message }, 'failed to write checkpoint; keeping the previous one')
  }

  #trim(nowMs: number): void {
    this.#trimmer.trim(nowMs, this.#number, this.#executionMs, this.#dueBytes(1), this.#dueExecutionMs)
  }

  #drawShare(): number {
    const { jitter } = this.#limits
    return jitter === undefined ? 1 : 1 - jitter * this.#member.options.random()
  }
}

/** Whether the machine has failed to produce its snapshot, which leaves the replica intact. */
function isSnapshotFailure(error: unknown): error is EpaxosError {
  return error instanceof EpaxosError && error.code === ErrorCode.storage
}

function release({ snapshot, execution }: CheckpointInProgress): void {
  snapshot.release()
  execution.release()
}
