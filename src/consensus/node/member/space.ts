import type { Metrics } from '../../metrics/metrics.ts'
import type { MemberParts, PartOptions, TurnPart } from '../base/turn-part.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'
import type { FileWatch } from '../checkpoints/file-watch.ts'
import type { WriteLimits } from '../limits/write-limits.ts'
import { NEARLY_FULL } from '../limits/write-limits.ts'
import type { JournalWriter } from './journal-writer.ts'
import type { MemberState } from './member-state.ts'

/** The free space of a disk. The disk may be real or simulated. */
export interface Space {
  /** The size of the volume as of the last {@link free}; absent if it is unlimited. */
  readonly totalBytes?: number
  /** Bytes that can still be written. Rejects with an `EpaxosError` with code `storage` if the directory is lost. */
  free(): Promise<number>
  /** Why the last write failed for lack of space, regardless of the free bytes; null or absent if it did not. */
  readonly noSpace?: string | null
  /** With fewer free bytes, writes are refused. */
  readonly nearlyFullBytes: number
  /** With fewer free bytes, the replica is suspended until `nearlyFullBytes` are free again. */
  readonly fullBytes: number
}

export interface SpaceWatchParts extends MemberParts {
  readonly options: PartOptions & { readonly fileWatch: Pick<FileWatch, 'check'> | null }
  readonly state: Pick<MemberState, 'isSuspended'>
  /** Space is checked less often while little is written. */
  readonly journal: Pick<JournalWriter, 'bytes'>
  readonly limits: Pick<WriteLimits, 'onlyReads'>
  readonly checkpointer: Pick<Checkpointer, 'stop'> | null
}

/**
 * The intervals of the checks under load, and while the disk is nearly full. They are so short that the last
 * `Space.fullBytes` of the disk cannot be used up between two checks.
 */
const CHECK_MS = 200
const LOW_SPACE_CHECK_MS = 25

/** The interval while less than `SLOW_PART` of `Space.fullBytes` was written since the last check. */
const SLOW_CHECK_MS = 1000
const SLOW_PART = 1 / 256

/** The interval while nothing is written. The first write shortens it again. */
const IDLE_CHECK_MS = 2000

/**
 * Monitors disk space. As it runs out, first refuses writes and then suspends the replica; resumes when space is freed.
 * If the directory is deleted, the replica stops, because further writes must not be reported as durable.
 */
export class SpaceWatch implements TurnPart {
  readonly #member: SpaceWatchParts
  readonly #space: Space
  #freeBytes = 0
  #nearlyFull = false
  #full = false
  #isChecking = false
  /** The bytes written at the time of the last check. */
  #writtenBytes = 0
  #checkedMs = 0
  #everyMs = CHECK_MS
  /** Null before the first check and after {@link stop}. */
  #stop: (() => void) | null = null

  constructor(member: SpaceWatchParts, space: Space) {
    this.#member = member
    this.#space = space
  }

  /** Runs the first check and starts the timer. Rejects if the directory is lost. */
  async start(): Promise<void> {
    await this.#check()
    this.#checkEvery(this.#pauseMs)
  }

  /** Shortens the interval as soon as enough has been written since the last check. */
  poll(nowMs: number): void {
    if (this.#stop === null || this.#everyMs <= this.#pauseMs) return
    this.#adjust()
    // `#adjust` has restarted the timer, which delays its next check. So check now if the shorter interval has passed.
    if (nowMs >= this.#checkedMs + this.#everyMs) this.#beginCheck()
  }

  get #pauseMs(): number {
    if (this.#nearlyFull) return LOW_SPACE_CHECK_MS
    const { journal } = this.#member
    const bytes = journal.bytes - this.#writtenBytes
    if (bytes === 0) return IDLE_CHECK_MS
    return bytes < SLOW_PART * this.#space.fullBytes ? SLOW_CHECK_MS : CHECK_MS
  }

  #adjust(): void {
    if (this.#everyMs !== this.#pauseMs) this.#checkEvery(this.#pauseMs)
  }

  #checkEvery(ms: number): void {
    this.#stop?.()
    this.#everyMs = ms
    this.#stop = this.#member.options.clock.every(ms, () => this.#beginCheck())
  }

  #beginCheck(): void {
    // A disk that hangs must not occupy all threads of the pool.
    if (this.#isChecking) return
    this.#isChecking = true
    this.#check()
      .catch((error) => this.#member.fail(error as Error))
      .finally(() => {
        this.#isChecking = false
        if (this.#stop !== null) this.#adjust()
      })
  }

  stop(): void {
    this.#stop?.()
    this.#stop = null
  }

  get metrics(): Pick<Metrics, 'freeBytes' | 'nearlyFull' | 'full'> {
    return { freeBytes: this.#freeBytes, nearlyFull: Number(this.#nearlyFull), full: Number(this.#full) }
  }

  /** Whether this many bytes could be written now without suspending the replica. */
  has(bytes: number): boolean {
    return this.#freeBytes - bytes >= this.#space.fullBytes
  }

  async #check(): Promise<void> {
    const { state, journal, limits, checkpointer } = this.#member
    const { clock, logger, fileWatch } = this.#member.options
    // The check for deleted files of the data directory shares this timer, and runs in the background.
    fileWatch?.check()
    this.#writtenBytes = journal.bytes
    this.#checkedMs = clock.now()
    const free = await this.#space.free()
    this.#freeBytes = free
    const nearlyFull = free < this.#space.nearlyFullBytes
    const full = nearlyFull && (this.#full || free < this.#space.fullBytes)
    if (nearlyFull === this.#nearlyFull && full === this.#full) return
    if (nearlyFull && !this.#nearlyFull) logger.warn({ free }, NEARLY_FULL)
    if (full && !this.#full) {
      const { noSpace = null } = this.#space
      logger.error(
        { free, ...(noSpace !== null && { noSpace }) },
        'disk full; suspending the replica until space is freed',
      )
    }
    if (!nearlyFull) logger.warn({ free }, 'disk space recovered')
    this.#nearlyFull = nearlyFull
    this.#full = full
    limits.onlyReads = nearlyFull
    if (full) checkpointer?.stop()
    state.isSuspended = full
    if (!full) this.#member.arm()
  }
}
