import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ChunkReader } from '../../../src/core/base/chunks.ts'
import { deleteCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { KeyOrder } from '../../../src/store/keyspace/key-order.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { KeyspaceMaintenance } from '../../../src/store/keyspace/maintenance.ts'
import { POSITIONS } from '../../../src/store/keyspace/records/hash-index.ts'
import { readKeyspace } from '../../../src/store/keyspace/snapshot.ts'
import { apply } from '../../support/machines/apply.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { some } from '../../support/volumes.ts'
import { text, utf8 } from '../support.ts'

const test = suite('compaction of a keyspace')

const MIB = 1 << 20
const VALUE = Uint8Array.from({ length: 8192 }, (_, at) => at)

function put(keyspace: Keyspace, name: string, length: number, expiresAt = 0): void {
  const key = utf8(name)
  keyspace.put(key, 0, key.length, VALUE, 0, length, expiresAt)
}

function remove(keyspace: Keyspace, name: string): void {
  const key = utf8(name)
  assert.ok(keyspace.remove(key, 0, key.length), name)
}

function assertBounded({ allocatedBytes, liveBytes }: Keyspace): void {
  assert.ok(allocatedBytes <= 1.5 * liveBytes + 4 * MIB, `${allocatedBytes} bytes for ${liveBytes} live ones`)
}

function keyOf({ records }: Keyspace, entry: number): string {
  return text(records.bytes(entry).subarray(records.keyStart(entry), records.valueStart(entry)))
}

for (const survivors of some('shares of surviving keys', [0, 0.02], 1)) {
  test(`16 MiB in 16 value sizes in turn stay bounded without an idle turn, if ${100 * survivors} % survive`, () => {
    const keyspace = new Keyspace()
    const maintenance = new KeyspaceMaintenance([keyspace])
    const random = new Random(1)
    let previous: string[] = []
    for (let size = 256; size < 4096; size += 240) {
      const names = Array.from({ length: Math.floor((16 * MIB) / size) }, (_, i) => `${size}:${i}`)
      const changes = [
        ...previous.map((name) => () => remove(keyspace, name)),
        ...names.map((name) => () => put(keyspace, name, size)),
      ]
      for (const [at, change] of changes.entries()) {
        change()
        if (at % 100 > 0) continue
        maintenance.step(false)
        assertBounded(keyspace)
      }
      assertBounded(keyspace)
      previous = names.filter(() => !random.chance(survivors))
    }
  })
}

test('after a mass deletion, idle steps shrink the records, the index, the expiry heap and the key order', () => {
  const keyspace = new Keyspace()
  const maintenance = new KeyspaceMaintenance([keyspace])
  keyspace.order = new KeyOrder(keyspace.records)
  for (const _ of keyspace.order.build());
  const count = 300_000
  const nameOf = (i: number) => String(i).padStart(6, '0')
  for (let i = 0; i < count; i++) put(keyspace, nameOf(i), 8, 1 + i)
  assertBounded(keyspace)
  for (let i = 0; i < count; i++) if (i % 300 > 0) remove(keyspace, nameOf(i))
  let steps = 0
  for (; maintenance.isDue; steps++) maintenance.step(true)
  assert.ok(steps > 10, `the work took only ${steps} steps`)
  assertBounded(keyspace)
  assert.ok(keyspace.index.allocatedBytes < 100 * keyspace.size, 'index')
  assert.ok(keyspace.order.allocatedBytes < 40 * keyspace.size, 'key order')
  assert.ok(keyspace.records.expiries.allocatedBytes < MIB / 4, 'expiry heap')
})

test('records move beside a snapshot, a scan, the build of the key order, expiry times and prefetched keys', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const keyspace = new Keyspace()
  const model = new Map<string, { readonly length: number; readonly expiresAt: number }>()
  const write = (name: string, maxLength: number) => {
    const entry = { length: random.below(maxLength), expiresAt: random.chance(0.5) ? 1 + random.below(1e6) : 0 }
    put(keyspace, name, entry.length, entry.expiresAt)
    model.set(name, entry)
  }
  const names = Array.from({ length: 20_000 }, (_, i) => `key ${i}`)
  for (const name of names) write(name, 2000)
  const [hash, allocatedBytes] = [keyspace.hash, keyspace.allocatedBytes]
  const snapshot = keyspace.capture().chunks[Symbol.iterator]()
  const chunks: Uint8Array[] = []
  keyspace.order = new KeyOrder(keyspace.records)
  const building = keyspace.order.build()[Symbol.iterator]()
  const scanned: string[] = []
  let position = 0
  const scan = () => {
    const found: number[] = []
    position = keyspace.index.collect(position, found)
    scanned.push(...found.map((entry) => keyOf(keyspace, entry)))
  }
  const stable = names.filter((_, i) => i % 20 === 0)
  for (const [i, name] of names.entries()) {
    if (i % 20 === 0) continue
    remove(keyspace, name)
    model.delete(name)
    if (random.chance(0.05)) write(`new ${i}`, 5000)
    if (position < POSITIONS) scan()
    if (random.chance(0.02)) building.next()
    if (random.chance(0.002)) chunks.push(snapshot.next().value ?? new Uint8Array(0))
    // A deleted record is freed when the snapshot has written it.
    while (keyspace.records.pinnedBytes > MIB) chunks.push(snapshot.next().value)
    if (!random.chance(0.05)) continue
    const key = utf8(random.pick(stable))
    keyspace.prefetched.begin(key, 1)
    keyspace.prefetched.add(keyspace.hashKey, 0, key.length)
    keyspace.prefetch()
    keyspace.compact(random.below(50_000), random.chance(0.5))
    assert.is(keyOf(keyspace, keyspace.find(key, 0, key.length)), text(key), `seed ${seed}`)
  }
  assert.ok(keyspace.allocatedBytes < allocatedBytes / 2, `seed ${seed}: pages were released`)

  for (let step = snapshot.next(); step.done !== true; step = snapshot.next()) chunks.push(step.value)
  const restored = new Keyspace()
  for (const _ of readKeyspace(restored, new ChunkReader(chunks)));
  assert.is(restored.hash, hash, `seed ${seed}`)

  while (position < POSITIONS) scan()
  const stableNames = new Set(stable)
  assert.equal(scanned.filter((name) => stableNames.has(name)).sort(), [...stable].sort(), `seed ${seed}`)

  for (const _ of keyspace.order.build());
  const entries = [...keyspace.order.from(new Uint8Array(0))]
  assert.equal(
    entries.map((entry) => keyOf(keyspace, entry)),
    [...model.keys()].sort(),
    `seed ${seed}`,
  )
  const { records } = keyspace
  for (const entry of entries) {
    const value = records.bytes(entry).subarray(records.valueStart(entry), records.valueEnd(entry))
    assert.equal({ length: value.length, expiresAt: records.expiresAt(entry) }, model.get(keyOf(keyspace, entry)))
    assert.is(Buffer.compare(value, VALUE.subarray(0, value.length)), 0, `seed ${seed}`)
  }
  const timed = entries.filter((entry) => records.expiresAt(entry) > 0)
  const inHeap = timed.map((_, at) => records.expiries.recordAt(at))
  assert.equal(new Set(inHeap), new Set(timed), `seed ${seed}`)
})

