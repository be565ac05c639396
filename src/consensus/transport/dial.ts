/** Opens one connection to a peer, and runs the dialling side of its handshake. */
import type { LookupFunction, Socket } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import WebSocket, { type ClientOptions, type RawData } from 'ws'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Credentials } from '../tls/credentials.ts'
import { checkServerIdentity } from '../tls/host-check.ts'
import type { Secrets } from '../tls/secrets.ts'
import type { Schedule } from './backoff.ts'
import {
  helloText,
  MAX_HANDSHAKE_BYTES,
  type Nonces,
  needsProof,
  newNonce,
  type Refused,
  readResponse,
  refusalIsProved,
  type Welcome,
  welcomeIsProved,
} from './handshake.ts'
import { claimOf, refusalOfDialled } from './handshake-rules.ts'
import { HANDSHAKE_TIMEOUT_MS, peerUrl } from './links.ts'
import type { NetLookup } from './resolver.ts'
import type { HandshakeState, Identity, Refusal } from './transport.ts'

/** The options for sending a frame. */
export const FRAME = { binary: true, compress: false } as const

/** A mask of zeros: ws then sends the caller's bytes as they are, without a copy. */
const DIAL_OPTIONS = {
  perMessageDeflate: false,
  skipUTF8Validation: true,
  followRedirects: false,
  maxPayload: MAX_HANDSHAKE_BYTES,
  generateMask: (mask: Buffer) => {
    mask[0] = mask[1] = mask[2] = mask[3] = 0
  },
  // If a name has several addresses, the next one is tried after this time; the last one has the rest of the
  // handshake's time.
  autoSelectFamily: true,
  autoSelectFamilyAttemptTimeout: 500,
} as const

/** The type hides `checkServerIdentity`, whose signature the declarations of ws have wrong. */
const TLS_OPTIONS: object = { rejectUnauthorized: true, checkServerIdentity } satisfies ConnectionOptions

/** The peer to dial, and the identity to present to it. */
export interface Dialled {
  readonly identity: Identity
  /** The id that this replica announces. */
  readonly as: number
  readonly secret: Secrets
  readonly tls: Credentials | null
  /** The replica that is expected at the address, `HOST:PORT`. */
  readonly peer: number
  readonly address: string
  /** Provides the addresses of the peer's host, if that is a name. */
  readonly lookup: NetLookup
  readonly schedule: Schedule
  /** See `Hello.joins`. */
  readonly joins?: string
}

/**
 * Opens a WebSocket to the peer port at the address. With TLS, the peer's certificate must be valid for that host.
 * Throws an `EpaxosError` with code `configuration` for an invalid address.
 *
 * @param timedOut called if one step takes too long: TCP, TLS, the upgrade, or the rest until `cancelTimeout`. Each
 *   takes a round trip, so a timeout for all of them together would exclude distant peers.
 * @returns also the IP address that accepted the TCP connection, which is empty until one has
 */
export function dialPeer(
  { address, lookup, tls, schedule }: Dialled,
  timedOut: () => void,
): { socket: WebSocket; cancelTimeout: () => void; remoteAddress: () => string } {
  let remoteAddress = ''
  const nextStep = () => {
    cancel()
    cancel = schedule(HANDSHAKE_TIMEOUT_MS, timedOut)
  }
  const follow = (tcp: Socket) =>
    tcp.once('secureConnect', nextStep).once('connect', () => {
      remoteAddress = tcp.remoteAddress ?? ''
      nextStep()
    })
  const options: ClientOptions & ConnectionOptions = {
    ...DIAL_OPTIONS,
    ...(tls === null ? {} : { ...TLS_OPTIONS, secureContext: tls.context }),
    lookup: lookup as LookupFunction,
    finishRequest: (request) => request.once('socket', follow).end(),
  }
  const socket = new WebSocket(peerUrl(address, tls === null ? 'ws' : 'wss'), options).once('open', nextStep)
  let cancel = schedule(HANDSHAKE_TIMEOUT_MS, timedOut)
  return { socket, cancelTimeout: () => cancel(), remoteAddress: () => remoteAddress }
}

/** Callbacks for the outcome of a handshake on the dialling side. */
interface HandshakeCallbacks {
  /**
   * @param refusal why this side refuses the responding replica; null if it does not
   * @param challenge the nonce of the listener, which identifies the connection
   */
  welcome(welcome: Welcome, refusal: Refusal | null, challenge: string): void
  /** @param isProved false if the refusal requires proof of the secret and lacks it */
  refusal(refusal: Refused, isProved: boolean): void
}

/**
 * Runs the dialling side of the handshake. Returns the message handler for the socket, which throws an `EpaxosError`
 * for an unexpected message.
 */
export function greet(
  socket: WebSocket,
  { identity, as, peer, secret, joins }: Dialled,
  handshakeState: () => HandshakeState,
  callbacks: HandshakeCallbacks,
): (data: RawData, binary: boolean) => void {
  let nonces: Nonces | null = null
  let hasResponse = false
  return (data, binary) => {
    if (binary) throw new EpaxosError(ErrorCode.malformed, 'unexpected frame on an outgoing link')
    const response = readResponse(data as Buffer)
    if (hasResponse || (response.type === 'challenge') !== (nonces === null)) {
      throw new EpaxosError(ErrorCode.malformed, `invalid peer handshake: unexpected ${response.type}`)
    }
    if (response.type === 'challenge') {
      nonces = { challenge: response.nonce, hello: newNonce() }
      return socket.send(helloText(claimOf(identity, handshakeState(), as), peer, nonces, secret, joins))
    }
    hasResponse = true
    const bothNonces = nonces as Nonces
    if (response.type === 'refusal') {
      const isProved = refusalIsProved(response, bothNonces, secret)
      // The details are logged, and an unauthenticated sender could put anything there.
      return callbacks.refusal(isProved ? response : { ...response, details: '' }, isProved || !needsProof(response))
    }
    const isProved = welcomeIsProved(response, as, bothNonces, secret)
    const refusal = refusalOfDialled(identity, response, peer) ?? (isProved ? null : 'secret')
    callbacks.welcome(response, refusal, bothNonces.challenge)
  }
}
