import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { type RedisOptions, type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { withholdQuanta } from '../../../support/quanta.ts'
import { requiring } from '../../../support/requirements.ts'
import { rejects } from '../../../support/throws.ts'
import { assertWithin } from '../../../support/time-limits.ts'
import { until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('the Redis port')
const SECRET = 'a long text'

let replicas: Replicas
let servers: RedisServer[]
/** Needs the secret. */
let guarded: RedisServer
const clients: Client[] = []

function serve(id: number, options: Partial<RedisOptions> = {}): Promise<RedisServer> {
  return serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0, ...options })
}

function client(id = 0, server = servers[id] as RedisServer): Client {
  const opened = new Client(server.port)
  clients.push(opened)
  return opened
}

test.before(async () => {
  replicas = await Replicas.open({ count: 3, availableMemoryBytes: 1 << 30, tls: false })
  servers = await Promise.all([0, 1, 2].map((id) => serve(id)))
  guarded = await serve(0, { secret: SECRET })
})
test.after.each(() => {
  for (const opened of clients.splice(0)) opened.close()
})
test.after(async () => {
  await replicas.close()
  await Promise.all([...servers, guarded].map((server) => server.close()))
})

test('a connection that is reset while it is paused is released before its quantum', async () => {
  const { budget } = requestsOf(replicas.replica(0))
  const holdsInput = () => budget.metrics.budgetUsedBytes > 1 << 20
  const release = withholdQuanta(budget)
  try {
    const socket = connect((servers[0] as RedisServer).port, '127.0.0.1').on('error', () => {})
    socket.write(Buffer.alloc(6 << 20, 'ping\r\n'))
    await until(holdsInput, 'the input to pile up')
    // The paused socket fills its own buffer, and survives a probe.
    await pause(1500)
    assert.ok(holdsInput())
    socket.resetAndDestroy()
    await until(() => !holdsInput(), 'the release of the input')
  } finally {
    release()
  }
})

test('replies in order to a long pipeline of mixed writes and reads', async () => {
  const one = client()
  const count = 20_000
  one.write(
    Array.from({ length: count }, (_, i) => `set p${i % 100} ${i}\r\nget p${i % 100}\r\nping ${i}\r\n`).join(''),
  )
  const replies = await one.replies(3 * count)
  const expected = Array.from({ length: count }, (_, i) => ['+OK', `$${`${i}`.length} ${i}`, `$${`${i}`.length} ${i}`])
  assert.equal(replies, expected.flat())
})

test('reads more than one group of results can hold', async () => {
  const one = client()
  const value = 'x'.repeat(1 << 20)
  assert.is(await one.ask(`*3\r\n$3\r\nset\r\n$3\r\nbig\r\n$${value.length}\r\n${value}`), '+OK')
  one.write('get big\r\n'.repeat(40))
  const replies = await one.replies(40)
  assert.ok(replies.every((reply) => reply === `$${value.length} ${value}`))
  const last = client()
  last.write(`${'get big\r\n'.repeat(20)}quit\r\n`)
  assert.equal((await last.replies(21)).map(({ length }) => length > value.length).lastIndexOf(true), 19, 'before QUIT')
  // The result of a write always fits into the reply budget.
  one.write('getset big x\r\n'.replace('x', value.slice(0, 60_000)).repeat(1))
  one.write('get big\r\ngetdel big\r\nget big\r\n')
  assert.equal(
    (await one.replies(4)).map(({ length }) => length > 50_000),
    [true, true, true, false],
  )
})

/** Writes the lines at once, and resolves with their replies. */
async function pipeline(one: Client, ...lines: readonly string[]): Promise<string> {
  one.write(lines.map((line) => `${line}\r\n`).join(''))
  return (await one.replies(lines.length)).join()
}

test('EXEC does not undo a later SELECT', async () => {
  const one = client()
  await pipeline(one, 'multi', 'set before 1', 'exec', 'select 1')
  await one.ask('set behind 1')
  assert.is(await pipeline(client(), 'exists behind', 'select 1', 'exists behind'), ':0,+OK,:1')
})

