import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { volume } from '../../../support/volumes.ts'
import { failureText } from '../report.ts'
import { Simulation } from '../simulation.ts'
import { SCENARIOS } from './list.ts'

const test = suite('scripted scenarios of the simulator')

/**
 * A script cannot order single messages, so a run may miss a path that needs a race. The scenario then continues with
 * the next seed. A path that half of the runs reach is missed once in a million tests. A violation fails at once.
 */
const MAX_RUNS = 20

for (const { name, options, reaches } of SCENARIOS) {
  test(name, async () => {
    const first = freshSeed()
    let missed = reaches
    for (let seed = first; seed < first + MAX_RUNS && missed.length > 0; seed++) {
      const outcome = await new Simulation({ ...options, seed }, wasmEngine).run()
      volume('runs of scripted scenarios', 1)
      assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
      missed = missed.filter((path) => outcome.counters.get(path) === 0)
    }
    assert.equal(missed, [], `never reached with EPAXOS_SEED=${first}: ${missed.join(', ')}`)
  })
}

test.run()
