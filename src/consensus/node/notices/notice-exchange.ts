import { type Membership, rowOf } from '../../../core/protocol/membership.ts'
import type { AnyMessage, NoticeId } from '../../../core/protocol/messages.ts'
import { MessageType, type Notice, type NoticePosition, type NoticeStatus } from '../../../core/protocol/messages.ts'
import type { Clock } from '../../base/clock.ts'
import type { BroadcastListener, LossListener } from '../base/requests.ts'
import type { ClusterShares } from '../base/shares.ts'
import type { TurnPart } from '../base/turn-part.ts'
import { NoticeLog } from './notice-log.ts'

/** A peer that may lack a notice (a broadcast outside the log) is asked this often for its status: what it has. */
const ASK_MS = 100

/** A notice that a third member has reported, and that is still missing after this time, is requested from it. */
const RELAY_AFTER_MS = 150

/** After this time, another relay is chosen for a missing notice, or the notice is lost if no peer offers it. */
const GIVE_UP_MS = 1000

/** Notices are retained for at most this long, not counting the time before this process could send. */
export const RETAIN_MS = 30_000

/** A link with more unsent bytes than this gets no more notices, so that they do not delay replication to its peer. */
const MAX_UNSENT_BYTES = 4 << 20

/** This much may be sent on a full link whenever all earlier notices are acknowledged, so that no peer starves. */
const MIN_WINDOW_BYTES = 64 << 10

export interface NoticeExchangeOptions {
  readonly clock: Pick<Clock, 'now'>
  readonly shares: Pick<ClusterShares, 'noticeBytes' | 'linkBytes'>
  /** Called when notices of this member may have been lost, before any later notice of that member is delivered. */
  readonly lost: LossListener
}

export interface NoticeHost {
  readonly options: { readonly identity: { readonly id: number; readonly members: Membership } }
  /** The outgoing frames. Peers are given by row, their index in the membership. */
  readonly frames: {
    add(messages: readonly { readonly to: number; readonly message: AnyMessage }[]): void
    send(): void
    unsentBytes(to: number): number
  }
  readonly incarnations: {
    readonly bootstrapped: boolean
    /** `start.number` counts the starts of the data directory. */
    readonly handshakeState: { readonly start: { readonly number: number } }
  }
  /** Gets the notices of the other members. */
  readonly peerInput: { onNotice: BroadcastListener }
  arm(): void
}

/**
 * The number of the latest start of the host's data directory; null while nothing may be sent. A peer takes any frame
 * as proof that its sender has completed the bootstrap.
 */
function startOf(host: NoticeHost | null): number | null {
  return host?.incarnations.bootstrapped === true ? host.incarnations.handshakeState.start.number : null
}

/** The state of the exchange with one peer. */
class Peer {
  readonly id: number
  readonly row: number
  isLinked = false
  /** From its latest status: how much it has of each member's notices, by the id of that member, their origin. */
  positions = new Map<number, NoticePosition>()
  /** The number of the last notice that was sent to it, by origin. */
  readonly sent = new Map<number, number>()
  /** The request for its status that has no response yet, and what had been sent before it. */
  request: { readonly number: number; readonly sent: ReadonlyMap<number, number> } | null = null
  nextRequestMs = 0
  /** The number of the peer's request for a status that still needs a response; 0 for none. */
  respondsTo = 0

  constructor(id: number, row: number) {
    this.id = id
    this.row = row
  }

  /** The number of the last notice in `log` that the peer has acknowledged. */
  acknowledged(origin: number, log: NoticeLog): number {
    const position = this.positions.get(origin)
    return position?.start === log.start ? position.last : 0
  }
}

/**
 * FIFO broadcast of notices, which are messages outside the log, between the members and across epochs. Each notice is
 * delivered once and in the order of its origin, the member that has broadcast it, or its loss is reported.
 *
 * Every member retains the notices of all origins until its peers have acknowledged them, and exchanges statuses with
 * any peer that may lack one. That single rule retransmits after a broken link, finds a relay around a cut link, and
 * reveals a gap that no later notice follows. While all members have everything, nothing is sent.
 *
 * A receiver accepts only the next number of an origin. It reports a loss if no peer offers that notice, and if the
 * origin restarts or is removed without having announced its end.
 */
