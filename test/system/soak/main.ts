/**
 * Runs three replicas and a follower under a mixed load, and requires right results, and that each process is level in
 * the second half: `node --import ./scripts/typescript.mjs test/system/soak/main.ts [--minutes M]`.
 * It takes an hour by default. In a run of less than about 20 minutes, caches that still fill can fail the check.
 *
 * The replicas are `epaxos replica` with the JSON commands of `commands.ts`. Apart from secrets, they have one setting:
 * sessions expire after a minute, since by default they rightly accumulate for a day.
 */
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { patchedSourceOf } from '../../../scripts/typescript-modules.mjs'
import type { Client } from '../../../src/client/index.ts'
import { MIN_SESSION_TTL_MS, type Status } from '../../../src/consensus/node/base/requests.ts'
import { killAllCli, withFolder } from '../../support/cli.ts'
import { type Patch, patchedSources } from '../../support/patches.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { Violation } from '../chaos/round.ts'
import { IDS } from '../leaks/cluster.ts'
import { Ports, SECRET } from '../leaks/ports.ts'
import { http, metric, OF_CLIENTS } from '../leaks/recurring.ts'
import { LiveCluster } from '../live/cluster.ts'
import { activities, bodyOf, Counter, FOLLOWER } from './activities.ts'
import { Load } from './load.ts'
import { describe, judge, type Sample } from './verdict.ts'

const { values } = parseArgs({ options: { minutes: { type: 'string', default: '60' } } })
const QUARTER_MS = (Number(values.minutes) * 60_000) / 4
if (!(QUARTER_MS > 0)) throw new Error(`invalid --minutes: must be a positive number, got ${values.minutes}`)

const SAMPLES_PER_QUARTER = 31

/** Even a starved cluster writes enough for one checkpoint in five minutes. */
const MIN_CHECKPOINTS = Math.ceil(Number(values.minutes) / 10)

const ALL = [...IDS, FOLLOWER]

const ROOT = resolve(import.meta.dirname, '../../..')

const WITH_COMMANDS: Patch = {
  file: 'cli/replica/run.ts',
  from: 'new KeyValueStore()',
  to: "new KeyValueStore({ commands: (await import('../../../test/system/soak/commands.ts')).COMMANDS })",
}

async function sample(cluster: LiveCluster, id: number): Promise<Sample> {
  const cli = cluster.process(id)
  cli.stdout = ''
  cluster.signal(id, 'SIGUSR2')
  return JSON.parse((await cli.says(/^.*\n/))[0])
}

/** Returns the samples of a quarter by process. Its pauses are random, so that they match no period of the load. */
async function sampleQuarter(cluster: LiveCluster, load: Load): Promise<Sample[][]> {
  const samples: Sample[][] = ALL.map(() => [])
  const startMs = performance.now()
  for (let i = 0; i < SAMPLES_PER_QUARTER; i++) {
    await pause(Math.max(0, startMs + ((i + Math.random()) * QUARTER_MS) / SAMPLES_PER_QUARTER - performance.now()))
    for (const id of ALL) samples[id]?.push(await sample(cluster, id))
    if (load.violations.length > 0) throw new Error(`wrong results:\n${load.violations.join('\n')}`)
    const latest = samples.map((own) => own[i] as Sample)
    const cpuMs = latest.reduce((sum, { cpuMs }) => sum + cpuMs, process.cpuUsage().user / 1000)
    if (i % 4 === 0)
      console.log(`${process.uptime().toFixed(0)} s, ${(cpuMs / 1000).toFixed(0)} s of CPU: ${describe(latest)}`)
  }
  return samples
}

/** Tries again after a failure, since a replica that stalls closes its connections. */
async function patiently<Result>(call: () => Promise<Result>): Promise<Result> {
  const deadlineMs = performance.now() + HANG_MS
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (error instanceof Violation || performance.now() > deadlineMs) throw error
      await pause(1000)
    }
  }
}

