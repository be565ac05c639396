import { getEventListeners } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client } from '../../src/client/client.ts'
import { connectOn } from '../../src/client/connect.ts'
import type { Platform } from '../../src/client/connection/platform.ts'
import { encodeGroup, GROUP_COUNT_AT } from '../../src/consensus/execution/groups.ts'
import type { Watch } from '../../src/consensus/execution/watch.ts'
import type { GroupResponse } from '../../src/consensus/node/base/requests.ts'
import { writeU32 } from '../../src/core/base/bytes.ts'
import { connect, jsonMachine, KeyValueStore, type Tx, type View } from '../../src/index.ts'
import { getCommand, putCommand } from '../../src/store/encoding/commands.ts'
import { testCluster } from '../../src/testing/index.ts'
import { type Site, type Sites, withSites } from '../support/sites/sites.ts'
import { rejects, throws } from '../support/throws.ts'
import { Failure } from '../verify/simulator/applications/redis-client.ts'

const test = suite('reads with a bound on their age, in virtual time')

const BOUND = { maxAgeMs: 600 }

const keys = (key: string) => [key]
const commands = {
  add: { keys, update: (tx: Tx, key: string) => tx.put(key, ((tx.get(key) as number) ?? 0) + 1) },
  log: { keys, update: (tx: Tx, key: string, event: string) => tx.append(key, event) },
  pair: { keys: (a: string, b: string) => [a, b], view: (tx: View, a: string, b: string) => [tx.get(a), tx.get(b)] },
  other: { keys, view: (tx: View, _: string, key: string) => tx.get(key) ?? null },
}
const machine = () => jsonMachine(commands)
const storeOf = () => new KeyValueStore({ commands })
type Machine = ReturnType<typeof machine>

/** Resolves with the result, and with whether it took less than a third of a round trip to the majority. */
async function routeOf<Result>(site: Site, read: () => Promise<Result>): Promise<[Result, 'local' | 'remote']> {
  const { result, roundTrips } = await site.cost(read)
  return [result, roundTrips < 1 / 3 ? 'local' : 'remote']
}

/** Lets the first read with a bound speed up the checks of a site. */
async function warmUp(db: Pick<Client, 'get'>, sleep: Sites['sleep']): Promise<void> {
  await db.get('none', BOUND)
  await sleep(1000)
}

function cutOff({ network }: Sites, id: number): void {
  for (const other of [0, 1, 2].filter((other) => other !== id)) {
    network.cut(id, other)
    network.cut(other, id)
  }
}

test('every kind of read is local at every site, and sees a write that has settled', () =>
  withSites(
    async ({ sites, sleep }) => {
      const writer = await sites[0].library<Machine>()
      for (const site of sites) {
        const db = await site.library<Machine>()
        await warmUp(db, sleep)
        const value = String(site.runner.id)
        await Promise.all([writer.put('{k}a', value), writer.hash('h').set('f', value), writer.set('s').add(value)])
        await writer.call('log', 'feed', value)
        await writer.settle(600)
        const reads: Record<string, () => Promise<unknown>> = {
          get: () => db.get('{k}a', BOUND),
          hash: () => db.hash('h', BOUND).get('f'),
          set: () =>
            db
              .set('s', BOUND)
              .has(value)
              .then((has) => has && value),
          view: () => db.callLocal('other', ['{k}', '{k}a'], BOUND).then(String),
          feed: async () => (await db.feed('feed').last(1, BOUND))[0]?.event,
          timers: async () => (await Array.fromAsync(db.timers(BOUND))).length || value,
          entries: async () =>
            Buffer.from((await db.entries({ prefix: '{k}', ...BOUND })).entries[0]?.value ?? []).toString(),
          async transaction() {
            const { results } = await db.transaction({ then: [{ get: 'other' }, { get: '{k}a' }] }, BOUND)
            return Buffer.from((results[1] as { value: Uint8Array }).value).toString()
          },
        }
        for (const [name, read] of Object.entries(reads))
          assert.equal(await routeOf(site, read), [value, 'local'], `${name} at site ${value}`)
        assert.equal(await routeOf(site, () => db.get('{k}a', { maxAgeMs: 50 })), [value, 'remote'])
        assert.equal(await routeOf(site, () => db.get('{k}a', { maxAgeMs: 0 })), [value, 'remote'])
        await db.hash('h', BOUND).set('written', 'through a handle with a bound')
      }
    },
    { storeOf },
  ))

