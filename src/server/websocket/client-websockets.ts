import { randomBytes, timingSafeEqual } from 'node:crypto'
import { type Runtime, systemRuntime, type Timer } from '../../consensus/base/runtime.ts'
import {
  ClientMessageType,
  decodeFromClient,
  encodeChallenge,
  encodeDone,
  encodeNotDone,
  encodeWelcome,
  type FromClient,
  type Hello,
  type Request,
} from '../../consensus/codec/client.ts'
import { CLIENT_VERSION, MAX_RESULTS_BYTES, NONCE_BYTES, OLDEST_CLIENT_VERSION } from '../../consensus/codec/limits.ts'
import { readToken, union } from '../../consensus/codec/token.ts'
import { COMMAND_WORK } from '../../consensus/execution/batch-execution.ts'
import { GROUP_COUNT_AT, MAX_GROUP_COMMANDS } from '../../consensus/execution/groups.ts'
import { onlyResult, ResultReader, ResultWriter, SMALL_RESULT_BYTES } from '../../consensus/execution/results.ts'
import { emptyOmitted, isWatch } from '../../consensus/execution/watch.ts'
import { type Account, type MemoryBudget, TLS_BYTES } from '../../consensus/flow/memory-budget.ts'
import { less } from '../../consensus/flow/miscounts.ts'
import { OVERDUE } from '../../consensus/flow/scheduler.ts'
import type { Logger } from '../../consensus/node/base/logger.ts'
import type { GroupResponse, Requests } from '../../consensus/node/base/requests.ts'
import { isFollowRequest } from '../../consensus/node/followers/messages.ts'
import { acceptedSecrets, onSecretRemoved, type Secrets } from '../../consensus/tls/secrets.ts'
import type { AcceptedSocket, SocketEvents, SocketOptions } from '../../consensus/transport/link-server.ts'
import { readU32, unpooled } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { countMessages, frames } from '../../core/codec/frame.ts'
import { MAX_FRAME_BYTES } from '../../core/codec/primitives/limits.ts'
import { localUsers } from '../../store/requests.ts'
import { type Exchange, proofOf } from '../../store/users/credentials.ts'
import { PendingRequests } from './pending-requests.ts'

/** A connection is closed if its client does not send its part of the handshake in this time. */
const HANDSHAKE_TIMEOUT_MS = 3000

/** The handshake timeout while the client hashes its password, possibly on a slow machine. */
const HASHING_TIMEOUT_MS = 20_000

/**
 * A client's requests are refused while it has this many bytes in flight, and its reads while it has left as many
 * unread. The client library then slows down.
 */
export const MAX_IN_FLIGHT_BYTES = 16 << 20

/** Replaces {@link MAX_IN_FLIGHT_BYTES} while the memory budget is spent, except for a large group. */
const SPENT_IN_FLIGHT_BYTES = 256 << 10

/** The memory of a request in flight, and of an unsent response or frame, in addition to its size. */
const REQUEST_OVERHEAD_BYTES = 1024
const BUFFER_OVERHEAD_BYTES = 128

/** The most that one read of a socket returns. */
const CHUNK_BYTES = 64 << 10

/** Longer frames are split, so that even a slow connection delivers frames often enough to be seen as alive. */
const FRAME_BYTES = 256 << 10

/** Responses are queued here while the socket has more than this many bytes buffered. */
const SEND_BELOW_BYTES = 64 << 10

/** An idle client is pinged first; its connection is closed if it stays silent for this long. */
const SILENT_CLIENT_MS = 32_000

/** Until its first response, a client needs no quantum for this much: a few small requests. */
const NEWCOMER_BYTES = 4 << 10

/** A connection that waits for a quantum reads this much ahead, because a paused socket hides the age of its input. */
const READ_AHEAD_BYTES = 2 << 20

/** After this many refusals of late requests, the scheduler checks the time of its slice. */
const REFUSALS_AT_ONCE = 128

const OVER_LIMIT = new EpaxosError(ErrorCode.busy, 'too many requests or unread responses in flight for this client')

export const CLIENT_SOCKET_OPTIONS: SocketOptions = {
  maxMessageBytes: MAX_FRAME_BYTES,
  maxUnsentBytes: SEND_BELOW_BYTES + 2 * MAX_FRAME_BYTES,
  silentMs: SILENT_CLIENT_MS,
  pings: true,
}

