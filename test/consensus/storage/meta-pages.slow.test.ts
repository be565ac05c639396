import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { volume } from '../../support/volumes.ts'
import { watchDurable } from './compliance.ts'
import { testValue } from './processes.ts'

const metaPages = suite('the meta pages of the journal')

const PAGE_BYTES = 4096
/** What LMDB uses of such a page, and from where on it says which transaction it is of, and where that begins. */
const USED_BYTES = 168
const BEGIN = 136

/** The fraction of the other bits that is flipped, drawn from a seed. */
const TRIED = 0.15

/** Once in this many flips, the journal is also written and reopened. */
const WRITES_EVERY = 40

/** Appends values, each in a transaction of its own. */
async function append(journal: LmdbJournal, count: number): Promise<void> {
  const watch = watchDurable(journal, journal.last)
  for (let i = 0; i < count; i++) {
    journal.append(testValue(journal.last + 1))
    await watch.reached(journal.last)
  }
}

/** Returns the numbers that a journal contains, and checks that each has the value that was written. */
async function numbersIn(path: string, act: (journal: LmdbJournal) => Promise<void> = async () => {}) {
  const journal = await LmdbJournal.open(path)
  try {
    const { first, last } = journal
    let next = first
    for (const { number, value } of journal.scan(first)) {
      assert.is(number, next++)
      assert.ok(Buffer.compare(value, testValue(number)) === 0, `value ${number}`)
    }
    assert.is(next, last + 1)
    await act(journal)
    return { first, last }
  } finally {
    await journal.close()
  }
}

metaPages('each flipped bit is detected or harmless: no durable value is missing', async () => {
  const folder = await mkdtemp(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'epaxos-meta-'))
  try {
    const original = join(folder, 'original')
    await numbersIn(original, async (journal) => {
      await append(journal, 57)
      journal.trim(40)
      await append(journal, 3)
    })
    const expected = { first: 40, last: 60 }
    const file = await readFile(join(original, 'data.mdb'))
    const counts = { found: 0, harmless: 0 }
    const seed = freshSeed()
    const random = new Random(seed)
    const judge = async (what: string, bytes: Uint8Array, writes: boolean) => {
      const path = join(folder, 'copy')
      await mkdir(path)
      await writeFile(join(path, 'data.mdb'), bytes)
      try {
        assert.equal(await numbersIn(path, (journal) => append(journal, writes ? 6 : 0)), expected, what)
        if (writes) assert.equal(await numbersIn(path), { first: 40, last: 66 }, what)
        counts.harmless++
      } catch (error) {
        if (!(error instanceof EpaxosError)) throw error
        assert.is(error.code, 'corrupt', what)
        counts.found++
      }
      await rm(path, { recursive: true })
    }
    for (const page of [0, 1]) {
      for (let bit = 0; bit < USED_BYTES * 8; bit++) {
        const copy = Buffer.from(file)
        const at = page * PAGE_BYTES + (bit >> 3)
        copy[at] = (copy[at] as number) ^ (1 << (bit & 7))
        if (bit < BEGIN * 8 && !random.chance(TRIED)) continue
        await judge(`bit ${bit} of page ${page}, seed ${seed}`, copy, bit % WRITES_EVERY === 0)
      }
    }
    assert.ok(counts.found > 300, JSON.stringify(counts))
    volume('flipped bits in meta pages', counts.found + counts.harmless)
    // The rest of these pages is never read, so inverting all of it changes nothing.
    const inverted = file.map((byte, at) => (at < 2 * PAGE_BYTES && at % PAGE_BYTES >= USED_BYTES ? ~byte : byte))
    const { harmless } = counts
    await judge('the rest', inverted, true)
    assert.is(counts.harmless, harmless + 1)
  } finally {
    await rm(folder, { recursive: true })
  }
})

metaPages.run()
