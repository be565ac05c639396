/** Conflicts across regions in virtual time, beside an ideal leader: at the best site, without CPU or disk time. */
import { zipfian } from '../../../src/cli/bench/load.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { quantile } from '../../../src/tools/planner/quantile.ts'
import { withPausableCluster } from '../../consensus/node/pausable-cluster.ts'
import { Random } from '../random.ts'
import { Load } from './load.ts'

/** Draws the key of a request, which is the `count`th of all sites, and is sent `ms` after the start. */
export type Keys = (random: Random, request: { site: number; sites: number; ms: number; count: number }) => string

export function zipf(skew: number, keys: number): Keys {
  const rankOf = zipfian(keys, skew)
  return (random) => `k${rankOf(random.next())}`
}

const own: Keys = (_, { count }) => `own${count}`
const skewed = zipf(0.99, 1e5)

function hot(share: number): Keys {
  return (random, request) => (random.next() < share ? 'hot' : own(random, request))
}

/** The workloads that docs/benchmarks.md describes. */
export const KEYS = {
  own,
  hot2: hot(0.02),
  hot25: hot(0.25),
  'zipf.7': zipf(0.7, 1e6),
  home95: (random, request) =>
    `${random.next() < 0.95 ? request.site : random.below(request.sites)}${skewed(random, request)}`,
  'zipf.99': skewed,
  uniform: (random) => `k${random.below(1000)}`,
  window: (_, { ms }) => `w${Math.floor(ms / 1000)}`,
  hot100: () => 'hot',
} satisfies Record<string, Keys>

export interface Workload {
  readonly keys: Keys
  /** The requests per second of all sites together. They arrive at random times. */
  readonly rate: number
  readonly durationMs: number
  readonly seed: number
  /** The fraction of the requests that are linearizable reads. */
  readonly reads?: number
  /** Whether the writes of each site share a session, and so keep their order like those of one connection. */
  readonly isShared?: boolean
}

/** Schedules the requests of a workload from now on. */
export function startWorkload(load: Load, { keys, rate, durationMs, seed, reads = 0, isShared }: Workload): void {
  const random = new Random(seed)
  const sites = load.cluster.members.length
  const writers = Array.from({ length: sites }, (_, site) => {
    let [first, acknowledged] = [0, 0]
    const next = () => ({ session: `site ${site}`, first: ++first, acknowledged })
    return (key: string) => load.increment(site, key, () => acknowledged++, isShared ? next() : undefined)
  })
  for (let [ms, count] = [0, 0]; ms < durationMs; ms += (-1000 * Math.log(1 - random.next())) / rate) {
    const site = random.below(sites)
    const key = keys(random, { site, sites, ms, count: count++ })
    const isRead = reads > 0 && random.next() < reads
    load.cluster.time.after(ms, () => (isRead ? load.read(site, key) : writers[site]?.(key)))
  }
}

/** Latencies as multiples of the leader's: the mean over all sites, and the p99 of the worst site. */
export interface Comparison {
  readonly mean: number
  readonly p99: number
  readonly failed: number
}

const REQUEST_TIMEOUT_MS = 2000

const sum = (values: readonly number[]) => values.reduce((a, b) => a + b, 0)

/** Returns the latency of each site with a leader at the best one. */
export function idealLeaderMs(roundTripMs: readonly (readonly number[])[]): number[] {
  return roundTripMs
    .map((row) => row.map((ms) => ms + quantile(row, 0.5)))
    .reduce((best, row) => (sum(row) < sum(best) ? row : best))
}

/** The requests of one site: their latencies in ascending order, in ms, and how many have failed. */
export interface SiteLatencies {
  readonly ms: readonly number[]
  readonly failed: number
}

/** Runs a workload. Returns a function that gives, by site, the requests sent in an interval, in ms after the start. */
export async function runWorkload(
  roundTripMs: readonly (readonly number[])[],
  workload: Workload,
): Promise<(fromMs: number, toMs?: number) => SiteLatencies[]> {
  let [requests, startMs] = [[] as Load['reads'], 0]
  const run = async (load: Load) => {
    startMs = load.nowMs
    startWorkload(load, workload)
    await load.cluster.wait(workload.durationMs + REQUEST_TIMEOUT_MS + 500)
    requests = [...load.writes, ...load.reads]
  }
  const machine = () => new KeyValueMachine()
  await withPausableCluster(machine, REQUEST_TIMEOUT_MS, (cluster) => run(new Load(cluster)), { roundTripMs })
  return (fromMs, toMs = workload.durationMs) =>
    roundTripMs.map((_, at) => {
      const sent = requests.filter(
        ({ site, sentMs }) => site === at && sentMs >= startMs + fromMs && sentMs < startMs + toMs,
      )
      const ms = sent.map(({ sentMs, endedMs }) => endedMs - sentMs).sort((a, b) => a - b)
      return { ms, failed: sent.filter(({ result }) => typeof result === 'string').length }
    })
}

/** Like {@link runWorkload}, but the function compares these requests with those of an ideal leader. */
export async function compareWithLeader(
  roundTripMs: readonly (readonly number[])[],
  workload: Workload,
): Promise<(fromMs: number, toMs?: number) => Comparison> {
  const latenciesOf = await runWorkload(roundTripMs, workload)
  const leaderMs = idealLeaderMs(roundTripMs)
  return (fromMs, toMs) => {
    const sites = latenciesOf(fromMs, toMs)
    const p99s = sites.map(({ ms }, at) => quantile(ms, 0.99) / (leaderMs[at] as number))
    return {
      mean: sum(sites.map(({ ms }) => sum(ms) / ms.length)) / sum(leaderMs),
      p99: Math.max(...p99s),
      failed: sum(sites.map(({ failed }) => failed)),
    }
  }
}
