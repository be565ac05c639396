import { suite } from 'uvu'
import { requiring } from '../../support/requirements.ts'
import { onVolumes, type Setting, staysOperable } from './scenarios.ts'
import { MIB } from './volume.ts'

const test = suite('live cluster, small volumes')

const SETTING: Setting = {
  fileSystem: 'tmpfs',
  volumeBytes: 64 * MIB,
  journal: 'file',
  valueBytes: 100_000,
  writers: 2,
}

requiring(
  test,
  'mount namespaces',
  'nsenter',
)('a full cluster can be overwritten, backed up, caught up and emptied', () => onVolumes(SETTING, staysOperable))

test.run()
