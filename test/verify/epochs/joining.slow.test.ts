import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { MachineGate } from '../../../src/consensus/execution/machine-gate.ts'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { captureExecution } from '../../../src/consensus/execution/snapshot.ts'
import { realClock } from '../../../src/consensus/node/base/clock.ts'
import { SILENT } from '../../../src/consensus/node/base/logger.ts'
import { enterEpoch } from '../../../src/consensus/node/epochs/enter-epoch.ts'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import { JoinProcess } from '../../../src/consensus/node/epochs/join-process.ts'
import { isSuperseded } from '../../../src/consensus/node/member/epoch-end.ts'
import type { CheckpointReader, CheckpointStore } from '../../../src/consensus/storage/checkpoints.ts'
import { initialMembership, type Membership } from '../../../src/core/protocol/membership.ts'
import { MemoryCheckpoints } from '../../../src/testing/memory/memory-checkpoints.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import type { World } from '../simulator/cluster/world.ts'
import { ListMachine } from '../simulator/workloads/list-machine.ts'
import { ask, bootstrapped, idsOf, load, type Replica, reached, settled, startLearner } from './steps.ts'

/** Joining, and closing an epoch, where something else happens at the same time. */
const test = suite('joining and closing')

/** Crashes the replica as soon as its closing checkpoint is complete, and restarts it. */
async function crashAfterClosing(world: World, replica: Replica, change: () => Promise<unknown>): Promise<void> {
  let isClosed = false
  world.onStage = (at, stage) => {
    if (at !== replica || stage !== 'has closed') return
    isClosed = true
    world.time.after(0.01, () => replica.crash())
  }
  void change()
  await reached(world, () => isClosed && replica.runner === null, 'it closes the epoch, and crashes')
  replica.directory.space.release()
  replica.start()
  await reached(world, () => replica.ready, 'it is back')
}

test('a copy of a learner is refused once the learner is a member, even by the sender of its state', async () => {
  const world = await bootstrapped(3)
  const [zero] = world.replicas as [Replica]
  const newcomer = await startLearner(world)
  const copy = newcomer.copy()
  assert.is(await settled(world, zero.change({ kind: 'add', address: newcomer.address })), null)
  await reached(world, () => newcomer.ready, 'it takes part')
  newcomer.runOn(copy)
  await world.run(2000)
  assert.is(world.failure, null, String(world.failure?.stack))
})

test('a change that is proposed between two epochs is refused, and keeps no later one waiting', async () => {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  // Until the next epoch has begun, the replica still has this one.
  const { member } = zero.runner as EpochRunner
  assert.is(await settled(world, one.change({ kind: 'writes', isReadOnly: true })), null)
  await reached(world, () => zero.epoch === 1, 'the next epoch')
  const proposed = member.epochEnd.propose(zero.runner?.members as Membership)
  assert.ok(
    await settled(
      world,
      proposed.then(() => false, isSuperseded),
    ),
  )
})

test('a client can write immediately after its membership change', async () => {
  for (const disk of [0, 5, 20, 80]) {
    const world = await bootstrapped(1)
    const [zero] = world.replicas as [Replica]
    const { address } = await startLearner(world)
    zero.addedDiskMs = disk
    assert.is(await settled(world, zero.change({ kind: 'add', address })), null)
    assert.ok(zero.ready, `not ready, with writes of ${disk} ms`)
  }
})

test('a replica that has just installed a checkpoint of a peer closes the epoch with the state', async () => {
  const world = await bootstrapped(3)
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  await world.run(500)
  two.crash()
  for (let i = 0; i < 40; i++) await settled(world, ask(zero, `a other ${'v'.repeat(300)}${i}`))
  for (let i = 0; i < 150; i++) await settled(world, inLog(zero, `r ${'k'.repeat(2000)}${i}`))
  await world.run(2000)
  two.start()
  await reached(world, () => (two.runner?.metrics.checkpointsInstalled ?? 0) > 0, 'it installs one')
  await crashAfterClosing(world, two, () => zero.change({ kind: 'remove', id: 1 }))
  assert.is(await settled(world, ask(two, 'r k')), 'x')
})

