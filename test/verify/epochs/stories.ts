import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import type { Backup } from '../../../src/consensus/node/base/requests.ts'
import type { CheckpointReader } from '../../../src/consensus/storage/checkpoints.ts'
import { decodeFrame } from '../../../src/core/codec/core.ts'
import { epochOf, type Unsealed, unsealed } from '../../../src/core/codec/frame.ts'
import { initialMembership } from '../../../src/core/protocol/membership.ts'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import type { World } from '../simulator/cluster/world.ts'
import { LARGE_STATES } from './large-states.ts'
import {
  add,
  ask,
  bootstrapped,
  emptied,
  foreigner,
  holds,
  listsOf,
  load,
  type Replica,
  reached,
  settled,
  startLearner,
} from './steps.ts'

const DECIDING: readonly number[] = [
  MessageType.ask,
  MessageType.commit,
  MessageType.recover,
  MessageType.tryRecover,
  MessageType.validate,
]

/** Scenarios that detect mutants. */
export const STORIES: { readonly [what: string]: () => Promise<void> } = {
  'a read that waits for the change sees what was written after it': waitingRead,
  'a group of reads that waits for the change is not partly served from the closed epoch': waitingGroup,
  'a replica that has closed its epoch does not report its state as fresh': closedAge,
  'what a replica has in flight when it falls behind is unknown to it, and done once; reads go on': left,
  'a new directory at the address of a replica that joined is not believed': otherDirectory,
  'a copy of a directory is not believed: all have met a later start': () => copied(2, 1),
  'a copy of a directory is not believed: all have met another start with its number': () => copied(1, 1),
  'a copy of a directory is not believed, however often it starts': () => copied(1, 20),
  'an earlier copy of a directory is not believed after a change of the members': earlierCopy,
  'a member of another cluster that is in a later epoch is not believed': otherCluster,
  'a learner that learns late of the end of the epoch applies nothing of the next one': lateEnd,
  'a learner applies nothing that its checkpoint has': loadedOnce,
  'a replica that ends its epoch while it reads a checkpoint of the next one does not enter that again': enteredTwice,
  'a learner that is slow to record the version of its first epoch enters that once': slowLearner,
  'a learner that hears of a later epoch while it writes a checkpoint enters both in turn': overtakenLearner,
  'a member that hears of a later epoch while it reads a checkpoint enters both in turn': overtakenMember,
  'a learner that hears of a later epoch during its first write of a transfer opens that once': () => slowSeal(false),
  'a member that hears of a later epoch during its first write of a transfer opens that once': () => slowSeal(true),
  'a learner that was added, has died and was removed can be added again by another member': addedAgain,
  'a replica that is ready removes what an interrupted transfer has left': leftOver,
  'an emptied replica that is cut off while it writes its first checkpoint does not bootstrap': () => cutOff(15_000, 0),
  'an emptied replica that is cut off while it records the version does not bootstrap': () => cutOff(0, 15_000),
  'the journal of an epoch that has ended stays until a checkpoint has the state': lackingState,
  'a checkpoint is not complete before the journal that it holds is durable': hangingJournal,
  'a backup is of one moment, although another checkpoint was due just before': cutInTime,
  ...LARGE_STATES,
  'a member that was down for long forms a quorum with the only member that has kept its disk': lostDisk,
  'a returning member follows the others if the member that started the next epoch is gone': followsOthers,
}

