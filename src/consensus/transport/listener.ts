import { isIPv6, SocketAddress } from 'node:net'
import { rowOf } from '../../core/protocol/membership.ts'
import { descriptorsForUnauthenticated } from '../system/limits.ts'
import type { Credentials } from '../tls/credentials.ts'
import type { Secrets } from '../tls/secrets.ts'
import type { Schedule } from './backoff.ts'
import { type Differences, differencesIn } from './differences.ts'
import {
  challengeText,
  type ForeignHello,
  type Hello,
  helloIsProved,
  type Nonces,
  newNonce,
  readHello,
  refusalText,
  welcomeText,
} from './handshake.ts'
import { claimOf, otherCommands, refusalOfDialler, whyTooOld } from './handshake-rules.ts'
import type { AcceptedSocket, LinkServer, SocketEvents } from './link-server.ts'
import {
  type Address,
  HANDSHAKE_TIMEOUT_MS,
  listeningHost,
  PEER_PATH,
  PING_INTERVAL_MS,
  parseAddress,
  plainHost,
} from './links.ts'
import type { ChosenServer } from './server.ts'
import { type Claim, type Identity, MAX_FRAME_BYTES, type Refusal, type TransportHandlers } from './transport.ts'

/**
 * Links that may be open without being admitted. Each can hold one unfinished frame, so their number bounds that
 * memory.
 */
export const MAX_UNAUTHENTICATED = 64

/** The accepting side sends only the handshake, pings and pongs; unsent bytes beyond this close the link. */
const MAX_RESPONSE_BACKPRESSURE_BYTES = 64 << 10

/**
 * A link that delivers some bytes between two pings, but fewer than this, carries only heartbeats and queues nothing. A
 * link that delivers nothing may be in the middle of a large frame.
 */
const BUSY_LINK_BYTES = 8192

/** A connection without a byte for this long is closed; the dialler sends one at least every 2 s. */
const SILENT_LINK_MS = 8000

export interface ListenerOptions {
  readonly secret: Secrets
  /** The hosts, in addition to those of the members, that may announce a later epoch. */
  readonly namedHosts: readonly string[]
  readonly schedule: Schedule
}

/** The main or the bulk connection of an incoming link; without its socket once it is closed. */
class IncomingLink {
  /** Increases with every link. Of two links from one peer, the newer one is kept. */
  readonly serial: number
  readonly challenge = newNonce()
  socket: AcceptedSocket | null
  stage: 'challenged' | 'admitting' | 'admitted' = 'challenged'
  /** The admitted dialler, or −1. */
  peer = -1
  /** The other connection of the link, once the bulk connection has joined. They close together. */
  twin: IncomingLink | null = null
  /** The bytes received since the last ping was due. */
  receivedBytes = 0
  differences: Differences | null = null
  cancelTimeout = () => {}

  constructor(serial: number, socket: AcceptedSocket) {
    this.serial = serial
    this.socket = socket
  }
}

/** Accepts the links that peers dial, and receives frames from admitted peers. */
export class Listener {
  #identity: Identity
  readonly #options: ListenerOptions
  readonly #handlers: TransportHandlers
  readonly #hurry: (peer: number) => void
  readonly #links = new Set<IncomingLink>()
  readonly #admitted = new Map<number, IncomingLink>()
  #server: LinkServer | null = null
  #cancelPings: (() => void) | null = null
  #serial = 0

  /** @param hurry called when a peer is admitted and hence known to be up, to dial it now */
  constructor(
    identity: Identity,
    options: ListenerOptions,
    handlers: TransportHandlers,
    hurry: (peer: number) => void,
  ) {
    this.#identity = identity
    this.#options = options
    this.#handlers = handlers
    this.#hurry = hurry
  }

  /** Rejects with code `configuration` if it cannot listen on the address. */
  async listen(chosen: ChosenServer, address: Address, tls: Credentials | null): Promise<void> {
    const options = {
      path: PEER_PATH,
      maxMessageBytes: MAX_FRAME_BYTES,
      maxUnsentBytes: MAX_RESPONSE_BACKPRESSURE_BYTES,
      silentMs: SILENT_LINK_MS,
      pings: false,
      maxUnauthenticated: descriptorsForUnauthenticated(MAX_UNAUTHENTICATED),
      requestMs: HANDSHAKE_TIMEOUT_MS,
      tls,
    }
    const host = await listeningHost(address.host)
    const server = chosen.open(options, {
      opened: (socket) => this.#onOpen(socket),
      dropped: (why) => this.#handlers.dropped('connection', why),
    })
    await server.listen({ ...address, host })
    this.#server = server
  }

