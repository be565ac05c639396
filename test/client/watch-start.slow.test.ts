import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect, type Watch } from '../../src/client/index.ts'
import { isWatch } from '../../src/consensus/execution/watch.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import type { ErrorCode } from '../../src/core/base/errors.ts'
import { KeyValueStore, type Replica } from '../../src/index.ts'
import { type TestCluster, testCluster } from '../../src/testing/index.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { rejects } from '../support/throws.ts'
import { until } from '../support/until.ts'

const test = suite('the start of a watch')

const TIMEOUT_MS = 4000

type Source = Pick<Client, 'watch' | 'put' | 'get'>

/** An idle watch gets an empty batch every 5 s, so this many end the wait for a change that was missed. */
const MAX_BATCHES = 25

/** Returns the events up to the batch that completes the value `end`, and the event `last`. */
async function eventsOf(watch: Watch, last = 'end'): Promise<string[]> {
  const events: string[] = []
  let batches = 0
  for await (const { changes } of watch.batches()) {
    events.push(...changes.map(({ type, value }) => (type === 'put' ? String(value) : type)))
    if ((events.includes('end') && events.includes(last)) || ++batches === MAX_BATCHES) break
  }
  return events
}

/** Makes the replica refuse watches, until the result is called. */
function refuseWatches(replica: Replica, code: ErrorCode): () => void {
  const requests = requestsOf(replica)
  const { read } = requests
  requests.read = (group, mode, respond, ...rest) => {
    if (isWatch(group)) respond({ outcome: 'refused', code, message: 'refused by the test' })
    else read.call(requests, group, mode, respond, ...rest)
  }
  return () => {
    requests.read = read
  }
}

/** Runs `body` in virtual time with each kind of writer, at replica 0. */
async function withEach(body: (source: Source, cluster: TestCluster<KeyValueStore>, name: string) => Promise<void>) {
  for (const name of ['replica', 'ordered replica', 'client', 'client without a session', 'client with a name']) {
    const options = { requestTimeoutMs: TIMEOUT_MS }
    const cluster = await testCluster({ ...options, machine: () => new KeyValueStore(), ordered: /^ord/.test(name) })
    const session = name.endsWith('name') ? 'name' : name === 'client'
    try {
      const replica = cluster.replica(0)
      await body(name.endsWith('replica') ? replica : await connect(replica, { ...options, session }), cluster, name)
    } finally {
      await cluster.close()
    }
  }
}

test('a watch covers the writes that its client makes before the iteration, over the network too', async () => {
  for (const count of [1, 3]) {
    const replicas = await Replicas.open({ count })
    const db = await connect(replicas.urls)
    for (const [i, source] of [db, db.withSignal(new AbortController().signal), replicas.replica(0)].entries()) {
      const watch = source.watch(`k${i}`)
      for (const value of ['1', '2']) await source.put(`k${i}`, value)
      const events = eventsOf(watch)
      await until(() => watch.token !== '', 'the start')
      await source.put(`k${i}`, 'end')
      assert.equal(await events, ['1', '2', 'end'])
    }
    await db.close()
    await replicas.close()
  }
})

test('it covers the writes of the same turn, whose order stays, and with `present` those that leave no key', () =>
  withEach(async (source, _, name) => {
    const [watch, present] = [source.watch('k'), source.watch('k', { present: true })]
    await Promise.all(['1', '2', '3'].map((value) => source.put('k', value)))
    await source.put('k', 'end')
    const [events, listed] = [await eventsOf(watch), await eventsOf(present, 'current')]
    assert.equal(name === 'replica' ? events.sort() : events, ['1', '2', '3', 'end'], name)
    assert.equal(listed.sort(), ['1', '2', '3', 'current', 'end', 'end'], name)
  }))

test('after `ready` it covers the writes of others, and so does its token', () =>
  withEach(async (source, cluster, name) => {
    const watch = source.watch('k')
    await watch.ready
    const { token } = watch
    for (const value of ['1', 'end']) await cluster.replica(1).put('k', value)
    const resumed = source.watch('k', { token })
    await resumed.ready
    for (const one of [watch, resumed]) assert.equal(await eventsOf(one), ['1', 'end'], name)
  }))

