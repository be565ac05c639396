import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CommandError } from '../../../src/core/base/errors.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import type { World } from '../simulator/cluster/world.ts'
import {
  add,
  ask,
  bootstrapped,
  foreigner,
  idsOf,
  load,
  type Replica,
  reached,
  settled,
  startLearner,
} from './steps.ts'
import { STORIES } from './stories.ts'

/** Membership change scenarios (protocol.md §11), in virtual time. */
const test = suite('epochs')

test('a member is added, and has the state', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  const replica = await add(world, zero)
  assert.is(zero.epoch, 1)
  await reached(world, () => world.replicas.every(({ ready }) => ready), 'all take part')
  assert.is(replica.runner?.id, 3)
  assert.is(await settled(world, ask(replica, 'r k')), 'x')
  assert.is(await settled(world, ask(replica, 'a k y')), '2')
  assert.is(await settled(world, ask(one, 'r k')), 'x,y')
})

test('a cluster grows from one to five, loses two, replaces one and shrinks to three, under load', async () => {
  const world = await bootstrapped(1)
  const [zero] = world.replicas as [Replica]
  const unload = load(world)
  const one = await add(world, zero)
  const two = await add(world, one)
  assert.equal(idsOf(two), [0, 1, 2])
  await add(world, two)
  const four = await add(world, zero)
  await reached(world, () => world.replicas.every(({ ready }) => ready), 'five take part')
  assert.equal(idsOf(zero), [0, 1, 2, 3, 4])
  one.crash()
  four.crash()
  await world.run(2000)
  const five = await startLearner(world, four.address)
  assert.is(await settled(world, zero.change({ kind: 'replace', id: 4, address: four.address })), null)
  await reached(world, () => five.ready && two.ready, 'the one at the same address takes part')
  assert.is(five.memberId, 5)
  assert.is(await settled(world, two.change({ kind: 'remove', id: 1 })), null)
  await reached(world, () => five.epoch === 6 && five.ready && zero.ready, 'four take part')
  assert.is(await settled(world, five.change({ kind: 'remove', id: 0 })), null)
  await reached(world, () => zero.ended === 'removed', 'the removed one ends')
  await reached(world, () => five.ready && two.ready, 'three take part')
  assert.equal(idsOf(five), [2, 3, 5])
  await unload()
})

test('a cluster grows from one member to nine, and shrinks to one again', async () => {
  const world = await bootstrapped(1)
  const [zero] = world.replicas as [Replica]
  for (let members = 2; members <= 9; members++) await add(world, zero)
  const added = world.replicas.slice(1)
  assert.is(await settled(world, ask(added.at(-1) as Replica, 'a k x')), '1')
  for (const replica of added) {
    // A member that lacks a commit when its peers leave the epoch follows them, and reports its change as unknown.
    await reached(world, () => world.isAtRest(), 'the others go on')
    assert.is(await settled(world, zero.change({ kind: 'remove', id: replica.memberId })), null)
  }
  await reached(world, () => zero.ready && added.every(({ ended }) => ended === 'removed'), 'one is left')
  assert.equal(idsOf(zero), [0])
  assert.is(await settled(world, ask(zero, 'r k')), 'x')
})

test('a member can be asked to remove itself', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 0 })), null)
  await reached(world, () => zero.ended === 'removed' && one.ready, 'it ends, the others go on')
  assert.equal(idsOf(one), [1, 2])
})

test('a replica that closes an epoch keeps its state; one that follows installs the state of a peer', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const restores = [0, 0, 0]
  for (const [i, { run }] of [zero, one, two].entries()) {
    const { machine } = run as ReplicaRun
    const restore = machine.restore.bind(machine)
    machine.restore = (chunks) => {
      restores[i] = (restores[i] as number) + 1
      restore(chunks)
    }
  }
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  for (const id of [0, 1]) {
    world.network.cut(id, 2)
    world.network.cut(2, id)
  }
  const three = await startLearner(world)
  assert.is(await settled(world, zero.change({ kind: 'add', address: three.address })), null)
  await reached(world, () => zero.ready && three.ready, 'the others go on')
  assert.is(await settled(world, ask(zero, 'a k y')), '2')
  for (const id of [0, 1]) {
    world.network.heal(id, 2)
    world.network.heal(2, id)
  }
  await reached(world, () => world.replicas.every(({ ready }) => ready), 'all take part')
  assert.equal(restores, [0, 0, 1])
  for (const replica of world.replicas) assert.is(await settled(world, ask(replica, 'r k')), 'x,y')
})

