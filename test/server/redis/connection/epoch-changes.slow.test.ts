import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { OUTAGE_SILENCE_MS } from '../../../../src/core/protocol/timing.ts'
import { memberAddress } from '../../../support/clusters/members.ts'
import { keepLinksOpen, rollOver } from '../../../support/sites/epochs.ts'
import { CLOSED } from '../../../support/sites/site-connection.ts'
import { FIVE_SITES_MS, ROUND_TRIP_MS, type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { Failure, type RedisCommand, type Reply } from '../../../verify/simulator/applications/redis-client.ts'

const test = suite('Redis commands wait during an epoch change')

const LAN_MS = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 2)))

const ONE_FAR_MS = [
  [0, 2, 150],
  [2, 0, 150],
  [150, 150, 0],
]

const OTHER_COMMANDS: readonly RedisCommand[] = [
  ['get', 'lock'],
  ['set', 'lock', 'x', 'px', '100'],
  ['eval', "return redis.call('incr', KEYS[1])", '1', 'scripts'],
  ['keys', '*'],
  ['blpop', 'empty', '0.01'],
  ['ping'],
]

/** Checks that no command fails during the change, and that overlapping writes are each applied once, in order. */
async function assertServes(site: Site, { sleep }: Sites): Promise<void> {
  const [writer, counts, errors] = [site.redis(), [] as Promise<Reply>[], new Set<string>()]
  const others = OTHER_COMMANDS.map(async (command) => {
    for (const connection = site.redis(); counts.length < 200; await sleep(20)) {
      const reply = await connection.call(...command)
      if (reply instanceof Failure) errors.add(`${command[0]} at ${site.runner.id}: ${JSON.stringify(reply)}`)
    }
  })
  for (; counts.length < 200; await sleep(20)) counts.push(writer.call('incr', `count/${site.runner.id}`))
  await Promise.all(others)
  assert.equal([...errors], [])
  assert.equal(
    await Promise.all(counts),
    counts.map((_, at) => at + 1),
  )
  assert.is(site.runner.member.epoch, 1)
}

for (const [where, roundTripMs] of [
  ['on a LAN', LAN_MS],
  ['with one distant member', ONE_FAR_MS],
  ['in three regions', ROUND_TRIP_MS],
  ['in five regions', FIVE_SITES_MS],
] as const) {
  for (const removed of [null, 1]) {
    test(`none fails during a ${removed === null ? 'rollover' : 'removal'} ${where}`, () =>
      withSites(
        async (cluster) => {
          const { sites, sleep } = cluster
          keepLinksOpen(cluster, Math.max(...roundTripMs.flat()))
          const change = sleep(500).then(() =>
            removed === null ? rollOver(sites[0]) : sites[0].runner.change({ kind: 'remove', id: removed }, true),
          )
          const staying = sites.filter((_, id) => id !== removed)
          await Promise.all([change, ...staying.map((site) => assertServes(site, cluster))])
        },
        { roundTripMs },
      ))
  }
}

for (const removed of [null, 1]) {
  test(`GET finds no expired key while the clocks are measured after a ${removed ? 'removal' : 'rollover'}`, () =>
    withSites(async (cluster) => {
      const { sites, sleep } = cluster
      const [site] = sites
      keepLinksOpen(cluster, Math.max(...ROUND_TRIP_MS.flat()))
      await sleep(500)
      await site.redis().call('set', 'expired', '5', 'px', '400')
      await site.redis().call('set', 'live', '5', 'px', '100000')
      await (removed === null ? rollOver(site) : site.runner.change({ kind: 'remove', id: removed }, true))
      while (site.runner.member.epoch === 0 || site.runner.notReady !== null) await sleep(1)
      const reply = site.redis().call('get', 'expired')
      assert.is(await site.redis().call('get', 'live'), '5')
      assert.is(site.runner.member.time.now(), null, 'a key that has not expired waits for nothing')
      assert.is(await reply, null)
    }))
}

/** Subscribes as a Sentinel client does. The result reads the first message so far; null if there is none. */
async function watchSwitches(site: Site): Promise<() => Promise<Reply>> {
  const connection = site.redis()
  await connection.call('subscribe', '+switch-master')
  connection.stopReading()
  return async () => {
    const reply = connection.call('ping')
    connection.resumeReading()
    await reply
    return connection.messages[0] ?? null
  }
}

/** A client that fails over ends its input, so that the commands for which it waits are refused. */
for (const [readyMs, isLeft] of [
  [OUTAGE_SILENCE_MS - 1000, false],
  [OUTAGE_SILENCE_MS + 500, true],
] as const) {
  test(`Sentinels ${isLeft ? 'leave' : 'keep'} a member that is ready ${readyMs} ms after the change`, () =>
    withSites(
      async (cluster) => {
        const { sites, sleep } = cluster
        const [site, , late] = sites
        keepLinksOpen(cluster, 2)
        const firstSwitch = await watchSwitches(site)
        await rollOver(site)
        while (late.runner.member.epoch === 0) await sleep(1)
        const { readiness } = late.runner.member
        const { poll } = readiness
        readiness.poll = () => {}
        await sleep(readyMs)
        readiness.poll = poll
        await sleep(OUTAGE_SILENCE_MS)
        assert.is(late.runner.notReady, null)
        const message = `mymaster ${memberAddress(2)} ${memberAddress(0)}`.replaceAll(':', ' ')
        assert.is(await firstSwitch(), isLeft ? message : null)
      },
      { roundTripMs: LAN_MS },
    ))
}

