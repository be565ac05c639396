import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DataDirectory, LEARNER_ID, type Owner } from '../../../src/consensus/storage/directory.ts'
import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { DiskSpace, NEARLY_FULL_BYTES } from '../../../src/consensus/storage/space.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { text } from './compliance.ts'
import { owner, withDirectory } from './processes.ts'

const directories = suite('data directory')

async function refusal(directory: string, by: Owner = owner): Promise<EpaxosError> {
  try {
    await DataDirectory.open(directory, by)
  } catch (error) {
    assert.instance(error, EpaxosError)
    return error as EpaxosError
  }
  return assert.unreachable('opened') as never
}

/** A directory that was created and closed, with one value in its journal. */
async function made(directory: string): Promise<string> {
  const path = join(directory, 'data')
  const data = await DataDirectory.open(path, owner)
  const journal = await LmdbJournal.open(data.journalPath)
  journal.append(text('a vote'))
  await journal.close()
  await data.close()
  return path
}

directories('the first cluster version replaces that of the binary, and later ones only raise it', () =>
  withDirectory(async (directory) => {
    const data = await DataDirectory.open(await made(directory), owner)
    const [latest, required] = [owner.formatVersion, [] as number[]]
    for (const format of [latest - 1, latest - 2, latest, latest - 1]) {
      await data.raiseVersion({ format, machine: 0 })
      required.push(data.requiredVersion.format)
    }
    assert.equal(required, [latest - 1, latest - 1, latest, latest])
    await data.close()
  }),
)

directories('a new directory is made for this user only, and keeps its incarnation', () =>
  withDirectory(async (directory) => {
    const path = join(directory, 'a', 'b')
    const data = await DataDirectory.open(path, owner)
    const { incarnation } = data
    assert.is(incarnation.length, 16)
    assert.is((await stat(path)).mode & 0o777, 0o700)
    await data.close()
    const again = await DataDirectory.open(path, owner)
    assert.equal(again.incarnation, incarnation)
    await again.close()
    const other = await DataDirectory.open(join(directory, 'c'), owner)
    assert.not.equal(other.incarnation, incarnation)
    await other.close()
  }),
)

directories('a new directory gets the journal that is asked for, and keeps it', () =>
  withDirectory(async (directory) => {
    for (const kind of JOURNAL_KINDS) {
      const path = join(directory, kind)
      for (const asked of [kind, ...JOURNAL_KINDS]) {
        const data = await DataDirectory.open(path, owner, asked)
        const journal = await data.openJournal()
        assert.is(journal.kind, kind)
        await journal.close()
        await data.close()
      }
    }
  }),
)

directories('an existing empty directory is accepted', () =>
  withDirectory(async (directory) => {
    await (await DataDirectory.open(directory, owner)).close()
  }),
)

directories('another cluster, or a newer format is refused, and nothing changes', () =>
  withDirectory(async (directory) => {
    const path = await made(directory)
    const before = await readFile(join(path, 'identity.json'), 'utf8')
    const others: [Partial<Owner>, RegExp][] = [
      [{ cluster: 'other' }, /belongs to cluster test, not other/],
      [{ formatVersion: owner.formatVersion - 1 }, /needs a newer version/],
    ]
    for (const [difference, message] of others) {
      const error = await refusal(path, { ...owner, ...difference })
      assert.is(error.code, 'foreign_directory')
      assert.match(error.message, message)
    }
    assert.is(await readFile(join(path, 'identity.json'), 'utf8'), before)
    await (await DataDirectory.open(path, owner)).close()
  }),
)

directories('a directory of an older format is refused, and left unchanged', () =>
  withDirectory(async (directory) => {
    const path = await made(directory)
    const file = join(path, 'identity.json')
    for (const [format, remedy] of [
      [11, /has format 11, but this binary reads 12 or later/],
      [12, /has format 12, but the oldest supported is \d+: migrate through a final backup/],
    ] as const) {
      const older = (await readFile(file, 'utf8')).replace(/("formatVersion": )\d+/, `$1${format}`)
      await writeFile(file, older)
      const { code, message } = await refusal(path)
      assert.is(code, 'foreign_directory')
      assert.match(message, remedy)
      assert.is(await readFile(file, 'utf8'), older)
    }
  }),
)

directories('a directory keeps its owner, no matter who opens it, until it is reassigned', () =>
  withDirectory(async (directory) => {
    const path = await made(directory)
    const addresses = ['a:1', 'b:1', 'c:1']
    const ownerAfter = async (by: Owner, next?: Owner): Promise<unknown> => {
      const data = await DataDirectory.open(path, by)
      if (next !== undefined) await data.setOwner(next, false)
      await data.close()
      const { id, replicas } = data.owner
      return [id, replicas, data.owner.addresses]
    }
    assert.equal(await ownerAfter({ ...owner, id: LEARNER_ID, replicas: 0 }), [1, 3, undefined])
    assert.equal(await ownerAfter(owner, { ...owner, addresses }), [1, 3, addresses])
    assert.equal(await ownerAfter({ ...owner, id: 0, replicas: 1 }), [1, 3, addresses])
    await writeFile(
      join(path, 'identity.json'),
      JSON.stringify({ ...owner, incarnation: 'a'.repeat(32), addresses: [1] }),
    )
    assert.match((await refusal(path)).message, /corrupt identity/)
  }),
)

