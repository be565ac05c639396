import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { some, volume } from '../../../support/volumes.ts'
import type { Fault } from '../faults/fault-plan.ts'
import { drawOptions, type Options } from '../options.ts'
import { failureText } from '../report.ts'
import { runWith } from '../series.ts'
import type { SimulationOutcome } from '../simulation.ts'

const test = suite('first starts of simulated clusters')

const DURATION_MS = 1500

interface FirstStart {
  readonly replicas?: number
  /** The start time of each replica, in ms; immediately if absent. */
  readonly starts?: readonly number[]
  readonly faults?: readonly Fault[]
}

/** Returns options with a reliable network and a typical disk, so that only the faults of the test happen. */
function optionsOf({ replicas = 3, starts, faults = [] }: FirstStart): Options {
  const usual = drawOptions(1, DURATION_MS)
  const ids = Array.from({ length: replicas }, (_, id) => id)
  return {
    ...usual,
    replicas,
    fastCrashes: 0,
    faults,
    survivors: ids,
    clockRates: ids.map(() => 1),
    firstStarts: starts ?? ids.map(() => 0),
    clients: { ...usual.clients, count: 2, operations: 10, thinkMs: 50, hedge: 0 },
    network: { ...usual.network, distanceMs: 5, jitterMs: 1, loss: 0, duplicate: 0, lostCommit: 0, lostOk: 0, deaf: 0 },
    disk: { minMs: 0.5, maxMs: 5, keeps: false },
  }
}

async function bootstrapped(first: FirstStart): Promise<SimulationOutcome> {
  const outcome = await runWith(optionsOf(first), [wasmEngine])
  volume('first starts simulated', 1)
  assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
  return outcome
}

const crash = (replica: number, atMs: number, forMs: number): Fault => ({ kind: 'crash', replica, atMs, forMs })
const wipe = (replica: number, atMs: number, forMs: number): Fault => ({ kind: 'amnesia', replica, atMs, forMs })

const KINDS: readonly (readonly [string, FirstStart])[] = [
  ['one alone', { replicas: 1 }],
  ['two, one late', { replicas: 2, starts: [0, 700] }],
  ['all at once', {}],
  ['one after the other', { starts: [0, 200, 400] }],
  ['the other way round', { starts: [400, 200, 0] }],
  ['five, two of them late', { replicas: 5, starts: [0, 900, 0, 0, 600] }],
  ['restarts before the last one comes', { starts: [0, 0, 900], faults: [crash(0, 300, 50), crash(1, 500, 50)] }],
  ['the last one crashes immediately', { starts: [0, 0, 500], faults: [crash(2, 530, 300)] }],
  ['all crash during the bootstrap', { faults: [{ kind: 'blackout', atMs: 60, forMs: 100 }] }],
  [
    'two that cannot reach each other',
    { faults: [{ kind: 'cut', from: 0, to: 1, how: 'silent', atMs: 1, forMs: 900 }] },
  ],
  [
    'a foreign replica during the bootstrap',
    { starts: [0, 0, 900], faults: [{ kind: 'foreign', replica: 2, atMs: 300, forMs: 500 }] },
  ],
]

for (const [name, first] of KINDS) {
  test(name, async () => {
    const { counters } = await bootstrapped(first)
    assert.ok(counters.get('operations completed') > 0)
  })
}

test('the notices of Redis ports do not make a replica believe that the bootstrap is complete', async () => {
  const applications = { redis: 0, library: 0, scenarios: [], thinkMs: 0, delayMs: 0, breakMs: 0 }
  const { failure } = await runWith({ ...optionsOf({ starts: [0, 0, 900] }), machine: 'kv', applications }, [
    wasmEngine,
  ])
  assert.is(failure, null, String(failure?.stack))
})

test('a disk lost at any step: it is restored, or all bootstrap again, and nothing acknowledged is lost', async () => {
  const losses = [2, 3, 5].flatMap((replicas) =>
    Array.from({ length: 9 }, (_, step) => ({ replicas, atMs: 5 + 45 * step })),
  )
  for (const { replicas, atMs } of some('first starts with a lost disk', losses, 9)) {
    const starts = Array.from({ length: replicas }, (_, id) => 40 * id)
    await bootstrapped({ replicas, starts, faults: [wipe(atMs % replicas, atMs, 100)] })
  }
})

test('disks of several that are lost at any step', async () => {
  for (let atMs = 5; atMs < 400; atMs += 50) {
    await bootstrapped({ starts: [0, 30, 60], faults: [wipe(1, atMs, 300), wipe(2, atMs + 10, 100)] })
  }
})

test.run()
