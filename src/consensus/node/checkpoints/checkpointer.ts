import type { Engine } from '../../engine/engine.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import type { ExecutionSnapshot } from '../../execution/snapshot.ts'
import type { Numbers } from '../../metrics/numbers.ts'
import type { Membership } from '../../protocol/membership.ts'
import type { CoreSnapshot } from '../../protocol/snapshot.ts'
import type { CheckpointReader, CheckpointStore, CheckpointWriter } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import type { Incarnations } from '../identity/incarnations.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import { type Barrier, Cuts, WantedCheckpoints } from './cuts.ts'
import type { EpochStart } from './epoch-start.ts'
import { restoreCheckpoint } from './restore.ts'
import type { CheckpointLimits } from './write-checkpoint.ts'
import { headerOf, type Piece, slicesOf } from './write-checkpoint.ts'

/** A checkpoint for which somebody waits is written so many times as fast. */
const HASTE = 4

/** As fast as the disk takes it, in bytes a ms. */
const FULL_SPEED = Number.MAX_SAFE_INTEGER

/** After a checkpoint that could not be written. */
const RETRY_MS = 10_000

/** Between two looks at what the peers need of the journal. */
const TRIM_MS = 1000

export interface CheckpointerOptions extends PartOptions {
  readonly makeEngine: (members: Membership) => Promise<Engine>
  readonly incarnations: Incarnations
  readonly epochStart: EpochStart | null
  readonly journal: Journal
  /** Counts what was given to the journal since the start. */
  readonly journalWriter: { readonly bytes: number }
  readonly store: CheckpointStore
  readonly limits: CheckpointLimits
  /** See {@link restoreCheckpoint}. */
  readonly hasState: boolean
  readonly barrier: Barrier
}

/** What this replica had done since its start when a checkpoint began. */
interface Point {
  /** Given to the journal. */
  readonly bytes: number
  readonly instances: number
}

interface Writing {
  readonly writer: CheckpointWriter
  /** It holds the effects of the journal's values up to this number. */
  readonly number: number
  readonly image: CoreSnapshot
  readonly execution: ExecutionSnapshot
  readonly slices: Iterator<Piece, undefined>
  readonly sinceMs: number
  /** Of the checkpoint before, which counts again if this one is given up. */
  readonly before: Point
  isAwaited: boolean
  /** What the pace has allowed until `pacedMs`, in bytes. */
  allowedBytes: number
  pacedMs: number
  /** The disk has not taken the last slice yet, or everything is written. */
  waits: boolean
  /** Ends the pause that the pace asks for; null if there is none. */
  goOn: (() => void) | null
}

/**
 * Takes checkpoints (protocol.md §10): the image of everything as of one point between two components, written in the
 * background, some of it in each turn. When it is whole and synced, the journal before that point goes, as far as no
 * peer may need it.
 */
export class Checkpointer implements TurnPart {
  readonly #options: CheckpointerOptions
  readonly #wanted = new WantedCheckpoints()
  readonly #cuts: Cuts
  #writing: Writing | null = null
  /** Of the last checkpoint. */
  #point: Point = { bytes: 0, instances: 0 }
  #lastBytes = 0
  /** The journal is not needed for a restart up to this value. */
  #number = 0
  /** The newest checkpoint has no state: until there is one, a restart needs the journal of the epoch before. */
  #lacksState = false
  #trimmedTo = 0
  #trimMs = 0
  /** The first value with a batch that some member has not executed. */
  #owedFrom = Number.POSITIVE_INFINITY
  #retryMs = 0
  /** A checkpoint may be due, or is being written: turns call it. */
  hasWork = true
  /** In this turn every record has been given to the journal. */
  #flushed = false
  #taken = 0
  #ended = false
  #failures = 0
  /** The last one is being removed: the store has one unfinished checkpoint at most. */
  #abandoning: Promise<void> | null = null

