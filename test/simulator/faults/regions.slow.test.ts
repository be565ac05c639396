import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../support/random.ts'
import { rounds } from '../../support/volumes.ts'
import { quietOptions } from '../cluster/quiet.ts'
import type { Options } from '../options.ts'
import { failureText } from '../report.ts'
import { REGION_PATHS, Series } from '../series.ts'
import { withApplications, withChanges, withStrings } from '../variants.ts'
import { acrossRegions } from './regions.ts'

const test = suite('simulated clusters across regions')

const DURATION_MS = 3000

async function run(series: Series, seed: number): Promise<void> {
  const outcome = await series.run(seed)
  assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
}

/** Redis clients increment a few counters, and each replica is cut off once. */
function busyOptions({ seed }: Options): Options {
  const { changes, upgrades, ...quiet } = quietOptions(3)
  return acrossRegions({
    ...quiet,
    seed,
    machine: 'kv',
    durationMs: 7000,
    strings: { clients: 1, thinkMs: 200, wallOffMs: [] },
    applications: { redis: 5, library: 3, scenarios: ['writes'], thinkMs: 20, delayMs: 1, breakMs: 0 },
    faults: [0, 1, 2].map((id) => ({
      atMs: 2000 + 1500 * id,
      kind: 'partition',
      side: [id],
      how: 'silent',
      forMs: 600,
    })),
  })
}

test('forward batches, propose them when their target fails, and chain the groups of connections', async () => {
  const series = new Series([wasmEngine], DURATION_MS, busyOptions)
  const missed = () => series.missed.filter((path) => REGION_PATHS.includes(path))
  for (let seed = 1; seed <= 5 && missed().length > 0; seed++) await run(series, seed)
  assert.equal(missed(), [])
})

test('keep every guarantee under faults, from a fresh seed on', async () => {
  const series = new Series([wasmEngine], DURATION_MS, (options) =>
    acrossRegions(withChanges(withApplications(withStrings({ ...options, machine: 'kv' })))),
  )
  const first = freshSeed()
  for (let seed = first; seed < first + rounds(2); seed++) await run(series, seed)
})

test.run()
