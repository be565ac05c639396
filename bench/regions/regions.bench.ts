/**
 * Measures real processes of epaxos and etcd behind TCP links with the round trips of three AWS regions: `npm run bench
 * -- regions`. It reports the write latency at each site, with and without contention, and the pause when a site fails.
 * It needs Linux, and takes about two minutes. If etcd is not installed, that is reported.
 */
import { cloudTable } from '../../src/cli/tools/plan.ts'
import { positionsOf } from '../../src/tools/planner/regions.ts'
import { isInstalled, missingRow, withServers } from '../comparisons/drivers/server.ts'
import { type Run, runPart, WARM_SECONDS } from '../harness/part.ts'
import { MedianRows, type Row, round, type Tables } from '../harness/result.ts'
import { INTERVAL_MS, latenciesAt, pauseWhileFrozen, WRITERS_PER_SITE } from './loads.ts'
import { type Cluster, SYSTEMS, startCluster } from './systems.ts'

const REGIONS = { Virginia: 'us-east-1', Ireland: 'eu-west-1', Tokyo: 'ap-northeast-1' }
const NAMES = Object.keys(REGIONS)
const SITES = [...NAMES.keys()]

/** Virginia is the best site for the leader of etcd, as the nearest peer of both others. It is also frozen. */
const BEST = 0

const AWS = cloudTable('aws')
const POSITIONS = positionsOf(AWS, Object.values(REGIONS))
const ROUND_TRIP_MS = POSITIONS.map((from) => POSITIONS.map((to) => AWS.roundTripMs[from]?.[to] as number))

/** The key that all writers share, by workload. */
const KEYS = { own: null, contended: 'contended' }

const FULL = { warmup: WARM_SECONDS, seconds: 12, freezes: 3, frozenSeconds: 5 }
const SMOKE = { warmup: 0, seconds: 0.5, freezes: 1, frozenSeconds: 0.5 }
const SECONDS_PER_SYSTEM = 65

const NOTES = [
  'All members run on one machine. Relays delay their links by the round trips in regions/aws.json, without loss.',
  `Each site has ${WRITERS_PER_SITE} writers with one write in flight each. They write own keys, or one shared key.`,
  `The leader of etcd is in ${NAMES[BEST]}, the best site for it. The floor is the round trip to the nearest majority.`,
  `The member in ${NAMES[BEST]} is frozen with SIGSTOP, while each other site writes a new key every ${INTERVAL_MS} ` +
    'ms. The pause is the longest time in which one of them acknowledges no write: the median of several failures.',
]

if (process.platform === 'linux') await runPart('regions', measure, NOTES)
else console.error('regions: skipped, because the relays need /proc of Linux')

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const size = smoke ? SMOKE : FULL
  const [latencies, missing]: [Row[], Row[]] = [[], []]
  const pauses = new MedianRows()
  const measureOn = async (system: string, cluster: Cluster) => {
    await cluster.settle(BEST)
    for (const [keys, key] of Object.entries(KEYS)) {
      const bySite = await Promise.all(SITES.map((site) => latenciesAt(cluster, site, key, size)))
      latencies.push(...bySite.map((all, site) => ({ system, keys, ...summaryOf(site, all) })))
    }
    for (let i = 0; i < size.freezes; i++) {
      await cluster.settle(BEST)
      const others = SITES.filter((site) => site !== BEST)
      const figures = await pauseWhileFrozen(cluster, BEST, others, size.frozenSeconds)
      pauses.add({ system, frozen: NAMES[BEST] as string, times: size.freezes }, figures)
    }
  }
  await steps(
    Object.entries(SYSTEMS).flatMap(([name, system]) => {
      if (system.needs !== null && !isInstalled(system.needs.program)) {
        missing.push(missingRow('regions', name, system.needs))
        return []
      }
      const run = () =>
        withServers(
          (folder) => startCluster(system, ROUND_TRIP_MS, folder),
          (cluster) => measureOn(name, cluster),
        )
      return [{ name, seconds: SECONDS_PER_SYSTEM, run }]
    }),
  )
  return { latencies, pauses: pauses.rows, missing }
}

function summaryOf(site: number, latencies: number[]): Row {
  latencies.sort((a, b) => a - b)
  const at = (part: number) => round(latencies[Math.floor(part * latencies.length)] as number)
  // With three members, the nearest peer completes a majority.
  const floorMs = Math.min(...(ROUND_TRIP_MS[site] as number[]).filter((_, to) => to !== site))
  return { site: NAMES[site] as string, floorMs, writes: latencies.length, p50Ms: at(0.5), p99Ms: at(0.99) }
}
