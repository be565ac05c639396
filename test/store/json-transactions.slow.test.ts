import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { FootprintBuilder } from '../../src/core/engine/footprint.ts'
import { agreedTime, connect, jsonMachine, type Tx, type View } from '../../src/index.ts'
import { jsonCall } from '../../src/store/json/call.ts'
import { checkMachine, testCluster } from '../../src/testing/index.ts'
import { rejects, throws } from '../support/throws.ts'
import { STEP_COMMANDS, type Step } from './transaction-steps.ts'

const test = suite('update and view')

type Data = { [key: `seat/${string}`]: string; sales: { seat: string }[] }

let leaked: Tx | undefined

const machine = jsonMachine({
  ...STEP_COMMANDS,
  typed: {
    keys: (id: string) => [`seat/{${id}}`, 'sales'],
    update(tx: Tx<Data>, id: string) {
      tx.put(`seat/{${id}}`, 'Ada')
      return [tx.get(`seat/{${id}}`)?.length, tx.append('sales', { seat: id })]
    },
  },
  mistyped: {
    keys: () => [],
    update(tx: Tx<Data>, view: View<Data>) {
      // @ts-expect-error: the key is unknown
      tx.get('seats/1')
      // @ts-expect-error: the value has another type
      tx.put('seat/1', 1)
      // @ts-expect-error: the event has another type
      tx.append('sales', '1')
      // @ts-expect-error: a view cannot write
      view.delete('sales')
    },
  },
  swallow: {
    keys: () => ['{s}'],
    update(tx: Tx, count: number) {
      leaked = tx
      tx.put('{s}', count)
      try {
        for (let i = 0; i < count; i++) tx.put(`{s}${i}`, 'x'.repeat(1000))
      } catch {}
    },
  },
  recurse: {
    keys: () => ['{r}'],
    update(tx: Tx) {
      const deeper = (): unknown => [tx.get('{r}'), deeper()]
      deeper()
    },
  },
  imitate: {
    keys: () => ['{r}'],
    update(tx: Tx) {
      tx.put('{r}', 1)
      throw new RangeError('Maximum call stack size exceeded')
    },
  },
  copy: { keys: () => ['{n}'], update: (tx: Tx) => tx.put('{n}copy', tx.get('{n}')) },
  large: { keys: () => ['n'], update: (tx: Tx) => `${tx.redis('incrby', 'n', 2n ** 60n + 1n)}` },
  times: {
    keys: () => ['t'],
    update: (tx: Tx) => agreedTime() - Number.parseInt(tx.redis('xadd', 't', '*', 'f', 'v'), 10),
  },
})

test('an access outside the declared keys and tags rolls the call back', async () => {
  await using cluster = await testCluster({ machine })
  const db = await connect(cluster.replica(0))
  const refused: readonly (readonly [RegExp, Step])[] = [
    [/not declared/, ['get', 'b']],
    [/not declared/, ['put', 'x{b}', 1]],
    [/not declared/, ['put', 'a', 1]],
    [/not declared/, ['delete', '{plain}']],
    [/not declared/, ['append', '{}{a}', 1]],
    [/not declared/, ['get', 'locks/{a}']],
    [/not declared/, ['put', '{l}', 1]],
    [/is reserved/, ['put', 'locks/{l}', 1]],
    [/is reserved/, ['append', 'locks/{l}', 1]],
    [/not declared/, ['redis', 'copy', '{a}', 'b']],
    [/not declared/, ['redis', 'flushall']],
    [/not declared/, ['redis', 'keys', '*']],
    [/not declared/, ['redis', 'sort', '{a}list', 'BY', 'w*']],
    [/unknown command/, ['redis', 'hlapse', '{a}', 1]],
    [/wrong number/, ['redis', 'get']],
    [/another type/, ['redis', 'lpush', '{a}', 1]],
    [/invalid argument/, ['redis', 'set', '{a}', {}]],
    [/invalid key/, ['redis', 'get', '{a}'.padEnd(8193)]],
    [/only the properties ttlMs/, ['put', '{a}', 1, { ttl: 1 }]],
    [/invalid ttlMs/, ['put', '{a}', 1, { ttlMs: 0 }]],
    [/invalid ttlMs: must be a number of milliseconds, got string/, ['put', '{a}', 1, { ttlMs: '5000' }]],
    [/value is undefined/, ['put', '{a}']],
  ]
  for (const [why, step] of refused) {
    const call = db.call('do', ['{a}', 'plain', 'locks/{l}'], ['put', '{a}', 1], ['append', 'f{a}', 1], step)
    await rejects(call, why, JSON.stringify(step))
  }
  await rejects(db.call('see', ['{a}'], ['put', '{a}', 1]), /must not change/)
  await rejects(db.call('see', ['{a}'], ['redis', 'incr', '{a}']), /must not change/)
  assert.equal((await db.keys()).keys, [])
})

