import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { GrowingHashIndex } from '../../../src/store/keyspace/records/hash-index.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { volume } from '../../support/volumes.ts'

const test = suite('hash index')

/** All handles that are found for a hash, each with its bucket. */
function found(index: GrowingHashIndex, hash: number): Map<number, number> {
  const within = index.of(hash)
  const handles = new Map<number, number>()
  for (let at = within.seek(hash, within.home(hash)); at >= 0; at = within.seek(hash, at + 1)) {
    handles.set(within.handle(at), at)
  }
  return handles
}

function sorted(numbers: Iterable<number>): number[] {
  return [...numbers].sort((a, b) => a - b)
}

/** Hashes, many of which have their home in the last buckets or in the same bucket, whatever the number of homes. */
function crowdedHash(random: Random): number {
  if (random.chance(0.5)) return random.below(0x1_0000_0000) | 0
  return random.chance(0.5) ? -1 - random.below(8) : -1 << random.below(12)
}

test('exactly the inserted records are found, while records are added and removed and the index grows', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let operations = 0
  for (const max of [30, 300, 5000]) {
    const index = new GrowingHashIndex(8)
    const model = new Map<number, number>()
    let nextHandle = 0
    for (let round = 0; round < 4 * max; round++, operations++) {
      const notified = `seed ${seed}, at most ${max}, round ${round}`
      const handle = random.below(nextHandle + 1)
      const hash = model.get(handle)
      if (hash !== undefined && random.chance(model.size / max)) {
        index.vacate(hash, found(index, hash).get(handle) as number)
        model.delete(handle)
        assert.not.ok(found(index, hash).has(handle), notified)
      } else {
        const fresh = crowdedHash(random)
        index.insert(fresh, nextHandle)
        model.set(nextHandle, fresh)
        assert.ok(found(index, fresh).has(nextHandle), notified)
        nextHandle++
      }
      assert.is(index.count, model.size, notified)
    }
    assert.equal(sorted(index.handles()), sorted(model.keys()), `seed ${seed}`)
    for (const [handle, hash] of model) assert.ok(found(index, hash).has(handle), `seed ${seed}, handle ${handle}`)
  }
  volume('operations on places', operations)
})

test('rehashing moves a few buckets per insert, not all at once', () => {
  const index = new GrowingHashIndex(1024)
  for (let i = 0; i < 512; i++) index.insert(2 * i, i)
  const allAreFound = () => {
    for (let i = 0; i < 512; i++) assert.ok(found(index, 2 * i).has(i))
  }
  const before = index.of(0)
  index.insert(1, 512)
  assert.is(index.of(1000), before, 'nothing has moved yet')
  allAreFound()
  let inserts = 0
  while (index.of(1000) === before) {
    index.insert(1001, 513 + inserts++)
    assert.is.not(index.of(0), before, 'the first places have moved')
    allAreFound()
  }
  assert.is(index.of(0), index.of(1000))
  assert.ok(inserts > 50 && inserts < 80, `moved with ${inserts} inserts`)
})

test('hashes that are all equal fill the tail, which becomes longer', () => {
  const index = new GrowingHashIndex(16)
  for (let i = 0; i < 1000; i++) index.insert(-1, i)
  assert.is(found(index, -1).size, 1000)
  for (let i = 0; i < 1000; i += 2) index.vacate(-1, found(index, -1).get(i) as number)
  assert.equal(
    sorted(found(index, -1).keys()),
    Array.from({ length: 500 }, (_, i) => 2 * i + 1),
  )
})

test.run()
