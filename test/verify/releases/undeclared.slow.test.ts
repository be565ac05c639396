import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { testCluster } from '../../../src/testing/index.ts'
import { rejects } from '../../support/throws.ts'
import { ARGUMENT, charge, checkpoint, EDITS, FIRST, PLAIN, PRICE, release, spent } from './credits.ts'

/**
 * A replica journals checksums of the changes that calls have made. A release that replays those calls with other
 * effects computes other checksums, and must refuse to start.
 */
const test = suite('a command that changes without a version')

/** What the first release charges for each order. */
const PRICES = { plain: FIRST(PLAIN), large: FIRST(PRICE.order) }

const first = release(FIRST)
const MISMATCH = ['replay_mismatch', /release of the application and the Node version that last ran/] as const

for (const { name, pricing, order } of EDITS) {
  test(`${name} is refused at each start, and the previous release finds its data intact`, async () => {
    const cluster = await testCluster({ machine: first })
    let total = 0
    for (let i = 0; i < 50; i++) total += await charge(cluster, i % 3, order)
    await rejects(cluster.deploy(release(pricing)), MISMATCH)
    await rejects(cluster.restart(0), MISMATCH)
    await cluster.deploy(first, [0])
    assert.equal(await spent(cluster), [total, total, total])
    await cluster.close()
  })
}

test('a rollback is refused once a new argument has been used', async () => {
  const cluster = await testCluster({ machine: first })
  await charge(cluster, 0, PLAIN)
  // The second release makes these orders free. The first one would charge for them in its replay.
  await cluster.deploy(release(ARGUMENT.pricing))
  for (let i = 0; i < 20; i++) await charge(cluster, 0, ARGUMENT.order)
  await rejects(cluster.deploy(first), MISMATCH)
  await cluster.deploy(release(ARGUMENT.pricing), [0])
  assert.equal(await spent(cluster), Array(3).fill(PRICES.plain))
  await cluster.close()
})

// Of three replicas, the coordinator of the call (0) need not refuse. It has waited for its commit record and writes
// nothing afterwards, so its journal has no checksum of that call.
for (const [replicas, refusing] of [
  [1, [0]],
  [3, [1, 2]],
] as const) {
  test(`a majority of ${replicas} refuses after a power loss, although no write followed the call`, async () => {
    const cluster = await testCluster({ machine: first, replicas })
    await charge(cluster, 0, PRICE.order)
    await cluster.advance(500)
    for (const id of cluster.replicas.keys()) await cluster.crash(id)
    for (const id of refusing) await rejects(cluster.deploy(release(PRICE.pricing), [id]), MISMATCH, `replica ${id}`)
    await cluster.close()
  })
}

test('a replica that crashes under a load that never pauses refuses too', async () => {
  const cluster = await testCluster({ machine: first })
  await charge(cluster, 0, PRICE.order)
  for (const endMs = cluster.now + 150; cluster.now < endMs;) await charge(cluster, 0, PLAIN)
  await cluster.crash(0)
  await rejects(cluster.deploy(release(PRICE.pricing), [0]), MISMATCH)
  await cluster.close()
})

test('calls that a replica has only caught up with are covered', async () => {
  const cluster = await testCluster({ machine: first })
  await cluster.crash(2)
  await charge(cluster, 0, PRICE.order)
  await cluster.restart(2)
  await cluster.advance(500)
  await cluster.crash(2)
  await rejects(cluster.deploy(release(PRICE.pricing), [2]), MISMATCH)
  await cluster.close()
})

test('calls in a checkpoint are not replayed, and keep their effects', async () => {
  const cluster = await testCluster({ machine: first })
  await charge(cluster, 0, PRICE.order)
  for (const id of [0, 1, 2]) await checkpoint(cluster, id)
  await cluster.deploy(release(PRICE.pricing))
  assert.equal(await spent(cluster), Array(3).fill(PRICES.large))
  await cluster.close()
})

test('a release that has never become ready does not prevent the rollback', async () => {
  const cluster = await testCluster({ machine: first })
  await charge(cluster, 0, PRICE.order)
  await charge(cluster, 0, PLAIN)
  for (const id of [0, 1, 2]) await cluster.crash(id)
  // The crash came before the checksums of these calls were journaled, so the wrong release starts.
  await cluster.deploy(release(PRICE.pricing), [0])
  await cluster.advance(500)
  await cluster.deploy(first)
  assert.equal(await spent(cluster), Array(3).fill(PRICES.large + PRICES.plain))
  await cluster.close()
})

test.run()
