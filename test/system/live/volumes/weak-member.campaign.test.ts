import { suite } from 'uvu'
import { requiring } from '../../../support/requirements.ts'
import { onVolumes, type Setting } from './scenarios.ts'
import { MIB } from './volume.ts'
import { isNeeded, isUndersized, returnsSlowly } from './weak-member.ts'

const test = suite('live cluster, a small or slow member')

const USUAL: Setting = {
  fileSystem: 'ext4',
  volumeBytes: 512 * MIB,
  journal: 'file',
  hasProxy: true,
  valueBytes: 100_000,
  writers: 8,
}

const CASES: readonly (readonly [string, typeof isUndersized, Partial<Setting>?])[] = [
  ['it is too small for the data', isUndersized, { large: [0, 1], volumeBytes: 256 * MIB }],
  ['it is too small, and another member dies', isNeeded, { large: [0, 1], volumeBytes: 128 * MIB, hasProxy: false }],
  ['it is killed during a slow catch-up with larger members', returnsSlowly('SIGKILL'), { large: [0, 1] }],
  ['it is frozen during a slow catch-up with larger members', returnsSlowly('SIGSTOP'), { large: [0, 1] }],
  ['it is killed during a slow catch-up', returnsSlowly('SIGKILL')],
  ['it is frozen during a slow catch-up', returnsSlowly('SIGSTOP')],
  ['its link recovers during a slow catch-up', returnsSlowly(null), { journal: 'lmdb' }],
]

const withDevices = requiring(test, 'loop devices', 'nsenter', 'mkfs.ext4')

for (const [title, scenario, setting] of CASES) withDevices(title, () => onVolumes({ ...USUAL, ...setting }, scenario))

test.run()
