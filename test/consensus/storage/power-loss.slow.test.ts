import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { UNFINISHED } from '../../../src/consensus/storage/files.ts'
import { readSegments, readValues, type Segment } from '../../../src/consensus/storage/segment.ts'
import { type Frame, HEADER_BYTES } from '../../../src/consensus/storage/segment-format.ts'
import type { EpaxosError } from '../../../src/core/base/errors.ts'
import { crc32 } from '../../../src/core/codec/frame.ts'
import { rejects } from '../../support/throws.ts'
import { some, volume } from '../../support/volumes.ts'
import { text, watchDurable } from './compliance.ts'

const test = suite('the files of a journal after power loss and corruption')

const SECTOR = 512

/** In memory if possible: thousands of journals are opened. */
const DIRECTORY = existsSync('/dev/shm') ? '/dev/shm' : tmpdir()

async function withDirectory(body: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(DIRECTORY, 'epaxos-power-'))
  try {
    await body(directory)
  } finally {
    await rm(directory, { recursive: true })
  }
}

/** Appends groups of values, each when the one before it is durable. */
async function write(directory: string, groups: readonly Uint8Array[][], segmentBytes: number): Promise<void> {
  const journal = await FileJournal.open(directory, { segmentBytes })
  const watch = watchDurable(journal, journal.last)
  for (const [first, ...others] of groups) {
    // The first one starts a write at once; the others form the next one.
    journal.append(first as Uint8Array)
    for (const value of others) journal.append(value)
    await watch.reached(journal.last)
  }
  await journal.close()
}

/** Returns the contents of the files, by name. */
function filesOf(directory: string): Map<string, Buffer> {
  return new Map(readdirSync(directory).map((name) => [name, readFileSync(join(directory, name))]))
}

function put(directory: string, files: ReadonlyMap<string, Buffer>): void {
  for (const name of readdirSync(directory)) rmSync(join(directory, name))
  for (const [name, file] of files) writeFileSync(join(directory, name), file)
}

/** Everything that a start finds. */
function contentsOf(directory: string): string {
  const values = [...readValues(directory, false)]
  const texts = values.map(({ number, value }) => `${number}: ${value.length} bytes, ${crc32(value)}`)
  const last = readSegments(directory, false).findLast((segment) => segment.last !== null)?.last
  return `${texts.join('\n')}\ntrim ${last?.trim}, cut ${last?.cut}`
}

/** Values that could be taken for free space, for a header, or for nothing. */
const HARD = [
  new Uint8Array(0),
  new Uint8Array(1300),
  new Uint8Array(700).fill(255),
  Uint8Array.from({ length: 600 }, (_, i) => Number(i === 300)),
  text('the end'),
]

/** The last write goes into a used segment, starts a new one, or needs one that is longer than usual. */
const LAST_WRITES: readonly [where: string, before: Uint8Array[][], last: Uint8Array, segmentBytes: number][] = [
  ['behind others', [[text('one')], HARD], new Uint8Array(1500).fill(7), 16_384],
  ['behind others, all zeros', [[text('one')], HARD], new Uint8Array(1500), 16_384],
  ['in a new segment', [[text('one')], [new Uint8Array(3000)]], new Uint8Array(1500).fill(7), 4096],
  ['in a segment made for it', [[text('one')], [text('two')]], new Uint8Array(3000).fill(7), 2048],
]

for (const [where, before, last, segmentBytes] of LAST_WRITES) {
  test(`of the last write, any part may have reached the disk: ${where}`, () =>
    withDirectory(async (directory) => {
      await write(directory, before, segmentBytes)
      const found = contentsOf(directory)
      await write(directory, [[last]], segmentBytes)
      const whole = contentsOf(directory)
      const files = filesOf(directory)
      const written = readSegments(directory, false).findLast((segment) => segment.last !== null) as Segment
      const name = `${written.number}`
      const { position, bytes } = written.last as Frame
      const after = files.get(name) as Buffer
      const end = position + bytes
      const free = Buffer.alloc(after.length, written.pattern.bytes)
      const crash = (...lost: readonly [from: number, to: number][]) => {
        const file = Buffer.from(after)
        for (const [from, to] of lost) free.copy(file, Math.max(from, position), Math.max(from, position), to)
        writeFileSync(join(directory, name), file)
        assert.is(contentsOf(directory), found, `lost: ${lost.join(' ')}`)
      }
      for (let cut = position; cut < end; cut++) crash([cut, end])

      const sectors: [number, number][] = []
      for (let at = position - (position % SECTOR); at < end; at += SECTOR) sectors.push([at, at + SECTOR])
      assert.ok(sectors.length >= 3 && sectors.length < 10, `${sectors.length} sectors`)
      for (let lost = 1; lost < 2 ** sectors.length; lost++) {
        crash(...sectors.filter((_, i) => (lost & (1 << i)) !== 0))
        if (lost % 5 !== 1) continue
        // Another write overwrites the remains of this one.
        await write(directory, [[text('next')]], segmentBytes)
        assert.is(contentsOf(directory).replace(/\n.*\n(?=trim)/, '\n'), found)
        assert.equal([...readValues(directory, false)].at(-1)?.value, text('next'))
        put(directory, files)
      }
      put(directory, files)
      assert.is(contentsOf(directory), whole)
      volume('power losses during a write', end - position + 2 ** sectors.length - 1)
    }))
}

