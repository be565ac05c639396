import { eachMessage } from '../../core/codec/frame.ts'
import { MAX_REPLICAS, malformed } from '../../core/codec/primitives/limits.ts'
import { Reader } from '../../core/codec/primitives/reader.ts'
import { shape, Writer } from '../../core/codec/primitives/writer.ts'
import {
  type Challenge,
  ClientMessageType,
  CONSISTENCIES,
  type Consistency,
  type FromClient,
  type FromServer,
  type Hello,
  type Request,
  type Response,
  ResponseOutcome,
  type Welcome,
} from './client-messages.ts'
import {
  MAX_CLUSTER_ID_BYTES,
  MAX_CODE_BYTES,
  MAX_GROUP_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_PROOF_BYTES,
  MAX_RESULTS_BYTES,
  MAX_TOKEN_BYTES,
  MAX_URL_BYTES,
  MAX_USER_BYTES,
  NONCE_BYTES,
} from './limits.ts'

export { encodeChallenge, encodeHello, encodeNotDone, encodeWelcome } from './client-generated.ts'
export * from './client-messages.ts'

const EPXC = 0x4358_5045

/** Layouts of requests and successful responses: the offset of each field in its table, in schema order. */
const REQUEST = shape(EPXC, ClientMessageType.request, 14, [4, 8, 12, 0, 13])
const REQUEST_WITH_TOKEN = shape(EPXC, ClientMessageType.request, 18, [4, 8, 16, 12, 17])
const ORDERED = shape(EPXC, ClientMessageType.request, 15, [4, 8, 12, 0, 13, 14])
const ORDERED_WITH_TOKEN = shape(EPXC, ClientMessageType.request, 19, [4, 8, 16, 12, 17, 18])
const BOUNDED = shape(EPXC, ClientMessageType.request, 18, [4, 8, 16, 0, 17, 0, 12])
const RESPONSE = shape(EPXC, ClientMessageType.response, 13, [4, 8, 12])
const RESPONSE_WITH_TOKEN = shape(EPXC, ClientMessageType.response, 21, [4, 8, 20, 0, 0, 12, 16])

/** The `age_ms` of a response whose age is unknown or does not apply. */
const UNKNOWN_AGE = 0xffff_ffff

const NO_BYTES = new Uint8Array(0)

const encoder = new TextEncoder()
const writer = new Writer()

/** How a request is to be served; by default through the log, without a token. */
export type RequestOptions = Partial<Pick<Request, 'consistency' | 'min' | 'tokens' | 'ordered' | 'maxAgeMs'>>

/**
 * Returns the size-prefixed message, ready for `frame`. The caller owns the bytes. Throws `too_large` if the group or
 * the token exceeds its limit.
 */
export function encodeRequest(id: number, group: Uint8Array, options: RequestOptions = {}): Uint8Array {
  const { consistency = 'log', min = '', tokens = false, ordered = false, maxAgeMs = 0 } = options
  writer.start()
  if (maxAgeMs > 0) writer.begin(BOUNDED)
  else if (ordered) writer.begin(min === '' ? ORDERED : ORDERED_WITH_TOKEN)
  else writer.begin(min === '' ? REQUEST : REQUEST_WITH_TOKEN)
  writer.uint32(id)
  writer.ubytes(group, MAX_GROUP_BYTES, 'request size')
  if (maxAgeMs > 0) writer.uint32(maxAgeMs)
  else if (min !== '') writer.ubytes(encoder.encode(min), MAX_TOKEN_BYTES, 'token size')
  writer.uint32(CONSISTENCIES.indexOf(consistency) | (tokens ? 1 << 8 : 0) | (ordered ? 1 << 16 : 0))
  return writer.finish()
}

/**
 * Encodes a successful response, like {@link encodeRequest}. Throws `too_large` if the results exceed the limit.
 * @param token ASCII; empty for none
 */
export function encodeDone(id: number, results: Uint8Array, token = '', ageMs: number | null = null): Uint8Array {
  const isBare = token === '' && ageMs === null
  writer.start()
  writer.begin(isBare ? RESPONSE : RESPONSE_WITH_TOKEN)
  writer.uint32(id)
  writer.ubytes(results, MAX_RESULTS_BYTES, 'result size')
  if (!isBare) {
    writer.ubytes(encoder.encode(token), MAX_TOKEN_BYTES, 'token size')
    writer.uint32(ageMs === null ? UNKNOWN_AGE : Math.min(Math.ceil(ageMs), UNKNOWN_AGE - 1))
  }
  writer.uint32(ResponseOutcome.done)
  return writer.finish()
}

