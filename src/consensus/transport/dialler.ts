import type { LookupFunction } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import WebSocket, { type ClientOptions, type RawData } from 'ws'
import { EpaxosError, ErrorCode, reasonOf } from '../base/errors.ts'
import type { Credentials } from '../tls/credentials.ts'
import { AGAIN_MS, Backoff, type Schedule, STABLE_MS } from './backoff.ts'
import {
  helloText,
  MAX_HANDSHAKE_BYTES,
  type Nonces,
  needsProof,
  newNonce,
  type Refused,
  readResponse,
  refusalIsProved,
  type Welcome,
  welcomeIsProved,
} from './handshake.ts'
import { claimOf, describeRefusal, refusalOfDialled } from './handshake-rules.ts'
import { HANDSHAKE_TIMEOUT_MS, PING_INTERVAL_MS, peerUrl } from './links.ts'
import { LOOK_UP_LATE, type NetLookup } from './resolver.ts'
import {
  type HandshakeState,
  type Identity,
  MAX_BACKPRESSURE_BYTES,
  MAX_FRAME_BYTES,
  type Refusal,
  type TransportHandlers,
} from './transport.ts'

/** A mask of zeros: ws then sends the caller's bytes as they are, without a copy. */
const DIAL_OPTIONS = {
  perMessageDeflate: false,
  skipUTF8Validation: true,
  followRedirects: false,
  maxPayload: MAX_HANDSHAKE_BYTES,
  generateMask: (mask: Buffer) => {
    mask[0] = mask[1] = mask[2] = mask[3] = 0
  },
  // If a name has several addresses, the next one is tried after this time; the last one has the rest of the
  // handshake's time.
  autoSelectFamily: true,
  autoSelectFamilyAttemptTimeout: 500,
} as const

/** The peer to dial, and the identity to present to it. */
export interface Dialled {
  readonly identity: Identity
  /** The id that this replica announces. */
  readonly as: number
  readonly secret: Uint8Array | null
  readonly tls: Credentials | null
  /** The replica that is expected at the address, `HOST:PORT`. */
  readonly peer: number
  readonly address: string
  /** Provides the addresses of the peer's host, if that is a name. */
  readonly lookup: NetLookup
  readonly schedule: Schedule
}

/**
 * Opens a WebSocket to the peer port at the address. With TLS, the peer's certificate must be valid for that host.
 * Throws an `EpaxosError` with code `configuration` for an invalid address.
 *
 * @param timedOut called if one step takes too long: TCP, TLS, the upgrade, or the rest until `cancelTimeout`. Each
 *   takes a round trip, so a timeout for all of them together would exclude distant peers.
 */
export function dialPeer(
  { address, lookup, tls, schedule }: Dialled,
  timedOut: () => void,
): { socket: WebSocket; cancelTimeout: () => void } {
  const nextStep = () => {
    cancel()
    cancel = schedule(HANDSHAKE_TIMEOUT_MS, timedOut)
  }
  const options: ClientOptions & ConnectionOptions = {
    ...DIAL_OPTIONS,
    ...(tls === null ? {} : { secureContext: tls.context, rejectUnauthorized: true }),
    lookup: lookup as LookupFunction,
    finishRequest: (request) =>
      request.once('socket', (tcp) => tcp.once('connect', nextStep).once('secureConnect', nextStep)).end(),
  }
  const socket = new WebSocket(peerUrl(address, tls === null ? 'ws' : 'wss'), options).once('open', nextStep)
  let cancel = schedule(HANDSHAKE_TIMEOUT_MS, timedOut)
  return { socket, cancelTimeout: () => cancel() }
}

/** Callbacks for the outcome of a handshake on the dialling side. */
interface HandshakeCallbacks {
  /** @param refusal why this side refuses the responding replica; null if it does not */
  welcome(welcome: Welcome, refusal: Refusal | null): void
  /** @param isProved false if the refusal requires proof of the secret and lacks it */
  refusal(refusal: Refused, isProved: boolean): void
}

/**
 * Runs the dialling side of the handshake. Returns the message handler for the socket, which throws an `EpaxosError`
 * for an unexpected message.
 */
export function greet(
  socket: WebSocket,
  { identity, as, peer, secret }: Dialled,
  handshakeState: () => HandshakeState,
  callbacks: HandshakeCallbacks,
): (data: RawData, binary: boolean) => void {
  let nonces: Nonces | null = null
  let hasResponse = false
  return (data, binary) => {
    if (binary) throw new EpaxosError(ErrorCode.malformed, 'unexpected frame on an outgoing link')
    const response = readResponse(data as Buffer)
    if (hasResponse || (response.type === 'challenge') !== (nonces === null)) {
      throw new EpaxosError(ErrorCode.malformed, `invalid peer handshake: unexpected ${response.type}`)
    }
    if (response.type === 'challenge') {
      nonces = { challenge: response.nonce, hello: newNonce() }
      return socket.send(helloText(claimOf(identity, handshakeState(), as), peer, nonces, secret))
    }
    hasResponse = true
    const bothNonces = nonces as Nonces
    if (response.type === 'refusal') {
      const isProved = refusalIsProved(response, bothNonces, secret)
      // The details are logged, and an unauthenticated sender could put anything there.
      return callbacks.refusal(isProved ? response : { ...response, details: '' }, isProved || !needsProof(response))
    }
    const isProved = welcomeIsProved(response, as, bothNonces, secret)
    callbacks.welcome(response, refusalOfDialled(identity, response, peer) ?? (isProved ? null : 'secret'))
  }
}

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

