import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BackupEncoder, BackupFile, type BackupInfo, backupSize } from '../../../src/consensus/storage/backup-file.ts'
import { NewFile } from '../../../src/consensus/storage/new-file.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { FORMAT_VERSION } from '../../../src/core/codec/primitives/limits.ts'
import { withFolder } from '../../support/cli.ts'
import { throws } from '../../support/throws.ts'
import { some } from '../../support/volumes.ts'

const test = suite('the file of a backup')

const ABOUT: BackupInfo = {
  formatVersion: FORMAT_VERSION,
  cluster: 'local',
  clusterId: 'ab'.repeat(16),
  replicas: 3,
  takenAt: '2026-11-26T12:00:00.000Z',
}
const HEADER = {
  formatVersion: FORMAT_VERSION,
  cluster: 'local',
  id: 1,
  epoch: 0,
  journal: 7,
  executed: [3, 0, 2],
  beyond: [[5], [], []],
}
const CHUNKS = [
  ['machine', Uint8Array.of(1, 2, 3)],
  ['machine', new Uint8Array(40).fill(9)],
  ['sessions', Uint8Array.of(4)],
] as const

function encoded(about: BackupInfo = ABOUT): Buffer {
  const encoder = new BackupEncoder()
  const chunks = CHUNKS.map(([section, bytes]) => encoder.chunk.bind(encoder, section, bytes))
  return Buffer.concat([encoder.begin(about), ...chunks.map((chunk) => chunk()), encoder.end(HEADER)])
}

/** The code of the error, or `intact`. */
async function verdict(path: string, content: Uint8Array): Promise<string> {
  writeFileSync(path, content)
  try {
    await (await BackupFile.open(path)).close()
    return 'intact'
  } catch (error) {
    if (!(error instanceof EpaxosError)) throw error
    assert.match(error.message, path, 'it names the file')
    return error.code
  }
}

test('a backup round-trips, and its size is known in advance', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'backup')
    writeFileSync(path, encoded())
    const backup = await BackupFile.open(path)
    const { reader, about, digest, bytes } = backup
    assert.equal(about, ABOUT)
    assert.equal(reader.header, HEADER)
    assert.match(digest, /^[0-9a-f]{64}$/)
    assert.equal(
      CHUNKS.map(([, chunk]) => Buffer.from(chunk)),
      ['machine', 'sessions'].flatMap((name) => [...reader.chunks(name)].map((chunk) => Buffer.from(chunk))),
    )
    assert.equal([...reader.chunks('core')], [])
    assert.is(bytes, backupSize(ABOUT, { header: HEADER, sections: reader.sections }))
    await backup.close()
  }))

test('each flipped bit is detected', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'backup')
    const content = encoded()
    assert.is(await verdict(path, content), 'intact')
    const codes = new Map<string, number>()
    const positions = [...content.keys()]
    const later = some('flipped bits of a backup', positions.slice(8), 60)
    for (const at of [...positions.slice(0, 8), ...later]) {
      const flipped = Buffer.from(content)
      flipped[at] = (flipped[at] as number) ^ (1 << (at % 8))
      const code = await verdict(path, flipped)
      codes.set(code, (codes.get(code) ?? 0) + 1)
    }
    // The first seven bytes say that it is a backup, the eighth says of which layout.
    assert.equal(Object.fromEntries(codes), { not_a_backup: 7, wrong_format: 1, corrupt: later.length })
  }))

test('a file that is truncated anywhere, or has trailing bytes, is corrupt', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'backup')
    const content = encoded()
    for (const length of some('truncations of a backup', [...content.keys()].slice(1), 60)) {
      assert.is(await verdict(path, content.subarray(0, length)), 'corrupt', `${length} bytes`)
    }
    assert.is(await verdict(path, Buffer.concat([content, Buffer.of(0)])), 'corrupt')
    assert.is(await verdict(path, Buffer.concat([content, content])), 'corrupt')
  }))

test('other file types and other versions are distinguished from corruption', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'backup')
    assert.is(await verdict(path, new Uint8Array(0)), 'not_a_backup')
    assert.is(await verdict(path, Buffer.from('not at all')), 'not_a_backup')
    assert.is(await verdict(path, encoded({ ...ABOUT, formatVersion: FORMAT_VERSION + 1 })), 'wrong_format')
    assert.is(await verdict(path, encoded({ ...ABOUT, formatVersion: 11 })), 'wrong_format')
    assert.match(String(await BackupFile.open(path).catch(String)), /format 11, but this binary reads 12 or later/)
    for (const missing of [join(folder, 'missing'), folder]) {
      const error = await BackupFile.open(missing).catch((error: EpaxosError) => error)
      assert.is((error as EpaxosError).code, 'not_a_backup')
    }
  }))

test('chunks are checked again when they are read: the file may change meanwhile', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'backup')
    writeFileSync(path, encoded())
    const backup = await BackupFile.open(path)
    const changed = encoded()
    changed[changed.indexOf(Buffer.alloc(40, 9)) + 3] = 8
    writeFileSync(path, changed)
    throws(() => [...backup.reader.chunks('machine')], ['corrupt', /chunk 1 \(machine\)/])
    await backup.close()
  }))

test('a new file has its name when it is finished, never before, and replaces nothing', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'file')
    const first = await NewFile.create(path)
    const second = await NewFile.create(path)
    await first.write(Buffer.from('one '))
    await first.write(Buffer.from('and two'))
    assert.ok(!readdirSync(folder).includes('file'))
    await first.finish()
    assert.is(readFileSync(path, 'utf8'), 'one and two')
    const codeOf = (promise: Promise<unknown>) =>
      promise.then(
        () => '',
        (error: EpaxosError) => error.code,
      )
    assert.is(await codeOf(second.finish()), 'exists')
    await second.abandon()
    assert.is(await codeOf(NewFile.create(path)), 'exists')
    assert.is(await codeOf(NewFile.create(join(folder, 'no', 'folder'))), 'storage')
    const third = await NewFile.create(join(folder, 'other'))
    const refused = third.finish(() => Promise.reject(new EpaxosError('corrupt', 'the check')))
    assert.is(await codeOf(refused), 'corrupt')
    await third.abandon()
    assert.equal(readdirSync(folder), ['file'])
    assert.is(readFileSync(path, 'utf8'), 'one and two')
  }))

test.run()
