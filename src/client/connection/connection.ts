import { assertNumber } from '../../consensus/base/input.ts'
import { microtask, type Runtime, type Timer } from '../../consensus/base/runtime.ts'
import {
  ClientMessageType,
  decodeFromServer,
  encodeRequest,
  type FromServer,
  type RequestOptions,
  type Response,
  ResponseOutcome,
  type Welcome,
} from '../../consensus/codec/client.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import { encodeGroup } from '../../consensus/execution/groups.ts'
import { unpoolBacklog } from '../../consensus/transport/backlog.ts'
import { EpaxosError, ErrorCode, type Outcome, reasonOf } from '../../core/base/errors.ts'
import { frames } from '../../core/codec/frame.ts'
import { ClientHandshake } from './handshake.ts'
import { MAX_TIMER_MS, type Platform, systemPlatform } from './platform.ts'
import { bytesOf, type ClientTls, type Socket } from './socket.ts'
import { socketUrl } from './urls.ts'

/**
 * A replica's response to a group of commands. `results` is a view that is valid until the callback returns; read it
 * with `ResultReader`, which yields one result for each command. `token` is empty unless it was requested. `ageMs` is
 * the staleness of a stale read, or null if unknown.
 */
export type ConnectionResponse =
  | { readonly outcome: 'done'; readonly results: Uint8Array; readonly token: string; readonly ageMs: number | null }
  | { readonly outcome: Outcome; readonly code: ErrorCode; readonly message: string }

export interface ConnectionOptions {
  /** The secret of the cluster: bytes, or a string, which is encoded as UTF-8. */
  readonly secret?: Uint8Array | string
  /** Authenticates as this user, with {@link password}, instead of the secret. The password itself is never sent. */
  readonly user?: string
  readonly password?: string
  /** TLS settings for `wss://` and `https://` in Node. Browsers use their own trust store. */
  readonly tls?: ClientTls
  /** The cluster that the replica must belong to; by default any cluster. */
  readonly clusterId?: string
  /** The timeout in ms for each step of connecting and of the handshake. Default 1000. */
  readonly openTimeoutMs?: number
  /**
   * With requests pending, disconnect after this many ms of silence plus one round trip. Default 800, and 5000 for a
   * client without a session.
   */
  readonly silenceMs?: number
}

export const CONNECTION_OPTIONS: readonly string[] = [
  'secret',
  'user',
  'password',
  'tls',
  'clusterId',
  'openTimeoutMs',
  'silenceMs',
]

/** Silence is counted in ticks of a timer, not in elapsed time, so that a stall here is not blamed on the replica. */
const TICK_MS = 100

/** The client pings the replica after this many silent ticks, or this fraction of `silenceMs` if that is more. */
const PING_TICKS = 3
const PING_FRACTION = 3 / 8

/** The steps that each get a new timeout: TCP, TLS, the WebSocket upgrade, up to three challenges, and the welcome. */
const MAX_CONNECT_STEPS = 7

const NO_COMMANDS = encodeGroup([])

interface Pending {
  readonly bytes: number
  readonly respond: (response: ConnectionResponse) => void
}

/**
 * A low-level connection to one replica, for Node and browsers. It sends groups of commands; responses may arrive in
 * any order. It never retries: when the connection breaks, all pending requests complete with outcome `unknown`.
 */
export class Connection {
  /** The WebSocket URL of the replica. */
  readonly url: string
  /** Called once when either side closes the connection, after all pending requests have completed. */
  onClose: () => void = () => {}
  /** Called when the replica reports that it is not ready. */
  onNotReady: () => void = () => {}
  /** Called when the replica reports that {@link clientUrls} changed, or that it is {@link leaving}. */
  onUrls: () => void = () => {}
  readonly #socket: Socket
  readonly #runtime: Runtime
  #silentTicks: number
  readonly #pingTicks: number
  readonly #pending = new Map<number, Pending>()
  #welcome: Welcome | null = null
  #parts: Uint8Array[] = []
  #lastId = 0
  #outstandingBytes = 0
  #closed = false
  #closesWhenIdle = false
  #stopTicks: (() => void) | null = null
  #ticks = 0
  #bufferedAmount = 0
  #bytesRead = 0

