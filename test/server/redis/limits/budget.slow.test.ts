import { once } from 'node:events'
import { Duplex } from 'node:stream'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { systemRuntime } from '../../../../src/consensus/base/runtime.ts'
import { CONNECTION_BYTES } from '../../../../src/consensus/flow/memory-budget.ts'
import { requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { RedisPort } from '../../../../src/server/redis/server.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { type Site, withSites } from '../../../support/sites/sites.ts'
import { until } from '../../../support/until.ts'
import { encodeCommand } from '../compatibility/conversation.ts'

const test = suite('the memory budget at the Redis port')

const MIB = 1 << 20
const CHUNK_BYTES = 64 << 10
const VALUE = 'v'.repeat(1_000_000)

/** The budget for clients of a replica with 1 GiB, and the smallest one. */
const BUDGET_BYTES = 192 * MIB
const MIN_BUDGET_BYTES = 96 * MIB

/** A client that sends only as fast as the port reads, like one on TCP. It counts its replies and keeps their start. */
class CountingClient {
  sentBytes = 0
  receivedBytes = 0
  head = ''
  onReceive = () => {}
  readonly socket: Duplex

  constructor(port: RedisPort, input: Buffer, schedule: (action: () => void) => void) {
    this.socket = new Duplex({
      read: () => {
        if (this.sentBytes === input.length) return
        schedule(() => {
          const chunk = input.subarray(this.sentBytes, this.sentBytes + CHUNK_BYTES)
          this.sentBytes += chunk.length
          this.socket.push(chunk)
        })
      },
      write: (bytes: Buffer, _, done) => {
        this.receivedBytes += bytes.length
        this.head ||= bytes.toString('latin1', 0, 100)
        this.onReceive()
        done()
      },
    })
    port.accept(Object.assign(this.socket, { localAddress: '127.0.0.1', remoteAddress: '127.0.0.1', remotePort: 1 }))
  }
}

function sum(clients: readonly CountingClient[], of: 'sentBytes' | 'receivedBytes'): number {
  return clients.reduce((bytes, client) => bytes + client[of], 0)
}

function assertAtMost(bytes: number, maxBytes: number): void {
  assert.ok(bytes <= maxBytes, `${Math.round(bytes / MIB)} MiB instead of at most ${Math.round(maxBytes / MIB)} MiB`)
}

interface Scene {
  readonly site: Site
  sleep(ms: number): Promise<void>
  /** Connects clients that each send the input. Unless they read, their replies stay at the port. */
  crowd(count: number, input: string, reads?: boolean): CountingClient[]
}

/** Runs `body` on a single replica in virtual time. Then it checks that closed connections leave nothing behind. */
function withReplica(clientBudgetBytes: number, body: (scene: Scene) => Promise<void>): Promise<void> {
  return withSites(
    async ({ sites: [site], sleep }) => {
      const crowd = (count: number, text: string, reads = true) => {
        const input = Buffer.from(text)
        return Array.from({ length: count }, () => {
          const client = new CountingClient(site.port, input, (action) => site.process.after(0.1, action))
          if (!reads) client.socket.cork()
          return client
        })
      }
      await body({ site, sleep, crowd })
      for (const { wire } of site.port.sessions) wire.close()
      await sleep(1000)
      const { budgetUsedBytes, budgetWaiting } = site.runner.shared.memoryBudget.metrics
      assert.equal([budgetUsedBytes, budgetWaiting], [0, 0])
    },
    { roundTripMs: [[0]], requestTimeoutMs: 2000, clientBudgetBytes },
  )
}

async function fillList(site: Site, values: number): Promise<void> {
  const writer = site.redis()
  for (let at = 0; at < values; at++) await writer.call('rpush', 'list', VALUE)
  await writer.call('set', 'string', VALUE)
}

async function assertServesSmall(site: Site): Promise<void> {
  assert.equal(
    await site.redis().pipeline([
      ['set', 'small', 'x'],
      ['get', 'small'],
      ['mget', 'small', 'small'],
    ]),
    ['OK', 'x', ['x', 'x']],
  )
}

function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  return process.memoryUsage().heapUsed
}

test('30 concurrent KEYS keep no object for each of 100,000 keys', () =>
  withReplica(BUDGET_BYTES, async ({ site, sleep, crowd }) => {
    const writer = site.redis()
    for (let from = 100_000; from < 200_000; from += 5000) {
      await writer.call('mset', ...Array.from({ length: 5000 }, (_, at) => [`${from + at}`, '']).flat())
    }
    // The later steps are local reads. If they took no time, each KEYS would end in the turn in which it begins.
    const { queries } = site.machine
    const evaluate = queries.evaluate.bind(queries)
    queries.evaluate = (...call) => {
      site.process.blocks(1)
      evaluate(...call)
    }
    const [before, clients] = [heapBytes(), crowd(30, 'keys *\r\n')]
    // Each step of a scan is one query, for about 1,000 keys. The first quarter of them shows the cost per key.
    while (site.runner.requests.responses.metrics.done < 30 * 25) await sleep(0.1)
    assertAtMost(heapBytes() - before, 15 * MIB)
    for (const { socket } of clients.slice(1)) socket.destroy()
    await sleep(1000)
    assert.is(sum(clients, 'receivedBytes'), '*100000\r\n'.length + 100_000 * '$6\r\n100000\r\n'.length)
  }))

