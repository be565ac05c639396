import { lookup } from 'node:dns/promises'
import { isIP } from 'node:net'
import type { WebSocket } from 'ws'
import { EpaxosError, ErrorCode, reasonOf } from '../../core/base/errors.ts'
import { START_NONCE_BYTES } from '../../core/codec/primitives/limits.ts'
import { CLUSTER_ID_BYTES, EARLIER_START_BYTES, MAX_EARLIER_STARTS } from '../codec/limits.ts'
import type { Credentials } from '../tls/credentials.ts'
import { onSecretRemoved, type Secrets } from '../tls/secrets.ts'
import { type Schedule, systemSchedule } from './backoff.ts'
import { type Dialled, dialPeer, greet } from './dial.ts'
import { Dialler } from './dialler.ts'
import { helloText, newNonce, readHello } from './handshake.ts'
import { announcedId, checkIdentity, claimOf, probeError } from './handshake-rules.ts'
import { type Address, HANDSHAKE_TIMEOUT_MS, parseAddress, peerUrl } from './links.ts'
import { Listener } from './listener.ts'
import { type LookUp, type NetLookup, netLookup, Resolver } from './resolver.ts'
import { type ChosenServer, chooseServer, secureServer } from './server.ts'
import type { Claim, HandshakeState, Identity, Transport, TransportHandlers } from './transport.ts'

/** A single handshake with the replica at an address, without keeping the link; see {@link Transport.probe}. */
export class Probe {
  /** The claim of the probed replica. */
  readonly claim: Promise<Claim>
  /** Resolves when the socket is closed, after {@link claim} has settled. */
  readonly closed: Promise<void>
  readonly #socket: WebSocket
  #reject: (error: EpaxosError) => void = () => {}

  /** Throws an `EpaxosError` with code `configuration` for an address that cannot be dialled. */
  constructor(dialled: Dialled, handshakeState: () => HandshakeState) {
    const { address } = dialled
    const unreachable = (why: string) =>
      this.end(new EpaxosError(ErrorCode.unreachable, `no replica responded at ${address}: ${why}`))
    const { socket, cancelTimeout } = dialPeer(dialled, () => unreachable(`timed out after ${HANDSHAKE_TIMEOUT_MS} ms`))
    this.#socket = socket
    this.claim = new Promise((resolve, reject) => {
      this.#reject = reject
      const onMessage = greet(socket, dialled, handshakeState, {
        welcome: ({ type: _type, signedText: _signedText, proof: _proof, ...claim }, refusal) => {
          if (refusal !== null) return this.end(probeError(address, 'is incompatible', refusal))
          resolve(claim)
          socket.terminate()
        },
        refusal: ({ reason }, isProved) =>
          this.end(
            isProved
              ? probeError(address, 'refused this replica', reason)
              : probeError(address, 'is incompatible', 'secret'),
          ),
      })
      socket.on('message', (data, binary) => {
        try {
          onMessage(data, binary)
        } catch (error) {
          unreachable((error as Error).message)
        }
      })
    })
    socket.on('error', (error) => unreachable(reasonOf(error)))
    this.closed = new Promise((resolve) => {
      socket.on('close', () => {
        cancelTimeout()
        unreachable('the connection closed during the handshake')
        resolve()
      })
    })
  }

  /** Aborts the probe. Has no effect once it has a result. */
  end(error: EpaxosError): void {
    this.#reject(error)
    this.#socket.terminate()
  }
}

export interface WebSocketTransportOptions {
  readonly identity: Identity
  /** Where this replica listens for its peers. */
  readonly listen: Address
  /** The peers to dial initially; see {@link Transport.become}. */
  readonly peers: ReadonlyMap<number, string>
  /** The hosts, in addition to those of the members, that may announce a later epoch; none by default. */
  readonly namedHosts?: readonly string[]
  /** Shared by all replicas; null if links need no proof. */
  readonly secret: Secrets
  /** The TLS credentials; absent or null for links without TLS. */
  readonly tls?: Credentials | null
  /** The server of the peer port; chosen automatically if absent. */
  readonly server?: ChosenServer
  /** Looks up the hosts of peers; the system's lookup if absent. */
  readonly lookUp?: LookUp
  /** Timers; the system's if absent. */
  readonly schedule?: Schedule
  /** Jitter, in [0, 1); `Math.random` if absent. */
  readonly random?: () => number
}

