import { descriptorsAreOut, descriptorsForUnauthenticated } from '../system/limits.ts'
import type { AcceptedSocket, LinkServer, LinkServerHandlers, LinkServerOptions, SocketEvents } from './link-server.ts'
import { type Address, cannotListen } from './links.ts'
import { NodeServer } from './node-server.ts'
import { UnauthenticatedConnections } from './unauthenticated.ts'
import type {
  App,
  HttpRequest,
  HttpResponse,
  ListenSocket,
  SocketContext,
  UWebSockets,
  WebSocket,
} from './uws-types.ts'

/** By default the port is shared with any other process that binds it, and connections would be split between them. */
const EXCLUSIVE = 1

/**
 * The maximum number of connections that have not sent an upgrade request yet. The library closes each after 10 s, and
 * does not report which is the oldest. Beyond this number the new one is closed, and another server takes over the
 * port, because the library would spin once descriptors run out.
 */
export const MAX_AWAITING_REQUEST = 1024

/** The library counts its timeouts in ticks of this length, so they fire up to one tick early. */
const TICK_MS = 4000

/** The pause before the next try to take over the port. */
const TAKE_OVER_MS = 100

/** The interval between checks for descriptor exhaustion. The library spins until it is detected. */
const DESCRIPTOR_CHECK_MS = 500

/**
 * Newer binaries give this reason for an ordinary close by the peer. Its code is 1006, like that of a violation of the
 * protocol, so only the wording tells them apart.
 */
const FIN_REASON = 'Received TCP FIN before WebSocket close frame'

interface Listening {
  readonly socket: ListenSocket
  readonly address: Address
}

/** The user data that the library passes to each event. It copies the fields of the object, so the link is a field. */
interface Carrier {
  readonly link: UwsLink
}

/** A link of uWebSockets.js. It knows its socket only while that is open: touching a closed socket throws. */
class UwsLink implements AcceptedSocket {
  readonly isSecure = false
  readonly remoteAddress: string
  socket: WebSocket<Carrier> | null = null
  events: SocketEvents | null = null
  readonly #unauthenticated: UnauthenticatedConnections<UwsLink>

  constructor(remoteAddress: string, unauthenticated: UnauthenticatedConnections<UwsLink>) {
    this.remoteAddress = remoteAddress
    this.#unauthenticated = unauthenticated
  }

  get bufferedBytes(): number {
    return this.socket?.getBufferedAmount() ?? 0
  }

  /**
   * If the server cannot accept the bytes, it closes the link by itself. Without `closeOnBackpressureLimit`,
   * the library would drop the message and deliver later ones.
   */
  send(message: string | Uint8Array): void {
    this.socket?.send(message, typeof message !== 'string')
  }

  ping(): void {
    this.socket?.ping()
  }

  certificateCovers(): boolean {
    return false
  }

  markAuthenticated(): void {
    this.#unauthenticated.delete(this)
  }

  end(code: number): void {
    this.#leave()?.end(code)
  }

  close(): void {
    this.#leave()?.close()
  }

  /** From here on nothing of the link is reported, and its socket is not touched. */
  #leave(): WebSocket<Carrier> | null {
    const { socket } = this
    this.socket = null
    this.events = null
    this.#unauthenticated.delete(this)
    return socket
  }
}

/** The library retains the callbacks of a closed app forever, so they must no longer reference the replica. */
const NO_HANDLERS: LinkServerHandlers = { opened: () => ({ message() {}, closed() {} }), dropped() {} }

/**
 * Links over uWebSockets.js. The library sends some responses itself (505 for a request line split across packets), and
 * a dialler that gets one redials. Idle connections cannot be tracked individually; the library closes them after 10 s.
 * If there are too many, a {@link NodeServer}, which can track them, takes over the port. The same happens when the
 * process runs out of descriptors, because the library would spin on connections that it cannot accept.
 */
export class UwsServer implements LinkServer {
  readonly #uws: UWebSockets
  readonly #options: LinkServerOptions
  #handlers: LinkServerHandlers
  readonly #app: App
  readonly #unauthenticated: UnauthenticatedConnections<UwsLink>
  readonly #maxAwaitingRequest = descriptorsForUnauthenticated(MAX_AWAITING_REQUEST)
  #awaitingRequest = 0
  #closed = false
  /** Null before the port is open, and after another server took it over. */
  #listening: Listening | null = null
  #successor: NodeServer | null = null
  #descriptorCheck: NodeJS.Timeout | undefined
  /** The number of rejected and reported requests whose connections have not closed yet. */
  #rejected = 0

