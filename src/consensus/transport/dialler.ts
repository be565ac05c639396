import type { LookupFunction } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import WebSocket, { type ClientOptions, type RawData } from 'ws'
import { EpaxosError, ErrorCode, reasonOf } from '../errors.ts'
import type { Credentials } from '../tls/credentials.ts'
import { AGAIN_MS, Backoff, type Schedule, STABLE_MS } from './backoff.ts'
import {
  helloText,
  MAX_HANDSHAKE_BYTES,
  type Nonces,
  needsProof,
  newNonce,
  type Refused,
  readAnswer,
  refusalIsProved,
  type Welcome,
  welcomeIsProved,
} from './handshake.ts'
import { claimOf, refusalOfDialled, wrongDirectory } from './handshake-rules.ts'
import { HANDSHAKE_TIMEOUT_MS, PING_INTERVAL_MS, peerUrl } from './links.ts'
import { LOOK_UP_LATE, type NetLookup } from './resolver.ts'
import {
  type Identity,
  MAX_BACKPRESSURE_BYTES,
  MAX_FRAME_BYTES,
  type Refusal,
  type Standing,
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

/** Whom a replica dials, and as whom. */
export interface Dialled {
  readonly identity: Identity
  /** The id that this replica says. */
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
 * A WebSocket to the peer port at the address. With TLS the certificate that answers must name that host. Throws an
 * `EpaxosError` with code `configuration` for an address that cannot be dialled.
 */
export function dialPeer({ address, lookup, tls }: Dialled): WebSocket {
  const options = { ...DIAL_OPTIONS, lookup: lookup as LookupFunction }
  if (tls === null) return new WebSocket(peerUrl(address), options)
  const secure: ClientOptions & ConnectionOptions = { ...options, secureContext: tls.context, rejectUnauthorized: true }
  return new WebSocket(peerUrl(address, 'wss'), secure)
}

/** How a handshake ends, by its side that dialled. */
interface Answers {
  /** @param refusal why there is no link to whoever answered; null if nothing prevents it */
  welcome(welcome: Welcome, refusal: Refusal | null): void
  /** @param isProved false if it must prove that it knows the secret, and does not */
  refusal(refusal: Refused, isProved: boolean): void
}

/**
 * The handshake of the side that dialled. Returns what takes the messages on the socket, and throws an `EpaxosError`
 * for one that does not belong there.
 */
export function greet(
  socket: WebSocket,
  { identity, as, peer, secret }: Dialled,
  standing: () => Standing,
  answers: Answers,
): (data: RawData, binary: boolean) => void {
  let nonces: Nonces | null = null
  let isAnswered = false
  return (data, binary) => {
    if (binary) throw new EpaxosError(ErrorCode.malformed, 'frame on a link that this side dialled')
    const answer = readAnswer(data as Buffer)
    if (isAnswered || (answer.type === 'challenge') !== (nonces === null)) {
      throw new EpaxosError(ErrorCode.malformed, `handshake: a ${answer.type} out of turn`)
    }
    if (answer.type === 'challenge') {
      nonces = { challenge: answer.nonce, hello: newNonce() }
      return socket.send(helloText(claimOf(identity, standing(), as), peer, nonces, secret))
    }
    isAnswered = true
    const said = nonces as Nonces
    if (answer.type === 'refusal') {
      const isProved = refusalIsProved(answer, said, secret)
      // People read the details: a stranger could write anything there.
      return answers.refusal(isProved ? answer : { ...answer, details: '' }, isProved || !needsProof(answer))
    }
    const isProved = welcomeIsProved(answer, as, said, secret)
    answers.welcome(answer, refusalOfDialled(identity, answer, peer) ?? (isProved ? null : 'secret'))
  }
}

/** Less is not worth a question. */
const MUCH_BYTES = 64 << 10

/** A ping that takes so much longer than the fastest one waits behind frames, or for a peer that is busy. */
const LATE_MS = 250

/** A usual round trip, before one was measured. */
const FAR_MS = 250

/**
 * What was sent on a link and has not arrived. The system takes megabytes from a process at once: on a slow line they
 * need many seconds, while the socket says that nothing waits. So a ping follows the frames, one at a time. Its pong
 * proves that what was sent before has arrived.
 */
class Arrivals {
  readonly #ping: () => void
  #sent = 0
  #arrived = 0
  #fastestMs = Number.POSITIVE_INFINITY
  /** What had been sent before the ping that is under way, and when that left, in ms; null if there is none. */
  #asked: { readonly sent: number; readonly atMs: number } | null = null

  /** @param ping sends one behind all that was sent */
  constructor(ping: () => void) {
    this.#ping = ping
  }

  sent(bytes: number): void {
    this.#sent += bytes
    if (this.#sent - this.#arrived >= MUCH_BYTES) this.ask()
  }

  /** Sends a ping; returns false if one is under way. */
  ask(): boolean {
    if (this.#asked !== null) return false
    this.#asked = { sent: this.#sent, atMs: performance.now() }
    this.#ping()
    return true
  }

  /** Its pong has come. */
  answered(): void {
    if (this.#asked === null) return
    const { sent, atMs } = this.#asked
    this.#asked = null
    this.#fastestMs = Math.min(this.#fastestMs, performance.now() - atMs)
    this.#arrived = sent
    this.sent(0)
  }

  /** Bytes that are on their way; 0 if they are few, and while they arrive as fast as ever. */
  get lateBytes(): number {
    const onTheirWay = this.#sent - this.#arrived
    if (this.#asked === null || onTheirWay < MUCH_BYTES) return 0
    const usualMs = this.#fastestMs === Number.POSITIVE_INFINITY ? FAR_MS : this.#fastestMs
    return performance.now() - this.#asked.atMs > usualMs + LATE_MS ? onTheirWay : 0
  }
}

/** After this many pings without a sign of life the link is closed. */
export const MAX_SILENT_PINGS = 3

const FRAME = { binary: true, compress: false } as const

/** What the pings of {@link Arrivals} say; others say nothing. */
const ARRIVED = 'arrived'

/** Errors of a dial that an operator can mend: too few descriptors, or a name that is wrong or not found. */
const MENDABLE = new Set(['EMFILE', 'ENFILE', 'ENOTFOUND', 'EAI_AGAIN', LOOK_UP_LATE])

/** Codes of errors that say what is wrong with a certificate, or that the other side has no TLS. */
const OF_TLS = /CERT|SSL|TLS|SIGNATURE|EPROTO/

interface DiallerOptions extends Dialled {
  /** Jitter, in [0, 1). */
  readonly random: () => number
}

/** An outgoing link, from the dial to its end. */
class OutgoingLink {
  readonly socket: WebSocket
  stage: 'dialled' | 'up' | 'left' = 'dialled'
  /** Given up by this side: what still arrives on it is ignored. */
  ended = false
  /** Cancels the timeout of the handshake, later the next ping. */
  cancelTimer = () => {}
  cancelStable = () => {}
  silentPings = 0
  readonly arrivals: Arrivals
  /**
   * The peer is there, and this side waits for something else: the peer is dialled again after {@link AGAIN_MS}, not
   * sooner.
   */
  again = false

  constructor(socket: WebSocket) {
    this.socket = socket
    this.arrivals = new Arrivals(() => socket.ping(ARRIVED))
  }
}

/** Keeps one link to one peer: dials, greets, sends, watches, and dials again. */
export class Dialler {
  readonly #options: DiallerOptions
  readonly #handlers: TransportHandlers
  readonly #backoff: Backoff
  #link: OutgoingLink | null = null
  /** The link while frames may be sent. */
  #open: OutgoingLink | null = null
  #cancelRedial: (() => void) | null = null
  /** The code of the last error of {@link MENDABLE} that was reported, since the link was last up. */
  #reported = ''
  /** The current pause must not be cut short. */
  #patient = false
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
    if (byteLength > MAX_FRAME_BYTES) return this.#giveUp(`frame of ${byteLength} bytes to send`)
    if (socket.bufferedAmount + byteLength > MAX_BACKPRESSURE_BYTES) return this.#giveUp('backlog')
    socket.send(frame, FRAME)
    arrivals.sent(byteLength)
    return true
  }

  buffered(): number {
    return this.#open === null ? 0 : unarrived(this.#open)
  }

  dial(): void {
    this.#cancelRedial = null
    const { peer, schedule } = this.#options
    const socket = dialPeer(this.#options)
    const link = new OutgoingLink(socket)
    link.cancelTimer = schedule(HANDSHAKE_TIMEOUT_MS, () => socket.terminate())
    this.#link = link
    const take = greet(socket, this.#options, () => this.#handlers.standing(), {
      welcome: (welcome, refusal) => void this.#onWelcome(link, welcome, refusal),
      refusal: ({ reason, clusterId, details }, isProved) => {
        if (!isProved) return this.#drop(link, 'handshake: a refusal without the secret')
        this.#end(link)
        this.#handlers.refused(peer, reason, clusterId, details)
      },
    })
    socket.on('message', (data, binary) => {
      if (link.ended) return
      try {
        take(data, binary)
      } catch (error) {
        this.#drop(link, (error as Error).message)
      }
    })
    socket.on('pong', (said) => {
      link.silentPings = 0
      if (said.length > 0) link.arrivals.answered()
    })
    socket.on('ping', () => {
      // A peer that pings is alive, but may not hear. Its pings count only while the pings of this side wait behind a
      // backlog.
      if (unarrived(link) > 0) link.silentPings = 0
    })
    socket.on('error', (error) => this.#onError(error))
    socket.on('close', () => this.#onClose(link))
  }

  /** The peer is known to be there: shortens the current pause to the shortest one. */
  hurry(): void {
    if (this.#cancelRedial === null || this.#patient) return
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
      } else if (verdict !== 'yes') throw new Error(wrongDirectory(verdict))
      else if (!link.ended && link.socket.readyState === WebSocket.OPEN) this.#onUp(link, welcome)
    } catch (error) {
      this.#drop(link, `welcome from the address of replica ${peer}: ${(error as Error).message}`)
    }
  }

  #onUp(link: OutgoingLink, welcome: Welcome): void {
    const { cluster, epoch, replicas, level, id, incarnation, address, clientUrl, known } = welcome
    link.cancelTimer()
    this.#reported = ''
    link.stage = 'up'
    link.cancelTimer = this.#options.schedule(PING_INTERVAL_MS, () => this.#ping(link))
    link.cancelStable = this.#options.schedule(STABLE_MS, () => this.#backoff.reset())
    this.#open = link
    this.#handlers.up(id, { cluster, epoch, replicas, level, id, incarnation, address, clientUrl, known })
  }

  /** Counts pings, not time: a long turn of this process is not the fault of the peer. */
  #ping(link: OutgoingLink): void {
    if (link.silentPings === MAX_SILENT_PINGS) {
      this.#end(link)
      return
    }
    link.silentPings++
    if (!link.arrivals.ask()) link.socket.ping()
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
   * A peer that is not there is not worth a line; a violation of the WebSocket rules is. So is what an operator can
   * mend, a wrong name or too few descriptors, but not for every dial.
   */
  #onError(error: Error & { code?: string }): void {
    if (this.#onClosed !== null) return
    const { code = '' } = error
    const message = reasonOf(error)
    const unruly = code.startsWith('WS_ERR_') || message.startsWith('Unexpected server response')
    const mendable = (MENDABLE.has(code) || OF_TLS.test(code)) && code !== this.#reported
    if (mendable) this.#reported = code
    if (unruly || mendable) this.#handlers.dropped('link', `link to replica ${this.#options.peer}: ${message}`)
  }

  #onClose(link: OutgoingLink): void {
    link.cancelTimer()
    link.cancelStable()
    this.#link = null
    this.#open = null
    if (link.stage === 'up') this.#handlers.down(this.#options.peer)
    if (this.#onClosed !== null) return this.#onClosed()
    this.#patient = link.again
    this.#redial(link.again ? AGAIN_MS : this.#backoff.pause())
  }

  #redial(pauseMs: number): void {
    this.#cancelRedial = this.#options.schedule(pauseMs, () => this.dial())
  }
}

/** Bytes that wait on their way to the peer. */
function unarrived({ socket, arrivals }: OutgoingLink): number {
  return Math.max(socket.bufferedAmount, arrivals.lateBytes)
}
