import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Site, Sites } from '../../../support/sites/sites.ts'
import { some } from '../../../support/volumes.ts'
import type { CrowdPlan } from '../crowd.ts'
import { SimulatedCrowd } from './crowd.ts'
import { withBusySites } from './flood.ts'
import { connect } from './ports.ts'

const test = suite('ordinary applications beside loaders, in virtual time')

const LOADERS = { replica: 0, port: 'redis', request: 'set', size: 10, sessions: false, client: 'reads' } as const

/** After this long without a response, the library reconnects. */
const SILENCE_MS = 800

/** A fifth of the calls are writes. */
type Call = (at: number) => Promise<unknown>

function shared(site: Site, size = 10): Call {
  const [redis, value] = [site.redis(), 'x'.repeat(size)]
  return (at) => (at % 5 === 0 ? redis.call('set', `open/${at}`, value) : redis.call('get', `read/${size}`))
}

/** Sends what has gathered when the last batch has its replies. */
function batched(site: Site): Call {
  const redis = site.redis()
  let [gathered, last]: [string[][], Promise<unknown>] = [[], Promise.resolve()]
  const flush = (commands = gathered) => {
    gathered = []
    return redis.pipeline(commands)
  }
  return (at) => {
    if (gathered.push(at % 5 === 0 ? ['set', `open/${at}`, 'x'] : ['get', 'k0']) === 1) last = last.then(() => flush())
    return last
  }
}

/**
 * Makes calls at a fixed rate beside 30 loaders, which takes several equal shares. Returns the longest latency in each
 * half of the time. These replicas are ten times as slow as real ones.
 */
async function openLoop({ sites: [site], sleep }: Sites, call: Call, perSecond: number, ms = 6000): Promise<number[]> {
  await call(1)
  const loaders = new SimulatedCrowd(site, { ...LOADERS, connections: 30, depth: 60 })
  const [calls, maxMs] = [[] as Promise<unknown>[], [0, 0]]
  const total = (perSecond * ms) / 1000
  for (let at = 0; at < total; at++) {
    const [sinceMs, half] = [site.process.now(), Math.floor((2 * at) / total)]
    const ended = () => maxMs.splice(half, 1, Math.max(maxMs[half] as number, Math.round(site.process.now() - sinceMs)))
    calls.push(call(at).then(ended))
    await sleep(1000 / perSecond)
  }
  await Promise.all(calls)
  loaders.close()
  assert.is(loaders.errors, 0)
  return maxMs
}

function assertKeepsUp([first = 0, second = 0]: readonly number[], boundMs: number): void {
  assert.ok(second <= boundMs && second <= 1.5 * first, `latencies of up to ${first} ms, and then ${second} ms`)
}

for (const [disk, syncMs] of [
  ['a normal disk', 0],
  ['a slow disk', 30],
] as const) {
  for (const [what, open, perSecond] of some(
    'open loops',
    [
      ['a shared connection', shared, 800],
      ['a shared connection that sends batches', batched, 500],
      ['a shared connection with values of 30 kB', (site: Site) => shared(site, 30_000), 60],
    ] as const,
    1,
  )) {
    test(`${what} keeps up, on ${disk}`, () =>
      withBusySites(1, async (cluster) => {
        cluster.addedSyncMs.fill(syncMs)
        assertKeepsUp(await openLoop(cluster, open(cluster.sites[0]), perSecond), SILENCE_MS)
      }))
  }

  test(`a client of the library keeps up, and keeps its lock, on ${disk}`, () =>
    withBusySites(1, async (cluster) => {
      cluster.addedSyncMs.fill(syncMs)
      const client = await cluster.sites[0].library()
      const lock = await client.lock('lock', { ttlMs: 3000 })
      const call: Call = (at) => (at % 5 === 0 ? client.put(`open/${at}`, 'x') : client.get('k0'))
      assertKeepsUp(await openLoop(cluster, call, 400), SILENCE_MS)
      assert.ok(lock.held)
      await client.close()
    }))
}

test('a shared connection keeps up beside loaders whose input is all over a second old', () =>
  withBusySites(1, async (cluster) => {
    const crowd = new SimulatedCrowd(cluster.sites[0], { ...LOADERS, connections: 10, depth: 2000 })
    assertKeepsUp(await openLoop(cluster, shared(cluster.sites[0]), 600, 12_000), 2000)
    crowd.close()
  }))

const ONE = { ...LOADERS, connections: 1, depth: 2000 } as const

const NEIGHBOURS = Object.entries<(site: Site) => CrowdPlan | string>({
  'a blocked client': () => `blpop nothing 0.5\r\n${'set k0 x\r\n'.repeat(200)}`.repeat(100),
  'a client that does not read': () => ({ ...ONE, request: 'get', size: 200_000, client: 'never reads' }),
  'a deep pipeline of expensive reads': () => ({ ...ONE, request: 'smembers' }),
  'an endless stream of writes': () => 'set k0 x\r\n'.repeat(500_000),
  'an endless stream of PING': () => 'ping\r\n'.repeat(100_000),
})

