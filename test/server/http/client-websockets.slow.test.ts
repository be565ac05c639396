import { connect, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import {
  type Challenge,
  ClientMessageType,
  encodeChallenge,
  encodeHello,
  encodeRequest,
  ResponseOutcome,
  type Welcome,
} from '../../../src/consensus/codec/client.ts'
import { CLIENT_VERSION, OLDEST_CLIENT_VERSION } from '../../../src/consensus/codec/limits.ts'
import { encodeExpire, encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { ResultReader } from '../../../src/consensus/execution/results.ts'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { MAX_UNAUTHENTICATED_BYTES } from '../../../src/consensus/transport/ws-acceptor.ts'
import { frame } from '../../../src/core/codec/frame.ts'
import { MAX_UNAUTHENTICATED } from '../../../src/server/http/server.ts'
import { MAX_IN_FLIGHT_BYTES } from '../../../src/server/websocket/client-websockets.ts'
import { getCommand, incrementCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { proofOf } from '../../../src/store/users/credentials.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { withholdQuanta } from '../../support/quanta.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { serverSuite } from '../../support/servers.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { until } from '../../support/until.ts'
import { rounds, volume } from '../../support/volumes.ts'
import { ask } from './ask.ts'
import { RawClient } from './raw-client.ts'

const test = serverSuite('WebSockets of clients')
const SECRET = 'open sesame'
const NO_PROOF = new Uint8Array(0)
let replicas: Replicas
let guarded: Replicas

test.before(async () => {
  // A long timeout: these tests are about in-flight limits, not about latency on a slow machine.
  replicas = await Replicas.open({ requestTimeoutMs: 60_000 })
  guarded = await Replicas.open({ count: 1, secret: SECRET })
})
test.after(async () => {
  await replicas.close()
  await guarded.close()
})

function onlyResult(results: Uint8Array): Uint8Array {
  const reader = new ResultReader(results)
  assert.is(reader.count, 1)
  reader.next()
  return reader.result
}

test('the replica sends a challenge, then a welcome with the URLs of all replicas', async () => {
  await until(() => requestsOf(replicas.replica(1)).clientUrls.every((url) => url !== ''), 'addresses learned')
  const rawClient = await RawClient.admitted(replicas.url(1))
  const [challenge, welcome] = rawClient.messages as [Challenge, Welcome]
  assert.is(challenge.type, ClientMessageType.challenge)
  assert.is(challenge.needsSecret, false)
  assert.is(welcome.type, ClientMessageType.welcome)
  assert.is(welcome.version, CLIENT_VERSION)
  assert.is(welcome.id, 1)
  assert.equal(welcome.clientUrls, replicas.urls)
  await rawClient.leave()
})

test("a client with a newer protocol version is admitted, and uses the replica's version", async () => {
  const rawClient = await RawClient.open(replicas.url(0))
  rawClient.socket.send(encodeHello({ version: CLIENT_VERSION + 1, proof: NO_PROOF }))
  await until(() => rawClient.messages.length === 2, 'a welcome')
  assert.is((rawClient.messages[1] as Welcome).version, CLIENT_VERSION)
  await rawClient.leave()
})

test('a version that is too old is refused with the reason', async () => {
  const rawClient = await RawClient.open(replicas.url(0))
  rawClient.socket.send(encodeHello({ version: OLDEST_CLIENT_VERSION - 1, proof: NO_PROOF }))
  await rawClient.hungUp()
  assert.is(rawClient.responses[0]?.code, 'malformed')
  assert.match(rawClient.responses[0]?.message ?? '', /version/)
})

test('a secret must be proved, for the nonce of this connection', async () => {
  const right = new TextEncoder().encode(SECRET)
  const nonceOf = ({ messages }: RawClient) => (messages[0] as Challenge).nonce
  const wrong = [
    async () => NO_PROOF,
    async (rawClient: RawClient) => proofOf(new TextEncoder().encode('open barley'), nonceOf(rawClient)),
    async () => proofOf(right, new Uint8Array(32)),
    async (rawClient: RawClient) => (await proofOf(right, nonceOf(rawClient))).subarray(1),
  ]
  for (const prove of wrong) {
    const rawClient = await RawClient.open(guarded.url(0))
    assert.is((rawClient.messages[0] as Challenge).needsSecret, true)
    rawClient.socket.send(encodeHello({ version: CLIENT_VERSION, proof: await prove(rawClient) }))
    await rawClient.hungUp()
    assert.is(rawClient.responses[0]?.code, 'unauthorized')
  }
  const rawClient = await RawClient.open(guarded.url(0))
  const proof = await proofOf(right, nonceOf(rawClient))
  rawClient.socket.send(encodeHello({ version: CLIENT_VERSION, proof }))
  await rawClient.hears(2, 'a welcome')
  assert.is(rawClient.messages[1]?.type, ClientMessageType.welcome)
  await rawClient.leave()
})

test('no request is served before the secret is proved', async () => {
  const rawClient = await RawClient.open(guarded.url(0))
  const hello = encodeHello({ version: CLIENT_VERSION, proof: new Uint8Array(32) })
  const request = encodeRequest(1, encodeGroup([putCommand('stolen', 'x')]))
  rawClient.socket.send(frame([hello, request]))
  await rawClient.hungUp()
  const authorization = { Authorization: `Bearer ${SECRET}` }
  assert.is((await ask(guarded.url(0), 'GET', '/kv/stolen', '', authorization)).status, 404)
})

test('the responses of one turn are sent as one frame', async () => {
  const rawClient = await RawClient.admitted(replicas.url(0))
  // A turn checks its time limit after the work of 11 puts and their responses, so a slow machine could split more.
  const requests = Array.from({ length: 6 }, (_, i) => encodeRequest(i, encodeGroup([putCommand(`k${i}`, 'x')])))
  rawClient.socket.send(frame(requests))
  await until(() => rawClient.responses.length === requests.length, 'all responses')
  // A further welcome may arrive at any time, when the replica learns the URL of a peer.
  const counts = rawClient.frames.map((all) => all.filter(({ type }) => type === ClientMessageType.response).length)
  assert.equal(counts.filter(Boolean), [requests.length])
  assert.equal(
    rawClient.responses.map(({ id }) => id),
    requests.map((_, i) => i),
  )
  assert.ok(rawClient.responses.every(({ outcome }) => outcome === ResponseOutcome.done))
  await rawClient.leave()
})

test('stale reads are served locally, and a stale write is refused', async () => {
  const rawClient = await RawClient.admitted(replicas.url(2))
  const before = replicas.replica(2).status().committed[2]
  const requests = [
    encodeRequest(7, encodeGroup([getCommand('none')]), { consistency: 'stale' }),
    encodeRequest(8, encodeGroup([putCommand('none', 'x')]), { consistency: 'stale' }),
    encodeRequest(9, encodeGroup([]), { consistency: 'stale' }),
    encodeRequest(10, encodeExpire('s'), { consistency: 'stale' }),
    encodeRequest(11, new Uint8Array(5), { consistency: 'stale' }),
    encodeRequest(12, encodeGroup([Uint8Array.of(99)]), { consistency: 'stale' }),
  ]
  rawClient.socket.send(frame(requests))
  await until(() => rawClient.responses.length === 6, 'all responses')
  assert.equal(
    rawClient.responses.map(({ id, code }) => `${id} ${code}`),
    ['7 ', '8 bad_command', '9 ', '10 malformed', '11 malformed', '12 bad_command'],
  )
  assert.equal([...onlyResult(rawClient.responses[0]!.results)], [1], 'absent')
  assert.is(replicas.replica(2).status().committed[2], before)
  await rawClient.leave()
})

test("a response's token includes the request's token; an invalid token is refused", async () => {
  const rawClient = await RawClient.admitted(replicas.url(1))
  const put = encodeGroup([putCommand('token', 'x')])
  const clusterId = replicas.replica(1).clusterId as string
  const ask = (id: number, min: string) => rawClient.socket.send(frame([encodeRequest(id, put, { min, tokens: true })]))
  ask(1, `${clusterId.slice(0, 8)}-0-123456.0.0`)
  ask(2, '00000000-0-1.1.1'.replace('0', clusterId.startsWith('0') ? '1' : '0'))
  await until(() => rawClient.responses.length === 2, 'two responses')
  const [done, refused] = rawClient.responses.toSorted((a, b) => a.id - b.id)
  assert.match(done?.token ?? '', /-0-123456\.\d+\.\d+$/)
  assert.equal([refused?.outcome, refused?.code], [ResponseOutcome.refused, 'malformed'])
  await rawClient.leave()
})

test('a malformed group is refused, and the connection stays open', async () => {
  const rawClient = await RawClient.admitted(replicas.url(0))
  const good = encodeGroup([incrementCommand('n')])
  const bad = [good.subarray(1), encodeGroup([Uint8Array.of(0)]), new Uint8Array(0), new Uint8Array([...good, 0])]
  const requests = bad.map((group, i) => encodeRequest(i, group))
  rawClient.socket.send(frame([...requests, encodeRequest(99, good)]))
  await until(() => rawClient.responses.length === 5, 'all responses')
  for (const { id, outcome, code } of rawClient.responses) {
    assert.is(outcome, id === 99 ? ResponseOutcome.done : ResponseOutcome.refused)
    assert.ok(id === 99 || code === 'malformed' || code === 'bad_command', code)
  }
  await rawClient.leave()
})

test('a connection that sends an invalid message is closed', async () => {
  const hello = encodeHello({ version: CLIENT_VERSION, proof: NO_PROOF })
  const request = encodeRequest(1, encodeGroup([]))
  const unadmitted = [
    request,
    frame([request, hello]),
    new Uint8Array(3),
    encodeChallenge({ nonce: new Uint8Array(32), needsSecret: false }),
    'text',
  ]
  for (const bytes of unadmitted) {
    const rawClient = await RawClient.open(replicas.url(0))
    rawClient.socket.send(bytes)
    await rawClient.hungUp()
    assert.is(rawClient.messages.length, 1)
  }
  for (const bytes of [hello, 'text', new Uint8Array(4), Buffer.alloc(1000, 255)]) {
    const rawClient = await RawClient.admitted(replicas.url(0))
    rawClient.socket.send(bytes)
    await rawClient.hungUp()
  }
})

test('connections that never authenticate do not lock clients out', async () => {
  const rawClients = await Promise.all(Array.from({ length: 70 }, () => RawClient.open(replicas.url(0))))
  const sockets = await Promise.all(Array.from({ length: MAX_UNAUTHENTICATED + 20 }, () => silent(replicas.port(0))))
  const startedAt = performance.now()
  for (let n = 0; n < 30; n++) await (await RawClient.admitted(replicas.url(0))).leave()
  assert.is((await ask(replicas.url(0), 'GET', '/livez')).status, 200)
  assertWithin(performance.now() - startedAt, 5000, 'admitting 30 clients')
  await until(
    () => sockets.filter(({ closed }) => closed).length + rawClients.filter(({ closed }) => closed).length >= 90,
    'the oldest gone',
  )
  for (const socket of sockets) socket.destroy()
  for (const rawClient of rawClients) rawClient.socket.terminate()
})

test('an admitted client is never evicted by unauthenticated connections', async () => {
  const client = await RawClient.admitted(replicas.url(0))
  const sockets = await Promise.all(Array.from({ length: 2 * MAX_UNAUTHENTICATED }, () => silent(replicas.port(0))))
  await until(() => sockets.filter(({ closed }) => closed).length >= MAX_UNAUTHENTICATED, 'the oldest gone')
  client.socket.send(encodeRequest(1, encodeGroup([getCommand('none')])))
  await until(() => client.responses.length === 1, 'a response')
  for (const socket of sockets) socket.destroy()
  await client.leave()
})

test('a crowd that waits for its first quanta is not evicted, and delays no newcomer on another route', async () => {
  const { budget } = requestsOf(replicas.replica(0))
  const restore = withholdQuanta(budget)
  const { newcomerWork } = budget.scheduler
  newcomerWork.set('get keys', 1 << 20)
  const port = Number(new URL(replicas.url(0)).port)
  const sockets = await Promise.all(Array.from({ length: MAX_UNAUTHENTICATED + 20 }, () => silent(port)))
  try {
    for (const socket of sockets) socket.write('GET /keys HTTP/1.1\r\nHost: localhost\r\n\r\n')
    await until(() => budget.scheduler.waiting > MAX_UNAUTHENTICATED, 'the crowd waits')
    await pause(300)
    for (let n = 0; n < 5; n++) assert.is((await ask(replicas.url(0), 'GET', '/kv/none')).status, 404)
    assert.is(sockets.filter(({ closed }) => closed).length, 0)
  } finally {
    restore()
    newcomerWork.clear()
    for (const socket of sockets) socket.destroy()
  }
})

test('with a secret, a connection that requests only open paths stays unauthenticated', async () => {
  const probe = 'GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\nGET /readyz HTTP/1.1\r\n'
  const sockets = await Promise.all(Array.from({ length: 2 * MAX_UNAUTHENTICATED }, () => silent(guarded.port(0))))
  const startedAt = performance.now()
  for (const socket of sockets) socket.write(probe)
  await until(() => sockets.filter(({ closed }) => closed).length >= MAX_UNAUTHENTICATED, 'the oldest gone')
  assertWithin(performance.now() - startedAt, 5000, 'eviction before the second request times out')
  assert.is((await ask(guarded.url(0), 'GET', '/livez')).status, 200)
  for (const socket of sockets) socket.destroy()
})

test('a connection that sends too much before authenticating is closed', async () => {
  const rawClient = await RawClient.open(replicas.url(0))
  const head = Buffer.from([0x82, 0xff, 0, 0, 0, 0, 0, 0xff, 0, 0, 1, 2, 3, 4])
  const socket = (rawClient.socket as unknown as { _socket: Socket })._socket
  socket.write(Buffer.concat([head, Buffer.alloc(2 * MAX_UNAUTHENTICATED_BYTES)]))
  await rawClient.hungUp()
})

/** A connection that sends nothing. */
function silent(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, '127.0.0.1', () => resolve(socket))
    socket.resume().once('error', reject)
  })
}

