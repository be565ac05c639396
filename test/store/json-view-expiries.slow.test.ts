import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup, MAX_GROUP_BYTES } from '../../src/consensus/execution/groups.ts'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { ResultReader, Status } from '../../src/consensus/execution/results.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { agreedTime, connect, jsonMachine, type Tx, type View } from '../../src/index.ts'
import { jsonCall, TEXT_AT } from '../../src/store/json/call.ts'
import { testCluster } from '../../src/testing/index.ts'
import { rejects } from '../support/throws.ts'
import { STEP_COMMANDS, type Step } from './transaction-steps.ts'

const test = suite('the undeclared keys of a view that have expired')

const KEYS = 1500
const indexes = Array.from({ length: KEYS }, (_, i) => i)
const keys = () => ['{c}']
const at = (tx: View, i: number | string) => tx.get(`{c}${i}`) ?? null

let runs = 0

const machine = jsonMachine({
  ...STEP_COMMANDS,
  fill: {
    keys: (tag: string) => [`{${tag}}`],
    update(tx: Tx, tag: string, atMs: number, stepMs: number) {
      for (const i of indexes) tx.redis('set', `{${tag}}${i}`, i, 'PXAT', atMs + Math.floor(i * stepMs))
      tx.redis('sadd', `{${tag}}`, ...indexes)
    },
  },
  byChance: { keys, view: (tx: View) => tx.redis('srandmember', '{c}', 20).map((i: string) => at(tx, i)) },
  byTime: {
    keys,
    view: (tx: View, _padding?: string) => indexes.slice(0, 20).map((i) => at(tx, (20 * agreedTime() + i) % KEYS)),
  },
  byPointer: { keys, view: (tx: View) => (tx.get('{c}to') ?? []).map((i: number) => at(tx, i)) },
  costly: {
    keys,
    view(tx: View) {
      for (let i = 0; i < 25; i++) tx.get('{c}large')
      return indexes.slice(0, 20).map((i) => at(tx, i))
    },
  },
  present: {
    keys,
    view(tx: View) {
      runs++
      return { timeMs: agreedTime(), present: indexes.filter((i) => tx.get(`{c}${i}`) !== undefined) }
    },
  },
})

/** A cluster in which the keys of `{c}` have just expired, and most of them are still stored. */
async function lagging(options: { readonly maxCommandWorkMs?: number; readonly followers?: number } = {}) {
  const cluster = await testCluster({ machine, ...options })
  const atMs = cluster.now + 1000
  await Promise.all([...'abcd'].map((tag) => cluster.replica(0).call('fill', tag, atMs, 0)))
  const filledBytes = cluster.replica(0).metrics().liveBytes as number
  const expire = async () => {
    await cluster.advance(atMs - cluster.now)
    while ((await cluster.replica(1).get(`{c}${KEYS - 1}`)) !== null) await cluster.advance(1)
    assert.ok((cluster.replica(1).metrics().liveBytes as number) > 0.7 * filledBytes, 'most keys are still stored')
  }
  return Object.assign(cluster, { atMs, expire })
}

const ABSENT = new Array(20).fill(null)

for (const name of ['byChance', 'byTime', 'costly'] as const) {
  test(`are absent for the view ${name}`, async () => {
    await using cluster = await lagging({ maxCommandWorkMs: 5000 })
    if (name === 'costly') await cluster.replica(0).put('{c}large', JSON.stringify('x'.repeat(1e6)))
    await cluster.expire()
    assert.equal(await cluster.replica(1).call(name), ABSENT)
  })
}

test('are absent in the log, behind a write that its replica did not have, and the session goes on', async () => {
  await using cluster = await lagging()
  const db = await connect(cluster.replica(1))
  await db.increment('n')
  await cluster.expire()
  const calls = [db.call('do', ['{c}'], ['put', '{c}to', indexes.slice(0, 20)]), db.call('byPointer')]
  assert.equal(await Promise.all([...calls, db.increment('n')]), [[null], ABSENT, 2])
  assert.is(await db.increment('n'), 3)
})

