import { spawn } from 'node:child_process'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../../src/consensus/storage/journal.ts'
import { programLine } from '../../../support/program.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { rounds, volume } from '../../../support/volumes.ts'
import { flipBit, flipInValue } from '../../storage/injection.ts'
import { fill, openMember } from '../on-disk.ts'

const test = sideBySide('flipped bits in data files')

/** The number of bit flips per kind of journal. Most are harmless, so a smaller sample may detect too few by chance. */
const FLIPS = Math.max(55, rounds(25))

const CHILD = await programLine(fileURLToPath(new URL('flip-child.ts', import.meta.url)))

/** The error codes that a replica may report for a modified directory. */
const FOUND = new Set(['corrupt', 'foreign_directory', 'storage'])

/** Starts replicas on directories in a child process. */
class Starter {
  readonly #child = spawn(process.execPath, CHILD, { stdio: ['pipe', 'pipe', 'inherit'] })
  readonly #lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]()

  async outcomeOf(directory: string): Promise<string> {
    this.#child.stdin.write(`${directory}\n`)
    return (await this.#lines.next()).value ?? 'the process ended'
  }

  close(): void {
    this.#child.kill()
  }
}

/** All files that hold data, by path. */
function dataFiles(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((name) => join(directory, name))
    .filter((path) => statSync(path).isFile() && !path.endsWith('lock.mdb'))
}

function flip(path: string, random: Random): string {
  // storage/datafile.slow.test.ts covers the rest of such a file.
  if (path.endsWith('data.mdb')) return flipInValue(path, random)
  const bytes = readFileSync(path)
  const bit = random.below(bytes.length * 8)
  writeFileSync(path, flipBit(bytes, bit))
  return `bit ${bit} of ${path}`
}

for (const kind of JOURNAL_KINDS) {
  test(`each bit flip is detected, or loses nothing, now or after more writes: ${kind}`, async () => {
    const seed = freshSeed()
    const random = new Random(seed)
    const folder = mkdtempSync(join(tmpdir(), 'epaxos-flips-'))
    const starter = new Starter()
    try {
      const good = join(folder, 'good')
      const { member, close } = await openMember(good, kind)
      await fill(member, 0, 300)
      assert.ok(member.metrics.checkpoints > 0)
      await close()
      const copy = join(folder, 'copy')
      const copied = () => {
        rmSync(copy, { recursive: true, force: true })
        cpSync(good, copy, { recursive: true, filter: (path) => !/\/lock\/./.test(path) })
      }
      copied()
      const expected = await starter.outcomeOf(copy)
      assert.match(expected, /^[0-9a-f-]+ [0-9a-f-]+$/)
      const counts = { found: 0, harmless: 0 }
      for (let i = 0; i < FLIPS; i++) {
        copied()
        const where = flip(random.pick(dataFiles(copy)), random)
        const outcome = await starter.outcomeOf(copy)
        if (FOUND.has(outcome)) counts.found++
        else {
          assert.is(outcome, expected, `seed ${seed}: ${where}`)
          counts.harmless++
        }
      }
      assert.ok(counts.found > FLIPS / 20, `${JSON.stringify(counts)}, seed ${seed}`)
      volume('flipped bits found', counts.found)
      volume('flipped bits without effect', counts.harmless)
    } finally {
      starter.close()
      rmSync(folder, { recursive: true })
    }
  })
}

test.run()
