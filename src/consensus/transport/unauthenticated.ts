import type { Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'

/** `T` is any connection that can be identified and closed. */
export interface UnauthenticatedOptions<T> {
  readonly limit: number
  /** The minimum age for eviction, which gives a connection time to authenticate during a flood. 0 evicts at once. */
  readonly graceMs: number
  evict(connection: T): void
}

interface Arrival {
  readonly address: string
  readonly since: number
}

/**
 * Limits the number of unauthenticated connections. New connections are never refused: beyond the limit, the oldest
 * connection from the address with the most connections is evicted. So a peer that authenticates promptly always gets
 * in, and one address cannot crowd out the others.
 */
export class UnauthenticatedConnections<T> {
  readonly #options: UnauthenticatedOptions<T>
  /** Oldest first. */
  readonly #unauthenticated = new Map<T, Arrival>()
  readonly #countOf = new Map<string, number>()
  #timer: NodeJS.Timeout | null = null

  constructor(options: UnauthenticatedOptions<T>) {
    this.#options = options
  }

  has(connection: T): boolean {
    return this.#unauthenticated.has(connection)
  }

  add(connection: T, address: string): void {
    this.#unauthenticated.set(connection, { address, since: performance.now() })
    this.#countOf.set(address, (this.#countOf.get(address) ?? 0) + 1)
    this.#trim()
  }

  /** Removes a connection that has closed or authenticated. Returns false if it was not tracked. */
  delete(connection: T): boolean {
    const entry = this.#unauthenticated.get(connection)
    if (entry === undefined) return false
    this.#unauthenticated.delete(connection)
    const count = this.#countOf.get(entry.address) as number
    if (count === 1) this.#countOf.delete(entry.address)
    else this.#countOf.set(entry.address, count - 1)
    return true
  }

  /** Evicts one connection, regardless of the limit. Returns false if there is none. */
  evictOne(): boolean {
    const oldest = this.#oldestOfBusiestAddress()
    if (oldest === null) return false
    this.delete(oldest)
    this.#options.evict(oldest)
    return true
  }

  close(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    this.#unauthenticated.clear()
    this.#countOf.clear()
  }

  #trim(): void {
    const { limit, graceMs } = this.#options
    while (this.#unauthenticated.size > limit) {
      const oldest = this.#oldestOfBusiestAddress() as T
      const waitMs = (this.#unauthenticated.get(oldest) as Arrival).since + graceMs - performance.now()
      if (waitMs > 0) return this.#trimIn(waitMs)
      this.evictOne()
    }
  }

  /** Trims after this turn's socket reads, so that data that has arrived counts, however long the last turn took. */
  #trimIn(waitMs: number): void {
    this.#timer ??= setTimeout(() => {
      setImmediate(() => {
        this.#timer = null
        this.#trim()
      })
    }, waitMs).unref()
  }

  #oldestOfBusiestAddress(): T | null {
    let maxCount = 0
    for (const count of this.#countOf.values()) maxCount = Math.max(maxCount, count)
    for (const [connection, { address }] of this.#unauthenticated)
      if (this.#countOf.get(address) === maxCount) return connection
    return null
  }
}

export interface TlsHandshakesOptions {
  /** Counts connections from their first byte. */
  readonly unauthenticated: UnauthenticatedConnections<Socket>
  /** Whether one more connection fits, given the number of handshakes in progress. */
  readonly hasCapacity?: (handshaking: number) => boolean
  /** Called when the handshake completes, with the socket for the decrypted stream. */
  readonly opened: (socket: TLSSocket) => void
  /** Called when the handshake fails. `isGone` means that the client closed the connection, as health checks do. */
  readonly failed: (why: string, isGone: boolean) => void
}

/** The error codes for a client that does not use TLS at all. */
const PLAIN = new Set(['ERR_SSL_HTTP_REQUEST', 'ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'])

/**
 * Tracks the connections of a TLS server as unauthenticated until their handshakes complete. The server creates a
 * second socket for the decrypted stream without linking it to the first, so the two are matched by their endpoints.
 * Returns a function that closes the connections still in their handshake, which would keep the server from closing.
 */
export function watchHandshakes(server: Server, options: TlsHandshakesOptions): () => void {
  const { unauthenticated, hasCapacity = () => true, opened, failed } = options
  const handshaking = new Map<string, Socket>()
  server.on('connection', (socket: Socket) => {
    socket.on('error', () => {})
    if (!hasCapacity(handshaking.size)) {
      socket.destroy()
      return
    }
    const ends = endsOf(socket)
    handshaking.set(ends, socket)
    unauthenticated.add(socket, socket.remoteAddress ?? '')
    socket.once('close', () => {
      unauthenticated.delete(socket)
      if (handshaking.get(ends) === socket) handshaking.delete(ends)
    })
  })
  server.on('secureConnection', (socket: TLSSocket) => {
    const ends = endsOf(socket)
    const below = handshaking.get(ends)
    handshaking.delete(ends)
    if (below !== undefined) unauthenticated.delete(below)
    opened(socket)
  })
  server.on('tlsClientError', ({ code = '', message }: NodeJS.ErrnoException, socket: TLSSocket) => {
    socket.destroy()
    const isGone = code === 'ECONNRESET'
    if (PLAIN.has(code)) failed('connection without TLS', false)
    else
      failed(isGone ? 'connection closed during the TLS handshake' : `TLS handshake failed: ${code || message}`, isGone)
  })
  return () => {
    for (const socket of [...handshaking.values()]) socket.destroy()
  }
}

function endsOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`
}
