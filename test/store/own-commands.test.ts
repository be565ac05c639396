import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Allowance, NO_LIMITS } from '../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { CallError, EpaxosError } from '../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../src/core/engine/footprint.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { mayDo } from '../../src/store/commands/permission.ts'
import * as calls from '../../src/store/encoding/calls.ts'
import { getCommand, sequenceCommand } from '../../src/store/encoding/commands.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { parseGrant, Roles } from '../../src/store/encoding/roles.ts'
import { jsonCall } from '../../src/store/json/call.ts'
import type { JsonCommands } from '../../src/store/json/types.ts'
import { LocalClient } from '../server/redis/local-client.ts'
import { throws } from '../support/throws.ts'

const test = suite('JSON commands beside the commands of the store')

const commands: JsonCommands = {
  get: { keys: (key) => [key], read: ([value]) => value },
  set: { keys: (key) => [key], run: (_, _key, value) => ({ values: [value] }) },
  copy: { keys: (from, to) => [from, to], run: ([value]) => ({ values: [value, value] }) },
  push: { keys: (key) => [key], run: ([list]) => ({ result: list.push(0), values: [list] }) },
  fail: {
    keys: () => ['key'],
    run: (_, code) => {
      throw Object.assign(new Error('no'), { code })
    },
  },
}

/** A store with these commands, which is also a Redis client of itself. */
class Store extends LocalClient {
  readonly result = new ResultBuffer()

  constructor(own = commands) {
    super(new KeyValueStore({ commands: own }))
  }

  /** Runs a command as a replica does: after the expiries that are due. */
  run<Result>({ command, parse }: calls.Call<Result>, allowance: Allowance = NO_LIMITS): Result | 'exceeded' {
    const { store, result, nowMs } = this
    for (const bytes of [...store.expiries.before(command, 0, command.length, nowMs), command]) {
      store.footprint(bytes, 0, bytes.length, new FootprintBuilder())
      store.stamp(bytes, 0, bytes.length, () => nowMs)
      result.begin()
      result.allow(allowance)
      store.apply(bytes, 0, bytes.length, result)
    }
    return result.excess === null ? parse(result.copy()) : 'exceeded'
  }

  call(name: string, ...args: unknown[]): unknown {
    return this.run(jsonCall(name, args))
  }

  footprintOf(command: Uint8Array): number[] {
    const keys = new FootprintBuilder()
    this.store.footprint(command, 0, command.length, keys)
    return [...keys.take()]
  }
}

test('calls and Redis commands see each other', () => {
  const store = new Store()
  store.call('set', 'n', 41)
  assert.is(store.say('incr n'), ':42')
  assert.is(store.call('get', 'n'), 42)
  store.say('flushall')
  assert.is(store.call('get', 'n'), undefined)
})

test('a call has the footprint of a write or a read of its keys, with their namespaces and hash tags', () => {
  const store = new Store()
  for (const key of ['plain', 'user:1', '{cart}:items']) {
    // A write may ask for the time, as `XADD` may.
    const entry = dataCommand('xadd', [key], ['*', 'f', 'v'], 2)
    assert.equal(store.footprintOf(jsonCall('set', [key, 1]).command), store.footprintOf(entry))
    assert.equal(store.footprintOf(jsonCall('get', [key]).command), store.footprintOf(getCommand(key)))
  }
  const reserved = 'locks/a/token'
  assert.equal(store.footprintOf(jsonCall('set', [reserved, 1]).command), store.footprintOf(getCommand(reserved)))
})

test('a write keeps the TTL, and an expired key is absent', () => {
  const store = new Store()
  store.say('set a 1 px 1000')
  store.call('set', 'a', 2)
  assert.equal([store.say('get a'), store.say('pttl a')], ['$1 2', ':1000'])
  store.nowMs += 1000
  assert.is(store.call('get', 'a'), undefined)
  store.call('set', 'a', 3)
  assert.is(store.say('pttl a'), ':-1')
})

test('a value that is returned unchanged keeps its bytes, and notifies no watcher', () => {
  const store = new Store()
  const changed: string[] = []
  for (const text of ['1e3', '{ "b": 1.0,\n"2": "\\u0061" }', '-0', '{"a":1,"a":2}']) {
    store.run(calls.put('from', text, {}))
    store.call('set', 'to')
    store.store.watches.changed = (bytes, start, end) =>
      changed.push(Buffer.from(bytes.subarray(start, end)).toString())
    store.call('copy', 'from', 'to')
    store.store.watches.changed = null
    assert.equal([store.run(calls.get('from')), changed.splice(0)], [text, ['to']])
  }
  store.run(calls.put('list', '[ 1 ]', {}))
  store.call('push', 'list')
  assert.is(store.run(calls.get('list')), '[1,0]', 'a value that is changed in place is written')
})

test('a call marks the WATCH of a key that it changes', () => {
  const store = new Store()
  const watch = store.store.watch(Buffer.from('a'))
  store.call('set', 'b', 1)
  assert.not.ok(watch.hasChanged)
  store.call('set', 'a', 1)
  assert.ok(watch.hasChanged)
})

