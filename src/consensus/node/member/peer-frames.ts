import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { decodeFrame, encodeMessage } from '../../../core/codec/core.ts'
import { sealedFrames, unsealed } from '../../../core/codec/frame.ts'
import { type MemberInfo, type Membership, rowOf } from '../../../core/protocol/membership.ts'
import { type AnyMessage, hasBatch, isInstanceMessage, MessageType } from '../../../core/protocol/messages.ts'
import { addVote, hasVote, type Votes } from '../../../core/protocol/quorums.ts'
import { OUTAGE_MS } from '../../../core/protocol/timing.ts'
import type { Clock } from '../../base/clock.ts'
import type { Transport } from '../../transport/transport.ts'
import type { ClusterShares } from '../base/shares.ts'
import type { DropCounter } from './drop-counter.ts'
import type { Transfers } from './transfers.ts'

export interface PeerFramesParts {
  readonly options: {
    readonly identity: { readonly members: Membership }
    readonly transport: Pick<Transport, 'send' | 'buffered'>
    readonly shares: Pick<ClusterShares, 'linkBytes'>
    /** A link with this many unsent bytes is congested. */
    readonly congestedBytes?: number
  }
  readonly transfers: Pick<Transfers, 'route' | 'send' | 'bytesInFlight'>
  readonly drops: Pick<DropCounter, 'add'>
}

/** The default of `congestedBytes`. Even a slow network sends this much in a few ms. */
export const CONGESTED_BYTES = 64 << 10

/**
 * The link to a peer has two connections: a bulk one for large batches, and a main one for all else. They share one
 * limit on queued bytes, of which the main connection may always use this fraction.
 */
const MIN_MAIN_SHARE = 1 / 8

/** Longer frames are split, because each received frame is a sign of life, even on a slow link. */
const FRAME_BYTES = 1 << 20

/**
 * Packs the messages of one turn of the event loop into one frame per peer, and unpacks received frames. The core
 * identifies peers by row, which is their index in the membership, and the transport by id.
 */
export class PeerFrames {
  readonly #member: PeerFramesParts
  readonly #members: Membership
  /** The encoded messages of this turn, by row. */
  readonly #parts: Uint8Array[][]
  readonly #partBytes: number[]
  /** The bytes queued after the last batch, by row. Once no more than these are unsent, that batch has been sent. */
  readonly #bytesSinceBatch: number[]
  /** The peers whose messages are kept until their first link is up, as a bit set of rows. */
  #awaited: Votes = 0
  /** The peers that have had a link. */
  #linked: Votes = 0
  #isOverdue = () => false
  /** The messages with a batch that were not sent, because their link was full. */
  omitted = 0

  constructor(member: PeerFramesParts) {
    this.#member = member
    this.#members = member.options.identity.members
    this.#parts = Array.from({ length: this.#members.quorums.replicas }, () => [])
    this.#partBytes = this.#parts.map(() => 0)
    this.#bytesSinceBatch = this.#parts.map(() => Number.POSITIVE_INFINITY)
  }

  /** The peers whose links have a large send queue. */
  get congested(): Votes {
    const { transport, congestedBytes = CONGESTED_BYTES } = this.#member.options
    let rows = 0
    for (const [row, { id }] of this.#members.members.entries()) {
      if (transport.buffered(id) > congestedBytes) rows = addVote(rows, row)
    }
    return rows
  }