test('a replica whose newest checkpoint has lost its epoch never participates in the previous one', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  const three = await startLearner(world)
  world.onStage = (replica, stage) => {
    // The first chunk, which lists the members, is lost.
    if (replica === one && stage === 'has closed')
      world.time.after(0, () => {
        one.crash()
        one.exemptions.add('corrupt')
        one.directory.undo = one.directory.checkpoints.corrupt(() => 0) as () => void
      })
  }
  assert.is(await settled(world, zero.change({ kind: 'add', address: three.address })), null)
  one.start()
  await world.run(1000)
  assert.is(one.ended, 'corrupt')
  one.directory.undo()
  one.start()
  await reached(world, () => one.ready && one.epoch === 1, 'it participates with an intact disk')
})

test('a member that was stopped before a change comes back after two', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  const three = await add(world, zero)
  await reached(world, () => one.ready, 'the others go on')
  assert.is(await settled(world, ask(one, 'a k x')), '1')
  await add(world, three)
  two.start()
  await reached(world, () => two.ready, 'it follows')
  assert.is(two.epoch, 2)
  assert.is(two.memberId, 2)
  assert.is(await settled(world, ask(two, 'r k')), 'x')
  assert.is(world.counters.get('epochs jumped over'), 1)
})

test('a member that was down during its removal learns of it, and stops', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 2 })), null)
  await reached(world, () => zero.ready && one.ready, 'the others go on')
  two.start()
  await reached(world, () => two.ended === 'removed', 'it ends')
  assert.is(world.counters.get('removed replicas that learn it late'), 1)
})

test('a removed member that comes late stays until a quorum of the others has its state', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  one.fill('checkpoints')
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 2 })), null)
  two.start()
  await world.run(8000)
  assert.is(one.directory.durableEpoch, 0)
  assert.is(two.ended, null)
  one.fill('nothing')
  await reached(world, () => two.ended === 'removed' && one.ready, 'it ends')
})

test('a removed replica that is restarted stops again', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 2 })), null)
  await reached(world, () => two.ended === 'removed' && one.ready, 'it ends')
  two.start()
  await reached(world, () => two.ended === 'removed', 'it ends again')
})

const WRONG: readonly (readonly [string, (world: World) => Promise<Parameters<Replica['change']>[0]>])[] = [
  ['a member that is not there', async () => ({ kind: 'remove', id: 7 })],
  [
    'the replacement of a member that is not there',
    async (world) => {
      const { address } = await startLearner(world)
      return { kind: 'replace', id: 7, address }
    },
  ],
  ['the address of a member', async (world) => ({ kind: 'add', address: (world.replicas[1] as Replica).address })],
  [
    'the address of another member',
    async (world) => {
      return { kind: 'replace', id: 0, address: (world.replicas[1] as Replica).address }
    },
  ],
  ['the replacement of a member that has its disk, by itself', async () => ({ kind: 'replace', id: 1 })],
  [
    'the address of a replica of another cluster',
    async (world) => {
      const address = await foreigner(world)
      await world.run(50)
      return { kind: 'add', address }
    },
  ],
  [
    'a directory that was a member',
    async (world) => {
      const [zero, , two] = world.replicas as [Replica, Replica, Replica]
      await settled(world, zero.change({ kind: 'remove', id: 2 }))
      await reached(world, () => two.ended === 'removed' && zero.ready, 'it ends')
      // The replica keeps running as long as no member responds.
      for (const id of [0, 1]) {
        world.network.cut(id, 2)
        world.network.cut(2, id)
      }
      two.start()
      await world.run(100)
      for (const id of [0, 1]) world.network.heal(id, 2)
      return { kind: 'add', address: two.address }
    },
  ],
]

