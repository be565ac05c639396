import type { Metrics } from '../../metrics/metrics.ts'
import { NEARLY_FULL } from '../clients/write-limits.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'

/** The free space of a disk. Implementations: the real one in storage/space.ts, and the simulator's. */
export interface Space {
  /** Bytes that can still be written. Rejects with an `EpaxosError` with code `storage` if the directory is lost. */
  free(): Promise<number>
  /** Why the last write found no space, whatever is free; null or absent if it did. */
  readonly noSpace?: string | null
  /** With less than this many bytes free, updates are refused. */
  readonly nearlyFullBytes: number
  /** With less than this many bytes free, the replica stops taking part, until `nearlyFullBytes` are free again. */
  readonly fullBytes: number
}

export interface SpaceWatchOptions extends PartOptions {
  readonly space: Space
  /** How much this replica has written, in bytes: while that stands still, it looks less often. */
  readonly written: () => number
  /** What changes: whether updates are refused, and whether the replica takes part in nothing. */
  readonly changed: (nearlyFull: boolean, full: boolean) => void
}

/** Often enough that the reserved space cannot fill up in between: while it is short, more often. */
const CHECK_MS = 200
const LOW_SPACE_CHECK_MS = 25

/** While nothing is written: a lost directory is noticed within a second. */
const IDLE_CHECK_MS = 800

/**
 * Refuses updates, and then everything, while the disk has too little space, and takes part again when there is enough.
 * What is written to a deleted directory is lost: the replica stops, because nothing more may be reported as durable.
 */
export class SpaceWatch implements TurnPart {
  readonly #options: SpaceWatchOptions
  #freeBytes = 0
  #nearlyFull = false
  #full = false
  #isChecking = false
  /** What was written at the last look. */
  #writtenBytes = 0
  #everyMs = CHECK_MS
  /** Null before the first look, and at the end. */
  #stop: (() => void) | null = null

  constructor(options: SpaceWatchOptions) {
    this.#options = options
  }

  /** Looks for the first time, then again and again. Rejects if the directory is lost. */
  async start(): Promise<void> {
    await this.#check()
    this.#checkEvery(this.#pauseMs)
  }

  /** What is written after a quiet time is looked at soon. */
  poll(): void {
    if (this.#stop !== null && this.#everyMs === IDLE_CHECK_MS) this.#adjust()
  }

  get #pauseMs(): number {
    if (this.#nearlyFull) return LOW_SPACE_CHECK_MS
    return this.#options.written() === this.#writtenBytes ? IDLE_CHECK_MS : CHECK_MS
  }

  #adjust(): void {
    if (this.#everyMs !== this.#pauseMs) this.#checkEvery(this.#pauseMs)
  }

  #checkEvery(ms: number): void {
    this.#stop?.()
    this.#everyMs = ms
    this.#stop = this.#options.clock.every(ms, () => {
      // A disk that hangs must not occupy all threads of the pool.
      if (this.#isChecking) return
      this.#isChecking = true
      this.#check()
        .catch((error) => this.#options.failed(error as Error))
        .finally(() => {
          this.#isChecking = false
          if (this.#stop !== null) this.#adjust()
        })
    })
  }

  stop(): void {
    this.#stop?.()
    this.#stop = null
  }

  get metrics(): Pick<Metrics, 'freeBytes' | 'nearlyFull' | 'full'> {
    return { freeBytes: this.#freeBytes, nearlyFull: Number(this.#nearlyFull), full: Number(this.#full) }
  }

  /** Whether so many bytes could be written now, and the replica would still take part. */
  has(bytes: number): boolean {
    return this.#freeBytes - bytes >= this.#options.space.fullBytes
  }

  async #check(): Promise<void> {
    const { space, logger, written, changed } = this.#options
    this.#writtenBytes = written()
    const free = await space.free()
    this.#freeBytes = free
    const nearlyFull = free < space.nearlyFullBytes
    const full = nearlyFull && (this.#full || free < space.fullBytes)
    if (nearlyFull === this.#nearlyFull && full === this.#full) return
    if (nearlyFull && !this.#nearlyFull) logger.warn({ free }, NEARLY_FULL)
    if (full && !this.#full) {
      const { noSpace = null } = space
      logger.error(
        { free, ...(noSpace !== null && { noSpace }) },
        'disk full; suspending the replica until space is freed',
      )
    }
    if (!nearlyFull) logger.warn({ free }, 'disk space recovered')
    this.#nearlyFull = nearlyFull
    this.#full = full
    changed(nearlyFull, full)
  }
}
