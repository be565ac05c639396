import { createServer, type IncomingMessage, type Server, type ServerOptions, type ServerResponse } from 'node:http'
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https'
import type { Socket } from 'node:net'
import { systemRuntime } from '../../consensus/base/runtime.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import type { PortMetrics } from '../../consensus/metrics/metrics.ts'
import { ANNOUNCE_MS, type DrainStage } from '../../consensus/node/base/drain.ts'
import { guardedLogger, type Logger } from '../../consensus/node/base/logger.ts'
import { type Requests, requestsOf } from '../../consensus/node/base/requests.ts'
import type { Replica } from '../../consensus/node/replica.ts'
import type { SecretFile, Secrets } from '../../consensus/tls/secrets.ts'
import { listen } from '../../consensus/transport/links.ts'
import { UnauthenticatedConnections, watchHandshakes } from '../../consensus/transport/unauthenticated.ts'
import { WsAcceptor } from '../../consensus/transport/ws-acceptor.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { Accounts, secretOfPort } from '../auth/accounts.ts'
import { hangUpOnOutage } from '../outages.ts'
import { ERROR_MAPPINGS } from '../outcomes.ts'
import { ShardMap } from '../shards.ts'
import { CLIENT_SOCKET_OPTIONS, ClientWebSockets } from '../websocket/client-websockets.ts'
import { Access } from './access.ts'
import { HttpConnection } from './connection.ts'
import { CountedRequest } from './counted-request.ts'
import { Diagnostics } from './diagnostics.ts'
import { HttpReply } from './reply.ts'
import {
  BadRequest,
  bad,
  CLIENT_PATH,
  checkHeaderCount,
  MAX_HEADER_BYTES,
  MAX_HEADER_LINES,
  NO_WEBSOCKET,
  readHead,
  TOO_MANY_CONNECTIONS,
} from './request.ts'
import { Routes } from './routes.ts'

/** Node reads ahead of a paused socket or request until it holds this much. The default depends on its version. */
const HIGH_WATER_MARK_BYTES = 16 << 10

/** The time limit for the header lines of a request, and for the whole request with its body. */
export const HEADERS_TIMEOUT_MS = 10_000
const REQUEST_TIMEOUT_MS = 60_000

/**
 * The idle timeout exceeds the 60 s of common proxies, so that the proxy closes first and never sends a request on a
 * connection that the server is closing.
 */
const KEEP_ALIVE_MS = 75_000

/** Connections allowed beyond the limit while their refusal is being delivered. */
const MAX_REFUSED = 8

/** The minimum interval between warnings about the connection limit. */
const WARNING_INTERVAL_MS = 10_000

const CHECK_MS = 1000

/**
 * The limit on connections that have neither sent an authorized request nor completed the WebSocket handshake. Beyond
 * it, the oldest is closed.
 */
export const MAX_UNAUTHENTICATED = 256

/** The time for which a new connection is safe from eviction, so that it can send its request. */
const EVICTION_GRACE_MS = 250

export interface ServeOptions {
  /** Where to listen; port 0 lets the system choose. */
  readonly host: string
  readonly port: number
  /** The secret that clients must present: at least 8 bytes, or null for none. Default: that of the replica. */
  readonly secret?: Uint8Array | string | SecretFile | null
  /** Web origins allowed besides the replica's own, e.g. `https://example.org`. */
  readonly allowedOrigins?: readonly string[]
  /** Paths served without authentication: any of `livez`, `readyz` and `metrics`. Default: `livez` and `readyz`. */
  readonly openPaths?: readonly string[]
  /**
   * The maximum number of open connections. At the limit, unauthenticated and then idle connections are closed; if
   * there are none, the new connection is refused. No limit if absent.
   */
  readonly maxConnections?: number
  /** The entries `FIRST-LAST=HOST:PORT` of all shards, as for `--redis-shards` (docs/shards.md). None by default. */
  readonly shards?: readonly string[]
  readonly logger?: Logger
  /**
   * While this returns false, `/readyz` responds with 503, and a scrape does not start the sampling of the event loop.
   * Client requests are still served.
   */
  readonly isPrepared?: () => boolean
}

const OPTIONS: readonly string[] = [
  'host',
  'port',
  'secret',
  'allowedOrigins',
  'openPaths',
  'maxConnections',
  'shards',
  'logger',
  'isPrepared',
]

