import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Sites, withSites } from '../../../support/sites/sites.ts'
import { Failure, type RedisCommand } from '../../../verify/simulator/applications/redis-client.ts'
import { assertAtMost, assertNoFailure, times } from '../connection/pipelines.ts'

const test = suite("producers cannot spend the workers' part of the reserve, in virtual time")

const LAN = times(3, (from) => times(3, (to) => (from === to ? 0 : 1)))
const LIMIT = 4 << 20
const RESERVE = LIMIT / 8
const JOBS = 12

/** The state that a worker adds to a job. It is more than the producers leave to an ordinary write. */
const STATE = 'x'.repeat(2000)
const TAKE = "redis.call('set', KEYS[3], ARGV[1]) return id"

const script = (text: string, arg: string) => ['EVAL', text, 3, '{q}wait', '{q}active', '{q}state', arg]

/** Each adds a job of this size. */
const PRODUCERS: Readonly<Record<string, (job: string) => RedisCommand>> = {
  'push jobs': (job) => ['LPUSH', '{q}more', job],
  'pop a marker, trim a stream and rotate a list in their scripts': (job) =>
    script(
      `redis.call('zadd', '{q}marker', 0, '0')
      redis.call('zpopmin', '{q}marker') redis.call('zadd', '{q}marker', 0, '0')
      redis.call('xadd', '{q}events', 'maxlen', 1, '*', 'a', 'b') redis.call('xtrim', '{q}events', 'maxlen', 0)
      redis.call('rpoplpush', '{q}more', '{q}more') redis.call('rpoplpush', '{q}none', '{q}more')
      redis.call('zrem', '{q}none', ARGV[1]) return redis.call('lpush', '{q}more', ARGV[1])`,
      job,
    ),
}

/** Each takes a job, and adds {@link STATE}. */
const WORKERS: readonly (readonly RedisCommand[])[] = [
  [script(`local id = redis.call('rpoplpush', KEYS[1], KEYS[2]) ${TAKE}`, STATE)],
  [script(`local id = redis.call('rpop', KEYS[1]) redis.call('zadd', '{q}taken', 1, id) ${TAKE}`, STATE)],
  [['MULTI'], ['LMOVE', '{q}wait', '{q}active', 'RIGHT', 'LEFT'], ['SET', '{q}state', STATE], ['EXEC']],
  [
    ['MULTI'],
    ['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 1, 'STREAMS', '{q}log', '>'],
    ['SET', '{q}state', STATE],
    ['EXEC'],
  ],
]

/** Fills the cluster to its limit, and lets connections write in turn until they are refused. */
async function exhaust({ sites, sleep }: Sites, count: number, add: (job: string) => RedisCommand): Promise<void> {
  const [site] = sites
  const producers = times(count, (i) => (sites[i % 3] as typeof site).redis())
  await site
    .redis()
    .pipeline([
      ['LPUSH', '{q}wait', ...times(JOBS, (i) => `job${i}`)],
      ['LPUSH', '{q}large', STATE + STATE],
      ['XGROUP', 'CREATE', '{q}log', 'g', 0, 'MKSTREAM'],
      ...times(JOBS, () => ['XADD', '{q}log', '*', 'a', 'b']),
      ...times(3, (i) => ['SETRANGE', `ballast${i}`, 1_040_000, 'x']),
    ])
  await site.redis().call('SETRANGE', 'rest', 1_040_000, 'x')
  // Connections have their own credit from the age of a second.
  await sleep(1100)
  for (const producer of producers) {
    for (const bytes of [16_000, 4000, 1000, 100]) while (await isAccepted(producer, add('x'.repeat(bytes))));
  }
}

async function isAccepted(connection: SiteConnection, command: RedisCommand): Promise<boolean> {
  const reply = await connection.call(...command)
  if (reply instanceof Failure) assert.match(reply.text, /^OOM/)
  return !(reply instanceof Failure)
}

const full = (body: (cluster: Sites) => Promise<void>) => withSites(body, { roundTripMs: LAN, memoryLimitBytes: LIMIT })

for (const [name, add] of Object.entries(PRODUCERS)) {
  test(`workers take their jobs after 80 connections ${name} until they are refused`, () =>
    full(async (cluster) => {
      await exhaust(cluster, 80, add)
      const [site] = cluster.sites
      const worker = site.redis()
      await cluster.sleep(1100)
      assert.not(await isAccepted(worker, add(STATE)))
      for (let job = 0; job < JOBS; job++) {
        assertNoFailure(await worker.pipeline(WORKERS[job % WORKERS.length] as RedisCommand[]))
        assert.is(await worker.call('DEL', '{q}state'), 1)
        // The room that the worker has freed is not left for its next job.
        await site.redis().call('APPEND', 'freed', STATE)
      }
      assertAtMost(site.machine.liveBytes, LIMIT + 0.75 * RESERVE, 'live bytes')
    }))
}

test('then a worker may still register, and record a popped job through another connection', () =>
  full(async (cluster) => {
    await exhaust(cluster, 80, (job) => ['LPUSH', '{q}more', job])
    const [popping, recording] = times(2, () => cluster.sites[0].redis()) as [SiteConnection, SiteConnection]
    await cluster.sleep(1100)
    assert.ok(await isAccepted(popping, ['SET', 'worker', 'up']))
    const job = (await popping.call('RPOP', '{q}large')) as string
    assert.ok(await isAccepted(recording, ['HSET', 'unacked', 1, job]))
  }))

test('the writes that are pipelined behind a move get none of its room', () =>
  full(async (cluster) => {
    await exhaust(cluster, 40, (job) => ['LPUSH', '{q}more', job])
    const commands = times(3, () => [...(WORKERS[0] as RedisCommand[]), ['LPUSH', '{q}more', STATE]]).flat()
    const replies = await cluster.sites[0].redis().pipeline(commands)
    assert.equal(
      replies.map((reply) => reply instanceof Failure),
      [false, true, false, true, false, true],
    )
  }))

test('workers that free nothing stay within the reserve, at all replicas at once', () =>
  full(async (cluster) => {
    await exhaust(cluster, 0, () => [])
    const keep = "redis.call('lmove', KEYS[1], KEYS[2], 'left', 'left') redis.call('append', KEYS[3], ARGV[1])"
    const hoard = script(`${keep} redis.call('lmove', KEYS[2], KEYS[1], 'left', 'left')`, STATE)
    const workers = cluster.sites.flatMap((site) => times(40, () => site.redis()))
    await cluster.sleep(1100)
    await Promise.all(
      workers.map(async (worker) => {
        while (await isAccepted(worker, hoard));
      }),
    )
    const { liveBytes } = cluster.sites[0].machine
    assert.ok(liveBytes > LIMIT + 0.75 * RESERVE, `${liveBytes} bytes`)
    assertAtMost(liveBytes, LIMIT + RESERVE, 'live bytes')
  }))

test.run()
