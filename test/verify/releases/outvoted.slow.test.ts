import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { EpaxosError, StateMachine } from '../../../src/index.ts'
import { type TestClusterOptions, testCluster } from '../../../src/testing/index.ts'
import { rejects } from '../../support/throws.ts'
import { type Cluster, charge, checkpoint, FIRST, PLAIN, PRICE, release, spent } from './credits.ts'

const test = suite('an outvoted replica')

const first = release(FIRST)

/** Replica 0 runs a release with another price, which no call has exercised yet. */
async function withCanary(options: Omit<TestClusterOptions, 'machine'> = {}) {
  const failures: EpaxosError[] = []
  const onFailure = (error: Error) => void failures.push(error as EpaxosError)
  const cluster = await testCluster({ ...options, machine: first, onFailure })
  await cluster.deploy(release(PRICE.pricing), [0])
  return { cluster, failures }
}

async function untilDiffers(cluster: Cluster, id: number, peers: number): Promise<void> {
  const differs = () => `${cluster.replica(id).status().warnings}`.includes(`differs from that of ${peers} peer`)
  for (const endMs = cluster.now + 900; !differs(); await cluster.advance(1)) assert.ok(cluster.now < endMs)
}

test('it serves nothing from the moment of the vote, stops, and is healed by a rollback', async () => {
  const { cluster, failures } = await withCanary({ requestTimeoutMs: 200 })
  const canary = cluster.replica(0)
  await charge(cluster, 1, PRICE.order)
  await untilDiffers(cluster, 0, 2)
  assert.match(canary.notReady ?? 'ready', 'outvoted')
  const calls = [canary.call('spent', 'ada'), canary.get('ada', { consistency: 'stale' }), canary.backup()]
  await Promise.all(calls.map((call) => rejects(call, ['not_ready', /outvoted/])))
  assert.is(cluster.replica(1).notReady, null)
  await cluster.advance(1500)
  assert.is(failures.map(({ code }) => code).join(), 'contradiction')
  assert.match(
    failures[0]?.message ?? '',
    /majority may be .* wrong: compare the releases and the Node versions.* keep/,
  )
  await cluster.deploy(first, [0])
  assert.equal(await spent(cluster), [19, 19, 19])
  await rejects(cluster.deploy(release(PRICE.pricing), [0]), 'replay_mismatch', 'its sums count again')
  await cluster.close()
})

test('its writes in flight end as unknown, and it can be rolled back before it stops', async () => {
  const { cluster, failures } = await withCanary()
  await charge(cluster, 1, PRICE.order)
  const write = async () => {
    for (;;) await charge(cluster, 0, PLAIN, 'bob')
  }
  const { code, outcome } = await write().catch((error) => error)
  assert.equal([code, outcome], ['contradiction', 'unknown'])
  await cluster.deploy(first, [0])
  await cluster.advance(1500)
  assert.equal([await spent(cluster), failures], [[19, 19, 19], []])
  await cluster.close()
})

test('after a restart it never becomes ready, also if it must catch up first', async () => {
  const { cluster, failures } = await withCanary()
  await charge(cluster, 1, PRICE.order)
  await cluster.advance(2000)
  for (const missed of [0, 1, 20]) {
    for (let i = 0; i < missed; i++) await charge(cluster, 1, PLAIN)
    await cluster.advance(500)
    failures.length = 0
    // This resolves when the replica is ready, or has stopped.
    await cluster.restart(0)
    assert.ok(cluster.replica(0).notReady, `after ${missed} missed calls`)
    await cluster.advance(100)
    assert.is(failures[0]?.code, 'contradiction')
  }
  await cluster.close()
})

test('restarted without its peers, it serves no stale read and takes no checkpoint', async () => {
  const { cluster } = await withCanary({ checkpointIntervalBytes: 1 << 20 })
  await charge(cluster, 1, PRICE.order)
  await untilDiffers(cluster, 0, 2)
  for (const key of 'abc') await cluster.replica(1).put(key, new Uint8Array(400_000))
  await cluster.advance(1500)
  assert.ok(cluster.replica(1).metrics().checkpoints > 0, 'a checkpoint is due')
  await cluster.partition([0])
  await cluster.restart(0)
  await rejects(cluster.replica(0).get('ada', { consistency: 'stale' }), 'not_ready')
  await cluster.deploy(first, [0])
  await cluster.heal()
  assert.equal(await spent(cluster), [19, 19, 19])
  await cluster.close()
})

