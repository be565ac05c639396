import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openAccounts } from '../../../support/accounts.ts'
import { withholdQuanta } from '../../../support/quanta.ts'
import { CLOSED } from '../../../support/sites/site-connection.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { SimulatedCrowd } from '../../../system/flood/simulated/crowd.ts'
import { withBusySites } from '../../../system/flood/simulated/flood.ts'
import { Failure, type RedisCommand } from '../../../verify/simulator/applications/redis-client.ts'

const test = suite('long pipelines are slowed down, and not refused')

const KB = 'x'.repeat(1000)
const ROOMY = { clientBudgetBytes: 1 << 30 }

const times = <T>(length: number, make: (at: number) => T) => Array.from({ length }, (_, at) => make(at))
const sets = (name: string | number, count: number, value = KB): RedisCommand[] =>
  times(count, (at) => ['set', `${name}/${at}`, value])
const transaction = (commands: RedisCommand[]): RedisCommand[] => [['multi'], ...commands, ['exec']]

/** Runs each pipeline on its own connection, beside a small client. Returns the distinct errors of all. */
async function errorsOf({ sites: [site], sleep }: Sites, pipelines: RedisCommand[][], at = [site]): Promise<string[]> {
  const loading = Promise.all(pipelines.map((one, id) => (at[id % at.length] as Site).redis().pipeline(one)))
  const [small, replies] = [site.redis(), [] as unknown[]]
  do replies.push(await small.call('set', 'small', 'x'))
  while ((await Promise.race([loading, sleep(20)])) === undefined)
  const errors = replies.concat(...(await loading)).filter((reply) => reply instanceof Failure)
  return [...new Set(errors.map((error) => JSON.stringify(error)))]
}

for (const roundTripMs of [1, 80]) {
  test(`32 pipelines of 500 values of 1 kB are all stored, over slow links of ${roundTripMs} ms`, () => {
    const pipelines = times(32, (id) => sets(id, 500))
    const options = { ...ROOMY, links: { bytesPerMs: () => 5000 } }
    return withBusySites(roundTripMs, async (cluster) => assert.equal(await errorsOf(cluster, pipelines), []), options)
  })
}

for (const [what, pipelines] of [
  ['100 pipelines of 20 values of 30 kB', () => times(100, (id) => sets(id, 20, KB.repeat(30)))],
  ['60 transactions of 900 kB', () => times(60, (id) => transaction(sets(id, 30, KB.repeat(30))))],
] as const) {
  test(`${what} are all stored`, () =>
    withBusySites(1, async (cluster) => assert.equal(await errorsOf(cluster, pipelines()), []), ROOMY))
}

test('pipelines that contend for one key at two sites are each applied once', () =>
  withBusySites(
    80,
    async (cluster) => {
      const pipelines = times(48, () => times<RedisCommand>(500, () => ['rpush', 'jobs', KB]))
      assert.equal(await errorsOf(cluster, pipelines, cluster.sites.slice(0, 2)), [])
      assert.is(await cluster.sites[0].redis().call('llen', 'jobs'), 48 * 500)
    },
    ROOMY,
  ))

const closeWindow = ({ runner }: Site) => withholdQuanta(runner.shared.memoryBudget)

test('without room, a pipeline runs one command each second, and a light client does not wait', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const open = closeWindow(site)
    const [loader, other] = [site.redis(), site.redis()]
    const loading = loader.pipeline(times(1000, () => ['incr', 'n']))
    const counts: number[] = []
    for (const ms of [500, 1000, 1000])
      counts.push(await sleep(ms).then(async () => Number(await other.call('get', 'n'))))
    assert.equal(counts, [0, 1, 2])
    for (const commands of [sets('k', 10), times<RedisCommand>(10, () => ['get', 'short'])]) {
      assert.ok((await site.cost(() => other.pipeline(commands))).roundTrips < 2)
    }
    open()
    assert.is((await loading).at(-1), 1000)
  }))

for (const [what, commands] of [
  ['pipeline', sets('k', 200)],
  ['transaction', transaction(sets('k', 200))],
] as const) {
  for (const how of ['end', 'reset'] as const) {
    test(`a waiting ${what} does not overwrite what its client writes elsewhere after it gave up: ${how}`, () =>
      withSites(async ({ sites: [site, other], sleep }) => {
        const open = closeWindow(site)
        const loader = site.redis()
        void loader.pipeline(commands)
        await sleep(700)
        loader[how]()
        await other.redis().pipeline(sets('k', 200, 'new'))
        open()
        await sleep(3000)
        assert.equal(await other.redis().call('mget', 'k/0', 'k/199'), ['new', 'new'])
        assert.equal(openAccounts(site.runner), [])
      }))
  }
}

test('a client that half-closes behind its pipeline gets all replies', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const open = closeWindow(site)
    const loader = site.redis()
    const loading = loader.pipeline(sets('k', 200))
    loader.end()
    await sleep(1500).then(open)
    assert.equal(await loading, Array(200).fill('OK'))
  }))

test('an outage discards the input that waits', () =>
  withSites(async ({ sites: [site, other], sleep }) => {
    const open = closeWindow(site)
    const loading = site.redis().pipeline(sets('k', 200))
    await sleep(100)
    site.process.pause()
    await sleep(4000)
    site.process.resume()
    await sleep(3000).then(open)
    assert.is((await loading).at(-1), CLOSED)
    assert.is(await other.redis().call('exists', 'k/0', 'k/199'), 0)
  }))

/** Makes the replica refuse groups of writes with `busy`, whenever the function returns true. */
function refuse({ runner }: Site, isRefused: () => boolean): void {
  runner.member.proposals.proposer.large.refuses = isRefused
}

