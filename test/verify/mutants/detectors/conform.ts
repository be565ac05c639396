/**
 * This detector replays run after run on a model of `proof/`, until the model refuses one. Prints what it found as
 * JSON; exits with 1 if it found something, with 0 if the time ended first.
 */
import { parseArgs } from 'node:util'
import { conformMixed } from '../../proof/conformance/consensus/runs.ts'
import { Nonconformance } from '../../proof/conformance/nonconformance.ts'
import {
  conformAtomicReads,
  conformRawNode,
  conformRelay,
  conformSimulation,
} from '../../proof/conformance/order/runs.ts'

/** Each kind of run records the run of a seed, and throws `Nonconformance` if its model refuses that. */
const RUNS = {
  core: conformMixed,
  relay: conformRelay,
  'raw-node': conformRawNode,
  simulator: conformSimulation,
  atomic: conformAtomicReads,
} satisfies Record<string, (seed: number) => unknown>

export type Runs = keyof typeof RUNS

const { values } = parseArgs({ options: { runs: { type: 'string' }, minutes: { type: 'string', default: '1' } } })

const run: (seed: number) => unknown = RUNS[values.runs as Runs]
const end = performance.now() + Number(values.minutes) * 60_000
let seeds = 0
let otherFailures = 0
let refusal: Nonconformance | null = null
while (refusal === null && performance.now() < end) {
  try {
    await run(++seeds)
  } catch (error) {
    // Only the model may kill the mutant, so a failure of the run's own checks is merely counted.
    if (error instanceof Nonconformance) refusal = error
    else if (error instanceof ReferenceError) throw error
    else otherFailures++
  }
}
const verdict = refusal?.message.split('\n')[0] ?? `no violation; ${otherFailures} runs failed in another way`
console.log(JSON.stringify({ verdict, effort: `${seeds} seeds` }))
process.exit(refusal === null ? 0 : 1)