test('a replica whose disk becomes full while it closes an epoch has written the necessary records', async () => {
  const world = await bootstrapped(3)
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  await world.run(500)
  slowClosing(world, two, 30)
  two.crash()
  two.start()
  await reached(world, () => two.ready, 'it is back')
  await world.run(1000)
  two.directory.space.leave(40_000)
  await world.run(500)
  await crashAfterClosing(world, two, async () => {
    void zero.change({ kind: 'remove', id: 1 })
    await reached(
      world,
      () => two.runner?.notReady?.text === 'a membership change is in progress',
      'it has executed the change',
    )
    two.directory.space.leave(10_000)
  })
  assert.is(await settled(world, ask(two, 'r k')), 'x')
})

test('a learner starts with the state that it has replicated, also over a slow network', async () => {
  const world = await bootstrapped(3, { requestTimeoutMs: 10_000, network: { delayMs: () => 50, ordered: true } })
  const [zero] = world.replicas as [Replica]
  const unload = load(world)
  const replica = await startLearner(world)
  await world.run(500)
  assert.is(await settled(world, zero.change({ kind: 'add', address: replica.address })), null)
  await reached(world, () => replica.ready, 'it takes part')
  assert.is(world.counters.get('learners that join with the replicated state'), 1)
  await unload()
})

test('a learner behind a slow link receives each write once, and becomes a member', async () => {
  const isFar = (from: number, to: number) => from > 2 || to > 2
  const delayMs = (from: number, to: number) => (isFar(from, to) ? 150 : 1)
  let bytes = 0
  const world = await bootstrapped(3, {
    requestTimeoutMs: 10_000,
    network: {
      delayMs,
      bytesPerMs: (from, to) => (isFar(from, to) ? 1000 : Number.POSITIVE_INFINITY),
      fate: (from, to, frame) => {
        if (to > 2) bytes += frame.length
        return [delayMs(from, to)]
      },
      ordered: true,
    },
  })
  const [zero] = world.replicas as [Replica]
  let written = 0
  let isOver = false
  const write = (): void => {
    if (isOver) return
    written += 2500
    void ask(zero, `a k${written % 50} ${'v'.repeat(2500)}`)
    world.time.after(10, write)
  }
  write()
  await world.run(2000)
  const { address } = await startLearner(world)
  assert.is(await settled(world, zero.change({ kind: 'add', address })), null)
  isOver = true
  assert.ok(bytes < 1.5 * written, `${bytes} bytes were sent for ${written}`)
})

test('what a link had not delivered when the epoch started is resent immediately', async () => {
  const bytesPerMs = (from: number, to: number) => (from + to > 0 ? 500 : Number.POSITIVE_INFINITY)
  const world = await bootstrapped(1, { requestTimeoutMs: 30_000, network: { ordered: true, bytesPerMs } })
  const [zero] = world.replicas as [Replica]
  for (let i = 0; i < 100; i++) await settled(world, ask(zero, `a large ${'v'.repeat(10_000)}`))
  let isOver = false
  const write = (): void => {
    if (isOver) return
    void ask(zero, `a k ${'v'.repeat(2500)}`)
    world.time.after(10, write)
  }
  write()
  await world.run(500)
  const { address } = await startLearner(world)
  const change = zero.change({ kind: 'add', address })
  await reached(world, () => !zero.ready, 'the change executes')
  isOver = true
  const closedMs = world.time.now
  await reached(world, () => zero.ready, 'both go on')
  assert.ok(world.time.now - closedMs < 3000, `after ${world.time.now - closedMs} ms`)
  assert.is(await settled(world, change), null)
})

test('a replica that follows but cannot write the state stops, and follows on restart (seed 42000013)', async () => {
  const world = await bootstrapped(4, { readMs: 20 })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 3 })), null)
  two.start()
  const follows = () =>
    two.warnings.includes('replica is behind: peers are in a later membership epoch; fetching a checkpoint')
  await reached(world, follows, 'it follows')
  two.fill('checkpoints')
  await reached(world, () => two.ended !== null, 'it ends')
  assert.is(two.ended, 'storage')
  two.fill('nothing')
  two.start()
  await reached(world, () => two.ready, 'it takes part')
  assert.is(world.failure, null)
})

test('a learner whose state machine throws stops, and the members continue', async () => {
  const world = await bootstrapped(3)
  const [zero] = world.replicas as [Replica]
  const replica = await startLearner(world)
  ;(replica.run as ReplicaRun).machine.apply = () => {
    throw new Error('an old machine')
  }
  let isOver = false
  const write = (): void => void ask(zero, 'a k x').then(() => isOver || write())
  write()
  void zero.change({ kind: 'add', address: replica.address })
  await world.until(() => replica.ended !== null)
  isOver = true
  assert.is(replica.ended, 'internal')
  assert.match(String(world.failure), 'an old machine')
  world.failure = null
  assert.ok(zero.ready)
})

