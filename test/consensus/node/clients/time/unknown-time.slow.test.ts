import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client } from '../../../../../src/client/client.ts'
import { connect, jsonMachine, type View } from '../../../../../src/index.ts'
import { dataCommand } from '../../../../../src/store/encoding/data-command.ts'
import { type TestCluster, testCluster } from '../../../../../src/testing/index.ts'
import { ROUND_TRIP_MS, type Sites, withSites } from '../../../../support/sites/sites.ts'
import { Failure } from '../../../../verify/simulator/applications/redis-client.ts'

const test = suite('keys with a TTL while the agreed time is unknown')

const HOUR_MS = 3_600_000
const LAN = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 1)))
const BOUND = { maxAgeMs: HOUR_MS }

const machine = jsonMachine({
  other: { keys: (tag: string) => [tag], view: (tx: View, _: string, key: string) => tx.get(key) ?? null },
})
type Machine = ReturnType<typeof machine.create>

/** Each resolves with "1" while the key `{k}a` lives, or the field of the hash `h`. */
const READS: Readonly<Record<string, (db: Client<Machine>) => Promise<unknown>>> = {
  get: (db) => db.get('{k}a', BOUND),
  field: (db) => db.hash('h', BOUND).get('f'),
  view: (db) => db.callLocal('other', ['{k}', '{k}a'], BOUND).then(String),
  listing: async (db) => String((await db.keys({ prefix: '{k}', ...BOUND })).keys.length),
}

const codeOf = (read: Promise<unknown>) => read.catch(({ code }) => code)

for (const [name, id] of Object.entries({ member: 2, follower: 3 })) {
  async function withReader(body: (cluster: TestCluster<Machine>, db: Client<Machine>) => Promise<void>) {
    await using cluster = await testCluster({ machine, followers: 1 })
    await using db = await connect(cluster.replica(id))
    await cluster.advance(1000)
    await body(cluster, db)
  }

  for (const [kind, read] of Object.entries(READS)) {
    test(`a ${name} that is cut off serves a bounded ${kind} at once, until shortly before the expiry`, () =>
      withReader(async (cluster, db) => {
        await using writer = await connect(cluster.replica(0))
        const endMs = cluster.now + 10_000
        await writer.put('{k}a', '1', { ttlMs: 10_000 })
        await writer.execute(dataCommand('hsetex', ['h'], ['PX', '10000', 'FIELDS', '1', 'f', '1']))
        await cluster.advance(1000)
        await cluster.partition([id])
        for (; cluster.now < endMs - 1500; await cluster.advance(47)) {
          const startMs = cluster.now
          assert.is(await codeOf(read(db)), '1', `${endMs - startMs} ms before the expiry`)
          assert.ok(cluster.now - startMs < 50, `took ${cluster.now - startMs} ms, ${endMs - startMs} ms before it`)
        }
        await cluster.advance(endMs + 10 - cluster.now)
        assert.match(String(await codeOf(read(db))), /not_ready|timeout/)
      }))
  }

  for (const cutMs of [200, 5000]) {
    test(`${cutMs} ms after a ${name} was cut off, a due key fails no other bounded read of its turn`, () =>
      withReader(async (cluster, db) => {
        const writer = cluster.replica(0)
        await Promise.all([writer.put('plain', '1'), writer.put('{k}a', '1', { ttlMs: HOUR_MS })])
        await writer.put('{k}due', '1', { ttlMs: 1100 })
        await cluster.advance(1000)
        await cluster.partition([id])
        await cluster.advance(cutMs)
        const startMs = cluster.now
        const timed = async (read: Promise<unknown>) => [await codeOf(read), cluster.now - startMs < 50]
        const results = await Promise.all([
          timed(db.get('plain', BOUND)),
          codeOf(db.get('{k}due', BOUND)),
          timed(db.get('{k}a', BOUND)),
          codeOf(db.callLocal('other', ['{k}', '{k}due'], BOUND)),
          timed(db.callLocal('other', ['{k}', '{k}a'], BOUND).then(String)),
        ])
        for (const [at, result] of results.entries()) {
          if (at % 2 === 0) assert.equal(result, ['1', true], `read ${at}`)
          else assert.match(String(result), /not_ready|timeout/)
        }
      }))
  }
}

function cutOff({ network }: Sites, id: number): void {
  for (const other of [0, 1, 2].filter((other) => other !== id)) {
    network.cut(id, other)
    network.cut(other, id)
  }
}

/** Runs `body` once the last site has been cut off for 5 s. It can read keys of which some have expired since. */
function withCutOffSite(body: (cluster: Sites, read: (...keys: string[]) => Promise<unknown>) => Promise<void>) {
  const run = async (cluster: Sites) => {
    await cluster.sites[2].redis().pipeline([
      ['SET', 'due', 1, 'PX', 3000],
      ['SET', 'live', 1, 'PX', 60_000],
    ])
    await cluster.sleep(1500)
    cutOff(cluster, 2)
    await cluster.sleep(5000)
    await body(cluster, async (...keys) => {
      const redis = cluster.sites[2].redis()
      await redis.call('READONLY')
      const replies = await redis.pipeline(
        keys.map((key) => (key.includes(' ') ? ['MGET', ...key.split(' ')] : ['GET', key])),
      )
      return replies.map((reply) => (reply instanceof Failure ? reply.text.split(' ')[0] : reply))
    })
  }
  return withSites(run, { roundTripMs: LAN, redis: { localMaxAgeMs: 2 * HOUR_MS } })
}

