import { EpaxosError, ErrorCode } from '../base/errors.ts'
import type { Instance } from './instance.ts'
import { type Batch, batchBytes } from './messages.ts'

/**
 * Bounds the memory of the batches that are recorded and have not executed (protocol.md §10). A replica that catches up
 * or executes slowly keeps voting, so they can be any number. Beyond half of the limit, a batch is spilled once its
 * record is durable: it leaves memory, and is read from the journal whenever it is needed.
 */
export class OpenBatches {
  /** The size of the batches that are in memory, and of those that are only in the journal. */
  bytes = 0
  spilledBytes = 0
  readonly #limitBytes: () => number
  readonly #ownRow: number
  /** The instances of other rows whose batches are not durable yet, in journal order, and their size by row. */
  readonly #writing: Instance[] = []
  readonly #writingBytes: number[]

  constructor(limitBytes: () => number, ownRow: number, rows: number) {
    this.#writingBytes = new Array(rows).fill(0)
    this.#limitBytes = limitBytes
    this.#ownRow = ownRow
  }

  /**
   * Whether the disk is so far behind that no more batches of the row are accepted. Each row gets as much as its
   * proposer may have in flight, so a replica that the proposer waits for accepts them all.
   */
  isFull(row: number): boolean {
    const bytes = this.#writingBytes[row] ?? 0
    return bytes > 0 && bytes > this.#limitBytes() / (this.#writingBytes.length - 1)
  }

  /**
   * Whether a checkpoint should wait for execution. It would contain the spilled batches, and a restart from it would
   * load all of them at once.
   */
  get delaysCheckpoints(): boolean {
    return this.spilledBytes > this.#limitBytes() / 2
  }

  /** Notes that the batch of the instance is in a record that is not durable yet. */
  recorded(instance: Instance): void {
    // The proposer holds this replica's own batches anyway, and its window bounds them.
    if (!this.#count(instance) || instance.row === this.#ownRow) return
    this.#writing.push(instance)
    this.#countWriting(instance, 1)
  }

  /** Notes that the batch of the instance was found in the journal, or in a checkpoint, which cannot be re-read. */
  replayed(instance: Instance): void {
    if (instance.batchNumber > 0 && this.#count(instance)) this.#spillIfDue(instance)
  }

  /** Notes that the journal is durable up to this value. */
  durable(number: number): void {
    const writing = this.#writing
    while (writing.length > 0 && (writing[0] as Instance).batchNumber <= number) {
      const instance = writing.shift() as Instance
      this.#countWriting(instance, -1)
      if (!instance.kept) this.#spillIfDue(instance)
    }
  }

  /** Notes that the instance has executed, here or in an installed checkpoint. */
  executed(instance: Instance): void {
    if (isSpilled(instance)) this.spilledBytes -= instance.recordedBytes
    else this.bytes -= instance.recordedBytes
    instance.kept = true
  }

  #count(instance: Instance): boolean {
    if (instance.recordedBytes > 0) return false
    instance.recordedBytes = batchBytes(instance.batch as Batch)
    this.bytes += instance.recordedBytes
    return true
  }

  #countWriting({ row, recordedBytes }: Instance, sign: 1 | -1): void {
    this.#writingBytes[row] = (this.#writingBytes[row] as number) + sign * recordedBytes
  }

  #spillIfDue(instance: Instance): void {
    if (this.bytes <= this.#limitBytes() / 2) return
    instance.batch = null
    this.bytes -= instance.recordedBytes
    this.spilledBytes += instance.recordedBytes
  }
}

/** Whether the instance has not executed, and its batch is only in the journal. */
export function isSpilled({ batch, recordedBytes }: Instance): boolean {
  return batch === null && recordedBytes > 0
}

/** Reads the batch of a spilled instance. */
export function readSpilled(instance: Instance, readBatch: (number: number, index: number) => Batch | null): Batch {
  const batch = readBatch(instance.batchNumber, instance.batchIndex)
  if (batch !== null) return batch
  throw new EpaxosError(
    ErrorCode.storage,
    `the journal has lost the batch of instance ${instance}: restart the replica`,
  )
}
