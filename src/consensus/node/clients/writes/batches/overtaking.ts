/**
 * While large groups (requests) fill what a replica may have in flight, much smaller ones overtake the queue. They get
 * batches of their own, which admission control does not hold back. Groups that interfere keep their order.
 */

import { KeyCounts } from '../../../../../core/engine/key-counts.ts'
import type { Batch } from '../../../../../core/protocol/messages.ts'
import type { FullBatch } from './batching.ts'
import { type Part, splitBatch } from './splitting.ts'

/** A group is negligible if its size plus {@link GROUP_COST_BYTES} is below this fraction of the average size. */
const NEGLIGIBLE = 1 / 16
const GROUP_COST_BYTES = 256

/** Overtaking batches take at most this fraction of the limit on instances in flight, so they starve no others. */
const WINDOW_SHARE = 1 / 2

/** A batch of this replica that waits or is in flight. */
interface OwnBatch {
  readonly batch: Batch
  readonly entries: readonly unknown[]
  readonly overtakes?: true
}

/** Whether a group of this size is negligible beside `groups` others that have `totalBytes` together. */
export function isNegligible(bytes: number, groups: number, totalBytes: number): boolean {
  return (bytes + GROUP_COST_BYTES) * groups < NEGLIGIBLE * totalBytes
}

/** Decides which groups may overtake, from the end of one pass of the replica's main loop to the next. */
export class Overtaking {
  #groups = 0
  #bytes = 0
  #batchesLeft: number

  /** @param batches all batches of this replica that wait or are in flight */
  constructor(batches: Iterable<OwnBatch>, window: number) {
    this.#batchesLeft = Math.floor(WINDOW_SHARE * window)
    for (const { batch, entries, overtakes } of batches) {
      this.#groups += Math.max(entries.length, 1)
      this.#bytes += batch.commands.length
      if (overtakes) this.#batchesLeft--
    }
  }

  /** Whether a new group of this size may overtake. Each admitted group lowers the average, so their total is small. */
  admit(bytes: number): boolean {
    if (this.#batchesLeft <= 0 || !isNegligible(bytes, this.#groups, this.#bytes)) return false
    this.#groups++
    return true
  }

  /**
   * Splits a batch of admitted groups into a `free` part that overtakes, and a `blocked` part that must not, because it
   * interferes with a waiting batch.
   */
  split(small: FullBatch, waiting: Iterable<OwnBatch>): Part[] {
    this.#batchesLeft--
    const [own, earlier] = [new KeyCounts(), new KeyCounts()]
    own.count(small.batch.footprint, 1)
    for (const { batch, overtakes } of waiting) {
      if (!overtakes && own.interferes(batch.footprint)) earlier.count(batch.footprint, 1)
    }
    return splitBatch(small, { blocked: [earlier], steered: [] })
  }
}
