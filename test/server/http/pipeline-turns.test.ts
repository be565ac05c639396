import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import * as assert from 'uvu/assert'
import { ErrorCode } from '../../../src/core/base/errors.ts'
import { HttpConnection, HttpReply } from '../../../src/server/http/exchange.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'
import { suite } from '../../support/suite.ts'
import { until } from '../../support/until.ts'

const test = suite('pipelined HTTP requests')

const REQUESTS = 20

test('a pipeline that is refused at once does not run in one iteration of the event loop', async () => {
  let [served, servedInFirstIteration] = [0, 0]
  const refuse = (reply: HttpReply) => {
    if (served++ === 0) setImmediate(() => (servedInFirstIteration = served))
    reply.refuse(ErrorCode.busy, 'refused')
  }
  const { budget } = new FakeRequests(0)
  let connection: HttpConnection | undefined
  const server = createServer((request, response) => {
    connection ??= new HttpConnection(request.socket, budget, refuse)
    connection.take(new HttpReply(request, response, connection, false))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').resume()
  try {
    socket.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(REQUESTS))
    await until(() => served === REQUESTS && servedInFirstIteration > 0, 'all responses')
    assert.is(servedInFirstIteration, 1)
  } finally {
    socket.destroy()
    await once(server.close(), 'close')
  }
})

test.run()
