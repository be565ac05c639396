import * as assert from 'uvu/assert'
import { decodeFrame } from '../../src/consensus/codec/core.ts'
import { epochOf, type Unsealed, unsealed } from '../../src/consensus/codec/frame.ts'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import type { Backup } from '../../src/consensus/node/requests.ts'
import { initialMembership } from '../../src/consensus/protocol/membership.ts'
import { MessageType } from '../../src/consensus/protocol/messages.ts'
import type { World } from '../simulator/world.ts'
import { LARGE_STATES } from './large-states.ts'
import { add, ask, foreigner, founded, holds, joiner, listsOf, load, type Replica, reached, settled } from './steps.ts'

const DECIDING: readonly number[] = [
  MessageType.ask,
  MessageType.commit,
  MessageType.recover,
  MessageType.tryRecover,
  MessageType.validate,
]

/** Stories that mutants are hunted with. */
export const STORIES: { readonly [what: string]: () => Promise<void> } = {
  'a read that waits for the change sees what was written after it': waitingRead,
  'a group of reads that waits for the change is not answered in part from the closed epoch': waitingGroup,
  'a replica that has closed its epoch does not say that its state is fresh': closedAge,
  'what a replica has in flight when it falls behind is unknown to it, and done once; reads go on': left,
  'a new directory at the address of a replica that joined is not believed': otherDirectory,
  'a copy of a directory is not believed: all have met a later start': () => copied(2, 1),
  'a copy of a directory is not believed: all have met another start with its number': () => copied(1, 1),
  'a copy of a directory is not believed, however often it starts': () => copied(1, 20),
  'an earlier copy of a directory is not believed after a change of the members': earlierCopy,
  'a member of another cluster that is in a later epoch is not believed': otherCluster,
  'a joiner that hears late of the end of the epoch applies nothing of the next one': lateEnd,
  'a joiner applies nothing that its checkpoint has': loadedOnce,
  'a replica that ends its epoch while it reads a checkpoint of the next one does not enter that again': enteredTwice,
  'the journal of an epoch that has ended stays until a checkpoint has the state': lackingState,
  'a checkpoint is not whole before the journal that it holds is durable': hangingJournal,
  'a backup is of one moment, although another checkpoint was due just before': cutInTime,
  ...LARGE_STATES,
  'who was away for long makes a majority with the only member that has kept its disk': lostDisk,
  'who comes back follows to where the others are, if whoever has begun the next epoch is gone': followsOthers,
}

/** What {@link unawareOf} gives. */
interface Unaware {
  readonly world: World
  readonly zero: Replica
  /** It has pre-accepted the change, and knows no more. */
  readonly one: Replica
  /** Replicas 1 and 2 decide what they have pre-accepted. */
  learn(): void
  /** All hear each other again. */
  heal(): void
}

/**
 * Replica 2 is replaced by replica 3. Only 0 and 3 learn of it at first, and go on: x is written there. 1 and 2 have
 * pre-accepted the change, and know no more.
 */
async function unawareOf(ms: number, readMs = 0): Promise<Unaware> {
  const members = initialMembership(['a:1', 'b:1', 'c:1'])
  let keeps = false
  const isKept = (from: number, to: number, frame: Uint8Array): boolean => {
    if (!keeps || from > 2 || to > 2 || epochOf(frame) !== 0) return false
    const types: number[] = []
    decodeFrame((unsealed(frame) as Unsealed).content, members, ({ type }) => types.push(type))
    return types.some((type) => DECIDING.includes(type))
  }
  const fate = (from: number, to: number, frame: Uint8Array) => (isKept(from, to, frame) ? [] : [1])
  const world = await founded(3, { readMs, network: { fate } })
  const [zero, one] = world.replicas as [Replica, Replica]
  const three = await joiner(world)
  await world.run(ms)
  keeps = true
  for (const id of [1, 2]) {
    world.network.cut(3, id)
    world.network.cut(id, 3)
  }
  const change = zero.change({ kind: 'replace', id: 2, address: three.address })
  await reached(world, () => zero.directory.durableEpoch === 1, 'the change is executed')
  for (const id of [1, 2]) {
    world.network.cut(0, id)
    world.network.cut(id, 0)
  }
  assert.is(await settled(world, change), null)
  await reached(world, () => zero.ready && three.ready, 'the new members go on')
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  assert.is(one.epoch, 0)
  assert.ok(one.ready, String(one.runner?.notReady))
  return {
    ...{ world, zero, one },
    learn: () => {
      keeps = false
    },
    heal: () => {
      for (const id of [1, 2]) {
        for (const other of [0, 3]) {
          world.network.heal(other, id)
          world.network.heal(id, other)
        }
      }
    },
  }
}