for (const [what, start] of some('neighbours of an open loop', NEIGHBOURS, 1)) {
  // Input of a second is as old as any. A call in a batch also waits for the batch before it.
  for (const [whom, open, boundMs] of [
    ['single commands', shared, 2000],
    ['batches', batched, 4000],
  ] as const)
    test(`${what} leaves quanta by age to an open loop of ${whom}`, () =>
      withBusySites(1, async (cluster) => {
        const [site] = cluster.sites
        const neighbour = start(site)
        const socket = connect(site, 'redis', () => {})
        if (typeof neighbour === 'string') socket.send(Buffer.from(neighbour))
        const crowd = typeof neighbour === 'string' ? null : new SimulatedCrowd(site, neighbour)
        assertKeepsUp(await openLoop(cluster, open(site), 400, 12_000), boundMs)
        socket.reset()
        crowd?.close()
      }))
}

/** Runs `body` beside loaders that saturate replicas of real speed. It gets a function that measures a period. */
function withLoad(
  roundTripMs: number,
  body: (cluster: Sites, measure: (ms: number) => Promise<{ perMs: number; smallMs: number }>) => Promise<void>,
): Promise<void> {
  const run = async (cluster: Sites) => {
    const [site] = cluster.sites
    const loaders = new SimulatedCrowd(site, { ...LOADERS, connections: 32, depth: 500 })
    await body(cluster, async (ms) => {
      const [small, before, startMs] = [site.redis(), loaders.successes, site.process.now()]
      let writes = 0
      for (; site.process.now() < startMs + ms; writes++) assert.is(await small.call('set', 'small', 'x'), 'OK')
      const tookMs = site.process.now() - startMs
      return { perMs: (loaders.successes - before) / tookMs, smallMs: tookMs / writes }
    })
    loaders.close()
  }
  return withBusySites(roundTripMs, run, { speed: 10 })
}

for (const [what, slow] of [
  ['all disks', [20, 20, 20]],
  ['the disks of the peers', [0, 20, 20]],
] as const) {
  test(`the window grows when ${what} become slow, and shrinks when they recover`, () =>
    withLoad(1, async ({ addedSyncMs }, measure) => {
      const settled = () => measure(1000).then(() => measure(500))
      const before = await measure(500)
      addedSyncMs.splice(0, 3, ...slow)
      const meanwhile = await settled()
      assert.ok(meanwhile.perMs > 0.7 * before.perMs, `${meanwhile.perMs} writes per ms, instead of ${before.perMs}`)
      addedSyncMs.fill(0)
      const after = await settled()
      assert.ok(after.smallMs < 1.3 * before.smallMs, `a write takes ${after.smallMs} ms, instead of ${before.smallMs}`)
    }))
}

test('one sync of 1.5 s leaves the window as it was', () =>
  withLoad(1, async ({ addedSyncMs, sleep }, measure) => {
    const before = await measure(500)
    addedSyncMs.fill(1500)
    await sleep(50)
    addedSyncMs.fill(0)
    await sleep(2800)
    const after = await measure(500)
    assert.ok(after.smallMs < 1.3 * before.smallMs, `a write takes ${after.smallMs} ms, instead of ${before.smallMs}`)
  }))

test('slow disks do not grow the window for reads', () => {
  const run = async ({ sites: [site], addedSyncMs, sleep }: Sites) => {
    const small = site.redis()
    const readMs = async () => {
      const loaders = new SimulatedCrowd(site, { ...LOADERS, request: 'get', connections: 32, depth: 1000 })
      await sleep(200)
      const startMs = site.process.now()
      for (let reads = 0; reads < 10; reads++) await small.call('get', 'k0')
      loaders.close()
      return (site.process.now() - startMs) / 10
    }
    const beforeMs = await readMs()
    addedSyncMs.fill(10)
    for (let writes = 0; writes < 100; writes++) await small.call('set', 'small', 'x')
    const afterMs = await readMs()
    assert.ok(afterMs < 1.3 * beforeMs, `a read takes ${afterMs} ms, instead of ${beforeMs}`)
  }
  return withBusySites(1, run, { speed: 10 })
})

test('across regions, the window counts the round trip once', () =>
  withLoad(80, async ({ sites: [site] }, measure) => {
    await measure(1500)
    const { roundTripMs, syncMs } = site.runner.shared.memoryBudget.scheduler.room()
    assert.ok(roundTripMs >= 80 && syncMs < 2, `a round trip of ${roundTripMs} ms, and syncs of ${syncMs} ms`)
  }))

test.run()
