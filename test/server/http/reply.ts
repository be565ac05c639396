import type { IncomingMessage, ServerResponse } from 'node:http'
import { HttpConnection } from '../../../src/server/http/connection.ts'
import { HttpReply } from '../../../src/server/http/reply.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'

/** Wraps a request to a plain server of Node, for tests of how responses are sent. */
export function replyOf(request: IncomingMessage, response: ServerResponse): HttpReply {
  const { budget } = new FakeRequests(0)
  const connection = new HttpConnection(request.socket, budget, () => {})
  return new HttpReply(request, response, connection, false)
}
