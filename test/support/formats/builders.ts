import { Builder, type Offset } from 'flatbuffers'
import { ClientMessageType, CONSISTENCIES, type Request, type Response } from '../../../src/consensus/codec/client.ts'
import { ClientMessage } from '../../../src/consensus/codec/generated/client/client-message.ts'
import { Request as RequestBody } from '../../../src/consensus/codec/generated/client/request.ts'
import { Response as ResponseBody } from '../../../src/consensus/codec/generated/client/response.ts'

/**
 * Builds the hot-path messages of the client protocol with flatc's builders, which use a different layout than ours, as
 * other implementations would.
 */

/** Builds a message with its size prefix. */
export function buildHotClient(message: Request | Response): Uint8Array {
  const builder = new Builder(256)
  const body = message.type === ClientMessageType.request ? requestBody(builder, message) : doneBody(builder, message)
  const root = ClientMessage.createClientMessage(builder, message.type, body)
  ClientMessage.finishSizePrefixedClientMessageBuffer(builder, root)
  return builder.asUint8Array()
}

function requestBody(builder: Builder, { id, group, consistency, min, tokens, ordered, maxAgeMs }: Request): Offset {
  const bytes = builder.createByteVector(group)
  const minimum = min === '' ? 0 : builder.createByteVector(text.encode(min))
  return RequestBody.createRequest(
    builder,
    id,
    bytes,
    CONSISTENCIES.indexOf(consistency),
    minimum,
    tokens,
    ordered,
    maxAgeMs,
  )
}

const text = new TextEncoder()

function doneBody(builder: Builder, message: Response): Offset {
  const results = builder.createByteVector(message.results)
  const token = message.token === '' ? 0 : builder.createByteVector(text.encode(message.token))
  ResponseBody.startResponse(builder)
  ResponseBody.addId(builder, message.id)
  ResponseBody.addResults(builder, results)
  ResponseBody.addToken(builder, token)
  if (message.ageMs !== null) ResponseBody.addAgeMs(builder, message.ageMs)
  return ResponseBody.endResponse(builder)
}
