import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect, type Mirror } from '../../src/client/index.ts'
import { Mirror as AnyMirror } from '../../src/client/watches/mirror.ts'
import { Change, ChangeType, isWatch, type Watch } from '../../src/consensus/execution/watch.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { KeyValueStore } from '../../src/index.ts'
import { type TestCluster, testCluster } from '../../src/testing/index.ts'
import { runOnKey } from '../support/store/sample-collections.ts'
import { rejects, throws } from '../support/throws.ts'

const test = suite('a mirror, in virtual time')

/** Runs `body` with a client of replica 2, which learns of writes long after replica 0 has acknowledged them. */
async function withFar(body: (db: Client, cluster: TestCluster<KeyValueStore>) => Promise<void>): Promise<void> {
  const roundTripMs = [
    [0, 10, 100],
    [10, 0, 100],
    [100, 100, 0],
  ]
  await using cluster = await testCluster({ machine: () => new KeyValueStore(), roundTripMs })
  await using db = await connect(cluster.replica(2))
  await body(db, cluster)
}

const contents = (mirror: Mirror) => Object.fromEntries(mirror)

test('it has the earlier writes when it is ready, and follows puts, deletions and expiries', () =>
  withFar(async (db, cluster) => {
    const writer = cluster.replica(0)
    await Promise.all([writer.put('k/a', '1'), writer.put('k/empty', ''), writer.put('other', '')])
    await using mirror = db.mirror('k/')
    throws(() => mirror.get('k/a'), ['not_ready', /await mirror.ready/])
    assert.is(mirror.ageMs, Number.POSITIVE_INFINITY)
    await mirror.ready
    assert.equal(contents(mirror), { 'k/a': '1', 'k/empty': '' })
    assert.equal(
      [mirror.size, mirror.has('k/empty'), mirror.has('k/b'), mirror.get('k/b')],
      [2, true, false, undefined],
    )
    assert.ok(mirror.ageMs < 300, `${mirror.ageMs}`)
    for (const key of ['a', 'other', 7, undefined]) throws(() => mirror.get(key as string), ['bad_command', /prefix/])
    await writer.transaction({ then: [{ delete: 'k/a' }, { put: 'k/b', value: '2', ttlMs: 1000 }] })
    await cluster.advance(300)
    assert.equal(mirror.keys().sort(), ['k/b', 'k/empty'])
    await cluster.advance(2000)
    assert.equal(mirror.keys(), ['k/empty'])
  }))

test('collections and long strings have no value, and bytes that are not UTF-8 stay exact', () =>
  withFar(async (db, cluster) => {
    const [one, other] = [Uint8Array.of(98, 0xfe), Uint8Array.of(98, 0xff)]
    await Promise.all([db.put(one, other), db.put(other, '\ufeffé'), db.hash('a/hash').set('field', '')])
    await runOnKey(cluster.replica(0), 'setbit', 'a/long', '50000', '1')
    const [text, bytes] = [db.mirror('a/'), db.mirror(Uint8Array.of(98))]
    await Promise.all([text.ready, bytes.ready])
    assert.equal([contents(text), text.getBytes('a/hash')], [{ 'a/hash': null, 'a/long': null }, null])
    bytes.getBytes(one)?.fill(0)
    assert.equal([bytes.getBytes(one), bytes.get(other), bytes.has('bþ')], [other, '\ufeffé', false])
    // Jest runs tests in another realm.
    assert.ok(bytes.has(runInNewContext('Uint8Array.of(98, 0xfe)')))
    assert.equal(bytes.keysBytes(), [one, other])
    for (const read of [() => bytes.get(one), () => [...bytes], () => bytes.keys()]) throws(read, 'malformed')
  }))

test('in an outage it keeps its copy and ages, but with a bound it throws', () =>
  withFar(async (db, cluster) => {
    await db.put('k', '1')
    const [plain, bounded] = [db.mirror('k'), db.mirror('k', { maxAgeMs: 600 })]
    await Promise.all([plain.ready, bounded.ready])
    for (let ms = 0; ms < 3000; ms += 20, await cluster.advance(20)) assert.is(bounded.get('k'), '1')
    await cluster.partition([2])
    await cluster.replica(0).put('k', '2')
    await cluster.advance(20_000)
    assert.equal([plain.get('k'), plain.ageMs > 20_000], ['1', true])
    for (const read of [() => bounded.get('k'), () => bounded.has('k'), () => bounded.size, () => [...bounded]])
      throws(read, ['not_ready', /maxAgeMs of 600/])
    await cluster.heal()
    await cluster.advance(5000)
    assert.equal([plain.get('k'), bounded.get('k')], ['2', '2'])
  }))

