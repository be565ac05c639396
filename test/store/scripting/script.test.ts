import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { EVERYTHING, FootprintBuilder, hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { DEFINITIONS_BY_NAME } from '../../../src/store/commands/command-table.ts'
import { Arguments } from '../../../src/store/commands/handler/arguments.ts'
import type { CommandDefinition } from '../../../src/store/commands/handler/definition.ts'
import { readResult, readTransactionResult } from '../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { namespaceOf } from '../../../src/store/encoding/namespaces.ts'
import {
  encodeNamespaces,
  readScript,
  type Script,
  scriptCommand,
  wideScript,
} from '../../../src/store/encoding/script-command.ts'
import { deleteExpiredCommand, setCommand } from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import type { ScriptRunner } from '../../../src/store/scripting/script.ts'
import { Replica } from '../../consensus/execution/support.ts'
import { apply, footprint } from '../../support/machines/apply.ts'
import { throws } from '../../support/throws.ts'
import { text, utf8 } from '../support.ts'

const test = suite('scripts in the key-value store')

/**
 * A fake runner: puts its argument into the keys that its text names, and returns the old value of the first. `!`
 * aborts it, and a key `slow` takes long.
 */
const runner: ScriptRunner = {
  nameOf: (text) => text.slice(0, 20),
  run(script, calls, source) {
    const call = (name: string, ...args: Uint8Array[]) =>
      calls.run(
        DEFINITIONS_BY_NAME.find(utf8(name)) as CommandDefinition,
        new Arguments(name, [utf8(name), ...args]),
        3,
      )
    const names = text(source.text)
    const keys = names.replace('!', '').split(' ').map(utf8)
    const reply = utf8(text(call('get', keys[0] as Uint8Array)).split('\r\n')[1] as string)
    for (const key of keys) call('set', key, script.args[0] as Uint8Array)
    meter.spend(names.includes('slow') ? 6e7 : 1000)
    return { reply, isAborted: names.endsWith('!') }
  },
}

const NONE: Script = { text: utf8(''), keys: [], args: [], database: 0, seed: 7, version: 2, isReadOnly: false }

const script = (names: string, keys: string, value: string) =>
  scriptCommand({ ...NONE, text: utf8(names), keys: keys.split(' ').map(utf8), args: [utf8(value)] })

/** The payload of the outcome `undeclared` for the key `c`. */
const MISSING = encodeNamespaces([namespaceOf(utf8('c'))])
const UNDECLARED = `applied 7${Buffer.from(MISSING).toString('latin1')}`

const store = () => new KeyValueMachine(undefined, runner)
const get = (machine: KeyValueMachine, key: string) => text(readResult(apply(machine, getCommand(key))).value)

test('a script reads and writes the keys that it declares', () => {
  const machine = store()
  assert.equal([...apply(machine, script('a b', 'a b', '1'))], [0])
  assert.equal(text(apply(machine, script('a', 'a b', '2'))), '\0' + '1')
  assert.equal([get(machine, 'a'), get(machine, 'b')], ['2', '1'])
})

test('a script that accesses an undeclared key, or is aborted, changes nothing', () => {
  const machine = store()
  apply(machine, putCommand('a', '0'))
  const before = machine.stateHash()
  assert.equal([...apply(machine, script('a c', 'a', '1'))], [7, ...MISSING])
  assert.equal(text(apply(machine, script('a b!', 'a b', '1'))), '\0' + '0')
  assert.is(machine.stateHash(), before)
  assert.equal(text(apply(machine, wideScript(script('a c', 'a', '1')))), '\0' + '0')
  assert.is(get(machine, 'c'), '1')
})

test('a sequence with such a script changes nothing either, and names it', () => {
  const machine = store()
  const before = machine.stateHash()
  const operations = [putCommand('x', '1'), script('a c', 'a', '1')]
  const { outcome, failedAt } = readTransactionResult(apply(machine, sequenceCommand(operations)))
  assert.equal([outcome, failedAt], [7, 1])
  assert.is(machine.stateHash(), before)
  const { results } = readTransactionResult(apply(machine, sequenceCommand(operations.map(wideScript))))
  assert.is(results.length, 2)
  assert.is(get(machine, 'x') + get(machine, 'c'), '11')
})

test('the rest of its group is refused, at every replica', () => {
  const commands = [putCommand('x', '1'), script('a c', 'a', '1'), incrementCommand('n'), getCommand('n')]
  const [own, other] = [new Replica(store()), new Replica(store(), 1)]
  assert.equal(own.run({ commands }, { commands: [incrementCommand('n')] }), [
    ['applied 0', UNDECLARED, 'refused', 'refused'],
    ['applied 01'],
  ])
  assert.is(other.run({ commands }, { commands: [incrementCommand('n')] }), null)
  assert.is((other.machine as KeyValueMachine).stateHash(), (own.machine as KeyValueMachine).stateHash())
})

test('in a session, too, and again when the group is repeated', () => {
  const [session, other] = [new Replica(store()), new Replica(store(), 1)]
  const group = {
    commands: [putCommand('x', '1'), script('a c', 'a', '1'), incrementCommand('n')],
    options: { session: 's', first: 1, acknowledged: 0 },
  }
  for (const status of ['applied', 'kept']) {
    assert.equal(session.run(group), [[`${status} 0`, UNDECLARED, 'refused']])
    other.run(group)
  }
  assert.is((other.machine as KeyValueMachine).stateHash(), (session.machine as KeyValueMachine).stateHash())
})

test('the scripts of a transaction draw on one allowance', () => {
  const machine = store()
  const before = machine.stateHash()
  const of = (count: number) => Array.from({ length: count }, () => script('a slow', 'a slow', '1'))
  const exceeded = (count: number) => {
    const [command, result] = [sequenceCommand(of(count)), new ResultBuffer()]
    result.begin()
    result.allowance = { ...NO_LIMITS, work: 25e7 }
    machine.apply(command, 0, command.length, result)
    return result.excess?.resource
  }
  assert.is(exceeded(5), 'work')
  assert.is(machine.stateHash(), before)
  assert.is(exceeded(4), undefined)
})

test('a script interferes on its keys: all of them count as written', () => {
  const keys = new FootprintBuilder()
  footprint(store(), script('a', 'a b', '1'), keys)
  assert.is(keys.writes, 2)
  const words = keys.take()
  hashKey(utf8('a'))
  assert.equal([...words.subarray(0, 3)], [2, hashed.lo, hashed.hi])
  footprint(store(), wideScript(script('a', 'a b', '1')), keys)
  assert.is(keys.take()[0], EVERYTHING)
  // Without a written key it would run at one replica only.
  footprint(store(), scriptCommand(NONE), keys)
  assert.is(keys.take()[0], 1)
})

test('its keys that are overdue expire before it', () => {
  const machine = store()
  const put = setCommand('b', '1', { ttl: { atMs: 2000 } })
  machine.stamp(put, 0, put.length, () => 1000)
  apply(machine, put)
  const command = script('a b', 'a b', '1')
  assert.equal(machine.expiries.before(command, 0, command.length, 3000), [deleteExpiredCommand('b', 2000)])
  assert.equal(machine.expiries.before(command, 0, command.length, 1500), [])
})

test('a malformed script is refused, and changes nothing if a faulty replica proposed it', () => {
  const whole = script('a b', 'a b', '1')
  for (let length = 4; length < whole.length; length++) {
    // Without its argument it is a script, too.
    if (length === whole.length - 5) continue
    const part = whole.slice(0, length)
    assert.is(readScript(part, 4, length), null)
    throws(() => footprint(store(), part), /invalid key-value command|too large/)
    assert.equal([...apply(store(), part)], [5])
  }
  assert.equal([...apply(new KeyValueMachine(), whole)], [5], 'a store without scripts')
})

test.run()