type ClientSocket = Omit<AcceptedSocket, 'ping' | 'isSecure' | 'certificateCovers'> & { readonly isSecure?: boolean }

/** The identity of a client: it passes on the requests that the client may make. */
type Principal = Pick<Requests, 'submit' | 'read'>

/** The follower secret admits nothing but the requests of followers, which do not pass through a principal. */
const FOLLOWER: Principal = {
  submit: (_, respond) =>
    respond(refusal(ErrorCode.forbidden, 'permission denied: the follower secret only lets a follower replicate')),
  read: (group, _, respond) => FOLLOWER.submit(group, respond),
}

function refusal(code: ErrorCode, message: string): GroupResponse {
  return { outcome: 'refused', code, message }
}

/** The id in the welcome of a follower, which no member has. */
const FOLLOWER_ID = 0xffff_ffff

/** Decides who a client is. See `Accounts` (server/auth), which implements it for a port. */
export interface Authenticator {
  readonly isOpen: boolean
  readonly anonymous: Principal
  readonly secrets: Secrets
  administrator(secret: Uint8Array): Principal | null
  explained(message: string): string
  computed<Result>(result: Promise<Result>): Promise<Result>
  challenge(name: string): Pick<Exchange, 'salt' | 'iterations'>
  prove(
    exchange: Exchange,
    proof: Uint8Array,
    address: string,
    isRepeated: boolean,
  ): Promise<{ readonly principal: Principal; readonly signature: Uint8Array } | null>
  onInvalidated(principal: Principal, listener: () => void): () => void
}

/** One client's WebSocket. `socket` is null once it has closed, because using a closed socket throws. */
class ClientConnection {
  readonly nonce = randomBytes(NONCE_BYTES)
  socket: ClientSocket | null
  stage: 'challenged' | 'proving' | 'admitted' = 'challenged'
  /** Whether the client's protocol version predates `ChangeType.omitted`. */
  needsEmptyValues = false
  /** The client's identity, once it is admitted. */
  principal: Principal
  /** Whether it has presented the follower secret or the cluster secret, or needs none. No user may follow. */
  mayFollow = false
  /** The SCRAM exchange with a client that has sent a username. */
  exchange: (Exchange & { readonly isRepeated: boolean }) | null = null
  handshakeTimer: Timer | null = null
  /** Unsubscribes from changes of the connection's user. */
  unsubscribe = () => {}
  inFlightBytes = 0
  /** The memory of all requests so far, including those that were refused. */
  requestedBytes = 0
  /** The encoded responses of this turn. */
  parts: Uint8Array[] = []
  /** Frames not yet written to the socket. */
  unsent: Uint8Array[] = []
  unsentBytes = 0
  /** The memory of an incomplete message, and the room that is reserved for its next chunks. */
  inputBytes = 0
  readonly pending = new PendingRequests()
  /** Whether the pending requests pause the socket. */
  isFull = false
  /** The bytes in the socket's own buffer, when they were last counted. */
  bufferedBytes = 0
  readonly account: Account

  constructor(socket: ClientSocket, principal: Principal, budget: MemoryBudget, disconnect: () => void) {
    this.socket = socket
    this.principal = principal
    const pinnedBytes = () => this.#outputBytes + (this.#isPaused ? 0 : this.inputBytes)
    this.account = budget.open({ extraBytes: socket.isSecure === true ? TLS_BYTES : 0, pinnedBytes, disconnect })
  }

  get #outputBytes(): number {
    return this.unsentBytes + (this.parts.length + this.unsent.length) * BUFFER_OVERHEAD_BYTES + this.bufferedBytes
  }

  get #isPaused(): boolean {
    return this.isFull || this.account.isWaiting
  }

  /** Makes the account count what is in memory now. It may disconnect any client, including this one. */
  count(): void {
    const { account } = this
    const more = this.inputBytes + this.pending.heldBytes + this.inFlightBytes + this.#outputBytes - account.bytes
    if (more > 0) account.take(more)
    else account.release(-more)
  }

  /** Reads from the socket again, unless too much input is pending or a reservation waits. */
  resume(): void {
    if (!this.#isPaused) this.socket?.resume?.()
  }
}

