import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { LAGGING } from '../../../../src/consensus/node/base/not-ready.ts'
import type { ClientSocket } from '../../../../src/server/redis/connection/parts.ts'
import { RedisPort } from '../../../../src/server/redis/server.ts'
import { transactionCommand } from '../../../../src/store/encoding/commands.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { runtimeOf } from '../../../verify/simulator/applications/runtime.ts'
import type { CrowdPlan } from '../crowd.ts'
import { SimulatedCrowd } from './crowd.ts'
import type { EventLoop } from './event-loop.ts'
import { drawWave, runWave, withBusySites } from './flood.ts'
import { connect } from './ports.ts'
import { Socket } from './socket.ts'

const test = suite('overload, in virtual time')

const MIB = 1 << 20
const VALUE = 'x'.repeat(100_000)
const LARGE = { replica: 0, size: 1_000_000, depth: 1, sessions: false, client: 'reads' } as const
const WRITES = [
  { ...LARGE, port: 'redis', request: 'set' },
  { ...LARGE, port: 'websocket', request: 'put' },
] as const

const usedBytes = ({ runner }: Site) => runner.shared.memoryBudget.metrics.budgetUsedBytes

/** Runs `body` beside a subscriber of 1,000 channels that gets messages all the time, and must stay connected. */
async function besideSubscriber({ sites: [site], sleep }: Sites, body: () => Promise<void>): Promise<void> {
  const subscriber = connect(site, 'redis', () => {})
  subscriber.send(Buffer.from(`subscribe ${Array.from({ length: 1000 }, (_, at) => at).join(' ')}\r\n`))
  const publisher = site.redis()
  const stop = site.process.every(50, () => void publisher.call('publish', 0, 'x'.repeat(10_000)))
  await sleep(500)
  await body()
  stop()
  assert.ok(subscriber.writable)
}

async function assertServes({ sites: [site], sleep }: Sites, withinMs: number): Promise<void> {
  const client = site.redis()
  const served = client.call('set', 'k', VALUE).then(() => client.call('get', 'k'))
  assert.ok((await Promise.race([served, sleep(withinMs)])) === VALUE, 'a SET and a GET of 100 kB get their replies')
}

function portWithSecret({ servers, process }: Site): RedisPort {
  const options = { host: '127.0.0.1', port: 0, secret: Buffer.from('open-sesame') }
  const port = new RedisPort(servers.replica, options, runtimeOf(process, new Random(1)))
  port.start()
  return port
}

test('an unauthenticated connection that writes and never reads holds little, and is disconnected', () =>
  withBusySites(1, (cluster) =>
    besideSubscriber(cluster, async () => {
      const [site] = cluster.sites
      const [port, beforeBytes] = [portWithSecret(site), usedBytes(site)]
      const socket = new Socket(site.process as EventLoop, (one) => port.accept(one as unknown as ClientSocket))
      socket.send(Buffer.alloc(30 * MIB, 'ping\r\n'))
      for (let ms = 0; ms < 1000; ms++) {
        await cluster.sleep(1)
        assert.ok(usedBytes(site) - beforeBytes < MIB / 2, `${usedBytes(site)} bytes`)
      }
      assert.ok(socket.destroyed)
      await assertServes(cluster, 100)
    }),
  ))

test('large commands that are pipelined behind AUTH run', () =>
  withSites(async ({ sites: [site] }) => {
    const client = new SiteConnection(portWithSecret(site), site.process)
    const replies = await client.pipeline([['auth', 'open-sesame'], ...Array(20).fill(['set', 'k', VALUE])])
    assert.equal(replies, Array(21).fill('OK'))
  }))

for (const [what, first] of [
  ['a BLPOP', 'blpop nothing 0\r\n'],
  ['short waits', 'blpop nothing 0.5\r\nget k\r\n'.repeat(100)],
  ['unread replies', 'get read/1000000\r\n'.repeat(6)],
] as const) {
  test(`the input that has piled up behind ${what} is released, although another client is busy`, () =>
    withBusySites(1, (cluster) =>
      besideSubscriber(cluster, async () => {
        const [site] = cluster.sites
        const socket = connect(site, 'redis', null)
        socket.send(Buffer.concat([Buffer.from(first), Buffer.alloc(30 * MIB, 'ping\r\n')]))
        await cluster.sleep(1500)
        assert.ok(usedBytes(site) > 20 * MIB)
        if (what === 'a BLPOP') socket.reset()
        await assertServes(cluster, 5000)
        assert.ok(usedBytes(site) < MIB)
      }),
    ))
}

async function crowdAfter({ sites: [site], sleep }: Sites, ms: number, plan: CrowdPlan): Promise<SimulatedCrowd> {
  const crowd = new SimulatedCrowd(site, plan)
  await sleep(ms)
  crowd.close()
  return crowd
}

test('across regions, pipelines of large reads whose results exceed the budget together are all served', () =>
  withBusySites(80, async (cluster) => {
    const crowd = await crowdAfter(cluster, 8000, { ...LARGE, port: 'redis', request: 'get', connections: 8, depth: 3 })
    assert.equal([crowd.disconnections, crowd.errors, crowd.successes >= 24], [0, 0, true])
  }))

for (const plan of WRITES) {
  test(`a crowd of large writes waits at the ${plan.port} port, and none is refused after it was read`, () =>
    withBusySites(
      1,
      async (cluster) => {
        const crowd = await crowdAfter(cluster, 4000, { ...plan, connections: 100 })
        assert.equal([crowd.disconnections, crowd.errors, crowd.successes > 30], [0, 0, true])
      },
      { clientBudgetBytes: 192 * MIB },
    ))

  test(`stalled uploads at the ${plan.port} port do not keep other writes out`, () =>
    withBusySites(1, async (cluster) => {
      const crowd = new SimulatedCrowd(cluster.sites[0], { ...plan, connections: 12, client: 'stalls' })
      await cluster.sleep(1000)
      await assertServes(cluster, 15_000)
      crowd.close()
    }))
}

