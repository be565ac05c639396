// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { latin1 } from '../../../src/core/base/bytes.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { addDecimals, INFINITE } from '../../../src/store/commands/handler/counters.ts'
import {
  isFailure,
  NO_TAG,
  oldValue,
  ResultOutcome,
  readResult,
  readStat,
  readTransactionResult,
} from '../../../src/store/encoding/command-results.ts'
import {
  deleteCommand,
  getCommand,
  incrementCommand,
  MAX_VALUE_BYTES,
  putCommand,
  sequenceCommand,
  statCommand,
  transactionCommand,
} from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { expireCommand, setCommand } from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { apply, applyPart } from '../../support/machines/apply.ts'
import { checkedKeyValueStore } from '../../support/machines/checked-machine.ts'
import { applyMetered } from '../../support/machines/metered.ts'
import { freshSeed, Random } from '../../support/random.ts'
import {
  appendCommand,
  copyCommand,
  flushAllCommand,
  getAndExpireCommand,
  incrementFloatCommand,
  renameCommand,
  setRangeCommand,
} from '../../support/store/data-commands.ts'
import { throws } from '../../support/throws.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { type Entries, randomAction, text } from './string-model.ts'

const test = suite('strings and TTLs')

/** Stamps the command, as the receiving replica does. */
function applyAt(machine: StateMachine, command: Uint8Array, nowMs: number): Uint8Array {
  const stamped = command.slice()
  machine.timestamps?.stamp(stamped, 0, stamped.length, () => nowMs)
  return apply(machine, stamped)
}

function run(machine: StateMachine, command: Uint8Array, nowMs = 1000): string {
  const { outcome, value } = readResult(applyAt(machine, command, nowMs))
  return `${outcome} ${text(value)}`
}

/** The contents of the store, by its own commands. */
function expectEntries(machine: StateMachine, entries: Entries, why: string): void {
  for (const key of ['a', 'b', 'abc', 'x'.repeat(300)]) {
    const stat = readStat(readResult(applyAt(machine, statCommand(key, { value: true }), 1)))
    const entry = entries.get(key)
    assert.is(stat === null, entry === undefined, `${key}, ${why}`)
    if (stat === null || entry === undefined) continue
    assert.is(stat.expiresAt ?? 0, entry.expiresAt, `${key}, ${why}`)
    assert.ok(text(stat.value) === entry.value, `${key}, ${why}`)
  }
}

test('random operations, alone, in sequences and in transactions, do what a plain model does', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let machine = checkedKeyValueStore()
  let entries: Entries = new Map()
  const counts = { alone: 0, sequences: 0, undone: 0 }
  let latestMs = 1_800_000_000_000
  const steps = reduced(20_000, 2000)
  for (let i = 0; i < steps; i++) {
    const why = `seed ${seed}, step ${i}`
    latestMs += random.below(5)
    // Some commands come late.
    const nowMs = random.chance(0.2) ? latestMs - random.below(100) : latestMs
    const actions = Array.from({ length: random.chance(0.6) ? 1 : random.below(6) }, () => randomAction(random, nowMs))
    const before = new Map(entries)
    const expected = actions.map((action) => action.act(entries, nowMs))
    if (actions.length === 1) {
      const [action] = actions as [(typeof actions)[0]]
      const result = readResult(applyAt(machine, action.command, nowMs))
      const said = action.read?.(result) ?? text(result.value)
      assert.equal([result.outcome, said], expected[0], why)
      counts.alone++
    } else {
      // The bytes of a transaction and of a sequence differ only in the code.
      const command = sequenceCommand(actions.map((action) => action.command))
      const isTransaction = random.chance(0.5)
      if (isTransaction) command[0] = transactionCommand({})[0] as number
      const failedAt = isTransaction ? expected.findIndex(([outcome]) => isFailure(outcome)) : -1
      const { outcome, results, failedAt: at } = readTransactionResult(applyAt(machine, command, nowMs))
      assert.is(at, failedAt, why)
      if (failedAt >= 0) {
        entries = before
        counts.undone++
      } else {
        assert.is(outcome, ResultOutcome.done, why)
        const said = results.map((result, j) => [result.outcome, actions[j]?.read?.(result) ?? text(result.value)])
        assert.equal(said, expected, why)
        counts.sequences++
      }
    }
    if (i % 50 === 0) expectEntries(machine, entries, why)
    if (i % 500 > 0) continue
    const copy = checkedKeyValueStore()
    copy.restore(machine.snapshot())
    assert.is(copy.checksums?.stateHash(), machine.checksums?.stateHash(), why)
    machine = copy
  }
  for (const [name, count] of Object.entries(counts)) volume(`string operations: ${name}`, count)
  assert.ok(Math.min(...Object.values(counts)) > steps / 200, `seed ${seed}: ${JSON.stringify(counts)}`)
})