test('a replica checks its age only as often as the bound needs, and only while such reads arrive', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const [db, { core }] = [await site.library(), site.runner.member]
    const checksPerSecond = async (maxAgeMs?: number) => {
      if (maxAgeMs !== undefined) await db.get('k', { maxAgeMs })
      const before = core.counts.reads
      await sleep(5000)
      return (core.counts.reads - before) / 5
    }
    const rates = [
      await checksPerSecond(),
      await checksPerSecond(60_000),
      await checksPerSecond(600),
      await checksPerSecond(1),
    ]
    await sleep(6000)
    rates.push(await checksPerSecond())
    const ranges = [
      [0.6, 1.2],
      [0.6, 1.2],
      [6, 10],
      [30, 50],
      [0.6, 1.2],
    ] as const
    assert.ok(
      ranges.every(([min, max], at) => (rates[at] as number) >= min && (rates[at] as number) <= max),
      `${rates}`,
    )
  }))

test('invalid bounds, and bounds on writes, are refused', async () => {
  await using cluster = await testCluster({ machine })
  const replica = cluster.replica(0)
  await using db = await connect(replica)
  for (const store of [db, replica]) {
    for (const maxAgeMs of [-1, 0.5, Number.NaN, 86_400_001, '600' as never]) {
      await rejects(store.get('k', { maxAgeMs }), /invalid maxAgeMs: must be (an integer|a number)/)
      await rejects(store.settle(maxAgeMs), 'bad_command')
    }
    await rejects(store.get('k', { ...BOUND, consistency: 'stale' }), /cannot be combined/)
    await rejects(store.transaction({ then: [{ put: 'k', value: '1' }] }, BOUND), /must only read/)
    for (const maxAgeMs of [0, 1, 60_000])
      await rejects(store.callLocal('add' as 'other', ['k', 'k'], { maxAgeMs }), 'bad_command')
  }
  for (const maxAgeMs of [0, 1, 60_000]) {
    const [write, read] = [putCommand('k', '1'), getCommand('k')].map((command) => db.execute(command, { maxAgeMs }))
    await rejects(write as Promise<unknown>, 'bad_command')
    await read
  }
  assert.is(await db.get('k'), null)
})

test('settle ends when the signal of its view aborts', async () => {
  await using cluster = await testCluster({ machine })
  await using db = await connect(cluster.replica(0))
  for (const store of [db, cluster.replica(0)]) {
    const controller = new AbortController()
    const view = store.withSignal(controller.signal)
    await view.settle(10)
    assert.is(getEventListeners(controller.signal, 'abort').length, 0)
    const settled = view.settle(1000)
    controller.abort()
    await rejects(settled, 'aborted')
    await rejects(view.settle(0), 'aborted')
  }
})

test('set() takes no value for the options of its handle', async () => {
  await using cluster = await testCluster({ machine })
  await using db = await connect(cluster.replica(0))
  for (const value of [undefined, null, 'v', 7, new Uint8Array(0), {}, [], new Date(0), { token: 'secret' }])
    throws(() => db.set('k', value as never), /use put\(key, value\)/)
  assert.is(await db.set('k', { consistency: 'stale' }).has('v'), false)
})

