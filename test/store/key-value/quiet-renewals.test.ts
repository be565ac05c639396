import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { expireCommand } from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { apply } from '../../support/machines/apply.ts'

const test = suite('the renewal of an ephemeral key')

/** The number of changes that watches get for one operation on a key with a TTL. */
function changesOf(format: number, operation: Uint8Array): number {
  const store = new KeyValueMachine()
  store.versioning.useVersion({ format, machine: 0 })
  let changes = 0
  for (const command of [putCommand('k', 'v', 500), sequenceCommand([operation])]) {
    store.stamp(command, 0, command.length, () => 1000)
    apply(store, command)
    store.watches.changed = () => void changes++
  }
  assert.is(store.expiries.nextMs, 1800)
  return changes
}

test('is the only change of a TTL that wakes no watch, from format 18', () => {
  const operations = [
    expireCommand('k', { inMs: 800 }, 'some'),
    expireCommand('k', { inMs: 800 }),
    dataCommand('pexpire', ['k'], ['800', 'XX']),
  ]
  const changes = [17, 18].map((format) => operations.map((operation) => changesOf(format, operation)).join())
  assert.equal(changes, ['1,1,1', '0,1,1'])
})

test.run()
