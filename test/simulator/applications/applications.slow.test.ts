import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { volume } from '../../support/volumes.ts'
import { drawOptions, type Options } from '../options.ts'
import { failureText } from '../report.ts'
import { APPLICATION_PATHS, runWith, Series } from '../series.ts'
import { withApplications, withChanges, withStrings, withUpgrades } from '../variants.ts'

const test = suite('applications on simulated clusters')

const DURATION_MS = 2000

/** The search for the rare paths ends here. It usually needs a small part of these seeds. */
const MAX_SEED = 1000

const altered = (options: Options) => withUpgrades(withChanges(withApplications(withStrings(options))))

/** The options of the seeds that draw applications. */
function* drawn(): Generator<Options, void> {
  for (let seed = 1; seed <= MAX_SEED; seed++) {
    const options = altered(drawOptions(seed, DURATION_MS))
    if (options.applications !== undefined) yield options
  }
}

test('keep their order, their transactions and their jobs on every rare path', async () => {
  const series = new Series([wasmEngine], DURATION_MS, altered)
  const missed = () => series.missed.filter((path) => APPLICATION_PATHS.includes(path))
  for (const { seed } of drawn()) {
    if (missed().length === 0) break
    const outcome = await series.run(seed)
    volume('simulated clusters with applications', 1)
    assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
  }
  assert.equal(missed(), [])
})

test('produce the same trace from the same seed', async () => {
  const all = [...drawn()]
  const withEveryScenario = all.find(({ applications }) => applications?.scenarios.length === 5)
  for (const options of [withEveryScenario, all.find(({ machine }) => machine === 'json')] as Options[]) {
    const [first, second] = [await runWith(options, [wasmEngine]), await runWith(options, [wasmEngine])]
    assert.is(second.traceHash, first.traceHash)
    assert.is(second.events, first.events)
  }
})

test.run()
