import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client } from '../../src/client/client.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { type TransactionResponse, utf8 } from '../../src/store/encoding/calls.ts'
import { testCluster } from '../../src/testing/index.ts'
import { withSites } from '../support/sites/sites.ts'
import { rejects } from '../support/throws.ts'

const test = suite('read-only transactions of the library and of an embedded replica')

const LAN_MS = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 1)))

const BOTH = { then: [{ get: 'a' }, { get: 'b' }] }

const valuesOf = ({ results }: TransactionResponse) =>
  results.map((result) => ('value' in result && result.value !== null ? utf8(result.value) : null))

interface Fixture {
  readonly db: Pick<Client, 'put' | 'transaction' | 'close'> & { watch(prefix: string): { close(): unknown } }
  /** Resolves with the values of `a` and `b`. */
  read(): Promise<(string | null)[]>
  /** The number of instances that the replica has proposed. */
  instances(): number
  sleep(ms: number): Promise<void>
}

type Body = (fixture: Fixture) => Promise<void>

async function start(body: Body, db: Fixture['db'], parts: Pick<Fixture, 'instances' | 'sleep'>): Promise<void> {
  await db.transaction({ then: ['a', 'b'].map((key) => ({ put: key, value: 'old' })) })
  await parts.sleep(1000)
  await body({ ...parts, db, read: () => db.transaction(BOTH).then(valuesOf) })
}

function withLibrary(body: Body, options = {}, roundTripMs?: number[][]): Promise<void> {
  return withSites(
    async ({ sites: [site], sleep }) => {
      await start(body, await site.library(options), { sleep, instances: () => site.runner.member.core.slot })
    },
    roundTripMs === undefined ? {} : { roundTripMs },
  )
}

async function withEmbedded(body: Body, ordered: boolean): Promise<void> {
  await using cluster = await testCluster({ machine: () => new KeyValueStore(), ordered, seed: 1 })
  const db = cluster.replica(0)
  await start(body, db, { sleep: (ms) => cluster.advance(ms), instances: () => db.status().committed[0] as number })
}

const ON_LAN: Record<string, (body: Body) => Promise<void>> = {
  library: (body) => withLibrary(body, {}, LAN_MS),
  'library without a session': (body) => withLibrary(body, { session: false }, LAN_MS),
  embedded: (body) => withEmbedded(body, false),
  'embedded in order': (body) => withEmbedded(body, true),
}

for (const [name, run] of Object.entries(ON_LAN)) {
  test(`${name}: they create no instance, with any condition or branch`, () =>
    run(async ({ db, read, instances }) => {
      const before = instances()
      assert.equal(await read(), ['old', 'old'])
      assert.equal(await Promise.all([read(), read()]), new Array(2).fill(['old', 'old']))
      const conditions = [{ key: 'a', equals: 'old' }, { key: 'b', present: true } as const]
      assert.ok((await db.transaction({ if: conditions })).succeeded)
      assert.equal(await db.transaction({ if: [{ key: 'a', absent: true }], else: [{ ttl: 'b' }] }), {
        succeeded: false,
        results: [{ ttlMs: Number.POSITIVE_INFINITY }],
      })
      assert.is(instances(), before)
    }))

  test(`${name}: a write in the branch that does not run needs the log`, () =>
    run(async ({ db, instances }) => {
      const before = instances()
      assert.equal(valuesOf(await db.transaction({ ...BOTH, else: [{ delete: 'a' }] })), ['old', 'old'])
      assert.is(instances(), before + 1)
    }))

  test(`${name}: one that is open at close() has its result, although a later write is refused`, () =>
    run(async ({ db, read }) => {
      const [values, closed, written] = [read(), db.close(), db.put('a', 'new')]
      await Promise.all([rejects(written, /closed|shutting down/), values, closed])
      assert.equal(await values, ['old', 'old'])
    }))

  test(`${name}: they bypass the log again some time after the last write`, () =>
    run(async ({ db, read, instances }) => {
      await Promise.all([read(), db.put('other', 'new')])
      for (let left = 64; left > 0; left--) await read()
      const before = instances()
      await read()
      assert.is(instances(), before)
    }))
}

