import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { SpaceWatch, type SpaceWatchParts } from '../../../../src/consensus/node/member/space.ts'
import { FULL_BYTES, NEARLY_FULL_BYTES } from '../../../../src/consensus/storage/space.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { suite } from '../../../support/suite.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'

const test = suite('the checks of files and space')

const POLL_MS = 25

/** Returns the times of the checks in 20 s, in ms. `bytesAt` returns the size of the journal at a time. */
async function checkTimes(bytesAt: (nowMs: number) => number, fullBytes = FULL_BYTES): Promise<number[]> {
  const time = new VirtualTime()
  const journal = { bytes: 0 }
  const times: number[] = []
  const clock = new SimulatedProcess(time, { rate: 1, turnMs: 0 })
  const options = { clock, logger: SILENT, fileWatch: { check: () => times.push(time.now) } }
  const space = { free: async () => 2 ** 40, nearlyFullBytes: NEARLY_FULL_BYTES, fullBytes }
  const watch = new SpaceWatch({ options, journal } as unknown as SpaceWatchParts, space)
  await watch.start()
  while (time.now < 20_000) {
    journal.bytes = bytesAt(time.now)
    watch.poll(clock.now())
    await time.run(time.now + POLL_MS)
    await new Promise((resolve) => setImmediate(resolve))
  }
  watch.stop()
  return times
}

/** Returns the checks per second while the journal grows at this rate. */
async function checksPerSecond(bytesPerSecond: number, fullBytes = FULL_BYTES): Promise<number> {
  const times = await checkTimes((nowMs) => (bytesPerSecond * nowMs) / 1000, fullBytes)
  return Math.round((times.length - 1) / 10) / 2
}

test('they run once a second while little is written, and more often if that is much for the disk', async () => {
  assert.is(await checksPerSecond(0), 0.5)
  assert.is(await checksPerSecond(100_000), 1)
  assert.ok((await checksPerSecond(100_000, 256 << 10)) >= 4)
  assert.ok((await checksPerSecond(20_000_000)) >= 4)
})

test('writes after an idle period never make a check come later than without them', async () => {
  for (const firstMs of [500, 975, 1500, 1950]) {
    for (const burstMs of [0, 500, 950, 10_000]) {
      const times = await checkTimes((nowMs) => (nowMs < firstMs ? 0 : nowMs < firstMs + burstMs ? 100 : 1 << 20))
      const gapMs = Math.max(...times.map((atMs, at) => atMs - (times[at - 1] ?? atMs)))
      assert.ok(gapMs <= 2000 + POLL_MS, `${gapMs} ms after a write at ${firstMs} ms, and a burst ${burstMs} ms later`)
    }
  }
})

test.run()
