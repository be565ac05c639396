import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { Contender } from '../../../src/consensus/flow/fair-queue.ts'
import { ErrorCode } from '../../../src/core/base/errors.ts'
import { HttpConnection } from '../../../src/server/http/connection.ts'
import { HttpReply } from '../../../src/server/http/reply.ts'
import { bad } from '../../../src/server/http/request.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'
import { suite } from '../../support/suite.ts'
import { until } from '../../support/until.ts'

const test = suite('pipelined HTTP requests')

const REQUESTS = 200
const GET = 'GET / HTTP/1.1\r\nHost: localhost\r\n\r\n'

test('a pipeline that is refused at once gets one slice of an iteration of the event loop', async () => {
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
    socket.write(GET.repeat(REQUESTS))
    await until(() => served === REQUESTS && servedInFirstIteration > 0, 'all responses')
    assert.ok(servedInFirstIteration <= 50, `${servedInFirstIteration} requests`)
  } finally {
    socket.destroy()
    await once(server.close(), 'close')
  }
})

for (const [kind, start, statuses] of [
  ['refused', GET, [...Array(9).fill('204'), '503']],
  ['malformed', `${GET}?`, ['204', '400']],
] as const) {
  test(`the input behind a ${kind} request is not read while earlier ones wait for their responses`, async () => {
    const { budget } = new FakeRequests(0)
    const others = budget.holdReply(budget.limitBytes)
    const replies: HttpReply[] = []
    let connection: HttpConnection | undefined
    const server = createServer((request, response) => {
      connection ??= new HttpConnection(request.socket, budget, (reply) => replies.push(reply) > 1 && reply.noContent())
      connection.take(new HttpReply(request, response, connection, false))
    }).on('clientError', () => connection?.fail(bad('malformed')))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
    try {
      socket.write(start + GET.repeat(15_000))
      await until(() => connection?.ended === true, 'the failure')
      for (let i = 0; i < 20; i++) await turn()
      const [first] = replies as [HttpReply]
      const { bytesRead } = first.request.socket
      first.noContent()
      assert.equal((await text(socket)).match(/(?<=HTTP\/1.1 )\d+/g), statuses)
      assert.ok(bytesRead <= 128 << 10, `${bytesRead} bytes were read`)
    } finally {
      others.close()
      socket.destroy()
      await once(server.close(), 'close')
    }
  })
}

test('the requests behind the last response of a connection are not parsed, since Node retains each', async () => {
  const { budget } = new FakeRequests(0)
  let parsed = 0
  let connection: HttpConnection | undefined
  const server = createServer((request, response) => {
    parsed++
    connection ??= new HttpConnection(request.socket, budget, (reply) => reply.hangUp(ErrorCode.busy, 'refused'))
    connection.take(new HttpReply(request, response, connection, false))
  }).on('clientError', () => connection?.fail(bad('malformed')))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
  socket.write(GET.repeat(REQUESTS))
  const received = await text(socket)
  await once(server.close(), 'close')
  assert.equal([received.match(/(?<=HTTP\/1.1 )\d+/g), parsed], [['429'], 2])
})

test('a refused connection lingers although its client pipelines', async () => {
  const { budget } = new FakeRequests(0)
  let [parsed, errors] = [0, 0]
  let connection: HttpConnection
  const server = createServer((request, response) => {
    parsed++
    connection.take(new HttpReply(request, response, connection, false))
  })
  server.on('clientError', () => errors++)
  server.on('connection', (socket) => {
    connection = new HttpConnection(socket, budget, () => {})
    connection.fail(bad('refused'))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').resume()
  socket.write(GET.repeat(3))
  await until(() => parsed + errors >= 2, 'the requests')
  await once(server.close(), 'close')
  assert.equal([parsed, errors], [3, 0])
})

test('the requests of a closed connection are aborted without stack traces, and later errors have them', async () => {
  const { budget } = new FakeRequests(0)
  const stacks: (string | undefined)[] = []
  let connection: HttpConnection | undefined
  const server = createServer((request, response) => {
    connection ??= new HttpConnection(request.socket, budget, () => setImmediate(() => request.socket.destroy()))
    connection.take(new HttpReply(request, response, connection, false))
    request.on('error', ({ stack }) => stacks.push(stack))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {})
  socket.resume().write(GET.repeat(3))
  await until(() => stacks.length === 3, 'the aborts')
  await once(server.close(), 'close')
  assert.equal(stacks, Array(3).fill('Error: aborted'))
  assert.match(new Error('later').stack ?? '', /\n +at /)
})

/** Sends requests on a connection that is taken for heavy. Returns its response, and how many requests were served. */
async function afterWait(request: string, wait: (socket: Socket) => Promise<unknown>): Promise<[string, number]> {
  const { budget } = new FakeRequests(0)
  budget.scheduler.newcomerWork.set('', 1 << 20)
  let waiting: Contender | undefined
  budget.scheduler.ask = (contender, bytes, onQuantum) => {
    contender.input.wait(bytes, performance.now())
    waiting = Object.assign(contender, { onQuantum })
    return 0
  }
  let served = 0
  let connection: HttpConnection | undefined
  const serve = (reply: HttpReply) => ++served > 0 && reply.noContent()
  const server = createServer((request, response) => {
    connection ??= Object.assign(new HttpConnection(request.socket, budget, serve), { isUnauthenticated: false })
    connection.take(new HttpReply(request, response, connection, false))
  })
  await once(Object.assign(server, { httpAllowHalfOpen: true }).listen(0, '127.0.0.1'), 'listening')
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {})
  const response = text(socket).catch(() => '')
  socket.write(request.replace('\r\n', '\r\nConnection: close\r\n'))
  await until(() => connection !== undefined, 'the request')
  await wait(socket)
  waiting?.onQuantum?.(1)
  const status = (await response).slice(9, 12)
  await once(server.close(), 'close')
  return [status, served]
}

test('a request that waits for a quantum is refused after 2 s, and never runs after its client has left', async () => {
  const outcomes = await Promise.all([
    afterWait(GET, (socket) => pause(700, socket.end())),
    afterWait(GET, () => pause(2100)),
    afterWait(GET, (socket) => pause(600).then(() => pause(300, socket.end()))),
    afterWait(GET, (socket) => pause(300, socket.resetAndDestroy())),
    afterWait(GET.replace('/', '/readyz?for=writes'), () => pause(2100)),
  ])
  assert.equal(outcomes.map(String), ['204,1', '429,0', ',0', ',0', '204,1'])
})

test.run()
