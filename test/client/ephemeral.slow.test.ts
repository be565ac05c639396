import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../src/client/index.ts'
import { KeyValueStore } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'
import { rejects } from '../support/throws.ts'

const test = suite('ephemeral keys')

const ttlMs = 1000
const KEY = 'svc/api/1'

async function open(replicas = 3) {
  const cluster = await testCluster({ machine: () => new KeyValueStore(), seed: 1, replicas })
  const [a, b, c] = (await Promise.all(cluster.replicas.map((replica) => connect(replica)))) as [Client, Client, Client]
  return { cluster, a, b, c, [Symbol.asyncDispose]: () => cluster.close() }
}

test('a key lives until it is released, and its renewals wake no watch', async () => {
  await using all = await open()
  const { cluster, a, b } = all
  const watch = b.watch('')
  await watch.ready
  const value = Uint8Array.of(0x61)
  {
    await using entry = await a.ephemeral(KEY, value, { ttlMs, onRestored: assert.unreachable })
    value.fill(0)
    await cluster.advance(3 * ttlMs)
    assert.equal([await b.get(KEY), (await b.keys()).keys, entry.signal.aborted], ['a', [KEY], false])
    // Any other change of the TTL is still reported.
    await b.expire(KEY, ttlMs)
  }
  const types: string[] = []
  for await (const { type } of watch) if (types.push(type) && type === 'delete') break
  assert.equal(types, ['put', 'put', 'delete'])
  await cluster.advance(ttlMs)
  assert.equal([await b.get(KEY), (await b.keys('locks/')).keys], [null, [`locks/${KEY}/ephemeral/token`]])
})

test('a key goes when its client closes, or within its TTL after its process dies', async () => {
  await using all = await open()
  const { cluster, a, b, c } = all
  const entry = await a.ephemeral('closed', '', { ttlMs })
  await b.ephemeral('dead', '', { ttlMs })
  const late = rejects(a.ephemeral('late', '', { ttlMs }), 'closed')
  await a.close()
  await late
  assert.is(entry.signal.reason.code, 'lost')
  assert.equal((await c.keys()).keys, ['dead'])
  await cluster.crash(1)
  await cluster.advance(ttlMs)
  assert.equal((await c.keys()).keys, [])
})

test('the newer owner wins although it has the same value; the older one is told, and deletes nothing', async () => {
  for (const isNoticed of [true, false]) {
    await using all = await open()
    const { cluster, a, b } = all
    const older = await a.ephemeral(KEY, 'same', { ttlMs })
    const newer = await b.ephemeral(KEY, 'same', { ttlMs, onRestored: assert.unreachable })
    if (isNoticed) await cluster.advance(ttlMs / 2)
    assert.is(older.signal.reason?.code, isNoticed ? 'lost' : undefined)
    await older.release()
    assert.equal([await a.get(KEY), newer.signal.aborted], ['same', false])
  }
})

test('after an expiry, only the newer owner puts the key back, even if the older one returns first', async () => {
  await using all = await open()
  const { cluster, a, b, c } = all
  const older = await a.ephemeral(KEY, 'older', { ttlMs })
  await cluster.partition([0])
  let restored = 0
  const newer = await b.ephemeral(KEY, 'newer', { ttlMs, onRestored: () => restored++ })
  await cluster.partition([0], [1])
  await cluster.advance(2 * ttlMs)
  await cluster.partition([1])
  await cluster.advance(3 * ttlMs)
  assert.equal([await c.get(KEY), older.signal.aborted], [null, true])
  await cluster.heal()
  await cluster.advance(3 * ttlMs)
  assert.equal([await c.get(KEY), newer.signal.aborted, restored], ['newer', false, 1])
})

