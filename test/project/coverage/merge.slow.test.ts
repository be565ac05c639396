import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { moduleOf } from '../../../scripts/typescript-modules.mjs'
import { withFolder } from '../../support/cli.ts'
import { merge } from './merge.ts'

const test = suite('coverage')

const SAMPLE = join(import.meta.dirname, 'sample.ts')

/** Loads the sample in one process per number, as the runner loads a test file, and returns its coverage. */
async function coverageWith(...numbers: number[]) {
  const [runner, bundle] = await Promise.all(
    [join(import.meta.dirname, '../runner/file-main.ts'), SAMPLE].map(moduleOf),
  )
  return await withFolder(async (folder) => {
    for (const number of numbers) {
      const env = { ...process.env, EPAXOS_COVERAGE: folder }
      execFileSync(process.execPath, [runner!, SAMPLE, bundle!, `${number}`], { env, stdio: Array(4).fill('pipe') })
    }
    const recordings = readdirSync(folder).map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')))
    const { gaps, lines, reachedLines } = merge(recordings, SAMPLE)[0]!
    return { gaps: gaps.map(({ text }) => text), missedLines: lines - reachedLines }
  })
}

test('a branch is listed until some process has reached it', async () => {
  assert.equal(await coverageWith(0), { gaps: ["return number < 0 ? 'negative' : 'positive'"], missedLines: 1 })
  assert.equal(await coverageWith(0, 1), { gaps: ["'negative' : 'positive'"], missedLines: 1 })
  assert.equal(await coverageWith(0, 1, -1), { gaps: [], missedLines: 0 })
})

test.run()