directories('a corrupt identity is refused', () =>
  withDirectory(async (directory) => {
    const path = await made(directory)
    const file = join(path, 'identity.json')
    const whole = await readFile(file, 'utf8')
    const problems = [
      '',
      '\0\0\0\0',
      'null',
      '[]',
      '7',
      '{}',
      whole.slice(0, -20),
      whole.replace(/"incarnation": ".."?/, '"incarnation": "'),
    ]
    for (const corruption of [...problems, whole.replace('"id": 1', '"id": "1"'), whole.replace('"test"', 'null')]) {
      assert.not.equal(corruption, whole)
      await writeFile(file, corruption)
      const error = await refusal(path)
      assert.is(error.code, 'foreign_directory', corruption)
      assert.match(error.message, 'corrupt identity.json')
    }
    await writeFile(file, whole)
    await (await DataDirectory.open(path, owner)).close()
  }),
)

directories('a directory with something else in it is refused and left alone', () =>
  withDirectory(async (directory) => {
    await writeFile(join(directory, 'thesis.tex'), 'years of work')
    const error = await refusal(directory)
    assert.is(error.code, 'foreign_directory')
    assert.match(error.message, 'thesis.tex')
    assert.equal(await readdir(directory), ['thesis.tex'])
    assert.is((await refusal(join(directory, 'thesis.tex'))).code, 'storage')
  }),
)

directories('a directory that lost its identity, or its journal, is refused: it must not vote again', () =>
  withDirectory(async (directory) => {
    const path = await made(directory)
    await rename(join(path, 'identity.json'), join(directory, 'lost'))
    const amnesiac = await refusal(path)
    assert.is(amnesiac.code, 'foreign_directory')
    assert.match(amnesiac.message, 'has a journal but no identity.json')
    await rename(join(directory, 'lost'), join(path, 'identity.json'))
    await rm(join(path, 'journal'), { recursive: true })
    const emptied = await refusal(path)
    assert.is(emptied.code, 'corrupt')
    assert.match(emptied.message, 'is missing')
  }),
)

directories('after a crash at any point of its creation, the next start finishes or recreates the directory', () =>
  withDirectory(async (directory) => {
    const before = join(directory, 'before-the-identity')
    await (await LmdbJournal.open(join(before, '.new-journal'))).close()
    await writeFile(join(before, '.unfinished-identity.json-012345'), '{"clus')
    await mkdir(join(before, '.lock-012345'))
    await (await DataDirectory.open(before, owner)).close()

    const after = await made(directory)
    await rename(join(after, 'journal'), join(after, '.new-journal'))
    const data = await DataDirectory.open(after, owner)
    const journal = await LmdbJournal.open(data.journalPath)
    assert.is(journal.last, 1)
    await journal.close()
    await data.close()
  }),
)

directories('a directory in use is refused, to this process and to others, and free after kill -9 (scenario 29)', () =>
  withDirectory(async (directory, start) => {
    const path = join(directory, 'data')
    const holder = start(['hold', path])
    assert.is(await holder.printed(1), 'held')
    const error = await refusal(path)
    assert.is(error.code, 'locked')
    assert.match(error.message, path)
    assert.is((await refusal(path, { ...owner, cluster: 'other' })).code, 'locked')
    const second = start(['hold', path])
    assert.is.not(await second.exited(), 0)
    assert.match(second.errors.join('\n'), 'is in use by another process')
    await holder.kill()
    const data = await DataDirectory.open(path, owner)
    assert.is((await refusal(path)).code, 'locked')
    await data.close()
  }),
)

directories('of many starts on one empty directory, one initializes it and the others find it locked', () =>
  withDirectory(async (directory) => {
    const path = join(directory, 'data')
    const starts = await Promise.allSettled(Array.from({ length: 12 }, () => DataDirectory.open(path, owner)))
    const opened = starts.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []))
    for (const outcome of starts)
      if (outcome.status === 'rejected') assert.is(outcome.reason.code, 'locked', outcome.reason)
    assert.is(opened.length, 1)
    await opened[0]?.close()
  }),
)

directories('the free space is known', async () => {
  const free = await (await DiskSpace.of('/')).free()
  assert.ok(free > 0)
  assert.ok(Number.isSafeInteger(free))
  assert.ok(NEARLY_FULL_BYTES > 4 * (16 << 20))
})

directories.run()
