/** The cases in which writes fail. A replica may stop, but must keep what it acknowledges before and afterwards. */
import { until } from '../../support/until.ts'
import { checkCut, checkCuts, checkMounted, spread } from './check.ts'
import { FILE_SYSTEMS, mountCommand } from './file-systems.ts'
import { ABOVE_A_SEGMENT_BYTES, type Cut, DISK_MIB, JOURNAL, Recording, retry, type Setup } from './recording.ts'

type Operation = (recording: Recording) => Promise<unknown>

/** Two values of this size do not fit into one segment. */
const MOST_OF_A_SEGMENT_BYTES = 550_000

export const failedAppend = (setup: Setup) => failRequests(setup, 3000, (recording) => recording.putOnce(60_000))

export const failedSegmentChange = (setup: Setup) =>
  failRequests(setup, MOST_OF_A_SEGMENT_BYTES, (recording) => recording.putOnce(MOST_OF_A_SEGMENT_BYTES))

export const failedLargeFrame = (setup: Setup) =>
  failRequests(setup, 3000, (recording) => recording.putOnce(ABOVE_A_SEGMENT_BYTES))

export const failedCheckpoint = (setup: Setup) =>
  failRequests(setup, 60_000, () => setup.rig.inGuest.call('checkpoint', 0))

/** Repeats the operation from one state, with a value of `storedBytes`. Each time, a later disk request fails. */
async function failRequests(setup: Setup, storedBytes: number, operation: Operation): Promise<void> {
  const recording = await Recording.begin(setup)
  await recording.start()
  for (const bytes of [100, storedBytes, 100]) await recording.put(bytes)
  await setup.rig.inGuest.call('close', 0)
  const base = recording.cut()
  // The first requests carry the data, so each is tried. Later ones are sampled, in growing steps.
  for (let index = 0; ; index += 1 + setup.random.below(Math.floor(index / 2))) {
    const hasFailed = await failOneRequest(setup, base, operation, index).catch(({ message }) => {
      throw new Error(`after request ${index} failed: ${message}`)
    })
    if (hasFailed) continue
    if (index === 0) throw new Error('the operation did not reach the disk')
    return
  }
}

/**
 * One request fails, the replica restarts with the page cache intact and writes on, and then the power fails. Resolves
 * with false if the operation has no request with this index.
 */
async function failOneRequest(setup: Setup, base: Cut, operation: Operation, index: number): Promise<boolean> {
  const { guest, inGuest } = setup.rig
  const recording = await Recording.after(setup, base)
  await recording.start()
  await recording.put(100)
  await settle(recording)
  let requests = 0
  recording.firstDisk.fails = () => requests++ === index
  await retry(() => operation(recording).catch((error) => requests > index || Promise.reject(error)))
  // Closing waits for work in the background, such as the creation of the next segment.
  await inGuest.call('close', 0)
  recording.firstDisk.fails = null
  if (requests <= index) return false
  // A file system that fails to write its own log refuses all writes until it is mounted again.
  await guest.run(`touch /d0/probe || { umount /d0 && ${mountCommand(setup.fileSystem, 0)}; }`)
  await recording.start()
  for (const bytes of [100, 20_000, 100]) await recording.put(bytes)
  await checkCut(recording)
  return true
}

/** Waits until the next segment exists, and the kernel has nothing left to write. */
async function settle({ setup }: Recording): Promise<void> {
  await setup.rig.guest.run(`while [ -e ${JOURNAL}/.unfinished* ]; do sleep 0.1; done; sync`)
}

/** Another program takes every free block just before a large write. Once it frees them, the replica must resume. */
export async function full(setup: Setup): Promise<void> {
  const { guest, inGuest } = setup.rig
  const recording = await Recording.begin(setup)
  await recording.start()
  await recording.put(3000)
  await settle(recording)
  // The process is paused once it is idle, so that it does not see the free space shrink.
  const pid = await inGuest.call('pid')
  await guest.run(`sleep 1; kill -STOP ${pid}; mkdir /d0/filler`)
  await guest.run(
    'for size in 16M 1M 64K 4K; do while fallocate -l $size /d0/filler/$((i += 1)); do :; done; done; sync',
  )
  const earlier = recording.flushes.length
  const writing = recording.putOnce(ABOVE_A_SEGMENT_BYTES).catch(() => {})
  await guest.run(`kill -CONT ${pid}`)
  await until(async () => (await inGuest.call('log', 0)).includes('disk full'), 'a report of the full disk')
  await guest.run('rm -r /d0/filler; sync')
  await writing
  for (const bytes of [100, ABOVE_A_SEGMENT_BYTES, 100]) await recording.put(bytes)
  await checkCuts(recording, [recording.events.length, ...spread(recording.flushes.slice(earlier), 7, setup.random)])
}

/**
 * The pool under a thinly provisioned volume is full while a write extends a file. The file journal retries such a
 * write. A virtual disk cannot report that error, so the volume is a sparse file on a tmpfs, and is only mounted again.
 */
export async function thin(setup: Setup): Promise<void> {
  const { rig } = setup
  const { guest } = rig
  const { make, mount } = FILE_SYSTEMS[setup.fileSystem]
  const mountVolume = `${mount} -o loop /pool/volume /d0`
  const recording = await Recording.begin(setup)
  await rig.unmount()
  await guest.run('umount /pool; mkdir -p /pool && mount -t tmpfs none /pool')
  // Only free blocks become holes, so the file system can always write its own log.
  await guest.run(`${make} /pool/volume ${DISK_MIB}M && fallocate -l ${DISK_MIB}M /pool/volume`)
  await guest.run(`${mountVolume} && fstrim /d0`)
  // A request is limited to one block, because a loop device reports success if only the start of a request fitted.
  await guest.run('echo 4 >/sys/block/loop0/queue/max_sectors_kb')
  await recording.start()
  for (const bytes of [100, 100, 300_000]) await recording.put(bytes)
  await settle(recording)

  await guest.run('dmesg -c; mount -o remount,size=$(du -k /pool/volume | cut -f1)k /pool')
  await retry(() => {
    recording.putOnce(ABOVE_A_SEGMENT_BYTES).catch(() => {})
    return guest.run('sleep 5; dmesg | grep "error, dev loop0"')
  })
  await guest.run(`mount -o remount,size=${DISK_MIB}M /pool`)
  await retry(async () => {
    if ((await rig.inGuest.call('log', 0)).includes('stopped: ')) {
      await rig.kill()
      await recording.start()
    }
    await recording.putOnce(20_000)
  })
  await recording.put(100)
  await rig.unmount()
  await guest.run(mountVolume)
  await checkMounted(setup, recording.cut())
}