for (const [what, request] of [
  ['reads in the log', 'lrange'],
  ['small writes with large results', 'transaction'],
] as const) {
  test(`a replica is idle within a request timeout after a crowd with pipelines of ${what} has left`, () =>
    withBusySites(1, async (cluster) => {
      const plan = { ...LARGE, port: 'websocket', request, connections: 10, depth: 100 } as const
      const { problems, recoveryMs } = await runWave(cluster, [plan])
      assert.equal(problems, [])
      assert.ok(recoveryMs <= 2000, `${recoveryMs} ms`)
    }))
}

test('a request that has waited too long for its quantum is refused, and the library beside it is served', () =>
  withBusySites(1, async ({ sites: [site], sleep }) => {
    const client = await site.library()
    const key = 'k'.repeat(600)
    await client.increment(key)
    const budget = site.runner.shared.memoryBudget
    for (let i = 0; i < 150; i++) {
      const { flow } = budget.open()
      if (flow.ask(MIB, () => site.process.works(20)) > 0) site.process.works(20)
    }
    const plan = { ...LARGE, port: 'websocket', request: 'put', size: 30_000, connections: 1 } as const
    const crowd = new SimulatedCrowd(site, plan)
    const counts = await Promise.all(Array.from({ length: 50 }, () => client.increment(key)))
    assert.is(Math.max(...counts), 51)
    // The quanta before that of the refused client take 3 s.
    await sleep(3500)
    assert.equal([crowd.errors, crowd.successes > 0], [1, true])
    crowd.close()
    await client.close()
  }))

test('across regions, a burst of transactions is not charged for a large read in the branch that they skip', () =>
  withBusySites(80, async ({ sites: [site] }) => {
    const command = transactionCommand({
      if: [{ key: 'k0', equals: 'x' }],
      then: [{ put: 'k1', value: 'x' }],
      else: [{ get: 'read/1000000' }],
    })
    const submit = () => new Promise((resolve) => site.runner.requests.submit(encodeGroup([command]), resolve))
    const { instances } = await site.cost(() => Promise.all(Array.from({ length: 200 }, submit)))
    assert.is(instances, 1)
  }))

test('the streams of many connections leave the sessions of clients alone', () =>
  withBusySites(
    80,
    async ({ sites, sleep }) => {
      const plan = { ...LARGE, port: 'redis', request: 'set', size: 10, connections: 100 } as const
      const crowds = sites.map((site) => new SimulatedCrowd(site, plan))
      await sleep(2000)
      for (const crowd of crowds) crowd.close()
      assert.is(sites[0].runner.member.executor.sessions.kept.tombstones, 0)
      assert.ok(crowds.every(({ successes, errors }) => successes >= 100 && errors === 0))
    },
    { runner: { ownShares: { peerBytes: 0, sessionBytes: MIB, journalMib: 0 } } },
  ))

test('a large value that reaches a busy member slowly does not slow down its reads of other keys', async () => {
  let isSlow = false
  const bytesPerMs = (_: number, to: number) => (isSlow && to === 2 ? 200 : 1e6)
  const run = async ({ sites, sleep }: Sites) => {
    const crowd = new SimulatedCrowd(sites[2], {
      ...LARGE,
      port: 'redis',
      request: 'get',
      size: 200_000,
      connections: 8,
    })
    const nextSecond = (before = crowd.successes) => sleep(1000).then(() => crowd.successes - before)
    isSlow = true
    const usual = await nextSecond()
    await sites[0].redis().call('set', 'k', VALUE.repeat(10))
    await sleep(1000)
    const meanwhile = await nextSecond()
    assert.ok(meanwhile > 0.9 * usual, `${meanwhile} reads instead of ${usual}`)
    crowd.close()
  }
  await withBusySites(1, run, { links: { bytesPerMs } })
})

test('a random wave breaks no promise, and its seed repeats it', async () => {
  const { roundTripMs, crowds } = drawWave(freshSeed())
  const runs: unknown[] = []
  for (let run = 0; run < 2; run++) {
    await withBusySites(roundTripMs, async (cluster) => {
      const figures = await runWave(cluster, crowds)
      assert.equal(figures.problems, [])
      runs.push(figures)
    })
  }
  assert.equal(runs[0], runs[1])
})

test('a wave fails after a planted leak, and after a needless disconnection', () =>
  withBusySites(1, async (cluster) => {
    const [site] = cluster.sites
    site.runner.shared.memoryBudget.open().take(1)
    site.process.after(1000, () => [...site.port.sessions][0]?.wire.close())
    const { problems } = await runWave(cluster, [])
    assert.match(
      problems.join('\n'),
      /^disconnected within the budget.*\nno recovery: budgetUsedBytes of replica 0: 1$/,
    )
  }))

test('a wave fails if a replica gives up a client for a lag that it does not have', () =>
  withBusySites(1, async (cluster) => {
    const [{ process, port, runner }] = cluster.sites
    process.after(4000, () => {
      Object.defineProperty(runner.node, 'notReady', { value: LAGGING, configurable: true })
      for (const { wire } of port.sessions) wire.close()
      Reflect.deleteProperty(runner.node, 'notReady')
    })
    assert.match((await runWave(cluster, [])).problems.join('\n'), /^disconnected within the budget.*$/)
  }))

test.run()
