import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { WorkCredit } from '../../../../src/consensus/node/limits/work-credit.ts'
import { testCluster } from '../../../../src/testing/index.ts'
import { type Site, type Sites, type SitesOptions, withSites } from '../../../support/sites/sites.ts'
import { LaboriousStore, working } from '../../../support/store/laborious-store.ts'
import { Failure } from '../../../verify/simulator/applications/redis-client.ts'

const test = suite('the work credit')

const MINUTE_MS = 60_000
const ENDLESS_MS = 1e9

function withStores(body: (sites: Sites) => Promise<void>, options: SitesOptions = {}): Promise<void> {
  const storeOf: SitesOptions['storeOf'] = (_, process) => new LaboriousStore(0.4, (ms) => process.blocks(ms))
  return withSites(body, { storeOf, maxMs: 60 * MINUTE_MS, ...options })
}

/** Runs a script with this much work. Resolves with `ok`, or with the limit that its error names. */
async function run(site: Site, workMs: number): Promise<string> {
  const connection = site.redis()
  const reply = await connection.call('eval', 'return 1', '1', 'queue', working(workMs))
  connection.reset()
  return reply instanceof Failure ? reply.text.replace(/^ERR .* (\d+ ms) of work .*/, '$1') : 'ok'
}

test('an endless script in a loop at every replica gets it once per replica in 25 minutes', () =>
  withStores(async ({ sites, sleep }) => {
    const [{ process, machine }] = sites
    const startMs = process.now()
    const usesUntil = async (minute: number) => {
      for (; process.now() - startMs < minute * MINUTE_MS; await sleep(5000)) {
        await Promise.all([...sites, ...sites].map((site) => run(site, ENDLESS_MS)))
      }
      return (machine as LaboriousStore).attemptsMs.splice(0).filter((ms) => ms > 325).length
    }
    const [first, closed, next] = [await usesUntil(0.1), await usesUntil(24.9), await usesUntil(26)]
    assert.is(closed, 0)
    for (const uses of [first, next]) assert.ok(uses >= 1 && uses <= sites.length, `${uses} uses`)
  }))

test('a wedged queue recovers when the closure ends, which neither a new epoch nor a pause has moved', () =>
  withStores(async ({ sites: [first, second], sleep }) => {
    assert.is(await run(first, ENDLESS_MS), '1950 ms')
    const closedMs = second.process.now()
    for (const isReadOnly of [true, false]) {
      await first.runner.change({ kind: 'writes', isReadOnly }, false)
      await sleep(3000)
    }
    second.process.blocks(3000)
    do await sleep(30_000)
    while ((await run(second, 1400)) === '325 ms')
    assert.is(Math.floor((second.process.now() - closedMs) / MINUTE_MS), 25)
    assert.is((second.machine as LaboriousStore).attemptsMs.at(-1), 1400)
  }))

test('every replica pays for the work above the limit, and a long pause closes only its own credit', () =>
  withStores(async ({ sites: [first, second], sleep }) => {
    for (let round = 0; round < 10; round++) assert.is(await run(first, 320), 'ok')
    assert.equal([await run(first, 1300), await run(first, 1300), await run(second, 400)], ['ok', 'ok', '325 ms'])
    second.process.blocks(3000)
    await sleep(4.9 * MINUTE_MS)
    assert.equal([await run(second, 400), await run(first, 400)], ['325 ms', 'ok'])
    await sleep(0.2 * MINUTE_MS)
    assert.is(await run(second, 400), 'ok')
  }))

test('a raised limit applies at one replica and across epochs, and costs no credit', () =>
  withStores(async ({ sites: [first, second], sleep }) => {
    const script = ['eval', 'return 1', '0', working(1980)]
    assert.equal(await first.redis().pipeline([['config', 'set', 'max-command-work-ms', '2000'], script]), ['OK', 1])
    for (const isReadOnly of [true, false]) {
      await first.runner.change({ kind: 'writes', isReadOnly }, false)
      await sleep(3000)
    }
    assert.equal([await run(first, 1980), await run(first, ENDLESS_MS)], ['ok', '2000 ms'])
    assert.equal([await run(second, 1000), await run(second, 1980)], ['ok', '1950 ms'])
    await first.redis().call('config', 'set', 'max-command-work-ms', '0')
    assert.is(await run(first, 400), '325 ms')
  }))

test('a replica grants none if it is turned off', async () => {
  const cluster = await testCluster({ machine: () => new LaboriousStore(), workCredit: false })
  assert.match(await cluster.replica(0).put(working(400), 'v').then(String, String), /more than 325 ms/)
  await cluster.close()
})

test('a restart resets it, and the replay costs none', async () => {
  let latest = new LaboriousStore()
  const machine = () => {
    latest = new LaboriousStore()
    return latest
  }
  const cluster = await testCluster({ machine })
  const put = (id: number, ms: number) =>
    cluster
      .replica(id)
      .put(working(ms), 'v')
      .then(() => 'ok', String)
  assert.match(await put(0, ENDLESS_MS), /more than 1950 ms/)
  await cluster.advance(2000)
  await cluster.restart(0)
  assert.equal(latest.attemptsMs, [65, 1950])
  assert.match(await put(1, 400), /more than 325 ms/)
  assert.is(await put(0, 400), 'ok')
  await cluster.close()
})

test('neither the savings nor the debt exceed one full credit, and each message is logged once in 10 s', () => {
  let nowMs = 0
  const lines: string[] = []
  const credit = new WorkCredit({ now: () => nowMs }, { ...SILENT, warn: (_, message) => lines.push(message) }, true)
  const minutesAfter = (...shares: number[]) => {
    for (const creditShare of shares) credit.record({ work: 0, creditShare, exceeded: null }, () => '')
    return credit.waitMs / MINUTE_MS
  }
  assert.is(minutesAfter(1, 1, 1, 1, 1), 5)
  nowMs += 60 * MINUTE_MS
  assert.equal([minutesAfter(0.75), minutesAfter(0.75), lines.length], [0, 2.5, 2])
})

test.run()
