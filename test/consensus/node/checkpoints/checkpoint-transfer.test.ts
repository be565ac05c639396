import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { CheckpointReader } from '../../../../src/consensus/storage/checkpoints.ts'
import { plus, runsOf } from '../../../../src/core/protocol/executed.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { volume } from '../../../support/volumes.ts'
import { nextTurn } from '../../storage/compliance.ts'
import { executedAt, expectInstalled, type Sender, snapshotAt, World } from './transfer.ts'

const test = suite('checkpoint transfer')

test('it arrives intact, with progress, and nothing of it stays on the disk', async () => {
  const world = new World()
  await world.senders[0]?.take()
  assert.is(world.fetcher.progress, null)
  const progress: number[] = []
  await world.until(() => {
    const { receivedBytes, bytes } = world.fetcher.progress ?? { receivedBytes: 0, bytes: 0 }
    if (bytes > 0) progress.push(receivedBytes / bytes)
    return world.installed !== null && !world.fetcher.active
  })
  expectInstalled(world)
  assert.ok(progress.length > 3 && progress.every((share, i) => share >= (progress[i - 1] ?? 0)), `${progress}`)
  assert.is(world.disk.count, 0)
  assert.is(world.installs, 1)
  assert.ok((world.senders[0]?.sender.sentBytes ?? 0) > 900_000)
})

test('a slow link keeps a chunk or two at the sender, whatever was asked for', async () => {
  const world = new World()
  await world.senders[0]?.take()
  world.linkBytes = 10_000
  await world.until(() => world.installed !== null)
  expectInstalled(world)
  assert.ok(world.maxUnsent < 300_000, `${world.maxUnsent} bytes`)
})

test('a checkpoint that lacks what the receiver has executed is not sent, and a newer one is wanted', async () => {
  const world = new World()
  world.executed = { prefix: [12, 5, 1], runs: [{ row: 0, first: 20, count: 4 }] }
  for (const sender of world.senders) await sender.take()
  for (let step = 0; step < 200; step++) await world.step()
  assert.is(world.installed, null)
  assert.ok(
    world.senders.every(({ wanted, sender }) => wanted > 0 && sender.notYet > 0),
    'both were asked',
  )
  await world.senders[1]?.take()
  await world.senders[1]?.take()
  await world.until(() => world.installed !== null)
  assert.is(world.installed?.machine?.[0], 3)
})

test('a checkpoint without what the receiver lacks is not sent either', async () => {
  const world = new World()
  world.lacking = { row: 0, slot: 15 }
  for (const sender of world.senders) await sender.take()
  for (let step = 0; step < 200; step++) await world.step()
  assert.is(world.installed, null)
  assert.ok(world.senders.every(({ wanted }) => wanted > 0))
  await world.senders[0]?.take()
  await world.until(() => world.installed !== null)
  assert.is(world.installed?.machine?.[0], 2)
})

test('received chunks are reused after a kill, even if the sender has a newer checkpoint by then', async () => {
  const world = new World()
  const size = 8_000_000
  for (const sender of world.senders) await sender.take(size)
  world.linkBytes = 200_000
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 0.7 * size)
  const sentBytes = () => world.senders.reduce((sum, { sender }) => sum + sender.sentBytes, 0)
  const before = sentBytes()
  for (const sender of world.senders) await sender.take(size)
  world.kill()
  await world.until(() => world.installed !== null)
  assert.is(world.installed?.machine?.[0], 1, 'the one that had begun')
  assert.ok(sentBytes() - before < 0.6 * size, `${sentBytes() - before} bytes were given again`)
})

test('a sender that cannot read its checkpoint is skipped, and a locally corrupt copy is fetched again', async () => {
  const world = new World()
  const random = new Random(3)
  for (const sender of world.senders) await sender.take()
  for (let i = 0; i < 40; i++) world.senders[0]?.disk.corrupt(random.next)
  let corrupt = false
  await world.until(() => {
    const { receivedBytes = 0 } = world.fetcher.progress ?? {}
    if (receivedBytes > 0 && !corrupt) corrupt = world.disk.corruptReceived(random.next)
    return world.installed !== null
  })
  assert.ok(corrupt)
  expectInstalled(world)
})