test('Sentinels keep a member that executes the change before they do', () =>
  withSites(
    async (cluster) => {
      const [site, , late] = cluster.sites
      keepLinksOpen(cluster, 500)
      const firstSwitch = await watchSwitches(late)
      const { executor } = late.runner.member
      executor.waitsForQuorum = true
      late.runner.member.outages.resumeIfConfirmed = () => {}
      await rollOver(site)
      await cluster.sleep(300)
      assert.is(late.runner.notReady, null)
      executor.waitsForQuorum = false
      await cluster.sleep(OUTAGE_SILENCE_MS)
      assert.is(late.runner.member.epoch, 1)
      assert.is(await firstSwitch(), null)
    },
    { roundTripMs: LAN_MS },
  ))

test('Sentinels leave a member that drains right after the change', () =>
  withSites(
    async (cluster) => {
      const [site, , draining] = cluster.sites
      keepLinksOpen(cluster, 2)
      const firstSwitch = await watchSwitches(site)
      await rollOver(site)
      await cluster.sleep(500)
      draining.runner.shared.drain.hasBegun = true
      await cluster.sleep(500)
      assert.match(String(await firstSwitch()), memberAddress(2).replace(':', ' '))
    },
    { roundTripMs: LAN_MS },
  ))

test('Sentinels leave a removed member at once', () =>
  withSites(
    async (cluster) => {
      const [site] = cluster.sites
      keepLinksOpen(cluster, 2)
      const firstSwitch = await watchSwitches(site)
      await site.runner.change({ kind: 'remove', id: 2 }, true)
      assert.match(String(await firstSwitch()), memberAddress(2).replace(':', ' '))
    },
    { roundTripMs: LAN_MS },
  ))

/** Runs `body` at a site that has closed the epoch, and whose peers are paused until `resume` is called. */
function withStalledChange(body: (cluster: Sites, resume: () => void) => Promise<void>): Promise<void> {
  return withSites(
    async (cluster) => {
      const [site, ...peers] = cluster.sites
      await rollOver(site)
      for (const { process } of peers) process.pause()
      await body(cluster, () => {
        for (const { process } of peers) process.resume()
      })
    },
    { roundTripMs: LAN_MS },
  )
}

test('a change that lasts as long as an outage ends the wait with LOADING', () =>
  withStalledChange(async ({ sites: [site], sleep }, resume) => {
    const reply = site.redis().call('set', 'k', 'v')
    assert.is(await Promise.race([reply, sleep(OUTAGE_SILENCE_MS - 100)]), undefined)
    assert.match(JSON.stringify(await Promise.race([reply, sleep(200)])), 'LOADING')
    resume()
  }))

test('the writes of a client that closes while it waits are refused', () =>
  withStalledChange(async ({ sites: [site], sleep }, resume) => {
    const connection = site.redis()
    const reply = connection.call('set', 'k', 'v')
    await sleep(100)
    connection.end()
    assert.match(JSON.stringify(await Promise.race([reply, sleep(100)])), 'LOADING')
    resume()
    assert.is(await site.redis().call('get', 'k'), null)
  }))

test('a command that waits for the change does not hold back the replies of those before it', () =>
  withSites(async (cluster) => {
    const { sites, sleep } = cluster
    const [site] = sites
    keepLinksOpen(cluster, 1000)
    // The writes and the change execute in one turn.
    const { executor, outages } = site.runner.member
    executor.waitsForQuorum = true
    outages.resumeIfConfirmed = () => {}
    const [connection, counts] = [site.redis(), [] as Promise<Reply>[]]
    for (; counts.length < 3; await sleep(5)) counts.push(connection.call('incr', 'n'))
    const keys = connection.call('keys', '*')
    const change = rollOver(site)
    await sleep(400)
    executor.waitsForQuorum = false
    await change
    assert.equal(await Promise.race([Promise.all(counts), sleep(10)]), [1, 2, 3])
    assert.ok(site.runner.isChanging)
    assert.equal(await keys, ['n'])
  }))

test('a write that has timed out during the change is not retried', () =>
  withSites(
    async (cluster) => {
      const [site, other] = cluster.sites
      keepLinksOpen(cluster, 2000)
      site.runner.member.proposals.turn = site.runner.member.proposals.poll = () => {}
      const reply = site.redis().call('set', 'k', 'v')
      await rollOver(other)
      assert.is(await reply, CLOSED)
      assert.is(await other.redis().call('get', 'k'), null)
    },
    { roundTripMs: LAN_MS, requestTimeoutMs: 1500 },
  ))

test('a member that was cut off during the change does not make its clients wait', () =>
  withSites(
    async ({ sites: [other, , site], sleep, network }) => {
      for (const id of [0, 1]) {
        network.cut(id, 2)
        network.cut(2, id)
      }
      await rollOver(other)
      await sleep(3000)
      network.healAll()
      while (site.runner.notReady?.kind !== 'needs checkpoint') await sleep(1)
      assert.match(JSON.stringify(await site.redis().call('ping')), 'LOADING behind')
    },
    { roundTripMs: LAN_MS },
  ))

test.run()
