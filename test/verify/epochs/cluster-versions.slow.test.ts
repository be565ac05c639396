import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { World } from '../simulator/cluster/world.ts'
import { bootstrapped, emptied, load, type Replica, reached, settled, startLearner } from './steps.ts'

/** Upgrades of the cluster version (protocol.md §11). */
const test = suite('cluster versions')

const UPGRADE = { kind: 'upgrade' } as const

const versionOf = ({ runner }: Replica) => runner?.members?.clusterVersion

/** Restarts a replica with this binary, and waits until it participates. */
async function restart(world: World, replica: Replica, binary = world.binaries.later): Promise<void> {
  replica.crash()
  replica.binary = binary
  replica.start()
  await reached(world, () => replica.ready && world.running.every(({ ready }) => ready), 'it takes part again')
}

test('members get the new binary one by one, may roll back, and upgrade together', async () => {
  const world = await bootstrapped(3)
  const unload = load(world)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of [zero, one]) await restart(world, replica)
  assert.is(await settled(world, zero.change(UPGRADE)), 'bad_change', 'one runs the earlier program')
  await restart(world, one, world.binaries.earlier)
  for (const replica of [one, two]) await restart(world, replica)
  for (const replica of world.replicas) assert.equal(versionOf(replica), world.binaries.earlier)
  assert.is(await settled(world, two.change(UPGRADE)), null)
  await reached(world, () => world.running.every((one) => one.ready && one.epoch === 1), 'the next epoch')
  for (const replica of world.replicas) {
    assert.equal(versionOf(replica), world.binaries.later)
    assert.not(replica.mayRollBack)
  }
  assert.is(await settled(world, two.change(UPGRADE)), null, 'there is nothing more')
  assert.is(two.epoch, 1)
  for (const replica of world.replicas) await restart(world, replica)
  await unload()
})

test('the cluster upgrades automatically after all members have supported the version for long enough', async () => {
  const world = await bootstrapped(3, { upgradeAfterMs: 5000 })
  const unload = load(world)
  for (const replica of world.replicas) await restart(world, replica)
  await world.run(3000)
  assert.is(world.epochs.latest, 0)
  await reached(world, () => world.running.every((one) => one.ready && one.epoch === 1), 'the next epoch')
  await unload()
})

test('the cluster does not upgrade automatically while one member disables that', async () => {
  const world = await bootstrapped(3, { upgradeAfterMs: 1000, never: 1 })
  for (const replica of world.replicas) await restart(world, replica)
  await world.run(20_000)
  assert.is(world.epochs.latest, 0)
  assert.is(await settled(world, (world.replicas[0] as Replica).change(UPGRADE)), null)
})

/** An upgrade begins at once only if its member has been ready for long enough to know its followers. */
const FOLLOWERS_KNOWN_MS = 3000

test('a member that rolls back after reporting support for a version blocks the upgrade', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of world.replicas) await restart(world, replica)
  await world.run(FOLLOWERS_KNOWN_MS)
  // The replica is partitioned until it runs the old binary.
  for (const other of [zero, one]) world.network.cut(other.memberId, two.memberId, 'silent')
  const upgraded = zero.change(UPGRADE)
  await world.run(20)
  two.crash()
  two.binary = world.binaries.earlier
  two.start()
  for (const other of [zero, one]) world.network.heal(other.memberId, two.memberId)
  assert.is(await settled(world, upgraded), 'bad_change')
  await reached(world, () => world.running.every(({ ready }) => ready), 'all take part')
  for (const replica of world.replicas) assert.equal(versionOf(replica), world.binaries.earlier)
  assert.not(zero.mayRollBack, 'it has written the level down')
  await restart(world, two)
  assert.is(await settled(world, two.change(UPGRADE)), null)
})

test('a replica that joins with the old binary between the two steps also blocks the upgrade', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of world.replicas) await restart(world, replica)
  await world.run(FOLLOWERS_KNOWN_MS)
  const earlier = await startLearner(world)
  // The replica records the version immediately, but its confirmation is delayed.
  world.network.cut(two.memberId, zero.memberId, 'silent')
  const upgraded = zero.change(UPGRADE)
  assert.is(await settled(world, one.change({ kind: 'add', address: earlier.address })), null)
  world.network.heal(two.memberId, zero.memberId)
  assert.is(await settled(world, upgraded), 'bad_change')
  await reached(world, () => world.running.length === 4 && earlier.ready, 'all take part')
  assert.equal(versionOf(earlier), world.binaries.earlier)
})

