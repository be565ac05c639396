import type { IncomingMessage, ServerResponse } from 'node:http'
import { systemRuntime } from '../../../src/consensus/base/runtime.ts'
import { HttpConnection, HttpReply } from '../../../src/server/http/exchange.ts'
import { PipelineTurns } from '../../../src/server/pipeline-turns.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'

/** Wraps a request to a plain server of Node, for tests of how responses are sent. */
export function replyOf(request: IncomingMessage, response: ServerResponse): HttpReply {
  const { budget } = new FakeRequests(0)
  const turns = new PipelineTurns(systemRuntime, budget.spareTime)
  const connection = new HttpConnection(request.socket, budget, turns, () => {})
  return new HttpReply(request, response, connection, false)
}