test('a store whose collections move during a snapshot behaves like one that never compacts', () => {
  const [store, twin] = [new KeyValueMachine(), new KeyValueMachine()]
  const both = (command: Uint8Array) => assert.equal(apply(store, command), apply(twin, command))
  const add = (i: number, count: number) =>
    both(
      dataCommand(
        'sadd',
        [`set ${i % 60}`],
        Array.from({ length: count }, (_, at) => `${i}/${at}`),
      ),
    )
  const count = 6000
  for (let i = 0; i < count; i++) {
    both(putCommand(`key ${i}`, VALUE.subarray(0, 3000)))
    if (i % 101 === 0) add(i, i % 2 === 0 ? 3 : 500)
  }
  const hash = store.stateHash()
  const snapshot = store.capture().chunks[Symbol.iterator]()
  const chunks: Uint8Array[] = []
  for (let i = 0; i < count; i++) {
    both(deleteCommand(`key ${i}`))
    store.maintenance.step(false)
    if (i % 53 === 0) add(i, 5)
    // The snapshot barely keeps up with the deleted records, which are freed when it has written them.
    if (i % 20 === 0) chunks.push(snapshot.next().value ?? new Uint8Array(0))
  }
  assert.ok(store.allocatedBytes < twin.allocatedBytes / 3)
  assert.equal([store.stateHash(), store.liveBytes], [twin.stateHash(), twin.liveBytes])
  for (let i = 0; i < 60; i++) both(dataCommand('smembers', [`set ${i}`]))
  for (let step = snapshot.next(); step.done !== true; step = snapshot.next()) chunks.push(step.value)
  twin.restore(chunks)
  assert.is(twin.stateHash(), hash)
})

test.run()