/**
 * The WebSockets of the client library. Each request is one group of commands, and the responses of one turn are sent
 * together in one frame. All that a connection holds counts against the memory budget of the replica.
 */
export class ClientWebSockets {
  readonly #replica: Requests
  readonly #accounts: Authenticator
  readonly #logger: Logger
  readonly #runtime: Runtime
  readonly #connections = new Set<ClientConnection>()
  #connectionsToFlush: ClientConnection[] = []
  /** The client URLs last sent to all admitted clients. */
  #sentUrls: readonly string[]
  /** The number of connections dropped for a protocol violation, a failed handshake, or the memory budget. */
  dropped = 0

  constructor(replica: Requests, accounts: Authenticator, logger: Logger, runtime: Runtime = systemRuntime) {
    this.#replica = replica
    this.#accounts = accounts
    this.#logger = logger
    this.#runtime = runtime
    this.#sentUrls = replica.clientUrls
  }

  get connections(): number {
    return this.#connections.size
  }

  /** Sends the responses of this turn, and the members' URLs if they have changed. */
  flush(): void {
    if (this.#sentUrls !== this.#replica.clientUrls) this.#sendWelcomes()
    const connectionsToFlush = this.#connectionsToFlush
    if (connectionsToFlush.length === 0) return
    this.#connectionsToFlush = []
    for (const connection of connectionsToFlush) this.#send(connection)
  }

  /**
   * Sends a new welcome, so that clients follow membership changes without reconnecting, and leave a removed replica.
   */
  #sendWelcomes(): void {
    this.#sentUrls = this.#replica.clientUrls
    for (const connection of this.#connections)
      if (connection.stage === 'admitted') this.#enqueue(connection, this.#welcome())
  }

  /** Call only when the replica has a cluster id, which holds for every admitted client. */
  #welcome(proof: Uint8Array = new Uint8Array(0)): Uint8Array {
    const { clientUrls, clusterId } = this.#replica as Requests & { clusterId: string }
    const id = this.#replica.id ?? FOLLOWER_ID
    const { epoch, leaving } = this.#replica.members()
    const otherMachine = localUsers(this.#replica) === null
    return encodeWelcome({ version: CLIENT_VERSION, id, clientUrls, clusterId, epoch, leaving, proof, otherMachine })
  }

  close(): void {
    for (const connection of [...this.#connections]) this.#hangUp(connection, 1001)
  }

  opened(socket: ClientSocket): SocketEvents {
    const cutOff = () => this.#cutOff(connection, 'the memory budget for clients is spent, and this one holds the most')
    const connection = new ClientConnection(socket, this.#accounts.anonymous, this.#replica.budget, cutOff)
    this.#connections.add(connection)
    this.#waitFor(connection, 'timed out waiting for the client hello', HANDSHAKE_TIMEOUT_MS)
    socket.send(encodeChallenge({ nonce: connection.nonce, needsSecret: !this.#accounts.isOpen }))
    return {
      message: (bytes, binary) => this.#onMessage(connection, bytes, binary),
      received: (partialBytes, declaredBytes) => this.#onChunk(connection, partialBytes, declaredBytes),
      drained: () => this.#writeFrames(connection),
      closed: () => this.#detach(connection),
    }
  }

  /** Pauses the socket until the replica has room for the rest of a large message, or for more of a heavy client. */
  #onChunk(connection: ClientConnection, partialBytes: number, declaredBytes: number): void {
    const { account } = connection
    const { isSpent, smallBytes } = this.#replica.budget
    // Releasing part of an incomplete message would cost the client its turn to overdraw the budget.
    connection.inputBytes = partialBytes === 0 ? 0 : Math.max(connection.inputBytes, partialBytes)
    connection.count()
    const messageBytes = Math.max(partialBytes, declaredBytes)
    const isHeavy = isSpent && partialBytes === 0 && account.bytes > 2 * SPENT_IN_FLIGHT_BYTES
    const isLarge = messageBytes > smallBytes && messageBytes >= connection.inputBytes
    if (!(isLarge || isHeavy) || account.isWaiting || connection.stage !== 'admitted') return
    const lackingBytes = messageBytes + CHUNK_BYTES - connection.inputBytes
    const onGranted = () => {
      connection.inputBytes = partialBytes === 0 ? 0 : connection.inputBytes + lackingBytes
      connection.count()
      connection.resume()
    }
    if (account.reserve(lackingBytes, onGranted, declaredBytes)) return onGranted()
    connection.socket?.pause?.()
    // A paused socket still reads one chunk.
    connection.inputBytes += CHUNK_BYTES
    connection.count()
  }

  #onMessage(connection: ClientConnection, bytes: Uint8Array, binary: boolean): void {
    // The requests of the message count instead.
    connection.inputBytes = 0
    if (!binary) return this.#drop(connection, 'invalid WebSocket message: must be binary, got text')
    if (bytes.length > this.#replica.budget.smallBytes) connection.account.uploaded()
    if (connection.stage === 'admitted') {
      const requests = countMessages(bytes)
      connection.account.flow.received(bytes.length, requests)
      // The usual message is a single request that may run at once, and is never pending.
      if (requests !== 1 || connection.pending.bytes > 0 || this.#ask(connection, bytes.length) === 0) {
        connection.pending.add(bytes)
        return this.#runQuanta(connection, 0, 0)
      }
    }
    this.#handle(connection, bytes, false)
    this.flush()
  }

  /**
   * Handles requests until `work` is spent, and then for as long as further quanta are granted at once.
   *
   * @param refusals how many late requests may be refused without a quantum
   */
  #runQuanta(connection: ClientConnection, work: number, refusals: number): void {
    const { pending, account } = connection
    const { budget } = this.#replica
    for (let [leftWork, leftRefusals] = [work, refusals]; pending.bytes > 0;) {
      // A refusal is cheap only for a small message.
      account.flow.setDeadline(pending.firstBytes <= budget.smallBytes)
      const isLate = account.flow.isLate(pending.bytes)
      if (leftWork <= 0 && !(isLate && leftRefusals-- > 0)) {
        leftWork = this.#ask(connection, pending.bytes)
        if (leftWork === 0) break
      }
      const request = pending.take()
      const group = this.#handle(connection, request, isLate)
      const commands = group === null || isLate || isWatch(group) ? 0 : readU32(group, GROUP_COUNT_AT)
      leftWork -= request.length + Math.max(commands * (COMMAND_WORK + account.flow.extraWork), COMMAND_WORK)
    }
    pending.retain()
    const wasFull = connection.isFull
    connection.isFull = pending.bytes > 0 && (pending.heldBytes >= READ_AHEAD_BYTES || !budget.hasSpareRoom)
    if (connection.isFull) connection.socket?.pause?.()
    else if (wasFull) connection.resume()
    connection.count()
    // Flushes immediate responses: refusals and most stale reads. The others are sent at the end of their turn.
    this.flush()
  }

  /** Returns the work that may be submitted now of `bytes` of input, or 0 if the connection must wait for a quantum. */
  #ask(connection: ClientConnection, bytes: number): number {
    const { account, requestedBytes } = connection
    // The library reconnects after 800 ms of silence, so a wait for a guessed cost could keep it a newcomer for ever.
    if (requestedBytes + bytes <= NEWCOMER_BYTES && account.flow.isNewcomer) return Number.POSITIVE_INFINITY
    return account.flow.ask(bytes, (work) => this.#runQuanta(connection, work, REFUSALS_AT_ONCE))
  }

  /** Returns the group of the request that the bytes contain, if any. */
  #handle(connection: ClientConnection, bytes: Uint8Array, isOverdue: boolean): Uint8Array | null {
    let group: Uint8Array | null = null
    try {
      decodeFromClient(bytes, (message) => {
        if (message.type === ClientMessageType.request) group = message.group
        this.#onClientMessage(connection, message, isOverdue)
      })
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.#drop(connection, error.message)
    }
    return group
  }

  #onClientMessage(connection: ClientConnection, message: FromClient, isOverdue: boolean): void {
    if (connection.socket === null) return
    const { stage } = connection
    if (message.type === ClientMessageType.request && stage === 'admitted') {
      if (isOverdue) this.#enqueue(connection, encodeNotDone(message.id, 'refused', ErrorCode.busy, OVERDUE))
      else this.#onRequest(connection, message)
    } else if (message.type === ClientMessageType.hello && stage === 'challenged') {
      this.#greet(connection, message).catch((error) => {
        if (!(error instanceof EpaxosError)) throw error
        this.#refuse(connection, error.code, error.message)
      })
    } else throw new EpaxosError(ErrorCode.malformed, 'unexpected message at this stage of the handshake')
  }

  async #greet(connection: ClientConnection, hello: Hello): Promise<void> {
    const { version, proof, clusterId, user } = hello
    if (version < OLDEST_CLIENT_VERSION) {
      return this.#refuse(
        connection,
        ErrorCode.malformed,
        `unsupported client protocol version: must be at least ${OLDEST_CLIENT_VERSION}, got ${version}`,
      )
    }
    connection.needsEmptyValues = version === 8
    const loading = this.#replica.follower?.notReadable
    if (loading) return this.#refuse(connection, ErrorCode.notReady, loading.text)
    // Before authentication, because a restored cluster may not accept the credentials of the old one.
    if (clusterId !== '' && clusterId !== (this.#replica.clusterId ?? clusterId))
      return this.#refuse(connection, ErrorCode.foreignCluster, 'this replica belongs to another cluster')
    if (user !== '') return this.#onUser(connection, hello)
    connection.mayFollow = connection.exchange === null
    if (this.#accounts.isOpen) return this.#admit(connection, this.#accounts.anonymous)
    connection.stage = 'proving'
    const ofFollowers = this.#replica.follower ? [] : acceptedSecrets(this.#replica.security.followerSecrets)
    const secrets = [...ofFollowers, ...acceptedSecrets(this.#accounts.secrets)]
    const proving = secrets.map((secret) => proofOf(secret, connection.nonce))
    const expected = await this.#accounts.computed(Promise.all(proving))
    const proved = secrets[expected.findIndex((one) => proof.length === one.length && timingSafeEqual(proof, one))]
    if (proved !== undefined && ofFollowers.includes(proved)) return this.#admitFollower(connection, proved)
    const principal = proved === undefined ? null : this.#accounts.administrator(proved)
    if (principal !== null) this.#admit(connection, principal)
    else
      this.#refuse(
        connection,
        ErrorCode.unauthorized,
        this.#accounts.explained('missing or invalid credentials: a secret, or a username and password, is required'),
      )
  }

  #admitFollower(connection: ClientConnection, secret: Uint8Array): void {
    const { followerSecrets } = this.#replica.security
    const check = () => {
      if (!acceptedSecrets(followerSecrets).includes(secret)) this.#drop(connection, 'follower secret was removed')
    }
    this.#admit(connection, FOLLOWER)
    if (connection.socket !== null) connection.unsubscribe = onSecretRemoved(followerSecrets, check)
    check()
  }

  /** A user's first hello carries a nonce; the second, after another challenge, carries the proof. */
  async #onUser(connection: ClientConnection, { user, proof }: Hello): Promise<void> {
    const { exchange } = connection
    if (exchange === null) {
      if (proof.length !== NONCE_BYTES)
        throw new EpaxosError(
          ErrorCode.malformed,
          `invalid client nonce: must be ${NONCE_BYTES} bytes, got ${proof.length}`,
        )
      return this.#challengeUser(connection, user, proof)
    }
    connection.stage = 'proving'
    if (user !== exchange.user) throw new EpaxosError(ErrorCode.malformed, 'the username changed during the handshake')
    const address = connection.socket?.remoteAddress ?? ''
    const proven = await this.#accounts.prove(exchange, proof, address, exchange.isRepeated)
    if (proven === null) this.#challengeUser(connection, user, exchange.clientNonce)
    else this.#admit(connection, proven.principal, proven.signature)
  }

  #challengeUser(connection: ClientConnection, user: string, clientNonce: Uint8Array): void {
    const { socket, nonce, exchange } = connection
    if (socket === null) return
    const { salt, iterations } = this.#accounts.challenge(user)
    connection.stage = 'challenged'
    connection.exchange = { user, clientNonce, serverNonce: nonce, salt, iterations, isRepeated: exchange !== null }
    this.#waitFor(connection, 'timed out waiting for the password proof', HASHING_TIMEOUT_MS)
    socket.send(encodeChallenge({ nonce, needsSecret: true, salt, iterations }))
  }