/** How a peer is dialled. */
interface Route {
  readonly address: string
  /** The id that this replica announces. */
  readonly as: number
}

/**
 * Links over WebSockets: one server for the links that the peers dial, one dialled link to each peer. Frames are
 * received only on the former and sent only on the latter.
 */
export class WebSocketTransport implements Transport {
  readonly #options: WebSocketTransportOptions
  readonly #schedule: Schedule
  readonly #lookup: NetLookup
  #identity: Identity
  /** The route to each peer, by id. */
  #routes: Map<number, Route>
  /** The dialler of each peer, by id; empty before the port is open. */
  #diallers = new Map<number, Dialler>()
  readonly #probes = new Set<Probe>()
  /** The sockets that are closing. They report no further events. */
  readonly #closing = new Set<Promise<void>>()
  #listener: Listener | null = null
  #handlers: TransportHandlers | null = null
  #stage: 'new' | 'running' | 'closed' = 'new'
  #unsubscribe = () => {}

  /** Throws an `EpaxosError` with code `configuration` for an impossible identity or address. */
  constructor(options: WebSocketTransportOptions) {
    const { identity, peers, lookUp, schedule = systemSchedule } = options
    this.#routes = routesOf(identity, peers)
    this.#identity = identity
    this.#options = options
    this.#schedule = schedule
    this.#lookup = netLookup(lookUp === undefined ? systemResolver : new Resolver(lookUp, schedule))
  }

