/**
 * Measures real processes of epaxos and etcd behind TCP links with the round trips of three AWS regions: `npm run bench
 * -- regions`. It reports the latency at each site under several workloads, and the effect of a member that is slow or
 * frozen. It needs Linux, and takes about five minutes, or with `--brief` one, for the local reads alone. If etcd is
 * not installed, that is reported.
 */
import { zipfian } from '../../src/cli/bench/load.ts'
import { installedOf, withServers } from '../comparisons/drivers/server.ts'
import { type Run, runPart } from '../harness/part.ts'
import { MedianRows, percentiles, type Row, type Tables } from '../harness/result.ts'
import { APART, INTERVAL_MS, type Load, latenciesAt, pauseWhileFrozen, SLOW, VALUE, whileSlow } from './loads.ts'
import { BEST, type Cluster, FOLLOWER, MAX_AGE_MS, NAMES, roundTripsOf, SYSTEMS, startCluster } from './systems.ts'

const SITES = [0, 1, 2]
const OTHERS = SITES.filter((site) => site !== BEST)

/** The round trip from each site to its nearest peer, which completes a majority of three. */
const FLOOR_MS = roundTripsOf(SITES.length).map((trips, site) => Math.min(...trips.toSpliced(site, 1)))

const WRITERS = 5
const WRITES: Readonly<Record<string, Load>> = {
  own: { clients: WRITERS, connections: WRITERS, request: (connection, ownKey) => connection.put(ownKey, VALUE) },
  contended: { clients: WRITERS, connections: WRITERS, request: (connection) => connection.put('contended', VALUE) },
}

const YCSB = { clients: 20, keys: 100_000, skew: 0.99, writeShares: { A: 0.5, B: 0.05 } }

/** A read that is faster than this has not left its site: the shortest round trip is over twice as long. */
const LOCAL_MS = 30

const FULL = { warmup: 4, seconds: 6, freezes: 3, frozenSeconds: 4 }
const SMOKE = { warmup: 0, seconds: 0.2, freezes: 1, frozenSeconds: 0.5 }
const SECONDS_PER_CLUSTER = 40

const NOTES = [
  'All members run on one machine, with default settings. Relays delay their links by the round trips of AWS, ' +
    `without loss. The nearest majority is ${FLOOR_MS.map(Math.round).join(' / ')} ms away. The leader of etcd is in ` +
    `${NAMES[BEST]}, the best site for it.`,
  `Clients use the client library or gRPC, with one request in flight each and values of ${VALUE.length} bytes. ` +
    `Reads are linearizable. Each workload is measured for ${FULL.seconds} s, after ${FULL.warmup} s of warm-up.`,
  `Writes: ${WRITERS} clients per site write their own keys, or one contended key.`,
  `YCSB: ${YCSB.clients} clients per site, with a connection each or one for all. Half of the requests of A are ` +
    `writes, and 5 % of B. The ${YCSB.keys.toLocaleString('en')} keys have a Zipf skew of ${YCSB.skew}, and are not ` +
    'preloaded.',
  `Local reads: YCSB B on one connection per site, with a follower of epaxos in ${FOLLOWER.name}. They are a weaker ` +
    `guarantee: those of epaxos may miss the writes of the last ${MAX_AGE_MS} ms, and the serializable ones of etcd ` +
    `have no bound. A read counts as local if it takes less than ${LOCAL_MS} ms.`,
  `A slow member is stopped for ${SLOW.stoppedMs} ms after every ${SLOW.runsMs} ms.`,
  `A frozen member is stopped for ${FULL.frozenSeconds} s, while each other site writes a new key every ` +
    `${INTERVAL_MS} ms. The pause is the longest time in which one of them acknowledges no write: the median of ` +
    `${FULL.freezes} failures.`,
]

if (process.platform === 'linux') await runPart('regions', measure, NOTES)
else console.error('regions: skipped, because the relays need /proc of Linux')