/** A read of a replica that does not know the change waits for it, and must not be answered before the next epoch. */
async function waitingRead(): Promise<void> {
  const { world, one, learn, heal } = await unawareOf(0)
  const read = ask(one, 'r k')
  await world.run(20)
  learn()
  await reached(world, () => one.runner?.member.executor.closed === true || one.epoch === 1, 'it executes the change')
  heal()
  assert.is(await settled(world, read), 'x')
}

/**
 * The same of a group of reads. The second one waits for a write that comes after the change, so it is void; and the
 * closing checkpoint takes its time. The first one must not be answered alone, from the closed epoch.
 */
async function waitingGroup(): Promise<void> {
  const { world, one, learn, heal } = await unawareOf(0)
  void ask(one, 'a m y')
  await world.run(10)
  one.fill('checkpoints')
  const group = encodeGroup(['r k', 'r m'].map((text) => new TextEncoder().encode(text)))
  const read = new Promise<string>((resolve) => {
    one.runner?.requests.read(group, 'linearizable', (answer) => {
      resolve(answer.outcome === 'done' ? Buffer.from(answer.results).toString('latin1') : answer.outcome)
    })
  })
  await world.run(20)
  learn()
  await world.run(1500)
  heal()
  one.fill('nothing')
  const answer = await settled(world, read)
  assert.ok(answer.includes('x') || answer === 'unknown', `answered from the past: ${JSON.stringify(answer)}`)
}

/** A replica that has closed its epoch lacks what is written in the next one: it must not say that it is fresh. */
async function closedAge(): Promise<void> {
  const { world, one, learn } = await unawareOf(0)
  const writtenMs = world.time.now
  // The check that waits for the change began before the write. Another one begins, as after a pause of the process.
  await world.run(100)
  one.runner?.member.freshness.abandon()
  one.fill('checkpoints')
  await world.run(3000)
  learn()
  await reached(world, () => one.runner?.member.executor.closed === true, 'it executes the change')
  const state = new TextDecoder().decode(one.runner?.requests.readStale(new TextEncoder().encode('r k')))
  const ageMs = one.runner?.requests.ageMs ?? Number.POSITIVE_INFINITY
  const missedMs = world.time.now - writtenMs
  assert.ok(state === 'x' || ageMs >= missedMs, `it says ${ageMs} ms, and lacks what is ${missedMs} ms old`)
}

/**
 * The others decide and execute what replica 2 has proposed, and replica 2 hears nothing of that before they are in the
 * next epoch. There is no session that would recognize the command.
 */
