import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { jsonMachine, machineVersion } from '../../../src/index.ts'
import { testCluster } from '../../../src/testing/index.ts'
import { rejects } from '../../support/throws.ts'
import { charge, declared, FIRST, PLAIN, PRICE, release, spent } from './credits.ts'

const test = suite('a command that changes with a version')

const first = release(FIRST)

test('a fix takes effect at the upgrade, and can be rolled back until then', async () => {
  const cluster = await testCluster({ machine: first })
  for (const machine of [declared(PRICE), first, declared(PRICE)]) {
    await cluster.deploy(machine)
    assert.is(await charge(cluster, 0, PRICE.order), 19)
  }
  await cluster.replica(0).change({ kind: 'upgrade' })
  assert.is(await charge(cluster, 1, PRICE.order), 29)
  await rejects(cluster.deploy(first), 'outdated')
  await cluster.deploy(declared(PRICE))
  assert.equal(await spent(cluster), [86, 86, 86])
  await cluster.close()
})

/** With this delay, an "hour" of the tests takes a second. */
const DAY = { upgradeAfterMs: 24_000 }
const hours = (count: number) => 1000 * count

for (const replicas of [1, 3]) {
  test(`with ${replicas} of them, replicas that restart several times a day upgrade after a day`, async () => {
    const cluster = await testCluster({ machine: first, replicas, ...DAY })
    await cluster.deploy(declared(PRICE))
    const sinceMs = cluster.now
    while (cluster.replica(0).machineVersion === 0 && cluster.now < sinceMs + hours(48)) {
      await cluster.deploy(declared(PRICE))
      await cluster.advance(hours(4))
    }
    const elapsedMs = cluster.now - sinceMs
    assert.ok(elapsedMs >= hours(24) && elapsedMs < hours(40), `${elapsedMs} ms`)
    await cluster.close()
  })

  test(`with ${replicas} of them, one replica that goes back to the old release resets the count`, async () => {
    const cluster = await testCluster({ machine: first, replicas, ...DAY })
    await cluster.deploy(declared(PRICE))
    await cluster.advance(hours(15))
    await cluster.deploy(first, [0])
    await cluster.advance(hours(2))
    await cluster.deploy(declared(PRICE))
    await cluster.advance(hours(15))
    assert.is(cluster.replica(0).machineVersion, 0)
    await cluster.advance(hours(12))
    assert.is(cluster.replica(0).machineVersion, 1)
    await cluster.close()
  })
}

test('a still newer version gets a day of its own', async () => {
  const cluster = await testCluster({ machine: first, ...DAY })
  for (const version of [1, 2]) {
    await cluster.deploy(release(FIRST, version))
    await cluster.advance(hours(15))
  }
  assert.is(cluster.replica(0).machineVersion, 0)
  await cluster.advance(hours(12))
  assert.is(cluster.replica(0).machineVersion, 2)
  await cluster.close()
})

test('a retired command refuses from the upgrade on, and its code can be deleted after the checkpoint', async () => {
  const pricing = () => {
    throw Object.assign(new Error('use another command'), { code: 'retired' })
  }
  const cluster = await testCluster({ machine: first, checkpointBytesPerSecond: 500_000 })
  await cluster.deploy(declared({ pricing }))
  await cluster.replica(0).put('large', new Uint8Array(500_000))
  await charge(cluster, 0, PLAIN)
  await cluster.replica(0).change({ kind: 'upgrade' })
  // The replica has no checkpoint with the state yet, so a restart replays the previous epoch.
  await cluster.crash(0)
  await rejects(cluster.deploy(release(pricing, 1), [0]), 'replay_mismatch')
  await cluster.deploy(declared({ pricing }), [0])
  await cluster.advance(2000)
  await cluster.deploy(release(pricing, 1))
  await rejects(charge(cluster, 0, PLAIN), /use another command/)
  assert.equal(await spent(cluster), [9, 9, 9])
  await cluster.close()
})

test('reads whose keys change while they are in flight see every acknowledged write', async () => {
  const keys = () => (machineVersion() < 1 ? ['old'] : ['old', 'new'])
  const add = ([old = 0, now = 0]: number[]) => ({ values: machineVersion() < 1 ? [old + 1] : [old, now + 1] })
  const commands = { add: { keys, run: add }, sum: { keys, read: ([old = 0, now = 0]: number[]) => old + now } }
  const cluster = await testCluster({ machine: jsonMachine(commands) })
  await cluster.deploy(jsonMachine(commands, { version: 1 }))
  // A member that has just restarted would delay the upgrade until it knows its followers.
  await cluster.advance(3000)
  let acknowledged = 0
  const endMs = cluster.now + 300
  const write = async (id: number) => {
    for (; cluster.now < endMs; acknowledged++) await cluster.replica(id).call('add')
  }
  const read = async (id: number) => {
    while (cluster.now < endMs) assert.ok(acknowledged <= (await cluster.replica(id).call('sum')))
  }
  await Promise.all([...[0, 1].map(write), ...[0, 1, 2].map(read), cluster.replica(0).change({ kind: 'upgrade' })])
  assert.is(await cluster.replica(2).call('sum'), acknowledged)
  assert.ok(await cluster.replica(2).get('new'))
  await cluster.close()
})

test('deploy checks its arguments before it closes a replica', async () => {
  const cluster = await testCluster({ machine: first })
  const [replica] = cluster.replicas
  await rejects(cluster.deploy(first, [0, 3]), ['configuration', /invalid id/])
  await rejects(cluster.deploy(first, 0 as never), ['configuration', /invalid ids/])
  await rejects(cluster.deploy(first.create() as never), ['configuration', /invalid machine/])
  assert.is(replica?.notReady, null)
  await cluster.close()
})

test.run()
