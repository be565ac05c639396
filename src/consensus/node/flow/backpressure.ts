import type { CoreStatus } from '../../../core/protocol/handle.ts'

const MAX_DELAY_MS = 500

/** Detects that a member's journal or execution does not keep up. A commit that is late on its link does not count. */
export class Backpressure {
  /** The last journal value at `journalMs`, which is awaited; and the batches that the disk had no room for. */
  #number = 0
  #journalMs = 0
  #deferred = 0
  /** When nothing was left to execute, and until when the journal counts as behind, in ms. */
  #executedMs = 0
  #untilMs = 0

  /** Returns whether the member is behind. Call it at short intervals while instances are open. */
  check(
    core: Pick<CoreStatus, 'durableNumber' | 'nextNumber' | 'counts'>,
    isExecuting: boolean,
    nowMs: number,
  ): boolean {
    if (core.durableNumber >= this.#number) [this.#number, this.#journalMs] = [core.nextNumber - 1, nowMs]
    if (nowMs - this.#journalMs > MAX_DELAY_MS || core.counts.deferred > this.#deferred)
      this.#untilMs = nowMs + 2 * MAX_DELAY_MS
    this.#deferred = core.counts.deferred
    if (!isExecuting) this.#executedMs = nowMs
    return nowMs < this.#untilMs || nowMs - this.#executedMs > MAX_DELAY_MS
  }
}
