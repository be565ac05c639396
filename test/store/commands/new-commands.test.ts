import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { OLDEST_MEMBER_FORMAT } from '../../../src/core/protocol/cluster-version.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'

const test = suite('the commands that an upgrade introduces')

const NAMES = DEFINITIONS.filter(({ since, flags }) => since > OLDEST_MEMBER_FORMAT && !flags.includes('internal')).map(
  ({ name }) => name,
)

const inPage = (name: string) => `\`${name.replace('|', ' ').toUpperCase()}\\b`
const inTest = (name: string) => `(^  |')${name.replace('|', "[ ',]+")}[ ':]`

/** The files that cannot derive a command from the command table, and the pattern of its name in each. */
const FILES = {
  'docs/changes.md': inPage,
  'docs/redis.md': inPage,
  'test/server/redis/compatibility/random-commands.ts': inTest,
  'test/system/upgrade/features.ts': inTest,
}

for (const [file, patternOf] of Object.entries(FILES)) {
  test(`${file} has each of them`, () => {
    const text = readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8')
    const missing = NAMES.filter((name) => !new RegExp(patternOf(name), 'm').test(text))
    assert.is(missing.length, 0, `${file} lacks ${missing.join(', ')}: see "A first change" in docs/architecture.md`)
  })
}

test.run()
