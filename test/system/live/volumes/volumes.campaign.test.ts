import { suite } from 'uvu'
import { JOURNAL_KINDS } from '../../../../src/consensus/storage/journal.ts'
import { requiring } from '../../../support/requirements.ts'
import {
  grows,
  isRescued,
  onVolumes,
  type Setting,
  shrinks,
  staysOperable,
  survivesStalledBackups,
} from './scenarios.ts'
import { MIB } from './volume.ts'

const test = suite('live cluster, volumes of 512 MiB')

const USUAL = { fileSystem: 'ext4', volumeBytes: 512 * MIB, valueBytes: 100_000, writers: 8 } as const

const CASES: readonly (readonly [string, typeof staysOperable, Partial<Setting>?])[] = [
  ['a full cluster stays operable', staysOperable],
  [
    'a full cluster stays operable on XFS, with large values',
    staysOperable,
    { fileSystem: 'xfs', valueBytes: 1_000_000 },
  ],
  ['a small member catches up with larger ones', staysOperable, { large: [0, 1] }],
  ['stalled backups cause no dead end', survivesStalledBackups],
  ['data above the default limit load, and can be deleted', shrinks],
  ['full volumes are rescued by enlarging them', isRescued, { fileSystem: 'xfs' }],
  ['the default limit grows with the smallest volume', grows, { fileSystem: 'xfs' }],
]

const withDevices = requiring(test, 'loop devices', 'nsenter', 'mkfs.ext4', 'mkfs.xfs')

for (const [title, scenario, setting] of CASES) {
  for (const journal of JOURNAL_KINDS) {
    withDevices(`${title} (journal ${journal})`, () => onVolumes({ ...USUAL, journal, ...setting }, scenario))
  }
}

test.run()