/** A small journal: how far each of its files is used. The last one is prepared for later. */
async function makeSmall(directory: string): Promise<[path: string, usedBytes: number][]> {
  await write(directory, [[text('one')], ...HARD.map((value) => [value]), [text('last')]], 2048)
  const segments = readSegments(directory, false)
  assert.ok(segments.length >= 3 && segments.at(-1)?.last === null, `${segments.length} segments`)
  return segments.map(({ path, last }) => [path, last === null ? HEADER_BYTES : last.position + last.bytes])
}

/** Returns the contents that a start finds, or the code of its error. */
function outcomeOf(directory: string): string {
  try {
    return contentsOf(directory)
  } catch (error) {
    return (error as EpaxosError).code
  }
}

test('every flipped bit is detected, also in the last write; in free space it is harmless', () =>
  withDirectory(async (directory) => {
    const files = await makeSmall(directory)
    const whole = contentsOf(directory)
    for (const [path, usedBytes] of files) {
      const file = readFileSync(path)
      const bits = Array.from({ length: file.length * 8 }, (_, bit) => bit)
      for (const bit of some('bits of a journal', bits, file.length)) {
        const at = bit >>> 3
        file[at] = (file[at] as number) ^ (1 << (bit & 7))
        writeFileSync(path, file)
        assert.is(outcomeOf(directory), at < usedBytes ? 'corrupt' : whole, `bit ${bit} of ${path}`)
        file[at] = (file[at] as number) ^ (1 << (bit & 7))
        volume('flipped bits of a journal', 1)
      }
      writeFileSync(path, file)
    }
  }))

test('a sector of zeros, a file that is cut off, and one that is missing are corruption', () =>
  withDirectory(async (directory) => {
    const files = await makeSmall(directory)
    for (const [i, [path, usedBytes]] of files.entries()) {
      const file = readFileSync(path)
      for (let at = 0; at < usedBytes; at += SECTOR) {
        const lost = Buffer.from(file).fill(0, at, at + SECTOR)
        writeFileSync(path, lost)
        if (!lost.equals(file)) assert.is(outcomeOf(directory), 'corrupt', `zeros at ${at} of ${path}`)
      }
      for (let length = 0; length < file.length; length += 61) {
        writeFileSync(path, file.subarray(0, length))
        assert.is(outcomeOf(directory), 'corrupt', `${length} bytes of ${path}`)
      }
      rmSync(path)
      if (i < files.length - 1) assert.is(outcomeOf(directory), 'corrupt', `without ${path}`)
      writeFileSync(path, file)
    }
  }))

/** The names beside file 1, of which those that begin with a dot are unfinished files, and the file that is missed. */
const BESIDE_UNFINISHED: readonly [names: string[], missing: number | null][] = [
  [['.3'], 2],
  [['.3', '.4'], 2],
  [['2', '.4'], 3],
  [['2', '.3', '.5'], 4],
  // A crash leaves these: during a preallocation, during the removal of unused files, and during a repair.
  [['2', '.3'], null],
  [['2', '.3', '.4'], null],
  [['2', '.3-0123456789ab'], null],
]

for (const [names, missing] of BESIDE_UNFINISHED) {
  test(`an unfinished file shows whether the last one was deleted: 1 ${names.join(' ')}`, () =>
    withDirectory(async (directory) => {
      await write(directory, [[new Uint8Array(1500)], [new Uint8Array(1500)]], 2048)
      const files = filesOf(directory)
      const named = (name: string) => [name.replace('.', UNFINISHED), files.get(name) ?? Buffer.alloc(100)] as const
      put(directory, new Map(['1', ...names].map(named)))
      if (missing === null) {
        await write(directory, [[text('next')]], 2048)
        assert.equal([[...readValues(directory, false)].length, readdirSync(directory)], [3, ['1', '2', '3']])
        return
      }
      const started = FileJournal.open(directory).then((journal) => journal.close())
      await rejects(started, ['corrupt', new RegExp(`file ${missing} is missing`)])
      // This is what `epaxos inspect` finds.
      assert.is(outcomeOf(directory), 'corrupt')
    }))
}

test('a journal whose first file is unfinished is new', () =>
  withDirectory(async (directory) => {
    writeFileSync(join(directory, `${UNFINISHED}1`), 'half')
    await write(directory, [[text('one')]], 2048)
    assert.equal([...readValues(directory, false)], [{ number: 1, value: text('one') }])
  }))

test('trims and cut-offs count only as far as the values reached the disk', () =>
  withDirectory(async (directory) => {
    const journal = await FileJournal.open(directory)
    const watch = watchDurable(journal)
    // The third value comes with a write of its own.
    for (const size of [1, 700_000, 700_000]) journal.append(new Uint8Array(size))
    journal.trim(3)
    journal.cut(4)
    await watch.reached(3)
    await journal.close()
    const [{ path, pattern: filling, last }] = readSegments(directory, false) as [Segment]
    const { position, first } = last as Frame
    assert.is(first, 3)
    const file = readFileSync(path)
    writeFileSync(path, file.fill(filling.bytes, position))
    const again = await FileJournal.open(directory)
    assert.is(again.last, 2)
    assert.is(again.append(text('three')), 3)
    await again.close()
    const found = await FileJournal.open(directory)
    assert.equal([...found.scan(1)], [{ number: 3, value: text('three') }])
    assert.equal(found.read(2), new Uint8Array(700_000))
    await found.close()
  }))

test.run()
