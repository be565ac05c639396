import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { IncrementalSnapshot } from '../../../src/consensus/execution/machine.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { latin1 } from '../../../src/core/base/bytes.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { putCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { freshSeed, Random } from '../../support/random.ts'

const test = suite('the flush of one database')

const NOTHING = new Uint8Array(0)

function open(): { client: LocalClient; store: KeyValueMachine; keyspace: Keyspace } {
  const made: Keyspace[] = []
  const store = new KeyValueMachine(() => made[made.push(new Keyspace()) - 1] as Keyspace)
  return { client: new LocalClient(store), store, keyspace: made[0] as Keyspace }
}

function put(store: KeyValueMachine, key: Uint8Array): void {
  const [command, result] = [putCommand(key, 'v'), new ResultBuffer()]
  result.begin()
  store.apply(command, 0, command.length, result)
}

/** Writes `count` keys to a database, much faster than commands would. */
function fill(keyspace: Keyspace, database: number, count: number, valueBytes = 1, name = 'k'): void {
  const value = new Uint8Array(valueBytes)
  for (let i = 0; i < count; i++) {
    const key = Buffer.from(`${database === 0 ? '' : String.fromCharCode(0xff, database)}${name}${i}`, 'latin1')
    keyspace.put(key, 0, key.length, value, 0, valueBytes)
  }
}

function listed({ watches }: KeyValueMachine): string[] {
  const keys: string[] = []
  for (const _ of watches.order() ?? []);
  watches.each(NOTHING, NOTHING, (bytes, start, end) => keys.push(latin1(bytes, start, end)) > 0)
  return keys
}

function totalsOf(store: KeyValueMachine): unknown[] {
  return [store.stateHash(), store.liveBytes, store.size, store.unnamedKeys, store.databases]
}

function restored(chunks: Iterable<Uint8Array>): KeyValueMachine {
  const store = new KeyValueMachine()
  store.restore(chunks)
  return store
}

function commandOf(random: Random): string {
  const [key, other, database] = [`k${random.below(12)}`, `k${random.below(12)}`, random.below(3)]
  const [value, ttl] = ['v'.repeat(random.pick([1, 20, 300, 5000])), 1 + random.below(300)]
  return random.pick([
    `select ${database}`,
    `set ${key} ${value}`,
    `set ${key} ${value} px ${ttl}`,
    `set locks/${key} ${value}`,
    `get ${key}`,
    `del ${key} ${other}`,
    `pexpire ${key} ${ttl}`,
    `rpush ${key} ${value} ${value}`,
    `hset ${key} f ${value}; hpexpire ${key} ${ttl} fields 1 f`,
    `rename ${key} ${other}`,
    `move ${key} ${database}`,
    'dbsize',
    'keys *',
    `multi; scan ${random.below(2 ** 32)} count 3; exec`,
  ])
}

test('a store that frees flushed keys later equals one that deletes each key at once', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  for (let run = 0; run < 12; run++) {
    const [late, prompt] = [open(), open()]
    let snapshot: { of: IncrementalSnapshot; left: Iterator<Uint8Array>; read: Uint8Array[]; at: unknown } | null = null
    for (let step = 0; step < 400; step++) {
      const where = `seed ${seed}, run ${run}, step ${step}`
      const choice = random.below(40)
      if (choice < 2) {
        assert.is(late.client.say('flushdb'), '+OK')
        prompt.client.say('multi; flushdb; exec')
      } else if (choice < 3) late.keyspace.sweep(random.below(100))
      else if (choice < 4) assert.equal(listed(late.store), listed(prompt.store), where)
      else if (choice < 5) {
        const unnamed = Uint8Array.of(0xff, random.pick([0, 20]), 1)
        for (const { store } of [late, prompt]) put(store, unnamed)
      } else if (choice < 7) {
        late.keyspace.attempt(() => {
          for (let left = 3; left > 0; left--) fill(late.keyspace, random.below(3), 4, 300)
          if (random.below(4) === 0) late.keyspace.clear()
          return false
        })
      } else if (choice < 10 && snapshot === null) {
        const of = late.store.capture()
        snapshot = { of, left: of.chunks[Symbol.iterator](), read: [], at: totalsOf(prompt.store) }
      } else if (choice < 9 && snapshot !== null) {
        const { done, value } = snapshot.left.next()
        if (done) assert.equal(totalsOf(restored(snapshot.read)), snapshot.at, where)
        else snapshot.read.push(value.slice())
        if (done) snapshot = null
      } else {
        const command = random.below(300) === 0 ? 'flushall' : commandOf(random)
        const [got, expected] = [late, prompt].map(({ client }) => {
          client.nowMs++
          const reply = client.say(command)
          return command === 'keys *' ? reply.split(' ').sort() : [reply, meter.work]
        })
        assert.equal(got, expected, `${where}: ${command.slice(0, 40)}`)
      }
      assert.is(JSON.stringify(totalsOf(late.store)), JSON.stringify(totalsOf(prompt.store)), where)
    }
    snapshot?.of.release()
    assert.equal(Buffer.concat([...late.store.snapshot()]), Buffer.concat([...prompt.store.snapshot()]))
    while (late.store.maintenance.isDue) late.store.maintenance.step(true)
    const [got, expected] = [late, prompt].map(({ store, keyspace }) => {
      return [...totalsOf(store), keyspace.index.count, store.largeCollections, store.expiries.nextMs]
    })
    assert.equal(got, expected, `seed ${seed}, run ${run}`)
  }
})

