import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readSurvivor } from '../../../../src/consensus/node/checkpoints/survivor.ts'
import { JOURNAL_KINDS } from '../../../../src/consensus/storage/journal.ts'
import { readResult } from '../../../../src/store/encoding/command-results.ts'
import { getCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { apply } from '../../../support/machines/apply.ts'
import { fill, openMember } from '../on-disk.ts'

const test = suite('the state of a survivor')

for (const kind of JOURNAL_KINDS) {
  test(`has the last acknowledged write, even if a checkpoint started with it: ${kind}`, async () => {
    const path = await mkdtemp(join(tmpdir(), 'epaxos-survivor-'))
    try {
      const { member, close } = await openMember(path, kind)
      let last = 0
      while (member.metrics.checkpoints === 0) {
        await fill(member, ++last, 1)
        await new Promise((resolve) => setTimeout(resolve, 40))
      }
      await close()
      const machine = new KeyValueMachine()
      const { mayBeLost } = await readSurvivor(path, machine, new Date().toISOString())
      const value = Buffer.from(readResult(apply(machine, getCommand(`key ${last % 40}`))).value).toString()
      assert.equal(mayBeLost, { committed: [], undecided: [], skipped: [] })
      assert.ok(
        value.startsWith(`value ${last} `),
        `value ${last} was acknowledged; the survivor has '${value.slice(0, 10)}'`,
      )
    } finally {
      await rm(path, { recursive: true })
    }
  })
}

test('has the writes that a single replica acknowledged right before it was killed', async () => {
  const path = await mkdtemp(join(tmpdir(), 'epaxos-survivor-'))
  try {
    const { member, close } = await openMember(join(path, 'data'), 'file')
    await fill(member, 1, 1)
    // The disk as of now: the commit itself is not written yet.
    await cp(join(path, 'data'), join(path, 'killed'), {
      recursive: true,
      filter: (file) => !/lock|unfinished/.test(file),
    })
    await close()
    const machine = new KeyValueMachine()
    const { mayBeLost } = await readSurvivor(join(path, 'killed'), machine, new Date().toISOString())
    assert.match(Buffer.from(readResult(apply(machine, getCommand('key 1'))).value).toString(), /^value 1 /)
    assert.equal(mayBeLost, { committed: [], undecided: [], skipped: [] })
  } finally {
    await rm(path, { recursive: true })
  }
})

test.run()
