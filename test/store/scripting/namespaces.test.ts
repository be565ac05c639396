import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { batchText } from '../../../src/consensus/trace/batch-text.ts'
import {
  type Footprint,
  FootprintBuilder,
  isSameHash,
  KEYLESS,
  withoutRepeatedReads,
} from '../../../src/core/engine/footprint.ts'
import { RedisScripts } from '../../../src/server/redis/script-runner.ts'
import { ResultOutcome } from '../../../src/store/encoding/command-results.ts'
import { getCommand, putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { storedKey } from '../../../src/store/encoding/databases.ts'
import { namespaceOf } from '../../../src/store/encoding/namespaces.ts'
import { MAX_NAMESPACES, missingScope, withScope } from '../../../src/store/encoding/script-command.ts'
import { deleteExpiredCommand } from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { interferes } from '../../../src/testing/check/commands.ts'
import { apply, footprint } from '../../support/machines/apply.ts'
import { checkedKeyValueStore } from '../../support/machines/checked-machine.ts'
import { script } from '../../verify/simulator/workloads/scripts.ts'
import { utf8 } from '../support.ts'

const test = suite('namespaces')

const SET_EACH = "for _, key in ipairs(ARGV) do redis.call('set', key, 1) end"
const DELETE_ALL = "redis.call('del', unpack(ARGV))"

const of = (key: string, database = 0) => namespaceOf(storedKey(database, utf8(key)))
const store = () => checkedKeyValueStore(new RedisScripts())

function footprintOf(command: Uint8Array): Footprint {
  const keys = new FootprintBuilder()
  footprint(new KeyValueMachine(), command, keys)
  return keys.take()
}

test('a namespace is the hash tag, or the database and the bytes before the first colon, or the database', () => {
  const namespaces = [
    [of('a:1'), of('a:2:3'), of('a:'), of('a:{}')],
    [of('a'), of('b')],
    [of(':a')],
    [of('ab:1')],
    [of('a:1', 1), of('a:2', 1)],
    [of('a', 1), of('b', 1)],
    [of('a', 2)],
    [of('{a}:1'), of('b:{a}'), of('{a}', 1)],
  ]
  for (const [i, [first]] of namespaces.entries()) {
    for (const [j, others] of namespaces.entries()) {
      for (const other of others) assert.is(isSameHash(first ?? null, other), i === j, `${i} and ${j}`)
    }
  }
})

test('a script interferes with every kind of command in its namespaces, and with no other', () => {
  const writer = footprintOf(withScope(script('', [], []), [of('a:'), of('{t}'), of('plain')]))
  const commandsOn = (key: string) => [
    getCommand(key),
    putCommand(key, ''),
    deleteExpiredCommand(key, 1),
    dataCommand('llen', [key]),
    dataCommand('lpush', [key], ['x']),
    sequenceCommand([getCommand('b:1')], [{ key, absent: true }]),
    script('', [key], []),
  ]
  const expected = { 'a:1': true, 'x{t}': true, other: true, 'b:1': false, 'a:{u}': false }
  for (const [key, isNeighbour] of Object.entries(expected)) {
    for (const command of commandsOn(key)) assert.is(interferes(writer, footprintOf(command)), isNeighbour, key)
  }
  assert.not(interferes(writer, footprintOf(putCommand('locks/a', ''))), 'locks are out of reach')
  assert.not(interferes(footprintOf(putCommand('a:1', '')), footprintOf(putCommand('a:2', ''))))
  assert.not(interferes(footprintOf(putCommand('a:1', '')), footprintOf(putCommand('a:', ''))))
})

test('a script is rolled back until it writes the namespace of each undeclared key', () => {
  const machine = store()
  let command = script(SET_EACH, ['a:1'], ['a:1', 'a:2', 'b:1', 'a:3', '{t}1'])
  for (const key of ['a:2', 'b:1', '{t}1']) {
    const result = apply(machine, command)
    assert.equal([result[0], missingScope(result)], [ResultOutcome.undeclared, [of(key)]])
    assert.equal(missingScope(apply(machine, sequenceCommand([putCommand('x', ''), command])), true), [of(key)])
    assert.equal([...apply(machine, getCommand('a:1'))], [ResultOutcome.absent])
    command = withScope(command, missingScope(result))
  }
  assert.is(apply(machine, command)[0], ResultOutcome.done)
})

test('a command on all keys, or in too many namespaces, needs everything', () => {
  const keys = Array.from({ length: MAX_NAMESPACES + 1 }, (_, i) => `${i}:`)
  assert.is(missingScope(apply(store(), script("redis.call('dbsize')", [], []))), 'everything')
  assert.is(missingScope(apply(store(), script(DELETE_ALL, [], keys))), 'everything')
  assert.is(missingScope(apply(store(), script(DELETE_ALL, [], keys.slice(1)))).length, MAX_NAMESPACES)
})

test('a declared hash tag does not cover the key with the same name, which is in another namespace', () => {
  assert.equal(missingScope(apply(store(), script(SET_EACH, ['{a}1'], ['a']))), [of('a')])
})

test('each group reads its namespaces itself, and a batch keeps one copy', () => {
  const keys = new FootprintBuilder()
  for (let i = 0; i < 20; i++) {
    prepareGroup(encodeGroup([putCommand(`a:${i}`, ''), putCommand(`a:x${i}`, '')]), new KeyValueMachine(), keys)
  }
  prepareGroup(encodeGroup([getCommand('a:y')]), new KeyValueMachine(), keys)
  const whole = keys.take()
  assert.is(whole.length, 1 + 2 * (40 + 20 + 2))
  const expected = [...whole.subarray(0, 1 + 2 * 41), ...whole.subarray(-4, -2)]
  for (let again = 0; again < 2; again++) assert.equal([...withoutRepeatedReads(whole)], expected)
})

test('the text of a batch shows no namespace as a key', () => {
  const group = encodeGroup([putCommand('a:1', ''), withScope(script('', ['b:1'], []), [of('b:'), of('c:')])])
  assert.equal(batchText(new KeyValueMachine(), group).keys, ['a:1', 'b:1', '(undeclared keys)'])
  const ofConnection = encodeGroup([withScope(script('', ['b:1'], []), [{ lo: 7, hi: KEYLESS }])])
  assert.equal(batchText(new KeyValueMachine(), ofConnection).keys, ['b:1'])
})

test.run()