  constructor(uws: UWebSockets, options: LinkServerOptions, handlers: LinkServerHandlers) {
    this.#uws = uws
    this.#options = options
    this.#handlers = handlers
    this.#unauthenticated = new UnauthenticatedConnections({
      limit: options.maxUnauthenticated,
      graceMs: 0,
      evict: (link) => {
        const { events } = link
        link.close()
        events?.closed('evicted: too many unauthenticated connections')
      },
    })
    this.#app = uws.App()
    this.#app.filter((response, change) => this.#onConnection(response, change))
    this.#app.ws<Carrier>(options.path, {
      maxPayloadLength: options.maxMessageBytes,
      maxBackpressure: options.maxUnsentBytes,
      closeOnBackpressureLimit: true,
      idleTimeout: (options.silentMs + TICK_MS) / 1000,
      sendPingsAutomatically: options.pings,
      upgrade: (response, request, context) => this.#onUpgrade(response, request, context),
      open: (socket) => this.#onOpen(socket),
      message: (socket, bytes, binary) => socket.getUserData().link.events?.message(new Uint8Array(bytes), binary),
      drain: (socket) => socket.getUserData().link.events?.drained?.(),
      close: (socket, _, reason) => this.#onClose(socket.getUserData().link, new TextDecoder().decode(reason)),
    })
    this.#app.any('/*', (response) =>
      this.#reject(response, '404 Not Found', 'request is not a peer WebSocket upgrade'),
    )
  }

  listen(address: Address): Promise<void> {
    return new Promise((resolve, reject) => {
      const done = (socket: ListenSocket | false) => {
        if (socket) {
          this.#listening = { socket, address }
          this.#descriptorCheck = setInterval(() => this.#checkDescriptors(), DESCRIPTOR_CHECK_MS).unref()
          return resolve()
        }
        this.close()
        reject(cannotListen(address))
      }
      this.#app.listen(address.host, address.port, EXCLUSIVE, done)
    })
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#listening = null
    clearInterval(this.#descriptorCheck)
    this.#app.close()
    this.#successor?.close()
    this.#unauthenticated.close()
    this.#handlers = NO_HANDLERS
  }

  #checkDescriptors(): void {
    if (descriptorsAreOut()) this.#handOver('out of file descriptors')
  }

  /** Hands the port to the node server, because the library cannot accept new connections. Open links stay. */
  #handOver(why: string): void {
    if (this.#listening === null) return
    const { socket, address } = this.#listening
    this.#listening = null
    clearInterval(this.#descriptorCheck)
    this.#uws.us_listen_socket_close(socket)
    this.#handlers.dropped(`${why}: switching the peer port from uWebSockets.js to the Node.js server`)
    void this.#takeOver(address)
  }

  async #takeOver(address: Address): Promise<void> {
    const successor = new NodeServer(this.#options, this.#handlers)
    try {
      await successor.listen(address)
      if (this.#closed) successor.close()
      else this.#successor = successor
    } catch (error) {
      if (this.#closed) return
      this.#handlers.dropped(`failed to take over the port: ${(error as Error).message}`)
      setTimeout(() => void this.#takeOver(address), TAKE_OVER_MS).unref()
    }
  }

  /** Counts only connections that never became links: an upgraded connection is not reported as closed. */
  #onConnection(response: HttpResponse, change: number): void {
    this.#awaitingRequest += change
    if (this.#closed) return
    if (change > 0) {
      if (this.#awaitingRequest <= this.#maxAwaitingRequest) return
      this.#rejected++
      this.#handlers.dropped('connection limit exceeded')
      response.close()
      setImmediate(() => this.#handOver('too many idle connections'))
      return
    }
    if (this.#rejected > 0) this.#rejected--
    else this.#handlers.dropped('connection closed without a request')
  }

  #reject(response: HttpResponse, status: string, why: string): void {
    this.#rejected++
    this.#handlers.dropped(why)
    response.writeStatus(status).end('', true)
  }

  #onUpgrade(response: HttpResponse, request: HttpRequest, context: SocketContext): void {
    // No replica sends an Origin; a browser always does, and a page must not reach a peer port through it.
    if (request.getHeader('origin') !== '')
      return this.#reject(response, '403 Forbidden', 'peer connection from a browser (it has an Origin header)')
    const address = new TextDecoder().decode(response.getRemoteAddressAsText())
    response.upgrade<Carrier>(
      { link: new UwsLink(address, this.#unauthenticated) },
      request.getHeader('sec-websocket-key'),
      request.getHeader('sec-websocket-protocol'),
      request.getHeader('sec-websocket-extensions'),
      context,
    )
  }

  #onOpen(socket: WebSocket<Carrier>): void {
    const { link } = socket.getUserData()
    this.#awaitingRequest--
    link.socket = socket
    link.events = this.#handlers.opened(link)
    this.#unauthenticated.add(link, link.remoteAddress)
  }

  #onClose(link: UwsLink, reason: string): void {
    const { events } = link
    link.socket = null
    link.events = null
    this.#unauthenticated.delete(link)
    events?.closed(reason === FIN_REASON ? '' : reason)
  }
}
