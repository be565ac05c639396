import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createJournal, openJournal } from '../../../src/consensus/storage/directory.ts'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { JOURNAL_KINDS, type JournalKind } from '../../../src/consensus/storage/journal.ts'
import { readSegments, type Segment } from '../../../src/consensus/storage/segment.ts'
import { type Frame, HEADER_BYTES } from '../../../src/consensus/storage/segment-format.ts'
import { requiring } from '../../support/requirements.ts'
import { watchDurable } from './compliance.ts'
import { refusing } from './injection.ts'
import { type Child, testValue, withDirectory } from './processes.ts'

/**
 * A disk refuses a write, or the process is killed before it learns of that. The kernel keeps the bytes in the page
 * cache and marks them clean, so they stay readable until the power fails.
 */
const test = suite('writes that the disk has refused')

const withStrace = requiring(test, 'strace')

/** Its value has 6017 bytes, so no later write makes its sectors durable by accident. */
const LAST = 17

/** The data file of LMDB, which has its two meta pages first. */
const PAGE_BYTES = 4096

type Files = Map<string, Buffer>

/** Appends one value after the other. Returns the files as they were before the last one, and after it. */
async function write(path: string, kind: JournalKind): Promise<[before: Files, after: Files]> {
  await createJournal(path, kind)
  const journal = await openJournal(path)
  const watch = watchDurable(journal)
  let before: Files = new Map()
  while (journal.last < LAST) {
    before = filesOf(path)
    journal.append(testValue(journal.last + 1))
    await watch.reached(journal.last)
  }
  await journal.close()
  return [before, filesOf(path)]
}

function filesOf(path: string): Files {
  return new Map(readdirSync(path).map((name) => [name, readFileSync(join(path, name))]))
}

/** Yields the writes of a process from its system calls: each was synchronous, or was followed by a sync. */
function* writesIn(log: string): Generator<{ readonly path: string; readonly at: number; readonly bytes: number }> {
  const threads = readdirSync(log).map((name) => readFileSync(join(log, name), 'utf8'))
  for (const calls of threads) {
    let position = 0
    for (const call of calls.split('\n')) {
      const [, name, path = '', last, result] = /^(\w+)\(\d+<([^>]*)>.* (\w+)\) += (\d+)/.exec(call) ?? []
      if (name === 'lseek') position = Number(result)
      else if (name === 'writev') {
        yield { path, at: position, bytes: Number(result) }
        position += Number(result)
      } else if (name !== undefined) yield { path, at: Number(last), bytes: Number(result) }
    }
  }
}

/**
 * Starts a process on a journal whose end the disk lacks. When a value that it appended is durable, the power fails.
 *
 * @param disk what was on the disk at the start, where that is not what the system has
 */
async function restartThenLosePower(
  path: string,
  disk: Files,
  start: (args: readonly string[], under: readonly string[]) => Child,
): Promise<void> {
  const log = `${path}-calls`
  const strace = ['strace', '-ff', '-y', '-s', '0', '-e', 'lseek,writev,pwritev,pwrite64', '-o', join(log, 'thread')]
  const child = start(['groups', path, '1'], ['sh', '-c', 'mkdir "$0" && exec "$@"', log, ...strace])
  assert.is(await child.exited(), 0, child.errors.join('\n'))
  const system = filesOf(path)
  for (const { path: file, at, bytes } of writesIn(log)) {
    const name = file.slice(path.length + 1)
    const [from, to] = [system.get(name), disk.get(name)]
    if (from !== undefined && to !== undefined) from.copy(to, at, at, at + bytes)
  }
  for (const [name, bytes] of disk) writeFileSync(join(path, name), bytes)
}

/** Checks every value, and returns the number of the last one. */
async function lastOf(path: string): Promise<number> {
  const journal = await openJournal(path)
  const { last } = journal
  for (const { number, value } of journal.scan(1)) assert.equal(value, testValue(number), `value ${number}`)
  await journal.close()
  return last
}