test('a snapshot has the keys of its start while records move, and the database is flushed again', () => {
  const { store, keyspace } = open()
  fill(keyspace, 0, 10)
  fill(keyspace, 2, 3000, 2000)
  for (let part = 0; part < 30; part++) {
    fill(keyspace, 1, 20, 1, `old${part}-`)
    fill(keyspace, 2, 100, 2000, `part${part}-`)
  }
  keyspace.flush(1)
  for (let part = 0; part < 30; part++) {
    fill(keyspace, 1, 10, 1, `new${part}-`)
    fill(keyspace, 2, 100, 2000, `later${part}-`)
  }
  const removed = keyspace.entries().filter((entry) => keyspace.records.valueLength(entry) === 2000)
  for (const entry of removed) {
    const { records } = keyspace
    const key = records.bytes(entry).slice(records.keyStart(entry), records.valueStart(entry))
    keyspace.remove(key, 0, key.length)
  }
  const [before, bytes] = [totalsOf(store), keyspace.allocatedBytes]
  const snapshot = store.capture()
  keyspace.compact(1 << 19, true)
  assert.ok(keyspace.allocatedBytes < bytes && keyspace.flushed?.count === 600)
  assert.equal(totalsOf(store), before)
  keyspace.flush(1)
  while (store.maintenance.isDue) store.maintenance.step(true)
  assert.equal(totalsOf(restored(Array.from(snapshot.chunks, (chunk) => chunk.slice()))), before)
  assert.equal([store.size, keyspace.index.count], [10, 10])
})

test('flushed keys and fields do not expire', () => {
  const { client, store } = open()
  client.say('set other v; select 1; set a v px 10; hset h f v; hpexpire h 10 fields 1 f; flushdb')
  assert.equal([...store.expiries.due(client.nowMs + 20, () => true)], [null, null])
  assert.is(store.expiries.nextMs, Number.POSITIVE_INFINITY)
})

test('no step of a large flush frees many keys, and writes that refill the database free them faster', () => {
  const { client, store, keyspace } = open()
  fill(keyspace, 0, 10)
  fill(keyspace, 1, 30_000)
  keyspace.recent.begin(0, 0, 1)
  assert.is(client.say('select 1; flushdb; dbsize'), ':0')
  assert.equal([keyspace.index.count, keyspace.recent.bytes], [30_010, 0])
  store.maintenance.step(true)
  assert.ok(keyspace.index.count > 28_000 && keyspace.index.count < 30_000, `${keyspace.index.count}`)
  // Only a listing that would have to skip the flushed keys waits for them.
  for (const _ of store.watches.order(Buffer.from('k')) ?? []);
  assert.ok(keyspace.index.count > 28_000)
  assert.is(listed(store).length, 10)
  assert.ok(keyspace.index.count <= 20_010)
  for (let part = 0; part < 30; part++) {
    fill(keyspace, 1, 500, 1, `new${part}-`)
    store.maintenance.step(false)
  }
  assert.equal([keyspace.flushed, keyspace.index.count], [null, 15_010])
})

test.run()
