import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { GroupReader } from '../../../../src/consensus/execution/group-reader.ts'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { markedName, positionOf, Record } from './record.ts'

const test = suite('the record of a simulation')

const WRITE = Buffer.from('write')

/** Records a write without a session, and returns its marker. */
function call(record: Record, unique: string): Uint8Array {
  const marker = Buffer.from(unique)
  const name = markedName(record.marker(marker), 1)
  record.call({ process: 0, input: { pool: 'a', text: unique }, name, isOnce: false, onlyReads: false, writes: ['a'] })
  return marker
}

/** Executes a group in its own instance, and returns the position of its first command. */
function execute(record: Record, slot: number, commands: readonly Uint8Array[]): string {
  const [group, instance, reader] = [encodeGroup(commands), { epoch: 0, row: 0, slot }, new GroupReader()]
  record.executed(group, instance)
  reader.open(group, 0)
  reader.next()
  return positionOf(instance, reader.commandStart)
}

test('a write whose resend ends before its marker counts as executed', () => {
  const record = new Record()
  execute(record, 1, [WRITE, call(record, 'first')])
  assert.is(record.executedOperations().length, 0)
  record.applied(execute(record, 2, [WRITE]))
  assert.is(record.executedOperations().length, 1)
})

test('such a resend is not attributed to one of two equal writes', () => {
  const record = new Record()
  execute(record, 1, [WRITE, call(record, 'first'), WRITE, call(record, 'second')])
  record.applied(execute(record, 2, [WRITE]))
  assert.is(record.executedOperations().length, 0)
})

test.run()
