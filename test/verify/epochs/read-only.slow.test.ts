import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import type { World } from '../simulator/cluster/world.ts'
import { add, ask, askGroup, bootstrapped, LOADED, listsOf, load, type Replica, reached, settled } from './steps.ts'

/** Epochs in which no client changes anything (protocol.md §11, Read-only epochs). */
const test = suite('read-only epochs')

const END = { kind: 'writes', isReadOnly: true } as const
const RESUME = { kind: 'writes', isReadOnly: false } as const

const REFUSED = 'refused read_only'

async function inEpoch(world: World, epoch: number): Promise<void> {
  await reached(
    world,
    () => world.running.every((replica) => replica.ready && replica.epoch === epoch),
    `epoch ${epoch}`,
  )
}

test('nothing changes any more, at any replica, until writes are resumed', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const unload = load(world)
  await world.run(500)
  assert.is(await settled(world, one.change(END)), null)
  await inEpoch(world, 1)
  const before = listsOf(one)
  assert.ok([...before.values()].some((list) => list !== ''))
  await world.run(3000)
  for (const replica of world.replicas) {
    assert.equal(listsOf(replica), before)
    assert.is(await settled(world, ask(replica, 'a a late')), REFUSED)
    assert.is(await settled(world, ask(replica, `r ${LOADED[0]}`)), before.get(LOADED[0] as string))
  }
  assert.is(await settled(world, zero.change(END)), null, 'it is so already')
  assert.is(zero.epoch, 1)
  assert.is(await settled(world, two.change(RESUME)), null)
  await inEpoch(world, 2)
  await world.run(500)
  await unload()
  assert.ok(String([...listsOf(zero).values()]).length > String([...before.values()]).length, 'clients go on')
})

test('a replica that was cut off, or down, acknowledges no write either', async () => {
  // The proposals of the partitioned replica are recovered when its silent links have closed.
  const world = await bootstrapped(5, { requestTimeoutMs: 8000 })
  const [zero, one, two, three, four] = world.replicas as [Replica, Replica, Replica, Replica, Replica]
  const unload = load(world)
  await world.run(500)
  four.crash()
  for (const other of [zero, one, two]) world.network.cut(other.memberId, three.memberId, 'silent')
  const lone = ask(three, 'a a lone')
  assert.is(await settled(world, zero.change(END)), null)
  const before = listsOf(zero)
  assert.is(await settled(world, lone), 'unknown timeout')
  for (const other of [zero, one, two]) world.network.heal(other.memberId, three.memberId)
  four.start()
  await inEpoch(world, 1)
  for (const replica of [three, four]) {
    assert.equal(listsOf(replica), before)
    assert.is(await settled(world, ask(replica, 'a a late')), REFUSED)
  }
  assert.is(await settled(world, four.change(RESUME)), null)
  await unload()
})

test('a replica that has not learned of the read-only epoch yet still resumes writes on request', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const other of [zero, one]) world.network.cut(other.memberId, two.memberId, 'silent')
  const ended = zero.change(END)
  await reached(world, () => zero.epoch === 1, 'writes have ended')
  assert.is(two.ready, true)
  const resumed = two.change(RESUME)
  await world.run(1000)
  for (const other of [zero, one]) world.network.heal(other.memberId, two.memberId)
  assert.is(await settled(world, resumed), null)
  assert.is(await settled(world, ended), null)
  await inEpoch(world, 2)
  assert.is(await settled(world, ask(one, 'a a late')), '1')
})

test('a repeated request that was applied before is not refused: its result is returned again', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  const request = (first: number) =>
    encodeGroup([new TextEncoder().encode(`a a ${first}`)], { session: 'mine', first, acknowledged: 0 })
  assert.is(await settled(world, askGroup(zero, request(1))), '1')
  assert.is(await settled(world, zero.change(END)), null)
  await inEpoch(world, 1)
  assert.is(await settled(world, askGroup(one, request(1))), '1')
  assert.is(await settled(world, askGroup(one, request(2))), REFUSED)
  assert.is(await settled(world, ask(one, 'r a')), '1')
})

test('no session expires until writes are resumed: a retry would be mistaken for a new request', async () => {
  const world = await bootstrapped(3, { sessionTtlMs: 1000 })
  const [zero, one] = world.replicas as [Replica, Replica]
  const options = { session: 'mine', first: 1, acknowledged: 0 }
  const request = encodeGroup([new TextEncoder().encode('a a once')], options)
  assert.is(await settled(world, askGroup(zero, request)), '1')
  assert.is(await settled(world, zero.change(END)), null)
  await inEpoch(world, 1)
  await world.run(10_000)
  assert.is(await settled(world, askGroup(one, request)), '1')
  assert.is(await settled(world, one.change(RESUME)), null)
  const haveExpired = () => world.running.every(({ runner }) => runner?.member.sessions.kept.numbers === 0)
  await reached(world, haveExpired, 'then they are')
})

test('neither a change of the members nor the restart of all of them resumes writes', async () => {
  const world = await bootstrapped(3)
  const [zero] = world.replicas as [Replica]
  assert.is(await settled(world, ask(zero, 'a a first')), '1')
  assert.is(await settled(world, zero.change(END)), null)
  const joined = await add(world, zero)
  assert.is(await settled(world, ask(joined, 'a a late')), REFUSED)
  for (const replica of world.replicas) replica.crash()
  for (const replica of world.replicas) replica.start()
  await inEpoch(world, 2)
  for (const replica of world.replicas) assert.is(await settled(world, ask(replica, 'a a late')), REFUSED)
  assert.is(await settled(world, ask(zero, 'r a')), 'first')
})

test.run()