test('a snapshot holds the expiry times at its start; the same state has the same hash whatever its history', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  for (let round = 0; round < reduced(30, 4); round++) {
    const [machine, entries] = [new KeyValueMachine(), new Map() as Entries]
    const step = () => {
      const action = randomAction(random, 5000)
      action.act(entries, 5000)
      applyAt(machine, action.command, 5000)
    }
    for (let i = 0; i < 300; i++) step()
    const then = new Map(entries)
    const hash = machine.stateHash()
    const incremental = machine.capture()
    for (let i = 0; i < 20; i++) step()
    const copy = new KeyValueMachine()
    copy.restore(incremental.chunks)
    expectEntries(copy, then, `seed ${seed}`)
    assert.is(copy.stateHash(), hash)
    const rebuilt = new KeyValueMachine()
    for (const [key, { value, expiresAt }] of then) {
      const ttl = expiresAt === 0 ? {} : { ttl: { atMs: expiresAt } }
      applyAt(rebuilt, setCommand(key, Buffer.from(value, 'latin1'), ttl), 5000)
    }
    assert.is(rebuilt.stateHash(), hash)
  }
})

/** A snapshot from before TTLs existed: `key` is `value`, `other` is `x`. */
const BYTES = `02000000386481cc19600ce2${'03000000050000006b657976616c7565'}${'05000000010000006f7468657278'}`

test('a store without TTLs has the same hash and bytes as before TTLs existed', () => {
  // From format 18 on, the state of the stamps follows: a marker, the era, and two times.
  const stamps = `fcffffff${'00'.repeat(16)}e803000000000000`
  for (const format of [17, 18]) {
    const machine = new KeyValueMachine()
    machine.versioning.useVersion({ format, machine: 0 })
    run(machine, putCommand('key', 'value'))
    run(machine, setCommand('other', 'x', { ttl: { inMs: 5 } }))
    run(machine, expireCommand('other', 'persist'))
    assert.is(machine.stateHash(), 'e20c6019cc816438')
    assert.is(Buffer.concat([...machine.snapshot()]).toString('hex'), format < 18 ? BYTES : BYTES + stamps)
  }
})

test('a delayed command never shortens the TTL that later commands set, whichever commands they are', () => {
  const late: readonly Uint8Array[] = [
    expireCommand('k', { inMs: 800 }),
    setCommand('k', 'v', { ttl: { inMs: 800 } }),
    getAndExpireCommand('k', { inMs: 800 }),
    putCommand('k', 'v', 800),
    transactionCommand({ if: [{ key: 'k', equals: 'v' }], then: [{ put: 'k', value: 'v', ttlMs: 800 }] }),
  ]
  const between: readonly Uint8Array[] = [
    getCommand('k'),
    appendCommand('k', ''),
    setCommand('k', 'v', { ttl: 'keep' }),
    sequenceCommand([renameCommand('k', 'other'), copyCommand('other', 'k')]),
  ]
  for (const [i, command] of late.entries()) {
    for (const [j, other] of between.entries()) {
      const first = new KeyValueMachine()
      const why = `late command ${i} behind ${j}`
      applyAt(first, setCommand('k', 'v', { ttl: { inMs: 800 } }), 1000)
      applyAt(first, expireCommand('k', { inMs: 800 }), 5000)
      applyAt(first, other, 1)
      const machine = new KeyValueMachine()
      machine.restore(first.capture().chunks)
      assert.is(machine.stateHash(), first.stateHash(), why)
      applyAt(machine, command, 1500)
      const stat = readStat(readResult(applyAt(machine, statCommand('k'), 1500)))
      assert.equal([stat?.expiresAt, stat?.remainingMs], [5800, 800], why)
    }
  }
})

