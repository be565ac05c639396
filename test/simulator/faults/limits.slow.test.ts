import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../support/random.ts'
import { rounds } from '../../support/volumes.ts'
import { quietOptions } from '../cluster/quiet.ts'
import type { Options } from '../options.ts'
import { failureText } from '../report.ts'
import { LIMIT_PATHS, Series } from '../series.ts'
import { withApplications, withChanges, withStrings } from '../variants.ts'
import { withSmallLimits } from './limits.ts'

const test = suite('simulated clusters with small limits')

const DURATION_MS = 2000

async function run(series: Series, seed: number): Promise<void> {
  const outcome = await series.run(seed)
  assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
}

/** Many commands on collections and no faults, so that the paths do not depend on the timing of a seed. */
function busyOptions({ seed }: Options): Options {
  const limits = [
    { maxCommandWorkMs: 0.02, maxCommandMemoryBytes: 8 << 20, maxReplyBytes: 1 << 20 },
    { maxCommandWorkMs: 1, maxCommandMemoryBytes: 4 << 10, maxReplyBytes: 400 },
    { maxCommandWorkMs: 3, maxCommandMemoryBytes: 8 << 20, maxReplyBytes: 100 },
  ].map((commandLimits) => ({ commandLimits, memoryLimitBytes: 5000 }))
  const strings = { clients: 10, thinkMs: 20, wallOffMs: [] }
  const { changes, upgrades, ...quiet } = quietOptions(3)
  const clients = { ...quiet.clients, window: 4, thinkMs: 10, operations: 100 }
  return { ...quiet, seed, machine: 'kv', durationMs: DURATION_MS, clients, strings, limits }
}

test('halt groups for every reason, refuse commands for every resource, and end with equal states', async () => {
  const series = new Series([wasmEngine], DURATION_MS, busyOptions)
  await run(series, 1)
  const paths = LIMIT_PATHS.filter((path) => /halted|refused/.test(path))
  assert.equal(
    series.missed.filter((path) => paths.includes(path)),
    [],
  )
})

test('keep every guarantee under faults, from a fresh seed on', async () => {
  const series = new Series([wasmEngine], DURATION_MS, (options) =>
    withSmallLimits(withChanges(withApplications(withStrings({ ...options, machine: 'kv' })))),
  )
  const first = freshSeed()
  for (let seed = first; seed < first + rounds(2); seed++) await run(series, seed)
})

test.run()
