/**
 * Runs the recipes through one event, and prints a `Trial` as JSON: `trial.ts SYSTEM EVENT FOLDER`. main.ts starts it
 * in its own namespaces, so its network, mounts and processes end with it.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../live/cluster.ts'
import { Application } from './application.ts'
import { EpaxosCluster, RedisCluster } from './clusters.ts'
import { EVENTS } from './events.ts'
import { addDistances, createNetwork, HOSTS } from './network.ts'
import { LOSING, type Trial } from './outcome.ts'
import { CLIENTS_ROOT, type Recipe, ROOT, readRecipes } from './recipes.ts'
import { SCENARIOS } from './scenarios.ts'

/** How long the clients continue after the event. TCP resends data about 26 s after a partition has begun. */
const AFTERMATH_MS = 10_000
/** How long they continue after HAProxy sends new connections to the first machine again. */
const FAILED_BACK_MS = 3000
/** BullMQ retries a job that never reached its worker after its lock and one check for stalled jobs, of 30 s each. */
const STALLED_MS = 70_000
/** A queue whose workers are idle for this long has run all the jobs that it still holds. */
const IDLE_MS = 8000

const [system = '', event = '', folder = ''] = process.argv.slice(2)
const scenario = SCENARIOS[event]
const logs = join(ROOT, 'build/failover', `${system}-${event.replaceAll(' ', '-')}`)
rmSync(logs, { recursive: true, force: true })
mkdirSync(logs, { recursive: true })

cpSync(join(import.meta.dirname, 'clients'), folder, { recursive: true })
symlinkSync(join(ROOT, 'test/server/redis/applications/node_modules'), join(folder, 'node_modules'))
for (const [target, source] of Object.entries({ mnt: folder, dev: '/dev', proc: '/proc' })) {
  execFileSync('mount', ['--rbind', source, join(CLIENTS_ROOT, target)])
}
createNetwork()
addDistances(scenario?.roundTripsMs ?? [])

const epaxos = system === 'epaxos' ? new EpaxosCluster(folder, scenario?.hasTls ?? false) : null
const cluster = epaxos ?? new RedisCluster(folder)
process.on('exit', () => {
  for (const { host, cli } of cluster.processes) {
    writeFileSync(join(logs, `${host}.log`), cli.stdout + cli.stderr, { flag: 'a' })
  }
})
for (const host of HOSTS) cluster.start(host)
await cluster.ready()
epaxos?.startProxy()

const takesPart = ({ via, client }: Recipe) =>
  scenario?.recipes.includes(`${client.name} with ${via}`) ?? (epaxos !== null || via === 'Sentinel')

// The applications start one at a time, because a burst of CPU load could make a client leave the first machine.
const applications: Application[] = []
for (const recipe of readRecipes().filter(takesPart)) {
  const application = new Application(recipe, folder, logs, cluster.ca)
  applications.push(application)
  await until(`${application.key} starts`, async () => application.exits > 0 || application.idleMs < 1000)
  if (application.exits > 0) throw new Error(`failed to start ${application.key}: see ${logs}`)
}
await until('all applications are steady', async () => applications.every(({ isSteady }) => isSteady))
if ((await cluster.writersElsewhere()) > 0) throw new Error('a client does not use the machine that is about to fail')

const fromMs = performance.now()
await EVENTS[event]?.(cluster)
const findings = epaxos && (await scenario?.run(epaxos))
await Promise.all([cluster.ready(), pause(AFTERMATH_MS)])
if (epaxos !== null) {
  const activeId = () => cluster.ask('127.0.0.1', 6400, 'sentinel myid')
  await until('HAProxy fails back', async () => /^0+$/.test(`${await activeId()}`))
  await pause(FAILED_BACK_MS)
}
const toMs = performance.now()

await Promise.all(applications.map((application) => application.stopAddingJobs()))
const isSettled = ({ backlog, idleMs, recipe }: Application) =>
  backlog === 0 ||
  (idleMs > IDLE_MS && (LOSING.includes(recipe.client.name) || performance.now() > fromMs + STALLED_MS))
await until('the queues are empty', async () => applications.every(isSettled))
const outcomes = await Promise.all(applications.map((application) => application.outcome(cluster, fromMs, toMs)))
const trial: Trial = {
  event,
  outcomes: outcomes.map((outcome) => ({ system, event, ...outcome })),
  notes: findings?.notes ?? [],
  violations: findings?.violations ?? [],
}
console.log(JSON.stringify(trial))
process.exit()
