/**
 * The latency of `epaxos/core` by conflict rate, beside an ideal leader. The members run in virtual time, so the
 * figures do not depend on the machine. `CASES=REGEXP` selects cases by their label, and `SEED=N` draws other requests.
 */
import { measureLatency, WORKLOADS } from '../../test/core/raw-node/latency.ts'
import { sized } from '../harness/part.ts'

const { CASES = sized('', '3 sites 10/s 2 %'), SEED = '1' } = process.env

/** The writes per second of each site, and the seconds for which they arrive. */
const LOADS = [
  [10, 60],
  [50, 20],
  [200, 10],
] as const

for (const sites of [3, 5]) {
  for (const [rate, seconds] of LOADS) {
    for (const [name, draw] of Object.entries(WORKLOADS)) {
      const label = `${sites} sites ${rate}/s ${name}`
      if (!new RegExp(CASES).test(label)) continue
      const { meanMs, p99Ms, leaderMs } = await measureLatency(sites, rate, draw, 1000 * seconds, Number(SEED))
      const ratio = `${(meanMs / leaderMs).toFixed(2)} × the leader's ${leaderMs.toFixed()} ms`
      console.log(`${label.padEnd(23)}mean ${meanMs.toFixed(1)} ms, ${ratio}; p99 ${p99Ms.toFixed()} ms`)
    }
  }
}
