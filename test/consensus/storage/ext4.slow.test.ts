/** Models of what ext4 was seen to do after a failed write and after a power loss. They run on any file system. */
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { CheckpointReader } from '../../../src/consensus/storage/checkpoints.ts'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { openCheckpoints } from '../../../src/consensus/storage/lmdb-checkpoints.ts'
import { readSegments, readValues, Segment } from '../../../src/consensus/storage/segment.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects, throws } from '../../support/throws.ts'
import { take } from './checkpoint-samples.ts'
import { text, watchDurable } from './compliance.ts'
import { failing, replacing } from './injection.ts'
import { withDirectory } from './processes.ts'

const ext4 = suite('storage on a model of ext4')
const test = requiring(ext4, 'Linux')

const SEGMENT_BYTES = 4096
const FOREIGN = Buffer.alloc(SEGMENT_BYTES, 'the bytes of another file')

const { open } = fs.promises

/** Opens a file journal, appends the values one by one, trims it, and closes it. */
async function write(directory: string, values: readonly Uint8Array[], trim = 0): Promise<void> {
  const journal = await FileJournal.open(directory, { segmentBytes: SEGMENT_BYTES })
  const watch = watchDurable(journal)
  try {
    for (const value of values) await watch.reached(journal.append(value))
    journal.trim(trim)
  } finally {
    await journal.close()
  }
}

function valuesIn(directory: string): Uint8Array[] {
  return [...readValues(directory, false)].map(({ value }) => value)
}

/**
 * Fails the first write that extends a segment. Its blocks stay in the file, and later writes to them succeed. But
 * unless the file was truncated in between, they hold zeros after `body`, as they do after the next mount.
 */
async function withFailedExtension(code: string, body: () => Promise<void>): Promise<void> {
  // The model has its own descriptor, which follows the file if that is renamed or removed.
  const failed = { file: -1, at: 0, bytes: 0 }
  async function openFaulty(path: string, flags: string | number): Promise<FileHandle> {
    const handle = await open(path, flags)
    const write = async (bytes: Uint8Array, offset: number, length: number, at: number) => {
      if (failed.file >= 0 && fs.fstatSync(failed.file).size <= failed.at) failed.bytes = 0
      const bytesWritten = fs.writeSync(handle.fd, bytes, offset, length, at)
      if (at < SEGMENT_BYTES || failed.file >= 0) return { bytesWritten }
      Object.assign(failed, { file: fs.openSync(`/proc/self/fd/${handle.fd}`, 'r+'), at, bytes: length })
      return failing(code)()
    }
    return Object.assign(handle, { write })
  }
  await replacing(fs.promises, 'open', openFaulty, body)
  fs.writeSync(failed.file, Buffer.alloc(failed.bytes), 0, failed.bytes, failed.at)
  fs.closeSync(failed.file)
}

const LARGE = new Uint8Array(3 * SEGMENT_BYTES).fill(7)

test('a value is durable although the extension of its segment had to be retried', () =>
  withDirectory(async (directory) => {
    await withFailedExtension('ENOSPC', () => write(directory, [text('one'), LARGE]))
    assert.equal(valuesIn(directory), [text('one'), LARGE])
  }))

test('a value is durable although the extension of its segment failed before a restart', () =>
  withDirectory(async (directory) => {
    await withFailedExtension('EIO', async () => {
      await rejects(write(directory, [text('one'), LARGE]), 'storage')
      await write(directory, [LARGE])
    })
    assert.equal(valuesIn(directory), [text('one'), LARGE])
  }))

/** Adds the pages of a failed transaction to an LMDB file. They must be gone before LMDB can write to their blocks. */
async function assertDropsFailedPages(path: string, reopen: () => Promise<void>): Promise<void> {
  await reopen()
  const { size } = fs.statSync(path)
  fs.appendFileSync(path, LARGE)
  await reopen()
  assert.is(fs.statSync(path).size, size)
}

test('the LMDB journal does not reuse the blocks that a failed transaction has added', () =>
  withDirectory(async (directory) => {
    const journal = await LmdbJournal.open(directory)
    journal.append(LARGE)
    await journal.close()
    await assertDropsFailedPages(journal.openFiles[0]?.path as string, async () => {
      const again = await LmdbJournal.open(directory)
      assert.equal(again.read(1), LARGE)
      await again.close()
    })
  }))

