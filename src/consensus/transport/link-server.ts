import type { Credentials } from '../tls/credentials.ts'
import type { Address } from './links.ts'

/** A WebSocket of a peer or a client. All methods may be called at any time: on a closed socket they do nothing. */
export interface AcceptedSocket {
  /** The address of the other side, for limits; empty if unknown. */
  readonly remoteAddress: string
  /** The bytes that the kernel has not accepted yet. */
  readonly bufferedBytes: number
  /**
   * Sends a text or binary message, which must not change afterwards. Closes the socket if too many bytes are buffered.
   */
  send(message: string | Uint8Array): void
  ping(): void
  /** Stops reading, for a socket that reports {@link SocketEvents.received}. One more chunk may still be buffered. */
  pause?(): void
  resume?(): void
  /** Whether the socket uses TLS. Between replicas, this implies that the peer has presented a certificate. */
  readonly isSecure: boolean
  /** Whether the peer's certificate is valid for the host. */
  certificateCovers(host: string): boolean
  /** Marks the socket as authenticated, which exempts it from the limits on unauthenticated connections. */
  markAuthenticated(): void
  /** Closes after everything sent, with a WebSocket status code. */
  end(code: number): void
  /** Closes at once. */
  close(): void
}

/** The events of one socket. Nothing is reported after `closed`, nor after this side called `end` or `close`. */
export interface SocketEvents {
  /** `bytes` are valid only until this returns, and begin at any offset of their buffer. */
  message(bytes: Uint8Array, binary: boolean): void
  /**
   * A chunk was read, and its complete messages were delivered. The incomplete one takes `partialBytes` of memory, and
   * its frames so far have declared `declaredBytes`.
   */
  received?(partialBytes: number, declaredBytes: number): void
  /** The kernel has accepted everything that was buffered. */
  drained?(): void
  /** @param reason what was wrong, or the reason of the other side; often empty */
  closed(reason: string): void
}

export interface SocketOptions {
  readonly maxMessageBytes: number
  /** A socket that has more unsent bytes than this is closed. */
  readonly maxUnsentBytes: number
  /** A socket without a byte for this long is closed, up to 4 s later. uWebSockets.js requires 4 s or more. */
  readonly silentMs: number
  /** Whether a silent socket is pinged first. */
  readonly pings: boolean
}

export interface LinkServerOptions extends SocketOptions {
  /** The only path on which links open. */
  readonly path: string
  /**
   * The maximum number of unauthenticated links and, if the server can see them, connections. Beyond it, the oldest is
   * closed.
   */
  readonly maxUnauthenticated: number
  /** How long a connection may take to send its upgrade request. */
  readonly requestMs: number
  /** Null for links without TLS. With it, the other side must have a certificate of a replica. */
  readonly tls: Credentials | null
}

export interface LinkServerHandlers {
  opened(socket: AcceptedSocket): SocketEvents
  /** A connection was rejected before it became a link. */
  dropped(why: string): void
}

/** A port that accepts only links. Browsers, which send an `Origin` header, are rejected. */
export interface LinkServer {
  /** Rejects with an `EpaxosError` with code `configuration` if it cannot listen on the address. */
  listen(address: Address): Promise<void>
  /** Closes the port and at once all links, which are reported as closed. */
  close(): void
}