  /**
   * Opens a connection. Rejects with an `EpaxosError`: `configuration` for an invalid URL or timeout, `unreachable`,
   * `unauthorized`, `malformed` for an incompatible protocol version, `foreign_cluster`, `not_ready` if the cluster is
   * not bootstrapped yet, or `timeout`.
   * @param platform replaces the system's clocks and sockets, in simulations
   */
  static async open(
    url: string,
    options: ConnectionOptions = {},
    platform: Platform = systemPlatform,
  ): Promise<Connection> {
    assertNames('a connection', options, CONNECTION_OPTIONS, ErrorCode.configuration)
    const { openTimeoutMs = 1000, silenceMs = 800 } = options
    checkTime('openTimeoutMs', openTimeoutMs, MAX_TIMER_MS)
    checkTime('silenceMs', silenceMs, Number.POSITIVE_INFINITY)
    const handshake = new ClientHandshake(options)
    let timer: Timer | undefined
    let steps = 0
    let limit = () => {}
    const onStep = () => {
      if (++steps <= MAX_CONNECT_STEPS) limit()
    }
    const socket = await platform.openSocket(socketUrl(url), options.tls ?? null, onStep)
    const silentTicks = Math.max(PING_TICKS + 1, Math.ceil(silenceMs / TICK_MS))
    const connection = new Connection(socketUrl(url), socket, silentTicks, platform)
    try {
      await new Promise<void>((resolve, reject) => {
        const why = `no response from ${url} within ${openTimeoutMs} ms`
        limit = () => {
          timer?.cancel()
          timer = platform.after(openTimeoutMs, () => reject(new EpaxosError(ErrorCode.timeout, why)))
        }
        limit()
        handshake.pausing = async (hashing) => {
          timer?.cancel()
          const hashed = await hashing
          limit()
          return hashed
        }
        socket.onopen = onStep
        connection.#performHandshake(handshake, options.clusterId, onStep, resolve, reject)
      })
      // The connection may have closed in the same turn as the welcome, before `onClose` could be set.
      if (connection.closed) throw new EpaxosError(ErrorCode.unreachable, `${url} closed the connection`)
    } catch (error) {
      connection.close()
      throw error
    } finally {
      limit = () => {}
      timer?.cancel()
    }
    socket.onmessage = ({ data }) => connection.#onFrame(data)
    return connection
  }

  private constructor(url: string, socket: Socket, silentTicks: number, runtime: Runtime) {
    this.url = url
    this.#socket = socket
    this.#runtime = runtime
    this.#silentTicks = silentTicks
    this.#pingTicks = Math.max(PING_TICKS, Math.floor(silentTicks * PING_FRACTION))
  }