test('it aborts the checkpoint of a backup, so that a rollback still heals it', async () => {
  const { cluster } = await withCanary({ checkpointBytesPerSecond: 100_000 })
  await cluster.replica(1).put('large', new Uint8Array(400_000))
  await charge(cluster, 1, PRICE.order)
  await rejects(checkpoint(cluster, 0), 'not_ready')
  await cluster.advance(1500)
  await cluster.deploy(first, [0])
  assert.equal(await spent(cluster), [19, 19, 19])
  await cluster.close()
})

test('it does not carry its state into the next epoch', async () => {
  const { cluster, failures } = await withCanary()
  await charge(cluster, 1, PRICE.order)
  await untilDiffers(cluster, 0, 2)
  await cluster.replica(1).change({ kind: 'writes', isReadOnly: true })
  await cluster.advance(1500)
  assert.is(failures[0]?.code, 'contradiction')
  await cluster.deploy(first, [0])
  assert.equal(await spent(cluster), [19, 19, 19])
  await cluster.close()
})

test('in a tie neither serves, and the one that the third member agrees with becomes ready again', async () => {
  const { cluster, failures } = await withCanary()
  await cluster.crash(2)
  await cluster.advance(500)
  await charge(cluster, 1, PRICE.order)
  for (const id of [0, 1]) await untilDiffers(cluster, id, 1)
  for (const id of [0, 1]) assert.match(cluster.replica(id).notReady ?? 'ready', 'outvoted')
  await cluster.restart(2)
  await cluster.advance(2000)
  assert.equal(
    cluster.replicas.map(({ notReady }) => notReady),
    ['the replica has failed', null, null],
  )
  assert.equal([await cluster.replica(1).call('spent', 'ada'), failures.length], [19, 1])
  await rejects(cluster.deploy(release(PRICE.pricing), [1]), 'replay_mismatch', 'its sums count again')
  await cluster.close()
})

test('once it is healed, its old hash is no vote against a correct replica', async () => {
  const { cluster, failures } = await withCanary()
  await charge(cluster, 1, PRICE.order)
  await cluster.advance(2000)
  // Hashes are not compared again while there are writes.
  let isLoaded = true
  const write = async () => {
    for (; isLoaded; await cluster.replica(2).get('bob')) await charge(cluster, 2, PLAIN, 'bob')
  }
  const load = write().catch((error) => error.code)
  await cluster.deploy(first, [0])
  await checkpoint(cluster, 1)
  await cluster.deploy(release(PRICE.pricing), [1])
  await charge(cluster, 2, PRICE.order)
  await cluster.advance(400)
  isLoaded = false
  assert.equal([await load, cluster.replica(2).notReady, failures.length], [undefined, null, 1])
  await cluster.close()
})

test('rolled back to a release without checksums, it takes checkpoints again', async () => {
  const counter = (hasChecksums: boolean) => (): StateMachine => {
    let count = 0
    return {
      footprint: (_bytes, _start, _end, keys) => keys.write('count'),
      apply: () => void count++,
      snapshot: () => [Uint8Array.of(count)],
      restore([chunk]) {
        count = chunk?.[0] as number
      },
      checksums: hasChecksums ? { stateHash: () => `${count}`, stateSum: () => count } : undefined,
    }
  }
  const cluster = await testCluster({ machine: counter(false), checkpointIntervalBytes: 1 << 20, onFailure: () => {} })
  await cluster.replica(1).propose(Uint8Array.of(1))
  await cluster.deploy(counter(true), [0])
  await cluster.advance(1500)
  assert.is(cluster.replica(0).notReady, 'the replica has failed')
  await cluster.deploy(counter(false), [0])
  for (let i = 0; i < 3; i++) await cluster.replica(0).propose(new Uint8Array(400_000))
  await cluster.advance(500)
  assert.is(cluster.replica(0).metrics().checkpoints, 1)
  await cluster.close()
})

test('it sends no checkpoint to a member in an earlier epoch, which would then vote for its state', async () => {
  const { cluster } = await withCanary()
  await cluster.crash(2)
  for (const isReadOnly of [true, false]) await cluster.replica(0).change({ kind: 'writes', isReadOnly }, true)
  await charge(cluster, 0, PRICE.order)
  await checkpoint(cluster, 0)
  await untilDiffers(cluster, 0, 1)
  await cluster.crash(1)
  await cluster.restart(2)
  await rejects(cluster.replica(2).call('spent', 'ada'), 'not_ready')
  await cluster.close()
})

test.run()
