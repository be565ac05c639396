import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../src/client/index.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { Replica } from '../../src/embedded/replica.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { serveRedis } from '../../src/server/redis/index.ts'
import { TestCa } from '../support/clusters/certificates.ts'
import { freePorts } from '../support/ports.ts'
import { rejects } from '../support/throws.ts'
import { until } from '../support/until.ts'
import { RedisPorts } from './redis/ports.ts'

const test = suite('the client ports in an outage')

const host = '127.0.0.1'

test('a replica that is cut off closes all Redis connections without a reply, and remains a Sentinel', async () => {
  const ports = await RedisPorts.open({ proxies: true })
  try {
    const clients = ['', 'blpop jobs 0', 'subscribe news', 'multi', '', ''].map((line) => {
      const client = ports.client(0)
      client.write(`ping\r\n${line}\r\n`)
      return client
    })
    const elsewhere = ports.client(1)
    await until(() => clients.every(({ received }) => received.startsWith('+PONG')), 'all to be served')
    ports.replicas.cutOff(0)
    clients[4]?.write('set k v\r\n')
    clients[5]?.write('get k\r\n')
    await until(() => clients.every(({ isClosed }) => isClosed), 'the replica to hang up')
    for (const { received } of clients) assert.not.match(received, '-')
    // The port discards its accept backlog until an iteration of the event loop finds it empty.
    for (let i = 0; i < 2; i++) await new Promise(setImmediate)
    const late = ports.client(0)
    await late.untilReply('sentinel get-master-addr-by-name mymaster', /^-IDONTKNOW/)
    assert.match(await late.ask('sentinel master mymaster'), /^-IDONTKNOW/)
    assert.is(await late.ask('sentinel masters'), '*0')
    assert.match(await late.ask('info persistence'), 'loading:1')
    assert.is(await elsewhere.ask('set k new'), '+OK')
    for (const id of [1, 2])
      for (const proxy of [ports.replicas.proxy(0, id), ports.replicas.proxy(id, 0)]) proxy.reopen()
    await ports.replicas.ready()
    assert.is(await ports.client(0).ask('get k'), '$3 new')
  } finally {
    await ports.close()
  }
})

test('a membership change closes no connection', async () => {
  const ports = await RedisPorts.open({ durability: 'fsync', onFailure: () => {} })
  try {
    const [worker, producer] = [ports.client(0), ports.client(0)]
    worker.write('blpop jobs 0\r\n')
    await producer.untilReply('info clients', /blocked_clients:1/)
    await ports.replicas.replica(0).change({ kind: 'remove', id: 2 })
    await ports.replicas.replica(0).ready()
    assert.is(await producer.ask('rpush jobs a'), ':1')
    assert.equal(await worker.replies(1), ['*2 $4 jobs $1 a'])
  } finally {
    await ports.close()
  }
})

// A single replica is ready at once after a pause, so only its ports keep the input from running.
test('after a pause, no input from a TLS connection, a WebSocket or the accept backlog runs', async () => {
  const tls = await (await TestCa.make()).sign([host])
  const peers = [`${host}:${(await freePorts(1))[0]}`]
  const replica = await Replica.open({ id: 0, peers, durability: 'memory', machine: new KeyValueStore(), tls })
  const [http, redis] = [await serveClients(replica, { host, port: 0 }), await serveRedis(replica, { host, port: 0 })]
  await replica.ready()
  const db = await connect(`wss://${host}:${http.port}`, { tls: { ca: tls.ca }, session: false })
  const dial = (port: number) => connectTls({ host, port, ca: tls.ca }).on('error', () => {})
  const dialBoth = () => [
    { socket: dial(redis.port), write: 'set redis 1\r\n' },
    { socket: dial(http.port), write: `POST /kv/http/increment HTTP/1.1\r\nHost: ${host}\r\n\r\n` },
  ]
  const values = () => Promise.all(['redis', 'http', 'library'].map(async (key) => (await db.get(key)) !== null))
  try {
    await rejects(serveRedis(replica, { host, port: 0, masterName: 'a b' }), ['configuration', /must be one word/])
    await rejects(serveRedis(replica, { host, port: 0, singleMaster: 'no' as never }), ['configuration', /or false/])
    const clients = dialBoth()
    await Promise.all(clients.map(({ socket }) => once(socket, 'session')))
    const put = db.put('library', '1').catch(({ outcome }) => outcome)
    // The library sends in this phase of the event loop, and sockets connect on the next tick. Nothing is read yet.
    await new Promise(setImmediate)
    clients.push(...Array.from({ length: 5 }, dialBoth).flat())
    for (const { socket, write } of clients) socket.resume().end(write)
    await new Promise(process.nextTick)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000)
    await until(() => clients.every(({ socket }) => socket.destroyed), 'all connections to close')
    assert.equal([await put, await values()], ['unknown', [false, false, false]])
    await Promise.all(dialBoth().map(({ socket, write }) => once(socket.resume().end(write), 'close')))
    assert.equal(await values(), [true, true, false])
  } finally {
    await db.close()
    await replica.close()
    await Promise.all([http.close(), redis.close()])
  }
})

test('a pause between two pipelined HTTP requests closes their connection', async () => {
  const peers = [`${host}:${(await freePorts(1))[0]}`]
  const replica = await Replica.open({ id: 0, peers, durability: 'memory', machine: new KeyValueStore() })
  const http = await serveClients(replica, { host, port: 0 })
  await replica.ready()
  const socket = connectTcp(http.port, host).on('error', () => {})
  try {
    // These requests need no I/O, so the connection waits for its quantum whenever other code runs.
    socket.write(`GET /readyz HTTP/1.1\r\nHost: ${host}\r\n\r\n`.repeat(30))
    await once(socket.resume(), 'data')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000)
    // After 30 s, the port would close it as a stalled connection.
    await until(() => socket.destroyed, 'the connection to close', 25_000)
  } finally {
    socket.destroy()
    await replica.close()
    await http.close()
  }
})

test.run()
