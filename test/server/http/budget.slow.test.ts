import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeRequest } from '../../../src/consensus/codec/client.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import type { Account } from '../../../src/consensus/flow/memory-budget.ts'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { frame } from '../../../src/core/codec/frame.ts'
import { getCommand } from '../../../src/store/encoding/commands.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until, untilDone } from '../../support/until.ts'
import { webSocketMessage } from '../../system/flood/requests.ts'
import { ask, codeOf, statusOf } from './ask.ts'
import { RawClient } from './raw-client.ts'

const test = suite('the memory budget at the client port')

const MIB = 1 << 20
const VALUE = Buffer.alloc(MIB, 'x')

/** The budget for clients of a replica with 512 MiB. */
const LIMIT_BYTES = 96 * MIB

const IDLE = { extraBytes: 0, pinnedBytes: () => 0, disconnect: () => {} }

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

let replicas: Replicas
let idleBytes = 0
const sockets: Socket[] = []
const rawClients: RawClient[] = []

const budget = () => requestsOf(replicas.replica(0)).budget

/** The live memory of this process, which holds the replica and its clients. */
async function liveBytes(): Promise<number> {
  collect()
  await turn()
  collect()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

async function assertHeldBelow(maxBytes: number): Promise<void> {
  const heldBytes = (await liveBytes()) - idleBytes
  assert.ok(heldBytes < maxBytes, `${Math.round(heldBytes / MIB)} MiB are held`)
}

async function assertServesSmallClients(): Promise<void> {
  for (const path of ['/livez', '/readyz']) assert.is((await ask(replicas.url(0), 'GET', path)).status, 200)
  assert.is((await ask(replicas.url(0), 'PUT', '/kv/small', 'x')).status, 204)
  const rawClient = await admitted()
  rawClient.socket.send(encodeRequest(1, encodeGroup([getCommand('small')])))
  await until(() => rawClient.responses.length === 1, 'a response')
  assert.is(rawClient.responses[0]?.code, '')
}

/** Opens connections that send the same bytes, and read nothing until they get a listener. */
function crowd(count: number, ...parts: (string | Uint8Array)[]): Socket[] {
  const opened = Array.from({ length: count }, () => connect(replicas.port(0), '127.0.0.1').on('error', () => {}))
  for (const socket of opened) for (const part of parts) socket.write(part)
  sockets.push(...opened)
  return opened
}

async function admitted(): Promise<RawClient> {
  const rawClient = await RawClient.admitted(replicas.url(0))
  rawClients.push(rawClient)
  return rawClient
}

/** Waits until the budget pushes back, or the replica has accepted everything. */
function untilPushedBack(isAccepted: () => boolean): Promise<void> {
  const before = budget().metrics.budgetDisconnections
  const isPushing = () => budget().metrics.budgetWaiting > 0 || budget().metrics.budgetDisconnections > before
  return until(() => isPushing() || isAccepted(), 'backpressure')
}

const head = (line: string, headers = '') => `${line} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`

test.before(async () => {
  replicas = await Replicas.open({ count: 1, availableMemoryBytes: 512 * MIB })
  assert.is(budget().limitBytes, LIMIT_BYTES)
  await replicas.replica(0).put('large', VALUE)
})
test.before.each(async () => {
  idleBytes = await liveBytes()
})
test.after.each(async () => {
  for (const socket of sockets.splice(0)) socket.destroy()
  await Promise.all(rawClients.splice(0).map((rawClient) => rawClient.leave()))
  await until(() => budget().metrics.budgetUsedBytes === 0, 'the release of all that the clients held')
})
test.after(() => replicas.close())

for (const [kind, start, end] of [
  ['with a length', head('PUT /kv/large', `Content-Length: ${MIB}\r\n`), 'x'],
  ['in chunks', `${head('PUT /kv/large', 'Transfer-Encoding: chunked\r\n')}${MIB.toString(16)}\r\n`, 'x\r\n0\r\n\r\n'],
] as const) {
  test(`bodies ${kind} that exceed the budget together wait, and all are stored`, async () => {
    const statuses: number[] = []
    // With less room, the bodies that complete at once fit into the replica's queue of writes.
    const others = budget().open()
    others.take(16 * MIB)
    const writers = crowd(50, start, VALUE.subarray(1))
    for (const socket of writers) socket.once('data', (response) => statuses.push(statusOf(`${response}`)))
    await untilPushedBack(() => statuses.length > 0)
    await assertServesSmallClients()
    await assertHeldBelow(0.4 * LIMIT_BYTES)
    for (const socket of writers) socket.write(end)
    await until(() => statuses.length === writers.length, 'all responses')
    others.close()
    assert.is([...new Set(statuses)].join(), '204')
    assert.ok(VALUE.equals((await ask(replicas.url(0), 'GET', '/kv/large')).body))
  })
}

test('more bodies than the queue of writes takes wait unread, and none is refused', async () => {
  const roomy = await Replicas.open({ count: 1, availableMemoryBytes: 4096 * MIB, requestTimeoutMs: 20_000 })
  try {
    const writers = Array.from({ length: 100 }, () => connect(roomy.port(0), '127.0.0.1'))
    const statuses: number[] = []
    sockets.push(...writers)
    await ask(roomy.url(0), 'GET', '/livez')
    for (const socket of writers) {
      socket.once('data', (response) => statuses.push(statusOf(`${response}`)))
      socket.write(head('PUT /kv/large', `Content-Length: ${MIB}\r\n`))
      socket.write(VALUE)
    }
    await until(() => statuses.length === writers.length, 'all responses')
    assert.is([...new Set(statuses)].join(), '204')
  } finally {
    await roomy.close()
  }
})

test('the declared size of a WebSocket message is reserved before it is read', async () => {
  const { socket } = await admitted()
  ;(socket as unknown as { _socket: Socket })._socket.write(webSocketMessage(VALUE).subarray(0, 100))
  await until(() => budget().metrics.budgetUsedBytes > MIB, 'the reservation')
})

test('responses that are not read are bounded together', async () => {
  const body = JSON.stringify({ then: Array(7).fill({ get: 'large' }) })
  const readers = crowd(20, head('POST /transaction', `Content-Length: ${body.length}\r\n`), body)
  await untilPushedBack(() => readers.every(({ bytesRead }) => bytesRead > 0))
  await assertServesSmallClients()
  await assertHeldBelow(1.25 * LIMIT_BYTES)
})

test('pipelined requests are bounded together, even within one turn', async () => {
  const waiters = crowd(4, head('GET /watch'))
  await until(() => waiters.every(({ bytesRead }) => bytesRead > 0), 'the start of the watches')
  const others = budget().open({ ...IDLE, extraBytes: LIMIT_BYTES - 2 * MIB })
  let parsed = 0
  const count = () => parsed++
  subscribe('http.server.request.start', count)
  const each = 1800
  for (const socket of waiters) socket.write(head('GET /').repeat(each))
  await until(() => parsed >= 9 * waiters.length, 'the first requests')
  others.close()
  await assertServesSmallClients()
  unsubscribe('http.server.request.start', count)
  assert.ok(parsed < 100, `${parsed} requests were parsed`)
})

test('while the budget is spent, a long pipeline gets a refusal after its first responses, and ends', async () => {
  const others = budget().open(null)
  others.take(LIMIT_BYTES / 2)
  const [socket] = crowd(1, `${head('POST /kv/piped/increment', 'Content-Length: 1\r\n')}1`.repeat(100)) as [Socket]
  const received = await text(socket)
  others.close()
  assert.equal(received.match(/(?<=HTTP\/1.1 )\d+/g), [...Array(9).fill('200'), '503'])
  assert.is(await replicas.replica(0).get('piped'), '9')
})

test('a connection is not read while many of its requests wait', async () => {
  const [waiter] = crowd(1, head('GET /watch')) as [Socket]
  await until(() => waiter.bytesRead > 0, 'the start of the watch')
  const request = head('GET /', `X: ${'x'.repeat(8000)}\r\n`)
  let parsed = 0
  const count = () => parsed++
  subscribe('http.server.request.start', count)
  waiter.write(request.repeat(500))
  await until(() => parsed > 32, 'the first requests')
  await assertServesSmallClients()
  unsubscribe('http.server.request.start', count)
  assert.ok(parsed < 100, `${parsed} requests were parsed`)
  // A paused socket does not notice that its client has left, until it writes.
  waiter.resetAndDestroy()
  await replicas.replica(0).put('small', 'x')
})

test('many watches all get a large value, and retain nothing of it', async () => {
  const before = budget().metrics.budgetDisconnections
  const watchers = crowd(110, head('GET /watch?prefix=large')).map((socket) => socket.resume())
  await until(() => watchers.every(({ bytesRead }) => bytesRead > 0), 'the start of the watches')
  await replicas.replica(0).put('large', VALUE)
  await until(() => watchers.every(({ bytesRead, closed }) => closed || bytesRead > MIB), 'the change')
  assert.is(budget().metrics.budgetDisconnections, before)
  await assertHeldBelow(LIMIT_BYTES / 4)
})

test('without room for another connection, only health checks are served', async () => {
  const accounts: Account[] = []
  while (budget().hasConnectionRoom) accounts.push(budget().open(IDLE))
  const paths = ['/livez', '/readyz', '/kv/small']
  const responses = await Promise.all(paths.map((path) => ask(replicas.url(0), 'GET', path)))
  for (const account of accounts) account.close()
  assert.equal(
    responses.map((response) => (response.status === 200 ? 'ok' : codeOf(response))),
    ['ok', 'ok', 'busy'],
  )
})

test('incomplete WebSocket messages are bounded together, and all complete in the end', async () => {
  const request = encodeRequest(1, encodeGroup([Buffer.alloc(3 * MIB)]), { consistency: 'stale' }).slice()
  const message = frame(Array(4).fill(request))
  const senders = await Promise.all(Array.from({ length: 9 }, admitted))
  idleBytes = await liveBytes()
  for (const { socket } of senders) socket.send(message, { fin: false })
  await untilPushedBack(() => senders.every(({ socket }) => socket.bufferedAmount === 0))
  await assertServesSmallClients()
  await assertHeldBelow(LIMIT_BYTES)
  for (const { socket } of senders) socket.send(Buffer.alloc(0))
  await until(() => senders.every(({ responses, closed }) => closed || responses.length === 4), 'all responses')
  assert.not.ok(senders.some(({ closed }) => closed))
})

test('each fragment of a WebSocket message counts', async () => {
  const { socket } = await admitted()
  for (let i = 0; i < 10_000; i++) socket.send(Buffer.alloc(1), { fin: false })
  await new Promise((resolve) => socket.once('pong', resolve).ping())
  assert.ok(budget().metrics.budgetUsedBytes > 100 * 10_000)
})

test('unread WebSocket responses are bounded together', async () => {
  const request = encodeRequest(1, encodeGroup([getCommand('large')]), { consistency: 'linearizable' }).slice()
  const before = replicas.replica(0).metrics().done
  const readers = await Promise.all(Array.from({ length: 6 }, admitted))
  for (const { socket } of readers) {
    socket.pause()
    socket.send(frame(Array(40).fill(request)))
  }
  await untilPushedBack(() => replicas.replica(0).metrics().done >= before + 240)
  await assertServesSmallClients()
  await assertHeldBelow(LIMIT_BYTES)
})

test('a client that does not read is disconnected once reads wait for its memory', async () => {
  const impatient = await Replicas.open({ count: 1, availableMemoryBytes: 512 * MIB, requestTimeoutMs: 500 })
  try {
    const replica = impatient.replica(0)
    await untilDone(() => replica.put('large', VALUE))
    const lazy = await RawClient.admitted(impatient.url(0))
    const request = encodeRequest(1, encodeGroup([getCommand('large')])).slice()
    lazy.socket.pause()
    // On a slow machine, some requests time out, so the client sends more until the budget is full.
    await until(async () => {
      if (replica.metrics().budgetWaiting === 0) lazy.socket.send(frame(Array(16).fill(request)))
      await pause(50)
      return replica.metrics().budgetDisconnections > 0
    }, 'the disconnection')
    await until(() => replica.metrics().budgetUsedBytes === 0, 'the release of its responses and its waiting reads')
    assert.is((await ask(impatient.url(0), 'GET', '/kv/large?consistency=stale')).body.length, MIB)
    await lazy.leave()
  } finally {
    await impatient.close()
  }
})

test('embedded calls count, and wait while the budget is spent', async () => {
  const other = budget().open()
  other.take(LIMIT_BYTES / 2)
  const calls = Array.from({ length: 8 }, () => replicas.replica(0).put('large', VALUE))
  const heldBytes = budget().metrics.budgetUsedBytes - other.bytes
  other.close()
  await Promise.all(calls)
  assert.is(Math.floor(heldBytes / MIB), 1)
})

test.run()