  /** @param proof the server's SCRAM proof */
  #admit(connection: ClientConnection, principal: Principal, proof?: Uint8Array): void {
    if (connection.socket === null) return
    const { id, clusterId, notReady } = this.#replica
    if (id === null && this.#replica.follower === undefined)
      return this.#refuse(connection, ErrorCode.notReady, 'this replica has not joined a cluster yet')
    // A replica that restarts learns the id of its cluster from its journal.
    if (clusterId === null || this.#replica.members().leaving) {
      return this.#refuse(connection, ErrorCode.notReady, notReady?.text ?? 'this replica was removed from the cluster')
    }
    this.#endHandshake(connection)
    connection.stage = 'admitted'
    connection.principal = principal
    if (principal !== FOLLOWER)
      connection.unsubscribe = this.#accounts.onInvalidated(principal, () =>
        this.#drop(connection, 'user was changed or removed, or secret was removed'),
      )
    connection.socket.markAuthenticated()
    connection.socket.send(this.#welcome(proof))
  }

  /** Fails the handshake. A response sent before the welcome carries the reason. */
  #refuse(connection: ClientConnection, code: ErrorCode, message: string): void {
    connection.socket?.send(encodeNotDone(0, 'refused', code, message))
    this.logDropped(message)
    this.#hangUp(connection, 1008)
  }

  #onRequest(connection: ClientConnection, request: Request): void {
    const { id, group, consistency, min, tokens, ordered, maxAgeMs } = request
    const cost = group.length + REQUEST_OVERHEAD_BYTES
    connection.requestedBytes += cost
    try {
      // Validate the token before executing anything: the response merges it with the replica's token.
      if (min !== '') readToken(min, this.#replica.clusterId ?? '')
      const { isSpent, smallBytes } = this.#replica.budget
      const maxBytes = isSpent && group.length <= smallBytes ? SPENT_IN_FLIGHT_BYTES : MAX_IN_FLIGHT_BYTES
      const unread = consistency === 'log' ? 0 : connection.unsentBytes
      if (connection.inFlightBytes >= maxBytes || unread > maxBytes) throw OVER_LIMIT
    } catch (error) {
      const { code, message } = error as EpaxosError
      return this.#enqueue(connection, encodeNotDone(id, 'refused', code, message))
    }
    connection.inFlightBytes += cost
    connection.count()
    if (connection.socket === null) return
    const isOldWatch = connection.needsEmptyValues && isWatch(group)
    const respond = (response: GroupResponse): void => {
      if (isOldWatch && response.outcome === 'done') emptyOmitted(onlyResult(response.results))
      connection.inFlightBytes = less(connection.inFlightBytes, cost, 'bytes of requests')
      // The request itself would retain its whole frame, because its group is a view.
      this.#respond(connection, { id, consistency, min, tokens, maxAgeMs }, response)
    }
    const { principal, account } = connection
    const requester = { acceptsLargeReplies: false, account }
    if (isFollowRequest(group)) {
      if (connection.mayFollow) this.#replica.serveFollower(group, respond, account)
      else respond(refusal(ErrorCode.forbidden, 'permission denied: following needs the follower secret'))
    } else if (consistency !== 'log') principal.read(group, maxAgeMs || consistency, respond, min, requester)
    else principal.submit(group, respond, ordered ? { ...requester, stream: 'session' } : requester)
  }

  #respond(
    connection: ClientConnection,
    request: Omit<Request, 'type' | 'group' | 'ordered'>,
    response: GroupResponse,
  ): void {
    const { id, consistency, min, tokens, maxAgeMs } = request
    // Responses to a disconnected client are not even encoded.
    if (connection.socket === null) return
    if (response.outcome !== 'done') {
      return this.#enqueue(connection, encodeNotDone(id, response.outcome, response.code, response.message))
    }
    // This local read was queued behind others whose large results are still unread.
    if ((consistency === 'stale' || maxAgeMs > 0) && connection.unsentBytes > MAX_IN_FLIGHT_BYTES) {
      return this.#enqueue(connection, encodeNotDone(id, 'refused', OVER_LIMIT.code, OVER_LIMIT.message))
    }
    const token = tokens ? union(this.#replica.progress.token, min) : ''
    const { ageMs = consistency === 'stale' ? this.#replica.progress.ageMs : null } = response
    this.#enqueue(connection, encodeDone(id, fitIntoFrame(response.results), token, ageMs))
  }

  #enqueue(connection: ClientConnection, message: Uint8Array): void {
    if (connection.socket === null) return
    if (connection.parts.length === 0) this.#connectionsToFlush.push(connection)
    connection.parts.push(message)
    connection.unsentBytes += message.length
    connection.count()
  }

  #send(connection: ClientConnection): void {
    const { parts, unsent } = connection
    connection.parts = []
    if (connection.socket === null) return
    for (const frame of frames(parts, FRAME_BYTES)) unsent.push(unsent.length > 0 ? unpooled(frame) : frame)
    this.#writeFrames(connection)
  }

  /** Writes frames while the socket accepts them. The rest stay queued and counted until the socket drains. */
  #writeFrames(connection: ClientConnection): void {
    const { socket, unsent } = connection
    if (socket === null) return
    while (connection.socket === socket && unsent.length > 0 && socket.bufferedBytes <= SEND_BELOW_BYTES) {
      const frame = unsent.shift() as Uint8Array
      connection.unsentBytes -= frame.length
      socket.send(frame)
    }
    connection.bufferedBytes = socket.bufferedBytes
    connection.count()
  }

  #drop(connection: ClientConnection, why: string): void {
    if (connection.socket === null) return
    this.logDropped(why)
    this.#hangUp(connection, 1008)
  }

  /** Closes the connection without a close frame, which would only queue behind the unread responses. */
  #cutOff(connection: ClientConnection, why: string): void {
    const { socket } = connection
    this.logDropped(why)
    this.#detach(connection)
    socket?.close()
  }

  /** Counts and logs a dropped connection. Logging is sampled, so that garbage traffic cannot flood the log. */
  logDropped(why: string): void {
    this.dropped++
    if (this.dropped > 100 && this.dropped % 1000 !== 0) return
    this.#logger.warn({ reason: why, dropped: this.dropped }, 'dropped client connection')
  }

  #hangUp(connection: ClientConnection, code: number): void {
    const { socket } = connection
    this.#detach(connection)
    socket?.end(code)
  }

  /** Detaches the connection from its socket, and releases its state. */
  #detach(connection: ClientConnection): void {
    if (connection.socket === null) return
    connection.socket = null
    connection.account.close()
    connection.unsubscribe()
    this.#connections.delete(connection)
    if (connection.stage !== 'admitted') this.#endHandshake(connection)
    connection.pending.clear()
    connection.parts = []
    connection.unsent = []
  }

  /** Drops the connection unless the handshake advances within `timeMs`. */
  #waitFor(connection: ClientConnection, why: string, timeMs: number): void {
    this.#endHandshake(connection)
    connection.handshakeTimer = this.#runtime.after(timeMs, () => this.#drop(connection, why))
  }

  #endHandshake(connection: ClientConnection): void {
    connection.handshakeTimer?.cancel()
    connection.handshakeTimer = null
  }
}

/** Small results are never omitted, so room is left for as many of them, with their headers, as a group can have. */
const MAX_LARGE_RESULTS_BYTES = MAX_RESULTS_BYTES - MAX_GROUP_COMMANDS * (SMALL_RESULT_BYTES + 8)

/**
 * Returns the results of a group in a form that fits into a frame. If reads and writes have both used up their limits,
 * the last large results are omitted; the client fetches them again, unless they belong to writes without a session.
 */
export function fitIntoFrame(results: Uint8Array): Uint8Array {
  if (results.length <= MAX_RESULTS_BYTES) return results
  const writer = new ResultWriter()
  writer.beginGroup(MAX_LARGE_RESULTS_BYTES)
  for (const reader = new ResultReader(results); reader.next();) writer.add(reader.status, reader.result)
  writer.endGroup()
  return writer.take()
}
