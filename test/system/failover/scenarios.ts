/** The events that only epaxos goes through. Each has few clients, so that a small machine can run it. */
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Cli } from '../../support/cli.ts'
import { Cgroup } from '../flood/cgroups.ts'
import { isReadyAt, until } from '../live/cluster.ts'
import { type EpaxosCluster, PASSWORD } from './clusters.ts'
import { EVENTS } from './events.ts'
import { APPLICATION_HOST, HOSTS, partition } from './network.ts'
import { type Findings, OUTAGE_MS, SATURATED, SLOW } from './outcome.ts'

interface Scenario {
  /** The recipes that take part, each as "CLIENT with VIA". */
  readonly recipes: readonly string[]
  readonly hasTls?: boolean
  /** The round trips of the second and the third machine from the application. */
  readonly roundTripsMs?: readonly number[]
  readonly run: (cluster: EpaxosCluster) => Promise<Findings>
}

const [FIRST, SECOND] = HOSTS

/** The part of its CPU usage that the slow member keeps. */
const SLOW_SHARE = 0.5
/** How long the load continues after the slow member is ready again, which must not change. */
const RECOVERED_MS = 10_000
/** The load ends after this time, even if it is never stopped. */
const MAX_LOAD_SECONDS = 600

const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  [SLOW]: {
    // The slow replica hangs up while a pop of Sidekiq is in flight, so the job is lost unless it is put back.
    recipes: ['ioredis with HAProxy', 'ioredis with Sentinel', 'Sidekiq with HAProxy'],
    run: (cluster) => underLoad(cluster, SECOND, slowDown),
  },
  [SATURATED]: {
    recipes: ['ioredis with HAProxy'],
    run: (cluster) => underLoad(cluster, '127.0.0.1', restartAll),
  },
  'TLS at a distance': {
    recipes: ['ioredis with HAProxy'],
    hasTls: true,
    roundTripsMs: [260, 300],
    async run(cluster) {
      cluster.signal(FIRST, 'SIGKILL')
      await pause(OUTAGE_MS)
      const servesHttp = await isReadyAt('http://127.0.0.1:7000')
      cluster.start(FIRST)
      return { notes: [], violations: servesHttp ? [] : ['no failover of HTTP'] }
    },
  },
  'late Sentinels': {
    recipes: ['ioredis with Sentinel'],
    async run(cluster) {
      const heal = partition(APPLICATION_HOST, HOSTS.slice(1))
      await cluster.ask(FIRST, 6400, 'client kill type normal')
      await pause(1500)
      heal()
      await pause(1000)
      await EVENTS.freeze?.(cluster)
      return { notes: [], violations: [] }
    },
  },
}

/** Runs an event while saturate.mjs uses the Redis port of `host`, and adds the findings of that queue. */
async function underLoad(cluster: EpaxosCluster, host: string, event: Scenario['run']): Promise<Findings> {
  const line = [process.execPath, join(import.meta.dirname, 'saturate.mjs')]
  const load = new Cli([host, '6400', `${MAX_LOAD_SECONDS}`], { env: { PASSWORD } }, line)
  cluster.processes.push({ host: 'saturate', cli: load })
  // The replicas reach their full speed after about a thousand jobs.
  await load.says(/"done":\d{4}/)
  const { notes, violations } = await event(cluster)
  const { code, stdout } = await load.kill('SIGTERM')
  const totals = stdout.trim().split('\n').at(-1) as string
  const { done, jobsPerSecond, twice } = JSON.parse(totals)
  return {
    notes: [...notes, `The queue ran ${done} jobs, ${jobsPerSecond} a second; ${twice} of them ran twice.`],
    violations: code === 0 ? violations : [...violations, `the saturated queue lost jobs or failed: ${totals}`],
  }
}

async function restartAll(cluster: EpaxosCluster): Promise<Findings> {
  await cluster.rollingRestart()
  const failed = cluster.restarts.filter(({ codes }) => codes.some((code) => code !== 0))
  return {
    notes: [
      `Replicas were ready ${cluster.restarts.map(({ readyMs }) => seconds(readyMs)).join(', ')} after their start.`,
    ],
    violations: failed.map(({ host, codes }) => `${host} exited with ${codes}`),
  }
}

/** Gives the first replica too little CPU to follow, and then waits for it to catch up under the same load. */
async function slowDown(cluster: EpaxosCluster): Promise<Findings> {
  const pid = cluster.processes.find(({ host }) => host === FIRST)?.cli.pid as number
  const cores = SLOW_SHARE * (await coresUsedBy(pid))
  // The replica is ready at first, so an odd number of changes means that it is not.
  const changesMs: number[] = []
  const isReady = async () => {
    const ready = await cluster.isReady(FIRST)
    if (ready === (changesMs.length % 2 === 1)) changesMs.push(performance.now())
    return ready === true
  }
  const observe = async (ms: number) => {
    for (const endMs = performance.now() + ms; performance.now() < endMs; await pause(250)) await isReady()
  }

  const limitedMs = performance.now()
  await withQuota(pid, cores, () => observe(OUTAGE_MS))
  const liftedMs = performance.now()
  await until('the slow member is ready again', isReady)
  await observe(RECOVERED_MS)

  const [unreadyMs = 0, readyMs = 0] = changesMs
  if (changesMs.length !== 2 || unreadyMs > liftedMs || readyMs < liftedMs) {
    const times = changesMs.map((ms) => seconds(ms - limitedMs)).join(', ')
    return { notes: [], violations: [`readiness must change once under the quota and once after it, got [${times}]`] }
  }
  const notes = [
    `With ${cores.toFixed(2)} cores, the replica stopped being ready after ${seconds(unreadyMs - limitedMs)}.`,
    `It was ready again ${seconds(readyMs - liftedMs)} after the quota was lifted.`,
  ]
  return { notes, violations: [] }
}

/** Counts only the main thread, because the others are still compiling, which soon ends. */
async function coresUsedBy(pid: number): Promise<number> {
  const sampleMs = 3000
  const usedMs = () => {
    // The fields are the user time and the system time, in hundredths of a second.
    const stat = readFileSync(`/proc/${pid}/task/${pid}/stat`, 'latin1')
    const [user, system] = stat.replace(/.*\) /, '').split(' ').slice(11)
    return 10 * (Number(user) + Number(system))
  }
  const beforeMs = usedMs()
  await pause(sampleMs)
  return (usedMs() - beforeMs) / sampleMs
}

async function withQuota(pid: number, cores: number, body: () => Promise<void>): Promise<void> {
  const cgroup = Cgroup.withCores(`epaxos-failover-${randomUUID()}`, cores)
  if (cgroup === null) throw new Error(`failed to create a cgroup with a quota of ${cores} cores`)
  try {
    cgroup.add(pid)
    await body()
    cgroup.release(pid)
  } finally {
    cgroup.remove()
  }
}
