import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FORMAT_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { some } from '../../support/volumes.ts'
import type { World } from '../simulator/cluster/world.ts'
import { ask, bootstrapped, type Replica, reached, type Scene, settled } from './steps.ts'

const test = suite('a cluster in a format that its binary does not serve')

const OLD = FORMAT_VERSION - 2
const PREVIOUS_RELEASE = { format: FORMAT_VERSION - 1, machine: 0 }
const UPGRADE = { kind: 'upgrade' } as const

type Three = [Replica, Replica, Replica]

const reasonOf = ({ runner }: Replica) => runner?.notReady?.text ?? ''

function restart(world: World, replicas: readonly Replica[], binary = world.binaries.later): void {
  for (const replica of replicas) {
    replica.crash()
    replica.binary = binary
    replica.start()
  }
}

/** Returns a cluster in the old format, whose list `k` has the element 1. */
async function written(scene: Scene = {}): Promise<[World, ...Three]> {
  const world = await bootstrapped(3, { fromFormat: OLD, ...scene })
  const replicas = world.replicas as Three
  await settled(world, ask(replicas[0], 'a k 1'))
  return [world, ...replicas]
}

async function assertServes(world: World, machine: number, list = '1'): Promise<void> {
  const serving = () => world.running.filter(({ ready }) => ready)
  await reached(world, () => serving().length === world.running.length, 'all are ready')
  for (const replica of serving()) {
    assert.equal(replica.runner?.members?.clusterVersion, { format: FORMAT_VERSION, machine })
    assert.is(await settled(world, ask(replica, 'r k')), list)
  }
}

async function assertWaits(world: World, replica: Replica, reason: RegExp): Promise<void> {
  await world.run(10_000)
  assert.match(reasonOf(replica), reason)
  assert.is(await settled(world, ask(replica, 'r k')), 'refused not_ready')
  for (const { mayRollBack } of world.running) assert.ok(mayRollBack)
}

test('it raises its format at once, and the version of its state machine only after the usual delay', async () => {
  const [world] = await written({ upgradeAfterMs: 20_000 })
  restart(world, world.replicas)
  await world.run(2000)
  assert.ok(world.replicas.every(({ ready, epoch }) => ready && epoch === 1))
  await assertServes(world, 0)
  await world.run(25_000)
  await assertServes(world, 1)
})

test('its members may differ in the version of the state machine', async () => {
  const [world, zero, ...others] = await written()
  restart(world, [zero], { format: FORMAT_VERSION, machine: 0 })
  restart(world, others)
  await assertServes(world, 0)
})

test('it upgrades although it is read-only', async () => {
  const [world, zero] = await written()
  assert.is(await settled(world, zero.change({ kind: 'writes', isReadOnly: true })), null)
  restart(world, world.replicas)
  await assertServes(world, 0)
  assert.ok(zero.runner?.members?.isReadOnly)
})

test('a write that only its peers have stored is recovered before the upgrade', async () => {
  const [world, zero, one, two] = await written()
  for (const peer of [one, two]) world.network.cut(peer.memberId, zero.memberId, 'silent')
  void ask(zero, 'a k 2')
  await world.run(20)
  restart(world, [zero, one, two])
  world.network.healAll()
  await assertServes(world, 0, '1,2')
})

test('it waits for a member that is down, unless the upgrade is forced', async () => {
  const [world, zero, one, two] = await written()
  two.crash()
  restart(world, [zero, one])
  await assertWaits(world, zero, /start this release on replica 2 .* `epaxos upgrade --force`/)
  assert.is(await settled(world, zero.change(UPGRADE)), 'bad_change')
  assert.is(await settled(world, zero.change(UPGRADE, true)), null)
  restart(world, [two])
  await assertServes(world, 1)
})

test('it upgrades by itself once a lost member is removed', async () => {
  const [world, zero, one, two] = await written()
  two.crash()
  restart(world, [zero, one])
  await assertWaits(world, zero, /replica 2/)
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 2 })), null)
  await assertServes(world, 0)
})

test('it waits for the operator if a member disables automatic upgrades', async () => {
  const [world, zero] = await written({ never: 1 })
  restart(world, world.replicas)
  await assertWaits(world, zero, /disabled on replica 1 .* run `epaxos upgrade`/)
  assert.is(await settled(world, zero.change(UPGRADE)), null)
  await assertServes(world, 1)
})

test('beside the previous release it finalizes nothing, even by force, and can go back', async () => {
  const [world, zero, one, two] = await written()
  restart(world, world.replicas, PREVIOUS_RELEASE)
  for (const replica of [one, two]) {
    restart(world, [replica])
    await assertWaits(world, replica, /still runs on replica 0 .* run `epaxos upgrade` there first/)
    assert.is(await settled(world, replica.change(UPGRADE, true)), 'bad_change')
    assert.not.ok(zero.runner?.cluster.forWrites.includes(replica.memberId))
    assert.is(await settled(world, ask(zero, 'r k')), '1')
  }
  restart(world, [one, two], PREVIOUS_RELEASE)
  await reached(world, () => world.isAtRest(), 'all serve again')
  assert.equal([world.epochs.latest, await settled(world, ask(two, 'r k'))], [0, '1'])
})

test('it upgrades whenever one member or all crash during the finalization', async () => {
  const delaysMs = Array.from({ length: 50 }, (_, at) => (at * 7) % 50)
  for (const delayMs of some('crashes during a finalization', delaysMs, 8)) {
    for (const count of [1, 3]) {
      const [world] = await written()
      restart(world, world.replicas)
      await reached(world, () => world.replicas.some(({ mayRollBack }) => !mayRollBack), 'it begins')
      await world.run(delayMs)
      restart(world, world.replicas.slice(0, count))
      await assertServes(world, 0)
    }
  }
})

test.run()