/** The result of {@link unawareOf}. */
interface Unaware {
  readonly world: World
  readonly zero: Replica
  /** This replica has pre-accepted the change, and knows no more. */
  readonly one: Replica
  /** Replicas 1 and 2 decide what they have pre-accepted. */
  learn(): void
  /** Heals the partition. */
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
  const world = await bootstrapped(3, { readMs, network: { fate } })
  const [zero, one] = world.replicas as [Replica, Replica]
  const three = await startLearner(world)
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
  assert.ok(one.ready, String(one.runner?.notReady?.text))
  return {
    world,
    zero,
    one,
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

/** A read on a replica that does not know the change waits for it, and must not complete before the next epoch. */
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
 * Like {@link waitingRead}, for a group. The second read waits for a write that comes after the change and is therefore
 * void, and the closing checkpoint is slow. The first read must not be served alone from the closed epoch.
 */
async function waitingGroup(): Promise<void> {
  const { world, one, learn, heal } = await unawareOf(0)
  void ask(one, 'a m y')
  await world.run(10)
  one.fill('checkpoints')
  const group = encodeGroup(['r k', 'r m'].map((text) => new TextEncoder().encode(text)))
  const read = new Promise<string>((resolve) => {
    one.runner?.requests.route(group, 'linearizable', (response) => {
      resolve(response.outcome === 'done' ? Buffer.from(response.results).toString('latin1') : response.outcome)
    })
  })
  await world.run(20)
  learn()
  await world.run(1500)
  heal()
  one.fill('nothing')
  const response = await settled(world, read)
  assert.ok(response.includes('x') || response === 'unknown', `stale result: ${JSON.stringify(response)}`)
}

/** A replica that has closed its epoch lacks the writes of the next one, so it must not report its state as fresh. */
async function closedAge(): Promise<void> {
  const { world, one, learn } = await unawareOf(0)
  const writtenMs = world.time.now
  // The check that waits for the change began before the write. Another one begins, as after a pause of the process.
  // It begins late, because an age has a margin of 11 %, which would hide a small error.
  await world.run(1000)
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
 * The others commit and execute a proposal of replica 2, which learns nothing of that before they are in the next
 * epoch. There is no session that would deduplicate the command.
 */
async function left(): Promise<void> {
  const world = await bootstrapped(3, { requestTimeoutMs: 60_000 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  for (const id of [0, 1]) world.network.cut(id, 2)
  const response = ask(two, 'a k x')
  await world.run(20)
  for (const id of [0, 1]) world.network.cut(2, id)
  const read = ask(two, 'r k')
  const joined = await startLearner(world)
  await reached(world, () => hasIt(zero) && hasIt(one), 'the others have executed it')
  assert.is(await settled(world, zero.change({ kind: 'add', address: joined.address })), null)
  await reached(world, () => zero.ready && one.ready && joined.ready, 'the others go on')
  assert.is(two.epoch, 0)
  for (const id of [0, 1]) {
    world.network.heal(id, 2)
    world.network.heal(2, id)
  }
  assert.is(await settled(world, response), 'unknown timeout')
  assert.is(await settled(world, read), 'x')
  await reached(world, () => two.ready, 'it follows')
  assert.is(await settled(world, ask(two, 'r k')), 'x')
}

/** Replica 3 joins and goes down, and a learner with another directory is started in its place. */
async function otherDirectory(): Promise<void> {
  const world = await bootstrapped(3)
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
 * Replica 2 is restarted `restarts` times. Then an older copy of its directory, which lacks votes, is started in its
 * place: if a peer accepted the copy, it would refuse the real replica.
 */
async function copied(restarts: number, starts: number): Promise<void> {
  const world = await bootstrapped(3)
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
 * Replica 2 is restarted, and is down when the membership changes; then the others are restarted, too. An older copy of
 * its directory, which lacks votes, is started in its place. All peers have seen the later start.
 */
async function earlierCopy(): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const snapshot = two.copy()
  two.crash()
  two.start()
  await reached(world, () => two.ready, 'it is back')
  await world.run(1000)
  two.crash()
  await add(world, zero)
  for (const replica of [zero, one]) {
    replica.crash()
    replica.start()
  }
  two.start({ directory: snapshot, kind: 'copy' })
  await world.run(3000)
  assert.is(world.failure, null)
  assert.ok(world.counters.get('refused as copy') > 0)
  two.crash()
  two.start()
  await reached(world, () => two.ready, 'the true one takes part')
}

/** A member of another cluster dials all members. */
async function otherCluster(): Promise<void> {
  const world = await bootstrapped(3)
  await foreigner(world)
  await world.run(2000)
  assert.is(await settled(world, ask(world.replicas[0] as Replica, 'a k x')), '1')
}

/** The end of the epoch reaches the learner after the members have written in the next one, without a session. */
async function lateEnd(): Promise<void> {
  let isLate = true
  const fate = (_: number, __: number, frame: Uint8Array) => (isLate && holds(frame, MessageType.logEnd) ? [] : [1])
  const world = await bootstrapped(3, { network: { fate } })
  const [zero] = world.replicas as [Replica]
  const three = await startLearner(world)
  const change = zero.change({ kind: 'add', address: three.address })
  await reached(world, () => zero.epoch === 1 && zero.ready, 'the members go on')
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  isLate = false
  assert.is(await settled(world, change), null)
  await reached(world, () => three.ready, 'it takes part')
  assert.is(world.counters.get('learners that join with the replicated state'), 1)
  assert.is(await settled(world, ask(three, 'r k')), 'x')
}

/** Batches without a session execute between the creation of the learner feed and its checkpoint. */
async function loadedOnce(): Promise<void> {
  const world = await bootstrapped(3)
  const [zero] = world.replicas as [Replica]
  const three = await startLearner(world)
  const change = zero.change({ kind: 'add', address: three.address })
  const writes: Promise<string>[] = []
  while (three.epoch < 1) {
    writes.push(ask(zero, `a k ${writes.length}`))
    await world.run(0.3)
  }
  assert.is(await settled(world, change), null)
  await settled(world, Promise.all(writes))
  await reached(world, () => three.ready, 'it takes part')
  assert.is(world.counters.get('learners that join with the replicated state'), 1)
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
  world.onStage = (replica, stage) => {
    fetches ||= replica === one && stage === 'fetches'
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

/** A cluster whose learners never hear the end of an epoch, and so enter the next through the checkpoint of a peer. */
function withoutLogEnds(): Promise<World> {
  const fate = (_: number, __: number, frame: Uint8Array) => (holds(frame, MessageType.logEnd) ? [] : [1])
  return bootstrapped(3, { network: { fate } })
}

/** Runs until the running replica is about to complete its next checkpoint, which then takes `ms` longer. */
async function untilCompleting(world: World, replica: Replica, ms: number): Promise<void> {
  const { store } = (replica.run as ReplicaRun).boot
  const begin = store.begin.bind(store)
  let isCompleting = false
  store.begin = (header) => {
    store.begin = begin
    const writer = begin(header)
    const finish = writer.finish.bind(writer)
    writer.finish = async (journal) => {
      isCompleting = true
      await new Promise<void>((resolve) => world.time.after(ms, () => replica.run?.process.run(resolve)))
      await finish(journal)
    }
    return writer
  }
  await reached(world, () => isCompleting, 'it writes a checkpoint')
}

/** Recording the cluster version takes longer than a second transfer would. */
async function slowLearner(): Promise<void> {
  const world = await withoutLogEnds()
  const [zero] = world.replicas as [Replica]
  const three = await startLearner(world)
  three.directory.addedVersionMs = 1000
  assert.is(await settled(world, zero.change({ kind: 'add', address: three.address })), null)
  await reached(world, () => three.ready, 'it takes part')
  const member = three.runner?.member
  assert.is(await settled(world, ask(three, 'a k x')), '1')
  await world.run(5000)
  assert.is(world.failure, null)
  assert.ok(three.runner?.member === member, 'it stays in the epoch')
  assert.is(world.counters.get('learners that join with the replicated state'), 0)
  assert.is(three.directory.checkpoints.count, 1, 'no received checkpoint is left')
}

/** The members go on to epoch 2 while the learner completes its checkpoint of epoch 1. */
async function overtakenLearner(): Promise<void> {
  const world = await withoutLogEnds()
  const [zero] = world.replicas as [Replica]
  const three = await startLearner(world)
  void zero.change({ kind: 'add', address: three.address })
  await untilCompleting(world, three, 8000)
  await overtake(world, three)
}

/** The others go on to epoch 2 while a member verifies a checkpoint of epoch 1. Later, it would admit no peer. */
async function overtakenMember(): Promise<void> {
  const world = await bootstrapped(4, { readMs: 400 })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  for (let i = 0; i < 60; i++) await settled(world, ask(zero, `a m ${'y'.repeat(1000)}`))
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 3 })), null)
  two.start()
  await reached(world, () => two.runner?.node.otherEpochs?.isInstalling === true, 'it reads a checkpoint')
  await overtake(world, two)
}

async function overtake(world: World, replica: Replica): Promise<void> {
  const one = world.replicas[1] as Replica
  assert.is(await settled(world, ask(one, 'a k x')), '1')
  void one.change({ kind: 'writes', isReadOnly: true }, true)
  await reached(world, () => replica.runner?.node.otherEpochs?.laterEpoch === 2, 'it hears of epoch 2')
  assert.ok(replica.epoch < 1)
  await reached(world, () => replica.epoch === 1, 'it enters epoch 1')
  await reached(world, () => replica.epoch === 2 && replica.ready, 'it takes part')
  assert.is(await settled(world, ask(replica, 'r k')), 'x')
}

/** Delays the disk of a replica while it writes the seal of a peer's checkpoint. Resolves when that write begins. */
async function untilSealing(world: World, replica: Replica, ms: number): Promise<void> {
  const { store } = (replica.run as ReplicaRun).boot
  const receive = store.receive.bind(store)
  store.receive = (origin, seal) => {
    store.receive = receive
    replica.addedDiskMs = ms
    return receive(origin, seal)
  }
  await reached(world, () => replica.addedDiskMs > 0, 'it receives a checkpoint')
  await world.run(1)
  replica.addedDiskMs = 0
}

async function slowSeal(isMember: boolean): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  const late = isMember ? two : await startLearner(world)
  const add = () => zero.change({ kind: 'add', address: late.address })
  if (isMember) {
    two.crash()
    assert.is(await settled(world, zero.change({ kind: 'writes', isReadOnly: true })), null)
    two.start()
  }
  const adding = isMember ? null : add()
  await untilSealing(world, late, 1500)
  assert.is(await settled(world, one.change({ kind: 'writes', isReadOnly: !isMember })), null)
  if (adding !== null && (await settled(world, adding)) !== null) {
    await reached(world, () => zero.ready, 'the next epoch starts')
    assert.is(await settled(world, add()), null)
  }
  await reached(world, () => late.ready, 'it takes part')
  assert.is(await settled(world, ask(late, 'r k')), 'x')
}

/** The learner never receives the end of the epoch, so its directory is still that of a learner. */
async function addedAgain(): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  const three = await startLearner(world)
  world.onStage = (replica, stage) => {
    if (replica === zero && stage === 'closes') world.time.after(0, () => three.crash())
  }
  assert.is(await settled(world, zero.change({ kind: 'add', address: three.address })), null)
  world.onStage = () => {}
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 3 })), null)
  three.start()
  await world.run(2000)
  assert.is(await settled(world, one.change({ kind: 'add', address: three.address })), null)
  await reached(world, () => three.ready, 'it takes part')
}