async function left(): Promise<void> {
  const world = await founded(3, { requestTimeoutMs: 60_000 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const id of [0, 1]) world.network.cut(id, 2)
  const answer = ask(two, 'a k x')
  await world.run(20)
  for (const id of [0, 1]) world.network.cut(2, id)
  const read = ask(two, 'r k')
  const joined = await joiner(world)
  await reached(world, () => hasIt(zero) && hasIt(one), 'the others have executed it')
  assert.is(await settled(world, zero.change({ kind: 'add', address: joined.address })), null)
  await reached(world, () => zero.ready && one.ready && joined.ready, 'the others go on')
  assert.is(two.epoch, 0)
  for (const id of [0, 1]) {
    world.network.heal(id, 2)
    world.network.heal(2, id)
  }
  assert.is(await settled(world, answer), 'unknown timeout')
  assert.is(await settled(world, read), 'x')
  await reached(world, () => two.ready, 'it follows')
  assert.is(await settled(world, ask(two, 'r k')), 'x')
}

/** Replica 3 joins, goes down, and a joiner with another directory is started in its place. */
async function otherDirectory(): Promise<void> {
  const world = await founded(3)
  const [zero] = world.replicas as [Replica]
  const three = await add(world, zero)
  three.crash()
  three.start({ directory: three.newDirectory(), kind: 'copy' })
  await world.run(3000)
  assert.is(world.failure, null)
  assert.ok(world.counters.get('refused as amnesiac') > 0)
  assert.not.ok(three.ready)
  three.crash()
  three.start()
  await reached(world, () => three.ready, 'the true one takes part')
}

/**
 * Replica 2 is restarted so often. Then an older copy of its directory, which has forgotten votes, is started in its
 * place: if anybody believed that, the true one would be refused.
 */
async function copied(restarts: number, starts: number): Promise<void> {
  const world = await founded(3)
  const [, , two] = world.replicas as [Replica, Replica, Replica]
  const snapshot = two.copy()
  for (let i = 0; i < restarts; i++) {
    two.crash()
    two.start()
    await reached(world, () => two.ready, 'it is back')
    await world.run(500)
  }
  two.crash()
  for (let i = 0; i < starts; i++) {
    two.start({ directory: snapshot, kind: 'copy' })
    await world.run(200)
    two.crash()
  }
  two.start()
  await reached(world, () => two.ready, 'the true one takes part')
}

/**
 * Replica 2 is restarted, and is down when the members change; then the others are restarted, too. An older copy of its
 * directory is started in its place, which has forgotten votes: all have met the later start.
 */
async function earlierCopy(): Promise<void> {
  const world = await founded(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const snapshot = two.copy()
  two.crash()
  two.start()
  await reached(world, () => two.ready, 'it is back')
  await world.run(1000)
  two.crash()
  await add(world, zero)
  for (const place of [zero, one]) {
    place.crash()
    place.start()
  }
  two.start({ directory: snapshot, kind: 'copy' })
  await world.run(3000)
  assert.is(world.failure, null)
  assert.ok(world.counters.get('refused as copy') > 0)
  two.crash()
  two.start()
  await reached(world, () => two.ready, 'the true one takes part')
}

/** It dials all members. */
async function otherCluster(): Promise<void> {
  const world = await founded(3)
  await foreigner(world)
  await world.run(2000)
  assert.is(await settled(world, ask(world.replicas[0] as Replica, 'a k x')), '1')
}

/** The end of the epoch reaches the joiner after the members have written in the next one, without a session. */
async function lateEnd(): Promise<void> {
  let isLate = true
  const fate = (_: number, __: number, frame: Uint8Array) => (isLate && holds(frame, MessageType.logEnd) ? [] : [1])
  const world = await founded(3, { network: { fate } })
  const [zero] = world.replicas as [Replica]
  const three = await joiner(world)
  const change = zero.change({ kind: 'add', address: three.address })
  await reached(world, () => zero.epoch === 1 && zero.ready, 'the members go on')
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  isLate = false
  assert.is(await settled(world, change), null)
  await reached(world, () => three.ready, 'it takes part')
  assert.is(world.counters.get('joiners that begin with what they learned'), 1)
  assert.is(await settled(world, ask(three, 'r k')), 'x')
}

/** Batches without a session execute between the moment at which a member begins to teach, and its checkpoint. */
async function loadedOnce(): Promise<void> {
  const world = await founded(3)
  const [zero] = world.replicas as [Replica]
  const three = await joiner(world)
  const change = zero.change({ kind: 'add', address: three.address })
  const writes: Promise<string>[] = []
  while (three.epoch < 1) {
    writes.push(ask(zero, `a k ${writes.length}`))
    await world.run(0.3)
  }
  assert.is(await settled(world, change), null)
  await settled(world, Promise.all(writes))
  await reached(world, () => three.ready, 'it takes part')
  assert.is(world.counters.get('joiners that begin with what they learned'), 1)
  await reached(world, () => three.runner?.stateHash === zero.runner?.stateHash, 'one state')
}

/**
 * Replica 1 reads the checkpoint of a peer in the next epoch, which takes long, and executes the change meanwhile. It
 * votes in the next epoch then: the checkpoint knows nothing of these votes, and must not replace them.
 */
async function enteredTwice(): Promise<void> {
  const { world, zero, one, learn } = await unawareOf(0, 400)
  for (let i = 0; i < 60; i++) await settled(world, ask(zero, `a m ${'y'.repeat(1000)}`))
  for (const other of [0, 3]) {
    world.network.heal(other, 1)
    world.network.heal(1, other)
  }
  let fetches = false
  world.onStage = (place, stage) => {
    fetches ||= place === one && stage === 'fetches'
  }
  await reached(world, () => fetches, 'it fetches a checkpoint')
  learn()
  await reached(world, () => one.epoch === 1 && one.ready, 'it is in the next epoch')
  assert.is(world.counters.get("epochs entered by a peer's checkpoint"), 0)
  const member = one.runner?.member
  assert.is(await settled(world, ask(one, 'a k z')), '2')
  await world.run(20_000)
  assert.is(world.failure, null)
  assert.is(one.runner?.member, member, 'it stays in the epoch')
}

/** The checkpoint that closes an epoch has no state. The disk takes no other one for a while; then comes a restart. */
async function lackingState(): Promise<void> {
  const world = await founded(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  const three = await joiner(world)
  const change = zero.change({ kind: 'add', address: three.address })
  await reached(world, () => one.epoch === 1, 'the change is executed')
  one.fill('checkpoints')
  assert.is(await settled(world, change), null)
  await world.run(5000)
  one.crash()
  one.fill('nothing')
  one.start()
  await reached(world, () => one.ready, 'it goes on')
  assert.is(world.failure, null)
  assert.ok(hasIt(one), 'it has its state')
}

/**
 * A checkpoint becomes due while replica 0 waits for the moment of a backup. Then it learns of the second write before
 * the first one, which was answered before: a backup must not have only the second one.
 */
async function cutInTime(): Promise<void> {
  const world = await founded(3, { bytesPerMs: 1e6 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const has = (key: string) => listsOf(zero, [key]).get(key)?.length !== 0
  for (const id of [1, 2]) world.network.cut(id, 0)
  const backup = zero.runner?.backup('') as Promise<Backup>
  await world.run(10)
  // The checkpoint that becomes due takes long.
  zero.addedDiskMs = 50
  void ask(zero, `a k ${'y'.repeat(world.checkpointLimits.minBytes)}`)
  await world.run(1)
  for (const id of [1, 2]) world.network.heal(id, 0)
  assert.is(await settled(world, ask(two, 'a m x')), '1')
  await reached(world, () => has('m'), 'the moment of the backup is over')
  world.network.cut(1, 0)
  assert.is(await settled(world, ask(one, 'a first x')), '1')
  assert.is(await settled(world, ask(two, 'a second x')), '1')
  await reached(world, () => has('second'), 'it has executed the second one')
  zero.addedDiskMs = 0
  const { pieces, close } = await settled(world, backup)
  const state = Buffer.concat([...pieces]).toString('latin1')
  close()
  assert.ok(state.includes('first') || !state.includes('second'), 'it has the second one only')
}

/** The journal of a replica hangs, and its disk takes a checkpoint; then comes a restart. */
async function hangingJournal(): Promise<void> {
  const world = await founded(3)
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.addedDiskMs = 60_000
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  await world.run(10)
  two.addedDiskMs = 0
  for (let i = 0; i < 20; i++) await settled(world, ask(zero, `a m ${'y'.repeat(1000)}`))
  await world.run(1000)
  // What was not durable is gone.
  two.disk.crash()
  two.crash()
  two.start()
  await reached(world, () => two.ready, 'it is back')
}

/**
 * Three members. One stays away until too much is kept for it, another one loses its disk, and the first one comes
 * back: two of three have their disks, and one of them has everything.
 */
async function lostDisk(): Promise<void> {
  const world = await founded(3, { backlogLimitBytes: 20_000 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  const unload = load(world)
  await reached(world, () => zero.epoch > 0 && one.epoch > 0, 'too much is kept')
  await unload()
  await reached(world, () => zero.ready && one.ready, 'no epoch is just beginning')
  assert.is(await settled(world, ask(zero, 'a last x')), '1')
  one.crash()
  two.start()
  await reached(world, () => zero.ready && two.ready, 'the two of them serve')
  assert.is(await settled(world, ask(two, 'r last')), 'x')
}

/**
 * Three members. One comes back after a change, while the next one is decided. Only one learns of that, begins the
 * epoch, and is gone when the others have heard of it: they need each other to begin it, too.
 */
async function followsOthers(): Promise<void> {
  const world = await founded(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  assert.is(await settled(world, zero.change({ kind: 'writes', isReadOnly: true })), null)
  await reached(world, () => one.epoch === 1 && one.ready, 'the others are in the next epoch')
  two.start()
  await world.run(50)
  world.onStage = (place, stage) => {
    if (place !== zero) return
    if (stage === 'closes') world.network.cut(zero.memberId, one.memberId)
    if (stage === 'has closed') world.network.heal(zero.memberId, one.memberId)
  }
  void zero.change({ kind: 'writes', isReadOnly: false })
  const haveHeard = () => [one, two].every(({ runner }) => runner?.notReady?.includes('the cluster is in epoch 2'))
  await reached(world, haveHeard, 'the others know that they are behind')
  zero.crash()
  assert.equal([one.epoch, two.epoch], [1, 0])
  await reached(world, () => one.ready && two.ready, 'a majority takes part')
  assert.equal([one.epoch, two.epoch], [2, 2])
}

function hasIt(place: Replica): boolean {
  return listsOf(place, ['k']).get('k') === 'x'
}
