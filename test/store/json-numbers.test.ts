import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { FORMAT_VERSION } from '../../src/core/protocol/cluster-version.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { readResult } from '../../src/store/encoding/command-results.ts'
import { getCommand, putCommand } from '../../src/store/encoding/commands.ts'
import { jsonCall } from '../../src/store/json/call.ts'
import { throws } from '../support/throws.ts'
import { text } from './support.ts'

const test = suite('JSON calls on numbers that a double cannot hold')

const ID = '1234567890123456789'
const ORDER = `{"id":${ID},"paid":false}`

type Fields = Record<string, unknown>

/** A store with `stored` in the key `a`, and a command whose function returns the new values of `a` and `b`. */
function storeOf(stored: string, change: (a: Fields) => unknown[], format = FORMAT_VERSION) {
  const run = ([a]: Fields[]) => ({ values: change(a as Fields) })
  const read = { keys: () => ['a'], read: ([a]: Fields[]) => a }
  const machine = new KeyValueStore({ commands: { change: { keys: () => ['a', 'b'], run }, read } })
  machine.versioning.useVersion({ format, machine: 0 })
  const apply = (command: Uint8Array) => {
    const result = new ResultBuffer()
    result.begin()
    machine.apply(command, 0, command.length, result)
    return result.copy()
  }
  apply(putCommand('a', stored))
  const call = (name: string) => {
    const { command, parse } = jsonCall(name, [])
    return parse(apply(command))
  }
  const values = () => ['a', 'b'].map((key) => text(readResult(apply(getCommand(key))).value))
  return { call: () => call('change'), read: () => call('read'), values }
}

function valuesAfter(...args: Parameters<typeof storeOf>): string[] {
  const { call, values } = storeOf(...args)
  call()
  return values()
}

function assertRefused(stored: string, change: (a: Fields) => unknown[]): void {
  const { call, values } = storeOf(stored, change)
  throws(call, ['wrong_type', /would be rounded to .* as a string in the key "a"/], stored.slice(0, 60))
  assert.ok(values().join() === `${stored},`, 'nothing has changed')
}

const pay = (order: Fields) => [{ ...order, paid: true }, 1]

test('a call that would round a number fails, and changes no key', () => {
  const long = `1.${'0'.repeat(1_000_000)}1`
  const numbers = [ID, `-${ID}`, '9007199254740993', `${2n ** 60n}`, `${ID}.0`, '1.234567890123456789E18', long]
  for (const number of [...numbers, '1234567890.123456789012', '1e-999', '1.2345678e-320', '1'.repeat(30)]) {
    assertRefused(`{"id":${number}}`, pay)
    assertRefused(`{ "note": "\\\\", "quote": "\\"", "ids": [1, { "id": ${number} }] }`, pay)
  }
})

test('so does one that computes with the number, or only returns it', () => {
  assertRefused(ORDER, (order) => [undefined, order])
  assertRefused(ORDER, (order) => [order, (order.id as number) % 100])
  assertRefused(ORDER, (order) => [order, order.id === Number(ID) + 1])
  assertRefused(ID, (id) => [id, undefined])
  throws(storeOf(ORDER, pay).read, ['wrong_type', /would be rounded/])
  assert.equal(storeOf('{"third":0.3333333333333333}', pay).read(), { third: 1 / 3 })
})

test('a number may change its notation, and digits in a string are no number', () => {
  const same = ['9007199254740992', '1000000000000000000000', '1.50000000000000000000', '-0.0', '1E-100', '0e-999']
  // C and PHP can print a double with 17 digits, and Python prints the shortest form.
  const doubles = ['0.10000000000000001', '1.0000000000000001e-05', '0.30000000000000004', '5e-324']
  for (const json of [...same, ...doubles, `"${ID}"`, `["\\"${ID}",1234567890123456800]`]) {
    const expected = JSON.stringify({ id: JSON.parse(json), paid: true })
    assert.equal(valuesAfter(`{ "id": ${json} }`, pay), [expected, '1'])
  }
})

test('format 16 rounds, as its release does', () => {
  assert.equal(valuesAfter(ORDER, pay, 16), ['{"id":1234567890123456800,"paid":true}', '1'])
})

test.run()
