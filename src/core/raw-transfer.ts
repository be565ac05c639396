/**
 * The transfer of a snapshot to a `RawNode` in an earlier epoch. The receiver pulls its pieces from one peer.
 *
 * A `RawNode` keeps each batch in memory until all members have executed it. So within an epoch a member always catches
 * up from commits, and it installs only a snapshot of a later epoch, in which it has no votes to keep.
 */
import { concatenated } from './base/bytes.ts'
import { PIECE_BYTES, type Piece } from './codec/packet.ts'

/** The pieces that are requested and have not arrived: about 2 MB. */
const WINDOW = 32

/** The first request waits this long, because the member may be about to execute the rollover itself. */
const FIRST_ASK_MS = 250

/** A request counts as lost if no piece arrives for this long, or one that was requested this much later. */
const RETRY_MS = 400

/** Another peer is asked after this long without any response, or after the longer time without a further one. */
const UNRESPONSIVE_MS = 1000
const STALLED_MS = 5000

/** An encoded snapshot that a member retains for its peers. */
export interface Offer {
  /** Never repeats, so that the pieces of two snapshots cannot mix. */
  readonly id: number
  readonly bytes: Uint8Array
  /** The time of the last request, or of its creation. */
  usedMs: number
}

export function isExpired({ usedMs }: Offer, nowMs: number): boolean {
  return nowMs > usedMs + 2 * STALLED_MS
}

/** A request for an earlier, larger snapshot gets the last piece, which tells its sender to start again. */
export function pieceOf({ id, bytes }: Offer, wanted: number): Piece {
  const count = Math.ceil(bytes.length / PIECE_BYTES)
  const index = Math.min(wanted, count - 1)
  return { id, count, index, bytes: bytes.subarray(index * PIECE_BYTES, (index + 1) * PIECE_BYTES) }
}

/** Fetches one snapshot. It needs no timer, because the heartbeats of the peers drive its retries. */
export class SnapshotFetch {
  readonly #ask: (peer: number, index: number) => void
  /** The peers in later epochs, in the order in which they are tried. */
  readonly #candidates = new Set<number>()
  #peer: number | null = null
  /** Until that peer has sent a piece, one that was asked earlier may still take over with its own. */
  #isSending = false
  /** When to try another peer, and when to repeat the open requests. */
  #switchMs: number
  #retryMs = 0
  #id: number | null = null
  /** The pieces up to the last one that was requested; null for those that have not arrived. */
  #pieces: (Uint8Array | null)[] = []
  /** The time of each open request, by index. */
  readonly #askedMs = new Map([[0, 0]])

  constructor(nowMs: number, ask: (peer: number, index: number) => void) {
    this.#switchMs = nowMs + FIRST_ASK_MS
    this.#ask = ask
  }

  /** Notes any other message of a peer in a later epoch. */
  heard(peer: number, nowMs: number): void {
    if (peer !== this.#peer) this.#candidates.add(peer)
    const [next] = this.#candidates
    if (nowMs >= this.#switchMs && next !== undefined) {
      this.#candidates.delete(next)
      this.#peer = next
      this.#isSending = false
      this.#switchMs = nowMs + UNRESPONSIVE_MS
    } else if (nowMs < this.#retryMs || peer !== this.#peer) return
    this.#askAgain(nowMs, nowMs)
  }

  /** Returns the encoded snapshot if this piece completes it; otherwise null. */
  receive(peer: number, { id, count, index, bytes }: Piece, nowMs: number): Uint8Array | null {
    if (peer !== this.#peer && (this.#isSending || count === 0)) return null
    this.#peer = peer
    this.#isSending = count > 0
    this.#switchMs = nowMs + STALLED_MS
    if (count === 0) return null
    if (id !== this.#id) {
      this.#id = id
      this.#pieces = [null]
      this.#askedMs.clear()
      this.#askedMs.set(0, Number.NEGATIVE_INFINITY)
    }
    const askedMs = this.#askedMs.get(index) ?? 0
    if (this.#askedMs.delete(index)) this.#pieces[index] = bytes
    while (this.#askedMs.size < WINDOW && this.#pieces.length < count)
      this.#askedMs.set(this.#pieces.push(null) - 1, Number.NEGATIVE_INFINITY)
    this.#askAgain(askedMs - RETRY_MS, nowMs)
    return this.#askedMs.size === 0 ? concatenated(this.#pieces as Uint8Array[]) : null
  }

  /** Sends the open requests that were last sent up to `lostMs`, or never. */
  #askAgain(lostMs: number, nowMs: number): void {
    this.#retryMs = nowMs + RETRY_MS
    for (const [index, askedMs] of this.#askedMs) {
      if (askedMs > lostMs) continue
      this.#askedMs.set(index, nowMs)
      this.#ask(this.#peer as number, index)
    }
  }
}
