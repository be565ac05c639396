import * as flatbuffers from 'flatbuffers'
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
  MAX_REPLICAS,
  MAX_URL_BYTES,
  MAX_USER_BYTES,
  NONCE_BYTES,
  tooLarge,
} from './limits.ts'

/** Writes the messages of the client protocol that are not hot, by flatc's builders: the handshake, and refusals. */

const NO_BYTES = new Uint8Array(0)
const encoder = new TextEncoder()
const builder = new flatbuffers.Builder(1024)

/** The message with its size in front, ready for `frame`; the caller owns the bytes. Throws `too_large`. */
export function encodeChallenge({
  nonce,
  needsSecret,
  salt = NO_BYTES,
  iterations = 0,
}: Pick<Challenge, 'nonce' | 'needsSecret'> & Partial<Challenge>): Uint8Array {
  return sized(ClientMessageType.challenge, () => {
    const bytes = builder.createByteVector(within(nonce, NONCE_BYTES, 'bytes of a nonce'))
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
    const bytes = builder.createByteVector(within(proof, MAX_PROOF_BYTES, 'bytes of a proof'))
    const cluster = clusterId === '' ? 0 : textIn(clusterId, MAX_CLUSTER_ID_BYTES, 'bytes of a cluster id')
    const name = user === '' ? 0 : textIn(user, MAX_USER_BYTES, 'bytes of a user')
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
    const urls = clientUrls.map((url) => textIn(url, MAX_URL_BYTES, 'bytes of a URL'))
    const vector = WelcomeBody.createClientUrlsVector(builder, urls)
    const cluster = textIn(clusterId, MAX_CLUSTER_ID_BYTES, 'bytes of a cluster id')
    const bytes = proofIn(proof)
    return WelcomeBody.createWelcome(builder, version, id, vector, cluster, epoch, leaving, bytes, otherMachine)
  })
}

/**
 * The answer to a request that was not done or may be done, with a code of errors.ts; a long message is cut. Like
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

/** Nothing for no bytes: older programs know no such field. */
function proofIn(bytes: Uint8Array): flatbuffers.Offset {
  return bytes.length === 0 ? 0 : builder.createByteVector(within(bytes, MAX_PROOF_BYTES, 'bytes of a proof'))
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

/** The text as UTF-8, cut to at most `limit` bytes, never within a character. */
function cut(text: string, limit: number): Uint8Array {
  const bytes = encoder.encode(text)
  if (bytes.length <= limit) return bytes
  let end = limit
  while (end > 0 && ((bytes[end] as number) & 0xc0) === 0x80) end--
  return bytes.subarray(0, end)
}
