import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { loadModel } from '../../../../proof/models.ts'
import { type EngineMaker, referenceEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { reduced, rounds, volume } from '../../../support/volumes.ts'
import { Counters } from '../../simulator/counters.ts'
import { counterOf } from './order/conform.ts'
import { conformAtomicReads, conformRawNode, conformRelay, conformSimulation } from './order/runs.ts'

const test = suite('conformance to order.model')

/** Only the Redis port reads several keys without the log, so `confirm` has a test of its own. */
const ACTIONS = [...loadModel('order').actions.keys()].filter((action) => action !== 'confirm')
const EVERY_CASE = [...ACTIONS, 'cycle', 'restart from a checkpoint', 'all facts evaluated']

/**
 * Runs the first seeds, and fails unless they take every action of the model and reach the other cases. At volume 1, it
 * stops as soon as they have.
 */
async function conformAll(run: (seed: number) => Promise<Counters>, count: number, others: string[] = []) {
  const reached = new Counters()
  const missed = () => [...EVERY_CASE, ...others].filter((what) => reached.get(counterOf(what)) === 0)
  for (let seed = 1; seed <= (missed().length > 0 ? count : reduced(count, 0)); seed++) {
    reached.addAll((await run(seed)).entries())
    volume('runs that conform to order.model', 1)
  }
  assert.equal(missed(), [], 'the runs reach every case')
}

test('the cluster of the tests takes every action', () => conformAll(conformRelay, 30))

test('so does RawNode, which also closes epochs', () => conformAll(conformRawNode, 8, ['closing']))

test('so do simulated replicas', () => conformAll(conformSimulation, 20, ['closing']))

test('Redis clients read several keys without the log', async () => {
  for (const seed of [1, 2]) assert.ok((await conformAtomicReads(seed)).get(counterOf('confirm')) > 0)
})

// `npm run simulate` and `core/raw-node/seeds` have the fresh seeds of the other two kinds.
test('the cluster of the tests conforms with fresh seeds', async () => {
  const first = freshSeed()
  for (let seed = first; seed < first + rounds(30); seed++) await conformRelay(seed)
  volume('runs that conform to order.model', rounds(30))
})

/** Executes the first two members of a component in the wrong order. All replicas agree on that order. */
const swappingEngine: EngineMaker = {
  kind: 'reference',
  make(replicas) {
    const engine = referenceEngine.make(replicas)
    const execute = engine.execute.bind(engine)
    engine.execute = () => {
      const order = execute()
      if ((order[0] ?? 0) > 1) order.set([...order.subarray(3, 5), ...order.subarray(1, 3)], 1)
      return order
    }
    return engine
  },
}

test('a step that no rule permits fails with its seed, the step and the rule', async () => {
  const runs = async () => {
    for (let seed = 1; seed <= 30; seed++) await conformRelay(seed, swappingEngine)
  }
  const refusal = await runs().catch(String)
  assert.match(
    `${refusal}`,
    /^Nonconformance: seed \d+, epoch 0, step \d+ \(row \d: apply .*\): the model refuses apply/,
  )
  assert.match(`${refusal}`, /require .* less\(x, Y\)/)
})

test.run()
