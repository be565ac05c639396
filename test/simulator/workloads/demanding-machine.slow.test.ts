import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../support/random.ts'
import { rounds } from '../../support/volumes.ts'
import { drawOptions } from '../options.ts'
import { failureText } from '../report.ts'
import { runWith } from '../series.ts'
import { ABSENT_CAPABILITIES, demanding, withChanges } from '../variants.ts'

const test = suite('simulated clusters of a demanding state machine')

const DURATION_MS = 1500

/** Larger clusters take much longer, and are left to the campaign. */
const REPLICAS = 3

for (const [index, absent] of ABSENT_CAPABILITIES.entries()) {
  test(`keep every guarantee ${absent.length === 0 ? 'with all capabilities' : `without ${absent}`}`, async () => {
    let seed = freshSeed() + 1000 * index
    for (let round = 0; round < rounds(1); round++, seed++) {
      while (drawOptions(seed).replicas !== REPLICAS) seed++
      const options = withChanges(drawOptions(seed, DURATION_MS))
      const checkpoints = { ...options.checkpoints, minBytes: 100 }
      const outcome = await runWith(demanding({ ...options, checkpoints }, absent), [wasmEngine])
      assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
    }
  })
}

test.run()
