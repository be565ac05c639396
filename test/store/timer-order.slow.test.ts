import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { agreedTime, jsonMachine, type Tx } from '../../src/index.ts'
import { type TestCluster, testCluster } from '../../src/testing/index.ts'

const test = suite('timers beside jobs that continue at once')

const keys = (tag: string) => [tag]
const machine = jsonMachine({
  start: {
    keys,
    update(tx: Tx, tag: string, count: number) {
      for (let job = 0; job < count; job++) tx.schedule(`${tag}${job}`, 1, 'step', tag, job)
    },
  },
  step: {
    keys,
    update(tx: Tx, tag: string, job: number) {
      tx.put(`${tag}${job}`, agreedTime())
      tx.schedule(`${tag}${job}`, 1, 'step', tag, job)
    },
  },
  later: {
    keys,
    update: (tx: Tx, tag: string, name: string, atMs: number, bytes: number) =>
      tx.schedule(tag + name, atMs, 'grow', tag, name, bytes),
  },
  grow: { keys, update: (tx: Tx, tag: string, name: string, bytes: number) => tx.put(tag + name, 'x'.repeat(bytes)) },
  cancel: { keys, update: (tx: Tx, tag: string, name: string) => tx.cancel(tag + name) },
})

type Cluster = TestCluster<ReturnType<typeof machine.create>>

const overdueOf = ({ replicas }: Cluster) => replicas.map((one) => one.metrics().timersOverdueMs)

for (const [tags, jobs, replicas] of [
  [1, 100, 3],
  [1, 49, 1],
  [1, 400, 1],
  [4, 70, 1],
] as const) {
  test(`${tags} tag(s) of ${jobs} jobs on ${replicas} member(s): all keep running, and later timers fire`, async () => {
    await using cluster = await testCluster({ machine, replicas })
    const replica = cluster.replica(0)
    const names = Array.from({ length: tags }, (_, tag) => `{${tag}}`)
    for (const tag of names) {
      await replica.call('start', tag, jobs)
      for (const name of 'abc') await replica.call('later', tag, name, cluster.now + 50, 1)
    }
    await cluster.advance(100)
    const sinceMs = cluster.now
    await cluster.advance(200)
    assert.ok(Math.max(...overdueOf(cluster)) < 200, `${overdueOf(cluster)} ms overdue`)
    const valuesOf = (suffixes: readonly unknown[]) =>
      Promise.all(names.flatMap((tag) => suffixes.map((one) => replica.get(tag + one, { consistency: 'stale' }))))
    const ranMs = await valuesOf([...new Array(jobs).keys()])
    assert.is(ranMs.filter((ms) => Number(ms) < sinceMs).length, 0)
    assert.equal(new Set(await valuesOf([...'abc'])), new Set(['"x"']))
  })
}

for (const [name, tag, isAtOnce] of [
  ['is due at once, in its tag', '{j}', true],
  ['is due at once, in another tag', '{k}', true],
  ['has a time, in its tag', '{j}', false],
  ['has a time, in another tag', '{k}', false],
] as const) {
  test(`beside a running job, a timer that lacks room and ${name}, is overdue until it is cancelled`, async () => {
    await using cluster = await testCluster({ machine, memoryLimitBytes: 1 << 18 })
    const replica = cluster.replica(0)
    await replica.put('fill', 'x'.repeat(200_000))
    await replica.call('start', '{j}', 1)
    await replica.call('later', tag, 'large', isAtOnce ? 1 : cluster.now, 100_000)
    await cluster.advance(400)
    for (const ms of overdueOf(cluster)) assert.ok(ms > 300 && ms < 500, `${ms} ms overdue`)
    await replica.call('cancel', tag, 'large')
    await cluster.advance(20)
    for (const ms of overdueOf(cluster)) assert.ok(ms < 100, `${ms} ms overdue`)
  })
}

test.run()
