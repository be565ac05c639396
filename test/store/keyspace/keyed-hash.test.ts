import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UNLIMITED } from '../../../src/consensus/execution/batch-execution.ts'
import { LearnerExecutor } from '../../../src/consensus/execution/executor.ts'
import { encodeHashKey } from '../../../src/consensus/execution/groups.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import { getCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { keyedHash } from '../../../src/store/keyspace/records/hash-index.ts'
import { apply } from '../../support/machines/apply.ts'
import { throws } from '../../support/throws.ts'
import { text, utf8 } from '../support.ts'

const test = suite('keyed hash')

/** The published vectors of HalfSipHash-2-4-32: the key is 00 … 07, and the n-th input is the n bytes 00, 01, … */
const VECTORS = `a9359f5b 27475ab8 fa62a603 8afee704 2a6e4689 c5fab669 5863fc23 8bcf63c5 d0b8848f f806e779 94b07934
  08083050 57f0872f 77e663ff d6fff87c 74fe2b97 d9b5ac84 c474645b 465b8d9b 7befe387 e34d1045 613f62b3 70f367fe
  e6adb8bd 27400c63 26787875 4f567b5f 3ab0e669 b0644000`.split(/\s+/)

test('the function is HalfSipHash-2-4, at any offset of an array', () => {
  const bytes = Uint8Array.from({ length: 64 }, (_, at) => at - 3)
  for (const [length, expected] of VECTORS.entries()) {
    const digest = Buffer.alloc(4)
    digest.writeInt32LE(keyedHash({ lo: 0x03020100, hi: 0x07060504 }, bytes, 3, 3 + length))
    assert.is(digest.toString('hex'), expected, `${length} bytes`)
  }
})

const NAMES = Array.from({ length: 50 }, (_, i) => `name ${i}`)

function storeWithKey(lo: number): KeyValueMachine {
  const store = new KeyValueMachine()
  store.hashing.setKey(lo, 7)
  apply(store, dataCommand('sadd', ['set'], NAMES))
  return store
}

const membersOf = (store: KeyValueMachine) => text(apply(store, dataCommand('sscan', ['set'], ['0', 'COUNT', '99'])))

test('the order of members depends on the hash key, and both kinds of snapshot keep the key', () => {
  const [store, other] = [storeWithKey(1), storeWithKey(2)]
  assert.is.not(membersOf(store), membersOf(other))
  for (const chunks of [[...store.snapshot()], [...store.capture().chunks]]) {
    const restored = storeWithKey(2)
    restored.restore(chunks)
    assert.is(membersOf(restored), membersOf(store))
    assert.match(text(apply(restored, dataCommand('sadd', ['set'], NAMES))), ':0')
  }
})

test('the first hash key that executes wins', () => {
  const machine = new KeyValueMachine()
  const executor = new LearnerExecutor({ machine, replicas: 3 })
  for (const lo of [1, 2]) {
    executor.begin(0, encodeHashKey(lo, 7), 0, 1)
    executor.resume(UNLIMITED)
  }
  apply(machine, dataCommand('sadd', ['set'], NAMES))
  assert.is(membersOf(machine), membersOf(storeWithKey(1)))
})

test('a snapshot with a corrupt hash key is rejected', () => {
  const snapshot = Buffer.concat([...storeWithKey(1).snapshot()])
  snapshot[5] = 0x40
  throws(() => new KeyValueMachine().restore([snapshot]), 'corrupt')
})

test('keys that were restored without a hash key are found once it is set, reserved ones included', () => {
  const store = new KeyValueMachine()
  const keys = [...NAMES, 'locks/a']
  for (const key of keys) apply(store, putCommand(key, key))
  const hash = store.stateHash()
  assert.not.ok(store.hashing.hasKey)
  store.hashing.setKey(3, 4)
  for (const key of keys) assert.is(text(readResult(apply(store, getCommand(key))).value), key)
  assert.is(store.stateHash(), hash, 'clients can read the state hash, so it reveals nothing about the key')
})

test('a clear keeps the hash key, and marks the watches of the keys that it deletes', () => {
  const keyspace = new Keyspace()
  const keyspaces = [keyspace]
  const store = new KeyValueMachine(() => keyspaces.pop() ?? new Keyspace())
  store.hashing.setKey(3, 4)
  apply(store, putCommand('k', 'v'))
  const watch = store.watch(utf8('k'))
  keyspace.clear()
  assert.equal(keyspace.hashKey, { lo: 3, hi: 4 })
  assert.ok(watch.hasChanged)
})

test.run()