test('an expire that keeps the expiry time raises the stamp, and a set that keeps it does not, in each format', () => {
  // The library never sends it, but replicas accept it from any client, and so must agree on its effect.
  const expire = expireCommand('k', null as never)
  for (const format of [13, 17, 18]) {
    const expiryAfter = (command: Uint8Array) => {
      const machine = new KeyValueMachine()
      machine.versioning.useVersion({ format, machine: 0 })
      applyAt(machine, setCommand('k', 'v', { ttl: { inMs: 9000 } }), 1000)
      applyAt(machine, command, 5000)
      applyAt(machine, expireCommand('k', { inMs: 800 }), 1500)
      return machine.expiries.nextMs
    }
    assert.equal([expire, setCommand('k', 'v', { ttl: 'keep' })].map(expiryAfter), [5800, 2300], `format ${format}`)
  }
})

test('a delayed command with an absolute expiry time, or without a TTL, is applied as it is', () => {
  const machine = new KeyValueMachine()
  applyAt(machine, setCommand('k', 'v', { ttl: { inMs: 800 } }), 5000)
  applyAt(machine, expireCommand('k', { atMs: 5100 }), 1500)
  assert.is(machine.expiries.nextMs, 5100)
  applyAt(machine, expireCommand('k', { atMs: 4000 }), 1500)
  assert.is(machine.expiries.nextMs, 4000, 'it expires at the next expiry check')
  applyAt(machine, expireCommand('k', { inMs: 0 }), 1500)
  assert.is(machine.size, 0)
})

test('unchanged: the key has the value and the expiry time that a stat saw, or is still absent', () => {
  const machine = new KeyValueMachine()
  const tag = () => readStat(readResult(applyAt(machine, statCommand('k'), 1)))?.tag ?? NO_TAG
  const holds = (unchanged: Uint8Array) => {
    const command = transactionCommand({ if: [{ key: 'k', unchanged } as never] })
    return readTransactionResult(apply(machine, command)).succeeded
  }
  assert.ok(holds(tag()))
  const seen = [tag()]
  for (const command of [
    putCommand('k', 'one'),
    putCommand('k', 'two'),
    expireCommand('k', { inMs: 50 }),
    expireCommand('k', { inMs: 51 }),
    appendCommand('k', 'x'),
  ]) {
    run(machine, command)
    assert.ok(holds(tag()))
    assert.ok(!seen.some(holds))
    seen.push(tag())
  }
  run(machine, putCommand('k', 'two'))
  assert.ok(holds(seen[2] as Uint8Array), 'the same contents')
})

test('a sequence whose conditions do not hold does nothing; a failure in one is its own', () => {
  const machine = new KeyValueMachine()
  run(machine, putCommand('text', 'x'))
  const operations = [putCommand('a', '1'), incrementCommand('text', 1n), incrementCommand('a', 1n)]
  const unmet = readTransactionResult(apply(machine, sequenceCommand(operations, [{ key: 'text', equals: 'y' }])))
  assert.equal([unmet.outcome, unmet.results.length], [ResultOutcome.unmet, 0])
  assert.is(run(machine, getCommand('a')), '1 ')
  const { results } = readTransactionResult(apply(machine, sequenceCommand(operations)))
  assert.equal(
    results.map(({ outcome }) => outcome),
    [ResultOutcome.done, ResultOutcome.notCounter, ResultOutcome.done],
  )
  assert.is(run(machine, getCommand('a')), '0 2')
})

test('a transaction whose small operations rewrite too many large values changes nothing', () => {
  const machine = new KeyValueMachine()
  run(machine, putCommand('large', new Uint8Array(MAX_VALUE_BYTES)))
  const hash = machine.stateHash()
  const parts = Array.from({ length: 100 }, (_, i) => setRangeCommand('large', i, 'x'))
  assert.is(applyMetered(machine, sequenceCommand(parts), { memory: 24 << 20 }).excess?.resource, 'memory')
  assert.is(machine.stateHash(), hash)
})

/** Counts the iterations over all keys. */
class CountedKeyspace extends Keyspace {
  stats = 0

  override entries(): number[] {
    this.stats++
    return super.entries()
  }
}