test('a resumed transfer of a checkpoint does not reuse the blocks that a failed transaction has added', () =>
  withDirectory(async (directory) => {
    const store = await openCheckpoints(directory)
    await take(store, { machine: LARGE })
    await store.receive({ sender: 2, number: 1 }, (store.latest() as CheckpointReader).seal)
    await store.close()
    await assertDropsFailedPages(join(directory, 'received-2-1', 'data.mdb'), async () => {
      const again = await openCheckpoints(directory)
      assert.is(again.received()?.bytes, LARGE.length)
      await again.close()
    })
  }))

/**
 * Returns copies of the directory as a power loss leaves it after each sync of its names, and after each removal. With
 * `data=writeback`, a removed file then comes back under its last durable name, with the bytes of another file.
 */
async function powerLossesIn(directory: string, body: () => Promise<void>): Promise<string[]> {
  const inodes = () => new Map(fs.readdirSync(directory).map((name) => [fs.statSync(join(directory, name)).ino, name]))
  const copies: string[] = []
  let durable = inodes()
  const losePower = () => {
    const copy = fs.mkdtempSync(`${directory}-`)
    const present = inodes()
    for (const [inode, name] of durable) {
      const now = present.get(inode)
      fs.writeFileSync(join(copy, name), now === undefined ? FOREIGN : fs.readFileSync(join(directory, now)))
    }
    copies.push(copy)
  }
  const sync = async () => {
    durable = inodes()
    losePower()
  }
  const openDirectory = async (path: string, flags: string | number) =>
    Object.assign(await open(path, flags), path === directory ? { sync } : {})
  // Names change synchronously, so that none changes while the directory is being copied.
  const rename = async (from: string, to: string) => fs.renameSync(from, to)
  const remove = async (path: string) => {
    fs.unlinkSync(path)
    losePower()
  }
  await replacing(fs.promises, 'open', openDirectory, () =>
    replacing(fs.promises, 'rename', rename, () => replacing(fs.promises, 'unlink', remove, body)),
  )
  return copies
}

/** Each of them fills a segment. */
const VALUES = [1, 2, 3, 4].map((byte) => new Uint8Array(3000).fill(byte))

test('trimmed segments that come back with foreign bytes are removed again; in any other that is corruption', () =>
  withDirectory(async (directory) => {
    await write(directory, VALUES, 3)
    for (const name of ['1', '2']) fs.writeFileSync(join(directory, name), FOREIGN, { flag: 'wx' })
    assert.equal(valuesIn(directory), VALUES.slice(2))
    await write(directory, [text('more')])
    assert.equal(fs.readdirSync(directory), ['3', '4', '5'])
    for (const { path } of readSegments(directory, false)) {
      const file = fs.readFileSync(path)
      fs.writeFileSync(path, FOREIGN)
      throws(() => valuesIn(directory), 'corrupt', path)
      fs.writeFileSync(path, file)
    }
  }))

test('the power may fail at any removal of an unused or trimmed segment', () =>
  withDirectory(async (folder) => {
    const directory = join(folder, 'journal')
    await write(directory, VALUES)
    // Two segments are unused if the first write to one was lost after the next had been preallocated.
    await (await Segment.create(directory, 6, SEGMENT_BYTES, false)).close()
    const copies = await powerLossesIn(directory, () => write(directory, [], 4))
    assert.ok(copies.length > 5, `${copies.length} power losses`)
    for (const copy of copies) assert.equal(valuesIn(copy).at(-1), VALUES.at(-1))
  }))

test('a removal of unused segments leaves no gap, whichever changes of names reach the disk', () =>
  withDirectory(async (folder) => {
    const directory = join(folder, 'journal')
    await write(directory, VALUES)
    // An earlier start has renamed the second of three unused segments, and the third was never finished.
    for (const number of [6, 7]) fs.writeFileSync(join(directory, `.unfinished-${number}`), FOREIGN)
    const durable = await powerLossesIn(directory, () => write(directory, [], 4))
    // Each removal may also reach the disk alone, before the earlier ones since the last sync.
    const early = durable.flatMap((copy, i) => {
      const later = durable.slice(i).map((other) => fs.readdirSync(other))
      const next = later.find((names) => names.join() !== later[0]?.join()) ?? []
      const removed = fs.readdirSync(copy).filter((name) => name.startsWith('.') && !next.includes(name))
      return removed.map((name) => {
        fs.cpSync(copy, `${copy}${name}`, { recursive: true, filter: (path) => path !== join(copy, name) })
        return `${copy}${name}`
      })
    })
    assert.ok(early.length >= 3, `${early.length} removals`)
    for (const copy of [...durable, ...early]) assert.equal(valuesIn(copy).at(-1), VALUES.at(-1))
  }))

ext4.run()
