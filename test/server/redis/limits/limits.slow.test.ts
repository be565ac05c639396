import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { type Respond, requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { storedKey } from '../../../../src/store/encoding/databases.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('limits per Redis client')

class ObservedStore extends KeyValueMachine {
  /** The most commands that were applied in one iteration of the event loop. */
  longestRun = 0
  #run = 0

  override apply(...args: Parameters<KeyValueMachine['apply']>): void {
    if (this.#run++ === 0) {
      setImmediate(() => {
        this.#run = 0
      })
    }
    this.longestRun = Math.max(this.longestRun, this.#run)
    super.apply(...args)
  }
}

const store = new ObservedStore()
let replicas: Replicas
let server: RedisServer
const clients: Client[] = []

function client(port = server.port): Client {
  const opened = new Client(port)
  clients.push(opened)
  return opened
}

/** A command in the bytes of the protocol. */
function command(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}

/** Returns `count` distinct words. */
function words(count: number, length = 1): string[] {
  return Array.from({ length: count }, (_, i) => `k${i}`.padEnd(length, '.'))
}

async function replyTo(one: Client, sent: readonly string[]): Promise<string> {
  const bytes = command(sent)
  // On a busy machine, creating them may take so long that the replica detects a process pause.
  await replicas.ready()
  one.write(bytes)
  return (await one.replies(1))[0] as string
}

test.before(async () => {
  replicas = await Replicas.open({ count: 1, machine: () => store })
  server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
})
test.after.each(() => {
  for (const opened of clients.splice(0)) opened.close()
})
test.after(async () => {
  await replicas.close()
  await server.close()
})

test('DEL, UNLINK, EXISTS and TOUCH take as many keys as Redis does', async () => {
  const one = client()
  const keys = words(70_001)
  const replies: string[] = []
  // On a busy machine the replica may detect a process pause in the middle.
  await until(async () => {
    await one.ask('mset k0 a k2047 a k2048 a k65536 a k70000 a')
    replies.length = 0
    for (const name of ['exists', 'del', 'touch']) replies.push(await replyTo(one, [name, ...keys]))
    return !replies.some((reply) => reply.startsWith('-UNKNOWN'))
  }, 'replies whose outcome is known')
  assert.equal(replies, [':5', ':5', ':0'])
})

test('an atomic operation that is too large gets an error, and other clients are unaffected', async () => {
  const [one, other] = [client(), client()]
  const value = 'x'.repeat(1_048_560)
  assert.match(
    await replyTo(one, ['mset', 'a', value, 'b', value, 'c', value, 'd', value]),
    /^-ERR atomic operation too large/,
  )
  one.write(`multi\r\n${command(['del', ...words(65_536)])}exec\r\n`)
  assert.is((await one.replies(3))[2], '*1 :0')
  one.write(`multi\r\n${'incr n\r\n'.repeat(65_536)}exec\r\n`)
  assert.match((await one.replies(65_538))[65_537] as string, /^-EXECABORT/)
  assert.is(await one.ask('exists a b c d n'), ':0')
  assert.is(await other.ask('ping'), '+PONG')
})

test('an unexpected error closes its own connection, and no other', async () => {
  const logged: string[] = []
  const broken = new Proxy(requestsOf(replicas.replica(0)), {
    get(replica, name) {
      if (name === 'submit') {
        return () => {
          throw new TypeError('no such thing')
        }
      }
      const found = Reflect.get(replica, name, replica)
      return typeof found === 'function' ? found.bind(replica) : found
    },
  })
  const logger = { info: () => {}, warn: () => {}, error: (_: object, message: string) => logged.push(message) }
  const other = await serveRedis(broken, { host: '127.0.0.1', port: 0, logger })
  const [one, two] = [client(other.port), client(other.port)]
  assert.is(await two.ask('ping'), '+PONG')
  one.write('set a 1\r\nset b 1\r\n')
  await until(() => one.isClosed, 'the end of the connection')
  assert.is(one.received, '-ERR internal: no such thing')
  assert.is(logged.length, 1)
  assert.is(await two.ask('get a'), '$-1')
  await other.close()
})

test('undecodable results of a write close its connection, and throw nothing at the replica', async () => {
  const [requests, one] = [requestsOf(replicas.replica(0)), client()]
  const { submit } = requests
  const respond = await new Promise<Respond>((resolve) => {
    requests.submit = (_, respond) => resolve(respond)
    one.write('set a 1\r\n')
  })
  requests.submit = submit
  respond({ outcome: 'done', results: new Uint8Array(3) })
  await until(() => one.isClosed, 'the end of the connection')
  assert.match(one.received, /^-ERR internal/)
})

test('the memory per client is limited, even for many small items', async () => {
  const one = client()
  assert.match(await replyTo(one, ['del', ...words(140_000)]), /^-ERR command too large: .* arguments/)
  assert.match(await replyTo(one, ['x'.repeat(5 << 20)]), /^-ERR command too large: .* arguments/)
  const count = 100_000
  one.write(`multi\r\n${'ping\r\n'.repeat(count)}exec\r\n`)
  const replies = await one.replies(count + 2)
  assert.is(replies[65_535], '+QUEUED')
  assert.match(replies[65_536] as string, /^-ERR transaction too large/)
  assert.match(replies[count + 1] as string, /^-EXECABORT/)
  await one.ask('hello 3')
  for (const kind of ['subscribe', 'psubscribe', 'ssubscribe']) {
    one.write(command([kind, ...words(4000, 1000)]))
    assert.match((await one.replies(4000))[0] as string, new RegExp(`^>3 \\S+ ${kind}`))
  }
  assert.match(await replyTo(one, ['subscribe', ...words(4000, 999)]), /^-ERR subscription limit reached/)
})

test('a client that has half-closed its connection still gets its replies', async () => {
  for (const sent of ['ping\r\n', 'set half 1\r\n', 'get half\r\nincr half\r\n']) {
    const socket = connect(server.port, '127.0.0.1')
    socket.end(sent)
    const received = (await text(socket)).replaceAll('\r\n', ' ')
    assert.is(received, { p: '+PONG ', s: '+OK ', g: '$1 1 :2 ' }[sent[0] as string])
  }
})

for (const [route, first] of [
  ['may bypass the log', 'get c'],
  ['follow a write into the log', 'set c 1'],
]) {
  test(`a pipeline of slow reads yields to the event loop if they ${route}`, async () => {
    const one = client()
    await one.ask(`mset a ${'ab'.repeat(600)} b ${'ba'.repeat(600)}`)
    store.longestRun = 0
    one.write(`${first}\r\n${'lcs a b len\r\n'.repeat(100)}`)
    assert.equal((await one.replies(101)).slice(1), Array(100).fill(':1199'))
    // Work is estimated, so on any machine a group has room for over 50 of these, and the longest quantum for 12.
    assert.ok(store.longestRun > 0 && store.longestRun < 30, `${store.longestRun} commands without yielding`)
  })
}

test('a pattern that takes long to compare is refused', async () => {
  const one = client()
  const pattern = '*a'.repeat(100)
  for (const words of [['keys'], ['scan', '0', 'match'], ['psubscribe'], ['pubsub', 'channels'], ['config', 'get']]) {
    assert.match(await replyTo(one, [...words, pattern]), /^-ERR pattern too complex/)
  }
  const costly = words(1000).map((word) => `${'*a'.repeat(50)}${word}`)
  assert.match(await replyTo(one, ['psubscribe', ...costly]), /^-ERR subscription limit reached/)
})

test('a long invalid number is refused quickly', async () => {
  const reply = await replyTo(client(), ['incrbyfloat', 'n', `${'1'.repeat(1_000_000)}x`])
  assert.is(reply, '-ERR value is not a valid float')
})

test('a message too large to broadcast to the other replicas is refused', async () => {
  const reply = await replyTo(client(), ['publish', 'c', 'x'.repeat(2 << 20)])
  assert.match(reply, /^-ERR message too large/)
})

test('subscribe and unsubscribe confirmations come before the effects of later pipelined commands', async () => {
  const one = client()
  one.write('subscribe c\r\nget no\r\nunsubscribe\r\nget no\r\nhello 3\r\nsubscribe c\r\npublish c x\r\n')
  const replies = await one.replies(8)
  assert.equal(replies.slice(0, 1), ['*3 $9 subscribe $1 c :1'])
  assert.match(replies[1] as string, /^-ERR Can't execute 'get'/)
  assert.equal(replies.slice(2, 4), ['*3 $11 unsubscribe $1 c :0', '$-1'])
  assert.equal(replies.slice(5), ['>3 $9 subscribe $1 c :1', '>3 $7 message $1 c $1 x', ':1'])
})

test('FLUSHDB deletes the keys of one database, however many others have', async () => {
  const one = client()
  const fill = async (database: number, count: number) => {
    await one.ask(`select ${database}`)
    for (let from = 0; from < count; from += 5000) {
      const keys = Array.from({ length: 5000 }, (_, i) => `k${from + i}`)
      await replyTo(one, ['mset', ...keys.flatMap((key) => [key, 'v'])])
    }
  }
  await fill(1, 15_000)
  await fill(0, 10_000)
  one.write('multi\r\nflushdb\r\nexec\r\n')
  assert.equal([(await one.replies(3)).at(-1), await one.ask('dbsize')], ['*1 +OK', ':0'])
  await fill(0, 10_000)
  assert.equal([await one.ask('flushdb'), await one.ask('dbsize')], ['+OK', ':0'])
  await one.ask('select 1')
  assert.is(await one.ask('dbsize'), ':15000')
  await fill(0, 10_000)
  await one.ask('select 1')
  assert.equal([await one.ask('flushdb'), await one.ask('dbsize')], ['+OK', ':0'])
  await one.ask('select 0')
  assert.equal([await one.ask('dbsize'), await one.ask('flushall')], [':10000', '+OK'])
})

test('the steps of SCAN take fewer keys if those are long', async () => {
  const one = client()
  await one.ask('select 1')
  for (let from = 0; from < 15_000; from += 5000) {
    await replyTo(one, ['mset', ...words(5000).flatMap((key) => [`${from}${key}`, 'v'])])
  }
  await one.ask('select 2')
  for (const part of 'abcdefghijklm')
    await replyTo(one, ['mset', ...words(400, 8189).flatMap((key) => [part + key, 'v'])])
  const foundBy = async (...options: string[]) => {
    return Number(/^\*2 \S+ \d+ \*(\d+)/.exec(await replyTo(one, ['scan', '0', 'count', '1000', ...options]))?.[1])
  }
  // A step ends after a whole bucket, which may have a few keys.
  const [plain, matching] = [await foundBy(), await foundBy('match', `${'*.'.repeat(8)}*`)]
  assert.equal([await one.ask('flushdb'), await one.ask('dbsize'), await one.ask('flushall')], ['+OK', ':0', '+OK'])
  assert.ok(plain >= 125 && plain < 135 && matching >= 32 && matching < 42, `${plain} and ${matching} keys`)
})

test('below format 17, FLUSHDB is not one command if the keys are few but long', () => {
  const machine = new KeyValueMachine()
  machine.versioning.useVersion({ format: 16, machine: 0 })
  const run = (bytes: Uint8Array) => {
    const result = new ResultBuffer()
    result.begin()
    machine.stamp(bytes, 0, bytes.length, () => 1)
    machine.apply(bytes, 0, bytes.length, result)
    return Buffer.from(result.copy().subarray(1)).toString()
  }
  const flush = (database: number) => run(dataCommand('tryflushdb', [], [], 2, true, database))
  for (const key of words(2499, 8192)) run(putCommand(key, ''))
  const other = putCommand(storedKey(1, Buffer.from('other')), '')
  run(other)
  assert.is(flush(1), ':1\r\n')
  for (const command of [other, putCommand('k'.repeat(8192), '')]) run(command)
  assert.equal([flush(1), flush(0)], [':0\r\n', ':0\r\n'])
})

test('keys that a client watches or is blocked on count by their length', async () => {
  const { budget } = requestsOf(replicas.replica(0))
  const keys = words(400, 8192)
  const [watcher, worker] = [client(), client()]
  const before = budget.metrics.budgetUsedBytes
  for (const _ of 'ab') assert.is(await replyTo(watcher, ['watch', ...keys]), '+OK')
  assert.ok(budget.metrics.budgetUsedBytes - before > 800 * 8192, `${budget.metrics.budgetUsedBytes - before} bytes`)
  assert.match(await replyTo(watcher, ['watch', ...keys]), /^-ERR too many watched keys/)
  watcher.close()
  await until(() => budget.metrics.budgetUsedBytes - before < 1 << 20, 'the release of the watched keys')
  worker.write(command(['blpop', ...keys, '0']))
  await client().untilReply('info clients', /blocked_clients:1/)
  assert.ok(budget.metrics.budgetUsedBytes - before > 400 * 8192, `${budget.metrics.budgetUsedBytes - before} bytes`)
})

test.run()
