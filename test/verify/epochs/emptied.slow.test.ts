import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { rounds } from '../../support/volumes.ts'
import { ask, bootstrapped, emptied, idsOf, load, type Replica, reached, settled } from './steps.ts'

/** Replicas that lose their disks, and are restarted with the command lines of initial members. */
const test = suite('an emptied replica')

test('waits to be added at its address, also a second time, and does not vote before that', async () => {
  const world = await bootstrapped(3)
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const unload = load(world)
  let lost = two
  for (const id of [2, 3, 4].slice(0, rounds(2))) {
    await world.run(500)
    lost.crash()
    const back = emptied(world, lost, 2)
    const asked = new RegExp(`lists this replica as member ${id}, .*run \`epaxos members replace ${id} --url ws:`)
    await reached(
      world,
      () => asked.test(back.runner?.notReady?.text ?? ''),
      `it names ${id}: ${back.runner?.notReady?.text}`,
    )
    assert.match(await settled(world, ask(back, 'r k')), 'refused not_ready')
    await reached(world, () => back.warnings.some((warning) => asked.test(warning)), 'the log says it')
    await world.run(3000)
    assert.is(back.warnings.filter((warning) => asked.test(warning)).length, 1, 'once')
    assert.is(await settled(world, zero.change({ kind: 'replace', id })), null)
    await reached(world, () => back.ready && world.replicas[1]?.ready === true, 'it takes part')
    assert.equal(idsOf(back), [0, 1, id + 1])
    lost = back
  }
  await unload()
})

test('does not bootstrap again if it bootstrapped its cluster alone', async () => {
  const world = await bootstrapped(1)
  const [zero] = world.replicas as [Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  for (const address of ['b:1', 'c:1']) {
    world.join({ address })
    await world.run(50)
    assert.is(await settled(world, zero.change({ kind: 'add', address })), null)
    await reached(world, () => world.replicas.every(({ ready }) => ready), 'all take part')
  }
  zero.crash()
  const back = emptied(world, zero, 0)
  for (let i = 0; i < 40; i++) {
    assert.match(await settled(world, ask(back, 'r k')), 'refused not_ready')
    await world.run(500)
  }
  assert.match(back.runner?.notReady?.text ?? '', 'members replace 0')
  // The replica now knows that it is not new, so it does not bootstrap even when the others are silent.
  for (const replica of world.replicas.slice(1, 3)) replica.crash()
  await world.run(30_000)
  assert.match(back.runner?.notReady?.text ?? '', 'an existing cluster contacted this replica and has gone silent')
  for (const replica of world.replicas.slice(1, 3)) replica.start()
  const one = world.replicas[1] as Replica
  await reached(world, () => one.ready, 'the others are back')
  assert.is(await settled(world, one.change({ kind: 'replace', id: 0 })), null)
  await reached(world, () => back.ready, 'it takes part')
  assert.is(await settled(world, ask(back, 'r k')), 'x')
})

test('names the remedy in a cluster of two, where its replacement has no quorum', async () => {
  const world = await bootstrapped(2)
  const [zero, one] = world.replicas as [Replica, Replica]
  one.crash()
  const back = emptied(world, one, 1)
  await reached(
    world,
    () => /replace 1.*needs 2 of the 2 members.*--from-survivor/.test(back.runner?.notReady?.text ?? ''),
    'it',
  )
  assert.is(await settled(world, zero.change({ kind: 'replace', id: 1 })), 'not_ready')
})

test('bootstraps a cluster with other empty replicas when no member that knows it is left', async () => {
  const world = await bootstrapped(3)
  const replicas = world.replicas.slice() as [Replica, Replica, Replica]
  replicas[2].crash()
  const two = emptied(world, replicas[2], 2)
  await reached(world, () => /replace 2/.test(two.runner?.notReady?.text ?? ''), 'it waits')
  for (const replica of replicas) replica.crash()
  world.epochs.begin()
  const others = [0, 1].map((id) => emptied(world, replicas[id] as Replica, id))
  for (const { directory } of [two, ...others]) directory.bootstrap(world.initialMembers)
  await reached(world, () => [two, ...others].every(({ ready }) => ready), 'a new cluster')
})

test('gets a large state over a slow link, although the members dial it as the one that is lost, too', async () => {
  const bytesPerMs = (from: number, to: number) => (Math.max(from, to) >= 2 ? 30 : Number.POSITIVE_INFINITY)
  const world = await bootstrapped(3, { requestTimeoutMs: 30_000, network: { ordered: true, bytesPerMs } })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  for (let i = 0; i < 40; i++) await settled(world, ask(zero, `a k${i} ${'v'.repeat(10_000)}`))
  two.crash()
  const back = emptied(world, two, 2)
  await reached(world, () => /replace 2/.test(back.runner?.notReady?.text ?? ''), 'it waits')
  let code: string | null = 'none'
  const isDone = async () => {
    code = await zero.change({ kind: 'replace', id: 2 })
  }
  void zero.change({ kind: 'replace', id: 2 })
  await reached(world, () => /^joining/.test(back.runner?.notReady?.text ?? ''), 'it gets the state')
  zero.crash()
  await reached(world, () => /replace 2/.test(back.runner?.notReady?.text ?? ''), 'it names the command again')
  zero.start()
  await reached(world, () => zero.ready, 'the one that was asked is back')
  void isDone()
  assert.ok(await world.until(() => code !== 'none', 40_000))
  assert.is(code, null)
})

test('discards the peer records of an abandoned bootstrap', async () => {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const replica of [zero, one, two]) replica.crash()
  // Two replicas seem to have lost their disks and connect to each other; then the disk of one of them reappears.
  const [wrong, back] = [emptied(world, one, 1), emptied(world, two, 2)]
  await world.run(2000)
  wrong.crash()
  for (const replica of [zero, one]) replica.start()
  await reached(world, () => zero.ready && /replace 2/.test(back.runner?.notReady?.text ?? ''), 'it waits')
  assert.is(await settled(world, zero.change({ kind: 'replace', id: 2 })), null)
  await reached(world, () => back.ready, 'it takes part')
  for (const replica of [zero, back]) replica.crash()
  back.start()
  await reached(world, () => back.ready && one.ready, 'it believes the true one')
})

test.run()
