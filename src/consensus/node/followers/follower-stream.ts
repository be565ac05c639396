import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Account } from '../../flow/memory-budget.ts'
import { type Respond, refusalBy } from '../base/requests.ts'
import type { Segment } from './follower-log.ts'
import { encodePiece, MAX_CREDITS, type Piece } from './messages.ts'

/** Nothing is sent to a follower whose connection has this many bytes buffered. */
const MAX_UNREAD_BYTES = 1 << 20

/** One call of {@link FollowerStream.send} stops once it has sent this many bytes. */
const SEND_BYTES = 512 << 10

export const EVICTED = new EpaxosError(ErrorCode.notFound, 'the log of this member lacks what the follower needs')

/** The state of the member when it sends. */
export interface SourceState {
  /** The member has every write that was acknowledged before this time of its clock; null if that is unknown. */
  readonly freshMs: number | null
  /** The agreed time, which is the median of the members' clocks; null if it is unknown. */
  readonly timeMs: number | null
}

/**
 * What one follower (a read replica) is sent: the member's log of executed instances from a segment on, and beside it a
 * checkpoint if the follower has no state. Each request of the follower is a credit: its response is one piece of the
 * stream.
 */
export class FollowerStream {
  /** The pieces of the checkpoint that are left; null if there are none. */
  checkpoint: Iterator<Piece | null, void> | null
  /** Whether the follower's reads have a staleness bound, so that it must learn of each newer `freshMs` at once. */
  hasBound = false
  readonly #account: Account
  #segment: Segment
  #at = 0
  readonly #credits: Respond[] = []
  /**
   * The requests that arrived after the last known `freshMs`: when each was sent, on the follower's clock, and when it
   * arrived, on the member's.
   */
  readonly #unconfirmed: { readonly sentMs: number; readonly arrivedMs: number }[] = []

  constructor(account: Account, segment: Segment, checkpoint: Iterator<Piece | null, void> | null) {
    this.#account = account
    this.#segment = segment
    this.checkpoint = checkpoint
  }

  /** Keeps a request until there is a piece for it. Throws an `EpaxosError` with code `busy` if too many wait. */
  addCredit(respond: Respond, sentMs: number, arrivedMs: number): void {
    if (this.#credits.length >= MAX_CREDITS) throw new EpaxosError(ErrorCode.busy, 'too many requests of a follower')
    this.#credits.push(respond)
    const unconfirmed = this.#unconfirmed
    if (unconfirmed.at(-1)?.sentMs === sentMs) return
    // The oldest are kept, so that even a `freshMs` from long ago confirms one of them.
    if (unconfirmed.length === MAX_CREDITS) unconfirmed.pop()
    unconfirmed.push({ sentMs, arrivedMs })
  }

  /**
   * Sends the pending pieces, as far as the credits and the connection allow. Returns the number of bytes. Throws an
   * `EpaxosError` if the stream cannot continue.
   *
   * @param isHeartbeat sends a piece even if there is nothing new
   */
  send(source: SourceState, isHeartbeat: boolean): number {
    if (this.#segment.isEvicted) throw EVICTED
    let bytes = 0
    while (this.#credits.length > 0 && this.#account.bytes < MAX_UNREAD_BYTES && bytes < SEND_BYTES) {
      // The log goes first, because its segments may be evicted meanwhile, whereas the checkpoint stays.
      const piece = this.#isAtEnd ? this.#nextOfCheckpoint() : this.#nextEntries(source)
      if (piece === null && !(isHeartbeat && bytes === 0)) break
      const results = encodePiece(piece ?? this.#nextEntries(source))
      bytes += results.length
      this.#credits.shift()?.({ outcome: 'done', results })
    }
    return bytes
  }

  /** Whether the follower has been sent everything, so that only a new entry or a heartbeat would be next. */
  get isIdle(): boolean {
    return this.#isAtEnd && this.checkpoint === null
  }

  get #isAtEnd(): boolean {
    return this.#at === this.#segment.length && this.#segment.next === null
  }

  #nextOfCheckpoint(): Piece | null {
    const piece = this.checkpoint?.next().value ?? null
    if (piece?.type === 'checkpoint') this.checkpoint = null
    return piece
  }

  #nextEntries({ freshMs, timeMs }: SourceState): Piece {
    if (this.#at === this.#segment.length && this.#segment.next !== null) {
      this.#segment = this.#segment.next
      this.#at = 0
    }
    const bytes = this.#segment.bytes.subarray(this.#at, this.#segment.length)
    this.#at = this.#segment.length
    return {
      type: 'entries',
      freshMs: this.#isAtEnd && freshMs !== null ? this.#confirm(freshMs) : null,
      timeMs,
      bytes,
    }
  }

  /**
   * Returns when the follower sent the last request that arrived before `freshMs`. The follower computes its staleness
   * from that time on its own clock, so the rate of the member's clock does not matter.
   */
  #confirm(freshMs: number): number | null {
    const count = this.#unconfirmed.findLastIndex(({ arrivedMs }) => arrivedMs < freshMs) + 1
    return this.#unconfirmed.splice(0, count).at(-1)?.sentMs ?? null
  }

  /** Refuses the requests that wait. */
  end(error: EpaxosError): void {
    for (const respond of this.#credits.splice(0)) respond(refusalBy(error))
  }
}
