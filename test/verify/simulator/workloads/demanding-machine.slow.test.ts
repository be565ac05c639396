import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { some } from '../../../support/volumes.ts'
import { drawOptions, type Options } from '../options.ts'
import { failureText } from '../report.ts'
import { DEMANDING } from '../scenarios/storage.ts'
import { runWith } from '../series.ts'
import { ABSENT_CAPABILITIES, demanding, withChanges } from '../variants.ts'

const test = suite('simulated clusters of a demanding state machine')

const DURATION_MS = 2000

async function run(options: Options): Promise<void> {
  const outcome = await runWith(options, [wasmEngine])
  assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
}

for (const [index, absent] of ABSENT_CAPABILITIES.entries()) {
  const capabilities = absent.length === 0 ? 'with all capabilities' : `without ${absent.join(', ')}`
  test(`keep every guarantee over a restart, ${capabilities}`, async () => {
    await run(demanding({ ...DEMANDING.options, seed: freshSeed() + index }, absent))
  })
}

test('keep every guarantee under faults and membership changes, from a fresh seed on', async () => {
  let seed = freshSeed()
  for (const absent of some('capabilities that a simulated machine lacks', ABSENT_CAPABILITIES, 2)) {
    await run(demanding(withChanges(drawOptions(seed++, DURATION_MS)), absent))
  }
})

test.run()
