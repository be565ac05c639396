import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { Session, SessionTotals } from '../../src/consensus/execution/session.ts'
import { CallError } from '../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../src/core/engine/footprint.ts'
import { MIN_CLUSTER_VERSION } from '../../src/core/protocol/cluster-version.ts'
import { jsonMachine, KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { MAX_VALUE_BYTES } from '../../src/store/encoding/commands.ts'
import { jsonCall } from '../../src/store/json/call.ts'
import { agreedTime } from '../../src/store/json/context.ts'
import type { JsonCommands } from '../../src/store/json/types.ts'
import { throws } from '../support/throws.ts'

const test = suite('a state machine of functions')

function storeOf(commands: JsonCommands): KeyValueStore {
  return new KeyValueStore({ commands })
}

/** The bytes of the result, as replicas keep them. */
function apply(machine: KeyValueStore, command: Uint8Array, nowMs: number | null = null): Uint8Array {
  // A command is a part of a larger array.
  const bytes = Uint8Array.of(1, 2, 3, ...command, 4)
  const [start, end] = [3, bytes.length - 1]
  machine.footprint(bytes, start, end, new FootprintBuilder())
  machine.stamp(bytes, start, end, () => nowMs)
  const result = new ResultBuffer()
  result.begin()
  machine.apply(bytes, start, end, result)
  return result.copy()
}

function call(machine: KeyValueStore, name: string, ...args: unknown[]): unknown {
  const { command, parse } = jsonCall(name, args)
  return parse(apply(machine, command))
}

/** A machine with one command for one key. */
function one(run: (value: unknown, ...args: unknown[]) => unknown): KeyValueStore {
  return storeOf({
    run: { keys: () => ['key'], run: ([value]: unknown[], ...args) => run(value, ...args) as object },
    value: { keys: () => ['key'], read: ([value]) => value },
  })
}

test('functions read and change values, and undefined deletes one', () => {
  const machine = storeOf({
    move: {
      keys: (from, to) => [from, to],
      run: ([a, b], _from, _to, n) => ({ values: [a - n || undefined, (b ?? 0) + n] }),
    },
    open: { keys: (name) => [name], run: ([n], _name, first) => ({ values: [n ?? first], result: n === undefined }) },
    sum: { keys: (...names) => names, read: (values) => values.map((n: unknown) => n ?? null) },
  })
  assert.equal([call(machine, 'open', 'a', 5), call(machine, 'open', 'a', 7)], [true, false])
  assert.is(call(machine, 'move', 'a', 'b', 2), undefined)
  assert.equal(call(machine, 'sum', 'a', 'b', 'c'), [3, 2, null])
  call(machine, 'move', 'a', 'b', 3)
  assert.equal(call(machine, 'sum', 'b', 'a'), [5, null])
})

test('every kind of JSON value survives a round trip, with its property order', () => {
  const machine = one((_, given) => ({ values: [given], result: given }))
  const strange = JSON.parse('{"__proto__":{"a":1},"constructor":2,"b":[],"a":{}}')
  for (const value of [null, 0, -1.5e300, '', 'ü\ud800\n', false, [[]], { z: 1, a: 2 }, strange]) {
    for (const found of [call(machine, 'run', value), call(machine, 'value')]) {
      assert.is(JSON.stringify(found), JSON.stringify(value))
    }
  }
  assert.equal(call(machine, 'run', { a: undefined, b: 1 }), { b: 1 }, 'a property may be undefined')
})

test('a function that throws, or returns a non-JSON value, changes nothing', () => {
  class Seat {}
  const cyclic: unknown[] = []
  cyclic.push(cyclic)
  const failures: (readonly [() => unknown, RegExp])[] = [
    [
      () => {
        throw new Error('sold out')
      },
      /^sold out$/,
    ],
    [
      () => {
        throw new TypeError('no seat')
      },
      /^TypeError: no seat$/,
    ],
    [
      () => {
        throw 'a text'
      },
      /^a text$/,
    ],
    [
      () => {
        throw Object.create(null)
      },
      /^the function threw a value that cannot be converted to a string$/,
    ],
    [() => undefined, /^the object that run returns accepts only the properties values, result; got undefined$/],
    [() => ({ value: [1] }), /got value$/],
    [() => ({ values: [] }), /^invalid values: must be an array with one element per key \(1\)/],
    [() => ({ values: 5 }), /^invalid values: must be an array/],
    [async () => ({ values: [1] }), /returned a Promise, but must be synchronous/],
    [
      async () => {
        throw new Error('later')
      },
      /returned a Promise/,
    ],
    ...(
      [
        [Number.NaN, /^values\[0\] is NaN: not representable in JSON$/],
        [{ a: [1, new Date()] }, /^values\[0\]\.a\[1\] is a Date/],
        [new Map(), /is a Map/],
        [new Seat(), /is a Seat/],
        [1n, /is a bigint/],
        [() => 1, /is a function/],
        [[undefined], /\[0\] is undefined/],
        [/a/.exec('a'), /is an array with extra properties/],
        [{ a: Promise.resolve() }, /a Promise/],
        [Symbol('a'), /a symbol/],
        [Number.POSITIVE_INFINITY, /Infinity/],
        [cyclic, /is circular/],
        [Buffer.from('a'), /is a Buffer/],
        [Object.assign([1], { 3: 1 }), /undefined/],
      ] as const
    ).map(([value, why]) => [() => ({ values: [value], result: 1 }), why] as const),
    [() => ({ values: [1], result: Number.NaN }), /^result is NaN/],
  ]
  for (const [run, why] of failures) {
    const machine = one((before) => (before === undefined ? { values: ['before'] } : run()))
    call(machine, 'run')
    const hash = machine.stateHash()
    throws(() => call(machine, 'run'), ['command_failed', why])
    assert.equal([call(machine, 'value'), machine.stateHash()], ['before', hash])
  }
})

test('a promise that rejects later does not end the process', async () => {
  const later = async () => {
    throw new Error('later')
  }
  for (const run of [later, () => ({ result: later() }), () => ({ values: [[later()]] })]) {
    throws(() => call(one(run), 'run'), ['command_failed', /returned a Promise|is a Promise/])
  }
  const machine = storeOf({ a: { keys: () => later() as never, run: () => ({}) } })
  throws(() => call(machine, 'a'), ['bad_command', /keys must return an array/])
  await new Promise((resolve) => setTimeout(resolve, 5))
})

test('a value or a result that is too large is refused, and nothing changes', () => {
  const long = 'x'.repeat(MAX_VALUE_BYTES)
  throws(
    () =>
      call(
        one(() => ({ values: [long] })),
        'run',
      ),
    ['too_large', /^values\[0\] has 1048578 bytes/],
  )
  throws(
    () =>
      call(
        one(() => ({ result: long })),
        'run',
      ),
    'too_large',
  )
  const machine = one(() => ({ values: [long.slice(2)], result: long.slice(2) }))
  assert.is(call(machine, 'run'), long.slice(2))
})

test('mutations of values and arguments are not visible outside the function', () => {
  const machine = storeOf({
    add: {
      keys: (names) => [names.sort().pop()],
      run: ([list = []], names) => ({ values: [[...list, names.push('mine')]], result: names }),
    },
    spoil: { keys: (name) => [name], read: ([list]) => list.splice(0) },
  })
  assert.equal(call(machine, 'add', ['b', 'a']), ['b', 'a', 'mine'])
  assert.equal([call(machine, 'spoil', 'b'), call(machine, 'spoil', 'b')], [[3], [3]])
})

test('an invalid call is refused before it is proposed', () => {
  const machine = storeOf({
    set: { keys: (...keys) => keys, run: (values) => ({ values }) },
    odd: { keys: () => 'text' as never, run: () => ({}) },
    many: { keys: (count: number) => Array.from({ length: count }, (_, i) => `${i}`), run: () => ({}) },
  })
  const refusals: readonly [readonly [string, ...unknown[]], RegExp][] = [
    [['get'], /^unknown command get; available commands: set, odd, many$/],
    [['toString'], /unknown command toString/],
    [['__proto__'], /unknown command __proto__/],
    [['set', 5], /^invalid key: must be a string, got 5/],
    [['set', 'a', 'a'], /^keys returned duplicate key "a"$/],
    [['set', ''], /1 to 8192 bytes/],
    [['set', 'ü'.repeat(4097)], /1 to 8192 bytes/],
    [['set', '\ud800'], /unpaired surrogate/],
    [['set', ...Array(1025).fill('a')], /^set: too many arguments \(limit 1024\)/],
    [['odd'], /^keys must return an array of strings, got string$/],
    [['set', undefined, 'a'], /^set: arguments\[0\] is undefined/],
    [['set', new Date()], /^set: arguments\[0\] is a Date/],
  ]
  for (const [[name, ...args], why] of refusals) throws(() => call(machine, name, ...args), ['bad_command', why])
  throws(() => call(machine, 'many', 1025), 'too_large')
  for (const bytes of [[], [1], Array(9).fill(0), [...Array(9).fill(0), ...Buffer.from('{"a":1}')]]) {
    throws(() => apply(machine, Uint8Array.from(bytes)), ['bad_command', /^invalid key-value command/])
  }
  // A custom client could send this, and a function that recurses over it would stop every replica.
  const deep = Buffer.from(`\u000012345678["set",[${'['.repeat(5000)}${']'.repeat(5000)}]]`)
  throws(() => apply(machine, deep), ['bad_command', /more than 1000 levels/])
  assert.is(call(machine, 'set', 'a', undefined), undefined, 'an argument that is left out')
})

test('functions see the agreed time, and no other', () => {
  const machine = one(() => ({ result: agreedTime() }))
  const { command, parse } = jsonCall('run', [])
  assert.is(parse(apply(machine, command, 1_700_000_000_000)), 1_700_000_000_000)
  throws(() => parse(apply(machine, command, null)), ['clock', /agreed time is unknown/])
  throws(agreedTime, ['configuration', /only in update, view, run or read/])
})

test('lack of memory or stack stops the replica, also deep in a function', () => {
  const endless = (n: number): number => endless(n + 1) + 1
  throws(
    () =>
      call(
        one(() => ({ values: [endless(0)] })),
        'run',
      ),
    RangeError,
  )
  throws(
    () =>
      call(
        one(() => ({ values: [new ArrayBuffer(2 ** 53 - 1).byteLength] })),
        'run',
      ),
    RangeError,
  )
  const machine = one(() => ({ values: [1] }))
  assert.is(call(machine, 'run'), undefined, 'the next one starts afresh')
})

test('error messages may differ between Node versions, so replicas do not compare them', () => {
  const hashes = ['Cannot read x', 'Cannot read properties of undefined, and much more'].map((message) => {
    const result = apply(
      one(() => {
        throw new Error(message)
      }),
      jsonCall('run', []).command,
    )
    const totals = new SessionTotals()
    new Session(totals).enter(1, result)
    throws(() => jsonCall('run', []).parse(result), CallError)
    return [totals.lo, totals.hi, totals.bytes]
  })
  assert.equal(hashes[0], hashes[1])
})

test('a call of a command that this binary lacks stops the replica, because the others know it', () => {
  const { command } = jsonCall('old', [])
  const machine = one(() => ({}))
  const apply = () => machine.apply(command, 0, command.length, new ResultBuffer())
  throws(apply, ['outdated', /^the journal contains unknown command old;/])
})

test('a command of a later version is refused until the cluster is upgraded', () => {
  const machine = storeOf({
    add: { keys: () => ['n'], run: ([n = 0]) => ({ values: [n + 1], result: n + 1 }) },
    addTwo: { since: 3, keys: () => ['n'], run: ([n = 0]) => ({ values: [n + 2], result: n + 2 }) },
  })
  assert.equal([machine.versioning.version, machine.versioning.names], [3, { add: 0, addTwo: 3 }])
  machine.versioning.useVersion({ ...MIN_CLUSTER_VERSION, machine: 2 })
  assert.is(call(machine, 'add'), 1)
  throws(
    () => call(machine, 'addTwo'),
    ['bad_command', /addTwo needs state machine version 3, but the cluster uses 2; run epaxos upgrade/],
  )
  machine.versioning.useVersion({ ...MIN_CLUSTER_VERSION, machine: 3 })
  assert.is(call(machine, 'addTwo'), 3)
})

test('full and incremental snapshots restore the state, and corruption is detected', () => {
  const commands: JsonCommands = {
    set: { keys: (key) => [key], run: (_, _key, value) => ({ values: [value] }) },
    get: { keys: (key) => [key], read: ([value]) => value },
  }
  const machine = storeOf(commands)
  for (let i = 0; i < 1000; i++) call(machine, 'set', `key ${i}`, { i })
  const incremental = machine.capture()
  const chunks = [...incremental.chunks]
  incremental.release()
  for (const given of [[...machine.snapshot()], chunks]) {
    const other = storeOf(commands)
    assert.is(call(other, 'get', 'key 7'), undefined)
    other.restore(given)
    assert.equal([call(other, 'get', 'key 7'), other.stateHash()], [{ i: 7 }, machine.stateHash()])
    throws(() => other.restore(given.slice(0, -1)), 'corrupt')
    throws(() => other.restore([...given, Uint8Array.of(1)]), 'corrupt')
  }
})

test('invalid command definitions are rejected immediately', () => {
  const [keys, run] = [() => [], () => ({})]
  const wrong: readonly [unknown, RegExp][] = [
    [undefined, /expected an object of commands/],
    [{}, /expected an object of commands/],
    [{ a: run }, /the command a accepts only the properties keys, update, view, run, read, since; got/],
    [{ a: { run } }, /^invalid command a: must have keys, and one of update, view, run and read$/],
    [{ a: { keys, run, read: run } }, /one of update, view, run and read/],
    [{ a: { keys, run, apply: run } }, /got apply/],
    [{ a: { keys, run: 5 } }, /a\.run: must be a function, got number/],
    [{ a: { keys, run: async () => ({}) } }, /a\.run: must not be async/],
    [{ a: { keys, *read() {} } }, /or a generator/],
    [{ a: { keys, run, since: 1.5 } }, /since: must be a non-negative integer/],
  ]
  for (const [commands, why] of wrong) throws(() => jsonMachine(commands as JsonCommands), ['configuration', why])
})

test('functions and values may come from another realm, as tests have them', () => {
  const run = runInNewContext('() => ({ values: [{ a: [1] }], result: [2] })')
  const machine = one(run)
  assert.equal([call(machine, 'run'), call(machine, 'value')], [[2], { a: [1] }])
  const failing = one(runInNewContext('() => { throw new Error("over there") }'))
  throws(() => call(failing, 'run'), ['command_failed', /^over there$/])
  throws(() => call(one(runInNewContext('async () => { throw new Error("later") }')), 'run'), /a Promise/)
})

test.run()
