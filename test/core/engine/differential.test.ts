import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { loadEngine, ReferenceEngine } from '../../../src/core/engine/index.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { reduced, rounds, volume } from '../../support/volumes.ts'
import { Pair } from './pair.ts'
import { Reborn } from './reborn.ts'
import { drawShape, type Role, Schedule, type Shape } from './schedule.ts'

const differential = suite('engine: differential')

const OPERATIONS = rounds(reduced(130_000, 16_000))

/** One row has the first role, and the others the second. Edges to a backlog of the latter are omitted (edges.ts). */
function backlogOf(one: Role, others: Role): (random: Random) => Shape {
  return (random) => {
    const [replicas, window] = [2 + random.below(4), random.pick([30, 80])]
    const special = random.below(replicas)
    const roles = Array.from({ length: replicas }, (_, row) => (row === special ? one : others))
    return { ...drawShape(random), replicas, window, roles }
  }
}

for (const [name, firstSeed, draw] of [
  ['fixed shapes', 20_251_121, drawShape],
  ['fresh shapes', freshSeed(), drawShape],
  ['backlogs in which one row writes what the others read', freshSeed(), backlogOf('writer', 'reader')],
  ['backlogs in which one row has barriers', freshSeed(), backlogOf('barrier', 'keys')],
] as const) {
  differential(`wasm and reference return the same results for ${name}, from seed ${firstSeed} on`, async () => {
    const reached = { inComponents: 0, executions: 0, blocked: 0 }
    let operations = 0
    for (let seed = firstSeed; operations < OPERATIONS; seed++) {
      const random = new Random(seed)
      const shape = draw(random)
      const pair = new Pair(await loadEngine({ replicas: shape.replicas }), new ReferenceEngine(shape.replicas))
      const schedule = new Schedule(random, shape, pair)
      try {
        while (pair.calls < shape.operations) schedule.step()
        schedule.drain()
      } catch (error) {
        throw new Error(`seed ${seed}, ${JSON.stringify(shape)}: ${(error as Error).message}`, { cause: error })
      }
      operations += pair.calls
      for (const count of ['inComponents', 'executions', 'blocked'] as const) reached[count] += schedule[count]
    }
    assert.ok(reached.executions > OPERATIONS / 10, `${reached.executions} executions`)
    assert.ok(reached.inComponents > OPERATIONS / 100, `${reached.inComponents} executed in larger components`)
    assert.ok(reached.blocked > OPERATIONS / 1000, `${reached.blocked} blockers`)
    volume('differential engine operations', operations)
  })
}

/**
 * Each pairs an engine that keeps running with one that restarts from its own state, and with the other implementation.
 */
const REBORN = [
  ['wasm', (replicas: number) => loadEngine({ replicas }), (replicas: number) => new ReferenceEngine(replicas)],
  [
    'reference',
    async (replicas: number) => new ReferenceEngine(replicas),
    (replicas: number) => new ReferenceEngine(replicas),
  ],
] as const

for (const [name, open, other] of REBORN) {
  const firstSeed = freshSeed()
  differential(
    `${name}: a restarted engine returns the same results as one that kept running (seed ${firstSeed})`,
    async () => {
      let [operations, rebirths] = [0, 0]
      for (let seed = firstSeed; operations < OPERATIONS / 4; seed++) {
        const random = new Random(seed)
        const shape = drawShape(random)
        const reborn = new Reborn(await open(shape.replicas))
        const pair = new Pair(reborn, other(shape.replicas))
        const schedule = new Schedule(random, shape, pair)
        try {
          while (pair.calls < shape.operations) schedule.step()
          schedule.drain()
        } catch (error) {
          throw new Error(`seed ${seed}, ${JSON.stringify(shape)}: ${(error as Error).message}`, { cause: error })
        }
        operations += pair.calls
        rebirths += reborn.rebirths
      }
      assert.ok(rebirths > OPERATIONS / 1000, `${rebirths} restarts`)
    },
  )
}

differential.run()
