import type { Writable } from 'node:stream'
import WebSocket from 'ws'
import { reasonOf } from '../../core/base/errors.ts'
import { unpoolBacklog } from './backlog.ts'
import { AGAIN_MS, Backoff, STABLE_MS } from './backoff.ts'
import { BulkConnection } from './bulk.ts'
import { type Dialled, dialPeer, FRAME, greet } from './dial.ts'
import { type Differences, differencesIn } from './differences.ts'
import type { Welcome } from './handshake.ts'
import { describeRefusal, whyTooOld } from './handshake-rules.ts'
import { PING_INTERVAL_MS, peerUrl } from './links.ts'
import { LOOK_UP_LATE, preferring } from './resolver.ts'
import { MAX_BACKPRESSURE_BYTES, MAX_FRAME_BYTES, type Refusal, type TransportHandlers } from './transport.ts'

/** Fewer bytes in flight are not worth a ping. */
const MIN_TRACKED_BYTES = 64 << 10

/** A ping that is this much slower than the fastest one is queued behind frames, or the peer is busy. */
const LATE_MS = 250

/** The assumed round-trip time until one has been measured. */
const DEFAULT_ROUND_TRIP_MS = 250

/**
 * Tracks the bytes in flight on a link. The kernel accepts megabytes at once, which take many seconds on a slow network
 * while the socket reports nothing buffered. So a ping follows the frames, one at a time; its pong proves that
 * everything sent before it has arrived.
 */
class Arrivals {
  readonly #ping: () => void
  #sent = 0
  #arrived = 0
  #fastestMs = Number.POSITIVE_INFINITY
  /** The bytes sent before the outstanding ping, and its send time in ms; null if no ping is outstanding. */
  #outstanding: { readonly sent: number; readonly atMs: number } | null = null

  /** @param ping sends a ping after all frames sent so far */
  constructor(ping: () => void) {
    this.#ping = ping
  }

