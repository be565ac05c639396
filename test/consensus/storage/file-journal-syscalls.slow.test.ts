import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createJournal } from '../../../src/consensus/storage/directory.ts'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { requiring } from '../../support/requirements.ts'
import { until, watchDurable } from './compliance.ts'
import { testValue, withDirectory } from './processes.ts'

const test = suite('the system calls of the journals')

const SYNCS = ['fsync', 'fdatasync', 'msync', 'sync_file_range']
const CALLS = ['openat', 'pwritev', 'pwrite64', ...SYNCS]

const withStrace = requiring(test, 'strace')

withStrace('a group is one write, which waits for the disk, and nothing is flushed besides', () =>
  withDirectory(async (directory, start) => {
    const [path, log] = [join(directory, 'journal'), join(directory, 'strace')]
    const earlier = await FileJournal.open(path)
    earlier.append(testValue(1))
    await earlier.close()
    const child = start(['groups', path, '50'], ['strace', '-f', '-y', '-s', '0', '-e', CALLS.join(), '-o', log])
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    const calls = (await readFile(log, 'utf8')).split('\n').filter((line) => line.includes(join(path, '1')))
    const named = (name: string) => calls.flatMap((line, i) => (line.includes(` ${name}(`) ? [i] : []))
    const writes = named('pwritev')
    assert.is(writes.length, 50)
    assert.is(named('openat').filter((i) => /O_RDWR.*O_DSYNC/.test(calls[i] as string)).length, 1, calls.join('\n'))
    assert.equal(SYNCS.flatMap(named), [], calls.join('\n'))
    // The end of what was found is written once more, before anything rests on it.
    assert.ok(named('pwrite64').every((i) => i < (writes[0] as number)))
  }),
)

withStrace('on macOS, where a synchronous write is not durable, LMDB flushes each meta page before it continues', () =>
  withDirectory(async (directory, start) => {
    const [path, log] = [join(directory, 'journal'), join(directory, 'strace')]
    await createJournal(path, 'lmdb')
    const strace = ['strace', '-f', '-y', '-s', '0', '-e', 'pwrite64,fdatasync', '-o', log]
    const child = start(['groups', path, '5'], ['env', 'PLATFORM=darwin', ...strace])
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    const lines = (await readFile(log, 'utf8')).split('\n').filter((line) => line.includes('data.mdb'))
    // LMDB writes a meta page with less than 1,000 bytes, and other pages whole.
    const calls = lines.map((line) =>
      line.includes('fdatasync') ? 'flush' : /, \d{1,3}, /.test(line) ? 'meta' : 'data',
    )
    assert.ok(calls.filter((call) => call === 'meta').length >= 5, lines.join('\n'))
    assert.not.match(calls.join(), /meta(?!,flush)/)
  }),
)

withStrace('Linux does not count a small write as a MiB, even with large folios', () =>
  withDirectory(async (directory) => {
    const counted = async () => Number(/^write_bytes: (\d+)/m.exec(await readFile('/proc/self/io', 'latin1'))?.[1])
    const journal = await FileJournal.open(directory)
    const { reports } = watchDurable(journal)
    const before = await counted()
    for (let number = 1; number <= 300; number++) {
      journal.append(new Uint8Array(8000))
      await until(() => reports.at(-1) === number)
    }
    await journal.close()
    const bytesPerWrite = ((await counted()) - before) / 300
    assert.ok(bytesPerWrite < 128 << 10, `${bytesPerWrite} bytes`)
  }),
)

test.run()
