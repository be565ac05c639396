/** Another program deletes or replaces files at each moment at which the storage uses one by its name. */
import fs from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CheckpointInDoubt } from '../../../src/consensus/storage/checkpoint-store.ts'
import { DataDirectory, openJournal } from '../../../src/consensus/storage/directory.ts'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { UNFINISHED } from '../../../src/consensus/storage/files.ts'
import { JOURNAL_KINDS, type JournalKind } from '../../../src/consensus/storage/journal.ts'
import { openCheckpoints } from '../../../src/consensus/storage/lmdb-checkpoints.ts'
import { RequiredFiles } from '../../../src/consensus/storage/required-files.ts'
import { Segment } from '../../../src/consensus/storage/segment.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'
import { expectLatest, header, take } from './checkpoint-samples.ts'
import { text, until, watchDurable } from './compliance.ts'
import { replacing } from './injection.ts'
import { owner, withDirectory } from './processes.ts'

const changed = suite('files that change while they are written')
const test = requiring(changed, 'removal of open files')

const SEGMENT_BYTES = 4096

/** Each of these values fills a segment. */
const large = (number: number) => new Uint8Array(3000).fill(number)

const remove = (path: string) => fs.rmSync(path, { recursive: true, force: true })

function filesIn(path: string): string[] {
  const entries = fs.existsSync(path) ? fs.readdirSync(path, { recursive: true, withFileTypes: true }) : []
  return entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
}

/** Copies a directory, and returns a function that puts the copy in its place. */
function copy(path: string): () => void {
  fs.cpSync(path, `${path}.copy`, { recursive: true })
  return () => {
    remove(path)
    fs.renameSync(`${path}.copy`, path)
  }
}

const CHANGES: Record<string, (data: string, journal: string) => void> = {
  'the journal is deleted': (_, journal) => remove(journal),
  'all files are deleted': (data) => filesIn(data).forEach(remove),
  'the journal is replaced by a copy, which has half of each unfinished file': (_, journal) => {
    if (!fs.existsSync(journal)) return
    copy(journal)()
    for (const path of filesIn(journal))
      if (path.includes(UNFINISHED)) fs.truncateSync(path, fs.statSync(path).size >> 1)
  },
}

/** The calls that take a name. Those that remove one are synchronous here, so that none runs during a copy. */
const CALLS: readonly [object, string, (...args: never[]) => unknown][] = [
  [fs.promises, 'open', fs.promises.open],
  [fs.promises, 'stat', fs.promises.stat],
  [fs.promises, 'rename', async (from: string, to: string) => fs.renameSync(from, to)],
  [fs.promises, 'unlink', async (path: string) => fs.unlinkSync(path)],
  [fs, 'statfsSync', fs.statfsSync],
  [fs, 'writeFileSync', fs.writeFileSync],
]

const preallocations: Promise<Segment>[] = []
const { create } = Segment
Segment.create = (...args) => {
  const segment = create(...args)
  preallocations.push(segment)
  return segment
}

/** Runs `body`, and `change` before the call with this index. Resolves with whether there was such a call. */
async function changingAt(index: number, change: () => void, body: () => Promise<void>): Promise<boolean> {
  let count = 0
  const run = CALLS.reduce((inner, [object, name, call]) => {
    const counted = (...args: never[]) => {
      if (count++ === index) change()
      return call(...args)
    }
    return () => replacing(object, name, counted, inner)
  }, body)
  await run()
  return count > index
}

/** Opens a data directory with one value, runs `body`, and checks that a restart finds all values. */
function withStorage(kind: JournalKind, body: (storage: Storage) => Promise<void>): Promise<void> {
  return withDirectory(async (folder) => {
    const storage = await openStorage(join(folder, 'data'), kind)
    const { directory, journal, close } = storage
    await body(storage).finally(close)
    await (await DataDirectory.open(directory.path, owner)).close()
    const restarted = await openJournal(directory.journalPath)
    const values = [...restarted.scan(1)]
    await restarted.close()
    const numbers = Array.from({ length: journal.last + 1 - journal.first }, (_, i) => journal.first + i)
    assert.equal(
      values,
      numbers.map((number) => ({ number, value: large(number) })),
    )
  })
}

type Storage = Awaited<ReturnType<typeof openStorage>>

async function openStorage(data: string, kind: JournalKind) {
  const directory = await DataDirectory.open(data, owner, 'lmdb')
  const { journalPath } = directory
  if (kind === 'file') remove(journalPath)
  const journal = await (kind === 'file'
    ? FileJournal.open(journalPath, { segmentBytes: SEGMENT_BYTES })
    : openJournal(journalPath))
  const store = await openCheckpoints(directory.checkpointsPath)
  const files = await RequiredFiles.of(directory, journal, store)
  const failure = Promise.withResolvers<never>()
  const unlessFailed = (step: Promise<unknown>) => Promise.race([step, failure.promise])
  const append = () =>
    unlessFailed(
      new Promise((resolve) => {
        journal.onDurable(resolve, failure.reject)
        journal.append(large(journal.last + 1))
      }),
    )
  const prepared = () => until(() => kind === 'lmdb' || journal.openFiles.length === 2)
  /** Repairs as a replica does, as if a checkpoint had all values. */
  const repair = async () => {
    for (let missing = await files.missing(); missing.length > 0; missing = await files.missing()) {
      await unlessFailed(files.rewrite(missing).then(() => files.supersede(missing)))
    }
  }
  const close = async () => {
    await Promise.all([store.close(), journal.close()])
    await directory.close()
  }
  await append()
  await prepared()
  return { directory, journal, files, append, prepared, repair, close }
}