test('while the start is retried, later writes wait, but neither reads nor earlier writes do', () =>
  withEach(async (source, cluster, name) => {
    const accept = refuseWatches(cluster.replica(0), 'not_ready')
    const earlier = source.put('other', 'earlier')
    const watch = source.watch('k')
    const startMs = cluster.now
    await earlier
    const later = source.put('k', 'end')
    await cluster.advance(TIMEOUT_MS / 8)
    assert.equal([await source.get('other'), await source.get('k')], ['earlier', null], name)
    assert.ok(cluster.now - startMs < TIMEOUT_MS / 4, name)
    accept()
    await later
    assert.equal(await eventsOf(watch), ['end'], name)
  }))

test('a write that cannot wait longer succeeds, and the watch begins with `compacted`', () =>
  withEach(async (source, cluster, name) => {
    const accept = refuseWatches(cluster.replica(0), name.endsWith('replica') ? 'not_ready' : 'busy')
    const watches = [source.watch('k'), source.watch('k', { present: true })]
    await source.put('k', '1')
    const waitedMs = cluster.now
    await source.put('k', 'end')
    assert.ok(cluster.now - waitedMs < 100, `${name}: later writes do not wait again`)
    accept()
    for (const watch of watches) assert.equal(await eventsOf(watch, 'current'), ['compacted', 'end', 'current'], name)
  }))

test('a token from before that `compacted` was consumed resumes with it, however often', () =>
  withEach(async (source, cluster, name) => {
    const accept = refuseWatches(cluster.replica(0), 'not_ready')
    const watch = source.watch('k')
    await source.put('k', 'end')
    accept()
    await watch.ready
    const resumed = source.watch('k', { token: source.watch('k', { token: watch.token }).token, consistency: 'stale' })
    assert.equal(await eventsOf(resumed, 'current'), ['compacted', 'end', 'current'], name)
    assert.equal(await eventsOf(source.watch('k', { token: resumed.token }), 'current'), ['end', 'current'], name)
  }))

test('a start that takes long is no reason for `compacted`, unless a write has passed it', () =>
  withEach(async (source, cluster, name) => {
    const accept = refuseWatches(cluster.replica(0), 'not_ready')
    const watch = source.watch('k')
    await cluster.advance(2 * TIMEOUT_MS)
    await source.get('k')
    accept()
    await watch.ready
    await source.put('k', 'end')
    assert.equal(await eventsOf(watch), ['end'], name)
  }))

test('a watch that fails or is closed releases the writes, and rejects only for those who ask', () =>
  withEach(async (source, cluster, name) => {
    const startMs = cluster.now
    const accept = refuseWatches(cluster.replica(0), 'forbidden')
    // The runner fails on an unhandled rejection, which the third one would cause.
    const [awaited, iterated] = [source.watch('k'), source.watch('k'), source.watch('k')] as [Watch, Watch, Watch]
    await source.put('k', '1')
    await rejects(awaited.ready, 'forbidden')
    await rejects(eventsOf(iterated), 'forbidden')
    accept()
    refuseWatches(cluster.replica(0), 'not_ready')
    source.watch('k').close()
    const closed = source.watch('k')
    const write = source.put('k', '2')
    await cluster.advance(10)
    closed.close()
    await Promise.all([write, closed.ready])
    assert.equal(await eventsOf(closed), [], name)
    assert.ok(cluster.now - startMs < TIMEOUT_MS / 4, name)
  }))

test('a waiter for a lock and an observer of an election delay no write of their client', async () => {
  const cluster = await testCluster({ machine: () => new KeyValueStore() })
  const [db, other] = [await connect(cluster.replica(0)), await connect(cluster.replica(1))]
  await other.lock('theirs')
  const mine = await db.lock('mine', { ttlMs: 1000 })
  refuseWatches(cluster.replica(0), 'busy')
  const waiting = [db.lock('theirs').catch(() => {}), db.leaders('job').next()]
  await cluster.advance(4000)
  assert.ok(mine.held)
  await cluster.close()
  await Promise.all(waiting)
})

test('a start that one replica refuses moves to the next, and still covers the writes', async () => {
  for (const code of ['busy', 'not_ready'] as const) {
    const replicas = await Replicas.open()
    const db = await connect(replicas.urls, { requestTimeoutMs: 600_000 })
    refuseWatches(replicas.replica(0), code)
    const watch = db.watch('k')
    await Promise.all([db.put('k', '1'), db.put('k', 'end')])
    assert.equal(await eventsOf(watch), ['1', 'end'], code)
    await db.close()
    await replicas.close()
  }
})

test.run()