  sent(bytes: number): void {
    this.#sent += bytes
    if (this.#sent - this.#arrived >= MIN_TRACKED_BYTES) this.sendPing()
  }

  /** Sends a ping; returns false if one is already outstanding. */
  sendPing(): boolean {
    if (this.#outstanding !== null) return false
    this.#outstanding = { sent: this.#sent, atMs: performance.now() }
    this.#ping()
    return true
  }

  /** Called when the pong arrives. */
  onPong(): void {
    if (this.#outstanding === null) return
    const { sent, atMs } = this.#outstanding
    this.#outstanding = null
    this.#fastestMs = Math.min(this.#fastestMs, performance.now() - atMs)
    this.#arrived = sent
    this.sent(0)
  }

  /** The bytes in flight; 0 if there are few, or if they are arriving at the usual speed. */
  get lateBytes(): number {
    const inFlight = this.#sent - this.#arrived
    if (this.#outstanding === null || inFlight < MIN_TRACKED_BYTES) return 0
    const usualMs = this.#fastestMs === Number.POSITIVE_INFINITY ? DEFAULT_ROUND_TRIP_MS : this.#fastestMs
    return performance.now() - this.#outstanding.atMs > usualMs + LATE_MS ? inFlight : 0
  }
}

/** After this many pings without a sign of life the link is closed. */
export const MAX_SILENT_PINGS = 3

/** The payload of the pings of {@link Arrivals}. Other pings are empty. */
const ARRIVED = '+'

/** Dial errors that an operator can fix: too few file descriptors, or a host name that does not resolve. */
const FIXABLE = new Set(['EMFILE', 'ENFILE', 'ENOTFOUND', 'EAI_AGAIN', LOOK_UP_LATE])

/** Matches the error codes for an invalid certificate, or for a peer without TLS. */
const TLS_ERROR = /CERT|SSL|TLS|SIGNATURE|EPROTO/

interface DiallerOptions extends Dialled {
  /** Jitter, in [0, 1). */
  readonly random: () => number
  /**
   * The IP address from which the peer is connected; empty for none. A dial by name tries it first, because DNS caches
   * keep the old address of a peer that has moved.
   */
  readonly source: () => string
}

/** An outgoing link, from the dial to its end. */
class OutgoingLink {
  /** The main connection. */
  readonly socket: WebSocket
  /** Null until the link is up. */
  bulk: BulkConnection | null = null
  stage: 'dialled' | 'up' | 'left' = 'dialled'
  /** Closed by this side; anything that still arrives is ignored. */
  ended = false
  /** Cancels the timeout of the handshake, later the next ping. */
  cancelTimer = () => {}
  cancelStable = () => {}
  silentPings = 0
  /** Whether a frame was sent in this ping interval, and whether a ping waits for the next frame. */
  hasSent = false
  isPingDue = false
  /** The stream below {@link socket}, once that is open. */
  stream: Writable | null = null
  differences: Differences | null = null
  readonly arrivals: Arrivals
  /** The peer is up but the link is not usable yet. It is redialled after {@link AGAIN_MS}, and no sooner. */
  again = false
  /** The source address of the peer, if it is tried before the addresses of its name; otherwise empty. */
  readonly source: string
  readonly remoteAddress: () => string

  constructor(socket: WebSocket, source: string, remoteAddress: () => string) {
    this.source = source
    this.remoteAddress = remoteAddress
    this.socket = socket
    this.arrivals = new Arrivals(() => socket.ping(ARRIVED))
    socket.once('upgrade', (response) => {
      this.stream = response.socket
    })
  }
}

/** Maintains the outgoing link to one peer: dials, runs the handshake, sends, monitors liveness, and redials. */
export class Dialler {
  readonly #options: DiallerOptions
  readonly #handlers: TransportHandlers
  readonly #backoff: Backoff
  #link: OutgoingLink | null = null
  /** The link while frames may be sent. */
  #open: OutgoingLink | null = null
  #cancelRedial: (() => void) | null = null
  /** The code of the last error of {@link FIXABLE} that was reported, since the link was last up. */
  #reported = ''
  /** The current redial delay must not be shortened. */
  #fixedDelay = false
  /** Whether {@link hurry} has shortened a delay before. */
  #wasHurried = false
  /** A source address that did not lead to the peer, as behind NAT. It is skipped until a dial without it fails too. */
  #failedSource = ''
  #onClosed: (() => void) | null = null

  /** Throws an `EpaxosError` with code `configuration` for an address that cannot be dialled. */
  constructor(options: DiallerOptions, handlers: TransportHandlers) {
    this.#options = options
    this.#handlers = handlers
    this.#backoff = new Backoff(options.random)
    peerUrl(options.address)
  }

  send(frame: Uint8Array): boolean {
    const link = this.#linkFor(frame)
    if (link === null) return false
    const { isPingDue, stream } = link
    if (isPingDue) {
      stream?.cork()
      this.#ping(link)
      if (link.ended) return false
    }
    const bytes = link.differences?.shorten(frame) ?? frame
    link.socket.send(bytes, FRAME)
    if (isPingDue) stream?.uncork()
    link.hasSent = true
    link.arrivals.sent(bytes.byteLength)
    return true
  }

  sendBulk(frame: Uint8Array): boolean {
    const link = this.#linkFor(frame)
    link?.bulk?.send(frame)
    return link !== null
  }

  /** Returns the open link, or null. Closes it if the frame exceeds a limit. */
  #linkFor({ byteLength }: Uint8Array): OutgoingLink | null {
    const link = this.#open
    if (link === null || link.socket.readyState !== WebSocket.OPEN) return null
    if (byteLength > MAX_FRAME_BYTES)
      return this.#giveUp(link, `outgoing frame of ${byteLength} bytes exceeds the limit`)
    const queuedBytes = link.socket.bufferedAmount + this.bulkInFlight()
    if (queuedBytes > 0) unpoolBacklog(link.socket)
    return queuedBytes + byteLength > MAX_BACKPRESSURE_BYTES ? this.#giveUp(link, 'send buffer is full') : link
  }

  bulkInFlight(): number {
    return this.#open?.bulk?.bytesInFlight ?? 0
  }

  buffered(): number {
    return this.#open === null ? 0 : unarrived(this.#open)
  }

  dial(): void {
    this.#cancelRedial = null
    const { peer } = this.#options
    const source = this.#usableSource
    const { socket, cancelTimeout, remoteAddress } = dialPeer(this.#via(source), () => socket.terminate())
    const link = new OutgoingLink(socket, source, remoteAddress)
    link.cancelTimer = cancelTimeout
    this.#link = link
    const onMessage = greet(socket, this.#options, () => this.#handlers.handshakeState(), {
      welcome: (welcome, refusal, challenge) => void this.#onWelcome(link, welcome, refusal, challenge),
      refusal: ({ reason, clusterId, details }, isProved) => {
        // Another replica may listen at the source address. If the peer itself refuses, the next dial reports that.
        if (source !== '') return this.#end(link)
        if (!isProved) return this.#drop(link, 'ignored a refusal without proof of the secret')
        this.#end(link)
        this.#handlers.refused(peer, reason, clusterId, details)
      },
    })
    socket.on('message', (data, binary) => {
      if (link.ended) return
      try {
        onMessage(data, binary)
      } catch (error) {
        this.#drop(link, (error as Error).message)
      }
    })
    socket.on('pong', (payload) => {
      link.silentPings = 0
      if (payload.length > 0) link.arrivals.onPong()
    })
    socket.on('ping', () => {
      // A peer that pings is alive, but may not be receiving. Its pings count only while this side's pings are queued
      // behind unsent frames.
      if (unarrived(link) > 0) link.silentPings = 0
    })
    socket.on('error', (error) => this.#onError(error))
    socket.on('close', () => this.#onClose(link))
  }

  get #usableSource(): string {
    const source = this.#options.source()
    return source === this.#failedSource ? '' : source
  }

  /** Returns the options of a dial that tries an IP address first, unless it is empty. TLS still verifies the name. */
  #via(address: string): Dialled {
    return address === '' ? this.#options : { ...this.#options, lookup: preferring(address, this.#options.lookup) }
  }

  /**
   * The peer is up: shortens the redial delay, or restarts a dial that may be waiting for a dead address. The first
   * time there is no delay: a peer that starts an epoch later has closed this link, and clients wait for it. Without a
   * delay after that, two replicas that reject each other's welcome would redial in a tight loop.
   */
  hurry(): void {
    const link = this.#link
    if (link?.remoteAddress() === '' && !['', link.source].includes(this.#usableSource)) {
      this.#backoff.reset()
      this.#end(link)
    }
    if (this.#cancelRedial === null || this.#fixedDelay) return
    this.#cancelRedial()
    this.#backoff.reset()
    this.#redial(this.#wasHurried ? this.#backoff.pause() : 0)
    this.#wasHurried = true
  }

  drop(): void {
    if (this.#link?.stage === 'up') this.#end(this.#link)
  }

  /** Like {@link drop}, but also ends a handshake. */
  reconnect(): void {
    if (this.#link !== null) this.#end(this.#link)
  }

  /**
   * Ends the link and dials no more. `down` is reported before this returns if the link was up, and nothing afterwards.
   * Resolves when the socket is closed.
   */
  close(): Promise<void> {
    this.#cancelRedial?.()
    this.#cancelRedial = null
    const link = this.#link
    if (link === null) return Promise.resolve()
    const wasUp = link.stage === 'up'
    link.stage = 'left'
    const closed = new Promise<void>((resolve) => {
      this.#onClosed = resolve
    })
    this.#end(link)
    if (wasUp) this.#handlers.down(this.#options.peer)
    return closed
  }

  async #onWelcome(link: OutgoingLink, welcome: Welcome, refusal: Refusal | null, challenge: string): Promise<void> {
    const { as, peer, identity } = this.#options
    try {
      const verdict = refusal ?? (await this.#handlers.admit(peer, welcome, true, as))
      if (verdict === 'again') {
        link.again = true
        this.#end(link)
      } else if (verdict !== 'yes') throw new Error(whyTooOld(identity, welcome) || describeRefusal(verdict))
      else if (!link.ended && link.socket.readyState === WebSocket.OPEN) this.#onUp(link, welcome, challenge)
    } catch (error) {
      this.#drop(link, `rejected handshake response from the address of replica ${peer}: ${(error as Error).message}`)
    }
  }

  #onUp(link: OutgoingLink, welcome: Welcome, challenge: string): void {
    const { cluster, epoch, replicas, clusterVersion, id, incarnation, address, clientUrl, known } = welcome
    link.cancelTimer()
    this.#reported = ''
    link.stage = 'up'
    const { members } = this.#options.identity
    link.differences = members && differencesIn(members)
    this.#keepAliveLater(link)
    link.cancelStable = this.#options.schedule(STABLE_MS, () => this.#backoff.reset())
    link.bulk = new BulkConnection(
      { ...this.#via(link.remoteAddress() === link.source ? link.source : ''), joins: challenge },
      {
        handshakeState: () => this.#handlers.handshakeState(),
        failed: (error) => this.#onError(error),
        rejected: (why) => this.#giveUp(link, `failed to open the bulk connection: ${why}`),
        closed: () => this.#end(link),
      },
    )
    this.#open = link
    this.#handlers.up(id, {
      cluster,
      epoch,
      replicas,
      clusterVersion,
      id,
      incarnation,
      address,
      clientUrl,
      known,
      ...(welcome.runtime !== undefined && { runtime: welcome.runtime }),
    })
  }

  /**
   * Pings once in each interval. On a link that carries frames, the ping waits for the next one, and shares its packet.
   * The bulk connection gets a sign of life in every second interval.
   */
  #keepAliveLater(link: OutgoingLink, isBulkDue = false): void {
    const keepAlive = () => {
      if (link.hasSent) link.isPingDue = true
      else this.#ping(link)
      link.hasSent = false
      if (link.ended) return
      if (isBulkDue) link.bulk?.keepAlive()
      this.#keepAliveLater(link, !isBulkDue)
    }
    link.cancelTimer = this.#options.schedule(PING_INTERVAL_MS, keepAlive, 'housekeeping')
  }

  /** Counts pings rather than time, so that a long turn of this process is not blamed on the peer. */
  #ping(link: OutgoingLink): void {
    link.isPingDue = false
    if (link.silentPings++ === MAX_SILENT_PINGS) this.#end(link)
    else if (!link.arrivals.sendPing()) link.socket.ping()
  }

  #giveUp(link: OutgoingLink, why: string): null {
    this.#drop(link, `link to replica ${this.#options.peer} closed: ${why}`)
    return null
  }

  #drop(link: OutgoingLink, why: string): void {
    if (link.ended) return
    this.#end(link)
    this.#handlers.dropped('handshake', why)
  }

  /** No frame is sent from now on; the rest happens when the socket reports that it is closed. */
  #end(link: OutgoingLink): void {
    link.ended = true
    if (this.#open === link) this.#open = null
    link.bulk?.close()
    link.socket.terminate()
  }

  /**
   * An unreachable peer is not logged, but a WebSocket protocol violation is. Errors that an operator can fix, such as
   * a wrong host name or too few descriptors, are logged once rather than on every dial.
   */
  #onError(error: Error & { code?: string }): void {
    if (this.#onClosed !== null) return
    const { code = '' } = error
    const message = reasonOf(error)
    const isViolation = code.startsWith('WS_ERR_') || message.startsWith('Unexpected server response')
    const isFixable = (FIXABLE.has(code) || TLS_ERROR.test(code)) && code !== this.#reported
    if (isFixable) this.#reported = code
    if (isViolation || isFixable) this.#handlers.dropped('link', `link to replica ${this.#options.peer}: ${message}`)
  }

  #onClose(link: OutgoingLink): void {
    link.cancelTimer()
    link.cancelStable()
    link.bulk?.close()
    this.#link = null
    this.#open = null
    if (link.stage === 'dialled' && !link.again) this.#failedSource = link.source
    if (link.stage === 'up') this.#handlers.down(this.#options.peer)
    if (this.#onClosed !== null) return this.#onClosed()
    this.#fixedDelay = link.again
    this.#redial(link.again ? AGAIN_MS : this.#backoff.pause())
  }

  #redial(pauseMs: number): void {
    this.#cancelRedial = this.#options.schedule(pauseMs, () => this.dial())
  }
}

/** The bytes that are buffered or delayed on their way to the peer. */
function unarrived({ socket, arrivals }: OutgoingLink): number {
  return Math.max(socket.bufferedAmount, arrivals.lateBytes)
}
