import type WebSocket from 'ws'
import type { Schedule } from './backoff.ts'
import { type Dialled, dialPeer, FRAME, greet } from './dial.ts'
import { describeRefusal } from './handshake-rules.ts'
import type { HandshakeState } from './transport.ts'

/** The limit on pings without a pong. A listener closes a connection whose pongs pile up. */
const MAX_OPEN_PINGS = 32

/**
 * Linux halves the congestion window of a connection for each retransmission timeout, at least a round trip plus
 * 200 ms, in which nothing was sent. A frame of 1 MB would then take six round trips instead of one.
 */
export const WARM_INTERVAL_MS = 200

/** How long a connection is kept warm after its last frame. */
const WARM_MS = 600_000

interface BulkEvents {
  handshakeState(): HandshakeState
  /** The socket has reported an error; `closed` follows. */
  failed(error: Error): void
  /** The handshake failed, or the peer violated the protocol. */
  rejected(why: string): void
  closed(): void
}

/**
 * The second connection of an outgoing link, for large frames. It is dialled when the link comes up, and queues frames
 * until its handshake is complete. A ping follows each frame, and its pong proves that the frame has arrived. The
 * listener monitors liveness: it closes the link if this connection delivers nothing.
 */
export class BulkConnection {
  readonly #socket: WebSocket
  readonly #schedule: Schedule
  /** The frames that wait for the handshake; null afterwards. */
  #waiting: Uint8Array[] | null = []
  readonly #cancelTimeout: () => void
  #sentBytes = 0
  #arrivedBytes = 0
  /** For each ping without a pong, the bytes that were sent before it. */
  readonly #pings: number[] = []
  #warmMs = 0
  #cancelWarming: (() => void) | null = null
  #isClosed = false

  constructor(dialled: Required<Dialled>, events: BulkEvents) {
    const { socket, cancelTimeout } = dialPeer(dialled, () => events.rejected('timed out'))
    this.#cancelTimeout = cancelTimeout
    this.#socket = socket
    this.#schedule = dialled.schedule
    const onMessage = greet(socket, dialled, events.handshakeState, {
      welcome: (_, refusal) => (refusal === null ? this.#onWelcome() : events.rejected(describeRefusal(refusal))),
      refusal: ({ reason }) => events.rejected(describeRefusal(reason)),
    })
    socket.on('message', (data, binary) => {
      try {
        if (!this.#isClosed) onMessage(data, binary)
      } catch (error) {
        events.rejected((error as Error).message)
      }
    })
    socket.on('pong', () => this.#onPong())
    socket.on('error', (error) => this.#isClosed || events.failed(error))
    socket.on('close', () => this.#isClosed || events.closed())
  }

  /** The bytes that are not known to have arrived. */
  get bytesInFlight(): number {
    return this.#sentBytes - this.#arrivedBytes
  }

  send(frame: Uint8Array): void {
    this.#sentBytes += frame.byteLength
    this.#warmMs = WARM_MS
    this.#cancelWarming ??= this.#schedule(WARM_INTERVAL_MS, this.#keepWarm)
    if (this.#waiting !== null) this.#waiting.push(frame)
    else {
      this.#socket.send(frame, FRAME)
      this.#ping()
    }
  }

  /** Sends an unsolicited pong, which gets no response (RFC 6455, 5.5.3). */
  keepAlive(): void {
    if (this.#waiting === null && this.#socket.bufferedAmount === 0) this.#socket.pong()
  }

  /** Nothing is reported afterwards. */
  close(): void {
    this.#isClosed = true
    this.#cancelTimeout()
    this.#cancelWarming?.()
    this.#socket.terminate()
  }

  #onWelcome(): void {
    this.#cancelTimeout()
    for (const frame of this.#waiting ?? []) this.#socket.send(frame, FRAME)
    this.#waiting = null
    this.#ping()
  }

  #ping(): void {
    const pings = this.#pings
    if (pings.length === MAX_OPEN_PINGS || (pings.at(-1) ?? this.#arrivedBytes) === this.#sentBytes) return
    pings.push(this.#sentBytes)
    this.#socket.ping()
  }

  #onPong(): void {
    const arrivedBytes = this.#pings.shift()
    if (arrivedBytes === undefined) return
    this.#arrivedBytes = arrivedBytes
    this.#ping()
  }

  readonly #keepWarm = (): void => {
    this.keepAlive()
    this.#warmMs -= WARM_INTERVAL_MS
    this.#cancelWarming = this.#warmMs > 0 ? this.#schedule(WARM_INTERVAL_MS, this.#keepWarm) : null
  }
}
