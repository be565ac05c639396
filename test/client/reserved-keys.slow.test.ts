// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect, type Lease } from '../../src/client/index.ts'
import { Replica } from '../../src/embedded/replica.ts'
import { jsonMachine, type Tx } from '../../src/index.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { serveRedis } from '../../src/server/redis/index.ts'
import { Client as RedisClient } from '../server/redis/compatibility/conversation.ts'
import { runCli, withFolder } from '../support/cli.ts'
import { freePorts } from '../support/ports.ts'
import { flushAllCommand } from '../support/store/data-commands.ts'
import { addUser, basic } from '../support/store/users.ts'
import { rejects } from '../support/throws.ts'

const test = suite('locks in the reserved keyspace')

const machine = () =>
  jsonMachine({ store: { keys: (key: string) => [key], update: (tx: Tx, key: string) => tx.put(key, 5e9) } })

interface Cluster {
  readonly replica: Replica
  readonly url: string
  readonly db: Client
  readonly redis: RedisClient
  readonly redisPort: number
}

/** Runs `body` with a cluster of one replica. */
function withCluster(body: (cluster: Cluster) => Promise<void>): Promise<void> {
  return withFolder(async (folder) => {
    const data = join(folder, 'data')
    const [peerPort, port] = (await freePorts(2)) as [number, number]
    const replica = await Replica.open({ id: 0, peers: [`127.0.0.1:${peerPort}`], data, machine: machine() })
    await replica.ready()
    const http = await serveClients(replica, { host: '127.0.0.1', port })
    const server = await serveRedis(replica, { host: '127.0.0.1', port: 0 })
    const url = `http://127.0.0.1:${port}`
    const db = await connect(url)
    const redis = new RedisClient(server.port)
    try {
      await body({ replica, url, db, redis, redisPort: server.port })
    } finally {
      redis.close()
      await db.close()
      await Promise.all([http.close(), server.close()])
      await replica.close()
    }
  })
}

/** Whether a write with the documented condition on the token of the lock is applied. */
async function writesUnder(db: Client, lock: Lease): Promise<boolean> {
  const condition = { key: `locks/${lock.name}/token`, equals: String(lock.token) }
  return (await db.transaction({ if: [condition], then: [{ put: 'guarded', value: 'x' }] })).succeeded
}

const BULK_DELETIONS: Readonly<Record<string, (cluster: Cluster) => Promise<unknown>>> = {
  FLUSHDB: ({ redis }) => redis.ask('flushdb'),
  FLUSHALL: ({ redis }) => redis.ask('flushall'),
  'FLUSHALL in MULTI': async ({ redis }) => {
    for (const line of ['multi', 'flushall', 'exec']) await redis.ask(line)
  },
  'a script that deletes what KEYS finds': ({ redis }) =>
    redis.ask(`eval "for _, key in ipairs(redis.call('keys', '*')) do redis.call('del', key) end" 0`),
  'a flush through the client library': ({ db }) => db.execute(flushAllCommand()),
  'deleting every listed key': async ({ db }) => {
    for (const key of (await db.keys()).keys) await db.delete(key)
  },
}

for (const [name, deleteAll] of Object.entries(BULK_DELETIONS)) {
  test(`${name} leaves locks, elections and their tokens`, () =>
    withCluster(async (cluster) => {
      const { db } = cluster
      const lock = await db.lock('job', { ttlMs: 600_000 })
      const leadership = await db.elect('job', { ttlMs: 600_000 })
      await db.put('data', 'x')
      await deleteAll(cluster)
      assert.is(await db.get('data'), null)
      await rejects(db.lock('job', { waitMs: 0 }), 'held')
      await rejects(db.elect('job', { waitMs: 0 }), 'held')
      assert.ok(await writesUnder(db, lock))
      await Promise.all([lock.release(), leadership.resign()])
      await deleteAll(cluster)
      assert.equal([(await db.lock('job')).token, (await db.elect('job')).term], [2, 2])
      assert.not(await writesUnder(db, lock))
    }))
}

test('listings and watches include the keys of locks only if their prefix is reserved', () =>
  withCluster(async ({ db }) => {
    await db.lock('early')
    const watches = ['', 'lock', 'locks/'].map((prefix) => db.watch(prefix, { present: true })[Symbol.asyncIterator]())
    for (const watch of watches.slice(0, 2)) assert.is((await watch.next()).value?.type, 'current')
    await db.lock('late')
    await db.put('locksmith', 'x')
    const firstKeys = await Promise.all(watches.map(async (watch) => (await watch.next()).value?.key))
    assert.equal(firstKeys, ['locksmith', 'locksmith', 'locks/late/token'])
    const listed = await db.watch('locks/', { present: true }).batches().next()
    assert.is(listed.value?.changes[0]?.key, 'locks/early/holder')
    for (const prefix of ['', 'lock']) assert.equal((await db.keys(prefix)).keys, ['locksmith'])
    assert.equal((await db.keys('locks/late/')).keys, ['locks/late/holder', 'locks/late/token'])
  }))

