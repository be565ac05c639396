import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect, type Watch } from '../../src/client/index.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { KeyValueStore } from '../../src/index.ts'
import { sendChanges, watchOf } from '../../src/server/http/key-routes.ts'
import { type TestCluster, testCluster } from '../../src/testing/index.ts'
import { withSites } from '../support/sites/sites.ts'
import { throws } from '../support/throws.ts'

const test = suite('the event `current` of a watch, in virtual time')

const machine = () => new KeyValueStore()

/** Replica 2 and the follower, which has the id 3, learn of a write long after replica 0 has acknowledged it. */
const FAR = [
  [0, 10, 300, 310],
  [10, 0, 300, 310],
  [300, 300, 0, 10],
  [310, 310, 10, 0],
]

/** Returns the keys that the watch has at its next `current`. */
async function keysAtCurrent(watch: AsyncIterable<{ type: string; key: string }>): Promise<string[]> {
  const keys = new Set<string>()
  for await (const { type, key } of watch) {
    if (type === 'current') break
    if (type === 'put') keys.add(key)
    else if (type === 'delete') keys.delete(key)
    else keys.clear()
  }
  return [...keys].sort()
}

/** The events of `GET /watch`, without a socket. */
async function* overHttp(cluster: TestCluster, id: number, query: string) {
  const { promise, resolve } = Promise.withResolvers<[() => Promise<string>, () => void]>()
  const reply = { onEnd() {}, pieces: (_: string, ...rest: never) => new Promise(() => resolve(rest)) }
  const listeners = { add() {}, delete() {}, canReceive: true }
  void sendChanges(reply as never, requestsOf(cluster.replica(id)), watchOf(query, ''), listeners as never)
  const [next, close] = await promise
  using _ = { [Symbol.dispose]: close }
  for (;;)
    for (const [, data] of (await next()).matchAll(/^data: (.*)/gm)) {
      const [type, key] = Object.entries(JSON.parse(data as string))[0] as [string, string]
      yield { type, key }
    }
}

/** Replaces the key `k/old` with `k/new`, and returns what a watch that begins then has at `current`. */
async function afterWrite(cluster: TestCluster<KeyValueStore>, watch: () => Parameters<typeof keysAtCurrent>[0]) {
  const writer = cluster.replica(0)
  await writer.transaction({ then: [{ put: 'k/old', value: '' }, { delete: 'k/new' }] })
  await cluster.advance(2000)
  await writer.transaction({ then: [{ delete: 'k/old' }, { put: 'k/new', value: '' }] })
  const keys = keysAtCurrent(watch())
  await cluster.advance(2000)
  return keys
}

/** Collects the events of a watch in the background. */
function eventsOf(watch: Watch): string[] {
  const events: string[] = []
  void Array.fromAsync(watch, ({ type, key }) => events.push(key || type))
  return events
}

test('`current` follows the writes that were acknowledged elsewhere, unless the watch is stale', async () => {
  await using cluster = await testCluster({ machine, followers: 1, roundTripMs: FAR })
  for (const id of [2, 3]) {
    await using db = await connect(cluster.replica(id))
    for (const consistency of [undefined, 'linearizable', 'stale'] as const) {
      const options = { present: true, ...(consistency && { consistency }) }
      const watches = {
        library: () => db.watch('k/', options),
        'library with a bound': () => db.watch('k/', { ...options, maxAgeMs: 60_000 }),
        embedded: () => cluster.replica(id).watch('k/', options),
        http: () => overHttp(cluster, id, `${new URLSearchParams({ prefix: 'k/', ...options } as never)}`),
      }
      const expected = [consistency === 'stale' ? 'k/old' : 'k/new']
      for (const [name, watch] of Object.entries(watches))
        assert.equal(await afterWrite(cluster, watch), expected, `${name} at ${id}, ${consistency}`)
    }
  }
})

test('a replica of 0.8.0, which only reports its age, gives the same `current`', async () => {
  await using cluster = await testCluster({ machine, followers: 1, roundTripMs: FAR })
  const requests = requestsOf(cluster.replica(2))
  const read = requests.read.bind(requests)
  requests.read = (group, mode, respond) =>
    read(group, typeof mode === 'number' ? mode + 1 : mode, (response) =>
      respond(response.outcome === 'done' ? { ...response, ageMs: requests.progress.ageMs } : response),
    )
  assert.equal(await afterWrite(cluster, () => cluster.replica(2).watch('k/', { present: true })), ['k/new'])
})

test('a follower that is cut off sends the keys, but `current` waits, and a resumed watch gets it', async () => {
  await using cluster = await testCluster({ machine, followers: 1 })
  const follower = cluster.replica(3)
  await cluster.replica(0).put('a', '')
  await cluster.advance(500)
  await cluster.partition([3])
  await cluster.replica(0).put('b', '')
  const watch = follower.watch('', { present: true })
  const [events, stale] = [eventsOf(watch), eventsOf(follower.watch('', { present: true, consistency: 'stale' }))]
  await cluster.advance(20_000)
  assert.equal(events, ['a'])
  assert.equal(stale, ['a', 'current'])
  assert.equal(await keysAtCurrent(cluster.replica(1).watch('', { token: watch.token })), ['b'])
  await cluster.heal()
  await cluster.advance(1000)
  assert.equal(events, ['a', 'b', 'current'])
})

test('`current` arrives once while the keys never stop changing', async () => {
  await using cluster = await testCluster({ machine, followers: 1, roundTripMs: FAR })
  const writing = Array.from({ length: 600 }, (_, i) =>
    cluster.sleep(5 * i).then(() => cluster.replica(0).put(`k${i}`, '')),
  )
  await cluster.advance(500)
  const watches = [2, 3].map((id) => eventsOf(cluster.replica(id).watch('', { present: true })))
  await Promise.all(writing)
  for (const events of watches) {
    assert.is(events.filter((event) => event === 'current').length, 1)
    assert.ok(events.indexOf('current') < 300, `${events.indexOf('current')}`)
  }
})

test('`current` costs one round trip to a majority, and one check', () =>
  withSites(async ({ sites, sleep }) => {
    for (const site of sites) {
      const [db, { counts }] = [await site.library(), site.runner.member.core]
      await sleep(1000)
      const before = counts.reads
      const { roundTrips } = await site.cost(() => keysAtCurrent(db.watch('', { present: true })))
      assert.ok(roundTrips < 1.4, `${roundTrips}`)
      await sleep(3000)
      assert.ok(counts.reads - before <= 6, `${counts.reads - before} checks, with those of an idle replica`)
    }
  }))

test('a watch has no other consistency', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  for (const consistency of ['min', 'log', 'Stale', null])
    throws(
      () => cluster.replica(0).watch('', { consistency } as never),
      /invalid consistency: must be linearizable or stale/,
    )
  throws(() => watchOf('consistency=min', ''), /invalid consistency/)
})

test.run()
