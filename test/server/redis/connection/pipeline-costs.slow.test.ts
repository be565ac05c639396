import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { quantile } from '../../../../src/tools/planner/quantile.ts'
import { Random } from '../../../support/random.ts'
import { type Site, withSites } from '../../../support/sites/sites.ts'
import { encode, type RedisCommand } from '../../../verify/simulator/applications/redis-client.ts'
import { assertAtMost, assertNoFailure, brief, ONE_ROUND_TRIP, send, times } from './pipelines.ts'

const test = suite('the cost of Redis pipelines across regions, in virtual time')

const sizeOf = (commands: readonly RedisCommand[]) => commands.map(encode).join('').length

for (const reads of [0.5, 0.95]) {
  test(`200 callers that share a connection, with ${100 * reads} % reads, wait for one round trip`, () =>
    withSites(async ({ sites, sleep }) => {
      const random = new Random(1)
      const load = async (site: Site, id: number) => {
        const connection = site.redis()
        const roundTrips: number[] = []
        const caller = async () => {
          for (let call = 0; call < 3; call++) {
            await sleep(2 * random.below(20))
            const key = `${id}.${random.below(1000)}`
            const cost = await site.cost(() =>
              connection.pipeline([random.chance(reads) ? ['GET', key] : ['SET', key, 'v']]),
            )
            assertNoFailure(cost.result)
            roundTrips.push(cost.roundTrips)
          }
        }
        await Promise.all(times(200, caller))
        return quantile(roundTrips, 0.9)
      }
      assertAtMost(Math.max(...(await Promise.all(sites.map(load)))), ONE_ROUND_TRIP, 'round trips of 9 in 10 calls')
    }))
}

/** Each K becomes a new key. */
const MIXES = [
  'SET K v',
  'GET K',
  'GET K; SET K v',
  'MGET K K K',
  'MGET K K K; SET K v',
  'EXISTS K K',
  'GET K; EXPIRE K 60',
  'HGETALL K; HSET K f v',
  'MULTI; INCR K; PEXPIRE K 1000; EXEC',
  'MULTI; GET K; EXEC',
  'MULTI; SUNION K K; EXEC',
  "EVAL return(redis.call('incr',KEYS[1])) 1 K",
  'LPUSH K v; RPOP K',
  'SET K v; PUBLISH K v',
  'XADD K * f v; XREAD STREAMS K 0',
  'XREAD STREAMS K K 0 0',
]

test('each mix of commands takes one round trip, overlapping from the start of a connection or 100 times at once', () =>
  withSites(async ({ sites: [, , site], sleep }) => {
    let keys = 0
    for (const mix of MIXES) {
      const next = () =>
        `${mix}; PING`.split('; ').map((line) => line.split(' ').map((word) => (word === 'K' ? keys++ : word)))
      const connection = site.redis()
      const measure = (commands: RedisCommand[]) => site.cost(() => connection.pipeline(commands))
      const costs = await Promise.all(times(10, (at) => sleep(25 * at).then(() => measure(next()))))
      costs.push(await measure(times(100, next).flat()))
      assertNoFailure(costs.flatMap(({ result }) => result))
      assertAtMost(Math.max(...costs.map(({ roundTrips }) => roundTrips)), ONE_ROUND_TRIP, `round trips of ${mix}`)
    }
  }))

const BY_TAG = "return redis.call('incr', 'user:{' .. ARGV[1] .. '}:visits')"
const UNPREDICTABLE = "return redis.call('incr', 'user' .. ARGV[1] .. ':visits')"

/** Runs an action while a client of the site writes its own key, and returns the most round trips of those writes. */
async function slowestWriteDuring(site: Site, action: () => Promise<unknown>): Promise<number> {
  const connection = site.redis()
  let [isRunning, slowest] = [true, 0]
  const write = async () => {
    while (isRunning) slowest = Math.max(slowest, (await site.cost(() => connection.call('INCR', 'own'))).roundTrips)
  }
  const writing = write()
  await action()
  isRunning = false
  await writing
  return slowest
}

