import { suite } from 'uvu'
import { requiring } from '../../../support/requirements.ts'
import { holdsBackPeers, onVolumes, type Setting, staysOperable } from './scenarios.ts'
import { MIB } from './volume.ts'

const test = suite('live cluster, small volumes')

const SETTING: Setting = {
  fileSystem: 'tmpfs',
  volumeBytes: 64 * MIB,
  journal: 'file',
  valueBytes: 100_000,
  writers: 2,
}

const withMounts = requiring(test, 'mount namespaces', 'nsenter')

withMounts('a full cluster can be overwritten, backed up, caught up and emptied', () =>
  onVolumes(SETTING, staysOperable),
)

withMounts('members with larger volumes do not fill the journal of a smaller one', () =>
  onVolumes({ ...SETTING, large: [0, 2], flags: ['--backlog-limit-bytes', '0'] }, holdsBackPeers),
)

test.run()