test('a forced upgrade proceeds without a member, which follows with the new binary', async () => {
  const world = await bootstrapped(3)
  const unload = load(world)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  for (const replica of [zero, one]) {
    replica.crash()
    replica.binary = world.binaries.later
    replica.start()
    await reached(world, () => zero.ready && one.ready, 'both take part')
  }
  assert.is(await settled(world, zero.change(UPGRADE)), 'bad_change', 'one is away')
  assert.is(await settled(world, zero.change(UPGRADE, true)), null)
  two.start()
  await world.run(5000)
  assert.not(two.ready, 'the earlier program is not let in')
  await restart(world, two)
  assert.equal(versionOf(two), world.binaries.later)
  await unload()
})

test('a member that runs the old binary stops before the change, and continues with the new one', async () => {
  const world = await bootstrapped(3)
  const unload = load(world)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of [zero, one]) await restart(world, replica)
  two.exemptions.add('outdated')
  assert.is(await settled(world, one.change(UPGRADE, true)), null)
  await reached(world, () => two.ended === 'outdated' || two.binary === world.binaries.later, 'it stops')
  two.exemptions.clear()
  two.binary = world.binaries.later
  two.start()
  await reached(world, () => world.running.length === 3 && two.ready, 'it takes part again')
  assert.equal(versionOf(two), world.binaries.later)
  await unload()
})

test('the old binary is outdated even if only the checkpoint has the new version so far', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of [zero, one, two]) await restart(world, replica)
  assert.is(await settled(world, one.change(UPGRADE)), null)
  await reached(world, () => two.ready && two.epoch === 1, 'the next epoch')
  // A member that missed a forced upgrade writes the checkpoint first, and may crash before it records the version.
  two.crash()
  two.directory.requiredVersion = world.binaries.earlier
  two.binary = world.binaries.earlier
  two.exemptions.add('outdated')
  two.start()
  await reached(world, () => two.ended === 'outdated', 'it stops')
  await restart(world, two)
  assert.not(two.mayRollBack)
})

test('a replica that belongs to no cluster, or runs the old binary, cannot upgrade a cluster', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const waiting = await startLearner(world)
  assert.is(await settled(world, waiting.change(UPGRADE)), 'not_ready')
  waiting.crash()
  for (const replica of [one, two]) await restart(world, replica)
  assert.is(await settled(world, zero.change(UPGRADE, true)), 'bad_change')
  assert.ok(zero.mayRollBack, 'its program opens its directory')
  assert.ok(zero.ready)
})

test('concurrent upgrades on several members start one epoch', async () => {
  const world = await bootstrapped(3)
  for (const replica of world.replicas) await restart(world, replica)
  const upgraded = world.replicas.map((replica) => settled(world, replica.change(UPGRADE)))
  await Promise.all(upgraded)
  await world.run(5000)
  for (const replica of world.replicas) {
    assert.equal(versionOf(replica), world.binaries.later)
    assert.is(replica.epoch, 1)
  }
})

async function replaceWithNewerBinary(crashes: boolean): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of [zero, one]) await restart(world, replica)
  two.crash()
  const later = emptied(world, two, 2)
  later.crash()
  later.binary = world.binaries.later
  later.directory.requiredVersion = world.binaries.later
  later.start()
  await world.run(5000)
  if (crashes) later.directory.addedVersionMs = 60_000
  assert.is(await settled(world, one.change({ kind: 'replace', id: 2, address: later.address })), null)
  if (crashes) {
    await reached(world, () => later.directory.durableEpoch === 1, 'it joins')
    later.crash()
    later.directory.addedVersionMs = 0
    later.start()
  }
  await reached(world, () => later.ready && zero.ready && one.ready, 'it takes part')
  await world.run(3000)
  for (const replica of [zero, one, later]) assert.ok(replica.mayRollBack, `replica ${replica.id}`)
}

test('a replica that would have bootstrapped with a newer version adopts that of the cluster it joins', () =>
  replaceWithNewerBinary(false))

test('it also adopts that version if it crashes between its first checkpoint and the write of the version', () =>
  replaceWithNewerBinary(true))

test('a replica that crashes after an upgrade, before recording the version, records it on restart', async () => {
  const world = await bootstrapped(3)
  for (const replica of world.replicas) await restart(world, replica)
  const [zero] = world.replicas as [Replica]
  assert.is(await settled(world, zero.change(UPGRADE)), null)
  zero.crash()
  zero.directory.requiredVersion = world.binaries.earlier
  zero.start()
  await reached(world, () => zero.ready, 'it takes part again')
  assert.not(zero.mayRollBack)
})

test.run()