test('collections and values that are not JSON fail with a fixed message', () => {
  const store = new Store()
  store.say('rpush list a')
  throws(() => store.call('set', 'list', 1), ['wrong_type', /^the key "list" holds a collection, not a JSON value$/])
  const deep = '['.repeat(100_000) + ']'.repeat(100_000)
  for (const value of ['text', '', '{"a":', '\ufeff1', '1e999', '007', deep, Uint8Array.of(0x22, 0xff, 0x22)]) {
    store.run(calls.put('a', value, {}))
    const hash = store.store.stateHash()
    throws(() => store.call('copy', 'a', 'b'), ['wrong_type', /^the key "a" holds a value that is not JSON$/])
    assert.is(store.store.stateHash(), hash)
  }
})

test('reserved keys can be read, but not written, created or deleted', () => {
  const store = new Store()
  for (const key of ['locks/a/token', 'leaders/a/token']) {
    store.run(calls.increment(key, 7))
    store.call('copy', key, 'copy')
    assert.equal([store.call('get', key), store.call('get', 'copy')], [7, 7])
    const hash = store.store.stateHash()
    for (const args of [[key, 8], [key], [`${key}2`, 1]]) {
      throws(() => store.call('set', ...args), ['command_failed', /is reserved: a command may read it, but not change/])
    }
    throws(() => store.call('copy', 'absent', key), ['command_failed', /is reserved/])
    assert.is(store.store.stateHash(), hash)
  }
})

test('a call that exceeds any part of its allowance changes nothing', () => {
  const store = new Store({
    ...commands,
    echo: { keys: (a) => [a, 'b'], run: ([a]) => ({ values: [1, [a, a]], result: a }) },
  })
  store.call('set', 'a', 'x'.repeat(10_000))
  const hash = store.store.stateHash()
  for (const [resource, amount] of Object.entries({ work: 100_000, memory: 25_000, reply: 5000, growth: 5000 })) {
    assert.is(store.run(jsonCall('echo', ['a']), { ...NO_LIMITS, [resource]: amount }), 'exceeded')
    assert.equal([store.result.excess?.resource, store.store.stateHash()], [resource, hash])
  }
  assert.is(store.run(jsonCall('set', ['a']), { ...NO_LIMITS, growth: 0 }), undefined, 'a deletion needs no room')
})

test('a call needs a role for each computed key, and only the read role for a reserved one', () => {
  const { store } = new Store()
  const roles = new Roles(['read:r/', 'write:w/', 'read:locks/a/'].map(parseGrant))
  const may = (name: string, ...args: unknown[]) => {
    const { command } = jsonCall(name, args)
    return mayDo(roles, command, 0, command.length, null, store.calls)
  }
  assert.ok([may('get', 'r/1'), may('set', 'w/1', 1), may('copy', 'locks/a/token', 'w/1')].every(Boolean))
  const forbidden = [
    may('get', 'x'),
    may('set', 'r/1', 1),
    may('copy', 'w/1', 'x'),
    may('copy', 'locks/b/token', 'w/1'),
  ]
  assert.equal(forbidden, [false, false, false, false])
  throws(() => may('other'), 'bad_command')
})

test('a thrown error keeps a code that is a short ASCII string, outside the bytes that replicas compare', () => {
  const store = new Store()
  const compared = new Set<string>()
  const codeOf = (code: unknown) => {
    try {
      return store.call('fail', code)
    } catch (error) {
      assert.ok(error instanceof CallError)
      assert.equal([error.outcome, error.message], ['refused', 'no'])
      compared.add(`${store.result.length} ${store.result.copy().subarray(0, 16)}`)
      return error.code
    }
  }
  const kept = ['sold_out', 'ENOENT', 'busy', 'timeout', 'clock', 'bad_command', 'x'.repeat(64)]
  assert.equal(kept.map(codeOf), kept)
  for (const code of [undefined, null, 404, '', 'ü', 'a\0b', 'x'.repeat(65), {}])
    assert.is(codeOf(code), 'command_failed')
  assert.is(compared.size, 1)
})

test('whatever the keys function throws, the call is refused with bad_command', () => {
  for (const error of [new EpaxosError('busy', 'no'), new TypeError('no'), 'no']) {
    const keys = () => {
      throw error
    }
    const store = new Store({ a: { keys, run: () => ({}) } })
    store.say('set due 1 px 1')
    throws(() => store.call('a'), ['bad_command', /no$/])
  }
})

test('a call cannot be part of a transaction', () => {
  throws(() => new Store().footprintOf(sequenceCommand([jsonCall('set', ['a', 1]).command])), 'bad_command')
})

test('invalid options are rejected', () => {
  for (const options of [null, () => 0.5, commands, { commands: {} }, { commands: null }]) {
    throws(() => new KeyValueStore(options as never), 'configuration')
  }
})

test.run()
