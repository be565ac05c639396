import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client } from '../../src/client/client.ts'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import type { CheckedCommands, JsonCommands, Tx, View } from '../../src/index.ts'
import { agreedTime, connect, jsonMachine, KeyValueStore } from '../../src/index.ts'
import { mayDo } from '../../src/store/commands/permission.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { hashSlotOf } from '../../src/store/encoding/hash-slots.ts'
import { pageCommand, Query } from '../../src/store/encoding/queries.ts'
import { parseGrant, Roles } from '../../src/store/encoding/roles.ts'
import { jsonCall } from '../../src/store/json/call.ts'
import { timerCall } from '../../src/store/json/timer-commands.ts'
import { checkMachine, testCluster } from '../../src/testing/index.ts'
import { rejects, throws } from '../support/throws.ts'
import { reduced } from '../support/volumes.ts'
import { STEP_COMMANDS, type Step } from './transaction-steps.ts'

const test = suite('timers')

const machine = jsonMachine({
  ...STEP_COMMANDS,
  count: { keys: (key: string) => [key], run: ([count = 0]: number[], _: string) => ({ values: [count + 1] }) },
  note: {
    keys: (key: string) => [key],
    update: (tx: Tx, key: string, what: string) => tx.put(key, [...(tx.get(key) ?? []), [what, agreedTime()]]),
  },
  repeat: {
    keys: () => ['{r}'],
    update(tx: Tx, left: number) {
      tx.redis('incr', '{r}')
      if (left > 1) tx.schedule('{r}', agreedTime() + 1000, 'repeat', left - 1)
    },
  },
  many: {
    keys: () => ['{many}'],
    update(tx: Tx, first: number, count: number, atMs: number) {
      for (let i = first; i < first + count; i++) tx.schedule(`{many}${i}`, atMs, 'count', '{many}')
    },
  },
  guarded: {
    keys: () => ['{g}'],
    update(tx: Tx) {
      tx.redis('incr', '{g}')
      if (!tx.get('{g}open')) throw new Error('not\nopen')
    },
  },
  grow: {
    keys: (key: string) => [key],
    update: (tx: Tx, key: string, bytes: number) => tx.put(key, 'x'.repeat(bytes)),
  },
})

const allowFailedTimers = true

/** Sets a timer whose name is the only key of its call. */
const timer = (name: string, atMs: number, command: string, ...args: unknown[]) =>
  ['do', [name], ['schedule', name, atMs, command, ...args]] as ['do', string[], Step]

const listed = async (db: Pick<Client, 'timers'>, options = {}) =>
  (await Array.fromAsync(db.timers(options))).map(({ name, error }) => (error === null ? name : `${name}: ${error}`))

test('run once, at or after their time, and can be moved, cancelled and repeated', async () => {
  await using cluster = await testCluster({ machine })
  const db = await connect(cluster.replica(0))
  const { now } = cluster
  const note = (name: string, inMs: number): Step => ['schedule', `{t}${name}`, now + inMs, 'note', '{t}', name]
  await db.call('do', ['{t}'], note('moved', 500), note('plain', 1000), note('gone', 1000), note('past', -9000))
  const changes: Step[] = [note('moved', 60_000), ['cancel', '{t}gone'], ['cancel', '{t}gone'], ['delete', '{t}plain']]
  assert.equal(await db.call('do', ['{t}'], ...changes), [null, true, false, false])
  await db.call('repeat', 3)
  await db.put('timers/{t}', '["count",["{t}"]]', { ttlMs: 100 })
  assert.equal(await Array.fromAsync(db.timers({ prefix: '{t}m' })), [
    { name: '{t}moved', atMs: now + 60_000, command: 'note', args: ['{t}', 'moved'], error: null },
  ])
  await cluster.advance(61_000)
  const notes: [string, number][] = JSON.parse((await db.get('{t}')) as string)
  assert.equal(
    notes.map(([name, atMs]) => [name, Math.floor((atMs - now) / 200) * 200]),
    [
      ['past', 0],
      ['plain', 1000],
      ['moved', 60_000],
    ],
  )
  assert.equal([await db.get('{r}'), (await db.keys()).keys, await listed(db)], ['3', ['{r}', '{t}'], []])
})

