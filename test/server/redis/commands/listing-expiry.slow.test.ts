import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import type { RedisCommand, Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('what scans and listings show of keys that expire')

const nowAt = (site: Site) => site.runner.member.time.now() as number

function apart(roundTripMs: number, body: (sites: Sites) => Promise<void>, requestTimeoutMs = 5000): Promise<void> {
  const run = async (cluster: Sites) => {
    await cluster.sleep(1000)
    await body(cluster)
    await cluster.sleep(500)
    assert.is(new Set(cluster.sites.map(({ machine }) => machine.stateHash())).size, 1)
  }
  const matrix = times(3, (from) => times(3, (to) => (from === to ? 0 : roundTripMs)))
  return withSites(run, { roundTripMs: matrix, requestTimeoutMs })
}

/** Stops the rounds of expiries, as if they were busy with very many other keys. */
function stopRounds({ sites }: Sites): void {
  for (const { machine } of sites) machine.expiries.due = () => []
}

/** Sets keys that start with `due`, and waits until the last site has their expiry time. */
async function leaveDue({ sites, sleep }: Sites, count: number, padding = ''): Promise<void> {
  const atMs = nowAt(sites[0]) + 1000
  const pairs = times(count, (i) => [`due${i}${padding}`, 1]).flat()
  assert.is(await sites[0].redis().call('MSETEX', count, ...pairs, 'PXAT', atMs), 1)
  await sleep(atMs + 1 - nowAt(sites[2]))
}

/** @param pick returns the connection of each step */
async function scanned(pick: (step: number) => SiteConnection): Promise<string[]> {
  const all: string[] = []
  for (let [cursor, step] = ['0', 0]; step === 0 || cursor !== '0'; step++) {
    const [next, keys] = (await pick(step).call('SCAN', cursor)) as [string, string[]]
    all.push(...keys)
    cursor = next
  }
  return all
}

async function paged(site: Site, reverse: boolean): Promise<readonly string[]> {
  await using library = await site.library()
  const { keys, next } = await library.keys({ limit: 1, reverse })
  assert.is(next, null)
  return keys
}

const queued = async (site: Site, ...command: RedisCommand) =>
  ((await site.redis().pipeline([['MULTI'], command, ['EXEC']]))[2] as Reply[])[0]

/** Each returns the keys that it finds. */
const WAYS: Readonly<Record<string, (sites: Sites['sites']) => Promise<unknown>>> = {
  KEYS: ([, , site]) => site.redis().call('KEYS', '*'),
  SCAN: ([, , site]) => scanned(() => site.redis()),
  'a SCAN that moves between replicas': (sites) => scanned((step) => (sites[(2 + step) % 3] as Site).redis()),
  RANDOMKEY: async ([, , site]) => [await site.redis().call('RANDOMKEY')],
  'a page': ([, , site]) => paged(site, false),
  'a descending page': ([, , site]) => paged(site, true),
  'KEYS in MULTI': ([, , site]) => queued(site, 'KEYS', '*'),
  'SCAN in MULTI': async ([, , site]) => ((await queued(site, 'SCAN', 0, 'COUNT', 1000)) as Reply[])[1],
  'KEYS in a script': ([, , site]) => site.redis().call('EVAL', "return redis.call('keys', '*')", 0),
  'KEYS in a read-only script': ([, , site]) => site.redis().call('EVAL_RO', "return redis.call('keys', '*')", 0),
}

for (const roundTripMs of [1, 70]) {
  test(`none shows a key after its time, and no key can come back: ${roundTripMs} ms apart`, () =>
    apart(roundTripMs, async (cluster) => {
      stopRounds(cluster)
      await cluster.sites[0].redis().call('SET', 'lasting', 1, 'EX', 1000)
      for (const [way, list] of Object.entries(WAYS)) {
        await leaveDue(cluster, 50)
        assert.equal(await list(cluster.sites), ['lasting'], way)
        if (way !== 'RANDOMKEY') assert.is(cluster.sites[2].machine.size, 1, way)
      }
    }))
}

for (const [what, count, padding] of [
  ['more due keys than one request expires', 5000, ''],
  ['long due keys', 300, 'x'.repeat(8000)],
] as const) {
  test(`a scan and a page get past ${what}`, () =>
    apart(1, async (cluster) => {
      stopRounds(cluster)
      await cluster.sites[0].redis().call('SET', 'lasting', 1)
      for (const way of ['SCAN', 'a page']) {
        await leaveDue(cluster, count, padding)
        assert.equal(await WAYS[way]?.(cluster.sites), ['lasting'], way)
      }
    }))
}

for (const way of ['a page', 'a descending page']) {
  test(`${way} outlasts the request timeout while its due keys are being removed`, async () => {
    const body = async (cluster: Sites) => {
      stopRounds(cluster)
      await cluster.sites[0].redis().call('SET', 'a', 1)
      await leaveDue(cluster, 14_000)
      const { result, roundTrips } = await cluster.sites[2].cost(async () => WAYS[way]?.(cluster.sites))
      assert.equal(result, ['a'])
      assert.ok(70 * roundTrips > 400, `${roundTrips} round trips`)
    }
    await apart(70, body, 400)
  })
}

test('a listing agrees with a renewal that is in flight at the expiry time', () =>
  apart(70, async ({ sites, sleep }) => {
    const outcomes = new Set<Reply>()
    for (const beforeMs of [-1, 1, 10, 30, 60, 100]) {
      const [key, atMs] = [`key${beforeMs}`, nowAt(sites[0]) + 1000]
      await sites[0].redis().call('SET', key, 1, 'PXAT', atMs)
      const [isRenewed, keys] = await Promise.all([
        sleep(atMs - beforeMs - nowAt(sites[0])).then(() => sites[0].redis().call('PERSIST', key)),
        sleep(atMs + 1 - nowAt(sites[2])).then(() => sites[2].redis().call('KEYS', key)),
      ])
      assert.equal(keys, isRenewed === 1 ? [key] : [], `${beforeMs} ms before`)
      outcomes.add(isRenewed)
    }
    assert.is(outcomes.size, 2)
  }))

test('concurrent listings expire each key once', () =>
  apart(30, async (cluster) => {
    stopRounds(cluster)
    await leaveDue(cluster, 500)
    const site = cluster.sites[2]
    const { result, instances } = await site.cost(() => Promise.all(times(20, () => scanned(() => site.redis()))))
    assert.equal([result.flat(), instances], [[], 1])
  }))

test('the later steps of a scan do not wait for keys that keep expiring, although other scans start', () =>
  apart(70, async ({ sites, sleep }) => {
    const [site, atMs] = [sites[2], nowAt(sites[0]) + 1000]
    await sites[0].redis().pipeline(times(3000, (i) => ['SET', `k${i}`, 1, 'PXAT', atMs + i]))
    await sleep(atMs + 200 - nowAt(site))
    const others = times(20, (i) => sleep(50 * i).then(() => site.redis().call('SCAN', 0)))
    const [redis, expired] = [site.redis(), nowAt(site) - atMs]
    const { result, roundTrips } = await site.cost(() => scanned(() => redis))
    assert.ok(result.length > 2000 && result.every((key) => Number(key.slice(1)) >= expired))
    // The scan has more than 200 steps, and another begins in each round trip.
    assert.ok(roundTrips < 10, `${roundTrips} round trips`)
    await Promise.all(others)
    await sites[0].redis().call('FLUSHALL')
  }))

test('a scan expires keys while the disk is nearly full, as GET does', () =>
  apart(1, async (cluster) => {
    stopRounds(cluster)
    await leaveDue(cluster, 5)
    const site = cluster.sites[2]
    Object.defineProperty(site.runner.member.limits, 'onlyReads', { get: () => true, set() {} })
    assert.match(JSON.stringify(await site.redis().call('SET', 'k', 1)), 'MISCONF')
    assert.equal(await site.redis().call('KEYS', '*'), [])
  }))

test('a scan whose due keys cannot be expired fails, and the next one succeeds', () =>
  apart(1, async (cluster) => {
    stopRounds(cluster)
    await leaveDue(cluster, 5)
    const site = cluster.sites[2]
    const { proposals } = site.runner.member
    const { submit } = proposals
    proposals.submit = () => {
      throw new EpaxosError(ErrorCode.busy, 'overloaded')
    }
    assert.match(JSON.stringify(await site.redis().call('SCAN', 0)), 'timed out')
    proposals.submit = submit
    assert.equal(await site.redis().call('SCAN', 0), ['0', []])
  }))

test('a stale listing proposes nothing', () =>
  apart(1, async (cluster) => {
    stopRounds(cluster)
    await leaveDue(cluster, 1)
    await using library = await cluster.sites[2].library()
    assert.equal((await library.keys({ consistency: 'stale' })).keys, ['due0'])
  }))

test.run()