/** In LMDB a transaction counts from the moment at which its meta page is there, which is written last. */
function withoutMetaPage([before, after]: [Files, Files]): Files {
  const [old, disk] = [before, after].map((files) => files.get('data.mdb')) as [Buffer, Buffer]
  old.copy(disk, 0, 0, 2 * PAGE_BYTES)
  return after
}

for (const kind of JOURNAL_KINDS) {
  withStrace(`the last write is on the disk before anything is durable that comes after it: ${kind}`, () =>
    withDirectory(async (directory, start) => {
      const path = join(directory, 'journal')
      const files = await write(path, kind)
      await restartThenLosePower(path, kind === 'file' ? files[0] : withoutMetaPage(files), start)
      assert.is(await lastOf(path), LAST + 1)
    }),
  )
}

withStrace('the remains of an unfinished write are not taken for corruption after the next write', () =>
  withDirectory(async (directory, start) => {
    const path = join(directory, 'journal')
    const [, disk] = await write(path, 'file')
    const [{ last }] = readSegments(path, false) as [Segment]
    const { position, bytes } = last as Frame
    const end = position + bytes
    // A start found a long unfinished write and overwrote it with free space, but the disk refused that.
    disk.get('1')?.fill(7, end + HEADER_BYTES, end + 50_000)
    await restartThenLosePower(path, disk, start)
    assert.is(await lastOf(path), LAST + 1)
  }),
)

test('a start removes no file for a last write that the disk may lack', () =>
  withDirectory(async (path) => {
    const open = () => FileJournal.open(path, { segmentBytes: 8192 })
    const journal = await open()
    const watch = watchDurable(journal)
    for (let number = 1; number <= LAST; number++) await watch.reached(journal.append(testValue(number)))
    const disk = filesOf(path)
    journal.trim(LAST)
    await journal.close()
    // The disk refused the write that trims the values, but the page cache has it, so their files still exist.
    for (const [name, bytes] of new Map([...disk, ...filesOf(path)])) writeFileSync(join(path, name), bytes)
    await (await open()).close()
    // The power fails. Names that are gone do not come back.
    for (const [name, bytes] of disk) if (existsSync(join(path, name))) writeFileSync(join(path, name), bytes)
    assert.is(await lastOf(path), LAST)
  }))

withStrace('if the disk refuses the last write again, a start waits for space, or fails for any other error', () =>
  withDirectory(async (directory, start) => {
    const path = join(directory, 'journal')
    await write(path, 'file')
    const broken = start(['groups', path, '1'], refusing('pwrite64', join(path, '1'), 'EIO', '1'))
    assert.is.not(await broken.exited(), 0)
    assert.match(broken.errors.join('\n'), /failed to write the journal: EIO/)
    assert.equal(broken.lines, [])
    assert.is(await lastOf(path), LAST)
    const full = start(['groups', path, '1'], refusing('pwrite64', join(path, '1'), 'ENOSPC', '1..3'))
    assert.is(await full.exited(), 0, full.errors.join('\n'))
    assert.is(await lastOf(path), LAST + 1)
  }),
)

withStrace('a meta page that LMDB failed to write is not taken for corruption at the next start', () =>
  withDirectory(async (directory, start) => {
    const path = join(directory, 'journal')
    await write(path, 'lmdb')
    // The writes of the committing thread: a page and two meta pages. No other thread writes so often.
    const broken = start(['groups', path, '3'], refusing('pwrite64', join(path, 'data.mdb'), 'EIO', '3'))
    assert.is.not(await broken.exited(), 0)
    assert.is(await lastOf(path), LAST + 1)
  }),
)

test('when file descriptors run out, writes and reads continue, and a write that needs a new file waits', () =>
  withDirectory(async (directory, start) => {
    const child = start(['crowded', join(directory, 'journal')], ['sh', '-c', 'ulimit -n 100 && exec "$0" "$@"'])
    assert.is(await child.exited(), 0, child.errors.join('\n'))
    assert.equal(child.lines, ['value 1 is read', 'the next file was there', 'it waits', 'all are durable'])
  }))

test.run()