test('a clear is atomic beside a snapshot, a watch and the sorted index; a failure restores the keys', () => {
  const keyspace = new CountedKeyspace()
  const keyspaces: Keyspace[] = [keyspace]
  const store = new KeyValueMachine(() => keyspaces.pop() ?? new Keyspace())
  const gone: string[] = []
  const fill = () => {
    for (let i = 0; i < 300; i++) apply(store, putCommand(`k${i}`, `v${i}`))
  }
  fill()
  const { chunks } = store.capture()
  for (const _ of store.queries.order() ?? []);
  const before = store.stateHash()
  const failing = [deleteCommand('k1'), putCommand('text', 'x'), incrementCommand('text')]
  // A sequence fails as a whole only when it exceeds its allowance.
  const large = [...new Array(5)].map(() => getCommand('large'))
  const clearAll = [flushAllCommand(), dataCommand('flushdb', [])]
  const put = putCommand('large', 'x'.repeat(MAX_VALUE_BYTES))
  assert.is(
    applyMetered(store, sequenceCommand([...clearAll, ...failing, put, ...large]), { reply: 4 << 20 }).excess?.resource,
    'reply',
  )
  assert.is(store.stateHash(), before)
  store.watches.changed = (bytes, start, end, value) => void (value === null && gone.push(latin1(bytes, start, end)))
  assert.is(
    readResult(apply(store, sequenceCommand([...clearAll, putCommand('new', '1')]))).outcome,
    ResultOutcome.done,
  )
  assert.equal([store.size, gone.length, keyspace.stats], [1, 300, 0])
  const restored = new KeyValueMachine()
  restored.restore(chunks)
  assert.is(restored.stateHash(), before)
  fill()
  assert.is(apply(store, flushAllCommand()).length > 0 && store.size, 0)
  assert.is(store.stateHash(), new KeyValueMachine().stateHash())
})

test('a clear after other changes in a sequence is rolled back together with them', () => {
  const keyspace = new CountedKeyspace()
  const keyspaces: Keyspace[] = [keyspace]
  const store = new KeyValueMachine(() => keyspaces.pop() ?? new Keyspace())
  const ttl = { inMs: 5000 }
  for (const key of ['a', 'b', 'c']) applyAt(store, setCommand(key, 'old', { ttl }), 1)
  const before = store.stateHash()
  const steps = [
    ...[putCommand('a', 'new'), deleteCommand('b'), putCommand('d', '1'), flushAllCommand()],
    ...[putCommand('c', 'again'), flushAllCommand(), putCommand('e', '1'), putCommand('e', '2')],
  ]
  const large = [putCommand('large', 'x'.repeat(MAX_VALUE_BYTES)), ...new Array(5).fill(getCommand('large'))]
  assert.is(applyMetered(store, sequenceCommand([...steps, ...large]), { reply: 4 << 20 }).excess?.resource, 'reply')
  assert.equal([store.stateHash(), store.size, store.expiries.nextMs], [before, 3, 5001])
  const notified: string[] = []
  store.watches.changed = (bytes, start, end, value, from, to) =>
    void notified.push(`${latin1(bytes, start, end)} ${value ? latin1(value, from, to) : 'gone'}`)
  assert.is(readResult(apply(store, sequenceCommand(steps))).outcome, ResultOutcome.done)
  const last = new Map(notified.map((change) => change.split(' ') as [string, string]))
  assert.equal([...last].sort(), [
    ['a', 'gone'],
    ['b', 'gone'],
    ['c', 'gone'],
    ['d', 'gone'],
    ['e', '2'],
  ])
  assert.equal([store.size, store.expiries.nextMs, keyspace.stats], [1, Number.POSITIVE_INFINITY, 0])
  const same = new KeyValueMachine()
  apply(same, putCommand('e', '2'))
  assert.is(store.stateHash(), same.stateHash())
})

test('below format 17, the flush that the Redis port tries first declines if it would have to visit many keys', () => {
  const store = new KeyValueMachine()
  store.versioning.useVersion({ format: 16, machine: 0 })
  for (let i = 0; i < 20_000; i++) apply(store, putCommand(`k${i}`, ''))
  apply(store, putCommand(Uint8Array.of(0xff, 1, 2), ''))
  const before = store.stateHash()
  assert.is(run(store, dataCommand('tryflushdb', [])), '0 :0\r\n')
  assert.is(store.stateHash(), before)
  apply(store, deleteCommand('k0'))
  assert.is(run(store, dataCommand('tryflushdb', [])), '0 :1\r\n')
  assert.is(store.size, 1)
})

test('the flush that declines because the keys are long is charged for weighing them', () => {
  const store = new KeyValueMachine()
  store.versioning.useVersion({ format: 16, machine: 0 })
  const count = 2600
  for (let i = 0; i < count; i++) apply(store, putCommand(`${i}`.padEnd(8192, 'k'), ''))
  apply(store, putCommand(Uint8Array.of(0xff, 1, 2), ''))
  assert.is(run(store, dataCommand('tryflushdb', [])), '0 :0\r\n')
  assert.ok(meter.work > 10 * count, `${meter.work} ns`)
})