test('a learner abandons a member that goes down while its checkpoint is loading', async () => {
  const snapshot = captureExecution(new ListMachine(), new SessionRegistry().capture())
  const chunks = new Map(snapshot.sections.map(({ name, chunks }) => [name as string, [...chunks]]))
  const header = {
    formatVersion: 1,
    cluster: '',
    id: 7,
    epoch: 3,
    journal: 0,
    executed: [0, 0, 0],
    beyond: [[], [], []],
  }
  const reader = { header, number: 1, chunks: (name: string) => chunks.get(name) } as unknown as CheckpointReader
  let nowMs = 0
  let poll = () => {}
  const clock = {
    cpu: () => 0,
    now: () => nowMs,
    wall: () => nowMs,
    soon: setImmediate,
    after: () => {},
    every: (_: number, action: () => void) => {
      poll = action
      return () => {}
    },
  }
  const joining = new JoinProcess({
    cluster: '',
    incarnation: new Uint8Array(16),
    machine: new MachineGate(new ListMachine()),
    store: {} as CheckpointStore,
    journal: null,
    clock,
    logger: SILENT,
    send: () => {},
    joined: () => {},
    failed: () => {},
  })
  const loaded = joining.learn(reader)
  joining.down(7)
  await loaded
  assert.not.ok(joining.needs(3))
  nowMs = 11_000
  poll()
  assert.ok(joining.needs(3), 'another member may teach it')
})

test('a fetched checkpoint that cannot be read leaves no unfinished one', async () => {
  const store = new MemoryCheckpoints().open()
  const header = { formatVersion: 1, cluster: '', id: 7, epoch: 3, journal: 0, executed: [0], beyond: [[]] }
  const chunks = () => {
    throw new Error('it is gone')
  }
  const start = {
    clusterId: '00'.repeat(16),
    members: initialMembership(['a:1']),
    previous: initialMembership(['a:1']),
  }
  const entered = enterEpoch({
    reader: { header, number: 1, chunks } as unknown as CheckpointReader,
    start,
    store,
    cluster: '',
    id: 0,
    records: [],
    journal: 0,
    clock: realClock,
    throwIfAborted: () => {},
  })
  assert.match(await entered.catch((error) => error.message), 'it is gone')
  await store.begin(header).abandon()
})

test('the same replica added at two members: one adds it, and the other refuses immediately', async () => {
  for (const delayMs of [0, 5, 50]) {
    const world = await bootstrapped(3)
    const [zero, one] = world.replicas as [Replica, Replica]
    const replica = await startLearner(world)
    const change = { kind: 'add', address: replica.address } as const
    const codes: (string | null)[] = []
    for (const [at, waitMs] of [
      [zero, 0],
      [one, delayMs],
    ] as const) {
      world.time.after(waitMs, () => void at.change(change).then((code) => codes.push(code)))
    }
    await reached(world, () => codes.length === 2, 'both get a response')
    assert.equal(codes.sort(), ['busy', null], `${delayMs} ms`)
    await reached(world, () => replica.ready && world.replicas.every(({ ready }) => ready), 'it takes part')
    assert.equal(idsOf(one), [0, 1, 2, 3])
  }
})

/** Delays the closing checkpoints of the replica, from its next start on. */
function slowClosing(world: World, { directory }: Replica, ms: number): void {
  const { checkpoints } = directory
  const open = checkpoints.open.bind(checkpoints)
  checkpoints.open = () => {
    const store = open()
    const begin = store.begin.bind(store)
    store.begin = (given) => {
      const writer = begin(given)
      const append = writer.append.bind(writer)
      writer.append = async (section, bytes) => {
        if (section === 'epoch') await new Promise<void>((resolve) => world.time.after(ms, resolve, true))
        await append(section, bytes)
      }
      return writer
    }
    return store
  }
}

/** The command goes through the log, although it may only read. */
function inLog(replica: Replica, text: string): Promise<string> {
  return new Promise((resolve) => {
    replica.runner?.requests.submit(encodeGroup([new TextEncoder().encode(text)]), ({ outcome }) => resolve(outcome))
  })
}

test.run()