export class NoticeExchange implements TurnPart {
  hasWork = false
  dueMs = Number.POSITIVE_INFINITY
  readonly #options: NoticeExchangeOptions
  /** The notices of this process. Its `start` is 0 until this replica may send. */
  readonly #own = new NoticeLog(0)
  /** The logs by origin, including {@link #own} once it has its start. */
  readonly #logs = new Map<number, NoticeLog>()
  /** Null while this replica is not a member yet. */
  #host: NoticeHost | null = null
  /** The other members, by row. */
  readonly #peers = new Map<number, Peer>()
  /** When this process became a member. Earlier notices are not delivered: a previous process may have done that. */
  #sinceMs = 0
  /** When this process could first send, which for a joining replica may be minutes after its start. */
  #sendsSinceMs = 0
  #requests = 0

  constructor(options: NoticeExchangeOptions) {
    this.#options = options
  }

  /** The memory of the retained notices. */
  get bytes(): number {
    let { bytes } = this.#own
    for (const log of this.#logs.values()) if (log !== this.#own) bytes += log.bytes
    return bytes
  }

  /** Continues in a new epoch, in which no peer is connected yet. */
  attach(host: NoticeHost): void {
    const { clock, lost } = this.#options
    const { id: self, members } = host.options.identity
    this.#host = host
    this.hasWork = true
    this.#peers.clear()
    for (const [row, { id }] of members.members.entries()) if (id !== self) this.#peers.set(row, new Peer(id, row))
    if (this.#own.start === 0) {
      this.#sinceMs = clock.now()
      // This replica has just joined, and so has missed all earlier notices of the others.
      if (members.epoch > 0) for (const { id } of this.#peers.values()) lost(id, false)
    }
    for (const [origin, log] of this.#logs) {
      if (rowOf(members, origin) >= 0) continue
      this.#logs.delete(origin)
      if (log.nextStart === 0) lost(origin, true)
    }
  }

  /** Queues a notice for all other members. Returns false, and sends nothing, after {@link end}. */
  broadcast(bytes: Uint8Array): boolean {
    if (this.#own.nextStart > 0) return false
    this.#own.append(new Uint8Array(bytes), this.#options.clock.now())
    this.#evict()
    this.#arm()
    return true
  }

  /** The last notice that this process has broadcast; null if it has none, or may not send yet. */
  get last(): NoticeId | null {
    const { start, last } = this.#own
    return start === 0 || last === 0
      ? null
      : { origin: (this.#host as NoticeHost).options.identity.id, start, number: last }
  }

  /** Whether a notice is no longer awaited here: it was delivered, it is lost, or this member has sent it. */
  has({ origin, start, number }: NoticeId): boolean {
    const identity = this.#host?.options.identity
    if (identity === undefined || origin === identity.id || rowOf(identity.members, origin) < 0) return true
    const log = this.#logs.get(origin)
    return log !== undefined && (log.start === start ? log.last >= number : log.start > start)
  }

  /** Whether a member has shut down cleanly, and all its notices have arrived here. */
  hasLast(origin: number): boolean {
    return (this.#logs.get(origin)?.nextStart ?? 0) > 0
  }

  /** Announces that this process broadcasts nothing more, so that its restart or removal is not reported as a loss. */
  end(): void {
    const start = startOf(this.#host)
    if (start === null) return
    this.#own.nextStart = start + 1
    for (const peer of this.#peers.values()) peer.nextRequestMs = 0
    this.background()
  }

  /** Called when the link to a peer has opened or closed. The next link may lead to another process. */
  linked(row: number, isLinked: boolean): void {
    const peer = this.#peers.get(row)
    if (peer === undefined) return
    peer.isLinked = isLinked
    if (!isLinked) return
    peer.positions.clear()
    peer.request = null
    peer.nextRequestMs = 0
    this.#arm()
  }

  receive(row: number, message: Notice | NoticeStatus): void {
    const peer = this.#peers.get(row)
    if (peer === undefined) return
    const nowMs = this.#options.clock.now()
    if (message.type === MessageType.notice) this.#onNotice(peer, message, nowMs)
    else this.#onStatus(peer, message, nowMs)
    this.#arm()
  }

  poll(nowMs: number): void {
    if (nowMs >= this.dueMs) this.#arm()
  }

  /** Sends notices and statuses, when everything else of the turn has been sent. */
  background(): void {
    const host = this.#host
    const start = startOf(host)
    if (host === null || start === null) return
    const nowMs = this.#options.clock.now()
    if (this.#own.start === 0) {
      this.#own.start = start
      this.#logs.set(host.options.identity.id, this.#own)
      this.#sendsSinceMs = nowMs
    }
    this.hasWork = false
    this.dueMs = Number.POSITIVE_INFINITY
    for (const [origin, log] of this.#logs) {
      this.#release(origin, log, nowMs)
      this.#sendNotices(host, origin, log, nowMs)
    }
    // The notices leave before the statuses, which differ by peer. Then the frames of all peers are usually identical,
    // and their checksum is computed once.
    host.frames.send()
    for (const peer of this.#peers.values()) if (peer.isLinked) this.#sendStatus(host, peer, nowMs)
    host.frames.send()
  }

  #arm(): void {
    this.hasWork = true
    this.#host?.arm()
  }

  /** Returns the log of another member's process, and drops that of its earlier process; null if `start` is old. */
  #logOf(origin: number, start: number): NoticeLog | null {
    const { id, members } = (this.#host as NoticeHost).options.identity
    if (origin === id || rowOf(members, origin) < 0) return null
    const known = this.#logs.get(origin)
    if (known !== undefined && start <= known.start) return start === known.start ? known : null
    const log = new NoticeLog(start)
    this.#logs.set(origin, log)
    for (const peer of this.#peers.values()) peer.sent.delete(origin)
    // Unless the previous process is known to have shut down, its last notices may never have been sent.
    if (start !== (known?.nextStart ?? 1)) this.#options.lost(origin, true)
    return log
  }

  #onNotice(peer: Peer, { origin, start, number, ageMs, bytes }: Notice, nowMs: number): void {
    const log = this.#logOf(origin, start)
    if (log === null) return
    if (peer.id === origin && log.missing === null) log.relay = null
    if (number !== log.last + 1) return
    log.append(bytes, nowMs - ageMs)
    log.availableMs = nowMs
    if (nowMs - ageMs >= this.#sinceMs) this.#host?.peerInput.onNotice(origin, bytes, ageMs)
    this.#evict()
  }

  #onStatus(peer: Peer, { request, respondsTo, positions }: NoticeStatus, nowMs: number): void {
    peer.positions = new Map(positions.map((position) => [position.origin, position]))
    if (request > 0) peer.respondsTo = request
    for (const position of positions) {
      const log = this.#logOf(position.origin, position.start)
      if (log === null) continue
      const droppedAtMs = nowMs - position.droppedAgeMs
      if (position.dropped > log.last && droppedAtMs < this.#sinceMs) log.skipTo(position.dropped, droppedAtMs)
      if (position.last > log.last) this.#onGap(peer, position, log, nowMs)
      if (position.last === log.last && position.nextStart > 0) log.nextStart = position.nextStart
    }
    if (peer.request?.number !== respondsTo) return
    // Links are FIFO, so what was sent before the request and is not acknowledged in the response must be resent.
    for (const [origin, log] of this.#logs) {
      if (peer.acknowledged(origin, log) < (peer.request.sent.get(origin) ?? 0)) peer.sent.delete(origin)
    }
    peer.request = null
  }

  /** Handles the status of a peer that has notices which this replica lacks. The peer repeats it until they arrive. */
  #onGap({ id }: Peer, { origin, last, dropped }: NoticePosition, log: NoticeLog, nowMs: number): void {
    log.missing ??= { number: last, sinceMs: nowMs }
    const { sinceMs } = log.missing
    if (dropped <= log.last) {
      log.availableMs = nowMs
      const { relay } = log
      const dueMs = relay === null ? sinceMs + RELAY_AFTER_MS : Math.max(sinceMs, relay.sinceMs) + GIVE_UP_MS
      if (id !== origin && id !== relay?.id && nowMs >= dueMs) log.relay = { id, sinceMs: nowMs }
    } else if (nowMs >= Math.max(sinceMs, log.availableMs) + GIVE_UP_MS) {
      // Skip the notices that the peer still has too: under overload, it would drop them before it could send them.
      log.skipTo(last, nowMs)
      log.relay = id === origin ? null : { id, sinceMs: nowMs }
      this.#options.lost(origin, false)
    }
  }

  /** Sends a log to the peers that get it from this replica, as far as their links have room. */
  #sendNotices({ options, frames }: NoticeHost, origin: number, log: NoticeLog, nowMs: number): void {
    const { id, members } = options.identity
    if (log.dropped === log.last) return
    // Notices may fill only half of a link's send queue. The rest is for replication.
    const maxBytes = Math.min(this.#options.shares.linkBytes(members.members.length) / 2, MAX_UNSENT_BYTES)
    const receivers = []
    for (const peer of this.#peers.values()) {
      if (!peer.isLinked || (origin !== id && peer.positions.get(origin)?.source !== id)) continue
      const acknowledged = peer.acknowledged(origin, log)
      const sent = Math.max(peer.sent.get(origin) ?? 0, acknowledged)
      const windowEnd = sent === acknowledged ? frames.unsentBytes(peer.row) + MIN_WINDOW_BYTES : 0
      receivers.push({ peer, next: Math.max(sent, log.dropped) + 1, maxBytes: Math.max(maxBytes, windowEnd) })
    }
    for (;;) {
      const open = receivers.filter(({ peer, maxBytes }) => frames.unsentBytes(peer.row) < maxBytes)
      const number = open.reduce((min, { next }) => Math.min(min, next), Number.POSITIVE_INFINITY)
      if (number > log.last) return
      const { bytes, ageMs } = log.at(number, nowMs)
      const message = { type: MessageType.notice, epoch: members.epoch, origin, start: log.start, number, ageMs, bytes }
      const due = open.filter(({ next }) => next === number)
      frames.add(due.map(({ peer }) => ({ to: peer.row, message })))
      for (const receiver of due) receiver.peer.sent.set(origin, receiver.next++)
    }
  }

  /** Responds to the peer's request, and requests its status if it may lack something. */
  #sendStatus({ options, frames }: NoticeHost, peer: Peer, nowMs: number): void {
    const { members } = options.identity
    const logs = [...this.#logs]
    let request = 0
    if (logs.some(([origin, log]) => origin !== peer.id && log.isAheadOf(peer.positions.get(origin)))) {
      if (nowMs >= peer.nextRequestMs) {
        peer.request ??= { number: ++this.#requests, sent: new Map(peer.sent) }
        peer.nextRequestMs = nowMs + ASK_MS
        request = peer.request.number
      }
      this.dueMs = Math.min(this.dueMs, peer.nextRequestMs)
    }
    const { respondsTo, row } = peer
    if (request === 0 && respondsTo === 0) return
    peer.respondsTo = 0
    const positions = logs.map(([origin, log]) => log.position(origin, nowMs))
    const message = { type: MessageType.noticeStatus, epoch: members.epoch, request, respondsTo, positions }
    frames.add([{ to: row, message }])
  }

  /** Drops the notices that all peers have acknowledged, and those that are too old. */
  #release(origin: number, log: NoticeLog, nowMs: number): void {
    let acknowledged = log.last
    for (const peer of this.#peers.values()) {
      if (peer.id !== origin) acknowledged = Math.min(acknowledged, peer.acknowledged(origin, log))
    }
    const expiryMs = () => Math.max(log.oldestMs, this.#sendsSinceMs) + RETAIN_MS
    while (log.dropped < acknowledged || expiryMs() <= nowMs) log.dropOldest()
    this.dueMs = Math.min(this.dueMs, expiryMs())
  }

  /** Drops the oldest notices of the largest log while `noticeBytes` is exceeded. Each log keeps its latest notice. */
  #evict(): void {
    while (this.bytes > this.#options.shares.noticeBytes) {
      let largest: NoticeLog | null = null
      for (const log of [this.#own, ...this.#logs.values()]) {
        if (log.last - log.dropped > 1 && log.bytes > (largest?.bytes ?? 0)) largest = log
      }
      if (largest === null) return
      largest.dropOldest()
    }
  }
}
