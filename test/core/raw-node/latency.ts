/** The latency of `RawNode` across regions, in virtual time. Writes arrive at random times, whatever is pending. */

import { loadEngine } from '../../../src/core/index.ts'
import { quantile } from '../../../src/tools/planner/quantile.ts'
import { Random } from '../../support/random.ts'
import { idealLeaderMs } from '../../support/sites/conflicts.ts'
import { FIVE_SITES_MS } from '../../support/sites/sites.ts'
import { Cluster } from './hosts.ts'

/** Draws the keys of the `count`th write; null for none. */
type Draw = (random: Random, count: number) => string[] | null

function hot(share: number): Draw {
  return (random, count) => [random.chance(share) ? 'hot' : `own${count}`]
}

export const WORKLOADS = {
  '0 %': hot(0),
  '2 %': hot(0.02),
  '25 %': hot(0.25),
  '100 %': hot(1),
  'no keys': () => null,
  '2 of 50': (random) => [`k${random.below(50)}`, `k${random.below(50)}`],
} satisfies Record<string, Draw>

const mean = (values: readonly number[]) => values.reduce((a, b) => a + b) / values.length

/**
 * Returns the mean over the sites, the p99 of the worst site, the maximum, and the mean with an ideal leader. A write
 * that fails, or has not ended 10 s after the last one was sent, takes infinitely long.
 *
 * @param rate the writes per second of each site
 */
export async function measureLatency(sites: number, rate: number, draw: Draw, durationMs: number, seed = 1) {
  const roundTripMs = FIVE_SITES_MS.slice(0, sites).map((row) => row.slice(0, sites))
  const cluster = new Cluster(await Promise.all(roundTripMs.map(() => loadEngine({ replicas: sites }))))
  cluster.delaysMs = (from, to) => [roundTripMs[from]![to]! / 2]
  cluster.run(3000)
  const random = new Random(seed)
  const latencies = cluster.hosts.map((): number[] => [])
  for (let [value, endMs] = [1, cluster.time.nowMs + durationMs]; cluster.time.nowMs < endMs; value++) {
    const [host, writes, sentMs] = [random.pick(cluster.hosts), draw(random, value), cluster.time.nowMs]
    const at = latencies[host.id]!.push(Number.POSITIVE_INFINITY) - 1
    const respond = (result: unknown) => {
      if (typeof result !== 'string') latencies[host.id]![at] = cluster.time.nowMs - sentMs
    }
    if (host.node!.status.pending < 1024) host.propose({ key: 'k', value }, respond, writes && { writes })
    cluster.run((-1000 * Math.log(1 - random.next())) / rate / sites)
  }
  cluster.run(10_000)
  const worst = (share: number) => Math.max(...latencies.map((ms) => quantile(ms, share)))
  const leaderMs = mean(idealLeaderMs(roundTripMs))
  return { meanMs: mean(latencies.map(mean)), p99Ms: worst(0.99), maxMs: worst(1), leaderMs }
}
