import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { drawOptions } from '../../verify/simulator/options.ts'
import { failureText } from '../../verify/simulator/report.ts'
import { runWith } from '../../verify/simulator/series.ts'
import { withChanges, withStrings, withUpgrades } from '../../verify/simulator/variants.ts'

const test = suite('smoke test of the simulator')

/** Virtual time during which faults are injected. */
const DURATION_MS = 1500

/** The shortest runs come first. The slow tier runs many more seeds. */
const SEEDS = [4, 3, 2, 6, 5, 1].slice(0, reduced(6, 1))

for (const seed of SEEDS) {
  test(`seed ${seed} violates no invariant`, async () => {
    const options = withUpgrades(withChanges(withStrings(drawOptions(seed, DURATION_MS))))
    const outcome = await runWith(options, [wasmEngine])
    volume('simulated clusters', 1)
    assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
  })
}

test.run()
