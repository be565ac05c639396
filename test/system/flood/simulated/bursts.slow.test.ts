import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { COMMAND_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { openAccounts } from '../../../support/accounts.ts'
import type { Site, Sites } from '../../../support/sites/sites.ts'
import { runWave, withBusySites } from './flood.ts'

const test = suite('bursts of writes whose cost is unknown, in virtual time')

/** These replicas are ten times as slow as real ones, so they get a tenth of the work limit. */
const SCALED = { runner: { commandLimits: { ...COMMAND_LIMITS, maxCommandWorkMs: 32 } } }

/** Each read of the value counts about 0.8 ms. */
const SCRIPT = "for i = 1, 3 do redis.call('get', KEYS[1]) end return redis.call('incr', KEYS[2])"
const script = (key: string) => ['eval', SCRIPT, '2', 'read/200000', key]

const range = (count: number) => Array.from({ length: count }, (_, at) => at)
const workResends = ({ runner }: Site) => runner.member.proposals.load.resends.work

/** Runs `burst` at the first site. Returns the longest wait of light clients at the others, and the busy time. */
async function besideLightClients({ sites, sleep }: Sites, burst: () => Promise<unknown>) {
  let [isRunning, maxMs] = [true, 0]
  const lightClient = async (site: Site) => {
    const [{ process, runner }, redis] = [site, site.redis()]
    while (isRunning) {
      const sinceMs = process.now()
      assert.is(await redis.call('set', `light/${runner.id}`, 'x'), 'OK')
      maxMs = Math.max(maxMs, process.now() - sinceMs)
      await sleep(20)
    }
  }
  const clients = [lightClient(sites[1]), lightClient(sites[2])]
  await sleep(200)
  const beforeMs = sites[1].process.cpu()
  await burst()
  await sleep(500)
  isRunning = false
  await Promise.all(clients)
  return { maxMs, busyMs: sites[1].process.cpu() - beforeMs }
}

for (const [what, connections, roundTripMs, between, isEstablished] of [
  ['10 new connections', 10, 1, [], false],
  ['16 established connections', 16, 1, [], true],
  ['10 connections that also read', 10, 1, [['get', 'k0']], false],
  ['16 connections across regions', 16, 80, [], false],
] as const) {
  test(`light clients wait for under a fifth of the expensive scripts of ${what}, and each script runs once`, () =>
    withBusySites(
      roundTripMs,
      async (cluster) => {
        const crowd = range(connections).map(() => cluster.sites[0].redis())
        if (isEstablished) for (const redis of crowd) await redis.call('set', 'k1', 'x')
        const { maxMs, busyMs } = await besideLightClients(cluster, async () => {
          const pipeline = (id: number) => range(6).flatMap(() => [script(`count/${id}`), ...between])
          const expected = range(6).flatMap((at) => [at + 1, ...between.map(() => 'x')])
          const replies = await Promise.all(crowd.map((redis, id) => redis.pipeline(pipeline(id))))
          assert.equal(replies, Array(connections).fill(expected))
        })
        assert.ok(maxMs - roundTripMs < busyMs / 5, `${maxMs} of ${busyMs} ms`)
        assert.equal(
          openAccounts(cluster.sites[0].runner).filter((text) => text.includes('Work')),
          [],
        )
      },
      SCALED,
    ))
}

test('writes that wait for their share for longer than a request timeout all succeed', () =>
  withBusySites(
    200,
    async ({ sites: [site] }) => {
      const burst = () => Promise.all(range(24).map((id) => site.redis().pipeline([script(`${id}`), script(`${id}`)])))
      const { result, roundTrips } = await site.cost(burst)
      assert.equal(result, Array(24).fill([1, 2]))
      assert.ok(200 * roundTrips > 3000, `${roundTrips} round trips`)
    },
    SCALED,
  ))

for (const [when, connections, closeMs] of [
  ['after a request timeout', 40, 4000],
  ['within a request timeout', 10, 700],
  ['at once, and a request timeout has passed', 40, 0],
] as const) {
  test(`a write that waits for its share never runs once its client has closed ${when}`, () =>
    withBusySites(
      200,
      async ({ sites: [site, other], sleep }) => {
        const twice = (key: string) => [script(key), script(key)]
        const crowd = Promise.all(range(connections).map((id) => site.redis().pipeline(twice(`${id}`))))
        const leaves = site.redis()
        leaves.pipeline(twice('k')).catch(() => {})
        await sleep(closeMs)
        leaves.end()
        await sleep(1)
        assert.equal(
          await other.redis().pipeline([
            ['get', 'k'],
            ['set', 'k', '10'],
          ]),
          [null, 'OK'],
        )
        await crowd
        await sleep(2000)
        assert.is(await other.redis().call('get', 'k'), '10')
      },
      SCALED,
    ))
}

test('across regions, steady pipelines with one costly write among cheap ones halt only in their first round', () =>
  withBusySites(
    150,
    async ({ sites: [site] }) => {
      const connections = range(40).map(() => site.redis())
      const pipeline = (id: number) => [...range(9).map((at) => ['incr', `${id}/${at}`]), script(`${id}`)]
      const round = () => Promise.all(connections.map((redis, id) => redis.pipeline(pipeline(id))))
      await round()
      const before = workResends(site)
      await round()
      assert.equal([await round(), workResends(site)], [Array(40).fill(Array(10).fill(3)), before])
    },
    { speed: 10 },
  ))

test('across regions, the rare expensive writes of a few shared connections need no second attempt', () =>
  withBusySites(
    80,
    async ({ sites: [site], sleep }) => {
      const connections = range(4).map(() => site.redis())
      const calls = []
      for (const at of range(600)) {
        calls.push(connections[at % 4]?.pipeline([at % 75 === 74 ? script(`${at}`) : ['incr', `${at}`]]))
        await sleep(1)
      }
      assert.equal(await Promise.all(calls), Array(600).fill([1]))
      assert.is(workResends(site), 0)
    },
    SCALED,
  ))

test('a read beside a write in a small trial has the whole limit, and neither is reported as near it', () =>
  withBusySites(
    80,
    async ({ sites: [site] }) => {
      await site.redis().call('config', 'set', 'slowlog-log-slower-than', '100000000')
      const crowd = range(80).map((id) => site.redis().call('set', `${id}`, 'x'))
      const read = ['eval_ro', "for i = 1, 10 do redis.call('get', KEYS[1]) end return 7", '1', 'read/200000']
      const replies = await site.redis().pipeline([['incr', 'n'], read, read])
      assert.equal([replies, await Promise.all(crowd)], [[1, 7, 7], Array(80).fill('OK')])
      assert.equal(await site.redis().call('slowlog', 'len'), 0)
    },
    SCALED,
  ))

for (const [port, request] of [
  ['redis', 'script'],
  ['websocket', 'stale get'],
] as const) {
  test(`the replicas recover at once from new connections that each pipeline ten of a large ${request}`, () =>
    withBusySites(80, async (cluster) => {
      const plan = { replica: 0, port, request, size: 1e6, connections: 100, depth: 10, sessions: false } as const
      const { problems, recoveryMs } = await runWave(cluster, [{ ...plan, client: 'reads' }])
      assert.equal(problems, [])
      assert.ok(recoveryMs <= 3000, `${recoveryMs} ms`)
    }))
}

test.run()