for (const [what, requestOf] of WRONG) {
  test(`refused: ${what}`, async () => {
    const world = await bootstrapped(3)
    const request = await requestOf(world)
    const [zero, one] = world.replicas as [Replica, Replica]
    const { epoch } = zero
    const code = await settled(world, zero.change(request, true))
    assert.ok(code === 'bad_change' || code === 'foreign_cluster', String(code))
    await world.run(1000)
    assert.is(zero.epoch, epoch)
    assert.is(await settled(world, ask(one, 'a k x')), '1')
  })
}

test('refused: the last member', async () => {
  const world = await bootstrapped(1)
  const [zero] = world.replicas as [Replica]
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 0 }, true)), 'bad_change')
  assert.is(zero.epoch, 0)
})

test('refused: an address with no replica', async () => {
  const world = await bootstrapped(3)
  const [zero] = world.replicas as [Replica]
  assert.is(await settled(world, zero.change({ kind: 'add', address: 'absent:1' }, true)), 'unreachable')
})

test('when a change completes, the replica that received it knows which members are up', async () => {
  const world = await bootstrapped(4)
  const [zero, , , three] = world.replicas as [Replica, Replica, Replica, Replica]
  three.crash()
  await world.run(2000)
  const upAt = () => idsOf(zero).map((id) => id === 0 || zero.runner?.cluster.isUp(id))
  const four = await startLearner(world)
  const changes: Parameters<Replica['change']>[0][] = [
    { kind: 'add', address: four.address },
    { kind: 'remove', id: 1 },
  ]
  const responses = [
    [true, true, true, false, true],
    [true, true, false, true],
  ]
  for (const [i, change] of changes.entries()) {
    await reached(world, () => zero.ready, 'it takes part')
    assert.is(await settled(world, zero.change(change)), null)
    assert.equal(upAt(), responses[i])
  }
})

test('of two changes at one replica the second is busy, and can be made afterwards', async () => {
  const world = await bootstrapped(3)
  const [zero] = world.replicas as [Replica]
  const [three, four] = [await startLearner(world), await startLearner(world)]
  const first = zero.change({ kind: 'add', address: three.address })
  assert.is(await settled(world, zero.change({ kind: 'add', address: four.address })), 'busy')
  assert.is(await settled(world, first), null)
  await reached(world, () => zero.ready, 'it takes part')
  assert.is(await settled(world, zero.change({ kind: 'add', address: four.address })), null)
})

test('of two changes at a time one is refused', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  const [three, four] = [await startLearner(world), await startLearner(world)]
  const changes = [
    zero.change({ kind: 'add', address: three.address }),
    one.change({ kind: 'add', address: four.address }),
  ]
  const codes = await settled(world, Promise.all(changes))
  assert.equal([...codes].sort(), ['busy', null])
  await world.run(3000)
  assert.is(zero.epoch, 1)
  assert.equal([three, four].map(({ ready }) => ready).sort(), [false, true])
})

test('refused without force: members that would have no quorum up', async () => {
  const world = await bootstrapped(4)
  const [zero, one, two, three] = world.replicas as [Replica, Replica, Replica, Replica]
  three.crash()
  await world.run(6000)
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 2 })), null)
  await reached(world, () => two.ended === 'removed' && zero.ready && one.ready, 'three are left, one of them down')
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 1 })), 'no_quorum')
})

test('refused: a learner without disk space for the state; the others continue', async () => {
  const world = await bootstrapped(3)
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  await world.run(3000)
  const three = await startLearner(world)
  three.fill('checkpoints')
  const change = zero.change({ kind: 'add', address: three.address })
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  await world.run(60_000)
  assert.is(await settled(world, change), 'unreachable')
  assert.is(zero.epoch, 0)
  assert.is(await settled(world, ask(zero, 'a k y')), '2')
})

test('a change that was applied is not reported as refused when its replica is stopped', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  zero.fill('checkpoints')
  const change = zero.runner?.change({ kind: 'remove', id: 2 }, false)
  const outcome = change?.then(
    () => 'done',
    (error) => (error instanceof CommandError ? error.outcome : error.code),
  )
  await reached(world, () => one.epoch === 1, 'the others have made the change')
  void zero.runner?.close()
  assert.is(await settled(world, outcome as Promise<string>), 'unknown')
})

for (const [what, story] of Object.entries(STORIES)) test(what, story)

test.run()