test('are set only within the keys of their transaction, and are rolled back with it', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  const refused: readonly (readonly [RegExp, Step])[] = [
    [/not declared/, ['schedule', '{b}', 1, 'count', '{a}']],
    [/"{b}" is not declared.*the timer "{a}" needs it to call count/, ['schedule', '{a}', 1, 'count', '{b}']],
    [/not declared/, ['cancel', '{b}']],
    [/is reserved/, ['schedule', 'locks/a', 1, 'count', '{a}']],
    [/a command that writes/, ['schedule', '{a}', 1, 'see', ['{a}']]],
    [/a command that writes/, ['schedule', '{a}', 1, 'toString']],
    [/invalid key/, ['schedule', '{a}', 1, 'count']],
    [/invalid atMs/, ['schedule', '{a}', 1.5, 'count', '{a}']],
    [/invalid atMs/, ['schedule', '{a}', 0, 'count', '{a}']],
    [/such as agreedTime.*got 60000$/, ['schedule', '{a}', 60_000, 'count', '{a}']],
    [/invalid atMs/, ['schedule', '{a}', Date.UTC(2001, 0) - 1, 'count', '{a}']],
    [/invalid atMs/, ['schedule', '{a}', 2 ** 53, 'count', '{a}']],
    [/got string$/, ['schedule', '{a}', `${2 ** 46}`, 'count', '{a}']],
    [/the limit is 4096/, ['schedule', '{a}', 1, 'count', '{a}', 'x'.repeat(4096)]],
  ]
  const valid: Step = ['schedule', '{a}valid', 2 ** 46 + 0.25, 'count', '{a}']
  for (const [why, step] of refused) await rejects(db.call('do', ['{a}', 'locks/a'], valid, step), why, `${step}`)
  await rejects(db.call('see', ['{a}'], valid), /must not change/)
  assert.equal(await listed(db), [])
  await db.call('do', ['{a}'], valid)
  assert.is((await db.timers().next()).value?.atMs, 2 ** 46 + 1)
})

test('each of many runs once through a crash, a partition and a restart of all replicas', async () => {
  await using cluster = await testCluster({ machine, checkpointIntervalBytes: 1 << 16 })
  const keys = Array.from({ length: 1200 }, (_, i) => `k${i}`)
  const atMs = cluster.now + 2000
  await Promise.all(keys.map((key, i) => cluster.replica(0).call(...timer(key, atMs + 500 * (i % 8), 'count', key))))
  assert.is((await listed(await connect(cluster.replica(2)))).length, keys.length)
  await cluster.advance(atMs + 30 - cluster.now)
  await cluster.crash(0)
  await cluster.advance(1000)
  await cluster.restart(0)
  await cluster.partition([1])
  assert.ok(cluster.replica(0).metrics().pendingTimers > 0)
  await Promise.all([0, 1, 2].map((id) => cluster.crash(id)))
  await cluster.heal()
  for (const id of [0, 1, 2]) await cluster.restart(id)
  await cluster.crash(2)
  await cluster.advance(6000)
  const counts = await Promise.all(keys.map((key) => cluster.replica(1).get(key)))
  assert.equal([[...new Set(counts)], cluster.replica(0).metrics().pendingTimers], [['1'], 0])
})

test('a backlog of one tag fires in large rounds, and delays no timer of another tag', async () => {
  await using cluster = await testCluster({ machine })
  const replica = cluster.replica(0)
  const [count, atMs] = [reduced(100_000, 5000), cluster.now + 2000]
  for (let first = 0; first < count; first += 500) await replica.call('many', first, 500, atMs)
  // Each member owns some of these tags. They are due with the backlog, during it, or at once.
  const others = Array.from({ length: 24 }, (_, i): [string, number] => [`{${i}}`, atMs + 40 * (i >> 2)])
  for (const [key, dueMs] of others) await replica.call(...timer(key, dueMs, 'note', key, 'due'))
  await cluster.advance(atMs + 300 - cluster.now)
  for (const key of ['{a}', '{b}', '{c}']) {
    await replica.call(...timer(key, 1, 'note', key, 'due'))
    others.push([key, cluster.now])
  }
  await cluster.advance(250)
  assert.ok(replica.metrics().pendingTimers > count / 4)
  const lateMs = async ([key, dueMs]: (typeof others)[0]) =>
    JSON.parse((await replica.get(key)) as string)[0][1] - dueMs
  const latestMs = Math.max(...(await Promise.all(others.map(lateMs))))
  assert.ok(latestMs <= 60 + count / 600, `${latestMs} ms late`)
  while (replica.metrics().pendingTimers > 0) await cluster.advance(100)
  assert.is(await replica.get('{many}'), `${count}`)
  assert.ok(replica.metrics().instances < count / 24, `${replica.metrics().instances} instances`)
})

