/**
 * Cuts the power of disks under a real kernel, and fails their writes.
 *
 * Replicas run in a QEMU guest whose disks this program serves. A cut rebuilds them with all that was flushed, and with
 * none, all or random parts of the rest. `--cases` is a regular expression for CASE:FILE_SYSTEM:JOURNAL, and
 * `--project` names another built clone. `EPAXOS_SEED` selects the cuts, but the guest's timing varies.
 *
 * The disk honours flushes and writes each sector atomically, which real hardware may not, and has no force unit
 * access. A cut is followed by a new mount, not by a new boot.
 */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { freshSeed, Random } from '../../support/random.ts'
import { cost, costOfEtcd } from './cost.ts'
import { cluster, control, single, trimmed } from './cuts.ts'
import { failedAppend, failedCheckpoint, failedLargeFrame, failedSegmentChange, full, thin } from './faults.ts'
import type { FileSystem } from './file-systems.ts'
import type { Setup } from './recording.ts'
import { Rig } from './rig.ts'

/** A run of all cases fails if it checks fewer power cuts. */
const MIN_CUTS = 300

const DEFAULT_MOUNTS = ['ext4', 'xfs', 'btrfs'] as const

function variants(
  name: string,
  run: (setup: Setup) => Promise<void>,
  fileSystems: readonly FileSystem[],
  journals: readonly Setup['journal'][] = ['file', 'lmdb'],
) {
  return fileSystems.flatMap((fileSystem) =>
    journals.map((journal) => ({ title: `${name}:${fileSystem}:${journal}`, run, fileSystem, journal })),
  )
}

const CASES = [
  variants('control', control, DEFAULT_MOUNTS, ['file']),
  variants('trimmed', trimmed, ['ext4-writeback'], ['file']),
  variants('single', single, [...DEFAULT_MOUNTS, 'ext4-writeback']),
  variants('cluster', cluster, ['ext4'], ['file']),
  variants('cluster', cluster, ['xfs'], ['lmdb']),
  variants('failed-append', failedAppend, DEFAULT_MOUNTS),
  variants('failed-segment-change', failedSegmentChange, ['ext4'], ['file']),
  variants('failed-large-frame', failedLargeFrame, ['ext4'], ['file']),
  variants('failed-checkpoint', failedCheckpoint, ['ext4'], ['file']),
  variants('full', full, ['ext4']),
  variants('cost', cost, ['ext4']),
  { title: 'cost:ext4:etcd', run: costOfEtcd, fileSystem: 'ext4', journal: 'file' } as const,
  variants('thin', thin, ['ext4']),
].flat()

const { values } = parseArgs({
  options: {
    cases: { type: 'string', default: '' },
    project: { type: 'string', default: resolve(import.meta.dirname, '../../..') },
  },
})
const selected = CASES.filter(({ title }) => new RegExp(values.cases).test(title))
if (selected.length === 0) {
  throw new Error(`no case matches ${values.cases}; the cases are:\n${CASES.map(({ title }) => title).join('\n')}`)
}

// Exit handlers stop the guest and remove its files.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
const seed = freshSeed()
const rig = await Rig.start(resolve(values.project))
console.log(`power: seed ${seed}, ${await rig.guest.run('uname -sr')}`)
const failed: string[] = []
for (const { title, run, fileSystem, journal } of selected) {
  console.log(title)
  const [startMs, earlierCuts] = [performance.now(), rig.passedCuts]
  try {
    await run({ rig, random: new Random(seed), fileSystem, journal })
    console.log(`    ok: ${rig.passedCuts - earlierCuts} cuts, ${Math.round((performance.now() - startMs) / 1000)} s`)
  } catch (error) {
    console.log(`    FAILED: ${(error as Error).message}`)
    failed.push(title)
  }
}
if (selected.length === CASES.length && rig.passedCuts < MIN_CUTS) failed.push(`fewer than ${MIN_CUTS} cuts`)
console.log(`${rig.passedCuts} cuts passed; ${failed.length === 0 ? 'no case failed' : `FAILED: ${failed.join(', ')}`}`)
process.exit(failed.length === 0 ? 0 : 1)
