import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Batch } from '../../../src/core/protocol/messages.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { prepareLua } from '../../../src/server/redis/scripting/lua.ts'
import { interferes } from '../../../src/testing/check/commands.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { checkedBatches } from './checked-batches.ts'
import { Replica } from './support.ts'

const test = suite('the check of expiries')

test.before(prepareLua)

test('gives the same results in all orders that keep interfering batches in theirs', () => {
  const random = new Random(freshSeed())
  const batches = [...checkedBatches(random, new KeyValueStore(), 4000)]
  const shuffled: Batch[] = []
  for (const batch of batches) {
    let at = shuffled.length
    while (at > 0 && random.chance(0.9) && !interferes(shuffled[at - 1]?.footprint as Uint32Array, batch.footprint))
      at--
    shuffled.splice(at, 0, batch)
  }
  const [first, second] = [new Replica(new KeyValueStore()), new Replica(new KeyValueStore())]
  const results = new Map(batches.map((batch) => [batch, first.execute(batch)]))
  for (const batch of shuffled) assert.equal(second.execute(batch), results.get(batch))
  assert.is(second.executor.stateHash(), first.executor.stateHash())
})

test.run()