test('a malformed group with a bound is refused, also if it waits while some key is due', () =>
  withSites(async ({ sites, sleep }) => {
    const [db, { requests }] = [await sites[0].library(), sites[0].runner]
    for (const { runner } of sites) runner.member.expiries.turned = () => {}
    await Promise.all([db.put('large', 'v'.repeat(1 << 20)), db.put('due', '1', { ttlMs: 100 })])
    await warmUp(db, sleep)
    const read = (group: Uint8Array) => new Promise<GroupResponse>((resolve) => requests.route(group, 600, resolve))
    const malformed = encodeGroup([getCommand('k')])
    writeU32(malformed, GROUP_COUNT_AT, 2 ** 32 - 1)
    // These spend the budget of the turn.
    const others = Array.from({ length: 20 }, () => read(encodeGroup([getCommand('large')])))
    const response = await read(malformed)
    assert.is(response.outcome === 'refused' && response.code, 'too_large')
    assert.ok((await Promise.all(others)).every(({ outcome }) => outcome === 'done'))
  }))

test('across regions, a view of one hash tag takes no instance, and one of two tags does', () =>
  withSites(
    async ({ sites: [site], sleep }) => {
      const db = await site.library<Machine>()
      for (const key of ['{k}a', '{k}b', '{l}b']) await db.call('add', key)
      // The client learns that the command only reads.
      await db.call('pair', '{k}a', '{k}b')
      for (const [key, expected] of Object.entries({ '{k}b': 0, '{l}b': 1 })) {
        await sleep(1000)
        const { result, instances } = await site.cost(() => db.call('pair', '{k}a', key))
        assert.equal([result, instances], [[1, 1], expected], key)
      }
    },
    { storeOf },
  ))

for (const [name, id] of Object.entries({ member: 2, follower: 3 })) {
  const open = () => testCluster({ machine, followers: 1 })

  test(`a ${name} that is cut off serves a read only within its bound`, async () => {
    await using cluster = await open()
    const [writer, reader] = [cluster.replica(0), cluster.replica(id)]
    await writer.put('apikey', 'valid')
    await warmUp(reader, (ms) => cluster.advance(ms))
    await cluster.partition([id])
    await writer.delete('apikey')
    await writer.settle(600)
    await rejects(reader.get('apikey', BOUND), /./)
    assert.is(await reader.get('apikey', { maxAgeMs: 60_000 }), 'valid')
    await rejects(reader.query(getCommand('apikey'), BOUND), 'not_ready')
    await cluster.heal()
    assert.is(await reader.get('apikey', BOUND), null)
  })

  test(`at a ${name}, no read with a bound finds a due key`, async () => {
    await using cluster = await open()
    const [writer, reader] = [cluster.replica(0), cluster.replica(id)]
    await using db = await connect(reader)
    const long = { maxAgeMs: 1500 }
    const reads = {
      get: () => reader.get('{k}a', long),
      view: () => reader.callLocal('other', ['{k}', '{k}a'], long),
      keys: async () => (await db.keys({ prefix: '{k}', ...long })).keys[0] ?? null,
    }
    await writer.put('{k}a', '1', { ttlMs: 3000 })
    await warmUp(reader, (ms) => cluster.advance(ms))
    for (const read of Object.values(reads)) assert.is.not(await read(), null)
    await cluster.advance(((await db.ttl('{k}a')) as number) - 100)
    await cluster.partition([id])
    await cluster.advance(200)
    const results = Promise.all(Object.values(reads).map((read) => read().catch(() => null)))
    assert.equal(await results, [null, null, null])
  })

  test(`the age of a watch at a ${name} stays within its bound, and grows while the replica is cut off`, async () => {
    await using cluster = await open()
    const watch = cluster.replica(id).watch('k', { present: true, ...BOUND })
    assert.is(watch.ageMs, Number.POSITIVE_INFINITY)
    void consume(watch)
    await cluster.advance(1500)
    assert.ok(Math.max(...(await agesOf(watch, (ms) => cluster.advance(ms)))) <= 600)
    await cluster.partition([id])
    await cluster.advance(1000)
    assert.ok(watch.ageMs > 1000)
    watch.close()
  })
}