/** The number of clients that replica 0 has dropped. */
async function dropped(): Promise<number> {
  const { text } = await ask(replicas.url(0), 'GET', '/metrics')
  return Number(/^epaxos_client_websockets_dropped_total (\d+)$/m.exec(text)?.[1])
}

test('large responses arrive complete and in order', async () => {
  await ask(replicas.url(0), 'PUT', '/kv/large', new Uint8Array(1 << 20))
  const rawClient = await RawClient.admitted(replicas.url(0))
  const group = encodeGroup([getCommand('large')])
  rawClient.socket.send(frame(Array.from({ length: 40 }, (_, i) => encodeRequest(i, group))))
  await until(() => rawClient.responses.length === 40, '40 MiB of responses')
  for (const { results } of rawClient.responses) assert.is(onlyResult(results).length, 1 + (1 << 20))
  await rawClient.leave()
})

test('a client that requests stale reads faster than it reads them has some refused, and stays connected', async () => {
  const rawClient = await RawClient.admitted(replicas.url(0))
  const group = encodeGroup([getCommand('large')])
  const count = 8 * (MAX_IN_FLIGHT_BYTES >>> 20)
  const before = await dropped()
  const requests = Array.from({ length: count }, (_, i) => encodeRequest(i, group, { consistency: 'stale' }).slice())
  rawClient.socket.send(frame(requests))
  await until(() => rawClient.responses.length === count, 'all responses')
  const codes = new Set(rawClient.responses.map(({ code }) => code))
  assert.equal([...codes].sort(), ['', 'busy'])
  assert.is(await dropped(), before)
  await rawClient.leave()
})

