import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { open } from 'lmdb'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createJournal } from '../../../src/consensus/storage/directory.ts'
import { LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { requiring } from '../../support/requirements.ts'
import { journalCompliance, text, until, watchDurable } from './compliance.ts'
import { refusing } from './injection.ts'
import { testValue, withDirectory } from './processes.ts'

journalCompliance(
  'lmdb',
  async () => {
    const directory = await mkdtemp(join(tmpdir(), 'epaxos-journal-'))
    return {
      open: () => LmdbJournal.open(directory),
      remove: () => rm(directory, { recursive: true }),
    }
  },
  { breaks: false },
)

const lmdb = suite('lmdb journal')
const withStrace = requiring(lmdb, 'strace')

lmdb('a journal whose name was overwritten in its file is corrupt, not new and empty', () =>
  withDirectory(async (directory) => {
    const journal = await LmdbJournal.open(directory)
    journal.onDurable(() => {}, assert.unreachable)
    journal.append(testValue(1))
    await journal.close()
    const file = join(directory, 'data.mdb')
    const bytes = await readFile(file)
    for (let at = bytes.indexOf('journal'); at >= 0; at = bytes.indexOf('journal', at + 1)) {
      bytes[at] = (bytes[at] as number) ^ 1
    }
    await writeFile(file, bytes)
    await LmdbJournal.open(directory).then(
      () => assert.unreachable(),
      (error) => assert.is(error.code, 'corrupt', error.message),
    )
  }),
)

withStrace('a failed sync fails the journal, once; what was durable is there afterwards', () =>
  withDirectory(async (directory, start) => {
    await createJournal(directory, 'lmdb')
    const child = start(['fail', directory], refusing('fdatasync', join(directory, 'data.mdb'), 'EIO', '20'))
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    const durable = Number(/^failed after (\d+)$/.exec(child.lines.at(-1) ?? '')?.[1])
    assert.ok(durable > 10, child.lines.join('\n'))
    const journal = await LmdbJournal.open(directory)
    assert.is(journal.last, durable)
    for (const { number, value } of journal.scan(1)) assert.is(value[0], number & 255)
    const watch = watchDurable(journal, durable)
    assert.is(journal.append(text('the disk works again')), durable + 1)
    await watch.reached(durable + 1)
    await journal.close()
  }),
)

lmdb('the snapshot of a killed reader does not pin disk space', () =>
  withDirectory(async (directory, start) => {
    const journal = await LmdbJournal.open(directory)
    const watch = watchDurable(journal)
    const write = async (ms: number) => {
      for (const end = performance.now() + ms; performance.now() < end;) {
        for (let i = 0; i < 10; i++) journal.append(new Uint8Array(100_000))
        await watch.reached(journal.last)
        journal.trim(journal.last)
      }
      return (await stat(join(directory, 'data.mdb'))).size
    }
    await write(500)
    const reader = start(['snapshot', directory])
    await reader.printed(1)
    await reader.kill()
    const before = await write(2000)
    const { last } = journal
    const after = await write(2000)
    assert.ok(after - before < (100_000 * (journal.last - last)) / 4, `${before} bytes, then ${after}`)
    assert.ok(journal.fileBytes <= after && journal.fileBytes > 1_000_000)
    await journal.close()
  }),
)

withStrace('every durable group is a sync of the disk', () =>
  withDirectory(async (directory, start) => {
    const counts = join(directory, 'strace')
    const strace = ['strace', '-f', '-c', '-e', 'trace=fsync,fdatasync,msync', '-o', counts]
    const path = join(directory, 'journal')
    await createJournal(path, 'lmdb')
    const child = start(['groups', path, '50'], strace)
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    const table = await readFile(counts, 'utf8')
    const syncs = [...table.matchAll(/^\s*[\d.]+\s+[\d.]+\s+\d+\s+(\d+)\s.*sync$/gm)].reduce(
      (sum, [, n]) => sum + Number(n),
      0,
    )
    assert.ok(syncs >= 50, `${syncs} syncs for 50 groups:\n${table}`)
  }),
)

lmdb('numbers keep their order beyond 2³² and up to 2⁵³', () =>
  withDirectory(async (directory) => {
    for (const start of [
      254,
      65_534,
      2 ** 31 - 2,
      2 ** 32 - 3,
      2 ** 40 - 2,
      2 ** 52 - 2,
      Number.MAX_SAFE_INTEGER - 8,
    ]) {
      const path = join(directory, `${start}`)
      const raw = open({ path, noSubdir: false, overlappingSync: false })
      await raw.openDB('journal', { encoding: 'binary', useVersions: true }).put(start, text('seed'), 1000)
      await raw.close()
      const journal = await LmdbJournal.open(path)
      const watch = watchDurable(journal, start)
      for (let i = 1; i <= 6; i++) assert.is(journal.append(text(`${start + i}`)), start + i)
      await watch.reached(start + 6)
      const numbers = [...journal.scan(start)].map(({ number }) => number)
      assert.equal(
        numbers,
        Array.from({ length: 7 }, (_, i) => start + i),
      )
      journal.trim(start + 6)
      await until(() => journal.bytes === `${start + 6}`.length)
      await journal.close()
    }
  }),
)

lmdb.run()