export interface ClientServer {
  readonly port: number
  /** Closes the port and every connection. Drain and close the replica first, so that no request fails. */
  close(): Promise<void>
  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Serves a replica to clients: HTTP and the client library's WebSocket on one port. It can be called while the replica
 * is still replaying its journal; requests are refused until the replica is ready. Rejects with an `EpaxosError` with
 * code `configuration` for invalid options, including a non-loopback address without a secret, or without TLS
 * (see `ReplicaOptions.tls`).
 */
export function serveClients(replica: Replica, options: ServeOptions): Promise<ClientServer>
/** @internal */
export function serveClients(replica: Replica | Requests, options: ServeOptions): Promise<ClientServer>
export async function serveClients(given: Replica | Requests, options: ServeOptions): Promise<ClientServer> {
  const replica = requestsOf(given)
  assertNames('a server', options, OPTIONS, ErrorCode.configuration)
  const { host, port: wanted } = options
  if (typeof host !== 'string' || !(wanted >= 0 && wanted <= 65_535)) {
    throw new EpaxosError(
      ErrorCode.configuration,
      `invalid listen address: must be a host and a port from 0 to 65535, got ${host}, ${wanted}`,
    )
  }
  const secret = secretOfPort(replica, host, options.secret)
  const server = new ClientPort(replica, { ...options, secret })
  const port = await server.listen()
  const close = () => server.close()
  return { port, close, [Symbol.asyncDispose]: close }
}

/** The grace period for in-flight responses when the port closes. */
const CLOSE_MS = 200

/** Node's own parser reads plain HTTP; `ws` takes over the requests for the clients' WebSocket. */
class ClientPort {
  readonly replica: Requests
  readonly shards: ShardMap | null
  readonly accounts: Accounts
  readonly access: Access
  readonly diagnostics: Diagnostics
  readonly logger: Logger
  readonly isPrepared: () => boolean
  readonly #options: ServeOptions
  readonly #webSockets: ClientWebSockets
  readonly #acceptor = new WsAcceptor(CLIENT_SOCKET_OPTIONS, (connection) => this.#unauthenticated.delete(connection))
  readonly #routes: Routes
  readonly #server: Server | TlsServer
  #endHandshakes = () => {}
  readonly #connections = new Map<Socket, HttpConnection>()
  readonly #unauthenticated = new UnauthenticatedConnections<Socket>({
    limit: MAX_UNAUTHENTICATED,
    graceMs: EVICTION_GRACE_MS,
    evict: (connection) => connection.destroy(),
  })
  #endFlush: () => void = () => {}
  #endOutages: () => void = () => {}
  /** Connections beyond the limit that no log line has reported yet, and the time of the last log line. */
  #beyondLimit = 0
  #warnedAtMs = Number.NEGATIVE_INFINITY

  constructor(replica: Requests, options: ServeOptions & { readonly secret: Secrets }) {
    const { host, allowedOrigins = [], openPaths, secret, isPrepared = () => true } = options
    const logger = guardedLogger(options.logger)
    this.#options = options
    this.replica = replica
    this.logger = logger
    this.isPrepared = isPrepared
    this.shards = ShardMap.parse(replica.quickStatus().cluster, options.shards)
    this.accounts = new Accounts(replica, secret, logger, this.shards)
    this.access = new Access(replica, this.accounts, host, allowedOrigins, openPaths)
    this.diagnostics = new Diagnostics(replica)
    this.#webSockets = new ClientWebSockets(replica, this.accounts, logger)
    this.#routes = new Routes(this)
    this.#server = this.#createServer()
  }

  async listen(): Promise<number> {
    const { host, port: wanted } = this.#options
    const port = await listen(this.#server, { host, port: wanted })
    this.#server.on('error', (error) =>
      this.logger.warn({ error: error.message }, 'failed to accept client connection'),
    )
    this.access.listening(port)
    this.replica.security.recordListener(host, 'clients')
    this.diagnostics.start()
    this.#endFlush = this.replica.events.turn.add(() => {
      this.accounts.refresh()
      this.#webSockets.flush()
    })
    this.#endOutages = hangUpOnOutage(this.replica, this.#server, systemRuntime, () => {
      this.#endHandshakes()
      this.#webSockets.flush()
      this.#webSockets.close()
      for (const connection of this.#connections.values()) connection.hangUp()
    })
    this.replica.drain.ports.add(this)
    return port
  }

  /** Each response closes its connection during a drain, and the client library fails over by itself. */
  beginDrain(stage: DrainStage): () => boolean {
    return () => stage !== 'announce' || performance.now() > this.#routes.usedMs + ANNOUNCE_MS
  }

  async close(): Promise<void> {
    this.replica.drain.ports.delete(this)
    this.#endOutages()
    this.#endFlush()
    this.#webSockets.close()
    this.diagnostics.close()
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()))
    this.#server.closeIdleConnections()
    this.#endHandshakes()
    const timer = setTimeout(() => this.#closeAll(), CLOSE_MS)
    await closed
    clearTimeout(timer)
    this.#unauthenticated.close()
  }

  metrics(): PortMetrics {
    const { connections: clientWebSockets, dropped: clientsDropped } = this.#webSockets
    return { connections: this.#connections.size, clientWebSockets, clientsDropped }
  }

  admitted({ connection, request }: HttpReply): void {
    connection.isUnauthenticated = false
    this.#unauthenticated.delete(request.socket)
  }

  #closeAll(): void {
    this.#acceptor.close()
    for (const connection of [...this.#connections.keys()]) connection.destroy()
  }

  #createServer(): Server | TlsServer {
    const server = this.#newServer({
      shouldUpgradeCallback: (request) => !isOfferWithBody(request),
      IncomingMessage: CountedRequest,
      highWaterMark: HIGH_WATER_MARK_BYTES,
      insecureHTTPParser: false,
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: HEADERS_TIMEOUT_MS,
      requestTimeout: REQUEST_TIMEOUT_MS,
      keepAliveTimeout: KEEP_ALIVE_MS,
      connectionsCheckingInterval: CHECK_MS,
      // `readHead` checks this instead, and responds with a reason.
      requireHostHeader: false,
      noDelay: true,
    })
    // The parser silently drops the lines beyond its limit. One more than ours lets request.ts notice that.
    server.maxHeadersCount = MAX_HEADER_LINES + 1
    const { maxConnections } = this.#options
    if (maxConnections !== undefined) server.maxConnections = maxConnections + MAX_REFUSED
    server.on('drop', () => this.#warnOfLimit())
    // A client that has half-closed its connection still gets the response.
    Object.assign(server, { httpAllowHalfOpen: true })
    server.on('request', (request, response) => this.#onRequest(request, response, false))
    server.on('checkContinue', (request, response) => this.#onRequest(request, response, true))
    server.on('checkExpectation', (request, response) => this.#onRequest(request, response, false))
    server.on('upgrade', (request, socket, head) => this.#onUpgrade(request, socket as Socket, head))
    server.on('connect', (_, socket) => this.#connectionOf(socket as Socket).fail(NO_TUNNEL))
    server.on('clientError', (error, socket) => this.#onClientError(error, socket as Socket))
    return server
  }

  /** Creates a server that calls {@link #onConnection} for each connection; with TLS, after the handshake. */
  #newServer(options: ServerOptions): Server | TlsServer {
    const { tls } = this.replica.security
    if (tls === null) return createServer(options).on('connection', (socket) => this.#onConnection(socket))
    const handshakes = { handshakeTimeout: HEADERS_TIMEOUT_MS, allowHalfOpen: true }
    const server = createTlsServer({ ...options, ...handshakes, ...tls.options })
    tls.serve(server)
    this.#endHandshakes = watchHandshakes(server, {
      unauthenticated: this.#unauthenticated,
      hasCapacity: (handshaking) => !this.#isFull(handshaking + 1) || this.#evictConnection(),
      opened: (socket) => this.#onConnection(socket),
      failed: (why, isGone) => isGone || this.#webSockets.logDropped(why),
    })
    return server
  }

  #isFull(more: number): boolean {
    const isFull = this.#connections.size + more > (this.#options.maxConnections ?? Number.POSITIVE_INFINITY)
    if (isFull) this.#warnOfLimit()
    return isFull
  }

  #onConnection(socket: Socket): void {
    if (this.#connections.has(socket)) return
    const connection = new HttpConnection(socket, this.replica.budget, (reply) => this.#routes.handle(reply))
    this.#connections.set(socket, connection)
    socket.on('error', () => {})
    socket.once('close', () => {
      this.#connections.delete(socket)
      this.#unauthenticated.delete(socket)
    })
    if (this.#isFull(0) && !this.#evictConnection()) connection.fail(TOO_MANY_CONNECTIONS)
    else this.#unauthenticated.add(socket, socket.remoteAddress ?? '')
  }

  #warnOfLimit(): void {
    this.#beyondLimit++
    if (performance.now() - this.#warnedAtMs < WARNING_INTERVAL_MS) return
    const { maxConnections } = this.#options
    const fields = { maxConnections, overLimit: this.#beyondLimit }
    this.logger.warn(fields, 'client connection limit reached; closing idle connections or refusing new ones')
    this.#warnedAtMs = performance.now()
    this.#beyondLimit = 0
  }

  /** Closes an unauthenticated connection or, failing that, the idle ones. Returns whether any was closed. */
  #evictConnection(): boolean {
    if (this.#unauthenticated.evictOne()) return true
    const before = this.#connections.size
    this.#server.closeIdleConnections()
    return this.#connections.size < before
  }

  #connectionOf(socket: Socket): HttpConnection {
    return this.#connections.get(socket) as HttpConnection
  }

  #onRequest(request: IncomingMessage, response: ServerResponse, expected: boolean): void {
    const connection = this.#connectionOf(request.socket)
    const isLast = this.replica.drain.hasBegun && !connection.busy
    if (isLast || isOfferWithBody(request) || connection.isSurplus) response.shouldKeepAlive = false
    connection.take(new HttpReply(request, response, connection, expected))
    if (isLast) connection.closeAfterResponse()
  }

  #onUpgrade(request: IncomingMessage, socket: Socket, head: Buffer): void {
    const connection = this.#connectionOf(request.socket)
    try {
      if (connection.ended) return
      if (connection.busy) throw bad('cannot upgrade the connection while earlier requests are pending')
      checkHeaderCount(request)
      if (!offersWebSocket(request)) return this.#decline(request, socket, head)
      if (connection.isSurplus) throw TOO_MANY_CONNECTIONS
      const { path, host, origin, hasBody } = readHead(request)
      if (path !== CLIENT_PATH || hasBody) throw NO_WEBSOCKET
      this.access.checkOrigin(origin, host)
      const problem = this.#acceptor.accept(request, socket, head, (accepted) => this.#webSockets.opened(accepted))
      if (problem !== null) throw bad(problem)
      // The WebSocket has an account of its own.
      connection.account.close()
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      const { code, message } = error
      connection.fail(error instanceof BadRequest ? error : new BadRequest(ERROR_MAPPINGS[code].status, code, message))
    }
  }

  /**
   * Declines an upgrade to another protocol (many clients offer HTTP/2) by serving the request over HTTP/1.1. Node's
   * server has already released the socket, so it is handed back with the request, minus the upgrade headers.
   */
  #decline(request: IncomingMessage, socket: Socket, head: Buffer): void {
    const { method, url, httpVersion, rawHeaders } = request
    const lines = [`${method} ${url} HTTP/${httpVersion}`]
    for (let i = 0; i < rawHeaders.length; i += 2) {
      const name = rawHeaders[i] as string
      if (!/^(?:upgrade|connection|http2-settings)$/i.test(name)) lines.push(`${name}: ${rawHeaders[i + 1]}`)
    }
    socket.unshift(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]))
    this.#server.emit(this.replica.security.tls === null ? 'connection' : 'secureConnection', socket)
  }

  /** Handles parse errors and request timeouts. */
  #onClientError(error: NodeJS.ErrnoException, socket: Socket): void {
    const connection = this.#connections.get(socket)
    if (connection === undefined || error.code === 'ECONNRESET' || !socket.writable) socket.destroy()
    else if (error.code !== 'ERR_HTTP_REQUEST_TIMEOUT' || !connection.isBehind)
      connection.fail(FAILURES[error.code ?? ''] ?? NO_HTTP)
  }
}