test('in a pipeline of bounded Redis reads, only those of due keys fail', () =>
  withCutOffSite(async (_, read) => {
    assert.equal(await read('live', 'due', 'live', 'due', 'due', 'none'), [
      '1',
      'LOADING',
      '1',
      'LOADING',
      'LOADING',
      null,
    ])
    assert.equal(await read('due', 'live'), ['LOADING', '1'])
    assert.equal(await read('live due', 'live none'), ['LOADING', ['1', null]])
  }))

for (const [network, roundTripMs] of Object.entries({ 'on a LAN': LAN, 'across regions': ROUND_TRIP_MS })) {
  for (const keys of [
    ['other', 'k'],
    ['k', 'other'],
  ]) {
    test(`bounded Redis reads of ${keys.join(' and ')} keep their bound while k is written, ${network}`, () =>
      withSites(
        async ({ sites, sleep, network }) => {
          const [writer, reader] = [sites[0].redis(), sites[2].redis()]
          const read = () => reader.pipeline(keys.map((key) => ['GET', key]))
          await writer.call('MSET', 'other', 'new', 'k', 'old')
          await sleep(1000)
          await reader.call('READONLY')
          await read()
          await sleep(500)
          network.cut(0, 2)
          await writer.call('SET', 'k', 'new')
          await sleep(20)
          assert.equal(await read(), ['new', 'new'])
        },
        { roundTripMs, redis: { localMaxAgeMs: 10 } },
      ))
  }
}

for (const stepMs of [0, -HOUR_MS]) {
  test(`a member that is cut off counts a suspension, after its clock was stepped by ${stepMs} ms`, () =>
    withCutOffSite(async ({ sites: [, , { process }], sleep }, read) => {
      process.wallOffMs += stepMs
      await sleep(100)
      assert.equal(await read('live'), ['1'])
      process.sleep()
      await sleep(55_000)
      process.resume()
      await sleep(10)
      assert.equal(await read('live', 'none'), ['LOADING', null])
    }))
}

test('a member that is cut off serves no expired key by a clock that runs 10 % slow', () =>
  withCutOffSite(async ({ sites: [, , { process }], sleep }, read) => {
    for (let step = 0; step < 535; step++) {
      await sleep(100)
      process.jump(-10)
      process.wallOffMs -= 10
    }
    assert.equal(await read('live', 'none'), ['LOADING', null])
  }))

/** Each resolves with whether it finds a key. */
const FINDS: Readonly<Record<string, (cluster: Sites, db: Client, key: string) => Promise<boolean>>> = {
  get: async (_, db, key) => (await db.get(key)) !== null,
  listing: async (_, db, prefix) => (await db.keys({ prefix })).keys.length > 0,
  'GET of Redis': async ({ sites }, _, key) => (await sites[0].redis().call('GET', key)) !== null,
  increment: async (_, db, key) => Number(await db.increment(key)) > 1,
}

for (const [name, finds] of Object.entries(FINDS)) {
  for (const dueAfterMs of [50, 1200]) {
    test(`${name} finds no key that is due ${dueAfterMs} ms after a peer's suspension, and others need not wait`, () =>
      withSites(
        async (cluster) => {
          const { sites, sleep } = cluster
          const db = await sites[0].library()
          await sleep(1000)
          await Promise.all([db.put('due', '1', { ttlMs: 1500 + dueAfterMs }), db.put('live', '1', { ttlMs: 9000 })])
          sites[2].process.sleep()
          await sleep(1500)
          sites[2].process.resume()
          await sleep(dueAfterMs + 100)
          const startMs = sites[0].process.now()
          assert.is(sites[0].runner.member.time.now(), null)
          const due = finds(cluster, db, 'due')
          assert.ok(await finds(cluster, await sites[0].library(), 'live'))
          assert.ok(sites[0].process.now() - startMs < 50, `${sites[0].process.now() - startMs} ms`)
          assert.not(await due)
        },
        { roundTripMs: LAN },
      ))
  }

  test(`${name} finds no due key at a member whose clocks have both stood still, as in a paused virtual machine`, () =>
    withSites(
      async (cluster) => {
        const { sites, sleep } = cluster
        const [{ process }, db] = [sites[0], await sites[0].library()]
        await sleep(1000)
        await Promise.all([db.put('due', '1', { ttlMs: 1600 }), db.put('live', '1', { ttlMs: 9000 })])
        process.sleep()
        await sleep(1500)
        process.wallOffMs -= 1500
        process.resume()
        await sleep(600)
        const startMs = process.now()
        assert.ok(await finds(cluster, db, 'live'))
        assert.ok(process.now() - startMs < 50, `${process.now() - startMs} ms`)
        assert.not(await finds(cluster, db, 'due'))
      },
      { roundTripMs: LAN },
    ))

  test(`${name} waits only briefly if no member will know the time, and the estimate expires no key`, () =>
    withSites(
      async (cluster) => {
        const { sites, sleep } = cluster
        const db = await sites[0].library()
        await sleep(1000)
        await db.put('due', '1', { ttlMs: 4000 })
        sites[2].process.end()
        await sleep(1500)
        sites[0].process.wallOffMs -= 5000
        await sleep(3000)
        for (const maxMs of [2200, 50]) {
          const startMs = sites[0].process.now()
          assert.ok(await finds(cluster, db, 'due'))
          assert.ok(sites[0].process.now() - startMs < maxMs, `${sites[0].process.now() - startMs} ms`)
        }
      },
      { roundTripMs: LAN },
    ))
}

test.run()
