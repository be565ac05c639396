import type { Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'

/** A stranger is anything that can be identified and closed. */
export interface StrangersOptions<T> {
  readonly limit: number
  /**
   * Nobody is evicted earlier than this after arriving, so that a stranger in a crowd has time to show who it is. 0 for
   * at once.
   */
  readonly graceMs: number
  evict(stranger: T): void
}

interface Stranger {
  readonly address: string
  readonly since: number
}

/**
 * Connections that have not shown who they are. Nobody is refused because of the others: beyond the limit the oldest is
 * evicted, among those of the address that has the most. So a peer that shows at once who it is always gets in, and one
 * address cannot drive out the others.
 */
export class Strangers<T> {
  readonly #options: StrangersOptions<T>
  /** Oldest first. */
  readonly #strangers = new Map<T, Stranger>()
  readonly #countOf = new Map<string, number>()
  #timer: NodeJS.Timeout | null = null

  constructor(options: StrangersOptions<T>) {
    this.#options = options
  }

  has(stranger: T): boolean {
    return this.#strangers.has(stranger)
  }

  add(stranger: T, address: string): void {
    this.#strangers.set(stranger, { address, since: performance.now() })
    this.#countOf.set(address, (this.#countOf.get(address) ?? 0) + 1)
    this.#trim()
  }

  /** It is gone, or has shown who it is. Returns false if it was not among them. */
  delete(stranger: T): boolean {
    const entry = this.#strangers.get(stranger)
    if (entry === undefined) return false
    this.#strangers.delete(stranger)
    const count = this.#countOf.get(entry.address) as number
    if (count === 1) this.#countOf.delete(entry.address)
    else this.#countOf.set(entry.address, count - 1)
    return true
  }

  /** Evicts one, whatever the limit; returns false if there is none. */
  evictOne(): boolean {
    const oldest = this.#oldestOfMost()
    if (oldest === null) return false
    this.delete(oldest)
    this.#options.evict(oldest)
    return true
  }

  close(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    this.#strangers.clear()
    this.#countOf.clear()
  }

  #trim(): void {
    const { limit, graceMs } = this.#options
    while (this.#strangers.size > limit) {
      const oldest = this.#oldestOfMost() as T
      const waitMs = (this.#strangers.get(oldest) as Stranger).since + graceMs - performance.now()
      if (waitMs > 0) return this.#trimIn(waitMs)
      this.evictOne()
    }
  }

  /** Runs after the sockets of this turn were read: what has arrived counts, however long the turn before was. */
  #trimIn(waitMs: number): void {
    this.#timer ??= setTimeout(() => {
      setImmediate(() => {
        this.#timer = null
        this.#trim()
      })
    }, waitMs).unref()
  }

  #oldestOfMost(): T | null {
    let most = 0
    for (const count of this.#countOf.values()) most = Math.max(most, count)
    for (const [stranger, { address }] of this.#strangers) if (this.#countOf.get(address) === most) return stranger
    return null
  }
}

export interface TlsHandshakesOptions {
  /** Counts connections from their first byte. */
  readonly strangers: Strangers<Socket>
  /** Whether there is room for one more connection, besides so many whose handshake has not ended. */
  readonly hasRoom?: (shaking: number) => boolean
  /** The handshake has ended: this socket reads and writes what is inside. */
  readonly opened: (socket: TLSSocket) => void
  /** There will be no such socket. `isGone`: the connection ended, as those of health checks do. */
  readonly failed: (why: string, isGone: boolean) => void
}

/** The other side does not speak TLS at all. */
const PLAIN = new Set(['ERR_SSL_HTTP_REQUEST', 'ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'])

/**
 * Watches the connections of a server with TLS until their handshakes have ended: each is a stranger meanwhile. The
 * server makes another socket for what is inside, and does not say for which connection; both have the same two ends.
 * Returns a function that ends those whose handshake has not ended: the server does not close before.
 */
export function watchHandshakes(server: Server, options: TlsHandshakesOptions): () => void {
  const { strangers, hasRoom = () => true, opened, failed } = options
  const shaking = new Map<string, Socket>()
  server.on('connection', (socket: Socket) => {
    socket.on('error', () => {})
    if (!hasRoom(shaking.size)) {
      socket.destroy()
      return
    }
    const ends = endsOf(socket)
    shaking.set(ends, socket)
    strangers.add(socket, socket.remoteAddress ?? '')
    socket.once('close', () => {
      strangers.delete(socket)
      if (shaking.get(ends) === socket) shaking.delete(ends)
    })
  })
  server.on('secureConnection', (socket: TLSSocket) => {
    const ends = endsOf(socket)
    const below = shaking.get(ends)
    shaking.delete(ends)
    if (below !== undefined) strangers.delete(below)
    opened(socket)
  })
  server.on('tlsClientError', ({ code = '', message }: NodeJS.ErrnoException, socket: TLSSocket) => {
    socket.destroy()
    const isGone = code === 'ECONNRESET'
    if (PLAIN.has(code)) failed('a connection without TLS', false)
    else failed(isGone ? 'a connection that ended in its handshake' : `no TLS handshake: ${code || message}`, isGone)
  })
  return () => {
    for (const socket of [...shaking.values()]) socket.destroy()
  }
}

function endsOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`
}