test('WATCH notices what its own pipeline changes and changes back', async () => {
  const one = client()
  await one.ask('set watched 1')
  const lines = ['watch watched', 'incr watched', 'decr watched', 'multi', 'set other 1', 'exec']
  assert.is(await pipeline(one, ...lines), '+OK,:2,:1,+OK,+QUEUED,*-1')
})

test('a client that kills itself gets its replies first', async () => {
  const one = client()
  const id = (await one.ask('client id')).slice(1)
  assert.is(await pipeline(one, 'incr killed', `client kill skipme no id ${id}`), ':1,:1')
  await until(() => one.isClosed, 'the end of the connection')
})

test('the RESP version is fixed in a transaction, and SSUBSCRIBE enters subscriber mode', async () => {
  const one = client()
  assert.match(await pipeline(one, 'multi', 'hello 3', 'exec'), /\*1 -ERR the protocol version cannot be changed/)
  assert.match(await pipeline(one, 'ssubscribe channel', 'get k', 'ping'), /-ERR Can't execute 'get'.*,\*2 \$4 pong/)
})

test('keys and counters are those of HTTP, at every replica', async () => {
  assert.is(await client(0).ask('incrby visits 41'), ':41')
  const reply = await fetch(`${replicas.url(1)}/kv/visits/increment`, { method: 'POST' })
  assert.is(await reply.text(), '42')
  assert.is(await client(2).ask('get visits'), '$2 42')
})

test('EXEC does nothing if another replica has changed a watched key, whatever comes in one piece', async () => {
  const [one, other] = [client(0), client(1)]
  await one.ask('set w 1')
  await one.ask('watch w')
  await other.ask('set w 2')
  one.write('multi\r\nincr w\r\nexec\r\nget w\r\n')
  assert.equal(await one.replies(4), ['+OK', '+QUEUED', '*-1', '$1 2'])
  one.write('watch w\r\nmulti\r\nincr w\r\nselect 3\r\nexec\r\nget w\r\nselect 0\r\nget w\r\n')
  const replies = await one.replies(8)
  assert.equal(replies, ['+OK', '+OK', '+QUEUED', '+QUEUED', '*2 :3 +OK', '$-1', '+OK', '$1 3'])
})

test('requires the secret if there is one, and always on a non-loopback address', async () => {
  const one = client(0, guarded)
  assert.match(await one.ask('get a'), /^-NOAUTH/)
  assert.match(await one.ask('hello 3'), /^-NOAUTH/)
  assert.match(await one.ask('auth wrong'), /^-WRONGPASS/)
  assert.match(await one.ask(`hello 3 auth default "${SECRET}" setname me`), /^%7/)
  assert.is(await one.ask('client getname'), '$2 me')
  await rejects(serve(0, { host: '0.0.0.0' }), ['configuration', /a secret is required/])
})

test('closes the connection on an HTTP request, after QUIT, and after a protocol error', async () => {
  for (const text of [
    'POST / HTTP/1.1\r\nHost: x\r\n\r\nset page 1\r\n',
    'quit\r\nset page 1\r\n',
    '*x\r\nset page 1\r\n',
  ]) {
    const one = client()
    one.write(text)
    await until(() => one.isClosed, 'the end of the connection')
  }
  assert.is(await client().ask('exists page'), ':0')
})

test('a client that reads nothing is stalled, and other clients are not', async () => {
  const [silent, other] = [client(), client()]
  await other.ask(`set long ${'x'.repeat(60_000)}`)
  silent.pause()
  for (let i = 0; i < 20; i++) silent.write('get long\r\n'.repeat(1000))
  for (let i = 0; i < 20; i++) assert.is(await other.ask('ping'), '+PONG')
  assert.ok(process.memoryUsage().arrayBuffers < 500 << 20)
})

test('replies to a pipeline that is written completely before anything is read', async () => {
  const count = 200_000
  // Longer than what the system keeps for a connection.
  const key = 'whole'.padEnd(100, '.')
  await client().ask(`set ${key} ${'x'.repeat(100)}`)
  const socket = connect(servers[0]?.port ?? 0, '127.0.0.1').pause()
  const limit = setTimeout(() => socket.destroy(), 60_000)
  await new Promise((written) => socket.write(`get ${key}\r\n`.repeat(count), written))
  socket.end()
  let length = 0
  for await (const chunk of socket) length += chunk.length
  clearTimeout(limit)
  assert.is(length, count * ('$100\r\n\r\n'.length + 100))
})

test('refuses connections beyond its limit, with an error', async () => {
  const small = await serve(0, { maxConnections: 1 })
  const [one, other] = [client(0, small), client(0, small)]
  assert.is(await one.ask('ping'), '+PONG')
  await until(() => other.isClosed, 'the end of the second connection')
  assert.is(other.received, '-ERR max number of clients reached')
  await small.close()
})

test('closes a connection that it has refused, also if the other side does not', async () => {
  const small = await serve(0, { maxConnections: 1 })
  const sockets: Socket[] = []
  const open = async () => {
    const socket = connect({ port: small.port, host: '127.0.0.1', allowHalfOpen: true })
    sockets.push(socket.on('error', () => {}))
    await once(socket, 'connect')
    return socket
  }
  assert.is(await client(0, small).ask('ping'), '+PONG')
  const refused = await Promise.all(Array.from({ length: 100 }, open))
  // Writing to a closed connection fails.
  await until(() => {
    for (const socket of refused) if (!socket.destroyed) socket.write('\r\n')
    return refused.every(({ destroyed }) => destroyed)
  }, 'the end of the refused connections')
  const before = performance.now()
  await open()
  await small.close()
  assertWithin(performance.now() - before, 2000, 'closing the port')
  for (const socket of sockets) socket.destroy()
})

test('a message reaches the subscribers of all replicas, and they are counted together', async () => {
  const listeners = [client(0), client(1), client(2)]
  await listeners[0]?.ask('subscribe news')
  await listeners[1]?.ask('hello 3')
  await listeners[1]?.ask('subscribe news')
  await listeners[2]?.ask('psubscribe n*')
  const one = client(2)
  await one.untilReply('pubsub numsub news', /^\*2 \$4 news :2$/)
  assert.is(await one.ask('pubsub channels'), '*1 $4 news')
  assert.is(await one.ask('pubsub numpat'), ':1')
  assert.is(await one.ask('publish news hello'), ':3')
  await until(() => listeners.every(({ received }) => received !== ''), 'all to have heard it')
  const received = listeners.map((listener) => listener.take())
  const message = '$7 message $4 news $5 hello'
  assert.equal(received, [`*3 ${message}`, `>3 ${message}`, '*4 $8 pmessage $2 n* $4 news $5 hello'])
})

test('as a Sentinel, names this replica if it is ready, and announces when another one is down', async () => {
  const one = client(0)
  const address = (id: number) => `*2 $9 127.0.0.1 $5 ${servers[id]?.port}`
  assert.is(await one.ask('sentinel get-master-addr-by-name any'), address(0))
  await one.untilReply('sentinel sentinels any', /^\*2 /)
  await one.ask('subscribe +switch-master')
  // As Lettuce does.
  const other = client(1)
  assert.match(await other.ask('sentinel master another'), /^\*/)
  await other.ask('psubscribe *')
  await replicas.stop(2)
  await until(() => one.received !== '' && / mymaster /.test(other.received), 'the messages')
  const from = `127.0.0.1 ${servers[2]?.port}`
  assert.match(one.received, `mymaster ${from} 127.0.0.1 ${servers[0]?.port}`)
})

test('a wildcard address is never advertised: clients get the local address of their connection', async () => {
  const others = await Replicas.open({ count: 3, tls: false })
  const everywhere = ['0.0.0.0', '::', '::'].map((host, id) =>
    serveRedis(others.replica(id), { host, port: 0, secret: SECRET }),
  )
  const opened = await Promise.all(everywhere)
  const [a, b, c] = opened.map(({ port }) => port) as [number, number, number]
  const clientAt = async (port: number, host: string) => {
    const one = new Client(port, host)
    clients.push(one)
    await one.ask(`auth "${SECRET}"`)
    return one
  }
  try {
    await until(() => requestsOf(others.replica(0)).forWrites.length === 3, 'all to be known as ready')
    const listeners: Client[] = []
    for (const host of ['127.0.0.1', '127.0.0.2']) {
      const [one, other] = [await clientAt(a, host), await clientAt(b, host)]
      assert.is(await one.ask('sentinel get-master-addr-by-name any'), `*2 $9 ${host} $5 ${a}`)
      assert.match(await other.ask('sentinel master any'), ` ip $9 ${host} $4 port $5 ${b} `)
      const sentinels = await one.untilReply('sentinel sentinels any', /^\*2 /)
      for (const port of [b, c]) assert.match(sentinels, ` ip $9 ${host} $4 port $5 ${port} `)
      await one.ask('subscribe +switch-master')
      listeners.push(one)
    }
    await others.stop(2)
    await until(() => listeners.every(({ received }) => received !== ''), 'the messages')
    const received = listeners.map((listener) => listener.received.split(' mymaster ')[1])
    assert.equal(received, [`127.0.0.1 ${c} 127.0.0.1 ${a}`, `127.0.0.2 ${c} 127.0.0.2 ${a}`])
  } finally {
    await others.close()
    await Promise.all(opened.map((server) => server.close()))
  }
})

test('a configured address is advertised on every connection', async () => {
  const named = await serve(0, { host: '0.0.0.0', secret: SECRET, advertise: 'db-0.example:6400' })
  const one = client(0, named)
  await one.ask(`auth "${SECRET}"`)
  assert.is(await one.ask('sentinel get-master-addr-by-name any'), '*2 $12 db-0.example $4 6400')
  await named.close()
})

// After this test the replicas have briefly lost contact.
test('subscribers that read are not disconnected, however large a burst they are sent', async () => {
  const port = servers[0]?.port ?? 0
  const message = 'x'.repeat(2_000_000)
  let [listening, length] = [0, 0]
  const subscribers = Array.from({ length: 140 }, () => {
    const socket = connect(port, '127.0.0.1').on('data', (chunk) => {
      length += chunk.length
    })
    socket.once('data', () => listening++)
    socket.write('subscribe long\r\n')
    return socket
  })
  await until(() => listening === subscribers.length, 'all subscribers')
  length = 0
  client().write(`*3\r\n$7\r\npublish\r\n$4\r\nlong\r\n$${message.length}\r\n${message}\r\n`)
  const isOver = () => length > subscribers.length * message.length || subscribers.some(({ closed }) => closed)
  await until(isOver, 'all messages')
  assert.not(subscribers.some(({ closed }) => closed))
  for (const socket of subscribers) socket.destroy()
})

test('a replica that is not ready fails PING, so that a proxy sends its clients elsewhere', async () => {
  const one = client(0)
  await replicas.stop(1)
  await one.untilReply('ping', /^-LOADING no quorum/)
})

test('it fails ECHO too, except in a transaction, and then closes the connection', async () => {
  const one = client(0)
  await one.untilReply('ping', /^-LOADING no quorum/)
  one.write('multi\r\necho a\r\nexec\r\n')
  assert.equal(await one.replies(3), ['+OK', '+QUEUED', '*1 $1 a'])
  assert.match(await one.ask('echo a'), /^-LOADING no quorum/)
  await until(() => one.isClosed, 'the close')
})

requiring(test, 'redis-cli')('redis-cli --pipe ends with an error, although it waits for its ECHO', async () => {
  await client(0).untilReply('ping', /^-LOADING no quorum/)
  const pipe = spawn('redis-cli', ['-p', `${servers[0]?.port}`, '--pipe', '--pipe-timeout', '0'])
  pipe.stdin.end('ping\r\n')
  assert.equal(await once(pipe, 'exit'), [1, null])
})

test.run()
