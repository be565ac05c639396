import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('scripts at the Redis port')

/** Counts the instances of WebAssembly: making that of Lua takes long. */
let instances = 0
const { Instance } = WebAssembly
WebAssembly.Instance = class extends Instance {
  constructor(...given: ConstructorParameters<typeof Instance>) {
    super(...given)
    instances++
  }
}

const ENDLESS = 'while true do end'
const TOO_LONG = /^-ERR .*--max-command-work-ms/

let replicas: Replicas
const servers: RedisServer[] = []
const clients: Client[] = []

test.before(async () => {
  replicas = await Replicas.open({
    count: 3,
    commandLimits: { maxCommandWorkMs: 100 },
    machine: () => new KeyValueStore(),
  })
  for (const id of [0, 1, 2]) {
    servers.push(await serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 }))
    clients.push(new Client((servers[id] as RedisServer).port))
  }
})
test.after(async () => {
  for (const client of clients) client.close()
  await replicas.close()
  for (const server of servers) await server.close()
})

const sha1 = (text: string) => createHash('sha1').update(text).digest('hex')
const [first, second] = [() => clients[0] as Client, () => clients[1] as Client]

test('Lua is ready before the first script comes', async () => {
  const before = instances
  assert.is(await first().ask('eval "return 1" 0'), ':1')
  assert.is(instances, before)
})

test('an oversized argument fails the script with an error, and does not stop the replica', async () => {
  const text = "local s = 'x' for i = 1, 21 do s = s .. s end return redis.call('echo', s)"
  assert.match(await first().ask(`eval "${text}" 0`), /^-ERR argument too large: must be at most 1048576 bytes/)
  for (const client of clients) assert.is(await client.ask('ping'), '+PONG')
})

test('a script that has run once is known at all replicas', async () => {
  const text = "return redis.call('incr', KEYS[1])"
  assert.is(await first().ask(`script load "${text}"`), `$40 ${sha1(text)}`)
  assert.is(await second().ask(`evalsha ${sha1(text)} 1 n`), '-NOSCRIPT No matching script. Please use EVAL.')
  assert.is(await first().ask(`evalsha ${sha1(text)} 1 n`), ':1')
  await second().ask('get n')
  assert.is(await second().ask(`eval "${text}" 1 n`), ':2')
  assert.is(await second().ask(`evalsha ${sha1(text).toUpperCase()} 1 n`), ':3')
  assert.is(await first().ask(`script exists ${sha1(text)} ${sha1('x')}`), '*2 :1 :0')
  assert.is(await first().ask('script flush'), '+OK')
  assert.is(await first().ask(`script exists ${sha1(text)}`), '*1 :0')
  // A flush does not reach the replicated texts (docs/redis-differences.md).
  assert.is(await second().ask('script flush'), '+OK')
  assert.is(await second().ask(`evalsha ${sha1(text)} 1 n`), ':4')
})

test('a script that touches undeclared keys runs again, and nothing overtakes it', async () => {
  const text = "redis.call('incr', 'x' .. ARGV[1]) return redis.call('get', 'x' .. ARGV[1])"
  const lines = ['set x1 4', `eval "${text}" 0 1`, 'get x1', 'incr x1', `eval "${text}" 0 1`, 'get x1']
  for (const expected of [
    ['+OK', '$1 5', '$1 5', ':6', '$1 7', '$1 7'],
    ['+OK', '$1 5', '$1 5', ':6', '$1 7', '$1 7'],
  ]) {
    first().write(`${lines.join('\r\n')}\r\n`)
    assert.equal(await first().replies(lines.length), expected)
  }
  assert.is(await second().ask('get x1'), '$1 7')
  // The first one; then the port knows.
  assert.is(replicas.replica(0).metrics().undeclaredScripts, 1)
  assert.match(await first().ask('info epaxos'), 'scripts_with_undeclared_keys:1')
})

test('in a transaction, too: all of it is done once', async () => {
  const text = "return redis.call('incr', 'y')"
  const lines = ['multi', 'incr z', `eval "${text}" 0`, `eval "return ARGV[1]" 0 end`, 'exec', 'get z']
  first().write(`${lines.join('\r\n')}\r\n`)
  assert.equal((await first().replies(lines.length)).slice(4), ['*3 :1 :1 $3 end', '$1 1'])
  assert.is(await first().ask('get y'), '$1 1')
})

test('messages that a script publishes are sent once, unless it is rolled back', async () => {
  const listener = new Client((servers[2] as RedisServer).port)
  await listener.ask('subscribe news')
  const publish = "redis.call('publish', 'news', ARGV[1])"
  assert.is(await first().ask(`eval "${publish} return 1" 0 plain`), ':1')
  assert.match(await first().ask(`eval "${publish} error('x')" 0 failed`), /^-ERR user_script:1: x/)
  assert.match(await first().ask(`eval "${publish} ${ENDLESS}" 0 undone`), TOO_LONG)
  // Runs twice, because it has not declared its key.
  assert.is(await first().ask(`eval "${publish} return redis.call('incr', 'unnamed')" 0 again`), ':1')
  const lines = ['multi', `eval "${publish} return {1, 2}" 0 queued`, 'ping', 'exec', 'publish news end']
  first().write(`${lines.join('\r\n')}\r\n`)
  assert.equal((await first().replies(lines.length))[3], '*2 *2 :1 :2 +PONG')
  const messages = await listener.replies(5)
  listener.close()
  assert.equal(
    messages.map((reply) => reply.split(' ').at(-1)),
    ['plain', 'failed', 'again', 'queued', 'end'],
  )
})