for (const count of [50, 500]) {
  test(`${count} scripts that build a hash tag from an argument are resent once, and slow no other client`, () =>
    withSites(async ({ sites: [other, , site] }) => {
      const connection = site.redis()
      const calls = times(count, (user) => ['EVAL', BY_TAG, 0, user])
      const slowest = await slowestWriteDuring(other, async () => {
        for (const [at, attempts] of [2, 1].entries()) {
          const { result, roundTrips, journalBytes } = await site.cost(() => connection.pipeline(calls))
          assert.equal(
            result,
            times(count, () => at + 1),
          )
          assertAtMost(roundTrips, attempts * ONE_ROUND_TRIP, 'round trips')
          assertAtMost(journalBytes, 2 * attempts * sizeOf(calls), 'journal bytes')
        }
      })
      assertAtMost(slowest, ONE_ROUND_TRIP, 'round trips of the other client')
    }))

  test(`${count} scripts with unpredictable keys may access all keys, but the next call may not`, () =>
    withSites(async ({ sites: [other, , site], sleep }) => {
      const connection = site.redis()
      const calls = times(count, (user) => ['EVAL', UNPREDICTABLE, 0, user])
      const { result, roundTrips, journalBytes } = await site.cost(() => connection.pipeline(calls))
      assert.equal(
        result,
        times(count, () => 1),
      )
      assertAtMost(roundTrips, 4 * ONE_ROUND_TRIP, 'round trips')
      assertAtMost(journalBytes, 8 * sizeOf(calls), 'journal bytes')
      await sleep(500)
      const slowest = await slowestWriteDuring(other, async () => {
        const next = await site.cost(() => connection.call('EVAL', UNPREDICTABLE, 0, 'next'))
        assert.is(Math.round(next.roundTrips), 2)
      })
      assertAtMost(slowest, ONE_ROUND_TRIP, 'round trips of the other client')
    }))
}

test('overlapping scripts with unpredictable keys do not fall behind', () =>
  withSites(async (cluster) => {
    const site = cluster.sites[2]
    const parts = times(200, (user) => [
      ['EVAL', UNPREDICTABLE, 0, user],
      ['INCR', 'n'],
    ])
    const { result, roundTrips, journalBytes } = await site.cost(() => send(cluster, site.redis(), parts, 10))
    assert.equal(result, times(200, (at) => [1, at + 1]).flat())
    assertAtMost(roundTrips - 2000 / site.floorMs, 5, 'round trips after the last call')
    assertAtMost(journalBytes, 16 * sizeOf(parts.flat()), 'journal bytes')
  }))

// With this memory limit, the first attempt of each SETBIT halts.
test('90,000 SETs succeed behind two large SETBITs', () =>
  withSites(
    async (cluster) => {
      const site = cluster.sites[2]
      const connection = site.redis()
      // The connection has had overlapping writes before.
      await send(
        cluster,
        connection,
        times(3, () => [['SET', 'k', 'v']]),
        10,
      )
      const parts = [
        ...times(2, (at) => [['SETRANGE', `bits${at}`, 1_000_000, 'x']]),
        ...times(30, () => times(3000, (key) => ['SET', key % 10, 1])),
      ]
      const { result, roundTrips, journalBytes } = await site.cost(() => send(cluster, connection, parts, 1))
      assertNoFailure(result)
      assertAtMost(roundTrips, 15, 'round trips')
      assertAtMost(journalBytes, sizeOf(parts.flat()), 'journal bytes')
    },
    { memoryLimitBytes: 64 << 20 },
  ))

