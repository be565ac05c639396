import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { getCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { apply, footprint } from '../../support/machines/apply.ts'
import { checkedKeyValueStore, checkedMachine, WatchedKeyspace } from '../../support/machines/checked-machine.ts'
import { throws } from '../../support/throws.ts'
import { utf8 } from '../support.ts'

const test = suite('checked machine')

/** A key-value store whose footprint names the keys of another command. */
function lying(command: Uint8Array): StateMachine {
  return checkedMachine((access) => {
    const machine = new KeyValueMachine(() => new WatchedKeyspace(access))
    return {
      footprint: (_bytes, _start, _end, keys) => footprint(machine, command, keys),
      apply: (bytes, start, end, result) => machine.apply(bytes, start, end, result),
      snapshot: () => machine.snapshot(),
      restore: (chunks) => machine.restore(chunks),
    }
  })
}

test('a machine that touches what its footprint names passes', () => {
  const machine = checkedKeyValueStore()
  apply(machine, putCommand('k', 'v'))
  apply(machine, getCommand('k'))
  const copy = checkedKeyValueStore()
  copy.restore(machine.snapshot())
  assert.is(copy.checksums?.stateHash(), machine.checksums?.stateHash())
})

test('a machine that writes or reads another key than it names is caught', () => {
  throws(() => apply(lying(putCommand('other', 'v')), putCommand('k', 'v')), /would write the key "k"/)
  throws(() => apply(lying(getCommand('other')), getCommand('k')), /would read the key "k"/)
})

test('a machine that writes what it names as read is caught, one that reads what it names as written is not', () => {
  throws(() => apply(lying(getCommand('k')), putCommand('k', 'v')), /would write the key "k"/)
  apply(lying(putCommand('k', 'v')), getCommand('k'))
})

test('a machine that names everything may touch everything', () => {
  const machine = checkedMachine((access) => ({
    footprint: (_bytes, _start, _end, keys) => keys.everything(),
    apply(bytes, start, end, result) {
      access.write(bytes, start, end)
      result.bytes(bytes, start, end)
    },
    snapshot: () => [],
    restore: () => {},
  }))
  assert.is(apply(machine, utf8('k')).length, 1)
})

test.run()