  /** The bytes that are queued for all peers. A frame counts for each of its receivers. */
  get queuedBytes(): number {
    return this.#parts.reduce(
      (sum, _, row) => sum + this.unsentBytes(row) + this.#member.transfers.bytesInFlight(row),
      0,
    )
  }

  /** The unsent bytes above which a link gets no more batches. */
  get #linkBytes(): number {
    return this.#member.options.shares.linkBytes(this.#parts.length)
  }

  /**
   * Keeps the messages for each peer until its first link is up, for at most `OUTAGE_MS`. A new epoch proposes before
   * it has links, and the core resends a lost message only after hundreds of ms. To the peer, kept messages look like a
   * slow network. Heartbeats are not kept: their timestamps would distort the round trips.
   */
  awaitLinks(clock: Pick<Clock, 'now'>): void {
    const endMs = clock.now() + OUTAGE_MS
    this.#isOverdue = () => clock.now() >= endMs
    this.#awaited = this.#parts.reduce((rows, _, row) => addVote(rows, row), 0)
  }

  /** Lets the next {@link send} pass on what was kept for a peer. */
  linkUp(row: number): void {
    this.#linked = addVote(this.#linked, row)
  }

  /** Discards the messages that were kept for these peers, by default for all, and keeps no further ones. */
  discardKept(rows: Votes = this.#awaited): void {
    for (const row of this.#parts.keys()) {
      if (!hasVote(rows, row)) continue
      this.#parts[row] = []
      this.#partBytes[row] = 0
    }
    this.#awaited &= ~rows
  }

  #reviewKept(): void {
    if (this.#isOverdue()) return this.discardKept()
    this.#awaited &= ~this.#linked
    for (const [row, bytes] of this.#partBytes.entries()) {
      if (hasVote(this.#awaited, row) && bytes > this.#linkBytes) this.discardKept(addVote(0, row))
    }
  }

  /**
   * Adds messages to the frames of this turn. Encodes each message once, however many receivers it has. A peer whose
   * link is full gets no batches or footprints (the hashes of their keys), and requests them later. All other messages
   * are still sent, and could keep the link full forever. So a batch is sent even on a full link if no other batch is
   * queued.
   */
  add(messages: readonly { readonly to: number; readonly message: AnyMessage }[]): void {
    let last: AnyMessage | null = null
    let bytes: Uint8Array | null = null
    for (const { to, message: given } of messages) {
      const message = isInstanceMessage(given) ? this.#member.transfers.route(to, given, this.#bulkRoomBytes) : given
      if (message === null) continue
      if (message.type === MessageType.heartbeat && hasVote(this.#awaited & ~this.#linked, to)) continue
      if (message.type === MessageType.batchFootprint && this.unsentBytes(to) > this.#mainRoomBytes(to)) continue
      const isBatch = hasBatch(message)
      const bytesSinceBatch = this.#bytesSinceBatch[to] as number
      const unsentBytes = isBatch ? this.unsentBytes(to) : 0
      if (unsentBytes > bytesSinceBatch && unsentBytes > this.#mainRoomBytes(to)) {
        this.omitted++
        continue
      }
      if (message !== last || bytes === null) bytes = encodeMessage(message)
      last = message
      this.#parts[to]?.push(bytes)
      this.#partBytes[to] = (this.#partBytes[to] as number) + bytes.length
      this.#bytesSinceBatch[to] = isBatch ? 0 : bytesSinceBatch + bytes.length
    }
  }

  /** How many bytes the main connection may queue. It shares {@link #linkBytes} with the bulk connection. */
  #mainRoomBytes(to: number): number {
    const linkBytes = this.#linkBytes
    return Math.max(linkBytes - this.#member.transfers.bytesInFlight(to), linkBytes * MIN_MAIN_SHARE)
  }

  readonly #bulkRoomBytes = (to: number): number => this.#linkBytes - this.unsentBytes(to)

  /** The bytes queued for a peer, on its main connection and for the next {@link send}. */
  unsentBytes(to: number): number {
    const { transport } = this.#member.options
    return transport.buffered((this.#members.members[to] as MemberInfo).id) + (this.#partBytes[to] as number)
  }

  /** Sends the frames. Identical frames for several peers, as is usual for a proposer, are built only once. */
  send(): void {
    const { transport } = this.#member.options
    let last: Uint8Array[] = []
    let frames: Uint8Array[] = []
    if (this.#awaited !== 0) this.#reviewKept()
    for (let row = 0; row < this.#parts.length; row++) {
      const parts = this.#parts[row] as Uint8Array[]
      if (parts.length === 0 || (this.#awaited !== 0 && hasVote(this.#awaited, row))) continue
      if (!areSame(parts, last)) frames = sealedFrames(parts, this.#members.epoch, FRAME_BYTES)
      last = parts
      const { id } = this.#members.members[row] as MemberInfo
      for (const frame of frames) transport.send(id, frame)
      this.#parts[row] = []
      this.#partBytes[row] = 0
    }
    this.#member.transfers.send()
  }

  /**
   * Decodes a frame from an admitted peer synchronously. Returns false, without handling any of it, if the frame is
   * corrupt. An intact but malformed frame is a bug in the peer: the rest of it is dropped, and reconnecting would not
   * help. A frame of another epoch is ignored, because its rows refer to other members.
   */
  receive(from: number, bytes: Uint8Array, receive: (row: number, message: AnyMessage) => void): boolean {
    const { drops } = this.#member
    const row = rowOf(this.#members, from)
    const frame = unsealed(bytes)
    if (frame === null) {
      drops.add('corrupt', `corrupt frame from replica ${from}`)
      return false
    }
    if (frame.epoch !== this.#members.epoch) {
      drops.add('epoch', `from replica ${from}: a frame of epoch ${frame.epoch} in epoch ${this.#members.epoch}`)
      return true
    }
    try {
      decodeFrame(frame.content, this.#members, (message) => receive(row, message))
    } catch (error) {
      if (!isForeign(error)) throw error
      drops.add('malformed', `from replica ${from}: ${error.message}`)
    }
    return true
  }
}

function areSame(parts: readonly Uint8Array[], others: readonly Uint8Array[]): boolean {
  return parts.length === others.length && parts.every((part, i) => part === others[i])
}

/** Whether the error was caused by a peer's bytes rather than by this replica. */
export function isForeign(error: unknown): error is EpaxosError {
  return error instanceof EpaxosError && (error.code === ErrorCode.malformed || error.code === ErrorCode.tooLarge)
}