/** Repeats a scenario with the change before each of its calls. */
async function sweep(kind: JournalKind, change: string, scenario: (storage: Storage) => () => Promise<void>) {
  let index = 0
  for (let hasChanged = true; hasChanged; index++) {
    await withStorage(kind, async (storage) => {
      const { path, journalPath } = storage.directory
      hasChanged = await changingAt(index, () => CHANGES[change]?.(path, journalPath), scenario(storage))
      await storage.repair()
    }).catch((error: Error) => {
      throw new Error(`before call ${index}: ${error.message}`, { cause: error })
    })
  }
  assert.ok(index > 3, `${index} calls`)
}

for (const change of Object.keys(CHANGES)) {
  for (const kind of JOURNAL_KINDS) {
    test(`at each step of a repair, ${change}: ${kind}`, () =>
      sweep(kind, change, ({ directory, repair }) => {
        remove(directory.journalPath)
        return repair
      }))
  }

  test(`at each step of a preallocation, ${change}`, () =>
    sweep('file', change, ({ append }) => async () => {
      await append()
      await Promise.allSettled(preallocations)
    }))
}

test('a write that needs a new file in a deleted journal waits for the repair', () =>
  withStorage('file', async ({ directory, append, repair }) => {
    remove(directory.journalPath)
    await append()
    const before = preallocations.length
    const written = append()
    await until(() => preallocations.length > before)
    await Promise.race([written, Promise.allSettled(preallocations)])
    await repair()
    await written
  }))

test('a write stops waiting if nothing repairs the journal, so that a shutdown ends', () =>
  withDirectory(async (path) => {
    const journal = await FileJournal.open(path, { segmentBytes: SEGMENT_BYTES })
    const watch = watchDurable(journal)
    remove(path)
    await watch.reached(journal.append(large(1)))
    const written = () => rejects(watch.reached(journal.append(large(2))), ['storage', /ENOENT/])
    await replacing(globalThis, 'setTimeout', (retry: () => void) => setImmediate(retry), written)
    await journal.close()
    fs.mkdirSync(path)
  }))

test('a file is found replaced by an older copy, although it was closed before the next check', () =>
  withStorage('file', async ({ directory, files, append, prepared, repair }) => {
    const putBack = copy(directory.journalPath)
    // The times of files are coarse, and a copy may keep them.
    fs.utimesSync(join(`${directory.journalPath}.copy`, '2'), 1, 1)
    for (const _ of [2, 3]) await append().then(prepared)
    putBack()
    assert.ok((await files.missing()).some(({ path }) => path === join(directory.journalPath, '2')))
    await repair()
  }))

test('the repair of an LMDB journal ignores what an interrupted one has left', () =>
  withStorage('lmdb', async ({ directory: { journalPath }, repair }) => {
    fs.mkdirSync(join(journalPath, `${UNFINISHED}data.mdb`))
    fs.renameSync(join(journalPath, 'data.mdb'), join(journalPath, `${UNFINISHED}data.mdb`, 'data.mdb'))
    await repair()
  }))

const LOSSES: Record<string, (checkpoints: string) => void> = {
  'its directory is replaced by a copy': (checkpoints) => copy(checkpoints)(),
  'its directory is deleted': remove,
  'its data file is deleted': (checkpoints) => remove(join(checkpoints, `${UNFINISHED}2`, 'data.mdb')),
}

for (const [loss, lose] of Object.entries(LOSSES)) {
  test(`an unfinished checkpoint does not supersede the previous one if ${loss}`, () =>
    withDirectory(async (folder) => {
      const path = join(folder, 'checkpoints')
      const store = await openCheckpoints(path)
      await take(store, { machine: text('one') })
      const writer = store.begin(header(2))
      await writer.append('machine', text('two'))
      lose(path)
      const finished = writer.finish()
      await rejects(finished, ['storage', /failed to finish checkpoint/])
      // At the end of an epoch, a checkpoint in doubt would stop the replica, which must repair its directory.
      assert.not.instance(await finished.catch((error) => error), CheckpointInDoubt)
      await writer.abandon()
      assert.equal(store.complete, [1])
      await take(store, { machine: text('three') }, header(3))
      await store.close()
      const restarted = await openCheckpoints(path)
      expectLatest(restarted, 3, 'three')
      await restarted.close()
    }))
}

changed.run()
