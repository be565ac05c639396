import { LARGE_BATCH_BYTES } from '../../../../../core/protocol/messages.ts'
import type { Admission } from '../../../../flow/admission.ts'
import type { QueuedBatch } from './batch-queue.ts'

/** Across regions, a request of this size gets a batch of its own, so that no small write shares its transfer. */
export const OWN_BATCH_BYTES = 4 * LARGE_BATCH_BYTES

/**
 * Tracks the batches of large groups (requests) that are in flight across regions, and wait for no other replica's
 * writes. On a slow or lossy link they take many seconds, although no replica is busy. So they are limited separately,
 * and do not use up the limits that small writes need.
 */
export class LargeWrites {
  /** The estimated execution cost of the batches in flight. */
  work = 0
  readonly #admission: Admission
  readonly #limits: { readonly window: number; readonly requestTimeoutMs: number }
  /** The batches in flight, oldest first. */
  readonly #running = new Set<QueuedBatch>()
  #lastFlightMs = 0

  constructor(admission: Admission, limits: { readonly window: number; readonly requestTimeoutMs: number }) {
    this.#admission = admission
    this.#limits = limits
  }

  proposed(queued: QueuedBatch): void {
    if (queued.route !== 'free' || queued.batch.commands.length <= LARGE_BATCH_BYTES * queued.entries.length) return
    this.#running.add(queued)
    this.work += queued.work
  }

  ended(queued: QueuedBatch, nowMs: number): void {
    if (!this.#running.delete(queued)) return
    this.work -= queued.work
    this.#lastFlightMs = nowMs - (queued.proposedMs as number)
  }

  /** Whether a new group of this size would time out behind these batches, or wait long at the head of the queue. */
  refuses(bytes: number, nowMs: number): boolean {
    if (bytes <= LARGE_BATCH_BYTES) return false
    const [oldest] = this.#running
    if (oldest === undefined) return false
    const ageMs = nowMs - (oldest.proposedMs as number)
    if (ageMs > this.#limits.requestTimeoutMs) return true
    const isSlow = Math.max(ageMs, this.#lastFlightMs) > this.#admission.maxWaitMs
    return isSlow && (!this.#admission.isOpen() || this.#running.size >= this.#limits.window)
  }
}
