import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { jsonMachine, KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import type { Replica } from '../../../../src/embedded/replica.ts'
import { serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas, type ReplicasOptions } from '../../../support/clusters/replicas.ts'
import { assertWithin, references } from '../../../support/time-limits.ts'
import { until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('A cluster at its memory limit')
const MIB = 1 << 20
const OOM = "-OOM command not allowed when used memory > 'maxmemory'."
const KILOBYTE = 'x'.repeat(1000)

/** What one Redis client may add above the limit. */
const WITH_CREDIT = 1 + 1 / 128

interface Subject {
  readonly replicas: Replicas
  /** Connects to the Redis port of a replica. */
  redis(id: number): Client
  used(id?: number): number
  /** Sets the limit of replica 0, and waits until all replicas apply it. */
  limit(bytes: number): Promise<void>
}

async function withCluster(body: (subject: Subject) => Promise<void>, options: ReplicasOptions = {}): Promise<void> {
  const replicas = await Replicas.open({ machine: () => new KeyValueStore(), ...options })
  const all = replicas.served.map(({ replica }) => replica)
  const servers = await Promise.all(all.map((replica) => serveRedis(replica, { host: '127.0.0.1', port: 0 })))
  const clients: Client[] = []
  try {
    await body({
      replicas,
      redis: (id) => clients[clients.push(new Client(servers[id]?.port as number)) - 1] as Client,
      used: (id = 0) => replicas.replica(id).metrics().liveBytes as number,
      limit: (bytes) => setLimit(all, bytes),
    })
  } finally {
    for (const client of clients) client.close()
    await Promise.all(servers.map((server) => server.close()))
    await replicas.close()
  }
}

function setLimit(all: readonly Replica[], bytes: number): Promise<void> {
  all[0]?.setMemoryLimit(bytes)
  return until(() => all.every((replica) => replica.metrics().memoryLimitBytes === bytes), 'the limit to spread')
}

function pipeline(client: Client, count: number, commandOf: (i: number) => string): Promise<string[]> {
  client.write(Array.from({ length: count }, (_, i) => `${commandOf(i)}\r\n`).join(''))
  return client.replies(count)
}

/** Pushes jobs until one is refused, and returns how many were accepted. */
async function produce(client: Client, perPipeline = 200): Promise<number> {
  for (let accepted = 0; ;) {
    const replies = await pipeline(client, perPipeline, () => `lpush jobs ${KILOBYTE}`)
    for (const reply of replies) assert.ok(reply === OOM || reply.startsWith(':'), reply)
    accepted += replies.filter((reply) => reply !== OOM).length
    if (replies.includes(OOM)) return accepted
  }
}

async function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'done',
    ({ code, outcome }) => `${code} ${outcome}`,
  )
}

test('a pipeline of 1,000 SETRANGEs that would add 1 GB gets what fits, and OOM for the rest', () =>
  withCluster(async ({ redis, used, limit }) => {
    await limit(32 * MIB)
    const client = redis(1)
    const before = process.cpuUsage()
    const replies = await pipeline(client, 1000, (i) => `setrange seen:${i} 1000000 x`)
    const { user, system } = process.cpuUsage(before)
    assertWithin((user + system) / 1000 / 3, references(200), 'CPU time per replica')
    assert.equal(replies, [...new Array(33).fill(':1000001'), ...new Array(967).fill(OOM)])
    assert.ok(used(1) <= 32 * MIB)
    assert.is(await redis(2).ask('getrange seen:32 -1 -1'), '$1 x')
  }))

test('60 producers without a consumer stop at the limit; all replicas restart, and the queue can be drained', () =>
  withCluster(
    async ({ replicas, redis, used, limit }) => {
      await limit(8 * MIB)
      const counts = await Promise.all(Array.from({ length: 60 }, (_, i) => produce(redis(i % 3), 50)))
      const accepted = counts.reduce((sum, count) => sum + count)
      assert.is(await redis(0).ask('llen jobs'), `:${accepted}`)
      assert.ok(used() >= 7.99 * MIB && used() < 9 * MIB, `${used()} bytes`)
      const full = used()
      await Promise.all([0, 1, 2].map((id) => replicas.stop(id)))
      await Promise.all([0, 1, 2].map((id) => replicas.start(id)))
      await replicas.ready()
      await setLimit([replicas.replica(0), replicas.replica(1)], 8 * MIB)
      await using db = await connect([replicas.url(1)], { learn: false })
      assert.is(await codeOf(db.put('k', KILOBYTE.repeat(20))), 'memory_full refused')
      assert.is(used(1), full)
      await Promise.all(Array.from({ length: 1500 }, () => db.list('jobs').pop()))
      await db.put('k', KILOBYTE)
    },
    { durability: 'fsync' },
  ))

test('CONFIG SET maxmemory binds all replicas, is reported, and writes work at once after FLUSHALL', () =>
  withCluster(async ({ replicas, redis, used }) => {
    const [operator, client] = [redis(0), redis(2)]
    const configured = await client.ask('config get maxmemory')
    assert.is(await operator.ask('config set maxmemory 2mb'), '+OK')
    await client.untilReply('config get maxmemory', / 2097152$/)
    await produce(client)
    assert.ok(used(2) <= 2 * MIB * WITH_CREDIT)
    assert.match(await client.ask('info memory'), new RegExp(`used_memory:${used(2)} .* maxmemory:2097152 `))
    const { memory, warnings } = replicas.replica(2).status()
    assert.equal([memory?.usedBytes, memory?.limitBytes], [used(2), 2 * MIB])
    assert.match(warnings.join(), /memory limit is reached/)
    assert.is(await operator.ask('flushall'), '+OK')
    assert.is(await operator.ask(`set k ${KILOBYTE.repeat(50)}`), '+OK')
    assert.equal(replicas.replica(0).status().warnings, [])
    assert.is(await operator.ask('config set maxmemory 0'), '+OK')
    await client.untilReply('config get maxmemory', new RegExp(` ${configured.split(' ').at(-1)}$`))
  }))

