import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { requiring } from '../../support/requirements.ts'
import { withDirectory } from './processes.ts'

const test = suite('journals without space')

/** Runs a command with a disk of its own at the directory. */
function onSmallDisk(directory: string, size = '16m'): string[] {
  const mount = `mount -t tmpfs -o size=${size} none "$0" && exec "$@"`
  return ['unshare', '--user', '--map-root-user', '--mount', 'sh', '-c', mount, directory]
}

const withMounts = requiring(test, 'mount namespaces')

for (const kind of JOURNAL_KINDS) {
  withMounts(`${kind}: writes wait for space, again and again, and nothing is lost or done twice`, () =>
    withDirectory(async (directory, start) => {
      const child = start(['full', directory, kind], onSmallDisk(directory))
      assert.is(await child.exited(), 0, child.errors.join('\n'))
      assert.equal(child.lines, ['true 0 0'])
    }),
  )
}

withMounts('a checkpoint without space fails before LMDB does, which could corrupt the memory of the process', () =>
  withDirectory(async (directory, start) => {
    const child = start(['full-checkpoints', directory], onSmallDisk(directory, '8m'))
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    assert.equal(child.lines, ['finished 1', 'storage', 'latest 1', 'finished 3', 'latest 3'])
    assert.equal(child.errors, [], 'LMDB reports what it fails at')
  }),
)

test.run()