test('the responses for a disconnected client are dropped', async () => {
  for (let i = 0; i < 20; i++) {
    const rawClient = await RawClient.admitted(replicas.url(0))
    rawClient.socket.send(encodeRequest(1, encodeGroup([incrementCommand('gone')])))
    await rawClient.leave()
  }
  assert.is(replicas.replica(0).notReady, null)
})

test('mutated frames never stop the replica', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const options = { session: 's', first: 1, acknowledged: 0 }
  const frames = [
    encodeRequest(1, encodeGroup([putCommand('k', 'v'), getCommand('k')], options)),
    encodeRequest(2, encodeGroup([getCommand('k')]), { consistency: 'stale' }),
    frame([encodeRequest(3, encodeExpire('t')), encodeRequest(4, encodeGroup([incrementCommand('n')]))]),
    encodeHello({ version: CLIENT_VERSION, proof: new Uint8Array(32) }),
  ].map((bytes) => bytes.slice())
  const count = rounds(500)
  let rawClient = await RawClient.admitted(replicas.url(0))
  for (let i = 0; i < count; i++) {
    if (rawClient.closed) rawClient = await RawClient.admitted(replicas.url(0))
    const bytes = random.pick(frames).slice()
    for (let n = 1 + random.below(3); n > 0; n--) bytes[random.below(bytes.length)] = random.below(256)
    rawClient.socket.send(random.chance(0.1) ? bytes.subarray(0, random.below(bytes.length)) : bytes)
    if (i % 20 === 0) await new Promise((resolve) => setImmediate(resolve))
  }
  await rawClient.leave()
  const good = await RawClient.admitted(replicas.url(0))
  good.socket.send(encodeRequest(1, encodeGroup([putCommand('alive', 'yes')])))
  await until(() => good.responses.length === 1, `a response after all, seed ${seed}`)
  assert.is(good.responses[0]?.outcome, ResponseOutcome.done, `seed ${seed}`)
  await good.leave()
  assert.is(replicas.replica(0).notReady, null, `seed ${seed}`)
  volume('mutated client frames', count)
})

test.run()