function offersWebSocket({ headers }: IncomingMessage): boolean {
  return headers.upgrade?.toLowerCase() === 'websocket'
}

/**
 * Node 26 does not hand over the body of an upgrade request with the socket, so #decline cannot replay it. Node
 * declines such upgrades itself, and may then drop the data after the body. The response therefore closes the
 * connection, so that a client cannot mistake a later response for that of a dropped request.
 */
function isOfferWithBody(request: IncomingMessage): boolean {
  const { upgrade, 'content-length': length, 'transfer-encoding': coding } = request.headers
  if (upgrade === undefined || offersWebSocket(request)) return false
  return coding !== undefined || Number(length ?? 0) > 0
}

const NO_HTTP = bad('malformed HTTP request')
const NO_TUNNEL = new BadRequest(405, ErrorCode.methodNotAllowed, 'CONNECT is not supported')

const LONG_HEAD = `request headers too large: must be at most ${MAX_HEADER_BYTES} bytes`
const FAILURES: Readonly<Record<string, BadRequest>> = {
  HPE_HEADER_OVERFLOW: new BadRequest(431, ErrorCode.tooLarge, LONG_HEAD),
  HPE_CHUNK_EXTENSIONS_OVERFLOW: new BadRequest(413, ErrorCode.tooLarge, 'too many chunk extensions'),
  ERR_HTTP_REQUEST_TIMEOUT: new BadRequest(408, ErrorCode.malformed, 'timed out reading the request'),
}
