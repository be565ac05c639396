import { randomBytes, timingSafeEqual } from 'node:crypto'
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
import { RETRY_ELSEWHERE } from '../../consensus/codec/client-messages.ts'
import { frames } from '../../consensus/codec/frame.ts'
import {
  CLIENT_VERSION,
  MAX_FRAME_BYTES,
  MAX_RESULTS_BYTES,
  NONCE_BYTES,
  OLDEST_CLIENT_VERSION,
  RESENDS_SINCE_VERSION,
} from '../../consensus/codec/limits.ts'
import { readToken, union } from '../../consensus/codec/token.ts'
import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { MAX_GROUP_COMMANDS } from '../../consensus/execution/groups.ts'
import { errorOf, ResultReader, ResultWriter, SMALL_RESULT_BYTES, Status } from '../../consensus/execution/results.ts'
import type { Logger } from '../../consensus/node/logger.ts'
import type { GroupResponse } from '../../consensus/node/requests.ts'
import { type Runtime, systemRuntime, type Timer } from '../../consensus/runtime.ts'
import type { LinkEvents, LinkOptions, LinkSocket } from '../../consensus/transport/link-server.ts'
import type { StoreRequests } from '../../store/requests.ts'
import type { Exchange } from '../../store/users/credentials.ts'
import { proofOf } from '../../store/users/credentials.ts'
import type { Accounts, Principal } from '../auth/accounts.ts'

/** A link is closed if its client does not send its part of the handshake in this time. */
const HANDSHAKE_TIMEOUT_MS = 3000

/** The handshake timeout while the client hashes its password, possibly on a slow machine. */
const HASHING_TIMEOUT_MS = 20_000

/** The maximum bytes of in-flight requests per client; beyond it, requests are refused. */
export const MAX_IN_FLIGHT_BYTES = 16 << 20

/** The bytes charged per request in addition to its size. */
const REQUEST_OVERHEAD_BYTES = 256

/** Longer frames are split, so that even a slow link delivers frames often enough to be seen as alive. */
const FRAME_BYTES = 256 << 10

/** Responses are queued here while the socket has more than this many bytes buffered. */
const SEND_BELOW_BYTES = 1 << 20

/** The maximum bytes of responses that a client leaves unread; beyond it, the link is closed. */
export const MAX_UNSENT_BYTES = 64 << 20

/** The limit on unread responses of all clients together; beyond it, the link with the most is closed. */
const MAX_TOTAL_UNSENT_BYTES = 4 * MAX_UNSENT_BYTES

/** An idle client is pinged first; its link is closed if it stays silent for this long. */
const SILENT_CLIENT_MS = 32_000

const OVER_LIMIT = new EpaxosError(ErrorCode.busy, 'too many requests or unread responses in flight for this client')

export const CLIENT_LINKS: LinkOptions = {
  maxMessageBytes: MAX_FRAME_BYTES,
  maxUnsentBytes: SEND_BELOW_BYTES + 2 * MAX_FRAME_BYTES,
  silentMs: SILENT_CLIENT_MS,
  pings: true,
}

/** One client's WebSocket. `socket` is null once it has closed, because using a closed socket throws. */
class ClientLink {
  readonly nonce = randomBytes(NONCE_BYTES)
  socket: LinkSocket | null
  stage: 'challenged' | 'proving' | 'admitted' = 'challenged'
  /** The protocol version from the client's hello. */
  version = CLIENT_VERSION
  /** The client's identity, once it is admitted. */
  principal: Principal
  /** The SCRAM exchange with a client that has sent a username. */
  exchange: Exchange | null = null
  handshakeTimer: Timer | null = null
  /** Unsubscribes from changes of the link's user. */
  unsubscribe = () => {}
  inFlightBytes = 0
  /** The refusal of an ordered request, which all later ordered requests get, too: see `Request.ordered`. */
  fence: EpaxosError | null = null
  /** The encoded responses of this turn. */
  parts: Uint8Array[] = []
  /** Frames not yet written to the socket. */
  unsent: Uint8Array[] = []
  unsentBytes = 0

  constructor(socket: LinkSocket, principal: Principal) {
    this.socket = socket
    this.principal = principal
  }
}

/**
 * The WebSockets of the client library. Each request is one group of commands, and the responses of one turn are sent
 * together in one frame.
 */
export class ClientLinks {
  readonly #replica: StoreRequests
  readonly #accounts: Accounts
  readonly #secret: Uint8Array | null
  readonly #logger: Logger
  readonly #runtime: Runtime
  readonly #links = new Set<ClientLink>()
  #linksToFlush: ClientLink[] = []
  /** The client URLs last sent to all admitted clients. */
  #sentUrls: readonly string[]
  /** The number of links dropped for a protocol violation, a failed handshake, or unread responses. */
  dropped = 0