for (const [freeBytes, valueBytes, maxInstances] of [
  [0, 1000, 2],
  [300_000, 1000, 20],
  [1_900_000, 1_000_000, 4],
] as const) {
  test(`1,000 writes with ${freeBytes} bytes left below the memory limit take a few instances`, () =>
    withSites(async ({ sites: [, , site] }) => {
      const connection = site.redis()
      await connection.call('SET', 'ballast', 'x'.repeat(1 << 20))
      site.runner.shared.memoryLimit.setOwn(site.machine.liveBytes + freeBytes)
      const writes = [...times(1000, (key) => ['SETRANGE', key, valueBytes - 1, 'x']), ['DEL', 'ballast']]
      const { result, instances, journalBytes } = await site.cost(() => connection.pipeline(writes))
      assert.equal([...new Set(result.map(brief))], [valueBytes, 'OOM', 1])
      assertAtMost(instances, maxInstances, 'instances')
      assertAtMost(journalBytes, 8 * sizeOf(writes), 'journal bytes')
    }))
}

test('2,000 short connections with overlapping writes use only as many streams as are open at a time', () =>
  withSites(async (cluster) => {
    const [site] = cluster.sites
    for (let wave = 0; wave < 20; wave++) {
      const connections = times(100, () => site.redis())
      const write = () => connections.map((connection) => connection.call('INCR', 'n'))
      await Promise.all([...write(), ...write()])
      for (const connection of connections) connection.reset()
    }
    assert.is(await site.redis().call('GET', 'n'), '4000')
    for (const { runner } of cluster.sites) assertAtMost(runner.member.sessions.size, 100, 'sessions')
  }))

const MIB = 1 << 20

for (const gapMs of [0, 2]) {
  test(`100 times GET of 1 MiB and SET, ${gapMs} ms apart, return the old values to a client that reads late`, () =>
    withSites(async (cluster) => {
      const [site] = cluster.sites
      const connection = site.redis()
      await connection.pipeline(times(100, (key) => ['SETRANGE', key, MIB - 1, 'x']))
      connection.stopReading()
      const replies = send(
        cluster,
        connection,
        times(100, (key) => [
          ['GET', key],
          ['SET', key, 'new'],
        ]),
        gapMs,
      )
      await cluster.sleep(2000)
      // The port holds the old value of each key that has been overwritten: at most two responses of 32 MiB.
      const lengths = await site.redis().pipeline(times(100, (key) => ['STRLEN', key]))
      assertAtMost(lengths.filter((length) => length !== MIB).length, 64, 'buffered MiB')
      connection.resumeReading()
      assertNoFailure(await replies)
      assert.equal(
        (await replies).map((reply) => (reply as string).length),
        times(100, () => [MIB, 'OK'.length]).flat(),
      )
    }))
}

test('a client that does not read is disconnected if its open reads turn out to exceed the memory budget', () =>
  withSites(
    async (cluster) => {
      const site = cluster.sites[2]
      const connection = site.redis()
      connection.stopReading()
      const parts = [[['SETRANGE', 'k', MIB - 1, 'x']], ...times(300, () => [['GET', 'k']])]
      const replies = send(cluster, connection, parts, 0.4)
      await cluster.sleep(2000)
      assert.not.ok(connection.isOpen)
      await replies
    },
    { clientBudgetBytes: 128 * MIB },
  ))

const LARGE_READS = times(40, () => [['LRANGE', 'list', '0', '-1']])

test('large quorum reads that move into the stream before a write keep their results', () =>
  withSites(async (cluster) => {
    const connection = cluster.sites[0].redis()
    await connection.call('RPUSH', 'list', 'x'.repeat(1_000_000))
    assertNoFailure(await send(cluster, connection, [...LARGE_READS, [['SET', 'k', 'v']]], 1))
  }))

test('a connection whose reads of collections have been large has few of them in flight', () =>
  withSites(async (cluster) => {
    const [site] = cluster.sites
    const connection = site.redis()
    await connection.call('RPUSH', 'list', 'x'.repeat(1_000_000))
    await send(cluster, connection, LARGE_READS.slice(0, 12), 1)
    const replies = send(cluster, connection, LARGE_READS.slice(0, 24), 1)
    await cluster.sleep(30)
    assertAtMost(site.runner.member.reads.waiting, 16, 'quorum reads in flight')
    assertNoFailure(await replies)
  }))

test.run()
