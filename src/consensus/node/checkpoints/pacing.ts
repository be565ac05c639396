import type { ExecutionSnapshot } from '../../execution/snapshot.ts'
import type { CheckpointWriter } from '../../storage/checkpoints.ts'
import type { PartOptions } from '../base/turn-part.ts'
import { TURN_MS } from './slices.ts'
import type { CheckpointLimits } from './write-checkpoint.ts'

/** The speedup for a checkpoint that a caller or a peer is waiting for. */
const AWAITED_SPEEDUP = 4

/** An unthrottled write rate, in bytes per ms. */
const FULL_SPEED = Number.MAX_SAFE_INTEGER

/**
 * A checkpoint in progress retains the data that commands overwrite or delete. It may retain a fixed amount, plus this
 * fraction of what it has written.
 */
const RETAINED_PER_WRITTEN = 1 / 8
/** From this {@link CheckpointPacing.pressure} on, the checkpoint is written at full speed. */
const UNTHROTTLED_FROM = 1 / 8

/** After a long command, the next slice is larger: one normal slice per `TURN_MS` of the command, up to this many. */
const MAX_MERGED_SLICES = 64

/** A timer cannot be cancelled, and keeps the process alive after the replica is closed. Long pauses chain timers. */
const MAX_TIMER_MS = 500

interface PacingOptions extends Pick<PartOptions, 'clock'> {
  readonly arm: () => void
  readonly limits: CheckpointLimits
  readonly writer: Pick<CheckpointWriter, 'bytes'>
  readonly execution: Pick<ExecutionSnapshot, 'stopped' | 'waitingBytes'>
  /** Returns the growth of the journal since the checkpoint started, in bytes. */
  readonly grownBytes: () => number
  /** Whether the checkpoint, once it is awaited, must not be throttled at all. */
  readonly isUrgent: () => boolean
  /** False once the checkpoint is complete or aborted. */
  readonly isInProgress: () => boolean
}

/** Decides when the next slice of one checkpoint is written, and how large it is. */
export class CheckpointPacing {
  /** The limits of the next slice. */
  readonly slice = { sliceBytes: 0, sliceMs: 0 }
  /** Whether no slice may start: the previous one is being written, the throttle pauses, or no slices remain. */
  waits = false
  readonly #options: PacingOptions
  /**
   * The memory that the machine's snapshot took at its start. It is left out of {@link pressure}, because high pressure
   * delays commands, and that would not free this memory.
   */
  readonly #initialBytes: number
  #isAwaited: boolean
  /** The bytes that the throttle has allowed up to `#pacedMs`. */
  #allowedBytes = 0
  #pacedMs: number
  /** The longest uninterrupted execution since the last slice, in ms. */
  #blockedMs = 0
  /** Ends the current throttling pause; null if there is none. */
  #resume: (() => void) | null = null

  constructor(options: PacingOptions, isAwaited: boolean, nowMs: number) {
    this.#options = options
    this.#initialBytes = options.execution.waitingBytes
    this.#isAwaited = isAwaited
    this.#pacedMs = nowMs
  }

  /** The overwritten and deleted data that the checkpoint retains, as a fraction of what it may retain. */
  get pressure(): number {
    const { execution, limits, writer } = this.#options
    if (execution.stopped) return 0
    const maxBytes = limits.retainedBytes + RETAINED_PER_WRITTEN * writer.bytes
    return (execution.waitingBytes - this.#initialBytes) / maxBytes
  }

  /** Called with the time that each slice of execution took. */
  executed(ms: number): void {
    if (ms > this.#blockedMs) this.#blockedMs = ms
  }

  /** Speeds up the checkpoint, because it is being waited for. */
  hasten(): void {
    if (this.#isAwaited) return
    this.#allow()
    this.#isAwaited = true
    // Recompute the current pause at the higher rate: after a large slice, it may be minutes long.
    if (this.#resume !== null) this.resumeAfterThrottle()
  }

  /** Returns whether a slice is due now, and if so sets the limits in {@link slice}. */
  beginSlice(): boolean {
    if (this.pressure > UNTHROTTLED_FROM) this.#resume?.()
    if (this.waits) return false
    const { sliceBytes, sliceMs } = this.#options.limits
    const slices = Math.min(Math.max(1, Math.floor(this.#blockedMs / TURN_MS)), MAX_MERGED_SLICES)
    this.#blockedMs = 0
    this.slice.sliceBytes = slices * sliceBytes
    this.slice.sliceMs = slices * sliceMs
    return true
  }

  /** Called when a slice has been written. Clears {@link waits} and schedules a turn once the throttle allows it. */
  resumeAfterThrottle(): void {
    const { clock, arm, writer, grownBytes, isInProgress } = this.#options
    this.#allow()
    const pauseMs = (writer.bytes - 2 * grownBytes() - this.#allowedBytes) / this.#bytesPerMs
    const resume = () => {
      // A newer pause has replaced this one.
      if (this.#resume !== resume) return
      this.#resume = null
      this.waits = false
      arm()
    }
    this.#resume = resume
    const wait = (ms: number) => {
      if (ms <= MAX_TIMER_MS) clock.after(ms, resume)
      else clock.after(MAX_TIMER_MS, () => isInProgress() && wait(ms - MAX_TIMER_MS))
    }
    if (pauseMs < 1 || this.pressure > UNTHROTTLED_FROM) resume()
    else wait(pauseMs)
  }

  /** Adds the bytes that the throttle has allowed since the last call. */
  #allow(): void {
    const nowMs = this.#options.clock.now()
    this.#allowedBytes += (nowMs - this.#pacedMs) * this.#bytesPerMs
    this.#pacedMs = nowMs
  }

  get #bytesPerMs(): number {
    const { limits, isUrgent } = this.#options
    if (!this.#isAwaited) return limits.bytesPerMs
    return isUrgent() ? FULL_SPEED : AWAITED_SPEEDUP * limits.bytesPerMs
  }
}
