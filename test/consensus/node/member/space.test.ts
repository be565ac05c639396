import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { SpaceWatch, type SpaceWatchOptions } from '../../../../src/consensus/node/member/space.ts'
import { FULL_BYTES, NEARLY_FULL_BYTES } from '../../../../src/consensus/storage/space.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { suite } from '../../../support/suite.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'

const test = suite('the checks of files and space')

const POLL_MS = 25

/** Returns the checks per second while the journal grows at this rate. */
async function checksPerSecond(bytesPerSecond: number, fullBytes = FULL_BYTES): Promise<number> {
  const time = new VirtualTime()
  const journal = { bytes: 0 }
  let checks = -1
  const watch = new SpaceWatch({
    clock: new SimulatedProcess(time, { rate: 1, turnMs: 0 }),
    logger: SILENT,
    journal,
    space: { free: async () => 2 ** 40, nearlyFullBytes: NEARLY_FULL_BYTES, fullBytes },
    checkFiles: () => checks++,
  } as unknown as SpaceWatchOptions)
  await watch.start()
  while (time.now < 20_000) {
    journal.bytes += (bytesPerSecond * POLL_MS) / 1000
    watch.poll()
    await time.run(time.now + POLL_MS)
    await new Promise((resolve) => setImmediate(resolve))
  }
  watch.stop()
  return Math.round(checks / 10) / 2
}

test('they run once a second while little is written, and more often if that is much for the disk', async () => {
  assert.is(await checksPerSecond(0), 0.5)
  assert.is(await checksPerSecond(100_000), 1)
  assert.ok((await checksPerSecond(100_000, 256 << 10)) >= 4)
  assert.ok((await checksPerSecond(20_000_000)) >= 4)
})

test.run()