const EVERYWHERE = { ...ON_LAN, 'library across regions': (body: Body) => withLibrary(body) }

for (const [name, run] of Object.entries(EVERYWHERE)) {
  test(`${name}: they see an earlier write that was not awaited`, () =>
    run(async ({ db, read }) => {
      // The write waits for the start of the watch, so a read outside the log would overtake it.
      const watch = db.watch('w')
      assert.equal((await Promise.all([db.put('a', 'new'), read()]))[1], ['new', 'old'])
      watch.close()
    }))

  test(`${name}: each of many sees the writes before it, and none after it`, () =>
    run(async ({ db, read }) => {
      const calls = Array.from({ length: 40 }, (_, at) => [read(), db.put('a', `${at}`)] as const)
      const expected = calls.map((_, at) => [at === 0 ? 'old' : `${at - 1}`, 'old'])
      assert.equal(await Promise.all(calls.map(([values]) => values)), expected)
      await Promise.all(calls.flat())
    }))
}

for (const gapMs of [0.02, 0.3, 1]) {
  test(`one whose probe is on its way does not see a write ${gapMs} ms later`, () =>
    withLibrary(
      async ({ db, read, sleep }) => {
        // The key is hot, so the replica sends the read to the log, outside the stream of the session.
        await db.put('a', 'hot')
        const values = read()
        await sleep(gapMs)
        await db.put('a', 'new')
        assert.equal(await values, ['hot', 'old'])
      },
      {},
      LAN_MS,
    ))
}

for (const limit of ['onlyReads', 'isJournalFull'] as const) {
  for (const stage of ['an open session', 'no session yet', 'sessions turned off'] as const) {
    test(`one of an earlier turn does not fail with a write that ${limit} refuses, with ${stage}`, () =>
      withSites(
        async ({ sites: [site], sleep }) => {
          const db = await site.library(stage === 'sessions turned off' ? { session: false } : {})
          await (stage === 'no session yet' ? await site.library() : db).put('a', 'old')
          await sleep(1000)
          Object.defineProperty(site.runner.member.limits, limit, { get: () => true, set: () => {} })
          const values = db.transaction(BOTH).then(valuesOf)
          await sleep(0.1)
          await Promise.all([rejects(db.put('a', 'new'), limit === 'onlyReads' ? 'disk_full' : 'busy'), values])
          assert.equal(await values, ['old', null])
        },
        { roundTripMs: LAN_MS },
      ))
  }
}

test('one that a write has moved keeps its deadline', () =>
  withSites(
    async ({ sites: [site], sleep }) => {
      const db = await site.library({ requestTimeoutMs: 1000 })
      await db.put('a', 'old')
      site.runner.requests.route = () => {}
      const failed = rejects(db.transaction(BOTH), 'timeout').then(() => 'read')
      await sleep(800)
      const written = rejects(db.put('a', 'new'), 'timeout')
      assert.is(await Promise.race([failed, sleep(400)]), 'read')
      await written
    },
    { roundTripMs: LAN_MS },
  ))

test('in a named session they use the log, and so always a request number', () =>
  withLibrary(
    async ({ read, instances }) => {
      const before = instances()
      await read()
      assert.is(instances(), before + 1)
    },
    { session: 'named' },
    LAN_MS,
  ))

test('across regions, one takes a round trip, also with a write behind it', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const db = await site.library()
    await db.put('a', 'old')
    await sleep(1000)
    const later = () => sleep(1).then(() => db.put('a', 'new'))
    for (const action of [() => db.transaction(BOTH), () => Promise.all([db.transaction(BOTH), later()])]) {
      assert.is(Math.round((await site.cost<unknown>(action)).roundTrips), 1)
    }
  }))

test.run()
