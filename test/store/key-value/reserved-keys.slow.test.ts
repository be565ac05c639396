// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { fromLatin1, latin1 } from '../../../src/core/base/bytes.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import {
  getCommand,
  incrementCommand,
  MAX_VALUE_BYTES,
  putCommand,
  sequenceCommand,
  transactionCommand,
} from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { storedKey } from '../../../src/store/encoding/databases.ts'
import { parseGrant, Role, Roles } from '../../../src/store/encoding/roles.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { apply, footprint } from '../../support/machines/apply.ts'
import { checkedKeyValueStore } from '../../support/machines/checked-machine.ts'
import { applyMetered } from '../../support/machines/metered.ts'
import { copyCommand, flushAllCommand, renameCommand } from '../../support/store/data-commands.ts'
import { throws } from '../../support/throws.ts'

const test = suite('reserved keys')

const TOKEN = 'locks/job/token'

const run = (store: StateMachine, command: Uint8Array) => latin1(readResult(apply(store, command)).value)

test('Redis commands neither see nor change a reserved key, and have an ordinary key of the same name', () => {
  const redis = new LocalClient()
  const ask = (line: string) =>
    String(redis.ask(line.split(' ')))
      .replaceAll('\r\n', ' ')
      .trim()
  apply(redis.store, putCommand(TOKEN, '7'))
  const reads = ['dbsize', 'keys *', 'scan 0', 'randomkey', `get ${TOKEN}`, `del ${TOKEN}`]
  assert.equal(reads.map(ask), [':0', '*0', '*2 $1 0 *0', '$-1', '$-1', ':0'])
  ask('rpush names job')
  assert.is(ask('sort names by nosort get locks/*/token'), '*1 $-1')
  assert.equal([`rename names ${TOKEN}`, 'keys *', 'dbsize'].map(ask), ['+OK', `*1 $15 ${TOKEN}`, ':1'])
  assert.equal(['flushdb', 'dbsize'].map(ask), ['+OK', ':0'])
  assert.is(run(redis.store, getCommand(TOKEN)), '7')
})

test('a Redis key with a reserved name does not keep FLUSHDB of many keys from being atomic', () => {
  const redis = new LocalClient()
  for (let i = 0; i < 21_000; i++) apply(redis.store, putCommand(`key${i}`, ''))
  assert.is(redis.say('set leaders/board 1; multi; flushdb; exec'), '*1 +OK')
  assert.is(redis.say('dbsize'), ':0')
  redis.say('set leaders/board 1; set a 1; select 1; set leaders/board 1; select 0; flushdb')
  assert.equal([redis.say('dbsize'), redis.say('select 1; dbsize')], [':0', ':1'])
})

test('a role for a reserved prefix also covers the Redis keys of that name, in database 0 only', () => {
  const roles = new Roles([parseGrant('write:leaders/a')])
  const may = (database: number, key: string) => roles.has(Role.write, storedKey(database, fromLatin1(key)))
  assert.equal([may(0, 'leaders/ab'), may(0, 'leaders/b'), may(1, 'leaders/ab')], [true, false, false])
})

test('a failed transaction rolls back reserved and ordinary keys together', () => {
  const store = new KeyValueMachine()
  apply(store, putCommand('text', 'x'))
  const before = store.stateHash()
  apply(store, transactionCommand({ then: [{ increment: TOKEN }, { put: 'a', value: '1' }, { increment: 'text' }] }))
  assert.equal([store.stateHash(), store.size], [before, 1])
})

test('writes to reserved keys count toward the limit of a transaction', () => {
  const store = new KeyValueMachine()
  const puts = sequenceCommand(new Array(3).fill(putCommand(TOKEN, 'x'.repeat(MAX_VALUE_BYTES))))
  assert.is(applyMetered(store, puts, { memory: 2 * MAX_VALUE_BYTES }).excess?.resource, 'memory')
  assert.is(store.size, 0)
})

test('reserved keys are in the state hash and in snapshots, and a restore replaces them', () => {
  const store = new KeyValueMachine()
  apply(store, dataCommand('rpush', ['list'], new Array(100).fill('x'.repeat(100))))
  const withoutToken = store.stateHash()
  const older = [...store.snapshot()]
  apply(store, putCommand(TOKEN, '7'))
  const hash = store.stateHash()
  assert.is.not(hash, withoutToken)
  const snapshots = [[...store.snapshot()], store.capture().chunks]
  apply(store, incrementCommand(TOKEN))
  for (const chunks of snapshots) {
    const restored = new KeyValueMachine()
    restored.restore(chunks)
    assert.is(restored.stateHash(), hash)
    apply(restored, flushAllCommand())
    assert.is(run(restored, getCommand(TOKEN)), '7')
  }
  store.restore(older)
  assert.is(store.stateHash(), withoutToken)
})

test('reserved keys expire, also after a clear', () => {
  const store = new KeyValueMachine()
  const put = putCommand('locks/job/holder', 'me', 500)
  store.stamp(put, 0, put.length, () => 1000)
  apply(store, put)
  apply(store, flushAllCommand())
  assert.is(store.expiries.nextMs, 1500)
  const due = [...store.expiries.due(1500, () => true)] as Uint8Array[]
  assert.equal(store.expiries.before(put, 0, put.length, 1500), due)
  apply(store, due[0] as Uint8Array)
  assert.is(store.size, 0)
})

test('collections, renames and copies are refused for reserved keys', () => {
  const commands = [
    dataCommand('rpush', [TOKEN], ['x']),
    dataCommand('sunionstore', ['a', TOKEN], []),
    renameCommand(TOKEN, 'a'),
    renameCommand('a', TOKEN),
    copyCommand('a', 'leaders/a'),
  ]
  for (const command of commands) throws(() => footprint(new KeyValueMachine(), command), ['bad_command', /reserved/])
})

test('an increment of a reserved key starts from the floor of its prefix, which is in its footprint', () => {
  const store = checkedKeyValueStore()
  const next = (key: string) => run(store, incrementCommand(key))
  apply(store, putCommand('locks/high/token', '500'))
  apply(store, putCommand('locks/', '100'))
  apply(store, putCommand('leaders/', 'no number'))
  const keys = [TOKEN, TOKEN, 'locks/high/token', 'leaders/job/token', 'locksmith']
  assert.equal(keys.map(next), ['101', '102', '501', '1', '1'])
})

test.run()
