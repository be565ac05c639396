import { asError, EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Clock } from '../../base/clock.ts'
import { MACHINE_SECTIONS } from '../../execution/machine-snapshot.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import { executedBy } from '../checkpoints/checkpoint-sender.ts'
import type { Segment } from './follower-log.ts'
import type { EpochInfo, Piece } from './messages.ts'

/**
 * After a checkpoint for followers (read replicas), a member rests before it takes another: for this many times as long
 * as the checkpoint took, and for at least {@link MIN_REST_MS}.
 */
const REST_FACTOR = 9
const MIN_REST_MS = 10_000

/** The sections of a checkpoint that a follower gets. The others are specific to a member. */
const SECTIONS = [...MACHINE_SECTIONS, 'sessions']

/** A checkpoint that all loading followers share, while the member's log for followers has all that executed since. */
export class SharedCheckpoint {
  /** The checkpoint contains all that had executed before this segment. */
  readonly segment: Segment
  /** The earliest time for another checkpoint, in ms. */
  restedMs = Number.POSITIVE_INFINITY
  /** When a follower last needed it, in ms. */
  usedMs: number
  readonly #info: EpochInfo
  #reader: CheckpointReader | null = null
  #failure: EpaxosError | null = null

  /** @param taking a checkpoint of the epoch `info`, requested while `segment` was the last one */
  constructor(taking: Promise<CheckpointReader>, segment: Segment, info: EpochInfo, clock: Pick<Clock, 'now'>) {
    const sinceMs = clock.now()
    this.segment = segment
    this.usedMs = sinceMs
    this.#info = info
    const onTaken = (reader: CheckpointReader) => {
      if (this.#failure === null) this.#reader = reader
      else reader.close()
    }
    void taking
      .then(onTaken, (error) => this.close(asError(error).message))
      .then(() => {
        this.restedMs = clock.now() + Math.max(REST_FACTOR * (clock.now() - sinceMs), MIN_REST_MS)
      })
  }

  get isUsable(): boolean {
    return this.#failure === null && !this.segment.isEvicted
  }

  /** Yields null while the checkpoint is being written. A step throws an `EpaxosError` once it is closed or corrupt. */
  *pieces(): Generator<Piece | null, void> {
    while (this.#reader === null && this.#failure === null) yield null
    try {
      for (const section of SECTIONS) {
        for (const bytes of this.#open.chunks(section)) yield { type: 'chunk', section, bytes }
      }
      yield { type: 'checkpoint', info: this.#info, executed: executedBy(this.#open.header) }
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.close(error.message)
      throw this.#failure
    }
  }

  get #open(): CheckpointReader {
    if (this.#reader === null) throw this.#failure
    return this.#reader
  }

  /** Frees its disk space. Idempotent. */
  close(why = 'it is no longer kept'): void {
    this.#failure ??= new EpaxosError(ErrorCode.notReady, `failed to send a checkpoint: ${why}`)
    this.#reader?.close()
    this.#reader = null
  }
}
