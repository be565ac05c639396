/**
 * The grid of "EPaxos Revisited" (NSDI'21): `npm run bench -- skew` varies the skew of the keys and the share of writes
 * at five sites, and gives the distribution of the latency at each. Whole replicas run in virtual time.
 */
import { quantile } from '../../src/tools/planner/quantile.ts'
import { idealLeaderMs, runWorkload, zipf } from '../../test/support/sites/conflicts.ts'
import { type Run, runPart } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'
import { EXPERIMENTS, type Experiment } from './paper-latencies.ts'

const { sites, roundTripMs } = EXPERIMENTS[1] as Experiment
const SKEWS = [0.7, 0.9, 0.99]
const WRITE_PERCENTS = [10, 50, 100]
const PERCENTILES = [10, 50, 75, 90, 95, 99]
const KEYS = 1e6
const RATE = 500
const [WARM_UP_MS, MEASURED_MS] = [4000, 6000]

const leader = idealLeaderMs(roundTripMs).map((ms, at) => `${ms} ms in ${sites[at]}`)

await runPart('skew', measure, [
  `${RATE} requests per second arrive at random times and sites, for a million keys with a Zipf distribution. Reads ` +
    `are linearizable. The first ${WARM_UP_MS / 1000} s are left out.`,
  `An ideal leader takes ${leader.join(', ')}.`,
])

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const distribution: Row[] = []
  const [fromMs, durationMs] = smoke ? [0, 500] : [WARM_UP_MS, WARM_UP_MS + MEASURED_MS]
  const cell = (skew: number, percent: number) => {
    const name = `Skew ${skew}, ${percent} % writes`
    const run = async () => {
      const workload = { keys: zipf(skew, KEYS), rate: RATE, durationMs, seed: 1, reads: 1 - percent / 100 }
      for (const [at, { ms, failed }] of (await runWorkload(roundTripMs, workload))(fromMs).entries()) {
        const figures = PERCENTILES.map((share) => [`p${share}Ms`, round(quantile(ms, share / 100) || 0)])
        distribution.push({ workload: name, site: sites[at], failed, ...Object.fromEntries(figures) })
      }
    }
    return { name, seconds: 5, run }
  }
  await steps(SKEWS.flatMap((skew) => WRITE_PERCENTS.map((percent) => cell(skew, percent))).slice(smoke ? -1 : 0))
  return { distribution }
}