test('a transaction sees its own changes, and shares keys and time with Redis commands', async () => {
  await using cluster = await testCluster({ machine })
  const db = await connect(cluster.replica(0))
  assert.equal(await db.call('typed', '12A'), [3, 1])
  assert.equal(await db.call('typed', '12B'), [3, 2])
  const results = await db.call(
    'do',
    ['{a}'],
    ['redis', 'ZADD', 'z{a}', 2, 'two', 1, 'one'],
    ['redis', 'zrange', 'z{a}', 0, 0],
    ['redis', 'XGROUP', 'CREATE', 's{a}', 'group', '$', 'MKSTREAM'],
    ['put', 'kept{a}', 1, { ttlMs: 9000 }],
    ['put', 'kept{a}', 2],
    ['put', 'brief{a}', 1, { ttlMs: 9000 }],
    ['redis', 'pttl', 'kept{a}'],
    ['redis', 'pttl', 'brief{a}'],
    ['delete', 'z{a}'],
    ['delete', 'z{a}'],
  )
  assert.equal(results, [2, ['one'], 'OK', null, null, null, -1, 9000, true, false])
  assert.is(await db.call('times'), 0)
})

test('calls of the same ms draw different random members', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const replica = cluster.replica(0)
  await replica.call('do', ['s'], ['redis', 'sadd', 's', 'a', 'b', 'c'])
  for (const name of ['do', 'see'] as const) {
    const calls = Array.from({ length: 100 }, () => replica.call(name, ['s'], ['redis', 'srandmember', 's']))
    assert.is(new Set((await Promise.all(calls)).flat()).size, 3, name)
  }
})

test('no number is rounded unnoticed', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const replica = cluster.replica(0)
  await replica.put('{n}', '{"id":1234567890123456789}')
  await rejects(replica.call('copy'), ['wrong_type', /would be rounded/])
  assert.is(await replica.call('large'), '1152921504606846977')
})

test('a function can neither catch an exceeded limit, nor use its transaction later', async () => {
  await using cluster = await testCluster({ machine, maxCommandMemoryBytes: 1 << 20 })
  await cluster.replica(0).call('swallow', 1)
  throws(() => leaked?.put('{s}', 2), ['bad_command', /has ended/])
  await rejects(cluster.replica(0).call('swallow', 10_000), 'too_large')
  assert.is(await cluster.replica(1).get('{s}'), '1')
})

test('a stack overflow is no result, but its imitation is', () => {
  const store = machine.create()
  const apply = (name: string) => {
    const [{ command, parse }, result] = [jsonCall(name, []), new ResultBuffer()]
    result.begin()
    store.apply(command, 0, command.length, result)
    return () => parse(result.copy())
  }
  throws(apply('imitate'), ['command_failed', /call stack/])
  assert.is(store.size, 0)
  throws(() => apply('recurse'), [RangeError, /call stack/])
})

for (const name of ['do', 'see'] as const) {
  test(`a key that is due is absent for ${name}, although it is not declared and the expiries lag`, async () => {
    await using cluster = await testCluster({ machine })
    const puts = Array.from({ length: 1000 }, (_, i): Step => ['put', `{c}${i}`, i, { ttlMs: 1000 }])
    const fill = (tag: string) => JSON.parse(JSON.stringify(puts).replaceAll('{c}', `{${tag}}`)) as Step[]
    await Promise.all([...'abcdefgh'].map((tag) => cluster.replica(0).call('do', [`{${tag}}`], ...fill(tag))))
    while ((await cluster.replica(1).get('{c}999')) !== null) await cluster.advance(1)
    assert.ok((cluster.replica(1).metrics().liveBytes as number) > 300_000, 'most keys are still stored')
    const gets = puts.map(([, key], i): Step => (i % 2 === 0 ? ['get', key] : ['redis', 'get', key]))
    assert.equal([...new Set(await cluster.replica(1).call(name, ['{c}'], ...gets))], [null])
  })
}

test('below format 17, both kinds are unknown', () => {
  const store = machine.create()
  store.versioning.useVersion({ format: 16, machine: 0 })
  for (const name of ['do', 'see']) {
    const { command } = jsonCall(name, [[]])
    const footprint = () => store.footprint(command, 0, command.length, new FootprintBuilder())
    throws(footprint, ['bad_command', /^unknown command \w+; this store has no commands$/])
  }
})

test('checkMachine accepts transactions', () => {
  const { pairs } = checkMachine(machine, [
    ['do', ['{a}'], ['put', 'i{a}', 1, { ttlMs: 1500 }], ['append', 'f{a}', 1]],
    ['do', ['{b}'], ['redis', 'sadd', '{b}', 1, 2, 3], ['redis', 'spop', '{b}']],
    ['see', ['{a}'], ['get', 'i{a}']],
    ['do', ['{a}'], ['get', 'i{a}']],
  ])
  assert.is(pairs, 3)
})

test.run()