test('a backup after the DEL of a large list does not contain it', () =>
  withCluster(
    async ({ replicas, redis, used, limit }) => {
      await limit(16 * MIB)
      const client = redis(0)
      await produce(client, 1000)
      assert.is(await client.ask('del jobs'), ':1')
      assert.is(used(), 0)
      const backup = await replicas.replica(0).backup()
      backup.close()
      assert.ok(backup.bytes < 10_000, `${backup.bytes} bytes`)
    },
    { durability: 'fsync' },
  ))

test('one command may take all of the free room', () =>
  withCluster(async ({ redis, used, limit }) => {
    const client = redis(0)
    await pipeline(client, 3000, () => `lpush jobs ${KILOBYTE}`)
    await limit(2 * used() + 1000)
    assert.is(await client.ask('copy jobs first'), ':1')
    assert.is(await client.ask('copy jobs second'), OOM)
  }))

test('with no room and no reserve, whatever does not grow the state works', () =>
  withCluster(async ({ redis, limit }) => {
    const client = redis(0)
    const setup = ['rpush a 1 2 3 4', 'rpush b 0', 'set lock me px 60000', 'set k v', 'hset h f 1', 'zadd z 1 a 2 b']
    for (const command of [...setup, 'sadd s 1 2', 'sadd t 0']) await client.ask(command)
    await limit(1)
    const working = [
      ...['get k', 'lpop a', 'lmove a b left right', 'brpoplpush a b 1', 'smove s t 1', 'rename t u', 'zpopmin z'],
      ...['set lock me px 90000', 'pexpire lock 70000', 'expire k 100', 'expire a 100', 'hincrby h f 1', 'zadd z 5 b'],
      ...[`eval "return redis.call('get', KEYS[1])" 1 k`, `eval "return redis.call('del', KEYS[1])" 1 z`, 'del h'],
      ...['publish news hello', 'subscribe news', 'unsubscribe'],
    ]
    for (const command of working) assert.not.match(await client.ask(command), /^-/, command)
    assert.is(await client.ask('lpush a 5'), OOM)
    assert.is(await client.ask(`eval "redis.call('del', KEYS[1]) redis.call('set', KEYS[1], 'long')" 1 k`), OOM)
    const replies = await pipeline(client, 4, (i) => ['multi', 'del k', `set l ${KILOBYTE}`, 'exec'][i] as string)
    assert.is(replies[3], `-EXECABORT Transaction discarded because of: ${OOM.slice(1)}`)
    assert.is(await client.ask('get k'), '$1 v')
  }))

test('the small writes of a worker pass while a producer keeps trying', () =>
  withCluster(async ({ redis, limit }) => {
    const [producer, worker] = [redis(0), redis(1)]
    for (const command of ['xadd events 1-1 a b', 'xgroup create events group 0']) await worker.ask(command)
    await limit(4 * MIB)
    const small = ['rpoplpush jobs active', 'set lock me px 9000', 'xreadgroup group group me streams events >']
    for (const command of [...small, 'hset job state done', 'hexpire job 100 fields 1 state']) {
      await produce(producer)
      assert.not.match(await worker.ask(command), /^-/, command)
    }
  }))

test('HTTP, the client library and an embedded replica get memory_full; a lock is renewed and released', () =>
  withCluster(async ({ replicas, limit }) => {
    await using db = await connect(replicas.urls)
    const lock = await db.lock('lock', { ttlMs: 15_000 })
    await limit(1)
    const response = await fetch(`${replicas.url(1)}/kv/k`, { method: 'PUT', body: 'v' })
    assert.is(response.status, 507)
    assert.match(await response.text(), '"memory_full"')
    assert.is(await codeOf(db.put('k', 'v')), 'memory_full refused')
    assert.is(await codeOf(replicas.replica(2).put('k', 'v')), 'memory_full refused')
    // Only a renewal makes the TTL grow by a second.
    for (let lowestMs = Number.POSITIVE_INFINITY; ; await pause(50)) {
      const leftMs = await db.ttl('locks/lock/holder')
      assert.ok(leftMs !== null, 'the lock expired')
      if (leftMs > lowestMs + 1000) break
      lowestMs = Math.min(lowestMs, leftMs)
    }
    assert.not(lock.signal.aborted)
    await lock.release()
    await using later = await connect(replicas.urls)
    assert.is(await later.delete('k'), false, 'a new session is opened')
  }))

test('a call of a jsonMachine that would grow the state is refused and changes nothing', async () => {
  const set = { keys: () => ['a', 'b'], run: (_: unknown[], ...values: unknown[]) => ({ values }) }
  const get = { keys: () => ['a', 'b'], read: (values: unknown[]) => values }
  const machine = jsonMachine({ set, get })
  const replicas = await Replicas.open({ count: 1, machine: machine.create })
  try {
    const replica = replicas.replica(0) as Replica<ReturnType<typeof machine.create>>
    await replica.call('set', 'long', 'b')
    replica.setMemoryLimit(1)
    assert.is(await codeOf(replica.call('set', 'a', 'longer')), 'memory_full refused')
    assert.equal(await replica.call('get'), ['long', 'b'])
    await replica.call('set', 'a', 'long')
  } finally {
    await replicas.close()
  }
})

test.run()
