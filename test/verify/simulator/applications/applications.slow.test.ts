import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { reduced, rounds, some, volume } from '../../../support/volumes.ts'
import { drawOptions, type Options } from '../options.ts'
import { failureText } from '../report.ts'
import { publishing } from '../scenarios/applications.ts'
import { runWith, Series } from '../series.ts'
import { withApplications, withChanges, withStrings, withUpgrades } from '../variants.ts'

const test = suite('applications on simulated clusters')

const DURATION_MS = 2000

/** About one seed in five draws applications, so this many seeds include every kind of them. */
const SEEDS = 1000

const altered = (options: Options) => withUpgrades(withChanges(withApplications(withStrings(options))))

/** The options of the seeds that draw applications. */
function* drawn(first: number): Generator<Options, void> {
  for (let seed = first; seed < first + SEEDS; seed++) {
    const options = altered(drawOptions(seed, DURATION_MS))
    if (options.applications !== undefined) yield options
  }
}

test('keep their order, their transactions and their jobs, from a fresh seed on', async () => {
  const series = new Series([wasmEngine], DURATION_MS, altered)
  for (const { seed } of [...drawn(freshSeed())].slice(0, rounds(reduced(2, 1)))) {
    const outcome = await series.run(seed)
    volume('simulated clusters with applications', 1)
    assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
  }
})

test('get each message once and in order, or are disconnected, from a fresh seed on', async () => {
  for (let seed = freshSeed(), left = rounds(reduced(2, 1)); left > 0; left--, seed++) {
    const outcome = await runWith(publishing(seed), [wasmEngine])
    volume('simulated clusters with publishers', 1)
    assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
  }
})

test('produce the same trace from the same seed', async () => {
  const all = [...drawn(1)]
  const withEveryScenario = all.find(({ applications }) => applications?.scenarios.length === 8)
  const cases = [withEveryScenario, all.find(({ machine }) => machine === 'json')] as Options[]
  for (const options of some('repeated simulations of applications', cases, 1)) {
    const [first, second] = [await runWith(options, [wasmEngine]), await runWith(options, [wasmEngine])]
    assert.is(second.traceHash, first.traceHash)
    assert.is(second.events, first.events)
  }
})

test.run()