  constructor(
    replica: StoreRequests,
    accounts: Accounts,
    secret: Uint8Array | null,
    logger: Logger,
    runtime: Runtime = systemRuntime,
  ) {
    this.#replica = replica
    this.#accounts = accounts
    this.#secret = secret
    this.#logger = logger
    this.#runtime = runtime
    this.#sentUrls = replica.clientUrls
  }

  get links(): number {
    return this.#links.size
  }

  /** Sends the responses of this turn, and the members' URLs if they have changed. */
  flush(): void {
    if (this.#sentUrls !== this.#replica.clientUrls) this.#sendWelcomes()
    const linksToFlush = this.#linksToFlush
    if (linksToFlush.length === 0) return
    this.#linksToFlush = []
    for (const link of linksToFlush) this.#send(link)
  }

  /**
   * Sends a new welcome, so that clients follow membership changes without reconnecting, and leave a removed replica.
   */
  #sendWelcomes(): void {
    this.#sentUrls = this.#replica.clientUrls
    for (const link of this.#links) if (link.stage === 'admitted') this.#enqueue(link, this.#welcome())
  }

  /** Call only when the replica has an id and a cluster id, which holds for every admitted client. */
  #welcome(proof: Uint8Array = new Uint8Array(0)): Uint8Array {
    const { id, clientUrls, clusterId } = this.#replica as StoreRequests & { id: number; clusterId: string }
    const { epoch, leaving } = this.#replica.members()
    const otherMachine = this.#replica.users === null
    return encodeWelcome({ version: CLIENT_VERSION, id, clientUrls, clusterId, epoch, leaving, proof, otherMachine })
  }

  close(): void {
    for (const link of [...this.#links]) this.#hangUp(link, 1001)
  }

  opened(socket: LinkSocket): LinkEvents {
    const link = new ClientLink(socket, this.#accounts.anonymous)
    this.#links.add(link)
    this.#waitFor(link, 'timed out waiting for the client hello', HANDSHAKE_TIMEOUT_MS)
    socket.send(encodeChallenge({ nonce: link.nonce, needsSecret: !this.#accounts.isOpen }))
    return {
      message: (bytes, binary) => this.#onMessage(link, bytes, binary),
      drained: () => this.#writeFrames(link),
      closed: () => this.#detach(link),
    }
  }

  #onMessage(link: ClientLink, bytes: Uint8Array, binary: boolean): void {
    try {
      if (!binary) throw new EpaxosError(ErrorCode.malformed, 'invalid WebSocket message: must be binary, got text')
      decodeFromClient(bytes, (message) => this.#onClientMessage(link, message))
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.#drop(link, error.message)
    }
    // Flushes immediate responses: refusals and most stale reads. The others are sent at the end of their turn.
    this.flush()
  }

  #onClientMessage(link: ClientLink, message: FromClient): void {
    if (link.socket === null) return
    const { stage } = link
    if (message.type === ClientMessageType.request && stage === 'admitted') this.#onRequest(link, message)
    else if (message.type === ClientMessageType.hello && stage === 'challenged') {
      this.#greet(link, message).catch((error) => {
        if (!(error instanceof EpaxosError)) throw error
        this.#refuse(link, error.code, error.message)
      })
    } else throw new EpaxosError(ErrorCode.malformed, 'unexpected message at this stage of the handshake')
  }

  async #greet(link: ClientLink, hello: Hello): Promise<void> {
    const { version, proof, clusterId, user } = hello
    if (version < OLDEST_CLIENT_VERSION) {
      return this.#refuse(
        link,
        ErrorCode.malformed,
        `unsupported client protocol version: must be at least ${OLDEST_CLIENT_VERSION}, got ${version}`,
      )
    }
    link.version = version
    if (user !== '') return this.#onUser(link, hello)
    if (this.#accounts.isOpen) return this.#admit(link, clusterId, this.#accounts.anonymous)
    link.stage = 'proving'
    const proving = this.#secret === null ? null : proofOf(this.#secret, link.nonce)
    const expected = proving === null ? new Uint8Array(0) : await this.#accounts.computed(proving)
    const isRight = expected.length > 0 && proof.length === expected.length && timingSafeEqual(proof, expected)
    if (isRight) this.#admit(link, clusterId, this.#accounts.administrator)
    else
      this.#refuse(
        link,
        ErrorCode.unauthorized,
        'missing or invalid credentials: a secret, or a username and password, is required',
      )
  }

  /** A user's first hello carries a nonce; the second, after another challenge, carries the proof. */
  async #onUser(link: ClientLink, { user, proof, clusterId }: Hello): Promise<void> {
    if (link.exchange === null) {
      if (proof.length !== NONCE_BYTES)
        throw new EpaxosError(
          ErrorCode.malformed,
          `invalid client nonce: must be ${NONCE_BYTES} bytes, got ${proof.length}`,
        )
      const { salt, iterations } = this.#accounts.challenge(user)
      link.exchange = { user, clientNonce: proof, serverNonce: link.nonce, salt, iterations }
      this.#waitFor(link, 'timed out waiting for the password proof', HASHING_TIMEOUT_MS)
      link.socket?.send(encodeChallenge({ nonce: link.nonce, needsSecret: true, salt, iterations }))
      return
    }
    link.stage = 'proving'
    if (user !== link.exchange.user)
      throw new EpaxosError(ErrorCode.malformed, 'the username changed during the handshake')
    const address = link.socket?.remoteAddress ?? ''
    const { principal, signature } = await this.#accounts.prove(link.exchange, proof, address)
    this.#admit(link, clusterId, principal, signature)
  }

