import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { expectInstalled, type Sender, World } from './transfer.ts'

/** Two peers have a checkpoint, and the first one fails while it is sending. */
const test = suite('a sender that falls silent')

const SIZE = 4_000_000

async function begun(size = SIZE): Promise<{ world: World; one: Sender; two: Sender }> {
  const world = new World()
  const [one, two] = world.senders as [Sender, Sender]
  for (const sender of world.senders) await sender.take(size)
  return { world, one, two }
}

/** Runs until half of the checkpoint has arrived from the first sender. */
async function half(world: World): Promise<void> {
  world.linkBytes = 200_000
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > SIZE / 2)
}

/** Returns the time until the second peer sends, in ms. */
async function untilNext(world: World, two: Sender): Promise<number> {
  const sinceMs = world.nowMs
  await world.until(() => two.sender.sentBytes > 0)
  return world.nowMs - sinceMs
}

test('is abandoned at once if its link closes before it has sent anything', async () => {
  const { world, one, two } = await begun()
  one.stopped = true
  for (let step = 0; step < 2; step++) await world.step()
  assert.match(String(world.fetcher.waitsFor), 'requesting a checkpoint from replica 101')
  world.close(1)
  const ms = await untilNext(world, two)
  assert.ok(ms <= 100, `${ms} ms`)
  await world.until(() => world.installed !== null)
  expectInstalled(world, SIZE)
})

test('is abandoned after half a second if it does not start to respond', async () => {
  const { world, one, two } = await begun()
  one.stopped = true
  const ms = await untilNext(world, two)
  assert.ok(ms >= 500 && ms <= 700, `${ms} ms`)
})

test('is abandoned after some seconds if it has started to send', async () => {
  const { world, one, two } = await begun()
  await half(world)
  one.stopped = true
  const ms = await untilNext(world, two)
  assert.ok(ms >= 1000 && ms <= 4000, `${ms} ms`)
  await world.until(() => world.installed !== null)
  expectInstalled(world, SIZE)
})

test('the transfer resumes if its link is back soon; otherwise the next peer sends', async () => {
  for (const downMs of [200, 1000]) {
    const { world, two } = await begun()
    await half(world)
    world.close(1)
    for (const sinceMs = world.nowMs; world.nowMs - sinceMs < downMs;) await world.step()
    world.up = [1, 2]
    await world.until(() => world.installed !== null)
    expectInstalled(world, SIZE)
    assert.is(two.sender.sentBytes > 0, downMs === 1000)
    if (downMs === 200) assert.ok(world.arrivedBytes < 1.3 * SIZE, `${world.arrivedBytes} bytes came`)
  }
})

test('is kept if it is slow but makes progress, and is not asked for everything twice', async () => {
  const { world, two } = await begun(2_000_000)
  // A chunk takes two seconds.
  world.linkBytes = 1600
  await world.until(() => world.installed !== null, 10_000)
  expectInstalled(world, 2_000_000)
  assert.is(two.sender.sentBytes, 0)
  assert.ok(world.arrivedBytes < 1.3 * 2_000_000, `${world.arrivedBytes} bytes came`)
})

test('if all links are so slow that both senders seem silent, one of them still completes the transfer', async () => {
  const { world } = await begun(600_000)
  // A chunk takes eight seconds.
  world.linkBytes = 400
  await world.until(() => world.installed !== null, 20_000)
  expectInstalled(world, 600_000)
})

test('peers that take over half a second to respond are asked in turn, and the first to respond sends', async () => {
  const { world } = await begun(600_000)
  world.delayMs = 700
  await world.until(() => world.installed !== null, 2000)
  expectInstalled(world, 600_000)
})

test('chunks that overtake each other are kept, and none is requested twice', async () => {
  const { world } = await begun()
  world.jitterMs = 200
  await world.until(() => world.installed !== null)
  expectInstalled(world, SIZE)
  assert.ok(world.arrivedBytes < 1.01 * SIZE, `${world.arrivedBytes} bytes arrived`)
})

test('each lost chunk costs one silence, and does not raise the timeout', async () => {
  const size = 4 * SIZE
  const { world } = await begun(size)
  const toLose = new Set([2, 22, 42, 62, 82, 102])
  world.drops = (message) => message.type === MessageType.checkpointChunk && toLose.delete(message.chunk)
  await world.until(() => world.installed !== null)
  expectInstalled(world, size)
  assert.is(toLose.size, 0)
  assert.ok(world.nowMs < 12_000, `${world.nowMs} ms`)
})

test('one silence doubles the timeout once, however many chunks arrive twice after it', async () => {
  const { world, one, two } = await begun()
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 0)
  // Requests and chunks are late for a while, so a whole window is requested and sent twice.
  world.delayMs = 1500
  for (const sinceMs = world.nowMs; world.nowMs - sinceMs < 500;) await world.step()
  world.delayMs = 0
  world.linkBytes = 40_000
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 0.8 * SIZE)
  assert.ok(world.arrivedBytes > 0.85 * SIZE, 'chunks arrived twice')
  one.stopped = true
  const ms = await untilNext(world, two)
  assert.ok(ms <= 7000, `the next sender was asked after ${ms} ms`)
})

test('the fetcher reports which peer writes the awaited checkpoint, and its progress', async () => {
  const world = new World()
  const [one, two] = world.senders as [Sender, Sender]
  world.up = [2]
  two.percent = 37
  for (let step = 0; step < 10; step++) await world.step()
  assert.is(world.fetcher.waitsFor, 'waiting for replica 102 to write a checkpoint (37 %)')
  world.close(2)
  await one.take()
  world.up = [1]
  world.linkBytes = 20_000
  await world.until(() => (world.fetcher.progress?.receivedBytes ?? 0) > 0)
  assert.match(String(world.fetcher.waitsFor), /^fetching a checkpoint from replica 101 \(\d+ % of 0.9 MB/)
  await world.until(() => !world.fetcher.active)
  assert.is(world.fetcher.waitsFor, null)
})

test.run()
