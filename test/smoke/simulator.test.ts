import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { drawOptions } from '../simulator/options.ts'
import { failureText } from '../simulator/report.ts'
import { runWith } from '../simulator/series.ts'
import { withChanges, withStrings, withUpgrades } from '../simulator/variants.ts'
import { wasmEngine } from '../support/clusters/engine-makers.ts'
import { volume } from '../support/volumes.ts'

const test = suite('smoke test of the simulator')

/** Virtual time during which faults are injected. */
const DURATION_MS = 1500

for (const seed of [1, 2, 3, 4, 5, 6]) {
  test(`seed ${seed} violates no invariant`, async () => {
    const options = withUpgrades(withChanges(withStrings(drawOptions(seed, DURATION_MS))))
    const outcome = await runWith(options, [wasmEngine])
    volume('simulated clusters', 1)
    assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
  })
}

test.run()
