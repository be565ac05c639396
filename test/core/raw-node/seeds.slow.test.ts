import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freshSeed } from '../../support/random.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { conformRawNode } from '../../verify/proof/conformance/order/runs.ts'
import { Counters } from '../../verify/simulator/counters.ts'
import { simulate } from './simulation.ts'

const test = suite('RawNode under faults')

const FIRST_SEED = freshSeed()

/** Conformance more than doubles the time of a run, so the later seeds of the full loop go without it. */
const CONFORMING_SEEDS = 200

async function countsOf(seed: number): Promise<[string, number][]> {
  const conforms = seed < FIRST_SEED + CONFORMING_SEEDS
  return conforms ? (await conformRawNode(seed)).entries() : Object.entries(await simulate(seed))
}

test('histories are linearizable and conform to order.model, with 3 and 5 members and both engines', async () => {
  const sums = new Counters()
  for (let seed = FIRST_SEED; seed < FIRST_SEED + reduced(1000, 24); seed++) {
    const counts = await countsOf(seed).catch((error: Error) => {
      error.message = `EPAXOS_SEED=${seed}: ${error.message}`
      throw error
    })
    sums.addAll([...counts, ['seeds', 1]])
  }
  for (const [name, count] of sums.entries()) {
    assert.ok(count > 0, `the runs include ${name}`)
    volume(`RawNode: ${name}`, count)
  }
})

for (const breach of ['lost records', 'no rejoin'] as const)
  test(`with ${breach}, a history is not linearizable`, async () => {
    // In most runs, a member notices the loss first, and stops.
    for (let seed = FIRST_SEED; seed < FIRST_SEED + 2000; seed++) {
      const failure = await simulate(seed, { breach }).then(() => '', String)
      if (failure.includes('not linearizable')) return
    }
    assert.unreachable('the checker has rejected no history')
  })

test.run()