test('a role for locks/NAME takes that lock, and neither another lock nor the floor of the tokens', () =>
  withCluster(async ({ replica, url, db }) => {
    await db.put('locks/', '100')
    await addUser(replica, 'root', 'a password', 'admin')
    await addUser(replica, 'worker', 'a password', 'write:locks/job', 'write:guarded')
    const worker = await connect(url, { user: 'worker', password: 'a password' })
    try {
      const first = await worker.lock('job')
      assert.ok(await writesUnder(worker, first))
      const waiting = worker.lock('job')
      await first.release()
      assert.equal([first.token, (await waiting).token], [101, 102])
      await rejects(worker.lock('other'), 'forbidden')
      await rejects(worker.put('locks/', '1'), 'forbidden')
    } finally {
      await worker.close()
    }
  }))

test('without the global write role, a user can only add 1 to a token, and cannot change the floor', () =>
  withCluster(async ({ replica, url, db, redisPort }) => {
    await (await db.lock('job')).release()
    await addUser(replica, 'root', 'a password', 'write')
    await addUser(replica, 'worker', 'a password', 'admin:locks/', 'write:leaders/', 'write:own')
    await using worker = await connect<ReturnType<typeof machine>>(url, { user: 'worker', password: 'a password' })
    const http = async (method: string, path: string, body: string) =>
      (await fetch(`${url}/kv/${path}`, { method, body, headers: basic('worker', 'a password') })).status
    const high = '5000000000'
    for (const key of ['locks/job/token', 'leaders/job/token', 'locks/', 'leaders/']) {
      const calls = [
        () => worker.put(key, high),
        () => worker.put(key, high, { ttlMs: 60_000 }),
        () => worker.compareAndSet(key, '1', high),
        () => worker.increment(key, 5e9),
        () => worker.increment(key, -1),
        () => worker.increment(key, 5_000_000_000n),
        () => worker.delete(key),
        () => worker.expire(key, 1),
        () => worker.transaction({ if: [{ key: 'own', present: true }], else: [{ put: key, value: high }] }),
      ]
      for (const call of calls) await rejects(call(), ['forbidden', /global write role/], `${key}: ${call}`)
      assert.equal([await http('PUT', key, high), await http('POST', `${key}/increment`, high)], [403, 403])
      await rejects(worker.call('store', key), /reserved/)
    }
    // These commands succeed, on a Redis key of the same name.
    const key = 'locks/job/token'
    const lines = [
      ...['auth worker "a password"', `set own ${high}`, `copy own ${key}`, `rename own ${key}`],
      ...['multi', `incrby ${key} 7`, `spublish ${key} news`, 'exec'],
      `eval "return redis.call('incr', KEYS[1])" 1 ${key}`,
    ]
    const redis = new RedisClient(redisPort)
    for (const line of lines) assert.not.match(await redis.ask(line), /(^| )-[A-Z]/, line)
    redis.close()
    assert.is(await http('POST', `${key}/increment`, '1'), 200)
    assert.equal([(await worker.lock('job')).token, (await worker.elect('job')).term], [3, 1])
    assert.is(await worker.get(key), '3')
    await worker.put('own/token', high)
    await using root = await connect(url, { user: 'root', password: 'a password' })
    await root.put(key, high)
  }))

test('epaxos raise-tokens raises the tokens of all locks and elections, also unknown ones, and never lowers them', () =>
  withCluster(async ({ db, url }) => {
    await (await db.lock('job')).release()
    await (await db.elect('scheduler')).resign()
    const raise = (floor: string) => runCli(['raise-tokens', floor, '--url', url])
    const before = await db.lock('running', { ttlMs: 600_000 })
    assert.is((await raise('5000')).stdout, 'New tokens and terms are greater than 5000.\n')
    assert.is((await raise('7')).stdout, 'New tokens and terms are greater than 5000.\n')
    const leases = [await db.lock('job'), await db.lock('new'), await db.elect('scheduler')]
    assert.equal(
      leases.map(({ token }) => token),
      [5001, 5001, 5001],
    )
    assert.ok(await writesUnder(db, before))
    for (const floor of ['many', '1.5', '9007199254740991']) assert.is((await raise(floor)).code, 2)
  }))

test.run()
