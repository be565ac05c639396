/**
 * LMDB does not recover from every error, so guards check its files and resources first. These tests inject errors into
 * the calls of the guards. LMDB lacks nothing, so without a guard the operation succeeds, and the test fails.
 */
import fs from 'node:fs'
import { devNull } from 'node:os'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { loadLmdb } from '../../../src/consensus/storage/environment.ts'
import { LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { openCheckpoints } from '../../../src/consensus/storage/lmdb-checkpoints.ts'
import { rejects, throws } from '../../support/throws.ts'
import { expectLatest, fill, header, take } from './checkpoint-samples.ts'
import { text, until, watchDurable } from './compliance.ts'
import { failing, replacing } from './injection.ts'
import { withDirectory } from './processes.ts'

const test = suite('the guards before LMDB')

test.before(loadLmdb)

const { openSync, readSync } = fs
const noSpare = (path: string, flags: string) => (path === devNull ? failing('EMFILE')() : openSync(path, flags))
const nearlyFull = () => ({ blocks: 10_000, bavail: 100, bsize: 4096 })

for (const [resource, call, injected, error] of [
  ['file descriptors', 'openSync', noSpare, ['storage', /EMFILE/]],
  ['space for new files', 'writeFileSync', failing('ENOSPC'), ['storage', /ENOSPC/]],
  ['address space', 'readFileSync', () => 'Max address space 0', ['resources', /needs 65\.0 GiB.*ulimit -v/]],
] as const) {
  test(`a journal and a checkpoint are refused while the check of ${resource} fails`, () =>
    withDirectory(async (directory) => {
      const store = await openCheckpoints(directory)
      await replacing(fs, call, injected, async () => {
        await rejects(LmdbJournal.open(directory), error)
        throws(() => store.begin(header(1)), error)
      })
      await take(store, { machine: text('later') })
      await store.close()
    }))
}

test('the files of a journal and of a checkpoint are verified before they are opened', () =>
  withDirectory(async (directory) => {
    await (await LmdbJournal.open(directory)).close()
    const store = await openCheckpoints(directory)
    await take(store, { machine: text('one') })
    // Trees are read in whole pages, and meta pages are not.
    const noTrees = (file: number, into: Buffer, offset: number, length: number, at: number) =>
      length < 512 ? readSync(file, into, offset, length, at) : 0
    await replacing(fs, 'readSync', noTrees, async () => {
      await rejects(LmdbJournal.open(directory), 'corrupt')
      throws(() => store.latest(), 'corrupt')
    })
    await store.close()
  }))

test('the journal waits for space before each transaction, and loses nothing (scenario 28)', () =>
  withDirectory(async (directory) => {
    const journal = await LmdbJournal.open(directory)
    const watch = watchDurable(journal)
    for (const number of [1, 2]) {
      await replacing(fs, 'statfsSync', nearlyFull, async () => {
        journal.append(text(`${number}`))
        await until(() => journal.noSpace !== null || watch.reports.includes(number))
        assert.not(watch.reports.includes(number))
      })
      await watch.reached(number)
      assert.equal([journal.noSpace, journal.read(number)], [null, text(`${number}`)])
    }
    await journal.close()
  }))

test('a checkpoint without space fails before its transaction, and the next one succeeds', () =>
  withDirectory(async (directory) => {
    const store = await openCheckpoints(directory)
    const writer = store.begin(header(1))
    await replacing(fs, 'statfsSync', nearlyFull, () => rejects(fill(writer, 10), ['storage', /not enough space/]))
    await writer.abandon()
    await take(store, { machine: text('two') }, header(2))
    expectLatest(store, 2, 'two')
    await store.close()
  }))

test.run()
