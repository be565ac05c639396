import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { WebSocket, WebSocketServer } from 'ws'
import { namesHost } from '../tls/certificate.ts'
import type { AcceptedSocket, SocketEvents, SocketOptions } from './link-server.ts'

/**
 * The bytes that an unauthenticated WebSocket may send, whatever its frame headers announce. Any handshake is smaller.
 */
export const MAX_UNAUTHENTICATED_BYTES = 64 << 10

/** The number of liveness checks per idle timeout. */
const CHECKS_PER_TIMEOUT = 4

/** How long the other side has to acknowledge a close frame. */
const END_MS = 1000

const MESSAGE = { binary: true, compress: false } as const
const TEXT = { binary: false, compress: false } as const

/** An accepted WebSocket of `ws`. It does not touch its socket once that is closed. */
class WsSocket implements AcceptedSocket {
  readonly remoteAddress: string
  readonly #connection: Socket
  readonly #acceptor: WsAcceptor
  #socket: WebSocket | null
  events: SocketEvents | null = null
  #bytesRead = 0
  #silentChecks = 0
  #error = ''

  constructor(socket: WebSocket, connection: Socket, acceptor: WsAcceptor) {
    this.#socket = socket
    this.#connection = connection
    this.#acceptor = acceptor
    this.remoteAddress = connection.remoteAddress ?? ''
    socket.on('message', (data, binary) => this.events?.message(plain(data as Buffer), binary))
    socket.on('ping', (data) => this.#pong(data))
    socket.on('error', (error) => this.#onError(error))
    socket.on('close', (_, reason) => this.#onClose(reason.toString()))
    connection.on('drain', () => this.events?.drained?.())
    connection.on('data', this.#onUnauthenticatedData)
  }

  get isSecure(): boolean {
    return this.#connection instanceof TLSSocket
  }

  get bufferedBytes(): number {
    return this.#socket?.bufferedAmount ?? 0
  }

  send(message: string | Uint8Array): void {
    const socket = this.#socket
    if (socket?.readyState !== WebSocket.OPEN) return
    if (socket.bufferedAmount + message.length > this.#acceptor.options.maxUnsentBytes) return this.#cutOff()
    socket.send(message, typeof message === 'string' ? TEXT : MESSAGE)
  }

  ping(): void {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.ping()
  }

  certificateCovers(host: string): boolean {
    const certificate = this.#connection instanceof TLSSocket ? this.#connection.getPeerX509Certificate() : undefined
    return certificate !== undefined && namesHost(certificate, host)
  }

  markAuthenticated(): void {
    this.#connection.off('data', this.#onUnauthenticatedData)
    this.#acceptor.authenticated(this.#connection)
  }

  end(code: number): void {
    const socket = this.#leave()
    if (socket === null) return
    socket.close(code)
    const timer = setTimeout(() => socket.terminate(), END_MS)
    socket.once('close', () => clearTimeout(timer))
  }

  close(): void {
    this.#leave()?.terminate()
  }

  /** Checks liveness: pings a WebSocket that has been idle, and closes it if it stays idle. */
  checkLiveness(): void {
    const { bytesRead } = this.#connection
    this.#silentChecks = bytesRead === this.#bytesRead ? this.#silentChecks + 1 : 0
    this.#bytesRead = bytesRead
    if (this.#silentChecks > CHECKS_PER_TIMEOUT) this.#cutOff()
    else if (this.#acceptor.options.pings && this.#silentChecks >= CHECKS_PER_TIMEOUT / 2) this.ping()
  }

  readonly #onUnauthenticatedData = () => {
    if (this.#connection.bytesRead <= MAX_UNAUTHENTICATED_BYTES) return
    this.#error ||= 'too much data before authentication'
    this.#socket?.terminate()
  }

  /** Pongs are subject to the same limit as other messages: too many unsent bytes close the WebSocket. */
  #pong(data: Buffer): void {
    const socket = this.#socket
    if (socket?.readyState !== WebSocket.OPEN) return
    if (socket.bufferedAmount > this.#acceptor.options.maxUnsentBytes) this.#cutOff()
    else socket.pong(data)
  }

  #onError(error: Error & { code?: string }): void {
    const tooBig = error.code === 'WS_ERR_UNSUPPORTED_MESSAGE_LENGTH'
    this.#error = tooBig ? 'Received too big message' : error.message
    // ws has sent the close frame, and would wait for that of the other side.
    this.#socket?.terminate()
  }

  #onClose(reason: string): void {
    const { events } = this
    this.#leave()
    events?.closed(this.#error || reason)
  }

  /** `closed` is reported when the socket is gone. */
  #cutOff(): void {
    this.#socket?.terminate()
  }

  #leave(): WebSocket | null {
    const socket = this.#socket
    this.#socket = null
    this.events = null
    this.#acceptor.left(this)
    return socket
  }
}

/** Not a Buffer: the `slice` of a Buffer does not copy. */
function plain({ buffer, byteOffset, byteLength }: Buffer): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/** Handles WebSocket upgrade requests for any `node:http` server. */
export class WsAcceptor {
  readonly options: SocketOptions
  readonly #sockets = new Set<WsSocket>()
  readonly #server: WebSocketServer
  readonly #onAuthenticated: (connection: Socket) => void
  #timer: NodeJS.Timeout | null = null
  #problem: string | null = null

  /** @param onAuthenticated called when the WebSocket of a connection has authenticated */
  constructor(options: SocketOptions, onAuthenticated: (connection: Socket) => void) {
    this.options = options
    this.#onAuthenticated = onAuthenticated
    this.#server = new WebSocketServer({
      noServer: true,
      clientTracking: false,
      perMessageDeflate: false,
      autoPong: false,
      maxPayload: options.maxMessageBytes,
    })
    this.#server.on('wsClientError', (error) => {
      this.#problem = error.message
    })
  }

  /**
   * Opens a WebSocket and calls `opened` synchronously, or returns what is wrong with the request, so that the caller
   * can respond. Only WebSocket version 13 is accepted, because older versions send their origin in another header.
   */
  accept(
    request: IncomingMessage,
    connection: Socket,
    head: Buffer,
    opened: (socket: AcceptedSocket) => SocketEvents,
  ): string | null {
    if (request.headers['sec-websocket-version'] !== '13') return 'Sec-WebSocket-Version must be 13'
    this.#problem = null
    connection.setNoDelay(true)
    this.#server.handleUpgrade(request, connection, head, (socket) => {
      const accepted = new WsSocket(socket, connection, this)
      this.#sockets.add(accepted)
      this.#timer ??= setInterval(() => this.#checkLiveness(), this.options.silentMs / CHECKS_PER_TIMEOUT).unref()
      accepted.events = opened(accepted)
    })
    return this.#problem
  }

  /** Closes all WebSockets at once, and reports that. */
  close(): void {
    for (const accepted of [...this.#sockets]) {
      const { events } = accepted
      accepted.close()
      events?.closed('')
    }
  }

  authenticated(connection: Socket): void {
    this.#onAuthenticated(connection)
  }

  left(accepted: WsSocket): void {
    this.#sockets.delete(accepted)
    if (this.#sockets.size > 0 || this.#timer === null) return
    clearInterval(this.#timer)
    this.#timer = null
  }

  #checkLiveness(): void {
    for (const accepted of [...this.#sockets]) accepted.checkLiveness()
  }
}