/** At the pace of the load, these caches would still be growing in the second half. Rows take the replicas in turn. */
async function fillCaches(ports: Ports): Promise<void> {
  for (const { bound, repeat } of OF_CLIENTS)
    for (let n = 0; n < IDS.length * (bound?.count ?? 0); n++) await patiently(() => repeat(ports, n))
}

async function haveEqualStates(ports: Ports): Promise<boolean> {
  const statusOf = async (id: number): Promise<Status> => JSON.parse(bodyOf(await http(ports, id, 'GET /status')))
  const statuses = await Promise.all(ALL.map(statusOf))
  return statuses.every(({ stateHash }) => stateHash !== '' && stateHash === statuses[0]?.stateHash)
}

/** Resolves with the problems that it has found. */
async function soak(cluster: LiveCluster): Promise<string[]> {
  const numbers = {
    peer: IDS.map((id) => cluster.peerPort(id)),
    client: ALL.map((id) => Number(new URL(cluster.url(id)).port)),
    redis: ALL.map((id) => cluster.redisPort(id)),
  }
  const [ports, counter] = [new Ports(numbers, null), new Counter()]
  await fillCaches(ports)
  const load = new Load(activities(ports, counter))
  const quarters: Sample[][][] = []
  const problems: string[] = []
  try {
    for (const quarter of [1, 2, 3, 4]) {
      quarters.push(await sampleQuarter(cluster, load))
      const { done, failed, broken } = load.takeTally()
      console.log(`quarter ${quarter}: ${done} turns done, ${failed} failed`)
      if (quarter > 2) problems.push(...broken)
    }
  } finally {
    await load.stop()
  }
  const readCounter = (db: Client) => counter.read(() => db.get(Counter.KEY))
  for (const id of ALL) await patiently(() => ports.withClient(id, { secret: SECRET }, readCounter))
  await until(() => patiently(() => haveEqualStates(ports)), 'equal states')
  console.log(`equal states; ${counter.acknowledged} of ${counter.sent} increments acknowledged`)

  const table: Record<string, object> = {}
  for (const id of ALL) {
    const name = id === FOLLOWER ? 'follower' : `replica ${id}`
    const { row, growing } = judge(quarters[2]?.[id] as Sample[], quarters[3]?.[id] as Sample[])
    if (growing.length > 0) problems.push(`${name} is not level: ${growing.join(', ')}`)
    const counted = id === FOLLOWER ? 'epaxos_follower_loads_total' : 'epaxos_checkpoints_total'
    const checkpoints = await patiently(() => metric(ports, id, counted))
    if (id !== FOLLOWER && checkpoints < MIN_CHECKPOINTS) problems.push(`${name} took only ${checkpoints} checkpoints`)
    table[name] = { ...row, checkpoints }
  }
  console.log('The medians of the last quarter, and their growth since the third; sizes in MiB:')
  console.table(table)
  return [...load.violations, ...problems]
}

// The run then fails, and removes its files.
process.once('SIGTERM', killAllCli)

await withFolder(async (folder) => {
  const [secret, followerSecret] = [join(folder, 'secret'), join(folder, 'follower-secret')]
  writeFileSync(secret, SECRET, { mode: 0o600 })
  writeFileSync(followerSecret, 'the secret of the followers', { mode: 0o600 })
  // The bundle looks for packages above its own path.
  const program = join(ROOT, 'build/soak-replica.mjs')
  const subject = join(import.meta.dirname, 'subject.ts')
  writeFileSync(program, await patchedSourceOf(subject, patchedSources([WITH_COMMANDS], ROOT)))
  const flags = [
    ...['--secret-file', secret, '--follower-secret-file', followerSecret],
    // The default of a user, which the environment of tests overrides.
    ...['--warm-up-ms', '10000', '--session-ttl-ms', `${MIN_SESSION_TTL_MS}`],
  ]
  await LiveCluster.use(
    { followers: 1, flags, program: () => [process.execPath, '--expose-gc', program] },
    async (cluster) => {
      const problems = await soak(cluster)
      console.log(problems.length === 0 ? 'ok: right results, and all are level' : `FAILED\n${problems.join('\n')}`)
      if (problems.length > 0) process.exitCode = 1
    },
  )
})
