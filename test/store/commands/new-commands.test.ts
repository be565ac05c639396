import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { OLDEST_MEMBER_FORMAT } from '../../../src/core/protocol/cluster-version.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'

const test = suite('the commands that an upgrade introduces')

const NAMES = DEFINITIONS.filter(({ since, flags }) => since > OLDEST_MEMBER_FORMAT && !flags.includes('internal')).map(
  ({ name }) => name,
)

const patternOf = (name: string) => `(^  |')${name.replace('|', "[ ',]+")}[ ':]`

/** The files that cannot derive a command from the command table. */
const FILES = ['test/server/redis/compatibility/random-commands.ts', 'test/system/upgrade/features.ts']

for (const file of FILES) {
  test(`${file} has each of them`, () => {
    const text = readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8')
    const missing = NAMES.filter((name) => !new RegExp(patternOf(name), 'm').test(text))
    assert.is(missing.length, 0, `${file} lacks ${missing.join(', ')}: see "A first change" in CONTRIBUTING.md`)
  })
}

test.run()
