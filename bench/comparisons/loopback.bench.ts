/**
 * Measures the latency and throughput that the documents publish for three members on one machine, beside etcd and
 * Redis: `npm run bench -- loopback`. It takes three minutes.
 */
import { type Run, runPart } from '../harness/part.ts'
import { loadOn, type Replicas } from '../harness/replicas.ts'
import { MedianRows, percentiles, type Row, type Tables } from '../harness/result.ts'
import { epaxos } from './drivers/epaxos.ts'
import { etcd } from './drivers/etcd.ts'
import { buildLoad, COMPILER, canBuildLoad, runLoad, WARM_WRITES, warmUp } from './drivers/load.ts'
import { contend } from './drivers/locks.ts'
import { CLIENTS, REDIS_SERVER, REDIS_SYSTEMS, type RedisServers, writeTo } from './drivers/redis.ts'
import { installedOf, missingRow, type Peer, withServers } from './drivers/server.ts'

const CONNECTIONS = 192
const LOW_RATE = 100
const IN_FLIGHT = 1000
const LARGE = { connections: 6, bytes: 1 << 20, keys: 10 }
const CONTENDERS = 10
const PIPELINES = [16, 1]

const FULL = { runs: 3, seconds: 2 }
const SMOKE = { runs: 1, seconds: 0.3 }

const NOTES = [
  'Three members and the load generator share the machine. Keys and values have 8 bytes, writes are durable on a ' +
    `majority, and conflicts are rare. Each figure is the median of ${FULL.runs} runs of ${FULL.seconds} s, after ` +
    `one for warm-up. Before that, epaxos and etcd each get ${WARM_WRITES.toLocaleString('en')} unbatched writes.`,
  `Unbatched: each write is a request of its own, over HTTP or etcd's Go client, on ${CONNECTIONS} connections with ` +
    `one write in flight each. At low load, ${LOW_RATE} such writes per second arrive at random times.`,
  `Batched: the client of each replica keeps ${IN_FLIGHT.toLocaleString('en')} commands in flight, and sends many in ` +
    "one message. etcd's client does not batch independent requests, so it has no such figure.",
  `Lock: ${CONTENDERS} clients take one lock and release it at once, with \`db.lock\` or etcd's mutex in Go.`,
  `Large: unbatched writes of 1 MiB, on ${LARGE.connections} connections that each overwrite ${LARGE.keys} keys.`,
]

await runPart('loopback', measure, NOTES)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  if (!canBuildLoad()) return { missing: [missingRow('loopback', 'all', COMPILER)] }
  buildLoad()
  const { runs, seconds } = smoke ? SMOKE : FULL
  const [loads, sets] = [new MedianRows(), new MedianRows()]
  const repeat = async (table: MedianRows, about: Row, run: () => Promise<Row>) => {
    await run()
    for (let i = 0; i < runs; i++) table.add(about, await run())
  }
  const writes = (system: 'epaxos' | 'etcd', { at }: Peer, load: string, flags: Record<string, number>) =>
    repeat(loads, { system, load, work: 'writes' }, async () => {
      const latencies = await runLoad(system, at, { seconds, ...flags })
      return { commandsPerSecond: latencies.length / seconds, ...percentiles(latencies) }
    })
  const unbatched = async (system: 'epaxos' | 'etcd', servers: Peer) => {
    if (!smoke) await warmUp(system, servers.at, CONNECTIONS)
    await writes(system, servers, 'unbatched', { connections: CONNECTIONS })
    await writes(system, servers, 'low', { connections: 12, rate: LOW_RATE })
    await repeat(loads, { system, load: 'lock', work: 'handovers' }, async () => {
      const latencies = await (system === 'etcd'
        ? runLoad(system, servers.at, { seconds, connections: CONTENDERS, locks: 1 })
        : contend(servers.at, CONTENDERS, seconds))
      return { commandsPerSecond: latencies.length / seconds, ...percentiles(latencies) }
    })
  }
  const batched = async (replicas: Replicas) => {
    for (const work of ['writes', 'reads'] as const) {
      await repeat(loads, { system: 'epaxos', load: 'batched', work }, async () => {
        // Each run starts a new load generator, which is cold.
        const load = { outstanding: IN_FLIGHT, reads: work === 'reads' ? 100 : 0, warmup: 0.5, seconds }
        const { commandsPerSecond, latencyMs } = await loadOn(replicas, load)
        return { commandsPerSecond, p50Ms: latencyMs.p50, p99Ms: latencyMs.p99 }
      })
    }
  }
  const overResp = (system: 'epaxos' | 'redis') =>
    withServers(REDIS_SYSTEMS[system], async ({ ports, pids }: RedisServers) => {
      for (const pipeline of PIPELINES) {
        await repeat(sets, { system, clients: CLIENTS, pipeline }, () =>
          writeTo(ports, pids, { groups: [pipeline], warmup: 0, seconds }, system === 'redis'),
        )
      }
    })
  // The large values come last, so that no other load runs beside their checkpoints.
  const onEpaxos = () =>
    withServers(epaxos.start, async (servers) => {
      await unbatched('epaxos', servers)
      await batched(servers.replicas)
      await writes('epaxos', servers, 'large', LARGE)
    })
  const onEtcd = () =>
    withServers(etcd.start, async (servers) => {
      await unbatched('etcd', servers)
      await writes('etcd', servers, 'large', LARGE)
    })
  const { installed, missing } = installedOf('loopback', {
    etcd: { needs: etcd.needs, seconds: 65, run: onEtcd },
    epaxos: { needs: null, seconds: 85, run: onEpaxos },
    'epaxos over RESP': { needs: null, seconds: 25, run: () => overResp('epaxos') },
    redis: { needs: REDIS_SERVER, seconds: 25, run: () => overResp('redis') },
  })
  await steps(installed.map(([name, step]) => ({ name, ...step })))
  return { loads: loads.rows, sets: sets.rows, missing }
}