for (const [what, count, words] of [
  ['one SET of 1 MB', 600, ['set', 'k', VALUE]],
  ['one MSET of 3 MB', 40, ['mset', 'a', VALUE, 'b', VALUE, 'c', VALUE]],
] as const) {
  test(`${count} connections with ${what} each are read a few at a time, and all succeed`, async () => {
    const replicas = await Replicas.open({ count: 1, availableMemoryBytes: 1 << 30 })
    const options = { host: '127.0.0.1', port: 0, secret: null }
    const port = new RedisPort(requestsOf(replicas.replica(0)), options, systemRuntime)
    port.start()
    try {
      const input = Buffer.from(encodeCommand(words))
      const clients = Array.from({ length: count }, () => new CountingClient(port, input, setImmediate))
      const unfinished = () => clients.filter(({ head, socket }) => head === '' && !socket.destroyed)
      let peakBytes = 0
      for (const client of clients) {
        client.onReceive = () => {
          peakBytes = Math.max(peakBytes, sum(unfinished(), 'sentBytes'))
        }
      }
      await until(() => unfinished().length === 0, 'all replies')
      assertAtMost(peakBytes, BUDGET_BYTES / 3 + 2 * CHUNK_BYTES * count)
      assert.equal([...new Set(clients.map(({ head }) => head))], ['+OK\r\n'])
    } finally {
      await replicas.close()
      await port.close()
    }
  })
}

test('100 connections with long pipelines wait for quanta, and a small client passes them', async () => {
  const replicas = await Replicas.open({ count: 1 })
  let nowMs = 0
  // Each reading of the clock takes a ms.
  const runtime = { ...systemRuntime, now: () => nowMs++ }
  const options = { host: '127.0.0.1', port: 0, secret: null }
  const port = new RedisPort(requestsOf(replicas.replica(0)), options, runtime)
  port.start()
  try {
    const pinging = (count: number) => new CountingClient(port, Buffer.from('ping\r\n'.repeat(count)), setImmediate)
    const clients = Array.from({ length: 100 }, () => pinging(1000))
    let servedBefore = Number.POSITIVE_INFINITY
    pinging(1).onReceive = () => {
      servedBefore = clients.filter(({ head }) => head !== '').length
    }
    await until(() => sum(clients, 'receivedBytes') === 100 * 1000 * '+PONG\r\n'.length, 'all replies')
    assertAtMost(servedBefore, 20)
  } finally {
    await replicas.close()
    await port.close()
  }
})

test('26 connections that do not read an LRANGE of 30 MB stay within the budget, and delay no small client', () =>
  withReplica(BUDGET_BYTES, async ({ site, sleep, crowd }) => {
    await fillList(site, 30)
    const silent = crowd(26, 'lrange list 0 -1\r\n', false)
    await sleep(1000)
    assertAtMost(site.port.statistics.outputBytes, BUDGET_BYTES)
    await assertServesSmall(site)
    assert.is(silent.filter(({ socket }) => socket.destroyed).length, 0)
    await sleep(2500)
    const gone = silent.filter(({ socket }) => socket.destroyed)
    assert.ok(gone.length > 0 && gone.length <= 5, `${gone.length} were disconnected`)
  }))

for (const [what, command, before] of [
  ['a quorum read', 'lrange list 0 -1', ''],
  ['a read of many keys', `mget${' string'.repeat(5)}`, ''],
  ['a write', 'multi\r\nincr n\r\nlrange list 0 -1\r\nexec', '+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:101\r\n'],
] as const) {
  test(`clients that read the large reply of ${what} late wait for the budget, and none is disconnected`, () =>
    withReplica(MIN_BUDGET_BYTES, async ({ site, sleep, crowd }) => {
      await fillList(site, 5)
      await site.redis().call('set', 'n', '100')
      const clients: CountingClient[] = []
      for (let at = 0; at < 24; at++) {
        clients.push(...crowd(1, `${command}\r\n`, false))
        await sleep(20)
      }
      assertAtMost(site.port.statistics.outputBytes, MIN_BUDGET_BYTES)
      await assertServesSmall(site)
      for (const { socket } of clients) socket.uncork()
      await sleep(5000)
      assert.is(sum(clients, 'receivedBytes'), 24 * (`${before}*5\r\n`.length + 5 * `$1000000\r\n${VALUE}\r\n`.length))
      assert.is(await site.redis().call('get', 'n'), what === 'a write' ? '124' : '100')
    }))
}

