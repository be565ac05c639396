import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { reduced, rounds } from '../../../support/volumes.ts'
import { failureText } from '../report.ts'
import { Series } from '../series.ts'
import { withApplications, withChanges, withStrings } from '../variants.ts'
import { acrossRegions } from './regions.ts'

const test = suite('simulated clusters across regions')

const DURATION_MS = 3000

async function run(series: Series, seed: number): Promise<void> {
  const outcome = await series.run(seed)
  assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
}

test('keep every guarantee under faults, from a fresh seed on', async () => {
  const series = new Series([wasmEngine], DURATION_MS, (options) =>
    acrossRegions(withChanges(withApplications(withStrings({ ...options, machine: 'kv' })))),
  )
  const first = freshSeed()
  for (let seed = first; seed < first + rounds(reduced(2, 1)); seed++) await run(series, seed)
})

test.run()