async function measure({ smoke, brief, steps }: Run): Promise<Tables> {
  const size = smoke ? SMOKE : FULL
  const [latencies, ycsb, local, slow]: [Row[], Row[], Row[], Row[]] = [[], [], [], []]
  const pauses = new MedianRows()
  const rowsOf = (cluster: Cluster, sites: readonly number[], load: Load, about: Row) =>
    Promise.all(
      sites.map(async (site): Promise<Row> => {
        const { latencies, failed } = await latenciesAt(cluster, site, load, size)
        return { ...about, site: NAMES[site] as string, requests: latencies.length, failed, ...percentiles(latencies) }
      }),
    )
  const healthy = async (system: string, cluster: Cluster) => {
    await cluster.settle()
    for (const [keys, load] of Object.entries(WRITES)) {
      latencies.push(...(await rowsOf(cluster, SITES, load, { system, keys })))
    }
    for (const [workload, writeShare] of Object.entries(YCSB.writeShares)) {
      for (const [connections, count] of Object.entries({ separate: YCSB.clients, shared: 1 })) {
        ycsb.push(...(await rowsOf(cluster, SITES, ycsbLoad(writeShare, count), { system, workload, connections })))
      }
    }
  }
  const reading = async (system: string, cluster: Cluster) => {
    await cluster.settle()
    const assertFollows = system === 'epaxos' ? await cluster.addFollower() : null
    const names = [...NAMES.slice(0, SITES.length), ...(assertFollows === null ? [] : [FOLLOWER.name])]
    for (const [reads, get] of [
      ['linearizable', 'get'],
      ['local', 'getLocally'],
    ] as const) {
      const rows = names.map(async (site, at): Promise<Row> => {
        const load = ycsbLoad(YCSB.writeShares.B, 1, get, APART)
        const { latencies, apart, failed } = await latenciesAt(cluster, at, load, size)
        const localPercent = Math.floor((1000 * latencies.filter((ms) => ms < LOCAL_MS).length) / latencies.length) / 10
        const figures = { requests: latencies.length, failed, ...percentiles(latencies) }
        return { system, reads, site, ...figures, localPercent, writeP50Ms: percentiles(apart).p50Ms ?? null }
      })
      local.push(...(await Promise.all(rows)))
    }
    await assertFollows?.()
  }
  const starved = async (system: string, cluster: Cluster) => {
    await cluster.settle()
    await whileSlow(cluster, BEST, async () => {
      for (const [keys, load] of Object.entries(WRITES)) {
        slow.push(...(await rowsOf(cluster, OTHERS, load, { system, slow: NAMES[BEST] as string, keys })))
      }
    })
  }
  const frozen = async (system: string, cluster: Cluster) => {
    for (let i = 0; i < size.freezes; i++) {
      await cluster.settle()
      const figures = await pauseWhileFrozen(cluster, BEST, OTHERS, size.frozenSeconds)
      pauses.add({ system, frozen: NAMES[BEST] as string, times: size.freezes }, figures)
    }
  }
  const { installed, missing } = installedOf('regions', SYSTEMS)
  // Each fault gets a new cluster, because replicas remember skewed keys and slow peers for a while.
  await steps(
    installed.flatMap(([name, system]) =>
      Object.entries(brief ? { reading } : { healthy, reading, starved, frozen }).map(([state, use]) => ({
        name: `${name}, ${state}`,
        seconds: SECONDS_PER_CLUSTER,
        run: () =>
          withServers(
            (folder) => startCluster(system, SITES.length, folder),
            (cluster) => use(name, cluster),
          ),
      })),
    ),
  )
  return { latencies, ycsb, local, slow, pauses: pauses.rows, missing }
}

/** @param written what a write resolves with */
function ycsbLoad(
  writeShare: number,
  connections: number,
  get: 'get' | 'getLocally' = 'get',
  written?: typeof APART,
): Load {
  const rank = zipfian(YCSB.keys, YCSB.skew)
  return {
    clients: YCSB.clients,
    connections,
    request(connection) {
      const key = `user${rank()}`
      return Math.random() < writeShare ? connection.put(key, VALUE).then(() => written) : connection[get](key)
    },
  }
}
