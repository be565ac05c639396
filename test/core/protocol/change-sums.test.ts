import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ChangeSums } from '../../../src/core/protocol/change-sums.ts'
import { ExecutedSet } from '../../../src/core/protocol/executed.ts'
import { Random } from '../../support/random.ts'

const test = suite('sums of changes')

const SLOTS = 40

test('the sum up to a slot depends neither on the order of execution, nor on checkpoints and truncation', () => {
  const random = new Random(1)
  const changes = Array.from({ length: SLOTS + 1 }, () => (random.chance(0.3) ? 0 : random.below(2 ** 32) | 0))
  const inOrder = new ChangeSums()
  for (let slot = 1; slot <= SLOTS; slot++) inOrder.add(slot, changes[slot] as number, slot)
  for (let round = 0; round < 200; round++) {
    const left = Array.from({ length: SLOTS }, (_, i) => i + 1)
    const executed = new ExecutedSet(1)
    let sums = new ChangeSums()
    while (left.length > 0) {
      const [slot] = left.splice(random.below(Math.min(left.length, 5)), 1) as [number]
      executed.add(0, slot)
      const prefix = executed.prefix(0)
      sums.add(slot, changes[slot] as number, prefix)
      if (random.chance(0.2)) sums.truncate(random.below(prefix + 1))
      if (random.chance(0.2)) sums = restored(sums, executed)
      assert.equal([sums.upTo(prefix), sums.upTo(prefix + 1)], [inOrder.upTo(prefix), null])
      const earlier = random.below(prefix + 1)
      assert.ok([null, inOrder.upTo(earlier)].includes(sums.upTo(earlier)))
    }
  }
})

function restored(from: ChangeSums, executed: ExecutedSet): ChangeSums {
  const [prefix, slots] = [executed.prefix(0), executed.beyond(0)]
  const changes = slots.map((slot) => from.earlyChange(slot))
  const sums = new ChangeSums()
  sums.restore(prefix, from.upTo(prefix) as number, slots, changes)
  return sums
}

test('a change and its inverse do not cancel each other', () => {
  const sums = new ChangeSums()
  sums.add(1, 7, 1)
  sums.add(2, -7, 2)
  assert.is.not(sums.upTo(2), sums.upTo(0))
})

test('truncated sums are gone', () => {
  const sums = new ChangeSums()
  for (const slot of [1, 2, 3]) sums.add(slot, 0, slot)
  sums.truncate(2)
  assert.equal([sums.upTo(1), sums.upTo(2), sums.upTo(3)], [null, 0, 0])
})

test.run()
