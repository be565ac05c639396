import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createJournal, openJournal } from '../../../src/consensus/storage/directory.ts'
import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { volume } from '../../support/volumes.ts'
import { testValue, withDirectory } from './processes.ts'

const test = suite('journals of processes that were killed')

/**
 * Opens the journal and checks that every value is the one that a child appends under its number; returns the last
 * number.
 */
async function verified(directory: string): Promise<number> {
  const journal = await openJournal(directory)
  let next: number | null = null
  for (const { number, value } of journal.scan(1)) {
    assert.is(number, next ?? number, 'no gaps')
    assert.ok(Buffer.compare(value, testValue(number)) === 0, `value ${number}`)
    next = number + 1
  }
  const { last } = journal
  assert.is(next ?? 1, last + 1)
  await journal.close()
  return last
}

for (const kind of JOURNAL_KINDS) {
  test(`after kill -9, in the middle of appending and trimming, all that was durable is there: ${kind}`, () =>
    withDirectory(async (directory, start) => {
      await createJournal(directory, kind)
      let durable = 0
      for (const lines of [1, 40, 200]) {
        const child = start(['append', directory])
        await child.printed(lines)
        await child.kill()
        const said = Number(child.lines.at(-1))
        assert.ok(said > durable, 'numbers go on')
        durable = await verified(directory)
        assert.ok(durable >= said, `${said} was durable, ${durable} is there`)
      }
      volume('values appended before kill -9', durable)
    }))
}

test.run()
