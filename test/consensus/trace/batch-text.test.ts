import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { batchText } from '../../../src/consensus/trace/batch-text.ts'
import { keyText } from '../../../src/consensus/trace/key-text.ts'
import { getCommand, putCommand, transactionCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'

const test = suite('the text of a batch')

function text(...groups: Uint8Array[][]) {
  return batchText(new KeyValueMachine(), Buffer.concat(groups.map((commands) => encodeGroup(commands))))
}

test('it counts the commands of all groups, and names the first keys once', () => {
  const groups = [
    [putCommand('a', '1'), getCommand('a')],
    [putCommand('b', '1')],
    ['c', 'd'].map((key) => getCommand(key)),
  ]
  assert.equal(text(...groups), { commands: 5, keys: ['a', 'b', 'c'] })
})

test('the keys of a transaction are among them', () => {
  const swap = transactionCommand({ if: [{ key: 'x', present: true }], then: [{ put: 'y', value: '1' }] })
  assert.equal(text([swap]), { commands: 1, keys: ['x', 'y'] })
})

test('a malformed batch has no text, and does no harm', () => {
  assert.equal(batchText(new KeyValueMachine(), new Uint8Array(99).fill(7)), { commands: 0, keys: [] })
})

test('a key is one short line, whatever its bytes are', () => {
  const bytes = (key: string) => new TextEncoder().encode(key)
  assert.is(keyText(bytes('users/7/name of it')), 'users/7/name of it')
  assert.is(keyText(bytes('a\n\u202eb\u0000')), 'a%0A%E2%80%AEb%00')
  assert.is(keyText(Uint8Array.of(0xff, 0x6b, 0x01)), '%FFk%01')
  assert.is(keyText(bytes('🙂'.repeat(24))), '🙂'.repeat(24))
  assert.is(keyText(bytes(`a${'🙂'.repeat(99)}`)), `a${'🙂'.repeat(22)}…`)
  assert.is(keyText(new Uint8Array(99)), `${'%00'.repeat(7)}…`)
})

test.run()