  /**
   * @param expected the client's cluster id; empty if the client does not know one yet
   * @param proof the server's SCRAM proof
   */
  #admit(link: ClientLink, expected: string, principal: Principal, proof?: Uint8Array): void {
    if (link.socket === null) return
    const { id, clusterId, notReady } = this.#replica
    if (id === null) return this.#refuse(link, ErrorCode.notReady, 'this replica has not joined a cluster yet')
    if (clusterId === null) return this.#refuse(link, ErrorCode.notReady, 'the cluster is not bootstrapped yet')
    if (expected !== '' && expected !== clusterId) {
      return this.#refuse(link, ErrorCode.foreignCluster, `this replica belongs to another cluster: ${clusterId}`)
    }
    if (this.#replica.members().leaving) {
      return this.#refuse(link, ErrorCode.notReady, notReady ?? 'this replica was removed from the cluster')
    }
    this.#endHandshake(link)
    link.stage = 'admitted'
    link.principal = principal
    link.unsubscribe = this.#accounts.onInvalidated(principal, () => this.#drop(link, 'user was changed or removed'))
    link.socket.markAuthenticated()
    link.socket.send(this.#welcome(proof))
  }

  /** Fails the handshake. A response sent before the welcome carries the reason. */
  #refuse(link: ClientLink, code: ErrorCode, message: string): void {
    link.socket?.send(encodeNotDone(0, 'refused', code, message))
    this.logDropped(message)
    this.#hangUp(link, 1008)
  }

  #onRequest(link: ClientLink, request: Request): void {
    const { id, group, consistency, min, ordered } = request
    const cost = group.length + REQUEST_OVERHEAD_BYTES
    try {
      if (ordered && link.fence !== null) throw link.fence
      // Validate the token before executing anything: the response merges it with the replica's token.
      if (min !== '') readToken(min, this.#replica.clusterId ?? '')
      const unread = consistency === 'log' ? 0 : link.unsentBytes
      if (link.inFlightBytes + cost > MAX_IN_FLIGHT_BYTES || unread > MAX_IN_FLIGHT_BYTES) throw OVER_LIMIT
    } catch (error) {
      const { code, message } = error as EpaxosError
      return this.#enqueue(link, encodeNotDone(id, 'refused', code, message))
    }
    link.inFlightBytes += cost
    const respond = (response: GroupResponse): void => {
      link.inFlightBytes -= cost
      if (ordered && response.outcome === 'refused' && RETRY_ELSEWHERE.includes(response.code)) {
        link.fence ??= new EpaxosError(response.code, response.message)
      }
      this.#respond(link, request, response)
    }
    if (consistency === 'log') link.principal.submit(group, respond)
    else link.principal.read(group, consistency, respond, min)
  }

  #respond(link: ClientLink, { id, consistency, min, tokens }: Request, response: GroupResponse): void {
    // Responses to a disconnected client are not even encoded.
    if (link.socket === null) return
    if (response.outcome !== 'done') {
      return this.#enqueue(link, encodeNotDone(id, response.outcome, response.code, response.message))
    }
    // This stale read was queued behind others whose large results are still unread.
    if (consistency === 'stale' && link.unsentBytes > MAX_IN_FLIGHT_BYTES) {
      return this.#enqueue(link, encodeNotDone(id, 'refused', OVER_LIMIT.code, OVER_LIMIT.message))
    }
    const token = tokens ? union(this.#replica.token, min) : ''
    const ageMs = consistency === 'stale' ? this.#replica.ageMs : null
    this.#enqueue(link, encodeDone(id, resultsForLink(response.results, link.version), token, ageMs))
  }

  #enqueue(link: ClientLink, message: Uint8Array): void {
    if (link.parts.length === 0) this.#linksToFlush.push(link)
    link.parts.push(message)
    link.unsentBytes += message.length
  }

  #send(link: ClientLink): void {
    const { parts } = link
    link.parts = []
    if (link.socket === null) return
    for (const frame of frames(parts, FRAME_BYTES)) link.unsent.push(frame)
    this.#writeFrames(link)
    if (link.unsentBytes > MAX_UNSENT_BYTES) this.#cutOff(link, 'client is not reading its responses')
    else if (link.unsentBytes > SEND_BELOW_BYTES) this.#boundUnsent()
  }

  #boundUnsent(): void {
    const links = [...this.#links]
    if (links.reduce((sum, { unsentBytes }) => sum + unsentBytes, 0) <= MAX_TOTAL_UNSENT_BYTES) return
    const largest = links.reduce((max, next) => (next.unsentBytes > max.unsentBytes ? next : max))
    this.#cutOff(largest, 'clients are not reading their responses, and this one has the most')
  }

  /** Writes frames while the socket accepts them. The rest stay queued and counted until the socket drains. */
  #writeFrames(link: ClientLink): void {
    const { socket, unsent } = link
    while (socket !== null && link.socket === socket && unsent.length > 0) {
      if (socket.bufferedBytes > SEND_BELOW_BYTES) return
      const frame = unsent.shift() as Uint8Array
      link.unsentBytes -= frame.length
      socket.send(frame)
    }
  }

  #drop(link: ClientLink, why: string): void {
    if (link.socket === null) return
    this.logDropped(why)
    this.#hangUp(link, 1008)
  }

  /** Closes the link without a close frame, which would only queue behind the unread responses. */
  #cutOff(link: ClientLink, why: string): void {
    const { socket } = link
    this.logDropped(why)
    this.#detach(link)
    socket?.close()
  }

  /** Counts and logs a dropped connection. Logging is sampled, so that garbage traffic cannot flood the log. */
  logDropped(why: string): void {
    this.dropped++
    if (this.dropped > 100 && this.dropped % 1000 !== 0) return
    this.#logger.warn({ reason: why, dropped: this.dropped }, 'dropped client connection')
  }

  #hangUp(link: ClientLink, code: number): void {
    const { socket } = link
    this.#detach(link)
    socket?.end(code)
  }

  /** Detaches the link from its socket, and releases its state. */
  #detach(link: ClientLink): void {
    if (link.socket === null) return
    link.socket = null
    link.unsubscribe()
    this.#links.delete(link)
    if (link.stage !== 'admitted') this.#endHandshake(link)
    link.parts = []
    link.unsent = []
  }

  /** Drops the link unless the handshake advances within `timeMs`. */
  #waitFor(link: ClientLink, why: string, timeMs: number): void {
    this.#endHandshake(link)
    link.handshakeTimer = this.#runtime.after(timeMs, () => this.#drop(link, why))
  }

  #endHandshake(link: ClientLink): void {
    link.handshakeTimer?.cancel()
    link.handshakeTimer = null
  }
}

