import type { IncomingMessage, ServerResponse } from 'node:http'
import { systemRuntime } from '../../../src/consensus/base/runtime.ts'
import { HttpConnection, HttpReply } from '../../../src/server/http/exchange.ts'
import { PipelineTurns } from '../../../src/server/pipeline-turns.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'

/** Wraps a request to a plain server of Node, for tests of how responses are sent. */
export function replyOf(request: IncomingMessage, response: ServerResponse): HttpReply {
  const connection = new HttpConnection(
    request.socket,
    new FakeRequests(0).budget,
    new PipelineTurns(systemRuntime),
    () => {},
  )
  return new HttpReply(request, response, connection, false)
}