async function consume(watch: Watch, seen: string[] = []): Promise<void> {
  for await (const change of watch) if (change.type === 'put') seen.push(change.key)
}

async function agesOf(watch: Watch, sleep: Sites['sleep']): Promise<number[]> {
  const ages: number[] = []
  for (; ages.length < 100; await sleep(37)) ages.push(watch.ageMs)
  return ages
}

/** Connects through sockets whose frames pass a filter, which may replace or drop them. */
function connectThrough(site: Site, filter: (bytes: Uint8Array, isSent: boolean) => Uint8Array | null) {
  const inner = site.platform()
  const openSocket: Platform['openSocket'] = async (...given) => {
    const socket = await inner.openSocket(...given)
    const outer = { ...socket, send: (bytes: Uint8Array) => filter(bytes, true) && socket.send(bytes) }
    socket.onclose = () => outer.onclose?.()
    socket.onmessage = (event) => {
      const data = filter(event.data as Uint8Array, false)
      if (data !== null) outer.onmessage?.({ data })
    }
    return outer as typeof socket
  }
  return connectOn<Machine>({ ...inner, openSocket }, 'http://127.0.0.1:7001', { learn: false })
}

test('the age of a watch grows while the link of its client is cut, and recovers', () =>
  withSites(async ({ sites, sleep }) => {
    let isCut = false
    const db = await connectThrough(sites[2], (bytes) => (isCut ? null : bytes))
    const [watch, seen] = [db.watch('k', BOUND), [] as string[]]
    void consume(watch, seen)
    await sleep(1500)
    assert.ok(Math.max(...(await agesOf(watch, sleep))) <= 600)
    isCut = true
    const writer = await sites[0].library()
    await writer.put('k', '1')
    await writer.settle(600)
    assert.equal([seen, watch.ageMs > 600], [[], true])
    // By then the client has given up the connection, so none continues with a gap.
    await sleep(5000)
    isCut = false
    await sleep(15_000)
    assert.equal([seen, watch.ageMs <= 600], [['k'], true])
    watch.close()
  }))

test('the age of a watch covers only what was consumed, and no part of a listing', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const db = await site.library()
    for (const key of ['k1', 'k2', 'k3']) await db.put(key, 'v'.repeat(200_000))
    const watch = db.watch('k', { present: true, consistency: 'stale', ...BOUND })
    const batches = watch.batches()
    const next = async () => (await batches.next()).value?.changes.map(({ key, type }) => key || type)
    assert.equal([await next(), await next(), watch.ageMs], [['k1', 'k2'], ['k3', 'current'], Number.POSITIVE_INFINITY])
    await db.put('k4', '1')
    assert.equal(await next(), ['k4'])
    await sleep(2000)
    assert.ok(watch.ageMs > 2000 && watch.ageMs < 5000, `${watch.ageMs}`)
    await next()
    await next()
    assert.ok(watch.ageMs <= 600)
    watch.close()
  }))

for (const [localMaxAgeMs, early, late] of [
  [undefined, 'LOADING', 'LOADING'],
  [10_000, 'old', 'LOADING'],
  [0, 'old', 'old'],
] as const) {
  test(`with localMaxAgeMs ${localMaxAgeMs}, READONLY without a quorum gets ${early}, and then ${late}`, () =>
    withSites(
      async (cluster) => {
        const read = async () => {
          const [, reply] = await cluster.sites[2].redis().pipeline([['READONLY'], ['GET', 'k']])
          return reply instanceof Failure ? reply.text.split(' ')[0] : reply
        }
        await cluster.sites[2].redis().call('SET', 'k', 'old')
        await cluster.sleep(1500)
        cutOff(cluster, 2)
        await cluster.sleep(4000)
        assert.is(await read(), early)
        await cluster.sleep(6000)
        assert.is(await read(), late)
      },
      { redis: { localMaxAgeMs } },
    ))
}

test.run()
