import { constants, type X509Certificate } from 'node:crypto'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https'
import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { isForServers } from '../tls/certificate.ts'
import type { LinkServer, LinkServerHandlers, LinkServerOptions } from './link-server.ts'
import type { Address } from './links.ts'
import { listen } from './links.ts'
import { UnauthenticatedConnections, watchHandshakes } from './unauthenticated.ts'
import { WsAcceptor } from './ws-acceptor.ts'

/** A valid upgrade request is far smaller. */
const MAX_HEADER_BYTES = 8 << 10

/** How often the time limit of requests is checked. */
const CHECK_MS = 1000

function whyNot({ authorized, authorizationError }: TLSSocket, certificate: X509Certificate): string | null {
  if (!authorized) return String(authorizationError)
  return isForServers(certificate) ? null : 'its extended key usage does not allow server authentication'
}

/** Session resumption is disabled, because a resumed session presents no certificate. */
const NO_TICKETS = { secureOptions: constants.SSL_OP_NO_TICKET } as const

/**
 * Links over `node:http` and `ws`. Each connection counts as unauthenticated until its link completes the handshake.
 */
export class NodeServer implements LinkServer {
  readonly #options: LinkServerOptions
  readonly #handlers: LinkServerHandlers
  readonly #server: Server | TlsServer
  #endHandshakes = () => {}
  readonly #acceptor: WsAcceptor
  readonly #unauthenticated: UnauthenticatedConnections<Socket>
  /** Connections that have received a response, or whose close is reported elsewhere. */
  readonly #reported = new WeakSet<Socket>()
  #closed = false

  constructor(options: LinkServerOptions, handlers: LinkServerHandlers) {
    this.#options = options
    this.#handlers = handlers
    this.#unauthenticated = new UnauthenticatedConnections({
      limit: options.maxUnauthenticated,
      graceMs: 0,
      evict: (connection) => connection.destroy(),
    })
    this.#acceptor = new WsAcceptor(options, (connection) => this.#unauthenticated.delete(connection))
    this.#server = this.#createServer()
    this.#server.on('request', (request, response) => this.#onRequest(request, response))
    this.#server.on('upgrade', (request, connection, head) => this.#onUpgrade(request, connection as Socket, head))
    this.#server.on('clientError', (_, connection) => this.#refuse(connection as Socket, '400 Bad Request'))
  }

  #createServer(): Server | TlsServer {
    const { requestMs, tls } = this.#options
    const limits = {
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: requestMs,
      requestTimeout: requestMs,
      connectionsCheckingInterval: CHECK_MS,
      insecureHTTPParser: false,
      noDelay: true,
    }
    if (tls === null) {
      return createServer(limits).on('connection', (connection) => this.#onConnection(connection))
    }
    // The server would reject a bad certificate without giving a reason, so this class does the rejecting.
    const asking = { requestCert: true, rejectUnauthorized: false, handshakeTimeout: requestMs }
    const server = createTlsServer({ ...limits, ...asking, ...tls.options, ...NO_TICKETS })
    tls.serve(server, NO_TICKETS)
    this.#endHandshakes = watchHandshakes(server, {
      unauthenticated: this.#unauthenticated,
      opened: (connection) => this.#onHandshake(connection),
      failed: (why) => this.#drop(why),
    })
    return server
  }

  /** The host name in the certificate is checked later, once the peer has said which replica it is. */
  #onHandshake(connection: TLSSocket): void {
    const certificate = connection.getPeerX509Certificate()
    const why = certificate === undefined ? 'no certificate was presented' : whyNot(connection, certificate)
    if (why === null) return this.#onConnection(connection)
    connection.on('error', () => {})
    this.#reported.add(connection)
    this.#drop(`connection without a valid replica certificate: ${why}`)
    connection.destroy()
  }

  async listen(address: Address): Promise<void> {
    try {
      await listen(this.#server, address)
    } catch (error) {
      this.close()
      throw error
    }
    // Running out of file descriptors is not fatal: open links keep working.
    this.#server.on('error', (error) => this.#handlers.dropped(`failed to accept connection: ${error.message}`))
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#server.close()
    this.#acceptor.close()
    this.#server.closeAllConnections()
    this.#endHandshakes()
    this.#unauthenticated.close()
  }

  #onConnection(connection: Socket): void {
    this.#unauthenticated.add(connection, connection.remoteAddress ?? '')
    connection.once('close', () => {
      this.#unauthenticated.delete(connection)
      if (!this.#reported.has(connection)) this.#drop('connection closed without a request')
    })
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    if (this.#reported.has(request.socket)) return
    this.#reported.add(request.socket)
    this.#drop('request is not a peer WebSocket upgrade')
    response.writeHead(404, { Connection: 'close', 'Content-Length': 0 }).end()
  }

  #onUpgrade(request: IncomingMessage, connection: Socket, head: Buffer): void {
    if (this.#reported.has(connection)) return
    this.#reported.add(connection)
    connection.on('error', () => {})
    if (request.url !== this.#options.path) {
      this.#drop('request is not a peer WebSocket upgrade')
      return this.#refuse(connection, '404 Not Found')
    }
    // No replica sends an Origin; a browser always does, and a page must not reach a peer port through it.
    if (request.headers.origin !== undefined) {
      this.#drop('peer connection from a browser (it has an Origin header)')
      return this.#refuse(connection, '403 Forbidden')
    }
    const problem = this.#acceptor.accept(request, connection, head, (socket) => this.#handlers.opened(socket))
    if (problem === null) return
    this.#drop('request is not a peer WebSocket upgrade')
    this.#refuse(connection, '400 Bad Request')
  }

  #refuse(connection: Socket, status: string): void {
    if (connection.writable) connection.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`)
    setImmediate(() => connection.destroy())
  }

  #drop(why: string): void {
    if (!this.#closed) this.#handlers.dropped(why)
  }
}
