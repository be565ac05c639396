import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { ChunkWriter } from '../../../src/core/base/chunks.ts'
import { CallError } from '../../../src/core/base/errors.ts'
import { jsonMachine, KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { TABLE } from '../../../src/server/redis/commands/index.ts'
import { deleteCommand, getCommand, putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { RespWriter } from '../../../src/store/encoding/resp-writer.ts'
import { scriptCommand } from '../../../src/store/encoding/script-command.ts'
import { jsonCall } from '../../../src/store/json/call.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { apply } from '../../support/machines/apply.ts'
import { strayTrees } from '../../support/store/stray-trees.ts'
import { throws } from '../../support/throws.ts'
import { utf8 } from '../support.ts'

const test = suite('failures that only one replica has')

const STACK_OVERFLOW = 'Maximum call stack size exceeded'
const ALLOCATION_FAILED = 'Array buffer allocation failed'

function failAllocation(): never {
  throw new RangeError(ALLOCATION_FAILED)
}

/** Calls a function of a `jsonMachine`. Throws a `CommandError` if the call is refused, and what stops the replica. */
function call(run: (argument: string) => never, argument = ''): unknown {
  const machine = jsonMachine({ run: { keys: (_: string) => ['key'], run: (_, given: string) => run(given) } })
  const { command, parse } = jsonCall('run', [argument])
  return parse(apply(machine.create(), command))
}

/** Runs `action` while a method of an object is replaced. */
function withMethod<Target extends object>(target: Target, name: keyof Target, method: unknown, action: () => void) {
  const original = target[name]
  Reflect.set(target, name, method)
  try {
    action()
  } finally {
    target[name] = original
  }
}

function script(text: string): Uint8Array {
  const keys = [utf8('k')]
  return scriptCommand({ text: utf8(text), keys, args: [], database: 0, seed: 1, version: 2, isReadOnly: false })
}

test('an argument that is quoted in a RangeError does not stop the replica', () => {
  const quote = (seat: string) => {
    throw new RangeError(`no such seat: ${seat}`)
  }
  for (const seat of ['call stack', 'allocation failed', STACK_OVERFLOW]) {
    throws(() => call(quote, seat), ['command_failed', /no such seat/])
  }
})

test("an argument that is V8's complete message does not stop the replica", () => {
  class SeatError extends RangeError {}
  const original = RangeError
  const echoes = [
    (message: string) => new RangeError(message),
    (message: string) => RangeError(message),
    (message: string) => new SeatError(message),
    (message: string) => Object.assign(new RangeError(), { message }),
    (message: string) => Object.assign(new Error(message), { code: 'ERR_MEMORY_ALLOCATION_FAILED' }),
    (message: string) => ({ name: 'RangeError', message }),
  ]
  for (const echo of echoes) {
    const run = (message: string) => {
      throw echo(message)
    }
    for (const message of [STACK_OVERFLOW, ALLOCATION_FAILED]) throws(() => call(run, message), CallError)
  }
  assert.is(RangeError, original)
})

test('a real stack overflow stops the replica, whatever the argument is, also in another realm', () => {
  const endless = (): never => (endless() + 1) as never
  throws(() => call(endless, STACK_OVERFLOW), RangeError)
  const foreign = runInNewContext('(function endless() { return endless() + 1 })')
  const callForeign = () => {
    try {
      return call(foreign)
    } catch (error) {
      return (error as Error).name
    }
  }
  assert.is(callForeign(), 'RangeError')
})

test('an allocation that fails only once stops the replica', () => {
  let runs = 0
  const run = () => {
    throw new RangeError(`${new ArrayBuffer(runs++ === 0 ? 2 ** 53 - 1 : 0).byteLength} bytes`)
  }
  throws(() => call(run), [RangeError, /allocation failed/])
})

test('an attempt that throws is rolled back', () => {
  const keyspace = new Keyspace()
  const key = utf8('k')
  keyspace.put(key, 0, 1, key, 0, 1)
  const before = keyspace.hash
  const removeAndFail = () => keyspace.remove(key, 0, 1) && failAllocation()
  throws(() => keyspace.attempt(() => keyspace.attempt(removeAndFail)), RangeError)
  assert.is(keyspace.hash, before)
  assert.ok(keyspace.find(key, 0, 1) >= 0)
})

test('a failed allocation in a read-only transaction leaves no undo log open', () => {
  const store = new KeyValueStore()
  apply(store, putCommand('k', '1'))
  const read = sequenceCommand([getCommand('k'), getCommand('k')])
  const result = new ResultBuffer()
  result.begin()
  withMethod(result, 'bytes', failAllocation, () => throws(() => store.apply(read, 0, read.length, result), RangeError))
  let changes = 0
  store.watches.changed = () => changes++
  apply(store, putCommand('k', '2'))
  assert.is(changes, 1)
})

test('a collection whose deletion is rolled back by an exception keeps its trees', () => {
  const store = new KeyValueStore()
  const elements = Array.from({ length: 500 }, (_, i) => `element ${i}`)
  apply(store, dataCommand('rpush', [utf8('list')], elements))
  apply(store, putCommand('k', '1'))
  const command = sequenceCommand([deleteCommand('list'), getCommand('k')])
  const result = new ResultBuffer()
  result.begin()
  result.bytes = failAllocation
  throws(() => store.apply(command, 0, command.length, result), RangeError)
  apply(store, putCommand('k', '2'))
  assert.equal([store.sizeOf(utf8('list'), 'list'), store.largeCollections, strayTrees(store)], [500, 1, 0])
})

test('a read of a large collection does not write to the open checkpoint, so its failure cannot corrupt that', () => {
  const store = new KeyValueStore()
  const elements = Array.from({ length: 500 }, (_, i) => `element ${i}`)
  apply(store, dataCommand('rpush', [utf8('list')], elements))
  const incremental = store.capture()
  withMethod(ChunkWriter.prototype, 'bytes', failAllocation, () => apply(store, dataCommand('llen', ['list'])))
  incremental.release()
})

test('a failed allocation for the reply to a command of a script stops the replica', () => {
  const store = new KeyValueStore()
  apply(store, putCommand('k', 'x'.repeat(100_000)))
  const command = script("redis.pcall('get', KEYS[1]) return 1")
  apply(store, script('return 1'))
  withMethod(RespWriter.prototype, 'bytes', failAllocation, () => throws(() => apply(store, command), RangeError))
})

test('a failed allocation while a script looks up a command stops the replica', () => {
  const command = script("redis.pcall('get', KEYS[1]) return 1")
  withMethod(TABLE, 'lookUp', failAllocation, () => throws(() => apply(new KeyValueStore(), command), RangeError))
})

test('the state hash covers script texts, across evictions and restores', () => {
  const stores = [new KeyValueStore(), new KeyValueStore(), new KeyValueStore()] as const
  const [evicting, direct, restored] = stores
  const empty = evicting.stateHash()
  const text = new Uint8Array(1 << 20)
  const name = (number: number) => new Uint8Array(20).fill(number)
  for (let i = 0; i < 20; i++) evicting.texts.keep(name(i), text)
  assert.is.not(evicting.stateHash(), empty)
  for (let i = 4; i < 20; i++) direct.texts.keep(name(i), text)
  for (const { texts } of stores) texts.commit()
  restored.restore(evicting.snapshot())
  assert.equal([direct.stateHash(), restored.stateHash()], [evicting.stateHash(), evicting.stateHash()])
})

test.run()