test('despite losses, kills, restarts and new checkpoints, a sufficient checkpoint arrives', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let kills = 0
  for (let round = 0; round < 12; round++) {
    const world = new World(random)
    world.loss = random.pick([0, 0.05, 0.3])
    world.linkBytes = random.pick([Number.POSITIVE_INFINITY, 200_000, 30_000])
    const lead = random.below(3)
    world.executed = { prefix: executedAt(lead).executed, runs: runsOf(0, executedAt(lead).beyond[0] as number[]) }
    for (let step = 0; step < 400 && world.installed === null; step++) {
      await world.step()
      if (random.chance(0.02)) await random.pick(world.senders).take()
      if (random.chance(0.02)) random.pick(world.senders).restart()
      if (random.chance(0.03)) {
        kills++
        world.kill()
      }
    }
    world.loss = 0
    for (let taken = 0; taken <= lead; taken++) for (const sender of world.senders) await sender.take()
    await world.until(() => world.installed !== null)
    expectInstalled(world)
  }
  volume('kills in the middle of a fetched checkpoint', kills)
})

test('a chunk of another checkpoint is ignored', async () => {
  const world = new World()
  await world.senders[0]?.take()
  world.linkBytes = 20_000
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 0)
  for (let chunk = 1; chunk < 9; chunk++) {
    const bytes = new Uint8Array(100)
    world.fetcher.receive(1, { type: MessageType.checkpointChunk, epoch: 0, number: 77, chunk, bytes })
    world.fetcher.receive(2, { type: MessageType.checkpointChunk, epoch: 0, number: 1, chunk, bytes })
    world.fetcher.receive(1, { type: MessageType.checkpointChunk, epoch: 1, number: 1, chunk, bytes })
  }
  await world.until(() => world.installed !== null)
  expectInstalled(world)
})

test('a seal that comes twice, or late, does not restart the transfer', async () => {
  const world = new World()
  const [sender] = world.senders as [Sender, Sender]
  await sender.take()
  await sender.take()
  const seal = (sender.store.latest() as CheckpointReader).seal
  world.linkBytes = 20_000
  let max = 0
  await world.until(() => {
    const { receivedBytes = 0 } = world.fetcher.progress ?? {}
    if (world.installed === null) assert.ok(receivedBytes >= max, `${receivedBytes} after ${max} bytes`)
    max = receivedBytes
    for (const number of [1, 2]) {
      world.fetcher.receive(1, { type: MessageType.checkpointChunk, epoch: 0, number, chunk: 0, bytes: seal })
    }
    return world.installed !== null
  })
  assert.is(world.installed?.machine?.[0], 2)
})

test('a checkpoint received before a restart is not installed if more has executed here since', async () => {
  const world = new World()
  for (const sender of world.senders) await sender.take()
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 800_000)
  world.executed = { prefix: [12, 5, 1], runs: [] }
  world.kill()
  for (let step = 0; step < 100; step++) await world.step()
  assert.is(world.installed, null)
  for (const sender of world.senders) await sender.take()
  await world.until(() => world.installed !== null)
  assert.is(world.installed?.machine?.[0], 2)
})

test('a sender retains at most two checkpoints for its receivers, and only for a limited time', async () => {
  const world = new World()
  const [sender] = world.senders as [Sender, Sender]
  const needed = { lacking: world.lacking, executed: world.executed }
  const ask = { type: MessageType.checkpointAsk, epoch: 0, ...needed, number: 0, chunk: 0, count: 1 }
  for (let row = 1; row <= 5; row++) {
    await sender.take()
    sender.sender.receive(row, ask, plus(needed.executed, needed.lacking), 0)
    for (let turn = 0; turn < 5; turn++) await nextTurn()
    assert.ok(sender.disk.count <= 2, `${sender.disk.count} checkpoints after ${row} receivers`)
  }
  await sender.take()
  await sender.take()
  sender.sender.poll(60_000)
  for (let turn = 0; turn < 5; turn++) await nextTurn()
  assert.is(sender.disk.count, 1)
})

test('the transfer ends without a checkpoint when the replica is no longer behind', async () => {
  const world = new World()
  await world.senders[0]?.take()
  world.linkBytes = 20_000
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 0)
  world.behind = false
  await world.until(() => !world.fetcher.active)
  for (let step = 0; step < 5; step++) await world.step()
  assert.is(world.disk.count, 0)
  assert.is(world.installed, null)
})

test('a received checkpoint is used, even if its sender is gone when the last chunk arrives', async () => {
  const world = new World()
  await world.senders[0]?.take(8_000_000)
  world.linkBytes = 400_000
  world.up = [1]
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 7_999_000)
  world.up = []
  await world.until(() => world.installed !== null, 100)
  assert.equal(world.installed, snapshotAt(1, 8_000_000))
})

test.run()
