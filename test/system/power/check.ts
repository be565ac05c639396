/** The check after a power cut: every member starts unaided, has every acknowledged write, and accepts another. */
import type { Random } from '../../support/random.ts'
import { TEARS, type Tear } from './image.ts'
import { type Cut, optionsOf, type Recording, type Setup } from './recording.ts'

export class LostWrites extends Error {}

/** Checks the files that the guest has mounted. The replicas run on a copy on the host, which is much faster. */
export async function checkMounted(setup: Setup, { images, versions, members }: Cut): Promise<void> {
  const { onHost, directory } = setup.rig
  await setup.rig.copyToHost()
  try {
    for (const n of images.keys()) await onHost.call('open', n, optionsOf(setup, n, directory))
    for (const n of members) {
      await onHost.call('ready', n).catch(async ({ message }) => {
        throw new Error(`${message}; the log of replica ${n}: ${await onHost.call('log', n)}`)
      })
      const found = await onHost.call('versions', n, [...versions.keys()])
      const lost = [...versions.values()].filter((version, i) => (found[i] ?? 0) < version).length
      if (lost > 0) throw new LostWrites(`replica ${n} lost ${lost} of ${versions.size} acknowledged keys`)
      await onHost.call('put', n, 'another', 1, 100)
    }
  } finally {
    await onHost.call('closeAll')
  }
}

/** Ends the recording, and checks a cut just before the event at `position`; by default, after the last event. */
export async function checkCut(recording: Recording, position?: number, tear: Tear = 'nothing'): Promise<void> {
  const { rig, fileSystem } = recording.setup
  const cut = recording.cut(position, tear)
  await rig.unmount()
  try {
    await rig.mount(fileSystem, cut.images)
  } catch (error) {
    // A superblock spans several sectors under one checksum. If it is torn, the file system needs a repair.
    if (!tear.endsWith('sectors')) throw error
    console.log(
      `    torn sectors prevent the mount, so whole blocks are used: ${await rig.guest.run('dmesg | tail -3')}`,
    )
    return checkCut(recording, position, 'some blocks')
  }
  await checkMounted(recording.setup, cut)
  rig.passedCuts++
}

/** Checks a cut at each position, with the tears in turn. */
export async function checkCuts(recording: Recording, positions: readonly number[]): Promise<void> {
  const tears = Object.keys(TEARS) as Tear[]
  const first = recording.setup.random.below(tears.length)
  for (const [i, position] of positions.entries()) {
    const tear = tears[(first + i) % tears.length]
    await checkCut(recording, position, tear).catch(({ message }) => {
      throw new Error(`a cut before event ${position} of ${recording.events.length} that keeps ${tear}: ${message}`)
    })
  }
}

/** Draws one item from each of `count` equal parts of the list. */
export function spread(items: readonly number[], count: number, random: Random): number[] {
  if (items.length === 0) throw new Error('the workload did not reach the state in which to cut the power')
  return Array.from(
    { length: count },
    (_, i) => items[Math.floor(((i + random.next()) * items.length) / count)] as number,
  )
}
