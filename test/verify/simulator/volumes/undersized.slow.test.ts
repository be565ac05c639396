import * as assert from 'uvu/assert'
import { deleteCommand, getCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { suite } from '../../../support/suite.ts'
import { settled } from '../../epochs/steps.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import { MIB, VolumeCluster } from './volume-cluster.ts'

const test = suite('a volume that is too small for the data')

/** The data take 1.25 MiB, and the limit of a small volume is 1 MiB. */
const SMALL_MIB = 8
const LARGE_MIB = 128

async function filled(members: number): Promise<VolumeCluster> {
  const cluster = new VolumeCluster(Array(members).fill(16), 20_000)
  await cluster.fill(1.25 * MIB)
  return cluster
}

let keys = 0

function addsKey(cluster: VolumeCluster, id: number): Promise<boolean> {
  return cluster.write(id, putCommand(`new ${++keys}`, 'x'))
}

async function learnerOn(cluster: VolumeCluster, volumeMib: number): Promise<SimulatedReplica> {
  const learner = cluster.world.join()
  learner.directory.space.resize(volumeMib * MIB)
  await cluster.run(50)
  return learner
}

test('its member says why it is not ready, keeps voting, and serves clients when the majority needs it', async () => {
  const cluster = await filled(5)
  const small = [3, 4].map((id) => cluster.replica(id))
  for (const { id } of small) cluster.restartOn(id, SMALL_MIB)
  await cluster.run(2000)
  for (const { runner } of small) assert.match(String(runner?.notReady?.text), /disk is too small/)
  assert.ok(await addsKey(cluster, 0))

  cluster.replica(1).crash()
  await cluster.run(1000)
  assert.not.ok(await cluster.world.until(() => small.some(({ ready }) => !ready), 2000), 'both stay ready')
  cluster.replica(2).crash()
  await cluster.run(1000)
  for (const id of [0, 3, 4]) assert.ok(await addsKey(cluster, id))
})

test('it does not fill up while the quorum needs its member', async () => {
  const cluster = await filled(3)
  const large = putCommand('large', 'x'.repeat(MIB / 2))
  cluster.restartOn(2, SMALL_MIB)
  cluster.replica(1).crash()
  await cluster.run(4000)
  assert.equal([await addsKey(cluster, 0), await cluster.write(0, large)], [true, false])
  cluster.replica(1).start()
  await cluster.run(1000)
  assert.ok(await cluster.write(0, large))
})

/** The data take 3 MiB, so that a volume of {@link SMALL_MIB} or less never has space for another checkpoint. */
async function outgrown(volumesMib: readonly number[]): Promise<VolumeCluster> {
  const cluster = new VolumeCluster(Array(volumesMib.length).fill(LARGE_MIB), 40_000)
  await cluster.fill(3 * MIB)
  const taken = cluster.world.replicas.map(({ runner }) => runner?.member.checkpointer?.take())
  for (const reader of await settled(cluster.world, Promise.all(taken))) reader?.close()
  for (const [id, mib] of volumesMib.entries()) if (mib !== LARGE_MIB) cluster.restartOn(id, mib)
  await cluster.run(2000)
  return cluster
}

/** This many overwrites take 8 MB, which is more than a small volume has free. */
const MANY = 200

/** Resolves with the members that refuse even a deletion, which is too small to be throttled. */
async function refusing(cluster: VolumeCluster): Promise<number[]> {
  const ids: number[] = []
  for (const { id } of cluster.world.running) if (!(await cluster.write(id, deleteCommand('key 0')))) ids.push(id)
  return ids
}

for (const [title, volumesMib, remedy] of [
  ['a dead member returns', [LARGE_MIB, LARGE_MIB, SMALL_MIB], 'returns'],
  ['a dead member is replaced', [LARGE_MIB, LARGE_MIB, SMALL_MIB], 'replaced'],
  ['two dead members return', [LARGE_MIB, LARGE_MIB, SMALL_MIB, SMALL_MIB, LARGE_MIB], 'returns'],
] as const) {
  test(`overwrites stop before a needed volume is full, reads go on, and it recovers after ${title}`, async () => {
    const cluster = await outgrown(volumesMib)
    for (const id of [1, 4]) cluster.world.replicas[id]?.crash()
    const up = cluster.world.running.map(({ id }) => id)
    await cluster.overwrite([0], MANY)
    for (const id of up) assert.ok(await cluster.write(id, getCommand('key 0')), `member ${id} serves reads`)
    assert.equal(await refusing(cluster), up)

    if (remedy === 'returns') cluster.replica(1).start()
    else {
      const { address } = await learnerOn(cluster, LARGE_MIB)
      assert.is(await settled(cluster.world, cluster.replica(0).change({ kind: 'replace', id: 1, address })), null)
    }
    cluster.world.replicas[4]?.start()
    await cluster.run(8000)
    for (let key = 0; key < cluster.keys; key++) assert.ok(await cluster.write(0, deleteCommand(`key ${key}`)))
    await cluster.run(3000)
    assert.equal(await refusing(cluster), [])
  })
}

test('two needed members do not keep each other refusing after their volumes are enlarged', async () => {
  const cluster = await outgrown([LARGE_MIB, LARGE_MIB, LARGE_MIB, SMALL_MIB, SMALL_MIB])
  for (const id of [1, 2]) cluster.replica(id).crash()
  await cluster.overwrite([0, 3, 4], MANY)
  assert.equal(await refusing(cluster), [0, 3, 4])
  for (const id of [3, 4]) cluster.replica(id).directory.space.resize(2 * SMALL_MIB * MIB)
  await cluster.run(5000)
  assert.equal(await refusing(cluster), [])
})

test('the smaller of two such volumes stops no writes while the larger completes the quorum', async () => {
  const cluster = await outgrown([LARGE_MIB, LARGE_MIB, LARGE_MIB, SMALL_MIB, 20])
  cluster.replica(1).crash()
  cluster.startLoad([0, 2], 300)
  await cluster.run(20_000)
  assert.equal([...cluster.filled], [3])
})

test('of two equal volumes, one that refuses writes stops no peer while the other completes the quorum', async () => {
  for (const id of [3, 4]) {
    const cluster = await filled(5)
    for (const small of [3, 4]) cluster.restartOn(small, SMALL_MIB)
    cluster.replica(1).crash()
    cluster.replica(id).directory.space.leave(0.8 * MIB)
    await cluster.run(8000)
    assert.equal(await refusing(cluster), [id])
  }
})

test('it stops no writes while a healthy member is late', async () => {
  const cluster = await outgrown([LARGE_MIB, LARGE_MIB, SMALL_MIB])
  cluster.bandwidths.set(1, 300)
  // The last overwrite brings the backlog to about half of the journal's share, so the epoch may then roll over.
  const share = cluster.replica(0).runner?.member.checkpointer?.share
  // These overwrites exceed a quarter of the small volume, and leave it space to vote.
  assert.is(await cluster.overwrite([0], 80), 80)
  assert.equal(share?.behindInTime, [1])
})

test('a majority of such volumes binds the cluster, whose data can be deleted', async () => {
  const cluster = await filled(3)
  for (const id of [1, 2]) cluster.restartOn(id, SMALL_MIB)
  await cluster.run(2000)
  assert.not.ok(await addsKey(cluster, 0))
  for (let key = 0; key < 20; key++) assert.ok(await cluster.write(key % 3, deleteCommand(`key ${key}`)))
  assert.ok(await addsKey(cluster, 0))
})

test('a member that has no space for a checkpoint is told to grow, and then catches up', async () => {
  const cluster = await filled(3)
  const two = cluster.replica(2)
  two.crash()
  cluster.startLoad([0], 500)
  await cluster.until('a rollover', () => cluster.replica(0).epoch > 0)
  await cluster.converge()
  cluster.restartOn(2, 4)
  await cluster.until('it says why', () => /enlarge the volume/.test(String(two.runner?.notReady?.text)))
  two.directory.space.resize(16 * MIB)
  await cluster.until('it catches up', () => two.ready)
})

for (const [remedy, apply] of Object.entries<(learner: SimulatedReplica, member: SimulatedReplica) => void>({
  'its volume is enlarged': ({ directory }) => directory.space.resize(12 * MIB),
  'its explicit limit holds the data': ({ runner }) => runner?.shared.memoryLimit.setOwn(1.5 * MIB),
  'the cluster has no higher limit': (_, { runner }) => runner?.shared.memoryLimit.setOwn(MIB),
})) {
  test(`a learner is refused until ${remedy}`, async () => {
    const cluster = await filled(3)
    const [{ world }, zero, learner] = [cluster, cluster.replica(0), await learnerOn(cluster, SMALL_MIB)]
    const { address } = learner
    assert.is(await settled(world, zero.change({ kind: 'add', address })), 'bad_change')
    assert.is(await settled(world, zero.change({ kind: 'replace', id: 2, address }, true)), 'bad_change')
    apply(learner, zero)
    assert.is(await settled(world, zero.change({ kind: 'add', address })), null)
  })
}

test('a learner whose explicit limit is below the data is refused, whatever its volume', async () => {
  const cluster = await filled(3)
  const [{ world }, zero] = [cluster, cluster.replica(0)]
  for (const volumeMib of [SMALL_MIB, LARGE_MIB]) {
    const { address, runner } = await learnerOn(cluster, volumeMib)
    runner?.shared.memoryLimit.setOwn(MIB)
    assert.is(await settled(world, zero.change({ kind: 'add', address })), 'bad_change')
    assert.is(await settled(world, zero.change({ kind: 'replace', id: 2, address }, true)), 'bad_change')
  }
  assert.ok(await addsKey(cluster, 0))
})

test('a learner behind a slow link is given up before it stops the writes of its sender', async () => {
  const cluster = await filled(3)
  const { id, address } = await learnerOn(cluster, 16)
  cluster.bandwidths.set(id, 10)
  cluster.startLoad([0, 1], 300)
  const change = cluster.replica(0).change({ kind: 'add', address })
  await cluster.run(20_000)
  assert.is(await settled(cluster.world, change), 'unreachable')
})

test.run()