test('refused groups are retried in order, although groups overlap across regions', () =>
  withSites(async ({ sites: [site] }) => {
    let groups = 0
    refuse(site, () => ++groups % 3 === 0)
    assert.equal(
      await site.redis().pipeline(times(9000, () => ['incr', 'n'])),
      times(9000, (at) => at + 1),
    )
    assert.ok(groups > 6)
  }))

test('a short request is refused at once, and a pipeline after 5 s without progress', () =>
  withSites(async ({ sites: [site] }) => {
    refuse(site, () => true)
    for (const [count, seconds] of [
      [1, 0],
      [500, 5],
    ] as const) {
      const { result, roundTrips } = await site.cost(() => site.redis().pipeline(sets('k', count)))
      assert.ok(result.every((reply) => JSON.stringify(reply).includes('TRYAGAIN')))
      assert.is(Math.round((roundTrips * site.floorMs) / 1000), seconds)
    }
  }))

test('a pipeline whose start arrives alone is retried, also 5 s after an earlier one was refused', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const loader = site.redis()
    refuse(site, () => true)
    await loader.pipeline(sets('k', 100))
    await sleep(5000)
    const parts = [loader.pipeline(sets('a', 14)), sleep(2).then(() => loader.pipeline(sets('b', 300)))]
    await sleep(150)
    refuse(site, () => false)
    assert.equal((await Promise.all(parts)).flat(), Array(314).fill('OK'))
  }))

test('a refused pipeline is not retried for a client that has closed its connection early', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const loader = site.redis()
    refuse(site, () => true)
    void loader.pipeline(sets('k', 100))
    await sleep(300)
    loader.end()
    await sleep(200)
    refuse(site, () => false)
    await sleep(2000)
    assert.is(await site.redis().call('exists', 'k/0', 'k/99'), 0)
  }))

/** Makes the replica refuse only writes, as a full journal does. */
function fillJournal({ runner }: Site): (isFull: boolean) => void {
  let isFull = true
  Object.defineProperty(runner.member.limits, 'isJournalFull', { get: () => isFull, set: () => {} })
  return (value) => {
    isFull = value
  }
}

const isRefusal = (reply: unknown) => JSON.stringify(reply).includes('TRYAGAIN')

for (const roundTripMs of [1, 80]) {
  test(`refused writes delay the reads of their connection for 5 s only, and fail none: ${roundTripMs} ms`, () =>
    withBusySites(roundTripMs, async ({ sites: [site], sleep }) => {
      const shared = site.redis()
      const setFull = fillJournal(site)
      const [writes, reads] = [[] as Promise<unknown>[], [] as Promise<readonly [unknown, number]>[]]
      for (let tick = 0; tick < 120; tick++) {
        if (tick % 10 === 0) writes.push(shared.call('set', 'k', KB.repeat(4)))
        const sentMs = site.process.now()
        reads.push(shared.call('get', 'k0').then((reply) => [reply, site.process.now() - sentMs]))
        await sleep(100)
      }
      const replies = await Promise.all(reads)
      assert.equal([...new Set(replies.map(([reply]) => reply))], ['x'])
      assert.equal(
        replies.slice(60).filter(([, ms]) => ms > 500),
        [],
      )
      assert.ok((await Promise.all(writes)).every(isRefusal))
      setFull(false)
      assert.is(await shared.call('set', 'k', KB.repeat(4)), 'OK')
      // After that success, the connection's writes are retried again.
      setFull(true)
      void sleep(1000).then(() => setFull(false))
      assert.is(await shared.call('set', 'k', KB.repeat(4)), 'OK')
    }))
}

test('a short write that is refused takes no read of its group with it', () =>
  withSites(async ({ sites: [site] }) => {
    fillJournal(site)
    const replies = await site.redis().pipeline([['exists', 'k'], ...sets('k', 1, 'x'), ['exists', 'k']])
    assert.equal([replies[0], isRefusal(replies[1]), replies[2]], [0, true, 0])
  }))

for (const how of ['refused', 'waiting'] as const) {
  test(`a ${how} pipeline of 1.5 MB does not overwrite what its client writes elsewhere after it has closed`, () =>
    withSites(async ({ sites: [site, other], sleep }) => {
      const release = how === 'refused' ? fillJournal(site) : closeWindow(site)
      const loader = site.redis()
      void loader.pipeline(sets('k', 1500))
      await sleep(3000)
      loader.end()
      await other.redis().pipeline(sets('k', 100, 'new'))
      release(false)
      await sleep(3000)
      const values = await other.redis().pipeline(times(100, (at) => ['get', `k/${at}`]))
      assert.equal([...new Set(values)], ['new'])
    }))
}

test('after one expensive read, a lock renewal waits for about a second at most beside a crowd of producers', () =>
  withBusySites(1, async ({ sites: [site], sleep }) => {
    const plan = { replica: 0, port: 'redis', request: 'push', size: 10, sessions: false, client: 'reads' } as const
    const crowd = new SimulatedCrowd(site, { ...plan, connections: 100, depth: 250 })
    await sleep(500)
    const worker = site.redis()
    await worker.call('lrange', 'list', 0, -1)
    for (let renewal = 0; renewal < 3; renewal++) {
      const sentMs = site.process.now()
      assert.is(await worker.call('set', 'lock', 'x'), 'OK')
      assert.ok(site.process.now() - sentMs < 2000, `${site.process.now() - sentMs} ms`)
    }
    crowd.close()
  }))

test('across regions, small writes after a large one are not split into many instances', () =>
  withSites(async ({ sites: [site] }) => {
    const client = site.redis()
    await client.call('set', 'large', 'x'.repeat(1 << 20))
    const { instances } = await site.cost(() => client.pipeline(sets('k', 1000, 'x')))
    assert.ok(instances <= 2, `${instances} instances`)
  }))

test.run()
