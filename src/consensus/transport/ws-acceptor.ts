import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { WebSocket, WebSocketServer } from 'ws'
import { namesHost } from '../tls/host-check.ts'
import { unpoolBacklog } from './backlog.ts'
import type { AcceptedSocket, SocketEvents, SocketOptions } from './link-server.ts'

/**
 * The bytes that an unauthenticated WebSocket may send, whatever its frame headers announce. Any handshake is smaller.
 */
export const MAX_UNAUTHENTICATED_BYTES = 64 << 10

/** The number of liveness checks per idle timeout. */
const CHECKS_PER_TIMEOUT = 4

/** How long the other side has to acknowledge a close frame. */
const END_MS = 1000

/** A socket is closed if this many pongs are unsent. Each takes far more memory than its bytes. */
const MAX_UNSENT_PONGS = 64

/** The memory of a buffered chunk or fragment, without its bytes. */
const CHUNK_OVERHEAD_BYTES = 256

/** The size of the header of a client's frame. */
function headerBytes(payloadBytes: number): number {
  return payloadBytes < 126 ? 6 : payloadBytes < 1 << 16 ? 8 : 14
}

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
  #unsentPongs = 0
  /** The bytes of an incomplete message, at most, and the memory of the chunks that `ws` retains for it. */
  #undeliveredBytes = 0
  #partialBytes = 0
  /** The bytes of the frames that have ended in the current chunk, and whether a message has. */
  #endedBytes = 0
  #hasMessageEnded = false

  constructor(socket: WebSocket, connection: Socket, acceptor: WsAcceptor) {
    this.#socket = socket
    this.#connection = connection
    this.#acceptor = acceptor
    this.remoteAddress = connection.remoteAddress ?? ''
    socket.on('message', (data: Buffer, binary) => {
      this.#countFrame(data)
      this.#hasMessageEnded = true
      this.events?.message(plain(data), binary)
    })
    socket.on('ping', (data) => {
      this.#countFrame(data)
      this.#pong(data)
    })
    socket.on('pong', (data) => this.#countFrame(data))
    socket.on('error', (error) => this.#onError(error))
    socket.on('close', (_, reason) => this.#onClose(reason.toString()))
    connection.on('drain', () => this.events?.drained?.())
    connection.on('data', this.#onUnauthenticatedData)
    // This runs after the listener of `ws`, which delivers messages synchronously.
    connection.on('data', (chunk: Buffer) => this.#onChunk(chunk.length))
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
    const { bufferedAmount } = socket
    if (bufferedAmount + message.length > this.#acceptor.options.maxUnsentBytes) return this.#cutOff()
    if (bufferedAmount > 0) unpoolBacklog(socket)
    socket.send(message, typeof message === 'string' ? TEXT : MESSAGE)
  }

  ping(): void {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.ping()
  }

  pause(): void {
    this.#socket?.pause()
  }

  resume(): void {
    this.#socket?.resume()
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
    // Nothing counts what arrives from now on, so little may.
    const maxBytesRead = this.#connection.bytesRead + MAX_UNAUTHENTICATED_BYTES
    this.#connection.on('data', () => this.#connection.bytesRead > maxBytesRead && socket.pause())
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
    if (this.#silentChecks > CHECKS_PER_TIMEOUT && this.#socket?.isPaused !== true) this.#cutOff()
    else if (this.#acceptor.options.pings && this.#silentChecks >= CHECKS_PER_TIMEOUT / 2) this.ping()
  }

  #countFrame({ length }: Buffer): void {
    this.#endedBytes += headerBytes(length) + length
  }

  /** A chunk that ends within a message counts as a whole, because `ws` retains it through a view. */
  #onChunk(bytes: number): void {
    this.#undeliveredBytes += bytes - this.#endedBytes
    // The headers of further fragments are unknown, so a fragmented message is taken to end with its chunk.
    const isConsumed = this.#undeliveredBytes <= 0 || (this.#hasMessageEnded && this.#undeliveredBytes >= bytes)
    if (isConsumed) this.#undeliveredBytes = 0
    if (isConsumed || this.#hasMessageEnded) this.#partialBytes = 0
    if (!isConsumed) this.#partialBytes += bytes + CHUNK_OVERHEAD_BYTES
    this.#endedBytes = 0
    this.#hasMessageEnded = false
    const { _fragments = [], _totalPayloadLength = 0 } = (this.#socket as WithReceiver | null)?._receiver ?? {}
    this.events?.received?.(this.#partialBytes + _fragments.length * CHUNK_OVERHEAD_BYTES, _totalPayloadLength)
  }

  readonly #onUnauthenticatedData = () => {
    if (this.#connection.bytesRead <= MAX_UNAUTHENTICATED_BYTES) return
    this.#error ||= 'too much data before authentication'
    this.#socket?.terminate()
  }

  #pong(data: Buffer): void {
    const socket = this.#socket
    if (socket?.readyState !== WebSocket.OPEN) return
    if (socket.bufferedAmount === 0) return socket.pong(data)
    if (++this.#unsentPongs > MAX_UNSENT_PONGS) return this.#cutOff()
    unpoolBacklog(socket)
    socket.pong(data, false, () => this.#unsentPongs--)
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

/** `ws` has no public access to the fragments of the incomplete message, each of which is an object, or to its size. */
interface WithReceiver {
  readonly _receiver?: { readonly _fragments?: readonly unknown[]; readonly _totalPayloadLength?: number }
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