/** The decoders, by type, for messages from clients and from servers. */
const FROM_CLIENT: Readers<FromClient> = {
  [ClientMessageType.hello]: helloOf,
  [ClientMessageType.request]: requestOf,
}
const FROM_SERVER: Readers<FromServer> = {
  [ClientMessageType.challenge]: challengeOf,
  [ClientMessageType.welcome]: welcomeOf,
  [ClientMessageType.response]: responseOf,
}

type Readers<T> = Readonly<Record<number, (from: Reader) => T>>

/**
 * Calls `handle` with each message of a client's frame, in order. Throws `malformed` at the first message that clients
 * do not send; `group` is a view.
 */
export function decodeFromClient(bytes: Uint8Array, handle: (message: FromClient) => void): void {
  decode(bytes, FROM_CLIENT, handle)
}

/** Like {@link decodeFromClient}, for a frame from a server; `results` is a view. */
export function decodeFromServer(bytes: Uint8Array, handle: (message: FromServer) => void): void {
  decode(bytes, FROM_SERVER, handle)
}

function decode<T>(bytes: Uint8Array, readers: Readers<T>, handle: (message: T) => void): void {
  const reader = new Reader(bytes, 0)
  eachMessage(reader.view, (start, end) => {
    const type = reader.open(start, end, EPXC)
    const read = readers[type]
    if (read === undefined) throw malformed(`unexpected message type ${type}`)
    handle(read(reader))
  })
}

function challengeOf(from: Reader): Challenge {
  from.enter('Challenge', 4)
  return {
    type: ClientMessageType.challenge,
    nonce: from.exactly(0, NONCE_BYTES, 'nonce'),
    needsSecret: from.flag(1, 'needs_secret'),
    salt: from.has(2) ? from.ubytes(2, MAX_PROOF_BYTES, 'salt') : NO_BYTES,
    iterations: from.uint32(3, 'iterations'),
  }
}

function helloOf(from: Reader): Hello {
  from.enter('Hello', 4)
  return {
    type: ClientMessageType.hello,
    version: from.uint32(0, 'version'),
    proof: from.ubytes(1, MAX_PROOF_BYTES, 'proof'),
    clusterId: from.text(2, MAX_CLUSTER_ID_BYTES, 'cluster_id'),
    user: from.text(3, MAX_USER_BYTES, 'user'),
  }
}

function welcomeOf(from: Reader): Welcome {
  from.enter('Welcome', 8)
  const clusterId = from.text(3, MAX_CLUSTER_ID_BYTES, 'cluster_id')
  if (clusterId === '') throw malformed('Welcome has no cluster id')
  return {
    type: ClientMessageType.welcome,
    version: from.uint32(0, 'version'),
    id: from.uint32(1, 'id'),
    clientUrls: from.texts(2, MAX_REPLICAS, MAX_URL_BYTES, 'client_urls'),
    clusterId,
    epoch: from.uint32(4, 'epoch'),
    leaving: from.flag(5, 'leaving'),
    proof: from.has(6) ? from.ubytes(6, MAX_PROOF_BYTES, 'proof') : NO_BYTES,
    otherMachine: from.flag(7, 'other_machine'),
  }
}

function requestOf(from: Reader): Request {
  from.enter('Request', 7)
  return {
    type: ClientMessageType.request,
    id: from.uint32(0, 'id'),
    group: from.inPlace(1, MAX_GROUP_BYTES, 'group'),
    consistency: CONSISTENCIES[from.within(from.byte(2, 'consistency'), 0, 3, 'consistency')] as Consistency,
    min: from.has(3) ? textOf(from.inPlace(3, MAX_TOKEN_BYTES, 'min')) : '',
    tokens: from.flag(4, 'tokens'),
    ordered: from.flag(5, 'ordered'),
    maxAgeMs: from.has(6) ? from.uint32(6, 'max_age_ms') : 0,
  }
}

function responseOf(from: Reader): Response {
  from.enter('Response', 7)
  const outcome = from.within(from.byte(2, 'outcome'), 0, 2, 'outcome') as ResponseOutcome
  const hasResults = from.has(1)
  if (hasResults !== (outcome === ResponseOutcome.done))
    throw malformed('results must be present exactly if the outcome is done')
  const ageMs = from.has(6) ? from.uint32(6, 'age_ms') : UNKNOWN_AGE
  return {
    type: ClientMessageType.response,
    id: from.uint32(0, 'id'),
    outcome,
    code: from.text(3, MAX_CODE_BYTES, 'code'),
    message: from.text(4, MAX_MESSAGE_BYTES, 'message'),
    results: hasResults ? from.inPlace(1, MAX_RESULTS_BYTES, 'results') : NO_BYTES,
    token: from.has(5) ? textOf(from.inPlace(5, MAX_TOKEN_BYTES, 'token')) : '',
    ageMs: ageMs === UNKNOWN_AGE ? null : ageMs,
  }
}

/** Decodes the bytes as Latin-1. */
function textOf(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes)
}
