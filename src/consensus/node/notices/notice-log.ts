import type { NoticePosition } from '../../../core/protocol/messages.ts'

/** The memory that a retained notice takes in addition to its bytes. */
const OVERHEAD_BYTES = 256

/** Ages are sent as 32-bit integers. */
const MAX_AGE_MS = 2 ** 32 - 1

interface Retained {
  readonly bytes: Uint8Array
  /** When it was broadcast, on this replica's clock. Time in transit is not known, so the true time is earlier. */
  readonly atMs: number
}

/** The notices (broadcasts outside the log) that this replica has of one process of one member, numbered from 1. */
export class NoticeLog {
  /** Identifies the process: a later process of the member has a higher number. */
  start: number
  /** If the process has shut down after the notice {@link last}, the `start` of its direct successor; otherwise 0. */
  nextStart = 0
  /** The notices up to this number have arrived, or were skipped. */
  last = 0
  /** The notices after this number are retained. */
  dropped = 0
  /** The memory of the retained notices. */
  bytes = 0
  /** The member that is asked to relay these notices, and since when; null while they arrive directly. */
  relay: { readonly id: number; readonly sinceMs: number } | null = null
  /** A notice that a peer has reported and that has not arrived, and when it was reported; null if there is none. */
  missing: { readonly number: number; readonly sinceMs: number } | null = null
  /** When a notice last arrived, or a peer last reported that it retains the next one. */
  availableMs = 0
  readonly #retained = new Map<number, Retained>()
  /** When the notice with the number {@link dropped} was broadcast. */
  #droppedAtMs = 0

  constructor(start: number) {
    this.start = start
  }

  /** When the oldest retained notice was broadcast; infinite if none is retained. */
  get oldestMs(): number {
    return this.#retained.get(this.dropped + 1)?.atMs ?? Number.POSITIVE_INFINITY
  }

  at(number: number, nowMs: number): { readonly bytes: Uint8Array; readonly ageMs: number } {
    const { bytes, atMs } = this.#retained.get(number) as Retained
    return { bytes, ageMs: ageOf(atMs, nowMs) }
  }

  append(bytes: Uint8Array, atMs: number): void {
    this.#retained.set(++this.last, { bytes, atMs })
    this.bytes += bytes.length + OVERHEAD_BYTES
    if (this.missing !== null && this.last >= this.missing.number) this.missing = null
  }

  dropOldest(): void {
    const { bytes, atMs } = this.#retained.get(++this.dropped) as Retained
    this.#retained.delete(this.dropped)
    this.bytes -= bytes.length + OVERHEAD_BYTES
    this.#droppedAtMs = atMs
  }

  /** Continues after the notice with this number, which was broadcast no later than `atMs`. */
  skipTo(number: number, atMs: number): void {
    this.#retained.clear()
    this.bytes = 0
    this.last = number
    this.dropped = number
    this.#droppedAtMs = atMs
    this.missing = null
  }

  /** Whether a peer that has reported this position, or none, has something to learn from this log. */
  isAheadOf(position: NoticePosition | undefined): boolean {
    if (position?.start !== this.start) return this.start > (position?.start ?? 0)
    return this.last > position.last || this.nextStart > position.nextStart
  }

  position(origin: number, nowMs: number): NoticePosition {
    const { start, nextStart, last, dropped } = this
    const source = this.relay?.id ?? origin
    return { origin, start, nextStart, last, dropped, droppedAgeMs: ageOf(this.#droppedAtMs, nowMs), source }
  }
}

function ageOf(atMs: number, nowMs: number): number {
  return Math.min(Math.max(Math.floor(nowMs - atMs), 0), MAX_AGE_MS)
}
