import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { OLDEST_MEMBER_FORMAT } from '../../../src/core/protocol/cluster-version.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { NEXT_FORMAT } from './next.ts'
import { ObservedStore, OWN_PARTS } from './observed-store.ts'

const test = suite('the commands of later formats')

// An existing command stands in for one of the next format, so that a release without a new command is tested too.
Object.assign(DEFINITIONS.find(({ name }) => name === 'delex') as object, { since: NEXT_FORMAT })

for (const { name, since } of DEFINITIONS.filter(({ since }) => since > OLDEST_MEMBER_FORMAT)) {
  test(`below format ${since}, ${name} is treated like an unknown command, under every allowance`, () => {
    const run = (word: string) =>
      new ObservedStore(OWN_PARTS, { format: since - 1, machine: 0 }).run(dataCommand(word, ['key']))
    assert.equal(run(name), run('?'.repeat(name.length)))
  })
}

test.run()
