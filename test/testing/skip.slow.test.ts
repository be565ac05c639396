import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { agreedTime, connect, jsonMachine, type Tx } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'
import { rejects } from '../support/throws.ts'
import { reduced } from '../support/volumes.ts'

const test = suite('skipping time in a test cluster')

const HOUR_MS = 3_600_000

/** Each run of a job appends its name and its lateness to one feed, and schedules the next run. */
const machine = jsonMachine({
  job: {
    keys: (name: string) => [name, 'runs'],
    update(tx: Tx, name: string, dueMs: number, everyMs: number) {
      if (tx.get(name) === 'broken') (null as unknown as Tx).get(name)
      tx.append('runs', { name, dueMs, lateMs: agreedTime() - dueMs })
      if (everyMs > 0) tx.schedule(name, dueMs + everyMs, 'job', name, dueMs + everyMs, everyMs)
    },
  },
})

type Run = { readonly name: string; readonly dueMs: number; readonly lateMs: number }

async function runsIn(replica: Parameters<typeof connect>[0] & object): Promise<Run[]> {
  await using db = await connect(replica)
  return (await db.feed<Run>('runs').last(1000)).map(({ event }) => event).reverse()
}

test('recurring jobs run as often as they would have, on time and in order', async () => {
  await using cluster = await testCluster({ machine, followers: 1 })
  const [hours, { now }] = [reduced(720, 12), cluster]
  await cluster.replica(0).call('job', 'hourly', now, HOUR_MS)
  await cluster.replica(1).call('job', 'rare', now + 1, 5 * HOUR_MS + 700)
  const beforeMs = cluster.now
  await cluster.skip(hours * HOUR_MS + 1000)
  assert.is(cluster.now - beforeMs, hours * HOUR_MS + 1000)
  const runs = await runsIn(cluster.replica(2))
  assert.is(runs.filter(({ name }) => name === 'hourly').length, 1 + hours)
  assert.is(runs.filter(({ name }) => name === 'rare').length, Math.ceil(hours / 5))
  assert.equal(
    runs,
    runs.toSorted((a, b) => a.dueMs - b.dueMs),
  )
  assert.equal(
    runs.filter(({ lateMs }) => lateMs > 100),
    [],
  )
})

test('a majority goes on beside a member that is down or cut off, and a minority fires nothing', async () => {
  await using cluster = await testCluster({ machine })
  await cluster.replica(0).call('job', 'hourly', cluster.now, HOUR_MS)
  await cluster.partition([0])
  await cluster.skip(3 * HOUR_MS + 5000)
  await cluster.crash(0)
  await cluster.skip(2 * HOUR_MS)
  const runs = await runsIn(cluster.replica(1))
  assert.equal([runs.length, runs.filter(({ lateMs }) => lateMs > 1000)], [6, []])
  await cluster.crash(1)
  await cluster.skip(24 * HOUR_MS)
  await cluster.heal()
  await cluster.restart(1)
  await cluster.skip(60_000)
  assert.is((await runsIn(cluster.replica(1))).length, 30)
})

test('tasks sleep on the virtual clock, and their calls, watches and TTLs go on through a skip', async () => {
  await using cluster = await testCluster({ machine })
  const db = await connect(cluster.replica(0))
  const { now } = cluster
  const minutes = () => Math.round((cluster.now - now) / 60_000)
  const seen: string[] = []
  const watching = (async () => {
    for await (const { type } of db.watch('k')) {
      // After a jump, a watch may list the present keys again.
      if (type === 'put' && minutes() % 60 === 0 && seen.push(`put at ${minutes()}`) === 4) break
    }
  })()
  const task = (async () => {
    for (let i = 0; i < 2; i++) {
      await cluster.sleep(HOUR_MS)
      seen.push(`${await db.get('k')} at ${minutes()}`)
      await db.put('k', 'v', { ttlMs: HOUR_MS / 2 })
    }
  })()
  await cluster.skip(24 * HOUR_MS)
  await Promise.all([task, watching])
  assert.equal(seen, ['null at 60', 'put at 60', 'null at 120', 'put at 120'])
  const order: number[] = []
  await Promise.all([300, 100, 200].map((ms) => cluster.sleep(ms).then(() => order.push(ms))))
  assert.equal(order, [100, 200, 300])
  for (const ms of [-1, Number.NaN, '1' as never]) {
    await rejects(cluster.skip(ms), ['configuration', /invalid ms/])
    await rejects(cluster.sleep(ms), ['configuration', /invalid ms/])
  }
  await cluster.close()
  await rejects(cluster.sleep(1), ['closed', /is closed/])
})

test('a timer that fails ends the test with its stack, unless that is allowed', async () => {
  for (const allowFailedTimers of [undefined, true]) {
    const cluster = await testCluster({ machine, allowFailedTimers })
    await cluster.replica(0).call('job', 'hourly', cluster.now, HOUR_MS)
    await cluster.replica(0).put('hourly', '"broken"')
    for (const step of [() => cluster.skip(2 * HOUR_MS), () => cluster.advance(1), () => cluster.close()]) {
      if (allowFailedTimers) await step()
      else await rejects(step(), ['command_failed', /the timer "hourly" has failed.*TypeError.*\n +at \S*update/])
    }
  }
  await rejects(testCluster({ machine, allowFailedTimers: 1 as never }), ['configuration', /must be a boolean/])
})

test.run()
