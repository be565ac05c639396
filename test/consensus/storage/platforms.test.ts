/** What differs between operating systems and file systems. test/system/platforms runs real ones. */
import fs from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { closeDisk, openDisk } from '../../../src/consensus/node/disk.ts'
import { DataDirectory } from '../../../src/consensus/storage/directory.ts'
import { DirectoryLock, isLocked } from '../../../src/consensus/storage/lock.ts'
import { DiskSpace, whyNoSpace } from '../../../src/consensus/storage/space.ts'
import { descriptorLimit } from '../../../src/consensus/system/limits.ts'
import { withFolder } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'
import { replacing } from './injection.ts'
import { owner } from './processes.ts'

const test = suite('storage on other platforms')
const onLinux = requiring(test, 'Linux')

test('the lock of this platform excludes a second holder until it is released', () =>
  withFolder(async (folder) => {
    for (let round = 0; round < 2; round++) {
      assert.is(await isLocked(folder), false)
      const lock = await DirectoryLock.acquire(folder)
      await rejects(DirectoryLock.acquire(folder), 'locked')
      assert.is(await isLocked(folder), true)
      await lock.release()
      await lock.release()
    }
  }))

const INEFFECTIVE = ['storage', /its file system does not support the lock/] as const

onLinux('a file system on which a hard link to a socket is dead is refused, and its lock stays as it was', () =>
  withFolder(async (folder) => {
    const deadLink = (_: string, path: string) => fs.promises.writeFile(path, '', { flag: 'wx' })
    await replacing(fs.promises, 'link', deadLink, () => rejects(DirectoryLock.acquire(folder), INEFFECTIVE))
    assert.equal(fs.readdirSync(join(folder, 'lock')), ['0'])
  }),
)

onLinux('a start that fails after it has linked its socket does not keep the lock', () =>
  withFolder(async (folder) => {
    const { link } = fs.promises
    const failsLate = (from: string, to: string) => link(from, to).then(() => Promise.reject(new Error('I/O error')))
    await replacing(fs.promises, 'link', failsLate, () => rejects(DirectoryLock.acquire(folder), 'storage'))
    await (await DirectoryLock.acquire(folder)).release()
  }),
)

onLinux('a file system that ignores a locking open is refused', () =>
  withFolder((folder) =>
    replacing(process, 'platform', 'darwin', () => rejects(DirectoryLock.acquire(folder), INEFFECTIVE)),
  ),
)

onLinux('a directory whose lock was last held on Windows or macOS can be locked', () =>
  withFolder(async (folder) => {
    fs.mkdirSync(join(folder, 'lock'))
    fs.writeFileSync(join(folder, 'lock/0'), '')
    await (await DirectoryLock.acquire(folder)).release()
  }),
)

test('the journal is not taken for replaced where stat and fstat report different devices', () =>
  withFolder(async (folder) => {
    const handle = await fs.promises.open(join(folder, 'any'), 'w')
    const { stat } = handle
    await handle.close()
    async function otherDevice(this: typeof handle) {
      return { ...(await stat.call(this, { bigint: true })), dev: -1n }
    }
    await replacing(Object.getPrototypeOf(handle), 'stat', otherDevice, async () => {
      const disk = await openDisk(await DataDirectory.open(join(folder, 'data'), owner))
      assert.equal(await disk.files?.missing().finally(() => closeDisk(disk)), [])
    })
  }))

const [EXT4, CEPH, VIRTIOFS] = [0xef53, 0x00c3_6400, 0x6573_5546]

for (const [what, reported, unit] of [
  ['virtiofs', { type: VIRTIOFS, bsize: 1 << 20, frsize: 4096 }, 4096],
  ['virtiofs, where Node reports no frsize', { type: VIRTIOFS, bsize: 1 << 20 }, 4096],
  ['FUSE with large blocks', { type: VIRTIOFS, bsize: 1 << 17, frsize: 1 << 17 }, 1 << 17],
  ['FUSE with small blocks, where Node reports no frsize', { type: VIRTIOFS, bsize: 512 }, 512],
  ['Ceph, where Node reports no frsize', { type: CEPH, bsize: 4 << 20 }, 4 << 20],
  ['a disk whose frsize is 0', { type: EXT4, bsize: 4096, frsize: 0 }, 4096],
] as const) {
  test(`space is counted in the unit of the file system: ${what}`, () =>
    replacing(
      fs.promises,
      'statfs',
      async () => ({ ...reported, blocks: 1_000_000, bavail: 1000 }),
      async () => {
        const space = await DiskSpace.of('.')
        assert.equal([space.totalBytes, await space.free()], [1_000_000 * unit, 1000 * unit])
      },
    ))
}

test('a full disk is recognized by its code, whatever its number', () => {
  assert.match(whyNoSpace({ code: 'ENOSPC', errno: -4055 }) ?? '', 'no space')
  for (const other of [{ code: 'EIO', errno: -4070 }, new Error(), null]) assert.is(whyNoSpace(other), null)
})

onLinux('the numbers that LMDB reports are recognized, and a quota although Node has no code for it', () => {
  const { ENOSPC, EDQUOT } = constants.errno
  assert.match(whyNoSpace({ code: ENOSPC }) ?? '', 'no space')
  for (const error of [{ code: EDQUOT }, { code: 'Unknown system error -122', errno: -EDQUOT }])
    assert.match(whyNoSpace(error) ?? '', 'quota')
})

test('the files that a system puts into a directory do not make it foreign', () =>
  withFolder(async (folder) => {
    for (const name of ['.DS_Store', 'desktop.ini', 'lost+found']) fs.writeFileSync(join(folder, name), '')
    await (await DataDirectory.open(folder, owner, 'file')).close()
  }))

onLinux('without /proc, the limit of descriptors is found without a diagnostic report, which resolves names', () => {
  const limit = descriptorLimit()
  const refuse = () => assert.unreachable('not available')
  return replacing(process.report, 'getReport', refuse, () =>
    replacing(fs, 'readFileSync', refuse, () => assert.is(descriptorLimit(), limit)),
  )
})

test.run()