test('one that throws or exceeds a limit is kept, logged and counted, and can be retried or deleted', async () => {
  const warnings: object[] = []
  const logger = { info() {}, error() {}, warn: (fields: object) => 'timer' in fields && warnings.push(fields) }
  await using cluster = await testCluster({ machine, logger, allowFailedTimers, maxCommandMemoryBytes: 1 << 20 })
  const db = await connect(cluster.replica(0))
  await db.call(...timer('{g}', 1, 'guarded'))
  await db.call(...timer('large', 1, 'grow', 'large', 900_000))
  await db.call(...timer('later', 2 ** 46, 'count', 'later'))
  await cluster.advance(3000)
  await cluster.restart(1)
  const [large, guarded] = await listed(db, { failed: true })
  assert.match(large as string, /^large: command too large: it needs more than 1048576 bytes of memory/)
  assert.is(guarded, '{g}: not\nopen')
  assert.equal([await listed(db, { failed: false }), (await db.keys()).keys, warnings.length], [['later'], [], 2])
  assert.match(JSON.stringify(warnings), '"timer":"{g}","error":"not\\nopen"')
  assert.match(JSON.stringify(warnings), /"stack":"Error: not\\nopen\\n +at \S*update/)
  for (const one of cluster.replicas) assert.match(one.status().warnings.join(), /2 timer\(s\) failed/)
  const { pendingTimers, failedTimers } = cluster.replica(1).metrics()
  assert.equal([pendingTimers, failedTimers], [1, 2])
  await db.put('{g}open', 'true')
  const changes = [db.retryTimer('{g}'), db.retryTimer('later'), db.deleteTimer('large'), db.deleteTimer('large')]
  assert.equal(await Promise.all(changes), [true, false, true, false])
  await cluster.advance(1000)
  assert.equal([await db.get('{g}'), await listed(db)], ['1', ['later']])
  assert.not.match(cluster.replica(0).status().warnings.join(), /timer/)
})

test('those that need more work than a trial are resent, and one above the limit holds up no other', async () => {
  await using cluster = await testCluster({ machine, replicas: 1, allowFailedTimers, maxCommandWorkMs: 2 })
  const db = await connect(cluster.replica(0))
  const atMs = cluster.now + 1000
  for (const [at, bytes] of [40_000, 1_000_000, 40_000, 1].entries())
    await db.call(...timer(`k${at}`, atMs, 'grow', `k${at}`, bytes))
  await cluster.advance(3000)
  assert.equal((await db.keys()).keys, ['k0', 'k2', 'k3'])
  assert.match((await listed(db)).join(), /^k1: command too large: it needs more than \d+ ms of work[^:]*$/)
  assert.ok((cluster.replica(0).metrics().resends.work as number) > 0)
})

test('in a full store, those that add nothing run or fail, and the others wait for room', async () => {
  await using cluster = await testCluster({ machine, allowFailedTimers, memoryLimitBytes: 1 << 20 })
  const replica = cluster.replica(0)
  const db = await connect(replica)
  const atMs = cluster.now + 20_000
  await db.call(...timer('grows', atMs, 'grow', 'grows', 100_000))
  await db.call(...timer('{r}', atMs, 'repeat', 3))
  await db.call(...timer('{g}', atMs - 1000, 'guarded'))
  await db.put('{r}', '0')
  let count = 0
  for (let bytes = 1 << 18; bytes >= 1; bytes >>= 1) {
    while (await replica.put(`fill${count++}`, 'x'.repeat(bytes)).then(Array.of, () => null));
  }
  await db.call('do', ['{r}'], ['get', '{r}'])
  await cluster.advance(atMs + 30_000 - cluster.now)
  assert.equal([await db.get('{r}'), await listed(db, { failed: false })], ['3', ['grows']])
  assert.is(replica.metrics().failedTimers, 1)
  const attempts = cluster.replicas.reduce((sum, one) => sum + (one.metrics().exceeded.growth as number), 0)
  assert.ok(attempts < 19 + 3 * 20, `${attempts} writes were refused`)
  const warnsOfDelay = () => cluster.replicas.map((one) => /overdue/.test(one.status().warnings.join()))
  assert.equal(warnsOfDelay(), [false, false, false])
  await cluster.skip(31_000)
  assert.equal(warnsOfDelay(), [true, true, true])
  await db.delete('fill0')
  await cluster.advance(4000)
  assert.equal([(await db.get('grows'))?.length, await listed(db, { failed: false })], [100_002, []])
  assert.equal(warnsOfDelay(), [false, false, false])
})

test('one that is due at once is overdue only by its wait, and a skip passes it if it cannot run', async () => {
  await using cluster = await testCluster({ machine, replicas: 1, memoryLimitBytes: 1 << 18 })
  const replica = cluster.replica(0)
  await replica.put('fill', 'x'.repeat(200_000))
  await replica.call(...timer('grows', 1, 'grow', 'grows', 100_000))
  await replica.call(...timer('k', cluster.now + 3_000_000, 'note', 'k', 'due'))
  const startMs = cluster.now
  assert.ok(replica.metrics().timersOverdueMs < 100)
  await cluster.skip(3_600_000)
  assert.is(Math.round(replica.metrics().timersOverdueMs / 1000), 3600)
  assert.is(Math.round((JSON.parse((await replica.get('k')) as string)[0][1] - startMs) / 1000), 3000)
})

test('a job that continues at once is not overdue, but several that lack room are', async () => {
  const step = { keys: () => ['{j}'], update: (tx: Tx) => tx.schedule('{j}', 1, 'step') }
  await using looping = await testCluster({ machine: jsonMachine({ step }) })
  await looping.replica(0).call('step')
  await looping.advance(500)
  for (const one of looping.replicas) assert.ok(one.metrics().timersOverdueMs < 100, `replica ${one.id} of the job`)
  await using full = await testCluster({ machine, memoryLimitBytes: 1 << 18 })
  await full.replica(0).put('fill', 'x'.repeat(200_000))
  for (const key of 'abcdef') await full.replica(0).call(...timer(key, 1, 'grow', key, 100_000))
  await full.advance(2000)
  for (const one of full.replicas) assert.ok(one.metrics().timersOverdueMs > 1900, `full replica ${one.id}`)
})

test('none runs while the cluster is read-only', async () => {
  await using cluster = await testCluster({ machine })
  await cluster.replica(0).call('repeat', 2)
  for (const [isReadOnly, count] of [[true, '1'] as const, [false, '2'] as const]) {
    await cluster.replica(0).change({ kind: 'writes', isReadOnly })
    await cluster.advance(3000)
    assert.is(await cluster.replica(1).get('{r}'), count)
  }
})

type Store = ReturnType<typeof machine.create>

const Y2001 = Date.UTC(2001, 0)

function apply(store: Store, command: Uint8Array, nowMs = Y2001 + 5000): Uint8Array {
  const [bytes, result] = [command.slice(), new ResultBuffer()]
  result.begin()
  store.stamp(bytes, 0, bytes.length, () => nowMs)
  store.apply(bytes, 0, bytes.length, result)
  return result.copy()
}

function storeWith(...calls: readonly (readonly [string, ...unknown[]])[]): Store {
  const store = machine.create()
  for (const [name, ...args] of calls) jsonCall(name, args).parse(apply(store, jsonCall(name, args).command))
  return store
}

const dueIn = (store: Store, cluster = 'plain') => [
  ...store.timers.due(
    () => Y2001 + 9000,
    cluster,
    () => true,
  ),
]

test('a command that fires one has no effect if it is early, repeated or stale', () => {
  const store = storeWith(timer('a', Y2001 + 7000, 'count', 'a'))
  const stale = dueIn(store)[0]?.fire as Uint8Array
  apply(store, jsonCall('do', timer('a', Y2001 + 8000, 'count', 'a').slice(1)).command)
  const fire = dueIn(store)[0]?.fire as Uint8Array
  const hash = store.stateHash()
  for (const nowMs of [0, Y2001 + 7999]) apply(store, fire, nowMs)
  apply(store, stale, Y2001 + 9000)
  assert.is(store.stateHash(), hash)
  for (let i = 0; i < 2; i++) apply(store, fire, Y2001 + 8000)
  assert.is(store.stateHash(), storeWith(['count', 'a']).stateHash())
})

test('from format 19 on, a time in microseconds or after the year 9999 is refused', () => {
  const schedule = (format: number, atMs: number) => {
    const [store, [name, ...args]] = [machine.create(), timer('k', atMs, 'count', 'k')]
    store.versioning.useVersion({ format, machine: 0 })
    jsonCall(name, args).parse(apply(store, jsonCall(name, args).command))
    return store.timers.nextMs
  }
  const lastMs = Date.UTC(10_000, 0) - 1
  assert.is(schedule(19, lastMs), lastMs)
  for (const atMs of [1_800_000_000_000_000, 1000 * Y2001, lastMs + 0.5, Number.MAX_SAFE_INTEGER]) {
    throws(() => schedule(19, atMs), /invalid atMs: must be a time in ms since 1970/)
    assert.is(schedule(18, atMs), Math.ceil(atMs))
  }
})

test('are in the hash, the size and the snapshot, until FLUSHALL', () => {
  const [empty, store] = [storeWith(), storeWith(timer('a', Y2001, 'count', 'a'))]
  const stateOf = (one: Store) => [one.stateHash(), one.stateSum(), one.liveBytes, one.timers.nextMs]
  for (const [at, value] of stateOf(store).entries()) assert.is.not(value, stateOf(empty)[at])
  const [before, capture] = [stateOf(store), store.capture()]
  const whole = Array.from(store.snapshot(), (chunk) => chunk.slice())
  apply(store, dataCommand('flushall', [], [], 3, true))
  assert.equal(stateOf(store), stateOf(empty))
  for (const chunks of [whole, Array.from(capture.chunks, (chunk) => chunk.slice())]) {
    const copy = storeWith(timer('b', 1, 'count', 'b'))
    copy.restore(chunks)
    assert.equal(stateOf(copy), before)
  }
})

test('a shard keeps its own, and refuses one whose command has keys of another shard or is gone', () => {
  const [low, high] = ['b', 'a'].map((tag) => hashSlotOf(Buffer.from(tag))) as [number, number]
  const shard = `plain.slots-0-${high - 1}`
  assert.ok(low < high)
  const both: Step = ['schedule', '{b}both', 1, 'count', '{a}']
  const store = storeWith(timer('{a}', 1, 'count', '{a}'), timer('{b}', Y2001, 'count', '{b}'), [
    'do',
    ['{a}', '{b}'],
    both,
  ])
  store.adoptBackup(shard, 'plain')
  const [foreign, own] = dueIn(store, shard)
  assert.equal([store.timers.pending, foreign?.name, own?.name, own?.refusal], [2, '{b}both', '{b}', null])
  assert.match(foreign?.refusal as string, /the key has hash slot/)
  const other = jsonMachine(STEP_COMMANDS).create()
  other.restore(store.snapshot())
  assert.match(dueIn(other as never)[1]?.refusal as string, /^unknown command count/)
})

test('one whose keys have begun to throw a long message is marked, and does not block the others', async () => {
  let isStrict = false
  const keys = (key: string) => {
    if (isStrict && key === '{k}bad') throw new Error('x'.repeat(5 << 20))
    return [key]
  }
  const set = { keys, update: (tx: Tx, key: string) => tx.put(key, 1) }
  await using cluster = await testCluster({ machine: jsonMachine({ ...STEP_COMMANDS, set }), allowFailedTimers })
  const db = await connect(cluster.replica(0))
  for (const name of ['{k}bad', '{k}good']) await db.call(...timer(name, cluster.now + 1000, 'set', name))
  isStrict = true
  await cluster.advance(1200)
  const errors = (await Array.fromAsync(db.timers())).map(({ error }) => error?.length)
  assert.equal([await db.get('{k}good'), errors], ['1', [256]])
})

test('a user needs roles for the name of a timer', () => {
  const { calls } = storeWith()
  const may = (grant: string, command: Uint8Array) =>
    mayDo(new Roles([parseGrant(grant)]), command, 0, command.length, null, calls)
  const page = Uint8Array.of(Query.timers, ...pageCommand({ prefix: 'a/' }))
  assert.equal([may('read:a/', page), may('read:b/', page)], [true, false])
  for (const { command } of [timerCall('retry', 'a/1'), timerCall('delete', 'a/1')])
    assert.equal([may('write:a/', command), may('read:a/', command), may('write:b/', command)], [true, false, false])
})

test('checkMachine fires them, and finds one that is not deterministic', () => {
  const { pairs } = checkMachine(machine, [
    timer('a', 2 ** 41, 'count', 'a'),
    timer('{g}', 1, 'guarded'),
    ['repeat', 2],
  ])
  assert.is(pairs, 12)
  const random = jsonMachine({
    ...STEP_COMMANDS,
    draw: { keys: () => ['a'], update: (tx) => tx.put('a', Math.random()) },
  })
  throws(() => checkMachine(random, [timer('a', 1, 'draw')]), /the timer "a" leads to another state/)
})

test('the types reject wrong calls of timers, other parameters of keys, and results that are not JSON', () => {
  const keys = (id: string) => [id]
  type Checked = Tx<Record<string, number>, typeof commands>
  const commands = {
    see: { keys, view: (tx: View, id: string) => tx.get(id) },
    end: { keys, update: (tx: Tx, id: string, count: number) => tx.put(id, count) },
    again: {
      keys,
      update(tx: Checked, id: string) {
        tx.schedule(id, 1, 'again', id)
        tx.schedule(id, 1, 'end', id, 1)
        // @ts-expect-error: there is no such command.
        tx.schedule(id, 1, 'edn', id, 1)
        // @ts-expect-error: an argument is missing.
        tx.schedule(id, 1, 'end', id)
        // @ts-expect-error: an argument has another type.
        tx.schedule(id, 1, 'end', id, '1')
        // @ts-expect-error: the command only reads.
        tx.schedule(id, 1, 'see', id)
      },
    },
    arrow: { keys, update: (tx: Checked, id: string) => tx.schedule(id, 1, 'arrow', id) },
  }
  const { command, parse } = jsonCall('again', ['a'])
  throws(() => parse(apply(jsonMachine(commands).create() as never, command)), /a command that writes, got edn/)
  // @ts-expect-error: the first parameters differ.
  jsonMachine({ a: { keys, update: (_: Tx, id: number) => id } })
  // @ts-expect-error: the parameters are swapped.
  jsonMachine({ a: { keys: (id: string, _: number) => [id], read: (_: unknown[], n: number, id: string) => id + n } })
  // @ts-expect-error: a date is not JSON.
  jsonMachine({ a: { keys, update: () => new Date(0) } })
  // @ts-expect-error: neither is a nested map.
  new KeyValueStore({ commands: { a: { keys, run: () => ({ result: { all: [new Map()] } }) } } })
  type Json = string | Json[] | { [name: string]: Json }
  const wrapped = <Commands extends JsonCommands>(given: Commands & CheckedCommands<Commands>) =>
    jsonMachine<Commands>(given)
  wrapped({
    unchecked: { keys, update: (_: Tx, id: unknown) => id },
    narrower: { keys, update: (_: Tx, id: 'a' | 'b', more?: number) => ({ id, more }) },
    shorter: { keys: (id: string, other: string) => [id, other], view: (): Json => 'a' },
    rest: { keys: (...ids: string[]) => ids, view: (_: View, first: string) => [first] as const },
  })
})

test.run()
