import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { volume } from '../../support/volumes.ts'
import { text, utf8 } from '../support.ts'

const test = suite('keyspace')

function put(keyspace: Keyspace, key: string, value: string): void {
  const [keyBytes, valueBytes] = [utf8(key), utf8(value)]
  keyspace.put(keyBytes, 0, keyBytes.length, valueBytes, 0, valueBytes.length)
}

function get(keyspace: Keyspace, key: string): string | undefined {
  const bytes = utf8(key)
  const entry = keyspace.find(bytes, 0, bytes.length)
  return entry < 0
    ? undefined
    : text(keyspace.records.bytes(entry).subarray(keyspace.records.valueStart(entry), keyspace.records.valueEnd(entry)))
}

function remove(keyspace: Keyspace, key: string): boolean {
  const bytes = utf8(key)
  return keyspace.remove(bytes, 0, bytes.length)
}

test('puts and removes of values of all sizes give what a Map gives', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const keyspace = new Keyspace()
  const model = new Map<string, string>()
  const rounds = 60_000
  for (let i = 0; i < rounds; i++) {
    const key = `k${random.below(i < rounds / 2 ? 3000 : 300)}`
    if (random.chance(0.4)) {
      assert.is(remove(keyspace, key), model.delete(key), `seed ${seed}, round ${i}`)
    } else {
      const value = 'v'.repeat(random.below(random.chance(0.02) ? 9000 : 40)) + i
      put(keyspace, key, value)
      model.set(key, value)
    }
    const other = `k${random.below(3000)}`
    assert.is(get(keyspace, other), model.get(other), `seed ${seed}, round ${i}`)
  }
  assert.is(keyspace.size, model.size)
  for (const [key, value] of model) assert.is(get(keyspace, key), value, `seed ${seed}`)
  volume('keyspace operations', rounds)
})

test('keys whose buckets collide are distinguished, also after removals among them', () => {
  const keys: string[] = []
  for (let i = 0; keys.length < 60; i++) {
    hashKey(utf8(`k${i}`))
    if ((hashed.lo & 127) > 120 || (hashed.lo & 127) < 4) keys.push(`k${i}`)
  }
  for (let removed = 0; removed < keys.length; removed++) {
    const keyspace = new Keyspace()
    for (const key of keys) put(keyspace, key, `value of ${key}`)
    const gone = keys.filter((_, i) => i % (removed + 1) === 0)
    for (const key of gone) assert.ok(remove(keyspace, key))
    for (const key of keys) assert.is(get(keyspace, key), gone.includes(key) ? undefined : `value of ${key}`)
  }
})

test('entries are sorted by their keys, shorter ones first where one begins the other', () => {
  const keyspace = new Keyspace()
  for (const key of ['b', 'ab', 'a', 'abc', 'B', 'é']) put(keyspace, key, '')
  const names = keyspace
    .sorted()
    .map((entry) =>
      text(keyspace.records.bytes(entry).slice(keyspace.records.keyStart(entry), keyspace.records.valueStart(entry))),
    )
  assert.equal(names, ['B', 'a', 'ab', 'abc', 'b', 'é'])
})

test.run()