test('a reply that is suddenly much longer is not lost, nor is its effect doubled, or overtaken', async () => {
  const large = 'x'.repeat(600_000)
  first().write(`*3\r\n$3\r\nset\r\n$5\r\nlarge\r\n$${large.length}\r\n${large}\r\nset small x\r\n`)
  assert.equal(await first().replies(2), ['+OK', '+OK'])
  const text = "redis.call('incr', KEYS[1]) return redis.call('get', KEYS[2])"
  const script = (key: string) => `eval "${text}" 2 runs ${key}`
  assert.is(await first().ask(script('small')), '$1 x')
  // This is more than fits into one response.
  const keys = ['small', 'large', 'small', ...new Array(15).fill('large'), 'small']
  const lines = keys.flatMap((key) => [script(key), 'get runs'])
  first().write(`${lines.join('\r\n')}\r\n`)
  const replies = (await first().replies(lines.length)).map((reply) => reply.replace(`$600000 ${large}`, 'all'))
  const expected = keys.flatMap((key, i) => [key === 'large' ? 'all' : '$1 x', `$${String(i + 2).length} ${i + 2}`])
  assert.equal(replies, expected)
  const tooLong =
    "redis.call('incr', KEYS[1]) local v = redis.call('get', KEYS[2]) local all = {} " +
    'for i = 1, 60 do all[i] = v end return all'
  assert.match(await first().ask(`eval "${tooLong}" 2 runs large`), /^-ERR /)
  assert.is(await second().ask('get runs'), '$2 20')
  assert.is(replicas.replica(0).metrics().undeclaredScripts, 3, 'those of the tests before')
})

test('scripts on the same key run one after the other at all replicas', async () => {
  const text = "local n = redis.call('get', KEYS[1]) or 0 redis.call('set', KEYS[1], n + 1) return n + 1"
  const lines = Array.from({ length: 100 }, () => `eval "${text}" 1 counter\r\n`).join('')
  for (const client of clients) client.write(lines)
  const replies = await Promise.all(clients.map((client) => client.replies(100)))
  const numbers = replies.flat().map((reply) => Number(reply.slice(1)))
  assert.equal(new Set(numbers).size, 300)
  assert.is(Math.max(...numbers), 300)
})

test('an endless script is aborted, and its client gets the reason', async () => {
  const text = `redis.call('set', KEYS[1], 1) ${ENDLESS}`
  assert.match(await first().ask(`eval "${text}" 1 endless`), TOO_LONG)
  assert.is(await second().ask('exists endless'), ':0')
})

test('PUBLISH in a script returns the receivers at all replicas, wherever it finds the channel', async () => {
  const subscriptions = [
    [0, 'subscribe c'],
    [0, 'psubscribe c*'],
    [0, 'ssubscribe c'],
    [1, 'subscribe c'],
  ] as const
  const listeners = subscriptions.map(([id]) => new Client((servers[id] as RedisServer).port))
  for (const [at, [, command]] of subscriptions.entries()) await listeners[at]?.ask(command)
  const run = (call: string, rest: string, id = 0) =>
    (clients[id] as Client).ask(`eval "return {redis.call(${call}, 'm'), #ARGV}" ${rest}`)
  try {
    // The response to a query follows the counts that its member has announced.
    for (const client of clients) await client.ask('pubsub numpat')
    for (const id of [0, 1, 2]) assert.is(await run("'publish', KEYS[2]", '2 key c', id), '*2 :3 :0')
    assert.is(await run("'spublish', KEYS[1]", '1 c'), '*2 :1 :0')
    assert.is(await run('ARGV[1], KEYS[1]', '1 cc PUBLISH'), '*2 :1 :1')
    assert.is(await run("'publish', KEYS[1]", '2 d c'), '*2 :0 :0')
    assert.is(await run("'publish', ARGV[1]", '1 cc c'), '*2 :3 :1')
    assert.is(await run("'publish', KEYS[17]", `17 ${'key '.repeat(16)}c`), '*2 :3 :0')
    // The counts survive the retry for an undeclared key, and every replica stores the same one.
    const stores = "redis.call('set', 'receivers:c', redis.call('publish', KEYS[1], 'm'))"
    first().write(`multi\r\nselect 3\r\neval "${stores}" 1 c\r\nselect 0\r\nexec\r\n`)
    await first().replies(5)
    for (const client of clients) {
      client.write('select 3\r\nget receivers:c\r\nselect 0\r\n')
      assert.equal(await client.replies(3), ['+OK', '$1 3', '+OK'])
    }
  } finally {
    for (const listener of listeners) listener.close()
  }
})

test('a script that stops at its first message without receivers publishes all 50 to a subscriber', async () => {
  const listener = new Client((servers[0] as RedisServer).port)
  await listener.ask('subscribe expired')
  const loop = "for i = 1, 50 do if redis.call(ARGV[1], KEYS[1], i) == 0 then return i end end return 'all'"
  assert.is(await first().ask(`eval "${loop}" 1 expired publish`), '$3 all')
  assert.is((await listener.replies(50)).at(-1), '*3 $7 message $7 expired $2 50')
  listener.close()
})

test('INFO names Linux on every platform, because a long of struct has its 8 bytes', async () => {
  assert.match(await first().ask('info server'), /\bos:Linux\b/)
  assert.is(await first().ask(`eval "return #struct.pack('L', 1)" 0`), ':8')
})

test.run()