const FRAME = { binary: true, compress: false } as const

/** The payload of the pings of {@link Arrivals}. Other pings are empty. */
const ARRIVED = 'arrived'

/** Dial errors that an operator can fix: too few file descriptors, or a host name that does not resolve. */
const FIXABLE = new Set(['EMFILE', 'ENFILE', 'ENOTFOUND', 'EAI_AGAIN', LOOK_UP_LATE])

/** Matches the error codes for an invalid certificate, or for a peer without TLS. */
const TLS_ERROR = /CERT|SSL|TLS|SIGNATURE|EPROTO/

interface DiallerOptions extends Dialled {
  /** Jitter, in [0, 1). */
  readonly random: () => number
}

/** An outgoing link, from the dial to its end. */
class OutgoingLink {
  readonly socket: WebSocket
  stage: 'dialled' | 'up' | 'left' = 'dialled'
  /** Closed by this side; anything that still arrives is ignored. */
  ended = false
  /** Cancels the timeout of the handshake, later the next ping. */
  cancelTimer = () => {}
  cancelStable = () => {}
  silentPings = 0
  readonly arrivals: Arrivals
  /** The peer is up but the link is not usable yet. It is redialled after {@link AGAIN_MS}, and no sooner. */
  again = false

  constructor(socket: WebSocket) {
    this.socket = socket
    this.arrivals = new Arrivals(() => socket.ping(ARRIVED))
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
  #onClosed: (() => void) | null = null

  /** Throws an `EpaxosError` with code `configuration` for an address that cannot be dialled. */
  constructor(options: DiallerOptions, handlers: TransportHandlers) {
    this.#options = options
    this.#handlers = handlers
    this.#backoff = new Backoff(options.random)
    peerUrl(options.address)
  }

  send(frame: Uint8Array): boolean {
    const link = this.#open
    if (link === null || link.socket.readyState !== WebSocket.OPEN) return false
    const { socket, arrivals } = link
    const { byteLength } = frame
    if (byteLength > MAX_FRAME_BYTES) return this.#giveUp(`outgoing frame of ${byteLength} bytes exceeds the limit`)
    if (socket.bufferedAmount + byteLength > MAX_BACKPRESSURE_BYTES) return this.#giveUp('send buffer is full')
    socket.send(frame, FRAME)
    arrivals.sent(byteLength)
    return true
  }

  buffered(): number {
    return this.#open === null ? 0 : unarrived(this.#open)
  }

  dial(): void {
    this.#cancelRedial = null
    const { peer } = this.#options
    const { socket, cancelTimeout } = dialPeer(this.#options, () => socket.terminate())
    const link = new OutgoingLink(socket)
    link.cancelTimer = cancelTimeout
    this.#link = link
    const onMessage = greet(socket, this.#options, () => this.#handlers.handshakeState(), {
      welcome: (welcome, refusal) => void this.#onWelcome(link, welcome, refusal),
      refusal: ({ reason, clusterId, details }, isProved) => {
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

  /** The peer is known to be up: shortens the current redial delay to the minimum. */
  hurry(): void {
    if (this.#cancelRedial === null || this.#fixedDelay) return
    this.#cancelRedial()
    this.#backoff.reset()
    this.#redial(this.#backoff.pause())
  }

  drop(): void {
    if (this.#link?.stage === 'up') this.#end(this.#link)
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

  async #onWelcome(link: OutgoingLink, welcome: Welcome, refusal: Refusal | null): Promise<void> {
    const { as, peer } = this.#options
    try {
      const verdict = refusal ?? (await this.#handlers.admit(peer, welcome, true, as))
      if (verdict === 'again') {
        link.again = true
        this.#end(link)
      } else if (verdict !== 'yes') throw new Error(describeRefusal(verdict))
      else if (!link.ended && link.socket.readyState === WebSocket.OPEN) this.#onUp(link, welcome)
    } catch (error) {
      this.#drop(link, `rejected handshake response from the address of replica ${peer}: ${(error as Error).message}`)
    }
  }

  #onUp(link: OutgoingLink, welcome: Welcome): void {
    const { cluster, epoch, replicas, clusterVersion, id, incarnation, address, clientUrl, known } = welcome
    link.cancelTimer()
    this.#reported = ''
    link.stage = 'up'
    link.cancelTimer = this.#options.schedule(PING_INTERVAL_MS, () => this.#ping(link))
    link.cancelStable = this.#options.schedule(STABLE_MS, () => this.#backoff.reset())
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
    })
  }

  /** Counts pings rather than time, so that a long turn of this process is not blamed on the peer. */
  #ping(link: OutgoingLink): void {
    if (link.silentPings === MAX_SILENT_PINGS) {
      this.#end(link)
      return
    }
    link.silentPings++
    if (!link.arrivals.sendPing()) link.socket.ping()
    link.cancelTimer = this.#options.schedule(PING_INTERVAL_MS, () => this.#ping(link))
  }

  #giveUp(why: string): false {
    const link = this.#link as OutgoingLink
    this.#drop(link, `link to replica ${this.#options.peer} closed: ${why}`)
    return false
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
    this.#link = null
    this.#open = null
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