async function leftOver(): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const reader = await settled(world, zero.runner?.member.checkpointer?.take() as Promise<CheckpointReader>)
  await settled(world, (two.run as ReplicaRun).boot.store.receive({ sender: 0, number: reader.number }, reader.seal))
  reader.close()
  two.crash()
  const { count } = two.directory.checkpoints
  two.start()
  await reached(world, () => two.ready && two.directory.checkpoints.count < count, 'it removes the checkpoint')
}

/** The members are silent for longer than a replica with a new directory waits before it bootstraps. */
async function cutOff(checkpointMs: number, versionMs: number): Promise<void> {
  const world = await withoutLogEnds()
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  two.crash()
  const back = emptied(world, two, 2)
  await world.run(3000)
  back.directory.addedVersionMs = versionMs
  void zero.change({ kind: 'replace', id: 2 })
  await untilCompleting(world, back, checkpointMs)
  for (const replica of [zero, one]) replica.crash()
  await world.run(20_000)
  assert.is(world.failure, null)
  assert.equal([back.epoch, back.memberId], [1, 3])
  for (const replica of [zero, one]) replica.start()
  await reached(world, () => back.ready, 'it takes part')
  assert.is(await settled(world, ask(back, 'r k')), 'x')
}

/** The checkpoint that closes an epoch has no state. The disk takes no other one for a while; then comes a restart. */
async function lackingState(): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, one] = world.replicas as [Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a k x')), '1')
  const three = await startLearner(world)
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
 * A checkpoint becomes due while replica 0 waits for the barrier of a backup. It then learns of the second write before
 * the first, which was acknowledged earlier: a backup must not contain only the second.
 */
async function cutInTime(): Promise<void> {
  const world = await bootstrapped(3, { bytesPerMs: 1e6 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const has = (key: string) => listsOf(zero, [key]).get(key)?.length !== 0
  await reached(world, () => [one, two].every(({ runner }) => runner?.node.linked.size === 2), 'all links are up')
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
  const world = await bootstrapped(3)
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
 * Of three members, one stays down until its backlog exceeds the limit, another loses its disk, and the first returns:
 * two of three have their disks, and one of them has everything.
 */
async function lostDisk(): Promise<void> {
  const world = await bootstrapped(3, { backlogLimitBytes: 20_000 })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  const unload = load(world)
  await reached(world, () => zero.epoch > 0 && one.epoch > 0, 'the epoch rolls over')
  await unload()
  await reached(world, () => zero.ready && one.ready, 'no epoch is just beginning')
  assert.is(await settled(world, ask(zero, 'a last x')), '1')
  one.crash()
  two.start()
  await reached(world, () => zero.ready && two.ready, 'the two of them serve')
  assert.is(await settled(world, ask(two, 'r last')), 'x')
}

/**
 * Of three members, one returns after a change while the next one is decided. Only one member learns of that, starts
 * the epoch, and is gone by the time the others know: they need each other to start it, too.
 */
async function followsOthers(): Promise<void> {
  const world = await bootstrapped(3)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  assert.is(await settled(world, zero.change({ kind: 'writes', isReadOnly: true })), null)
  await reached(world, () => one.epoch === 1 && one.ready, 'the others are in the next epoch')
  two.start()
  await world.run(50)
  world.onStage = (replica, stage) => {
    if (replica !== zero) return
    if (stage === 'closes') world.network.cut(zero.memberId, one.memberId)
    if (stage === 'has closed') world.network.heal(zero.memberId, one.memberId)
  }
  void zero.change({ kind: 'writes', isReadOnly: false })
  const haveHeard = () => [one, two].every(({ runner }) => runner?.notReady?.text.includes('the cluster is in epoch 2'))
  await reached(world, haveHeard, 'the others know that they are behind')
  zero.crash()
  assert.equal([one.epoch, two.epoch], [1, 0])
  await reached(world, () => one.ready && two.ready, 'a majority takes part')
  assert.equal([one.epoch, two.epoch], [2, 2])
}

function hasIt(replica: Replica): boolean {
  return listsOf(replica, ['k']).get('k') === 'x'
}
