import { contains } from '../../../core/protocol/executed.ts'
import type { Account } from '../../flow/memory-budget.ts'
import { ENTRY_HEADER_BYTES, type Entry, type Position, writeEntry } from './messages.ts'

/**
 * The usual size of a segment of the log; a larger entry has its own. A follower's stream starts at the beginning of a
 * segment, so a follower (a read replica) that switches to this member may receive up to this many bytes twice.
 */
const SEGMENT_BYTES = 256 << 10

export interface Segment {
  /** What had executed before its first entry. */
  readonly before: Position
  readonly bytes: Uint8Array
  length: number
  next: Segment | null
  isEvicted: boolean
}

/**
 * The instances that have executed on this member, in its order, as one stream of entries that all followers share.
 * Beyond its size limit the oldest are evicted, even if a follower still needs them.
 */
export class FollowerLog {
  /** The segment that is being filled; null while no log is kept. */
  last: Segment | null = null
  readonly #segments: Segment[] = []
  readonly #account: Account
  readonly #maxBytes: number
  readonly #position: () => Position

  /**
   * @param account counts the segments
   * @param position returns what has executed, without the instance that is being appended
   */
  constructor(account: Account, maxBytes: number, position: () => Position) {
    this.#account = account
    this.#maxBytes = maxBytes
    this.#position = position
  }

  get bytes(): number {
    return this.#account.bytes
  }

  /** Starts a segment, and the log if there is none. Each epoch needs a new one. */
  addSegment(minBytes = 0): Segment {
    const bytes = new Uint8Array(Math.max(minBytes, SEGMENT_BYTES))
    const segment = { before: this.#position(), bytes, length: 0, next: null, isEvicted: false }
    if (this.last !== null) this.last.next = segment
    this.last = segment
    this.#segments.push(segment)
    this.#account.take(bytes.length)
    while (this.bytes > this.#maxBytes && this.#segments.length > 2) this.#evictOldest()
    return segment
  }

  append(entry: Entry): void {
    const size = ENTRY_HEADER_BYTES + entry.bytes.length
    const { last } = this
    const segment = last !== null && last.length + size <= last.bytes.length ? last : this.addSegment(size)
    writeEntry(segment.bytes, segment.length, entry)
    segment.length += size
  }

  /** Returns the latest segment at which a follower at this position can start without a gap, if there is one. */
  find({ epoch, executed }: Position): Segment | undefined {
    return this.#segments.findLast(({ before }) => before.epoch === epoch && contains(executed, before.executed))
  }

  clear(): void {
    while (this.#segments.length > 0) this.#evictOldest()
    this.last = null
  }

  #evictOldest(): void {
    const segment = this.#segments.shift() as Segment
    segment.isEvicted = true
    // A stream that still refers to the segment must not retain the later ones.
    segment.next = null
    this.#account.release(segment.bytes.length)
  }
}