  /** Closes every link, admitted or not, and uses the new identity from now on. Nothing is reported. */
  become(identity: Identity): void {
    this.#identity = identity
    for (const link of [...this.#links]) this.#hangUp(link)
  }

  /** The IP address from which the peer's authenticated link comes; empty if it has no open link. */
  sourceOf(peer: number): string {
    const address = this.#admitted.get(peer)?.socket?.remoteAddress ?? ''
    // uWebSockets.js writes IPv6 addresses in full, including those that stand for an IPv4 address.
    return isIPv6(address) ? plainHost(new SocketAddress({ address, family: 'ipv6' }).address) : address
  }

  drop(peer: number): void {
    const link = this.#admitted.get(peer)
    if (link !== undefined) this.#hangUp(link)
  }

  /** Closes the port and every incoming link. */
  close(): void {
    const server = this.#server
    this.#server = null
    this.#cancelPings?.()
    this.#cancelPings = null
    server?.close()
  }

  /** These pings prove liveness to diallers whose own pings are queued behind unsent frames. */
  #pingLater(): void {
    this.#cancelPings = this.#options.schedule(PING_INTERVAL_MS, () => {
      this.#cancelPings = null
      for (const link of this.#admitted.values()) {
        if (link.receivedBytes === 0 || link.receivedBytes >= BUSY_LINK_BYTES) link.socket?.ping()
        link.receivedBytes = 0
      }
      if (this.#admitted.size > 0) this.#pingLater()
    })
  }