test('`updates` misses no change while its consumer is busy, and ends with its signal or the mirror', () =>
  withFar(async (db, cluster) => {
    const [mirror, stop] = [db.mirror('k'), new AbortController()]
    const slowly = async () => {
      const value = mirror.get('k')
      await cluster.sleep(1000)
      return value
    }
    const slow = Array.fromAsync(mirror.updates(), slowly)
    const stopped = Array.fromAsync(mirror.updates({ signal: stop.signal }), () => mirror.get('k'))
    await mirror.ready
    for (const value of ['1', '2', '3']) await db.put('k', value)
    await cluster.advance(8000)
    stop.abort()
    assert.equal(await stopped, [undefined, '1', '2', '3'])
    mirror.close()
    assert.equal(await slow, [undefined, '3'])
    assert.is(mirror.get('k'), '3')
  }))

test('`return` ends `updates` at once, as `Readable.from` requires, and the mirror goes on', () =>
  withFar(async (db, cluster) => {
    const mirror = db.mirror('k')
    const updates = mirror.updates()
    await updates.next()
    const ending = Promise.all([updates.next(), updates.return()]).then(([{ done }]) => done)
    assert.is(await Promise.race([ending, cluster.sleep(1)]), true)
    await db.put('k', '1')
    await cluster.advance(100)
    assert.is(mirror.get('k'), '1')
  }))

test('an error ends `ready` and `updates`, and is the cause of later lookups that throw', () =>
  withFar(async (db, cluster) => {
    const bounded = db.mirror('k', { maxAgeMs: 600 })
    await bounded.ready
    const requests = requestsOf(cluster.replica(2))
    const read = requests.read.bind(requests)
    requests.read = (group, mode, respond, ...rest) =>
      isWatch(group)
        ? respond({ outcome: 'refused', code: 'forbidden', message: '' })
        : read(group, mode, respond, ...rest)
    await rejects(Array.fromAsync(bounded.updates()), 'forbidden')
    await rejects(db.mirror('k').ready, 'forbidden')
    // The runner fails on an unhandled rejection.
    db.mirror('k')
    await cluster.advance(1000)
    const lookUp = async () => bounded.size
    assert.is(await lookUp().catch(({ cause }) => cause.code), 'forbidden')
    await rejects(db.mirror('k', { signal: AbortSignal.abort() }).ready, 'closed')
    throws(() => db.mirror('k', { token: '' } as never), ['bad_command', /a mirror accepts only/])
  }))

test('`leaders()` tells its age too', () =>
  withFar(async (db, cluster) => {
    const leaders = db.leaders('job', { maxAgeMs: 600 })
    assert.is(leaders.ageMs, Number.POSITIVE_INFINITY)
    assert.equal([(await leaders.next()).value, leaders.ageMs < 600], [null, true])
    const next = leaders.next()
    for (let ms = 0; ms < 3000; ms += 50, await cluster.advance(50)) assert.ok(leaders.ageMs <= 600, `${leaders.ageMs}`)
    await cluster.partition([2])
    await using other = await connect(cluster.replica(0))
    await other.elect('job')
    await cluster.advance(5000)
    assert.ok(leaders.ageMs > 5000)
    await cluster.heal()
    assert.equal([(await next).value?.term, leaders.ageMs < 600], [1, true])
  }))

test('while it reloads it keeps the old copy with its age, and drops the changes before `compacted`', async () => {
  const change = (type: number, key = '') => new Change({ type, key: Buffer.from(key), value: Buffer.from('v') })
  const { put, compacted, current } = ChangeType
  const seen: unknown[] = []
  async function* batches() {
    for (const batch of [
      { changes: [change(put, 'old'), change(current)], ageMs: () => 7 },
      { changes: [change(put, 'part'), change(compacted), change(put, 'first')] },
      { changes: [change(compacted), change(put, 'new')], ageMs: () => 5 },
      { changes: [change(current)], ageMs: () => 3 },
    ]) {
      yield batch
      seen.push([mirror.keys(), mirror.ageMs])
    }
  }
  const mirror = new AnyMirror({ batches } as unknown as Watch, '', undefined)
  await Array.fromAsync(mirror.updates())
  assert.equal(seen, [
    [['old'], 7],
    [['old'], 7],
    [['old'], 7],
    [['new'], 3],
  ])
})

test.run()
