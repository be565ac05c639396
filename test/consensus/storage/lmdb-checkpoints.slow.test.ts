import { readdirSync, writeFileSync } from 'node:fs'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { CheckpointReader } from '../../../src/consensus/storage/checkpoints.ts'
import { openCheckpoints } from '../../../src/consensus/storage/lmdb-checkpoints.ts'
import { requiring } from '../../support/requirements.ts'
import { throws } from '../../support/throws.ts'
import { volume } from '../../support/volumes.ts'
import { checkpointCompliance } from './checkpoint-compliance.ts'
import { header, sampleOf, take } from './checkpoint-samples.ts'
import { text } from './compliance.ts'
import { flipInValue, refusing } from './injection.ts'
import { withDirectory } from './processes.ts'

checkpointCompliance('lmdb', async () => {
  const root = await mkdtemp(join(tmpdir(), 'epaxos-checkpoints-'))
  let path = join(root, '0')
  return {
    open: () => openCheckpoints(path),
    count: () => readdirSync(path).length,
    crash: async (store) => {
      const copy = join(root, `${readdirSync(root).length}`)
      await copyAsAfterKill(path, copy)
      await store.close()
      path = copy
    },
    corruption: (random) => {
      const names = readdirSync(path)
        .map(Number)
        .sort((a, b) => a - b)
      flipInValue(join(path, `${names.at(-1)}`, 'data.mdb'), random)
    },
    remove: () => rm(root, { recursive: true }),
  }
})

/** What the files hold at this moment is what they hold after kill -9. An old one may disappear meanwhile. */
async function copyAsAfterKill(path: string, copy: string): Promise<void> {
  try {
    await cp(path, copy, { recursive: true })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    await rm(copy, { recursive: true, force: true })
    await copyAsAfterKill(path, copy)
  }
}

const lmdb = suite('lmdb checkpoints')

lmdb('after kill -9 at whatever moment the last finished checkpoint is there, or one that was being finished', () =>
  withDirectory(async (directory, start) => {
    let finished = 0
    for (const lines of [1, 3, 9]) {
      const child = start(['checkpoints', directory])
      await child.printed(lines)
      await child.kill()
      const said = Number(child.lines.at(-1))
      const store = await openCheckpoints(directory)
      const reader = store.latest() as CheckpointReader
      const { journal } = reader.header
      assert.ok(journal === said || journal === said + 1, `${said} was finished, ${journal} is there`)
      const { machine, core } = sampleOf(reader)
      assert.ok(machine?.length === 2_000_000 && machine.every((byte) => byte === journal % 251))
      assert.equal(core, text(`${journal}`))
      reader.close()
      store.settle(reader.header)
      await store.close()
      assert.is(readdirSync(directory).length, 1)
      finished += lines
    }
    volume('checkpoints finished before kill -9', finished)
  }),
)

requiring(lmdb, 'strace')('a failed commit fails only its checkpoint: the previous one stays, and the next works', () =>
  withDirectory(async (directory, start) => {
    const second = join(directory, '.unfinished-2', 'data.mdb')
    const child = start(['three-checkpoints', directory], refusing('fdatasync', second, 'EIO', '2'))
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    assert.equal(child.lines, ['finished 1', 'storage', 'latest 1', 'finished 3', 'latest 3'])
  }),
)

lmdb('a directory without its data is corruption, and other names are left alone', () =>
  withDirectory(async (directory) => {
    const path = join(directory, 'checkpoints')
    let store = await openCheckpoints(path)
    await take(store, { machine: text('x') }, header(1))
    await store.close()
    writeFileSync(join(path, 'notes.txt'), 'mine')
    await rm(join(path, '1', 'data.mdb'))
    store = await openCheckpoints(path)
    throws(() => store.latest(), 'corrupt')
    await take(store, { machine: text('y') }, header(2))
    await store.close()
    assert.equal(readdirSync(path).sort(), ['2', 'notes.txt'])
  }),
)

lmdb.run()