  get id(): number {
    return (this.#welcome as Welcome).id
  }

  get clusterId(): string {
    return (this.#welcome as Welcome).clusterId
  }

  /** The URLs of the members, as the replica knows them now; empty if unknown. */
  get clientUrls(): readonly string[] {
    return (this.#welcome as Welcome).clientUrls
  }

  /** The epoch of the members in {@link clientUrls}. */
  get epoch(): number {
    return (this.#welcome as Welcome).epoch
  }

  /** Whether the replica is no longer a member, and so refuses all requests. */
  get leaving(): boolean {
    return (this.#welcome as Welcome).leaving
  }

  /** Whether the cluster runs a custom state machine instead of the key-value store. */
  get otherMachine(): boolean {
    return (this.#welcome as Welcome).otherMachine
  }

  get closed(): boolean {
    return this.#closed
  }

  /** The number of pending requests. */
  get outstanding(): number {
    return this.#pending.size
  }

  /** The total size of the pending requests. */
  get outstandingBytes(): number {
    return this.#outstandingBytes
  }

  /**
   * Sends one group (`encodeGroup`), batched with the others of this turn. The bytes are copied. `respond` is called
   * exactly once, asynchronously.
   * @param asked request options; by default the group goes through the log and no token is returned
   * @throws EpaxosError with code `too_large` for a group over 4 MiB, or `closed` if the connection is closed
   */
  send(group: Uint8Array, respond: (response: ConnectionResponse) => void, asked: RequestOptions = {}): void {
    if (this.#closed) throw new EpaxosError(ErrorCode.closed, 'the connection is closed')
    const id = this.#nextId()
    const request = encodeRequest(id, group, asked)
    if (this.#parts.length === 0) microtask(() => this.#flush())
    this.#parts.push(request)
    this.#pending.set(id, { bytes: group.length, respond })
    this.#outstandingBytes += group.length
    this.#stopTicks ??= this.#runtime.every(TICK_MS, () => this.#tick())
  }

  closeWhenIdle(): void {
    this.#closesWhenIdle = true
    if (this.#pending.size === 0) this.close()
  }

  close(): void {
    this.#end('the connection was closed')
  }

  #performHandshake(
    handshake: ClientHandshake,
    clusterId = '',
    onStep: () => void,
    resolve: () => void,
    reject: (error: Error) => void,
  ): void {
    const socket = this.#socket
    const fail = (code: ErrorCode, message: string) => reject(new EpaxosError(code, message))
    let why = ''
    let helloMs = 0
    socket.onerror = ({ error }) => {
      why = error === undefined ? likelyReason() : `: ${reasonOf(error)}${urlHint(error)}`
    }
    socket.onclose = () => {
      fail(ErrorCode.unreachable, `failed to connect to ${this.url}${why}`)
      this.#end('connection lost before the response arrived')
    }
    const onMessage = async (message: FromServer) => {
      onStep()
      if (message.type === ClientMessageType.challenge) {
        const hello = await handshake.hello(message)
        helloMs = this.#runtime.now()
        socket.send(hello)
      } else if (message.type === ClientMessageType.response) fail(message.code as ErrorCode, message.message)
      else if (clusterId !== '' && message.clusterId !== clusterId) {
        fail(ErrorCode.foreignCluster, `${this.url} is a replica of another cluster: ${message.clusterId}`)
      } else {
        handshake.check(message)
        // Every response takes at least one round trip, so add that to the silence limit.
        this.#silentTicks += Math.round((this.#runtime.now() - helloMs) / TICK_MS)
        this.#welcome = message
        resolve()
      }
    }
    socket.onmessage = ({ data }) => {
      // The replica's `welcome` ends the handshake. Only a newer welcome can share its frame, and then replaces it.
      this.#decode(data, (message) => void onMessage(message).catch(reject))
    }
  }

  #onFrame(data: unknown): void {
    this.#ticks = 0
    this.#decode(data, (message) => {
      if (message.type === ClientMessageType.response) this.#onResponse(message)
      else if (message.type === ClientMessageType.welcome) this.#onWelcome(message)
      else throw new EpaxosError(ErrorCode.malformed, 'unexpected handshake message')
    })
  }

  #decode(data: unknown, handle: (message: FromServer) => void): void {
    if (this.#closed) return
    try {
      const bytes = bytesOf(data)
      if (bytes === null) throw new EpaxosError(ErrorCode.malformed, 'expected a binary frame, got text')
      decodeFromServer(bytes, handle)
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.#end(error.message)
    }
  }

  /** The welcome ends the handshake. The replica sends it again whenever the URLs of the members change. */
  #onWelcome(welcome: Welcome): void {
    if (welcome.id !== this.id || welcome.clusterId !== this.clusterId) {
      throw new EpaxosError(ErrorCode.malformed, 'the replica changed its id or cluster id')
    }
    this.#welcome = welcome
    this.onUrls()
  }

  #onResponse({ id, outcome, code, message, results, token, ageMs }: Response): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    this.#pending.delete(id)
    this.#outstandingBytes -= pending.bytes
    if (this.#pending.size === 0) this.#stopTicking()
    if (outcome === ResponseOutcome.done) pending.respond({ outcome: 'done', results, token, ageMs })
    else {
      const failure = outcome === ResponseOutcome.refused ? 'refused' : 'unknown'
      pending.respond({ outcome: failure, code: code as ErrorCode, message })
    }
    if (this.#closesWhenIdle && this.#pending.size === 0) this.close()
  }

  #flush(): void {
    const parts = this.#parts
    this.#parts = []
    if (this.#closed) return
    if (this.#socket.bufferedAmount > 0) unpoolBacklog(this.#socket)
    for (const frame of frames(parts)) this.#socket.send(frame)
  }

  /** Request ids wrap around, so this skips those of requests that are still pending. */
  #nextId(): number {
    do this.#lastId = (this.#lastId + 1) >>> 0
    while (this.#pending.has(this.#lastId))
    return this.#lastId
  }

  #tick(): void {
    const { bufferedAmount, bytesRead = 0 } = this.#socket
    // The replica is alive as long as the send buffer drains or part of a message arrives.
    const draining = bufferedAmount > 0 && bufferedAmount < this.#bufferedAmount
    const receiving = bytesRead > this.#bytesRead
    this.#bufferedAmount = bufferedAmount
    this.#bytesRead = bytesRead
    this.#ticks = draining || receiving ? 0 : this.#ticks + 1
    if (this.#ticks === this.#pingTicks) this.#ping()
    if (this.#ticks >= this.#silentTicks) this.#end('the replica stopped responding')
  }

  #ping(): void {
    ping(this, (response) => {
      if (response.outcome === 'refused' && response.code === ErrorCode.notReady) this.onNotReady()
    })
  }

  #stopTicking(): void {
    this.#stopTicks?.()
    this.#stopTicks = null
    this.#ticks = 0
  }

  #end(message: string): void {
    if (this.#closed) return
    this.#closed = true
    this.#stopTicking()
    const socket = this.#socket
    socket.onmessage = null
    if (socket.terminate === undefined) socket.close()
    else socket.terminate()
    const pending = [...this.#pending.values()]
    this.#pending.clear()
    this.#outstandingBytes = 0
    for (const { respond } of pending) respond({ outcome: 'unknown', code: ErrorCode.closed, message })
    this.onClose()
  }
}

/** Sends an empty stale read. Any live replica responds to it, and one that is not ready refuses it. */
export function ping(connection: Connection, respond: (response: ConnectionResponse) => void): void {
  connection.send(NO_COMMANDS, respond, { consistency: 'stale' })
}

/** Throws an `EpaxosError` with code `configuration`. */
function checkTime(name: string, ms: number, max: number): void {
  assertNumber(name, ms, ErrorCode.configuration)
  if (ms >= 1 && ms <= max) return
  throw new EpaxosError('configuration', `invalid ${name}: must be from 1 to ${max} ms, got ${ms}`)
}

/** What a failed WebSocket upgrade says about the URL; empty if nothing. */
function urlHint({ message }: Error): string {
  if (message.startsWith('Parse Error')) return '; it may be a Redis port: use the client port'
  if (message.endsWith('response: 404')) return "; it may be a peer port, or a proxy's wrong path: use the client port"
  return message.endsWith('response: 400') ? '; the URL must have no path, except one that a proxy removes' : ''
}

/** Browsers do not reveal why a connection failed, so this returns the likely causes. */
function likelyReason(): string {
  return typeof location === 'object' ? `: it is unreachable, or does not allow the origin ${location.origin}` : ''
}