  constructor(options: CheckpointerOptions) {
    this.#options = options
    this.#cuts = new Cuts({ executor: options.executor, barrier: options.barrier, take: () => this.take() })
  }

  /** Restores everything from the last checkpoint, if there is one; returns its number in the journal, or 0. */
  async restore(): Promise<number> {
    const { number, bytes, withoutState } = await restoreCheckpoint(this.#options)
    this.#lastBytes = withoutState ? this.#bytesWithState() : bytes
    this.#lacksState = withoutState
    if (!withoutState) this.#number = number
    return number
  }

  /** The size of the last checkpoint that has a state: the next one will not be smaller by much. */
  #bytesWithState(): number {
    const { store, journal } = this.#options
    for (const number of [...store.whole].reverse()) {
      const reader = store.read(number)
      const { header, bytes } = reader
      reader.close()
      if (header.withoutState !== true) return bytes
    }
    return journal.bytes
  }

  /** @param bytes of the journal behind the last checkpoint, which was replayed */
  replayed(bytes: number): void {
    this.#point = { bytes: this.#options.journalWriter.bytes - bytes, instances: 0 }
  }

  get numbers(): Pick<Numbers, 'checkpoints' | 'checkpointFailures' | 'checkpointBytes'> {
    return { checkpoints: this.#taken, checkpointFailures: this.#failures, checkpointBytes: this.#lastBytes }
  }

  /**
   * Takes a checkpoint as of a point after this call, whether one is due or not. Resolves with it when it is whole:
   * close the reader. Rejects with an `EpaxosError`: `disk_full`, `storage`, or `closed`.
   */
  take(): Promise<CheckpointReader> {
    return this.#want(this.#wanted)
  }

  /** The same as of one moment of the whole cluster (cuts.ts). Also rejects with `not_ready`. */
  takeCut(): Promise<CheckpointReader> {
    return this.#want(this.#cuts)
  }

  #want(wanted: { want(): Promise<CheckpointReader> }): Promise<CheckpointReader> {
    if (this.#ended) return Promise.reject(new EpaxosError(ErrorCode.closed, 'no checkpoint is taken any more'))
    this.hasWork = true
    this.#options.arm()
    this.hasten()
    return wanted.want()
  }

  /** Somebody waits for the checkpoint that is being written. */
  hasten(): void {
    const writing = this.#writing
    if (writing === null || writing.isAwaited) return
    this.#allow(writing)
    writing.isAwaited = true
    // A large piece may have asked for a pause of minutes.
    if (writing.goOn !== null) this.#goOnInTime(writing)
  }

  /**
   * A peer waits for a checkpoint that there is not yet. Returns how much of it is written, in percent: about.
   *
   * @param isNewOfUse whether one that begins now would help it
   */
  neededByPeer(isNewOfUse: boolean): number {
    this.hasten()
    if (!this.busy && isNewOfUse) {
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
   * The last checkpoint is the first one of a state that came from a peer: from those before it the journal does not
   * lead there, so it must not seem to. It still holds batches that other members may need.
   */
  cutJournal(): void {
    this.#options.journal.cut(this.#number + 1)
  }

  /** Of the journal, all that it would not lack if every member had executed everything; as of the last second. */
  get owedBytes(): number {
    return this.#options.journal.bytesFrom(this.#owedFrom)
  }

  /** Whether the first checkpoint with a state of this epoch is being written. */
  get isWritingState(): boolean {
    return this.#lacksState && this.#writing !== null
  }

  /** Whether a checkpoint will be begun as soon as possible, or is being written. */
  get busy(): boolean {
    return this.#wanted.any || this.#writing !== null
  }

  /** In each turn, before the effects of the core are taken: whether a checkpoint begins at its end. */
  turn(nowMs: number): void {
    if (this.#mayBegin) this.#cuts.turn()
    this.#flushed = this.#isDue(nowMs)
    this.hasWork = this.#flushed || this.busy || this.#cuts.waits
    // Then the image and the journal meet in one point: a replay never repeats what the image holds.
    if (this.#flushed) this.#options.core.flushLazyRecords()
    else this.#options.executor.atPoint = false
  }

  turned(nowMs: number): void {
    const isPoint = this.#flushed && this.#options.executor.betweenComponents
    this.#flushed = false
    if (!isPoint) return
    this.#begin(nowMs)
    this.#options.executor.atPoint = false
  }

  poll(nowMs: number): void {
    if (nowMs >= this.#trimMs) this.#trim(nowMs)
    if (this.hasWork || !this.#mayBegin || !this.#isGrown(nowMs)) return
    this.hasWork = true
    this.#options.arm()
  }

  /** At the end of a turn, when everything has been sent: writes some more. */
  background(): void {
    const writing = this.#writing
    if (writing === null || writing.waits) return
    const slice = writing.slices.next().value
    if (slice?.[1].length === 0) return this.#options.arm()
    writing.waits = true
    if (slice === undefined) return this.#finish(writing)
    writing.writer.append(...slice).then(
      () => this.#goOnInTime(writing),
      (error) => this.#giveUp(writing, error as Error),
    )
  }

  #goOnInTime(writing: Writing): void {
    const { clock } = this.#options
    this.#allow(writing)
    const pauseMs = (writing.writer.bytes - 2 * this.#grownBytes - writing.allowedBytes) / this.#bytesPerMs(writing)
    const goOn = () => {
      // Another pause has taken the place of this one.
      if (writing.goOn !== goOn) return
      writing.goOn = null
      writing.waits = false
      this.#options.arm()
    }
    writing.goOn = goOn
    if (pauseMs < 1) goOn()
    else clock.after(pauseMs, goOn)
  }

  /** Adds what the pace has allowed up to now. */
  #allow(writing: Writing): void {
    const nowMs = this.#options.clock.now()
    writing.allowedBytes += (nowMs - writing.pacedMs) * this.#bytesPerMs(writing)
    writing.pacedMs = nowMs
  }

  /**
   * Without a state on the disk this replica can help nobody into its epoch. If too few are there without those who
   * wait, no client is answered before it is written.
   */
  #bytesPerMs({ isAwaited }: Writing): number {
    const { bytesPerMs } = this.#options.limits
    if (!isAwaited) return bytesPerMs
    return this.#lacksState ? FULL_SPEED : HASTE * bytesPerMs
  }

  /** What is unfinished is given up: the disk needs the space, or the replica ends. */
  stop(): void {
    this.#cuts.giveUp()
    this.#wanted.failed(ErrorCode.closed, 'it was given up')
    this.#abandon()
  }

  #abandon(): void {
    const writing = this.#writing
    this.#writing = null
    if (writing === null) return
    release(writing)
    this.#point = writing.before
    this.#retryMs = this.#options.clock.now() + RETRY_MS
    this.#abandoning = writing.writer.abandon().then(() => {
      this.#abandoning = null
    })
  }

  /** Takes none any more. Resolves when the store has no unfinished one. */
  async end(): Promise<void> {
    this.#ended = true
    this.stop()
    await this.#abandoning
  }

  get #mayBegin(): boolean {
    return !this.#ended && this.#writing === null && this.#abandoning === null && !this.#cuts.onTheWay
  }

  #isDue(nowMs: number): boolean {
    const { limits, hasSpace } = this.#options
    if (!this.#mayBegin || (!this.#wanted.any && !this.#isGrown(nowMs))) return false
    // For one that somebody waits for, a guess of its size is enough.
    const moreBytes = this.#wanted.any ? Math.min(this.#grownBytes, limits.leastBytes) : limits.leastBytes
    const fits = hasSpace(this.#lastBytes + moreBytes)
    if (!fits) this.#wanted.failed(ErrorCode.diskFull, 'the disk has no space for another one')
    return fits
  }

  /** Since the last checkpoint began. */
  get #grownBytes(): number {
    return this.#options.journalWriter.bytes - this.#point.bytes
  }

  /** Whether a restart would take long for what the journal has grown by, or there is no state on the disk. */
  #isGrown(nowMs: number): boolean {
    if (nowMs < this.#retryMs) return false
    if (this.#lacksState) return true
    const grownBytes = this.#grownBytes
    if (grownBytes >= this.#dueBytes) return true
    const { executor, limits } = this.#options
    if (this.#lastBytes > limits.leastBytes || grownBytes < this.#lastBytes / 2) return false
    return executor.counts.instances - this.#point.instances >= limits.leastInstances
  }

  get #dueBytes(): number {
    return Math.max(this.#options.limits.leastBytes, this.#lastBytes)
  }

  #begin(nowMs: number): void {
    const { core, executor, incarnations, identity, epochStart: start, journal, journalWriter } = this.#options
    const { store, limits, clock } = this.#options
    const { clusterVersion: level } = identity.members
    const image = core.snapshot()
    let writer: CheckpointWriter
    try {
      writer = store.begin(headerOf({ ...identity, level }, journal.last, image.head))
    } catch (error) {
      image.release()
      return this.#tellFailure(error as Error)
    }
    const execution = executor.capture()
    const contents = { level, start, members: incarnations.snapshot(), core: image, state: execution.sections }
    this.#writing = {
      ...{ writer, number: journal.last, image, execution, slices: slicesOf(contents, limits, clock) },
      ...{ sinceMs: nowMs, before: this.#point, isAwaited: this.#wanted.any, allowedBytes: 0, pacedMs: nowMs },
      ...{ waits: false, goOn: null },
    }
    this.#wanted.begun()
    this.#point = { bytes: journalWriter.bytes, instances: executor.counts.instances }
    this.#options.arm()
  }

  #finish(writing: Writing): void {
    // Numbers of the journal must not be used twice: what the image holds must be durable, too.
    this.#options.core.afterDurable(writing.number, () => {
      if (this.#writing !== writing) return
      writing.writer.finish().then(
        () => this.#finished(writing),
        (error) => this.#giveUp(writing, error as Error),
      )
    })
  }

  #finished(writing: Writing): void {
    const { clock, logger, store } = this.#options
    release(writing)
    const nowMs = clock.now()
    const { number, writer, sinceMs } = writing
    this.#taken++
    this.#number = number
    this.#lacksState = false
    this.#lastBytes = writer.bytes
    logger.info({ journal: number, bytes: writer.bytes, ms: Math.round(nowMs - sinceMs) }, 'checkpoint taken')
    this.#trim(nowMs)
    if (this.#writing !== writing) return
    this.#writing = null
    this.#wanted.finished(() => store.latest() as CheckpointReader)
  }

  #giveUp(writing: Writing, error: Error): void {
    if (this.#writing !== writing) return
    this.#abandon()
    this.#tellFailure(error)
  }

  #tellFailure({ message }: Error): void {
    this.#wanted.failed(ErrorCode.storage, message)
    this.#failures++
    this.#retryMs = this.#options.clock.now() + RETRY_MS
    this.#options.logger.error({ error: message }, 'the checkpoint could not be written: the one before it stays')
  }

  /** A member that is behind may need batches that are in this journal only, however long it stays away. */
  #trim(nowMs: number): void {
    const { core, journal, limits } = this.#options
    this.#trimMs = nowMs + TRIM_MS
    this.#owedFrom = core.oldestOwedValue
    const upTo = Math.min(this.#number, this.#owedFrom - 1)
    if (upTo > this.#trimmedTo) journal.trim(upTo + 1)
    this.#trimmedTo = upTo
    core.leftToCheckpoints = journal.bytes > limits.longFactor * this.#dueBytes ? this.#number : 0
  }
}

function release({ image, execution }: Writing): void {
  image.release()
  execution.release()
}
