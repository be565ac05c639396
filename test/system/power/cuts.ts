/** The cases in which the disks work, and only the power fails. */

import { until } from '../../support/until.ts'
import { checkCut, checkCuts, LostWrites, spread } from './check.ts'
import { ABOVE_A_SEGMENT_BYTES, JOURNAL, Recording, retry, type Setup } from './recording.ts'

/** Values of these sizes fill several segments, and with these options cause checkpoints and trimming. */
const SIZES = [9000, 300_000, 400_000, 350_000, ABOVE_A_SEGMENT_BYTES, 5000, 500_000, 450_000, 20_000]
const OPTIONS = { checkpointIntervalBytes: 600_000 }

/** Bytes 4 to 7 of a segment. */
const MAGIC = 'epj1'

/** Overwrites one key with a value of each size, while each writer adds small keys. */
async function load(recording: Recording, sizes: readonly number[], writers = [0]): Promise<void> {
  for (const [i, bytes] of sizes.entries()) {
    const large = recording.put(bytes, writers[i % writers.length], 'large')
    await Promise.all([large, ...writers.map((n) => recording.put(100, n))])
    await recording.put(1500, writers[0])
  }
}

/** The file journal runs without O_DSYNC, so the check must report lost writes. */
export async function control(setup: Setup): Promise<void> {
  const { guest, inGuest } = setup.rig
  const recording = await Recording.begin(setup)
  await inGuest.call('ignoreDsync', true)
  await recording.start().finally(() => inGuest.call('ignoreDsync', false))
  await recording.put(100)
  // Everything so far is made durable, so that the journal opens, and only the next writes are missing.
  await guest.run(`sleep 2; /usr/bin/sync ${JOURNAL}/*`)
  for (let i = 0; i < 10; i++) await recording.put(100)
  try {
    await checkCut(recording)
  } catch (error) {
    if (!(error instanceof LostWrites)) throw error
    return console.log(`    as it must: ${error.message}`)
  }
  throw new Error('the check passed, although the journal did not wait for the disk')
}

/** A single member, whose losses no peer can hide, loses its power; and again while it recovers from a torn write. */
export async function single(setup: Setup): Promise<void> {
  const { random } = setup
  const first = await Recording.begin({ ...setup, options: OPTIONS })
  await first.start()
  await load(first, SIZES)
  await checkCuts(first, spread(first.flushes, 20, random))

  const largeWrites = first.events.flatMap((event, i) =>
    event.kind === 'write' && event.data.length > 50_000 ? i : [],
  )
  const second = await Recording.after(first.setup, first.cut(random.pick(largeWrites.slice(-6)) + 1, 'some blocks'))
  await second.start()
  await load(second, SIZES.slice(0, 2))
  await checkCuts(second, spread(second.flushes, 6, random))
}

/** All members lose their power at once: in the bootstrap, in writes, in a catch-up, and while one is replaced. */
export async function cluster(setup: Setup): Promise<void> {
  const { inGuest, addresses } = setup.rig
  const options = { checkpointIntervalBytes: 50_000 }
  const recording = await Recording.begin({ ...setup, members: 3, options }, { disks: 4 })
  await recording.start([0, 1, 2])
  await load(recording, [9000, 60_000], [0, 1, 2])
  await inGuest.call('close', 2)
  await load(recording, Array(5).fill(70_000), [0, 1])
  await recording.start([2, 3])
  await load(recording, [3000], [2, 0])
  recording.expectMembers([0, 2])
  await retry(() => inGuest.call('replace', 0, 1, addresses[3] as string))
  recording.expectMembers([0, 2, 3])
  await inGuest.call('ready', 3)
  await load(recording, [3000], [3, 0, 2])
  await checkCuts(recording, spread(recording.flushes, 16, setup.random))
}

/**
 * The power fails just after another file has overwritten the header of a trimmed segment. With data=writeback, ext4
 * reuses blocks before the removal of their file is durable, so the segment can return with foreign bytes.
 */
export async function trimmed(setup: Setup): Promise<void> {
  const { guest, inGuest } = setup.rig
  // A periodic commit of ext4 can come first, so the scenario is repeated until a segment has returned.
  for (let attempt = 0; attempt < 10; attempt++) {
    const recording = await Recording.begin(setup)
    await recording.start()
    await load(recording, [500_000, 500_000, 500_000])
    await until(async () => {
      await retry(() => inGuest.call('checkpoint', 0))
      await recording.put(100)
      return !(await guest.run(`ls ${JOURNAL}`)).split('\n').includes('1')
    }, 'the removal of the first segment')
    // Direct writes reach the disk without a commit.
    await guest.run('for i in $(seq 12); do dd if=/dev/zero of=/d0/filler$i bs=512K count=1 oflag=direct; done')
    await checkCut(recording, recording.events.length, 'everything')
    const foreign = await guest.run(`cd ${JOURNAL}; for n in *; do head -c 8 $n | grep -q ${MAGIC} || echo $n; done`)
    if (foreign !== '') return
  }
  throw new Error('no trimmed segment returned with foreign bytes')
}