test('each write of a long key is charged for the comparisons in the sorted indexes', () => {
  const store = new KeyValueMachine()
  const key = 'k'.repeat(8192)
  const addField = (name: string) => dataCommand('hset', [key], [name, ''])
  const workOf = (command: Uint8Array) => {
    apply(store, command)
    return meter.work
  }
  const works = [putCommand(key, ''), deleteCommand(key), addField('a')].map(workOf)
  // The second change of a small collection is charged in another way.
  works.push(workOf(sequenceCommand([addField('b'), addField('c')])) - workOf(sequenceCommand([addField('d')])))
  for (const work of works) assert.ok(work > 16 * key.length, works.join())
  // A timer that moves takes two searches.
  const [added = 0, moved = 0] = ['5000', '6000'].map((timeMs) => {
    applyAt(store, dataCommand('hpexpireat', [key], [timeMs, 'fields', '1', 'a']), 1000)
    return meter.work
  })
  assert.ok(moved > added + 16 * key.length, `${added}, ${moved}`)
})

test('keys that were prefetched before a clear are looked up again', () => {
  const store = new KeyValueMachine()
  const value = 'v'.repeat(3000)
  for (let i = 0; i < 1000; i++) apply(store, putCommand(`k${i}`, value))
  const commands = [
    flushAllCommand(),
    putCommand('other', value),
    getCommand('k999'),
    putCommand('k999', 'new'),
    getCommand('k999'),
  ]
  const bytes = Buffer.concat(commands)
  const ends = commands.map((_, i) => Buffer.concat(commands.slice(0, i + 1)).length)
  const ranges = commands.map((command, i) => [(ends[i] as number) - command.length, ends[i] as number] as const)
  store.prefetch(bytes, Int32Array.from(ranges.flat()), commands.length)
  const results = ranges.map(([start, end]) => readResult(applyPart(store, bytes, start, end) as Uint8Array))
  assert.equal(
    results.map(({ outcome }) => outcome),
    [ResultOutcome.done, ResultOutcome.done, ResultOutcome.absent, ResultOutcome.done, ResultOutcome.done],
  )
  assert.is(store.size, 2)
})

test('decimals are added exactly, and written without an exponent', () => {
  for (const [one, other, sum] of [
    ['0.1', '0.2', '0.3'],
    ['3.0e3', '200', '3200'],
    ['10.50', '0.1', '10.6'],
    ['5.0e3', '2.0e2', '5200'],
    ['1', '-1.1', '-0.1'],
    ['0.02439024390243902', '-0.024390243902439025', '0'],
    ['17179869184', '1.5', '17179869185.5'],
    ['1e-30', '-.5', '-0.5'],
    ['1', 'inf', INFINITE],
    ['1e400', '1', INFINITE],
    ['1e9999', '-1e-9999', INFINITE],
    ['', '1', null],
    [' 1', '1', null],
    ['1', 'nan', null],
    ['1', '1 ', null],
    ['1', '.', null],
    ['1', '1'.repeat(256), null],
  ] as const) {
    assert.is(addDecimals(one, other), sum, `${one} + ${other}`)
  }
  const machine = new KeyValueMachine()
  assert.is(run(machine, incrementFloatCommand('f', '1.25')), '0 $4\r\n1.25\r\n')
  assert.is(run(machine, incrementFloatCommand('f', '-1.25')), '0 $1\r\n0\r\n')
})

test('a set returns the old value, and distinguishes empty from absent; a TTL needs the agreed time', () => {
  const machine = new KeyValueMachine()
  const old = (value: string) => {
    const result = oldValue(readResult(applyAt(machine, setCommand('k', value, { returnOld: true }), 1)))
    return result === null ? null : text(result)
  }
  assert.equal([old(''), old('x'), old('y')], [null, '', 'x'])
  const stamp = (command: Uint8Array) => machine.stamp(command, 0, command.length, () => null)
  throws(() => stamp(setCommand('k', 'v', { ttl: { inMs: 1 } })), 'clock')
  throws(() => stamp(sequenceCommand([getCommand('k'), expireCommand('k', { atMs: 1 })])), 'clock')
  stamp(sequenceCommand([setCommand('k', 'v', { ttl: 'keep' }), expireCommand('k', 'persist')]))
  stamp(sequenceCommand([statCommand('k', { time: false })]))
  throws(() => stamp(sequenceCommand([statCommand('k')])), 'clock')
  throws(() => stamp(transactionCommand({ then: [{ ttl: 'k' }] })), 'clock', 'a transaction is not done by halves')
})

test.run()