  async start(handlers: TransportHandlers): Promise<void> {
    if (this.#listener !== null || this.#stage !== 'new')
      throw new EpaxosError('closed', 'the transport was already started or closed')
    const { listen, secret, namedHosts = [], tls = null, server } = this.#options
    this.#handlers = handlers
    const options = { secret, namedHosts, schedule: this.#schedule }
    const listener = new Listener(this.#identity, options, handlers, (peer) => this.#diallers.get(peer)?.hurry())
    this.#listener = listener
    const chosen = server ?? (await (tls === null ? chooseServer(null) : secureServer()))
    await listener.listen(chosen, listen, tls)
    if (this.#isClosed) return listener.close()
    this.#stage = 'running'
    // Nearly all links are as old as the removed secret, so all are closed, and the peers prove a secret again.
    this.#unsubscribe = onSecretRemoved(secret, () => {
      listener.become(this.#identity)
      for (const dialler of this.#diallers.values()) dialler.reconnect()
    })
    for (const [peer, route] of this.#routes) this.#dial(peer, route)
  }

  send(peer: number, frame: Uint8Array): boolean {
    return this.#diallers.get(peer)?.send(frame) ?? false
  }

  buffered(peer: number): number {
    return this.#diallers.get(peer)?.buffered() ?? 0
  }

  sendBulk(peer: number, frame: Uint8Array): boolean {
    return this.#diallers.get(peer)?.sendBulk(frame) ?? false
  }

  bulkInFlight(peer: number): number {
    return this.#diallers.get(peer)?.bulkInFlight() ?? 0
  }

  drop(peer: number): void {
    this.#listener?.drop(peer)
    this.#diallers.get(peer)?.drop()
  }

  become(identity: Identity, peers: ReadonlyMap<number, string>): void {
    const routes = routesOf(identity, peers)
    if (this.#isClosed) return
    this.#identity = identity
    this.#routes = routes
    this.#listener?.become(identity)
    this.#endProbes(new EpaxosError('unreachable', 'the membership epoch of this replica changed during the probe'))
    this.#hangUp()
    // The handlers of `down` may have called this again, or `dial`, or `close`.
    if (this.#routes !== routes || this.#stage !== 'running') return
    for (const [peer, route] of routes) if (!this.#diallers.has(peer)) this.#dial(peer, route)
  }

  dial(peer: number, address: string, as?: number): void {
    const route = { address, as: announcedId(this.#identity, peer, as) }
    peerUrl(address)
    const before = this.#routes.get(peer)
    if (this.#isClosed || (before?.address === address && before.as === route.as)) return
    this.#routes.set(peer, route)
    if (this.#stage !== 'running') return
    const dialler = this.#diallers.get(peer)
    this.#diallers.delete(peer)
    if (dialler !== undefined) this.#awaitEnd(dialler.close())
    // See above.
    if (this.#routes.get(peer) === route && !this.#isClosed) this.#dial(peer, route)
  }

  async probe(address: string, id: number): Promise<Claim> {
    const handlers = this.#handlers
    if (handlers === null || this.#stage !== 'running') throw new EpaxosError('closed', 'the transport is not running')
    const identity = this.#identity
    announcedId(identity, id)
    const { secret, tls = null } = this.#options
    const options = { identity, as: identity.id, secret, tls, lookup: this.#lookup, schedule: this.#schedule }
    const probe = new Probe({ ...options, peer: id, address }, () => handlers.handshakeState())
    this.#probes.add(probe)
    this.#awaitEnd(probe.closed)
    return await probe.claim.finally(() => this.#probes.delete(probe))
  }

  /** Closes the port and every link. `down` is reported for the links that were up; after that, nothing. */
  async close(): Promise<void> {
    if (!this.#isClosed) {
      this.#stage = 'closed'
      this.#unsubscribe()
      this.#listener?.close()
      this.#endProbes(new EpaxosError('closed', 'the replica is being closed'))
      this.#hangUp()
    }
    await Promise.all(this.#closing)
  }

  /** A method, because handlers and other callers change the stage meanwhile. */
  get #isClosed(): boolean {
    return this.#stage === 'closed'
  }

  #dial(peer: number, { address, as }: Route): void {
    const { secret, tls = null, random = Math.random } = this.#options
    const parts = { identity: this.#identity, secret, tls, lookup: this.#lookup, schedule: this.#schedule, random }
    const isName = isIP(parseAddress(address).host) === 0
    const source = () => (isName ? (this.#listener as Listener).sourceOf(peer) : '')
    const dialler = new Dialler({ ...parts, peer, address, as, source }, this.#handlers as TransportHandlers)
    this.#diallers.set(peer, dialler)
    dialler.dial()
  }

  /** Ends all dialled links: not those that the handlers of `down` dial meanwhile. */
  #hangUp(): void {
    const diallers = this.#diallers
    this.#diallers = new Map()
    for (const dialler of diallers.values()) this.#awaitEnd(dialler.close())
  }

  #endProbes(why: EpaxosError): void {
    for (const probe of this.#probes) probe.end(why)
  }

  #awaitEnd(end: Promise<void>): void {
    this.#closing.add(end)
    void end.then(() => this.#closing.delete(end))
  }
}

/**
 * How each peer is dialled. Throws an `EpaxosError` with code `configuration` for an impossible identity or address.
 */
function routesOf(identity: Identity, peers: ReadonlyMap<number, string>): Map<number, Route> {
  checkIdentity(identity, peers)
  assertAnnounceable(identity)
  const routes = new Map<number, Route>()
  for (const [peer, address] of peers) {
    if (peer === identity.id) continue
    peerUrl(address)
    routes.set(peer, { address, as: identity.id })
  }
  return routes
}

/** All transports of this process use one resolver, because they share its threads. */
const systemResolver = new Resolver((host) => lookup(host, { all: true }), systemSchedule)

/** Checks that peers can parse this replica's hello. */
function assertAnnounceable(identity: Identity): void {
  const handshakeState = {
    start: { number: 1, nonce: new Uint8Array(START_NONCE_BYTES) },
    journal: 1,
    earlier: new Uint8Array(MAX_EARLIER_STARTS * EARLIER_START_BYTES),
    clusterId: '0'.repeat(2 * CLUSTER_ID_BYTES),
    bootstrapped: false,
  }
  const text = helloText(
    claimOf(identity, handshakeState, 0),
    0,
    { challenge: '', hello: newNonce() },
    new Uint8Array(1),
    newNonce(),
  )
  try {
    readHello(new TextEncoder().encode(text))
  } catch (cause) {
    throw new EpaxosError('configuration', `invalid replica identity: ${(cause as Error).message}`, { cause })
  }
}
