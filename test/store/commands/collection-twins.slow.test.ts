import * as assert from 'uvu/assert'
import { NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { ErrorCode } from '../../../src/core/base/errors.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Collection, collectionAt, sizeOf } from '../../../src/store/keyspace/collection.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { entryOf } from '../../../src/store/tree/entries.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { suite } from '../../support/suite.ts'
import { throws } from '../../support/throws.ts'
import { reduced, volume } from '../../support/volumes.ts'

/** Stores with equal contents and different layouts: nothing that a client or another replica sees may differ. */
const test = suite('collections in different layouts')

const NOW_MS = 1_700_000_000_000

/** Draws commands that move collections across the inline limit, and split and merge their leaves. */
function drawCommand(random: Random): Uint8Array {
  const n = (below: number) => String(random.below(below))
  const member = () => `m${n(600)}`
  const value = () => n(3).repeat(random.chance(0.03) ? random.below(5000) : random.pick([1, 8, 40]))
  const some = (one: () => readonly string[]) => Array.from({ length: random.pick([1, 1, 3, 40, 150]) }, one).flat()
  const [list, hash, set, zset, stream] = [...'lhszx'].map((type) => () => `${type}${n(2)}`) as [
    Key,
    Key,
    Key,
    Key,
    Key,
  ]
  const any = random.pick([list, hash, set, zset, stream])
  const side = () => random.pick(['left', 'right'])
  const choices: readonly (() => readonly [name: string, keys: string[], ...args: string[]])[] = [
    () => [random.pick(['lpush', 'rpush']), [list()], ...some(() => [value()])],
    () => [random.pick(['lpush', 'rpush']), [list()], ...some(() => [value()])],
    () => [random.pick(['lpop', 'rpop']), [list()], n(40)],
    () => ['lmove', [list(), list()], side(), side()],
    () => ['linsert', [list()], 'before', value(), value()],
    () => ['lset', [list()], n(100), value()],
    () => ['lrem', [list()], random.pick(['0', '2', '-2', '30', '-30']), value()],
    () => ['ltrim', [list()], n(40), `-${1 + random.below(40)}`],
    () => ['lrange', [list()], n(100), n(300)],
    () => ['hset', [hash()], ...some(() => [member(), value()])],
    () => ['hdel', [hash()], ...some(() => [member()])],
    () => ['hpexpire', [hash()], `${1 + random.below(50)}`, 'fields', '3', member(), member(), member()],
    () => ['hlapse', [hash()], `${NOW_MS + random.below(50)}`],
    () => ['hscan', [hash()], n(2 ** 31), 'count', '30'],
    () => ['hrandfield', [hash()], '5', 'withvalues'],
    () => ['sadd', [set()], ...some(() => [member()])],
    () => ['spop', [set()], n(60)],
    () => ['sscan', [set()], n(2 ** 31)],
    () => [random.pick(['sunionstore', 'sdiffstore', 'sinterstore']), [set(), set(), set()]],
    () => ['zadd', [zset()], ...some(() => [n(1000), member()])],
    () => ['zadd', [zset()], ...some(() => [n(1000), member()])],
    () => ['zremrangebyscore', [zset()], n(1000), n(1000)],
    () => ['zpopmin', [zset()], n(30)],
    () => ['zrange', [zset()], n(100), n(200), 'withscores'],
    () => ['zrangestore', [zset(), zset()], n(20), '-1'],
    () => ['xadd', [stream()], '*', 'field', value().padEnd(300)],
    () => ['xadd', [stream()], '*', 'field', value()],
    () => ['xtrim', [stream()], 'maxlen', n(60)],
    () => ['xgroup|create', [stream()], 'group', '0', 'mkstream'],
    () => ['xreadgroup', [stream()], 'group', 'group', `c${n(2)}`, 'count', '9', 'streams', '>'],
    () => ['xautoclaim', [stream()], 'group', `c${n(2)}`, '0', '0'],
    () => ['memory|usage', [any()]],
    () => ['pexpire', [any()], n(1_000_000)],
    () => (random.chance(0.8) ? ['copy', [any(), any()], 'replace'] : ['rename', [any(), any()]]),
    () => (random.chance(0.03) ? ['flushall', []] : random.chance(0.3) ? ['del', [any()]] : ['persist', [any()]]),
  ]
  const [name, keys, ...args] = random.pick(choices)()
  return dataCommand(name, keys, args)
}

type Key = () => string

/** Draws a command, or a sequence of them, with its time and seeds. */
function drawStamped(random: Random, store: KeyValueMachine): Uint8Array {
  const several = () => Array.from({ length: 1 + random.below(25) }, () => drawCommand(random))
  const command = random.chance(0.85) ? drawCommand(random) : sequenceCommand(several())
  store.stamp(command, 0, command.length, () => NOW_MS)
  return command
}

/** Returns everything that other replicas must agree on, except for the entries themselves. */
function run(store: KeyValueMachine, command: Uint8Array, allowance = NO_LIMITS): string {
  const result = new ResultBuffer()
  result.begin()
  result.allowance = allowance
  store.apply(command, 0, command.length, result)
  return `${meter.work} ${meter.memory} ${stateOf(store)} ${Buffer.from(result.copy()).toString('latin1')}`
}

const stateOf = (store: KeyValueMachine) => `${store.stateHash()} ${store.liveBytes} ${store.expiries.nextMs}`
const bytesOf = (store: KeyValueMachine) => Buffer.concat([...store.snapshot()])

function restored(chunks: Iterable<Uint8Array>): KeyValueMachine {
  const store = new KeyValueMachine()
  store.restore(chunks)
  return store
}

function seeded(): { random: Random; store: KeyValueMachine; where: string } {
  const seed = freshSeed()
  const random = new Random(seed)
  const store = new KeyValueMachine(undefined, null, () => random.below(2 ** 30) / 2 ** 30)
  store.hashing.setKey(random.below(2 ** 30), random.below(2 ** 30))
  return { random, store, where: `EPAXOS_SEED=${seed}` }
}

test('a twin that is restored between commands has the same replies, charges, sizes, hashes and snapshots', () => {
  const { random, store, where } = seeded()
  const rounds = reduced(1200, 400)
  for (let round = 0; round < rounds; round++) {
    const twin = restored(store.snapshot())
    const command = drawStamped(random, store)
    assert.ok(run(twin, command) === run(store, command), `${where} round ${round}`)
    assert.is(store.largeCollections, twin.largeCollections, `${where} round ${round}`)
    if (round % 10 === 0) assert.ok(bytesOf(twin).equals(bytesOf(store)), `${where} round ${round}: snapshots`)
  }
  volume('commands against a restored twin', rounds)
})

test('wherever the meter stops a command, the store equals one that never ran it', () => {
  const { random, store, where } = seeded()
  const model = restored(store.snapshot())
  let stopped = 0
  const rounds = reduced(2000, 700)
  for (let round = 0; round < rounds; round++) {
    const command = drawStamped(random, store)
    const before = stateOf(model)
    const expected = run(model, command)
    const work = random.below(Math.ceil(meter.work))
    let found = run(store, command, { ...NO_LIMITS, work })
    // Commands that only delete are not limited.
    if (found !== expected) {
      assert.is(stateOf(store), before, `${where} round ${round}`)
      found = run(store, command)
      stopped++
    }
    assert.ok(found === expected, `${where} round ${round}`)
    assert.is(store.largeCollections, model.largeCollections, `${where} round ${round}`)
    if (round % 50 === 0) assert.ok(bytesOf(model).equals(bytesOf(store)), `${where} round ${round}: snapshots`)
  }
  assert.ok(stopped > rounds / 2, `${stopped} were stopped`)
  volume('commands stopped by the meter', stopped)
})

test('an incremental snapshot has the state at its start, whatever is changed or rolled back while it is read', () => {
  const { random, store, where } = seeded()
  const filler = Array.from({ length: 2000 }, (_, i) => `${i}`.padEnd(100))
  const rounds = reduced(25, 8)
  for (let round = 0; round < rounds; round++) {
    run(store, dataCommand('ltrim', ['l0'], ['0', '100']))
    run(store, dataCommand('rpush', ['l0'], filler))
    const expected = bytesOf(store)
    const change = () => {
      const allowance = random.chance(0.3) ? { ...NO_LIMITS, work: random.below(50_000) } : NO_LIMITS
      for (let left = random.below(12); left > 0; left--) run(store, drawStamped(random, store), allowance)
    }
    const snapshot = store.capture()
    const chunks: Uint8Array[] = []
    const isAbandoned = random.chance(0.2)
    change()
    for (const chunk of snapshot.chunks) {
      chunks.push(chunk)
      change()
      if (isAbandoned) break
    }
    snapshot.release()
    if (!isAbandoned) assert.ok(bytesOf(restored(chunks)).equals(expected), `${where} round ${round}`)
  }
  volume('snapshots of changing collections', rounds)
})

test('a huge collection is written and restored in small steps, and is in no snapshot once it is deleted', () => {
  const store = new KeyValueMachine()
  const elements = Array.from({ length: 1000 }, (_, i) => `${i}`.padEnd(100))
  for (let i = 0; i < 50; i++) run(store, dataCommand('rpush', ['list'], elements))
  const snapshot = store.capture()
  run(store, dataCommand('del', ['list']))
  assert.ok(snapshot.waitingBytes < 1000, `${snapshot.waitingBytes} bytes were copied`)
  const chunks = [...snapshot.chunks]
  assert.ok(chunks.every(({ length }) => length < 128 << 10))
  const other = new KeyValueMachine()
  const { steps, finish } = other.beginRestore(chunks)
  assert.ok([...steps].length > 100)
  finish()
  assert.is(other.sizeOf(Buffer.from('list'), 'list'), 50_000)
  assert.equal([store.liveBytes, store.largeCollections, bytesOf(store)], [0, 0, bytesOf(new KeyValueMachine())])
})

test('a snapshot with any byte of a collection changed is refused', () => {
  const store = new KeyValueMachine()
  run(store, dataCommand('hset', ['small'], ['field', 'value', 'other', '']))
  run(store, dataCommand('rpush', ['large'], new Array(70).fill('e')))
  const bytes = bytesOf(store)
  for (let at = 0; at < bytes.length; at++) {
    for (const bit of [1, 0x80]) {
      const changed = Uint8Array.from(bytes, (byte, index) => (index === at ? byte ^ bit : byte))
      throws(() => restored([changed]), ErrorCode.corrupt)
    }
  }
})

test('a transaction that changes a small collection very often retains few of its records', () => {
  const store = new KeyValueMachine()
  run(store, dataCommand('hset', ['a'], ['data', 'x'.repeat(2500)]))
  run(store, dataCommand('copy', ['a', 'b']))
  const before = store.allocatedBytes
  const changes = Array.from({ length: 1000 }, (_, i) => dataCommand('hincrby', ['ab'[i % 2] as string], ['n', '1']))
  const command = sequenceCommand(changes)
  store.stamp(command, 0, command.length, () => NOW_MS)
  assert.match(run(store, command), ':500\r\n')
  assert.is(store.allocatedBytes, before)
})

test('a nested attempt that fails keeps what the attempt around it has done to the same small collection', () => {
  const keyspace = new Keyspace()
  const key = Buffer.from('list')
  const push = (times: number) => {
    for (let left = times; left > 0; left--) {
      const list = collectionAt(keyspace, key, 'list') ?? Collection.make(keyspace, key, 'list')
      list.elements.insert(0, entryOf(null, key))
      list.save()
    }
    return true
  }
  keyspace.attempt(() => push(4) && !keyspace.attempt(() => !push(4)) && push(1))
  assert.is(sizeOf(keyspace, key, 'list'), 5)
})

test('a range of millions of bytes is removed with little work and memory', () => {
  const store = new KeyValueMachine()
  const elements = Array.from({ length: 1000 }, (_, i) => `element ${i}`)
  for (let i = 0; i < 200; i++) run(store, dataCommand('rpush', ['list'], elements))
  const trim = sequenceCommand([dataCommand('ltrim', ['list'], ['100000', '100009'])])
  run(store, trim, { ...NO_LIMITS, work: 5e6, memory: 100_000 })
  assert.is(store.sizeOf(Buffer.from('list'), 'list'), 10)
})

test.run()