for (const [what, count, input] of [
  ['queued commands', 12, `multi\r\n${encodeCommand(['set', 'k', VALUE]).repeat(15)}`],
  ['incomplete commands', 50, encodeCommand(['mset', 'a', VALUE, 'b', VALUE, 'c', VALUE]).slice(0, -1)],
  ['the input of blocked clients', 3, `blpop none 0\r\n${'ping\r\n'.repeat(8 << 20)}`],
] as const) {
  test(`${what} stay within the budget, and make way for a large request`, () =>
    withReplica(MIN_BUDGET_BYTES, async ({ site, sleep, crowd }) => {
      const greedy = crowd(count, input)
      await sleep(1000)
      assertAtMost(sum(greedy, 'sentBytes'), MIN_BUDGET_BYTES)
      await assertServesSmall(site)
      assert.is(await site.redis().call('set', 'large', VALUE), 'OK')
      assert.ok(greedy.some(({ socket }) => socket.destroyed))
    }))
}

const FIELDS = Array.from({ length: 100 }, (_, at) => [`entry-${at}`, 'some value']).flat()

for (const [what, count, words] of [
  ['800 HSETs of 100 fields', 800, ['hset', 'hash', ...FIELDS]],
  ['35,000 short commands', 35_000, ['hset', 'hash', 'status', 'queued']],
  ['scripts with many arguments', 400, ['eval', 'return 0', '0', ...FIELDS]],
] as const) {
  test(`a transaction of ${what} fits, and the budget counts its objects until EXEC has replied`, () =>
    withSites(async ({ sites: [site], sleep }) => {
      const [client, before] = [site.redis(), heapBytes()]
      const assertCounted = () =>
        assertAtMost(heapBytes() - before, site.runner.shared.memoryBudget.metrics.budgetUsedBytes)
      assert.is(await client.pipeline([['multi'], ...Array(count).fill(words)]).then((all) => all.at(-1)), 'QUEUED')
      assertCounted()
      const replies = client.call('exec')
      await sleep(10)
      assertCounted()
      assert.is(((await replies) as unknown[]).length, count)
    }))
}

test('a message counts once for all its subscribers, until the last of them has read it', () =>
  withReplica(MIN_BUDGET_BYTES, async ({ site, sleep, crowd }) => {
    const [last, ...others] = crowd(200, 'subscribe news\r\n', false).reverse() as [CountingClient]
    await sleep(10)
    const publisher = site.redis()
    assert.is(await publisher.call('publish', 'news', VALUE), 200)
    for (const { socket } of others as CountingClient[]) socket.uncork()
    await sleep(10)
    const { budgetUsedBytes, budgetDisconnections } = site.runner.shared.memoryBudget.metrics
    assert.is(budgetDisconnections, 0)
    assert.is(Math.floor((budgetUsedBytes - 201 * CONNECTION_BYTES) / VALUE.length), 1)
    last.socket.uncork()
    await sleep(10)
    assert.ok(last.receivedBytes > VALUE.length)
  }))

test('a reply that the port builds by itself waits for the budget', () =>
  withReplica(MIN_BUDGET_BYTES, async ({ site, sleep, crowd }) => {
    const others = site.runner.shared.memoryBudget.open()
    others.take(MIN_BUDGET_BYTES - 10 * MIB)
    const clients = crowd(1, `multi\r\n${'command\r\n'.repeat(200)}exec\r\n`)
    await sleep(1000)
    assertAtMost(sum(clients, 'receivedBytes'), CHUNK_BYTES)
    await assertServesSmall(site)
    others.close()
    await sleep(1000)
    assert.ok(sum(clients, 'receivedBytes') > 2 * MIB)
  }))

test('refuses connections whose fixed cost would leave no room for requests', () =>
  withReplica(MIN_BUDGET_BYTES, async ({ sleep, crowd }) => {
    const clients = crowd(3585, '')
    await sleep(10)
    assert.equal(
      clients.flatMap(({ head }) => head || []),
      ['-ERR max number of clients reached\r\n'],
    )
  }))

for (const [what, input, leave] of [
  ['ends in a transaction', `multi\r\n${encodeCommand(['set', 'k', VALUE])}`, 'end'],
  ['ends in a request', `${encodeCommand(['set', 'k', VALUE])}`.slice(0, -10), 'end'],
  ['ends after its last reply', 'ping\r\n', 'end'],
  ['is reset while its socket is paused', 'get k\r\n'.repeat(1_000_000), 'reset'],
] as const) {
  test(`a connection that ${what} is garbage at once, because the budget no longer counts it`, async () => {
    const replicas = await Replicas.open({ count: 1 })
    const options = { host: '127.0.0.1', port: 0, secret: null }
    // No timer of the port fires, however slow the machine is.
    const after = (ms: number, action: () => void) => systemRuntime.after(ms + 3_600_000, action).unref()
    const port = new RedisPort(requestsOf(replicas.replica(0)), options, { ...systemRuntime, after })
    port.start()
    const visit = async () => {
      const client = new CountingClient(port, Buffer.from(input), setImmediate)
      const { socket } = client
      await until(() => (leave === 'reset' ? socket.isPaused() : client.sentBytes === input.length), 'the input')
      if (leave === 'reset') socket.destroy()
      else socket.push(null)
      await once(socket, 'close')
      return new WeakRef(socket)
    }
    try {
      const socket = await visit()
      await until(() => heapBytes() > 0 && socket.deref() === undefined, 'the collection of the socket', 10_000)
    } finally {
      await replicas.close()
      await port.close()
    }
  })
}

test.run()
