import type { CoreHandle } from '../../../core/protocol/handle.ts'
import type { Journal } from '../../storage/journal.ts'
import type { JournalShare } from '../limits/journal-share.ts'
import type { CheckpointLimits } from './write-checkpoint.ts'

/** The interval between checks of how much of the journal the peers still need. */
const TRIM_MS = 1000

interface TrimmerOptions {
  readonly core: CoreHandle
  readonly journal: Journal
  readonly share: Pick<JournalShare, 'findBehindInTime' | 'neededByLearner'>
  readonly limits: Pick<CheckpointLimits, 'longFactor'>
}

/**
 * Trims the journal up to the last checkpoint, except for what a peer may still need. A lagging member may need batches
 * that exist only in this journal, however long it stays down.
 */
export class JournalTrimmer {
  /** When the next {@link trim} is due, in ms. */
  nextMs = 0
  /** The number of the first journal value (entry) with a batch that some member has not executed. */
  owedFrom: number = Number.POSITIVE_INFINITY
  readonly #options: TrimmerOptions
  #trimmedTo = 0
  /** The total execution time at the last trim at which no member needed a batch from before the checkpoint. */
  #unowedExecutionMs = 0

  constructor(options: TrimmerOptions) {
    this.#options = options
  }

  /**
   * Trims the journal. Once it is too long, or too slow to execute, it also tells the core to offer lagging members a
   * checkpoint instead of the old batches.
   *
   * @param number a restart does not need the journal up to this value
   * @param executionMs the time spent on execution since the start
   * @param dueBytes the growth of the journal at which a checkpoint is due
   * @param dueExecutionMs the execution time after which a checkpoint is due
   */
  trim(nowMs: number, number: number, executionMs: number, dueBytes: number, dueExecutionMs: number): void {
    const { core, journal, share, limits } = this.#options
    this.nextMs = nowMs + TRIM_MS
    this.owedFrom = core.oldestOwedValue
    // A snapshot in progress may read batches from the journal, even if they have executed everywhere since it began.
    const neededFrom = core.openSnapshots > 0 ? this.#trimmedTo + 1 : share.neededByLearner
    const upTo = Math.min(number, this.owedFrom - 1, neededFrom - 1)
    if (upTo > this.#trimmedTo) journal.trim(upTo + 1)
    this.#trimmedTo = upTo
    share.findBehindInTime(nowMs)
    if (this.owedFrom > number) this.#unowedExecutionMs = executionMs
    const isSlow = executionMs - this.#unowedExecutionMs > limits.longFactor * dueExecutionMs
    core.leaveToCheckpoints(isSlow || journal.bytes > limits.longFactor * dueBytes ? number : 0)
  }
}
