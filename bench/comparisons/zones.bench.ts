/**
 * Measures the most common deployment beside etcd: three members that are 1 ms apart, as in the availability zones of
 * one region, at fixed rates. `npm run bench -- zones` takes a quarter of an hour, and works only on Linux.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { cpuMicros } from '../../src/cli/bench/run.ts'
import { cpuPercent, cpuSample } from '../harness/machine-cpu.ts'
import { type Run, runPart } from '../harness/part.ts'
import { MedianRows, percentiles, ROOT, type Row, type Tables } from '../harness/result.ts'
import { HOST } from '../regions/links.ts'
import { SYSTEMS } from '../regions/systems.ts'
import { buildGo, buildLoad, COMPILER, canBuildLoad, runLoad, WARM_WRITES, warmUp } from './drivers/load.ts'
import { endServers, IDS, installedOf, missingRow, pidsOf, startServers, withServers } from './drivers/server.ts'

const ROUND_TRIP_MS = 1
const CONNECTIONS = 48
const LOADS = [
  ...[0, 90].flatMap((readsPercent) => [1000, 300].map((rate) => ({ readsPercent, rate, reads: 'linearizable' }))),
  { readsPercent: 90, rate: 300, reads: 'local' },
]

/** The rate and the duration of each phase in which an event is measured, and the duration of a burst or a lull. */
const EVENTS = { rate: 200, seconds: 8, longSeconds: 25 }

/** The rate and the duration of the load that a new cluster gets as soon as it is ready. */
const FIRST_MINUTE = { rate: 1000, seconds: 60 }

const FULL = { runs: 3, seconds: 3 }
const SMOKE = { runs: 1, seconds: 0.3 }

/** The other peer server and journal, which are measured beside the defaults at this many requests per second. */
const STACK = { flags: '--server uws --journal lmdb', rate: 300 }

const HAS_UWS = spawnSync(process.execPath, ['--require', 'uWebSockets.js', '--eval', ''], { cwd: ROOT }).status === 0

interface Variant {
  readonly system: 'epaxos' | 'etcd'
  /** The flags that differ from the defaults. */
  readonly flags: string
  readonly program: string
}

type Cluster = Awaited<ReturnType<typeof startCluster>>

await runPart('zones', measure, [
  `Relays add ${ROUND_TRIP_MS} ms to each round trip between the members. Requests arrive at random times, on ` +
    `${CONNECTIONS} connections to all members: the Redis port, or etcd's Go client. Local reads use ` +
    "`READONLY`, or etcd's serializable reads; the others are linearizable.",
  `Each cluster is first warmed up by ${WARM_WRITES.toLocaleString('en')} writes. Then the clusters take turns. ` +
    `Each figure is the median of ${FULL.runs} runs of ${FULL.seconds} s, after one for warm-up.`,
  "The CPU time of a member is a percentage of one core; etcd's first member is its leader. How busy the cores are " +
    'includes the clients, the relays and the idle clusters.',
  `Events: a new cluster runs alone, once. Each phase lasts ${EVENTS.seconds} s: after its start, with its first ` +
    `checkpoint, its first scrape and its first reads, after a burst, and after a lull of ${EVENTS.longSeconds} s.`,
  'First minute: another new cluster runs alone with default settings, and gets its writes as soon as it is ready. ' +
    'On few cores, the warm-up of epaxos has not finished by then.',
  'The rows that name a version of Node are from a run of their own. If uWebSockets.js is not installed, that run ' +
    'uses the Node 24 of the gate, with a copy of uWebSockets.js that has no binary for Node 26.',
])

async function measure(run: Run): Promise<Tables> {
  const { smoke } = run
  if (!canBuildLoad()) return { missing: [missingRow('zones', 'all', COMPILER)] }
  buildLoad()
  const relay = buildGo('relay')
  const { installed, missing } = installedOf('zones', SYSTEMS)
  const variants = installed.map(([system, { program }]) => ({ system, flags: '', program }) as Variant)
  const loads = await compare(variants, LOADS, relay, run)
  const stack = await compareStacks(variants, relay, run)
  const [events, firstMinute]: [Row[], Row[]] = [[], []]
  for (const variant of variants) {
    console.error(`events: ${variant.system}`)
    await withClusters([variant], relay, async ([cluster]) => {
      events.push(...(await measureEvents(cluster as Cluster, smoke ? 0.03 : 1)))
    })
    await withClusters([variant], relay, async ([cluster]) => {
      const load = { rate: FIRST_MINUTE.rate, readsPercent: 0, reads: 'linearizable' }
      const figures = await measureLoad(cluster as Cluster, load, smoke ? SMOKE.seconds : FIRST_MINUTE.seconds)
      firstMinute.push({ system: variant.system, rate: load.rate, ...figures })
    })
  }
  return { loads, stack, events, firstMinute, missing }
}

/** Starts a cluster of each variant, and lets the clusters take turns under each load. */
async function compare(variants: Variant[], loads: typeof LOADS, relay: string, { smoke, steps }: Run): Promise<Row[]> {
  const { runs, seconds } = smoke ? SMOKE : FULL
  const table = new MedianRows()
  const takeTurns = async (clusters: readonly Cluster[], load: (typeof LOADS)[number]) => {
    for (let run = 0; run <= runs; run++) {
      for (const cluster of clusters) {
        const figures = await measureLoad(cluster, load, seconds)
        if (run > 0) table.add({ system: cluster.system, flags: cluster.flags, ...load }, figures)
      }
    }
  }
  await withClusters(variants, relay, (clusters) =>
    steps([
      ...(smoke ? [] : clusters).map(({ system, flags, protocol, at }) => ({
        name: `warm-up of ${system} ${flags}`.trim(),
        seconds: 30,
        run: () => warmUp(protocol, at, CONNECTIONS),
      })),
      ...loads.map((load) => ({
        name: `${load.rate} per second, ${load.readsPercent} % ${load.reads} reads`,
        seconds: clusters.length * (runs + 1) * seconds,
        run: () => takeTurns(clusters, load),
      })),
    ]),
  )
  return table.rows
}

