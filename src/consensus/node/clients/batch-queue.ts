import type { Batch } from '../../protocol/messages.ts'
import type { Entry } from './entry.ts'

export interface QueuedBatch {
  /** The sequence number of the batch. A batch that is proposed again keeps it. */
  readonly order: number
  readonly batch: Batch
  readonly entries: Entry[]
  /** True for the commands of clients, false for the internal commands of replicas. */
  readonly ofClients: boolean
  /** The batch waits for writes of other replicas, and batches with the same keys wait for it. */
  readonly isBlocked: boolean
  /** The execution cost of the batch, as `Budget` counts it. */
  readonly work: number
  /**
   * The time in ms of the first turn that could have proposed the batch; null before that turn. So a long turn of this
   * replica does not count as queueing time.
   */
  sinceMs: number | null
  /** When the batch was last proposed, in ms; null if never. */
  proposedMs: number | null
}

/** The closed batches that wait to be proposed: first those that were proposed before, then the others in order. */
export class BatchQueue {
  /** The totals of the queued batches. */
  bytes = 0
  work = 0
  readonly #batches: QueuedBatch[] = []

  get batches(): readonly QueuedBatch[] {
    return this.#batches
  }

  /** Adds a batch, by default at the end. */
  add(queued: QueuedBatch, at = this.#batches.length): void {
    if (at === this.#batches.length) this.#batches.push(queued)
    else this.#batches.splice(at, 0, queued)
    this.bytes += queued.batch.commands.length
    this.work += queued.work
  }

  /** Adds a batch that became a no-op, before all newer ones. */
  addAgain(queued: QueuedBatch): void {
    const younger = this.#batches.findIndex(({ order }) => order > queued.order)
    this.add(queued, younger < 0 ? this.#batches.length : younger)
  }

  /** Removes and returns a batch, by default the first one. */
  take(at = 0): QueuedBatch {
    const [queued] = this.#batches.splice(at, 1) as [QueuedBatch]
    this.bytes -= queued.batch.commands.length
    this.work -= queued.work
    return queued
  }

  /** The oldest batch of clients that was never proposed. */
  get oldest(): QueuedBatch | undefined {
    return this.#batches.find(({ proposedMs, work }) => proposedMs === null && work > 0)
  }

  /** Starts the queueing time of the batches that were added since the last call. */
  stamp(nowMs: number): void {
    for (const queued of this.#batches) queued.sinceMs ??= nowMs
  }

  /**
   * Removes and returns a batch that has been queued for longer than `timeoutMs`; null if there is none. A batch that
   * was proposed before stays: a copy of its requests may have been applied, and protocol.md §4 requires that it is
   * proposed again.
   */
  takeOverdue(nowMs: number, timeoutMs: number): QueuedBatch | null {
    for (let at = 0; at < this.#batches.length; at++) {
      const { proposedMs, sinceMs } = this.#batches[at] as QueuedBatch
      if (proposedMs === null && nowMs - (sinceMs ?? nowMs) > timeoutMs) return this.take(at)
    }
    return null
  }
}
