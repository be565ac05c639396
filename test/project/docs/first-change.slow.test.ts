import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import * as assert from 'uvu/assert'
import { FORMAT_VERSION, RELEASES } from '../../../src/core/protocol/cluster-version.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'
import { inCopy } from '../../support/patches.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { blocksOf } from './page.ts'

const test = suite('the first change of CONTRIBUTING.md')
const withGit = requiring(test, 'git')

const PAGE = new URL('../../../CONTRIBUTING.md', import.meta.url)

/** What the page calls `N`: the format of the next release, whether or not an earlier change has introduced it. */
const FORMAT = Math.max(...Object.keys(RELEASES).map(Number)) + 1

const RAISE_FORMAT = {
  file: 'core/protocol/cluster-version.ts',
  from: `FORMAT_VERSION = ${FORMAT_VERSION}\n`,
  to: `FORMAT_VERSION = ${FORMAT}\n`,
}

withGit('it applies in the format of the next release, and its test passes', () => {
  const [diff] = blocksOf(readFileSync(PAGE, 'utf8')).filter(({ language }) => language === 'diff')
  assert.ok(diff !== undefined)
  inCopy([RAISE_FORMAT], (cwd) => {
    // A reader who follows the page has already made the change.
    if (!DEFINITIONS.some(({ name }) => name === 'prepend')) {
      const input = diff.text.replace('since: N,', `since: ${FORMAT},`)
      const applied = spawnSync('git', ['apply', '-'], { cwd, input, encoding: 'utf8' })
      assert.is(applied.status, 0, applied.stderr)
    }
    const file = 'test/store/commands/command-table.test.ts'
    const run = spawnSync(process.execPath, [...process.execArgv, file], { cwd, encoding: 'utf8' })
    assert.is(run.status, 0, run.stdout + run.stderr)
  })
})

test.run()