/** Small results are never omitted, so room is left for as many of them, with their headers, as a group can have. */
const MAX_LARGE_RESULTS_BYTES = MAX_RESULTS_BYTES - MAX_GROUP_COMMANDS * (SMALL_RESULT_BYTES + 8)

/**
 * Returns the results of a group in a form that a client with this protocol version can receive. Older clients get
 * statuses that they know. If reads and writes have both used up their limits, the last large results are omitted so
 * that the rest fits into a frame; the client fetches them again, unless they belong to writes without a session.
 */
export function resultsForLink(results: Uint8Array, version: number): Uint8Array {
  const isOld = version < RESENDS_SINCE_VERSION
  if (results.length <= MAX_RESULTS_BYTES && !(isOld && hasNewStatus(results))) return results
  const writer = new ResultWriter()
  writer.beginGroup(MAX_LARGE_RESULTS_BYTES)
  for (const reader = new ResultReader(results); reader.next(); ) {
    const { status, result } = reader
    if (isOld && status === Status.exceeded) writer.fail(errorOf(status, { result }))
    else writer.add(isOld && status === Status.deferred ? Status.crowded : status, result)
  }
  writer.endGroup()
  return writer.take()
}

function hasNewStatus(results: Uint8Array): boolean {
  for (const reader = new ResultReader(results); reader.next(); ) if (reader.status > Status.failed) return true
  return false
}
