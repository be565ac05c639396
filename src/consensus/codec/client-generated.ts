import * as flatbuffers from 'flatbuffers'
import { MAX_REPLICAS, tooLarge } from '../../core/codec/primitives/limits.ts'
import { type Challenge, ClientMessageType, type Hello, ResponseOutcome, type Welcome } from './client-messages.ts'
import { Challenge as ChallengeBody } from './generated/client/challenge.ts'
import { ClientMessage as Root } from './generated/client/client-message.ts'
import { Hello as HelloBody } from './generated/client/hello.ts'
import { Response as ResponseBody } from './generated/client/response.ts'
import { Welcome as WelcomeBody } from './generated/client/welcome.ts'
import {
  MAX_CLUSTER_ID_BYTES,
  MAX_CODE_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_PROOF_BYTES,
  MAX_URL_BYTES,
  MAX_USER_BYTES,
  NONCE_BYTES,
} from './limits.ts'

/** Encodes the client messages that are off the hot path, the handshake and error responses, with flatc's builders. */

const NO_BYTES = new Uint8Array(0)
const encoder = new TextEncoder()
const builder = new flatbuffers.Builder(1024)

/** Returns the size-prefixed message, ready for `frame`. The caller owns the bytes. Throws `too_large`. */
export function encodeChallenge({
  nonce,
  needsSecret,
  salt = NO_BYTES,
  iterations = 0,
}: Pick<Challenge, 'nonce' | 'needsSecret'> & Partial<Challenge>): Uint8Array {
  return sized(ClientMessageType.challenge, () => {
    const bytes = builder.createByteVector(within(nonce, NONCE_BYTES, 'nonce size'))
    return ChallengeBody.createChallenge(builder, bytes, needsSecret, proofIn(salt), iterations)
  })
}

/** Like {@link encodeChallenge}. */
export function encodeHello({
  version,
  proof,
  clusterId = '',
  user = '',
}: Pick<Hello, 'version' | 'proof'> & Partial<Hello>): Uint8Array {
  return sized(ClientMessageType.hello, () => {
    const bytes = builder.createByteVector(within(proof, MAX_PROOF_BYTES, 'proof size'))
    const cluster = clusterId === '' ? 0 : textIn(clusterId, MAX_CLUSTER_ID_BYTES, 'cluster id size')
    const name = user === '' ? 0 : textIn(user, MAX_USER_BYTES, 'user name size')
    HelloBody.startHello(builder)
    HelloBody.addVersion(builder, version)
    HelloBody.addProof(builder, bytes)
    HelloBody.addClusterId(builder, cluster)
    HelloBody.addUser(builder, name)
    return HelloBody.endHello(builder)
  })
}

/** Like {@link encodeChallenge}. */
export function encodeWelcome({
  version,
  id,
  clientUrls,
  clusterId,
  epoch,
  leaving,
  proof = NO_BYTES,
  otherMachine = false,
}: Omit<Welcome, 'type' | 'proof' | 'otherMachine'> & Partial<Welcome>): Uint8Array {
  return sized(ClientMessageType.welcome, () => {
    if (clientUrls.length > MAX_REPLICAS) throw tooLarge('replicas', clientUrls.length, MAX_REPLICAS)
    const urls = clientUrls.map((url) => textIn(url, MAX_URL_BYTES, 'URL size'))
    const vector = WelcomeBody.createClientUrlsVector(builder, urls)
    const cluster = textIn(clusterId, MAX_CLUSTER_ID_BYTES, 'cluster id size')
    const bytes = proofIn(proof)
    return WelcomeBody.createWelcome(builder, version, id, vector, cluster, epoch, leaving, bytes, otherMachine)
  })
}

/**
 * Encodes a refused or unknown outcome, with a code from errors.ts; a long message is truncated. Otherwise like
 * {@link encodeChallenge}.
 */
export function encodeNotDone(id: number, outcome: 'refused' | 'unknown', code: string, message: string): Uint8Array {
  return sized(ClientMessageType.response, () => {
    const codeAt = builder.createString(cut(code, MAX_CODE_BYTES))
    const text = builder.createString(cut(message, MAX_MESSAGE_BYTES))
    ResponseBody.startResponse(builder)
    ResponseBody.addId(builder, id)
    ResponseBody.addOutcome(builder, ResponseOutcome[outcome])
    ResponseBody.addCode(builder, codeAt)
    ResponseBody.addMessage(builder, text)
    return ResponseBody.endResponse(builder)
  })
}

/** Writes a proof, or omits the field if the proof is empty. */
function proofIn(bytes: Uint8Array): flatbuffers.Offset {
  return bytes.length === 0 ? 0 : builder.createByteVector(within(bytes, MAX_PROOF_BYTES, 'proof size'))
}

function textIn(text: string, limit: number, what: string): flatbuffers.Offset {
  return builder.createString(within(encoder.encode(text), limit, what))
}

function sized(type: ClientMessageType, build: () => flatbuffers.Offset): Uint8Array {
  builder.clear()
  const root = Root.createClientMessage(builder, type, build())
  Root.finishSizePrefixedClientMessageBuffer(builder, root)
  return builder.asUint8Array().slice()
}

function within(bytes: Uint8Array, limit: number, what: string): Uint8Array {
  if (bytes.length > limit) throw tooLarge(what, bytes.length, limit)
  return bytes
}

/** Encodes the text as UTF-8, truncated to at most `limit` bytes at a character boundary. */
function cut(text: string, limit: number): Uint8Array {
  const bytes = encoder.encode(text)
  if (bytes.length <= limit) return bytes
  let end = limit
  while (end > 0 && ((bytes[end] as number) & 0xc0) === 0x80) end--
  return bytes.subarray(0, end)
}