  #onOpen(socket: AcceptedSocket): SocketEvents {
    const link = new IncomingLink(++this.#serial, socket)
    link.cancelTimeout = this.#options.schedule(HANDSHAKE_TIMEOUT_MS, () =>
      this.#drop(link, 'timed out waiting for hello'),
    )
    this.#links.add(link)
    socket.send(challengeText(link.challenge))
    return {
      message: (bytes, binary) => this.#onMessage(link, bytes, binary),
      received: (partialBytes) => {
        if (partialBytes > 0 && link.stage === 'admitted' && link.socket !== null) this.#handlers.receiving(link.peer)
      },
      closed: (reason) => this.#onClose(link, reason),
    }
  }

  #onMessage(link: IncomingLink, bytes: Uint8Array, binary: boolean): void {
    if (link.socket === null) return
    link.receivedBytes += bytes.length
    if (link.stage === 'admitted' && binary) {
      if (!this.#handlers.frame(link.peer, link.differences?.expand(bytes) ?? bytes)) this.#hangUp(link)
    } else if (link.stage === 'admitted') this.#drop(link, `unexpected text message from replica ${link.peer}`)
    else if (link.stage === 'admitting') this.#drop(link, 'unexpected message before welcome')
    else if (binary) this.#drop(link, 'unexpected frame before hello')
    else this.#onHello(link, bytes)
  }

  #onHello(link: IncomingLink, bytes: Uint8Array): void {
    link.cancelTimeout()
    try {
      const hello = readHello(bytes)
      const { nonces, refusal } = this.#judge(link, hello)
      if (refusal !== null) this.#refuse(link, refusal, nonces, this.#detailsOf(link, refusal, hello))
      else if ('joins' in hello) this.#join(link, hello, nonces)
      else void this.#admit(link, hello as Hello, nonces)
    } catch (error) {
      this.#drop(link, (error as Error).message)
    }
  }

  /**
   * The order of the reasons: cluster, version, commands, replicas, row, secret, certificate. The directory is checked
   * last, in {@link #admit}.
   */
  #judge(link: IncomingLink, hello: Hello | ForeignHello): { nonces: Nonces; refusal: Refusal | null } {
    const { challenge } = link
    if (hello.type === 'foreign') return { nonces: { challenge, hello: '' }, refusal: 'version' }
    const unproved = helloIsProved(hello, challenge, this.#options.secret) ? null : 'secret'
    const refusal = refusalOfDialler(this.#identity, this.#handlers.handshakeState(), hello, hello.to) ?? unproved
    return { nonces: { challenge, hello: hello.nonce }, refusal: refusal ?? this.#whyNotNamed(link, hello) }
  }

  /** Unauthenticated peers learn nothing about the state machine. */
  #detailsOf({ challenge }: IncomingLink, refusal: Refusal, hello: Hello | ForeignHello): string {
    if (hello.type === 'foreign' || !helloIsProved(hello, challenge, this.#options.secret)) return ''
    if (refusal === 'version') return whyTooOld(this.#identity, hello)
    return refusal === 'commands' ? otherCommands(this.#identity, hello) : ''
  }

  /**
   * Checks that the certificate is valid for the host at which the peer is dialled, so that other certificates cannot
   * impersonate a replica. A non-member supplies that address itself. But a later epoch replaces the state, so only a
   * member's host or one that the operator has listed may announce one; otherwise this throws an Error. (New members
   * are dropped for this reason too, until this replica has caught up with the others.)
   *
   * For a member, the address comes from the membership, not from the hello. So the certificate of one replica cannot
   * serve another, unless they share a host.
   */
  #whyNotNamed({ socket }: IncomingLink, { id, address, epoch }: Hello): Refusal | null {
    if (socket === null || !socket.isSecure) return null
    const { members } = this.#identity
    const hosts = (members?.members ?? []).map((member) => parseAddress(member.address).host)
    const known = members === null ? undefined : hosts[rowOf(members, id)]
    const host = known ?? (address === '' ? '' : parseAddress(address).host)
    if (!socket.certificateCovers(host)) return 'certificate'
    if (members === null || epoch <= members.epoch || [...hosts, ...this.#options.namedHosts].includes(host))
      return null
    const what = `replica ${id} announced a later epoch from a host that belongs to no member: ${host}`
    throw new Error(`${what}; if it is a new member, add its address to --peers and restart this replica`)
  }

  async #admit(link: IncomingLink, hello: Hello, nonces: Nonces): Promise<void> {
    link.stage = 'admitting'
    try {
      const verdict = await this.#handlers.admit(hello.id, hello, false, hello.to)
      if (verdict === 'yes' || verdict === 'again') this.#welcome(link, hello, nonces)
      else this.#refuse(link, verdict, nonces)
    } catch (error) {
      this.#drop(link, `failed to admit replica ${hello.id}: ${(error as Error).message}`)
    }
  }

  /** Adds a bulk connection to its link. Only the admitted dialler knows the challenge of that link. */
  #join(bulk: IncomingLink, hello: Hello, nonces: Nonces): void {
    const main = this.#admitted.get(hello.id)
    if (main === undefined || main.challenge !== hello.joins || main.twin !== null) return this.#hangUp(bulk)
    main.twin = bulk
    bulk.twin = main
    this.#open(bulk, hello, nonces)
  }

  #welcome(link: IncomingLink, hello: Hello, nonces: Nonces): void {
    if (link.socket === null) return
    const peer = hello.id
    const other = this.#admitted.get(peer)
    if (other !== undefined && other.serial > link.serial) {
      this.#hangUp(link)
      return
    }
    if (other !== undefined) this.#hangUp(other)
    this.#admitted.set(peer, link)
    link.differences = differencesIn(hello)
    if (this.#cancelPings === null) this.#pingLater()
    this.#open(link, hello, nonces)
    this.#hurry(peer)
  }

  #open(link: IncomingLink, { id, to }: Hello, nonces: Nonces): void {
    link.stage = 'admitted'
    link.peer = id
    link.socket?.markAuthenticated()
    link.socket?.send(welcomeText(this.#claim(to), id, nonces, this.#options.secret))
  }

  /** @param as the id by which this replica was dialled; a learner has no other */
  #claim(as: number): Claim {
    return claimOf(this.#identity, this.#handlers.handshakeState(), as)
  }

  #refuse(link: IncomingLink, reason: Refusal, nonces: Nonces, details = ''): void {
    if (link.socket === null) return
    this.#handlers.dropped('refused', `link refused: ${details === '' ? reason : `${reason}: ${details}`}`)
    link.socket.send(refusalText(reason, this.#claim(-1).clusterId, nonces, this.#options.secret, details))
    const { socket } = link
    this.#detach(link)
    socket.end(1000)
  }

  #drop(link: IncomingLink, why: string): void {
    if (link.socket === null) return
    this.#handlers.dropped(link.stage === 'admitted' ? 'link' : 'handshake', why)
    this.#hangUp(link)
  }

  #hangUp(link: IncomingLink): void {
    const socket = link.socket
    this.#detach(link)
    socket?.close()
  }

  #onClose(link: IncomingLink, reason: string): void {
    if (link.socket === null) return
    const { stage, peer } = link
    this.#detach(link)
    // The server itself closes a link that violates the WebSocket protocol, and reports the reason.
    if (reason !== '' && stage === 'admitted') this.#handlers.dropped('link', `link from replica ${peer}: ${reason}`)
    else if (stage === 'challenged' && this.#server !== null) {
      this.#handlers.dropped('handshake', `link closed before hello: ${reason}`)
    }
  }

  /** From here on the socket of the link is not touched, and nothing more is reported about it. */
  #detach(link: IncomingLink): void {
    if (link.socket === null) return
    link.socket = null
    link.cancelTimeout()
    this.#links.delete(link)
    if (this.#admitted.get(link.peer) === link) this.#admitted.delete(link.peer)
    if (link.twin !== null) this.#hangUp(link.twin)
  }
}
