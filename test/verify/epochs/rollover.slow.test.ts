import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import { rounds, some } from '../../support/volumes.ts'
import type { World } from '../simulator/cluster/world.ts'
import { add, ask, bootstrapped, idsOf, load, type Replica, reached, settled, startLearner } from './steps.ts'

/** Epoch rollovers, which drop the backlog for members that are down (protocol.md §11). */
const test = suite('epoch rollover')

test('a down member stays a member across any number of rollovers, and rejoins', async () => {
  const world = await bootstrapped(3, { backlogLimitBytes: 20_000 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const unload = load(world)
  two.crash()
  for (const epoch of [1, 2, 3, 4]) await reached(world, () => zero.epoch === epoch, `epoch ${epoch}`)
  assert.ok((zero.runner?.member.backlog?.bytes ?? 0) < 20_000)
  two.start()
  await reached(world, () => two.ready, 'it is back')
  await unload()
  for (const replica of [zero, one, two])
    assert.equal([replica.memberId, idsOf(replica)], [world.replicas.indexOf(replica), [0, 1, 2]])
})

test('the metrics show the catch-up of a member that has missed a rollover', async () => {
  const world = await bootstrapped(3, { backlogLimitBytes: 20_000 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const metricsOf = ({ runner }: Replica) => (runner as EpochRunner).metrics
  const unload = load(world)
  two.crash()
  await reached(world, () => zero.epoch === 1, 'the next epoch')
  await unload()
  two.start()
  await reached(world, () => (two.runner?.metrics.fetchedBytes ?? 0) > 0, 'it shows progress')
  const { fetchBytes } = metricsOf(two)
  await reached(world, () => two.ready, 'it is back')
  assert.ok(fetchBytes > 0 && metricsOf(zero).checkpointSentBytes + metricsOf(one).checkpointSentBytes > 0)
  assert.equal([metricsOf(two).checkpointsInstalled, metricsOf(two).fetchBytes], [1, 0])
  assert.is(metricsOf(zero).checkpointsInstalled, 0)
})

test('there is no rollover while all members are up, or without a limit', async () => {
  for (const [backlogLimitBytes, isDown] of [
    [3000, false],
    [0, true],
  ] as const) {
    const world = await bootstrapped(3, { backlogLimitBytes })
    const [zero, , two] = world.replicas as [Replica, Replica, Replica]
    if (isDown) two.crash()
    const unload = load(world)
    await world.run(rounds(5000))
    await unload()
    assert.is(zero.epoch, 0)
  }
})

test('there is one rollover, although several members reach the limit at the same time', async () => {
  const world = await bootstrapped(5, { backlogLimitBytes: 20_000 })
  const [zero, one, , , four] = world.replicas as [Replica, Replica, Replica, Replica, Replica]
  const unload = load(world)
  four.crash()
  await reached(world, () => zero.epoch === 1 && one.epoch === 1, 'the next epoch')
  await world.run(900)
  assert.is(world.epochs.latest, 1)
  assert.ok(
    !world.replicas.some(({ warnings }) => warnings.includes('failed to start a new epoch to discard the backlog')),
  )
  await unload()
})

/** Resolves with the first member that proposes a rollover. */
async function proposer(world: World): Promise<Replica> {
  let found: Replica | null = null
  world.onStage = (replica, stage) => {
    if (stage === 'rolls over') found ??= replica
  }
  await reached(world, () => found !== null, 'rolls over')
  return found as unknown as Replica
}

test('the member that starts a rollover may crash during it', async () => {
  for (const ms of some('moments of a crash during a rollover', [0.5, 2, 6], 1)) {
    const world = await bootstrapped(5, { backlogLimitBytes: 20_000 })
    const four = world.replicas[4] as Replica
    const unload = load(world)
    four.crash()
    const replica = await proposer(world)
    await world.run(ms)
    replica.crash()
    await reached(world, () => world.running.every(({ ready, epoch }) => ready && epoch >= 1), `after ${ms} ms`)
    replica.start()
    four.start()
    await reached(world, () => world.replicas.every(({ ready }) => ready), 'all are back')
    await unload()
    assert.equal(idsOf(replica), [0, 1, 2, 3, 4])
  }
})

test('the change of an operator is applied although a rollover comes first, here or elsewhere', async () => {
  for (const isHere of [true, false]) {
    const world = await bootstrapped(4, { backlogLimitBytes: 20_000 })
    const [zero, , , three] = world.replicas as [Replica, Replica, Replica, Replica]
    const { address } = await startLearner(world)
    const unload = load(world)
    three.crash()
    const replica = await proposer(world)
    const asked = isHere ? replica : (world.running.find((one) => one !== replica && one.ready) as Replica)
    assert.is(await settled(world, asked.change({ kind: 'replace', id: 3, address })), null)
    await reached(world, () => zero.ready && world.replicas[4]?.ready === true, 'the new one takes part')
    assert.equal(idsOf(zero), [0, 1, 2, 4])
    await unload()
  }
})

/**
 * Builds a state that takes seconds to transfer, and writes more than the limit per second. Returns a function that
 * stops the load.
 */
async function withLargeState(world: World, replica: Replica): Promise<() => Promise<void>> {
  for (let i = 0; i < 40; i++) await settled(world, ask(replica, `a large${i} ${'v'.repeat(10_000)}`))
  return load(world)
}

const slowLinks = (slow: number) => ({
  bytesPerMs: (from: number, to: number) => (from >= slow || to >= slow ? 100 : Number.POSITIVE_INFINITY),
  ordered: true,
})

test('a returning member receives the state, although rollovers are due repeatedly meanwhile', async () => {
  const world = await bootstrapped(3, { backlogLimitBytes: 8000, network: slowLinks(2) })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const unload = await withLargeState(world, zero)
  two.crash()
  await reached(world, () => zero.epoch === 3, 'three times')
  two.start()
  const startedMs = world.time.now
  const { commands } = (zero.runner as EpochRunner).metrics
  await reached(world, () => two.ready, 'it is back')
  assert.ok(world.time.now - startedMs > 3000, 'it took long')
  assert.ok((zero.runner as EpochRunner).metrics.commands > commands + 20, 'the others went on')
  await unload()
})

test('a learner receives the state and becomes a member, although a rollover is due meanwhile', async () => {
  const world = await bootstrapped(3, { backlogLimitBytes: 8000, network: slowLinks(3) })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const unload = await withLargeState(world, zero)
  two.crash()
  await reached(world, () => zero.epoch === 3, 'three times')
  const three = await add(world, zero)
  assert.equal(idsOf(three), [0, 1, 2, 3])
  await unload()
})

test('a returning member that makes no progress does not postpone the rollover', async () => {
  const world = await bootstrapped(3, { backlogLimitBytes: 20_000 })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const unload = load(world)
  two.crash()
  await reached(world, () => zero.epoch === 1, 'the epoch rolls over')
  two.start()
  two.fill('checkpoints')
  // Each of the other members waits for it for a while.
  for (const epoch of [2, 3]) assert.ok(await world.until(() => zero.epoch === epoch, 40_000), `epoch ${epoch}`)
  two.fill('nothing')
  await reached(world, () => two.ready, 'it is back')
  await unload()
})

test.run()
