import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { get } from 'node:http'
import { connect, type Socket } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Connection } from '../../src/client/index.ts'
import { encodeRequest } from '../../src/consensus/codec/client.ts'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../src/server/redis/index.ts'
import { copyOf, type Message, OWN } from '../../src/server/redis/pubsub/channels.ts'
import { getCommand } from '../../src/store/encoding/commands.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { assertRetainsNoPools } from '../support/pools.ts'
import { HANG_MS, until } from '../support/until.ts'
import { RawClient } from './http/raw-client.ts'
import { Client } from './redis/compatibility/conversation.ts'

const test = suite('small buffers that wait keep no pool or slab alive, in an embedded replica')

const POOL_BYTES = Buffer.poolSize
const SMALL = 's'.repeat(400)

let replicas: Replicas
let redis: RedisServer
/** The sockets of this test's connections, in the order of their creation. A corked one is stalled. */
const accepted: Socket[] = []
const dialled: Socket[] = []
const onAccepted = (event: unknown) => void accepted.push((event as { socket: Socket }).socket)
const onDialled = (event: unknown) => void dialled.push((event as { socket: Socket }).socket)

/** Returns a function that sends a line to the Redis port, and resolves when its reply begins. */
function redisSender(): (line: string) => Promise<unknown> {
  const socket = connect(redis.port, '127.0.0.1').setNoDelay().resume()
  return (line) => {
    socket.write(`${line}\r\n`)
    return once(socket, 'data')
  }
}

test.before(async () => {
  replicas = await Replicas.open({ count: 1, machine: () => new KeyValueStore() })
  redis = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
  await replicas.replica(0).put('small', SMALL)
  await replicas.replica(0).put('large', 'l'.repeat(30_000))
  subscribe('net.server.socket', onAccepted)
  subscribe('net.client.socket', onDialled)
})
test.after.each(() => {
  for (const socket of [...dialled.splice(0), ...accepted.splice(0)]) socket.destroy()
  assert.is(Buffer.poolSize, POOL_BYTES)
})
test.after(async () => {
  unsubscribe('net.server.socket', onAccepted)
  unsubscribe('net.client.socket', onDialled)
  await replicas.close()
  await redis.close()
})

for (const [where, firstBytes] of [
  ['its socket', 1],
  ['the queue before its full socket', 300_000],
] as const) {
  test(`the messages of a stalled subscriber, in ${where}`, async () => {
    const subscriber = new Client(redis.port)
    await subscriber.ask('subscribe c')
    accepted[0]?.cork()
    const ask = redisSender()
    await ask(`*3\r\n$7\r\npublish\r\n$1\r\nc\r\n$${firstBytes}\r\n${'f'.repeat(firstBytes)}`)
    // Some messages are too large to be joined with the next.
    const textOf = (index: number) => `${index}`.padEnd(index % 3 === 0 ? 1100 : 0, '.')
    const indices = await assertRetainsNoPools((index) => ask(`publish c ${textOf(index)}`))
    accepted[0]?.uncork()
    const [, ...messages] = await subscriber.replies(1 + indices.length)
    assert.equal(
      messages.map((message) => message.split(' ').at(-1)),
      indices.map(textOf),
    )
  })
}

test('the replies of a Redis client that does not read', async () => {
  const [client, ask] = [new Client(redis.port), redisSender()]
  await client.ask('ping')
  const socket = accepted.find(({ bytesRead }) => bytesRead > 0) as Socket
  socket.cork()
  const indices = await assertRetainsNoPools((index) => {
    client.write(`echo ${index}\r\necho ${index}\r\n`)
    return ask('ping')
  })
  socket.uncork()
  const replies = await client.replies(2 * indices.length)
  assert.equal(
    replies.map((reply) => Number(reply.split(' ')[1])),
    indices.flatMap((index) => [index, index]),
  )
})