test('are all absent although one attempt cannot name them all', async () => {
  await using cluster = await lagging()
  await cluster.expire()
  assert.equal((await cluster.replica(1).call('present')).present, [])
})

test('are absent for the client of a follower, in a read-only cluster', async () => {
  await using cluster = await lagging({ followers: 1 })
  await cluster.replica(0).change({ kind: 'writes', isReadOnly: true })
  await cluster.expire()
  assert.equal(await cluster.replica(3).call('byChance'), ABSENT)
})

test('include one that only Redis commands can name', async () => {
  await using cluster = await lagging()
  await cluster.replica(0).call('do', ['{c}'], ['redis', 'set', 'locks/{c}é', 1, 'PXAT', cluster.atMs])
  await cluster.expire()
  const gets = indexes.slice(0, 20).map((i): Step => ['get', `{c}${i}`])
  assert.equal(await cluster.replica(1).call('see', ['{c}'], ['redis', 'get', 'locks/{c}é'], ...gets), [
    null,
    ...ABSENT,
  ])
})

test('refuse a view whose call has no room for their names', async () => {
  await using cluster = await lagging()
  await cluster.expire()
  const call = cluster.replica(1).call('byTime', 'x'.repeat(MAX_GROUP_BYTES - 100))
  await rejects(call, 'too_large')
})

test('do not starve a view while they expire all the time, and are gone in the order of their times', async () => {
  await using cluster = await testCluster({ machine })
  const atMs = cluster.now + 100
  await cluster.replica(0).call('fill', 'c', atMs, 0.2)
  await cluster.advance(150)
  for (let i = 0; i < 12; i++) {
    const { timeMs, present } = await cluster.replica(i % 3).call('present')
    const first = present[0] as number
    assert.equal(present, indexes.slice(first))
    assert.ok(first % 5 === 0 && atMs + first / 5 > timeMs - 20, `key ${first} is the first at ${timeMs - atMs}`)
  }
})

test('cost no second run of a view that reads none, or that may lag', async () => {
  await using cluster = await lagging()
  await cluster.expire()
  runs = 0
  assert.ok((await cluster.replica(1).callLocal('present', [], { consistency: 'stale' })).present.length > 0)
  assert.ok((await cluster.replica(1).callLocal('present', [])).present.length > 0)
  await cluster.replica(1).call('fill', 'c', cluster.now + 60_000, 0)
  assert.is((await cluster.replica(1).call('present')).present.length, KEYS)
  assert.is(runs, 3)
})

test('are not named to a client, whose user may have no role for them', async () => {
  await using cluster = await lagging()
  await cluster.expire()
  const group = encodeGroup([jsonCall('byChance', []).command, jsonCall('see', [['{c}']]).command])
  const results = new Promise<ResultReader>((resolve) => {
    requestsOf(cluster.replica(1)).submit(group, (response) => {
      if (response.outcome === 'done') resolve(new ResultReader(response.results.slice()))
    })
  })
  await cluster.advance(100)
  const [reader, found] = [await results, [] as unknown[]]
  while (reader.next()) found.push([reader.status, reader.result.length])
  assert.equal(found, [
    [Status.crowded, 0],
    [Status.applied, 3],
  ])
})

test('can be named only by a view, and only within its tags', () => {
  const store = machine.create()
  const names = ['{c}1', '{d}1', 'locks/{c}', 'plain']
  const puts = names.toSpliced(2, 1).map((name) => ['put', name, 1, { ttlMs: 1000 }])
  const [{ command }, result] = [jsonCall('do', [['{c}', '{d}', 'plain'], ...puts]), new ResultBuffer()]
  store.stamp(command, 0, command.length, () => 5000)
  result.begin()
  store.apply(command, 0, command.length, result)
  const expiries = (name: string, named: unknown) => {
    const call = Buffer.from('\0'.repeat(TEXT_AT) + JSON.stringify([name, [['{c}']], named]))
    return store.expiries.before(call, 0, call.length, 6000).length
  }
  const counts = [expiries('see', [...names, 1, '']), expiries('see', '{c}1'), expiries('do', names)]
  assert.equal(counts, [1, 0, 0])
})

test.run()
