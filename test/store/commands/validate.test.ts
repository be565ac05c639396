// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ErrorCode } from '../../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { ResultOutcome, readResult } from '../../../src/store/encoding/command-results.ts'
import {
  compareAndSetCommand,
  deleteCommand,
  getCommand,
  incrementCommand,
  MAX_KEY_BYTES,
  MAX_VALUE_BYTES,
  putCommand,
  transactionCommand,
} from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { apply, footprint } from '../../support/machines/apply.ts'
import { throws } from '../../support/throws.ts'

const test = suite('which commands are valid, and what they touch')

test('reads are named as read, everything that may change a key as written, both branches of a transaction', () => {
  const machine = new KeyValueMachine()
  const count = (command: Uint8Array) => {
    const keys = new FootprintBuilder()
    footprint(machine, command, keys)
    // All these keys share one namespace, which is read once.
    return [keys.writes, keys.keys - keys.writes - 1]
  }
  assert.equal(count(getCommand('k')), [0, 1])
  for (const command of [
    putCommand('k', ''),
    deleteCommand('k'),
    incrementCommand('k'),
    compareAndSetCommand('k', null, ''),
  ]) {
    assert.equal(count(command), [1, 0])
  }
  const transaction = {
    if: [{ key: 'a', present: true } as const],
    then: [{ put: 'b', value: '' }],
    else: [{ get: 'c' }, { increment: 'd' }],
  }
  assert.equal(count(transactionCommand(transaction)), [2, 2])
  assert.equal(count(transactionCommand({ if: [{ key: 'a', equals: 'x' }], else: [{ get: 'c' }] })), [0, 2])
})

test('limits: a key has 1 to 8192 bytes, a value up to 1 MiB, a transaction up to 1024 items', () => {
  const machine = new KeyValueMachine()
  const keys = new FootprintBuilder()
  const longest = new Uint8Array(MAX_KEY_BYTES).fill(107)
  footprint(machine, putCommand(longest, new Uint8Array(MAX_VALUE_BYTES)), keys)
  assert.is(
    readResult(apply(machine, putCommand(longest, new Uint8Array(MAX_VALUE_BYTES)))).outcome,
    ResultOutcome.done,
  )
  assert.is(readResult(apply(machine, getCommand(longest))).value.length, MAX_VALUE_BYTES)

  throws(() => getCommand(''), ErrorCode.badCommand)
  throws(() => getCommand('k'.repeat(8193)), ErrorCode.tooLarge)
  throws(() => putCommand('k', new Uint8Array(MAX_VALUE_BYTES + 1)), ErrorCode.tooLarge)
  throws(() => incrementCommand('k', 2 ** 53), ErrorCode.badCommand)
  const gets = Array.from({ length: 1025 }, () => ({ get: 'k' }))
  throws(() => transactionCommand({ then: gets }), ErrorCode.tooLarge)

  const emptyKey = Uint8Array.of(2, 0, 0, 0)
  const longKey = Uint8Array.of(2, 0, 1, 32, ...new Uint8Array(8193))
  const longValue = new Uint8Array(MAX_VALUE_BYTES + 6)
  longValue.set([1, 0, 1, 0, 107])
  throws(() => footprint(machine, emptyKey, keys), ErrorCode.badCommand)
  throws(() => footprint(machine, longKey, keys), ErrorCode.tooLarge)
  throws(() => footprint(machine, longValue, keys), ErrorCode.tooLarge)
})

test('a transaction has conditions first, then operations without compare-and-set', () => {
  const machine = new KeyValueMachine()
  const transaction = (conditions: number, operations: number, ...items: Uint8Array[]) => {
    const parts = items.flatMap((item) => [Uint8Array.of(item.length, 0, 0, 0), item])
    return Buffer.concat([Uint8Array.of(6, 0, conditions, 0, operations, 0, 0, 0), ...parts])
  }
  const present = Uint8Array.of(9, 0, 1, 0, 107)
  const check = (command: Uint8Array) => footprint(machine, command, new FootprintBuilder())
  check(transaction(1, 1, present, getCommand('k')))
  const wrong = [
    transaction(1, 1, getCommand('k'), getCommand('k')),
    transaction(1, 1, present, present),
    transaction(0, 1, compareAndSetCommand('k', null, 'v')),
    transaction(0, 1, transaction(0, 0)),
    transaction(0, 1),
    transaction(0, 0, present),
  ]
  for (const command of wrong) {
    throws(() => check(command), ErrorCode.badCommand)
    assert.equal(apply(machine, command), Uint8Array.of(ResultOutcome.invalid))
  }
})

test.run()
