import { execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import { DirectoryLock } from '../../../src/consensus/storage/lock.ts'
import { withFolder } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('a data directory on FUSE')

requiring(test, 'bindfs')('is refused, without harm to a holder that uses the directory below it', () =>
  withFolder(async (folder) => {
    const [below, mounted] = [join(folder, 'below'), join(folder, 'mounted')]
    for (const path of [below, mounted]) mkdirSync(path)
    execFileSync('bindfs', [below, mounted])
    try {
      const refused = ['storage', /its file system does not support the lock/] as const
      await rejects(DirectoryLock.acquire(mounted), refused)
      const lock = await DirectoryLock.acquire(below)
      await rejects(DirectoryLock.acquire(mounted), refused)
      await rejects(DirectoryLock.acquire(below), 'locked')
      await lock.release()
    } finally {
      execFileSync('umount', ['--lazy', mounted])
    }
  }),
)

test.run()
