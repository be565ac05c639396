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
import { addDistances, createNetwork } from './network.ts'
import { LOSING, PLANNED, type Trial } from './outcome.ts'
import { CLIENTS_ROOT, CLUSTER_CLIENTS, type Recipe, ROOT, readRecipes, SHARDS_PAGE } from './recipes.ts'
import { SCENARIOS } from './scenarios.ts'
import { LOST_SHARD, loseShard, SHARDED, SHARDS } from './shards.ts'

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

const shards = system === SHARDED ? SHARDS.map((shard) => new EpaxosCluster(folder, false, shard)) : []
const epaxos = system === 'epaxos' ? new EpaxosCluster(folder, scenario?.hasTls ?? false) : null
const proxied = epaxos === null ? shards : [epaxos]
const clusters = proxied.length > 0 ? proxied : [new RedisCluster(folder)]
const allReady = () => Promise.all(clusters.map((cluster) => cluster.ready()))
createNetwork(clusters.flatMap(({ hosts }) => hosts))
addDistances(scenario?.roundTripsMs ?? [])

process.on('exit', () => {
  for (const { host, cli } of clusters.flatMap(({ processes }) => processes)) {
    writeFileSync(join(logs, `${host}.log`), cli.stdout + cli.stderr, { flag: 'a' })
  }
})
for (const cluster of clusters) for (const host of cluster.hosts) cluster.start(host)
await allReady()
for (const cluster of proxied) cluster.startProxy()

const takesPart = ({ via, client }: Recipe) =>
  scenario?.recipes.includes(`${client.name} with ${via}`) ?? (epaxos !== null || via === 'Sentinel')
const recipes = system === SHARDED ? readRecipes(SHARDS_PAGE, CLUSTER_CLIENTS) : readRecipes().filter(takesPart)

// The applications start one at a time, because a burst of CPU load could make a client leave the first machine.
const applications: Application[] = []
for (const recipe of recipes) {
  for (const cluster of clusters) {
    const application = new Application(recipe, folder, logs, cluster)
    applications.push(application)
    await until(`${application.key} starts`, async () => application.exits > 0 || application.idleMs < 1000)
    if (application.exits > 0) throw new Error(`failed to start ${application.key}: see ${logs}`)
  }
}
await until('all applications are steady', async () => applications.every(({ isSteady }) => isSteady))
for (const cluster of clusters) {
  if ((await cluster.writersElsewhere()) > 0) throw new Error('a client does not use the first machine')
}

const fromMs = performance.now()
// A fault hits the first shard, and a rolling restart both.
await Promise.all((event === PLANNED ? clusters : clusters.slice(0, 1)).map((cluster) => EVENTS[event]?.(cluster)))
const findings = await (event === LOST_SHARD
  ? loseShard(shards, recipes, folder, logs)
  : epaxos && scenario?.run(epaxos))
await Promise.all([allReady(), pause(AFTERMATH_MS)])
await Promise.all(proxied.map((cluster) => cluster.failedBack().then(() => pause(FAILED_BACK_MS))))
const toMs = performance.now()

await Promise.all(applications.map((application) => application.stopAddingJobs()))
const isSettled = ({ backlog, idleMs, recipe }: Application) =>
  backlog === 0 ||
  (idleMs > IDLE_MS && (LOSING.includes(recipe.client.name) || performance.now() > fromMs + STALLED_MS))
await until('the queues are empty', async () => applications.every(isSettled))
const outcomeOf = async (application: Application) => ({
  system: application.cluster.shard?.name ?? system,
  event,
  ...(await application.outcome(fromMs, toMs)),
})
const trial: Trial = {
  event,
  outcomes: await Promise.all(applications.map(outcomeOf)),
  notes: findings?.notes ?? [],
  violations: findings?.violations ?? [],
}
console.log(JSON.stringify(trial))
process.exit()
