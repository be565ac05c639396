/**
 * LMDB trusts its data file, so the file is verified first. These tests inject faults into what the verification reads.
 * The file stays intact, and the reader of `epaxos inspect` judges whether an undetected fault has changed any record.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkDataFile } from '../../../src/consensus/storage/datafile.ts'
import { LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { volume } from '../../support/volumes.ts'
import { bytes } from './checkpoint-samples.ts'
import { watchDurable } from './compliance.ts'
import { flipBit, recordsOf, replacing } from './injection.ts'
import { testValue, withDirectory } from './processes.ts'

const test = suite('the verification of an LMDB data file')

const PAGE_BYTES = 4096
/** What LMDB uses of a meta page. */
const META_BYTES = 168

/** Runs `body` with the data file of a journal that has a tree of two levels, large values, and free pages. */
function withDataFile(last: number, body: (path: string, file: Buffer) => Promise<void>): Promise<void> {
  return withDirectory(async (directory) => {
    const journal = await LmdbJournal.open(join(directory, 'journal'))
    const watch = watchDurable(journal)
    while (journal.last < last) {
      for (let i = 0; i < last / 10; i++) journal.append(testValue(journal.last + 1))
      journal.trim(journal.last - last / 2)
      await watch.reached(journal.last)
    }
    await journal.close()
    // This extends a file that lacks free pages at its end.
    checkDataFile('journal', journal.openFiles[0].path)
    await body(journal.openFiles[0].path, fs.readFileSync(journal.openFiles[0].path))
  })
}

/** Returns why the file is corrupt if reads return the bytes of `seen`, or else its records. */
function verify(path: string, seen: Buffer) {
  const read = (_: number, into: Buffer, offset: number, length: number, at: number) =>
    seen.subarray(at, at + length).copy(into, offset)
  return replacing(fs, 'readSync', read, () => {
    try {
      checkDataFile('journal', path, true)
    } catch (error) {
      if (error instanceof EpaxosError && error.code === 'corrupt') return error.message
      throw error
    }
    return recordsOf(path)
  })
}

test('each flipped bit of a meta page is detected, or changes no record', () =>
  withDataFile(100, async (path, file) => {
    const records = recordsOf(path)
    const reasons: string[] = []
    for (const start of [0, PAGE_BYTES]) {
      for (let bit = 8 * start; bit < 8 * (start + META_BYTES); bit++) {
        const found = await verify(path, flipBit(Buffer.from(file), bit))
        if (typeof found === 'string') reasons.push(found)
        else assert.ok(isDeepStrictEqual(found, records), `bit ${bit}`)
      }
    }
    volume('flipped bits in meta pages', 2 * 8 * META_BYTES)
    const checks = ['no meta page', 'has version', 'is invalid', 'contradict', 'say that it has', 'truncated']
    for (const check of [...checks, 'a meta page was overwritten', 'too deep']) assert.match(reasons.join(), check)
  }))

test('each page of zeros or of random bytes is detected, or changes only values, which have checksums', () =>
  withDataFile(600, async (path, file) => {
    const seed = freshSeed()
    const random = new Random(seed)
    const shapeOf = (records: ReturnType<typeof recordsOf>) => records.map(({ key, value }) => [key, value.length])
    const shape = shapeOf(recordsOf(path))
    let detected = 0
    for (let at = 0; at < file.length; at += PAGE_BYTES) {
      for (const page of [0, bytes(random, PAGE_BYTES)]) {
        const found = await verify(path, Buffer.from(file).fill(page, at, at + PAGE_BYTES))
        if (typeof found === 'string') detected++
        else assert.equal(shapeOf(found), shape, `offset ${at}, seed ${seed}`)
      }
    }
    assert.ok(detected > 20, `${detected} detected, seed ${seed}`)
    volume('overwritten pages', (2 * file.length) / PAGE_BYTES)
  }))

test('a file that seems shorter than its meta pages say is extended', () =>
  withDataFile(10, async (path, file) => {
    const lengths: number[] = []
    const short = () => ({ size: file.length - 1 })
    const extend = (_: number, length: number) => lengths.push(length)
    const check = () => checkDataFile('journal', path)
    await replacing(fs, 'fstatSync', short, () => replacing(fs, 'ftruncateSync', extend, check))
    assert.equal(lengths, [file.length])
  }))

test.run()
