import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'
import { withDirectory } from './processes.ts'

const test = suite('storage without space')

/** Runs a command with a disk of its own at the directory. */
function onSmallDisk(directory: string): string[] {
  const mount = 'mount -t tmpfs -o size=16m none "$0" && exec "$@"'
  return ['unshare', '--user', '--map-root-user', '--mount', 'sh', '-c', mount, directory]
}

const withMounts = requiring(test, 'mount namespaces')

withMounts('writes wait for space, again and again, and nothing is lost or done twice', () =>
  withDirectory(async (directory, start) => {
    const child = start(['full', directory], onSmallDisk(directory))
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    assert.equal(child.lines, ['true 0 0'])
  }),
)

withMounts('the process survives 200 failed commits of LMDB, and the next one succeeds', () =>
  withDirectory(async (directory, start) => {
    const child = start(['failed-commits', directory], onSmallDisk(directory))
    assert.is(await child.exited(), 0, child.errors.slice(-5).join('\n'))
    assert.equal(child.lines, ['200 0,1,2,3,4,5,6,7,8,9,10'])
  }),
)

test.run()
