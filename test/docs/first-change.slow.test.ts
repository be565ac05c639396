import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import * as assert from 'uvu/assert'
import { RELEASES } from '../../src/core/protocol/cluster-version.ts'
import { inCopy } from '../support/patches.ts'
import { requiring } from '../support/requirements.ts'
import { suite } from '../support/suite.ts'
import { blocksOf } from './page.ts'

const test = suite('the first change of docs/architecture.md')
const withGit = requiring(test, 'git')

const PAGE = new URL('../../docs/architecture.md', import.meta.url)

withGit('it needs a format that is not frozen, and its test passes', () => {
  const [diff] = blocksOf(readFileSync(PAGE, 'utf8')).filter(({ language }) => language === 'diff')
  assert.ok(diff !== undefined)
  assert.is(Number(diff.text.match(/since: (\d+)/)?.[1]), Math.max(...Object.keys(RELEASES).map(Number)) + 1)
  inCopy([], (cwd) => {
    const applied = spawnSync('git', ['apply', '-'], { cwd, input: diff.text, encoding: 'utf8' })
    assert.is(applied.status, 0, applied.stderr)
    const file = 'test/store/commands/command-table.test.ts'
    const run = spawnSync(process.execPath, [...process.execArgv, file], { cwd, encoding: 'utf8' })
    assert.is(run.status, 0, run.stdout + run.stderr)
  })
})

test.run()