test('the commands of an open transaction', async () => {
  const ask = redisSender()
  await ask('multi')
  const indices = await assertRetainsNoPools((index) => ask(`rpush list ${index}`))
  await ask('exec')
  assert.is(await new Client(redis.port).ask('lindex list -1'), `$3 ${indices.at(-1)}`)
})

test('cached scripts', async () => {
  const ask = redisSender()
  // These do not compile, so the interpreter keeps no snapshot of its memory for each.
  await ask('script load ?')
  await assertRetainsNoPools((index) => ask(`script load ?${index}`))
})

test('messages that wait for their delivery', async () => {
  const [channel, waiting] = [Buffer.from('c'), [] as Message[]]
  const message = { kind: 'channels', channel, payload: channel, about: Buffer.from('key'), from: OWN } as const
  await assertRetainsNoPools(() => waiting.push(copyOf(message)))
  assert.equal(waiting.at(-1), { ...message, isLogged: undefined })
})

const PUT = 'PUT /kv/slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\n'

for (const [what, portOf, parts, reply] of [
  ['Redis commands', () => redis.port, ['*2\r\n$4\r\necho\r\n$3\r\na', 'b', 'c\r\n'], /abc/],
  ['HTTP bodies', () => replicas.port(0), [`${PUT}a`, 'b', 'c'], /^HTTP\/1.1 204/],
] as const) {
  test(`incomplete ${what}`, async () => {
    const ask = redisSender()
    await assertRetainsNoPools(async () => {
      const socket = connect(portOf(), '127.0.0.1').setNoDelay()
      await once(socket, 'connect')
      for (const part of parts.slice(0, 2)) {
        socket.write(part)
        for (let trip = 0; trip < 2; trip++) await ask('ping')
      }
    })
    const last = dialled.at(-1) as Socket
    last.write(parts[2])
    assert.match(String(await once(last, 'data')), reply)
    if (what === 'HTTP bodies') assert.is(await new Client(redis.port).ask('get slow'), '$3 abc')
  })
}

test('the responses of a stalled WebSocket client, while another client reads large values', async () => {
  const client = await RawClient.admitted(replicas.url(0))
  accepted[0]?.cork()
  const other = await Connection.open(replicas.url(0), { openTimeoutMs: HANG_MS, silenceMs: HANG_MS })
  const indices = await assertRetainsNoPools((index) => {
    client.socket.send(encodeRequest(index + 1, encodeGroup([getCommand('small')])))
    return new Promise((resolve) => other.send(encodeGroup([getCommand('large')]), resolve))
  })
  accepted[0]?.uncork()
  await until(() => client.responses.length === indices.length, 'all responses')
  assert.ok(client.responses.every(({ results }) => Buffer.from(results).includes(SMALL)))
  other.close()
})

test('the requests of the client library to a stalled replica', async () => {
  const connection = await Connection.open(replicas.url(0), { openTimeoutMs: HANG_MS, silenceMs: HANG_MS })
  const ask = redisSender()
  dialled[0]?.cork()
  const outcomes: string[] = []
  const indices = await assertRetainsNoPools(() => {
    connection.send(encodeGroup([getCommand('small')]), ({ outcome }) => outcomes.push(outcome))
    return ask('ping')
  })
  dialled[0]?.uncork()
  await until(() => outcomes.length === indices.length, 'all responses')
  assert.equal(new Set(outcomes), new Set(['done']))
  connection.close()
})

test('the events of a stalled HTTP watch', async () => {
  const [response] = await once(get(`${replicas.url(0)}/watch?prefix=w/`, { agent: false }), 'response')
  let text = ''
  response.on('error', () => {}).on('data', (chunk: Buffer) => (text += chunk))
  await until(() => text !== '', 'the first id')
  accepted[0]?.cork()
  const ask = redisSender()
  const indices = await assertRetainsNoPools((index) => ask(`set w/${index} v`))
  accepted[0]?.uncork()
  await until(() => text.match(/"w\/\d+"/g)?.length === indices.length, 'all events')
})

test.run()