/** Compares {@link STACK} with the variants, on a Node that loads uWebSockets.js. Without one, there are no rows. */
async function compareStacks(variants: Variant[], relay: string, run: Run): Promise<Row[]> {
  // The script provides uWebSockets.js for as long as its command runs.
  const launcher = HAS_UWS ? [process.execPath] : [join(ROOT, '.ci/with-uws'), 'node']
  const code = 'console.log(JSON.stringify([process.execPath, process.versions.node])); process.stdin.resume()'
  const holder = spawn('env', [...launcher, '--eval', code], { stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(holder, 'close')
  try {
    const [found] = await Promise.race([once(holder.stdout, 'data'), ended.then(() => [])])
    if (found === undefined) return []
    const [program, node] = JSON.parse(`${found}`) as [string, string]
    const defaults = variants.map((variant) => (variant.system === 'epaxos' ? { ...variant, program } : variant))
    const loads = LOADS.filter(({ rate, reads }) => rate === STACK.rate && reads === 'linearizable')
    const rows = await compare([...defaults, { system: 'epaxos', flags: STACK.flags, program }], loads, relay, run)
    return rows.map((row) => ({ node, ...row }))
  } finally {
    holder.stdin.end()
    await ended
  }
}

/** Follows a new cluster through the ordinary events that can spoil its tail latency. `scale` shortens all times. */
async function measureEvents(cluster: Cluster, scale: number): Promise<Row[]> {
  const [seconds, longSeconds] = [scale * EVENTS.seconds, scale * EVENTS.longSeconds]
  const load = { rate: EVENTS.rate, readsPercent: 0, reads: 'linearizable' }
  const rows: Row[] = []
  const phase = async (event: string, readsPercent = 0) =>
    rows.push({
      system: cluster.system,
      event,
      rate: load.rate,
      ...(await measureLoad(cluster, { ...load, readsPercent }, seconds)),
    })
  const scrape = async (url: string, id: number) => {
    await pause(250 * seconds * (id + 1))
    await (await fetch(`${url}/metrics`)).text()
  }
  await phase('start')
  await phase('first checkpoint')
  await Promise.all([phase('first scrape'), ...cluster.urls.map(scrape)])
  await phase('first reads', 50)
  await measureLoad(cluster, { ...load, rate: 1500 }, longSeconds)
  await phase('after a burst')
  await pause(1000 * longSeconds)
  await phase('after a lull')
  return rows
}

async function measureLoad(cluster: Cluster, load: (typeof LOADS)[number], seconds: number): Promise<Row> {
  const { protocol, at, pids } = cluster
  const before = pids.map((pid) => cpuMicros([pid]))
  const start = cpuSample()
  const flags = {
    connections: CONNECTIONS,
    rate: load.rate,
    reads: load.readsPercent,
    local: Number(load.reads === 'local'),
    seconds,
  }
  const latencies = await runLoad(protocol, at, flags)
  const end = cpuSample()
  const ms = end.atMs - start.atMs
  const cpu = pids.map((pid, id) => [`cpu${id}Percent`, (cpuMicros([pid]) - (before[id] as number)) / ms / 10])
  return { ...percentiles(latencies), ...Object.fromEntries(cpu), busyPercent: cpuPercent(start, end) }
}

function withClusters(
  [first, ...others]: readonly Variant[],
  relay: string,
  use: (clusters: readonly Cluster[]) => Promise<void>,
): Promise<void> {
  if (first === undefined) return use([])
  return withServers(
    (folder) => startCluster(first, relay, folder),
    (cluster) => cluster.settle().then(() => withClusters(others, relay, (rest) => use([cluster, ...rest]))),
  )
}

async function startCluster({ system, flags, program }: Variant, relay: string, folder: string) {
  const first = await freePortRange(4 * IDS.length)
  const range = (index: number) => IDS.map((id) => `${HOST}:${first + index * IDS.length + id}`)
  const [clients, peers, relays, redis] = [range(0), range(1), range(2), range(3)]
  const argsOf = (id: number) => [
    ...SYSTEMS[system].args(id, { clients, peers, relays }, join(folder, String(id))),
    ...(system === 'epaxos' ? ['--redis', redis[id] as string, ...(flags || '--server node').split(' ')] : []),
  ]
  const links = startServers(relay, [[`-ms=${ROUND_TRIP_MS}`, ...IDS.map((id) => `${relays[id]}=${peers[id]}`)]])
  const servers = startServers(program, IDS.map(argsOf))
  const urls = clients.map((address) => `http://${address}`)
  return {
    system,
    flags,
    protocol: system === 'epaxos' ? ('redis' as const) : system,
    at: system === 'epaxos' ? redis : clients,
    urls,
    pids: pidsOf(servers),
    settle: () => SYSTEMS[system].settle(urls, 0),
    end: () => endServers([...servers, ...links]),
  }
}