test('the token of a key that was taken over is not deleted as unused during an outage', async () => {
  await using all = await open(5)
  const { cluster, a, b, c } = all
  const own = `locks/${KEY}/ephemeral`
  const older = await a.ephemeral(KEY, 'older', { ttlMs })
  await cluster.partition([0])
  const newer = await b.ephemeral(KEY, 'newer', { ttlMs })
  await b.ephemeral('once', '', { ttlMs })
  await cluster.advance(ttlMs)
  await cluster.partition([0], [1])
  await cluster.advance(2 * ttlMs)
  // This is the command of a replica that has too many tokens.
  await c.transaction({ if: [{ key: `${own}/holder`, absent: true }], then: [{ delete: `${own}/token` }] })
  await cluster.partition([1])
  await cluster.advance(3 * ttlMs)
  assert.equal([await c.get(KEY), older.signal.aborted], [null, true])
  assert.equal((await c.keys('locks/once/')).keys, ['locks/once/ephemeral/token'])
  await cluster.heal()
  await cluster.advance(3 * ttlMs)
  assert.equal([await c.get(KEY), newer.signal.aborted], ['newer', false])
  await newer.release()
  assert.equal((await c.keys(own)).keys, [`${own}/token`])
})

test('the newer owner also wins if the token is gone all the same, and the older one returns first', async () => {
  await using all = await open()
  const { cluster, a, b, c } = all
  const older = await a.ephemeral(KEY, 'older', { ttlMs })
  await cluster.partition([0])
  const newer = await b.ephemeral(KEY, 'newer', { ttlMs })
  await cluster.partition([0], [1])
  await cluster.advance(2 * ttlMs)
  const deleting = Promise.all(['holder', 'token'].map((role) => c.delete(`locks/${KEY}/ephemeral/${role}`)))
  await cluster.partition([1])
  await deleting
  // The older owner cannot know of the newer one now.
  await cluster.advance(3 * ttlMs)
  assert.is(await c.get(KEY), 'older')
  await cluster.heal()
  await cluster.advance(3 * ttlMs)
  assert.equal([await c.get(KEY), older.signal.aborted, newer.signal.aborted], ['newer', true, false])
  await newer.release()
  assert.equal([await c.get(KEY), (await c.keys('locks/')).keys], [null, []])
})

test('a key that is deleted comes back, even without its token; one that is overwritten is given up', async () => {
  await using all = await open()
  const { cluster, a, b } = all
  const own = `locks/${KEY}/ephemeral`
  const overwrites = [() => b.put(KEY, 'other'), () => Promise.all([b.delete(KEY), b.list(KEY).push('other')])]
  for (const overwrite of overwrites) {
    let restored = 0
    const entry = await a.ephemeral(KEY, 'mine', { ttlMs, onRestored: () => restored++ })
    for (const [at, keys] of [[KEY], [KEY, `${own}/holder`], [KEY, `${own}/holder`, `${own}/token`]].entries()) {
      await b.transaction({ then: keys.map((key) => ({ delete: key })) })
      await cluster.advance(ttlMs / 2)
      assert.equal([await b.get(KEY), restored], ['mine', at + 1])
    }
    await overwrite()
    await cluster.advance(ttlMs / 2)
    assert.equal([entry.signal.aborted, await b.ttl(KEY)], [true, Number.POSITIVE_INFINITY])
  }
})

test('bad input is refused, and an aborted call leaves no key', async () => {
  await using all = await open()
  const { cluster, a } = all
  await rejects(a.ephemeral(KEY, '', { ttlMs: 999 }), ['bad_command', /invalid ttlMs/])
  await rejects(a.ephemeral(KEY, '', { onRestored: 1 as never }), ['bad_command', /must be a function, got number/])
  await rejects(a.ephemeral(KEY, '', { ttl: 1 } as never), 'bad_command')
  await rejects(a.ephemeral(undefined as never, ''), ['bad_command', /invalid key/])
  await rejects(a.ephemeral('', ''), ['bad_command', /invalid key/])
  await rejects(a.ephemeral(KEY, 1 as never), ['bad_command', /invalid value/])
  await rejects(a.ephemeral('x'.repeat(8192), ''), 'too_large')
  await a.put('session', '')
  const stop = new AbortController()
  const aborted = rejects(a.withSignal(stop.signal).ephemeral(KEY, ''), 'aborted')
  await cluster.advance(0.5)
  stop.abort()
  await aborted
  await cluster.advance(50)
  assert.equal((await a.keys()).keys, ['session'])
})

test.run()
