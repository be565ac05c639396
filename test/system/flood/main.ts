/**
 * Floods three full replicas of 1 GiB each.
 *
 * Crowds of clients come in waves, also while one member is down and while it catches up. The flood fails if a replica
 * dies or exceeds 1 GiB of anonymous memory, if a small client is not served twice within a minute of a wave, or if the
 * replicas do not converge. It exits with 75 if it has met only known failures.
 *
 * `--minutes` is the approximate duration, and `--seed` repeats the waves of a run of the same duration. `--only` is a
 * regular expression for the line of a crowd, and `--no-named` skips the fixed waves. `--no-cgroups` passes
 * `--available-memory-bytes` instead. `--program` names the dist/cli/main.js of another build.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { KNOWN_FAILURE } from '../../project/campaign/campaign.ts'
import { PROGRAM } from '../../support/cli.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { LiveCluster, until } from '../live/cluster.ts'
import { anonymousBytes, Cgroup } from './cgroups.ts'
import { Crowd, type CrowdPlan, describe, drawPlan } from './crowd.ts'
import { isKnownStarvation } from './known-failures.ts'
import { dataCommands } from './requests.ts'
import { RedisClient, SMALL_KEY, type SmallClient, smallClientsOf } from './small-clients.ts'

const MEMORY_BYTES = 1 << 30

/** A wave lasts at least this long, and until each small client has been served this often in its second half. */
const WAVE_MS = 8000
const SERVED_PER_WAVE = 2

/** A wave fails if it lasts this long. */
const STARVED_MS = 60_000

const SAMPLE_MS = 20

const ONE_EACH = { replica: 0, port: 'redis', size: 1_000_000, depth: 1, sessions: false } as const

/** Each of these killed a replica that had no memory budget. */
const NAMED: readonly CrowdPlan[] = [
  { ...ONE_EACH, request: 'keys', connections: 30, client: 'reads' },
  { ...ONE_EACH, request: 'set', connections: 600, client: 'reads' },
  { ...ONE_EACH, request: 'lrange', connections: 26, client: 'never reads' },
]

/** What a replica logs when it gives up its clients. */
const GIVES_UP = /disconnecting clients and peers|not ready: lagging/g

const mib = (bytes: number) => Math.round(bytes / 2 ** 20)

class Flood {
  /** The starved clients that docs/guarantees.md accounts for, each with its last error. */
  readonly knownFailures: string[] = []
  readonly #cluster: LiveCluster
  readonly #random: Random
  readonly #only: RegExp
  /** The small clients of each replica that is up. */
  readonly #clients = new Map<number, SmallClient[]>()
  /** The peak anonymous memory of each replica in the current wave, and of any replica in all waves. */
  readonly #peaks = [0, 0, 0]
  #peakBytes = 0
  /** The longest time without a success of any small client, in the current wave. */
  #gapMs = 0
  readonly #sampler = setInterval(() => this.#sample(), SAMPLE_MS)

  /** @param only selects waves by the descriptions of their crowds */
  constructor(cluster: LiveCluster, seed: number, only: RegExp) {
    this.#cluster = cluster
    this.#random = new Random(seed)
    this.#only = only
  }

  /** The waves depend only on the seed and their number. */
  async run(waves: number, hasNamed: boolean): Promise<void> {
    const cluster = this.#cluster
    await this.#fill()
    for (const id of cluster.ids) this.#clients.set(id, smallClientsOf(cluster, id))
    const filled = await this.#served()
    if (hasNamed) for (const plan of NAMED) await this.#wave([plan])
    const third = Math.ceil(waves / 3)
    await this.#randomWaves(third, [0, 1, 2])
    console.log('replica 2 goes down')
    await this.#closeClients(2)
    await cluster.stop(2)
    await this.#randomWaves(third, [0, 1])
    console.log('replica 2 restarts, and catches up')
    cluster.start(2)
    for (let i = 0; i < third; i++) {
      if (!this.#clients.has(2) && (await cluster.isReady(2))) this.#clients.set(2, smallClientsOf(cluster, 2))
      await this.#randomWaves(1, [0, 1, 2])
    }
    for (const id of cluster.ids) await this.#closeClients(id)
    await cluster.allReady()
    await cluster.converged()
    this.#check()
    console.log(`goodput: ${(await this.#served()) - filled} commands`)
    console.log(`no replica died; peak anonymous memory: ${mib(this.#peakBytes)} MiB`)
  }

  async close(): Promise<void> {
    clearInterval(this.#sampler)
    await Promise.all(this.#cluster.ids.map((id) => this.#closeClients(id)))
  }

  async #fill(): Promise<void> {
    const client = new RedisClient(this.#cluster.redisPort(0))
    const isStored = async (command: readonly string[]) => !(await client.ask(command)).startsWith('-')
    for (const command of [['set', SMALL_KEY, 'x'], ...dataCommands()]) {
      await until(`${command[0]} ${command[1]} succeeds`, () => isStored(command))
    }
    const value = 'x'.repeat(20_000)
    const pairs = (i: number) => Array.from({ length: 50 }, (_, at) => [`fill/${i}/${at}`, value]).flat()
    for (let i = 0; !(await client.ask(['mset', ...pairs(i)])).startsWith('-OOM'); i++) this.#check()
    client.close()
    const { memory } = await this.#cluster.status(0)
    console.log(
      `filled: ${mib(memory?.usedBytes ?? 0)} MiB of data, with a limit of ${mib(memory?.limitBytes ?? 0)} MiB`,
    )
  }

  /** Counts the commands that the cluster has executed, and the keys that its running processes have read. */
  async #served(): Promise<number> {
    const cluster = this.#cluster
    const pages = await Promise.all(cluster.ids.map(async (id) => (await fetch(`${cluster.url(id)}/metrics`)).text()))
    const total = (name: string, page = '') =>
      Number(new RegExp(`^epaxos_${name}_total\\S* (\\d+)`, 'm').exec(page)?.[1])
    return pages.reduce((sum, page) => sum + total('quorum_read_keys', page), total('executed_commands', pages[0]))
  }

  /** How often the running replicas have given up their clients. */
  get #giveUps(): number {
    const cluster = this.#cluster
    const logs = cluster.ids.filter((id) => cluster.isRunning(id)).map((id) => cluster.process(id).stderr)
    return logs.join().match(GIVES_UP)?.length ?? 0
  }

  async #randomWaves(count: number, replicas: readonly number[]): Promise<void> {
    const random = this.#random
    for (let i = 0; i < count; i++) {
      // Half of the waves send all their crowds to one replica.
      const targets = random.chance(0.5) ? [random.pick(replicas)] : replicas
      await this.#wave(Array.from({ length: 1 + random.below(3) }, () => drawPlan(random, targets)))
    }
  }

  async #wave(plans: readonly CrowdPlan[]): Promise<void> {
    const description = plans.map(describe).join('\n')
    if (plans.length > 0 && !this.#only.test(description)) return
    console.log(description || 'no crowds')
    const isCatchingUp = this.#cluster.isRunning(2) && !this.#clients.has(2)
    const [knownBefore, giveUpsBefore] = [this.knownFailures.length, this.#giveUps]
    this.#peaks.fill(0)
    this.#gapMs = 0
    const startMs = performance.now()
    const crowds = plans.map((plan) => new Crowd(this.#cluster, plan))
    try {
      await pause(WAVE_MS / 2)
      const before = new Map([...this.#clients.values()].flat().map((client) => [client, client.served]))
      const starved = () => [...before.keys()].filter((c) => c.served < (before.get(c) as number) + SERVED_PER_WAVE)
      while (starved().length > 0 || performance.now() - startMs < WAVE_MS) {
        await pause(100)
        this.#check()
        if (performance.now() - startMs < STARVED_MS || starved().length === 0) continue
        const reasons = starved().map(({ name, lastError }) => `${name}: ${lastError}`)
        if (!starved().every((client) => isKnownStarvation(client, plans, isCatchingUp)))
          throw new Error(`small clients are not served:\n${reasons.join('\n')}`)
        this.knownFailures.push(...reasons)
        break
      }
    } finally {
      for (const crowd of crowds) crowd.close()
      const seconds = Math.round((performance.now() - startMs) / 1000)
      const received = crowds.map(({ receivedBytes }) => Math.round(receivedBytes / 1024))
      console.log(
        `    ${seconds} s; worst wait ${(this.#gapMs / 1000).toFixed(1)} s; KiB received: ${received.join(', ')}; ` +
          `clients given up ${this.#giveUps - giveUpsBefore} times; peak MiB: ${this.#peaks.map(mib).join(', ')}`,
      )
    }
    // A known failure must end when its crowds have left.
    if (this.knownFailures.length > knownBefore) await this.#wave([])
  }

  async #closeClients(id: number): Promise<void> {
    const clients = this.#clients.get(id) ?? []
    this.#clients.delete(id)
    await Promise.all(clients.map((client) => client.close()))
    for (const { name, served, failed, maxGapMs, lastError } of clients) {
      const failures = failed === 0 ? '' : `, ${failed} failed (last: ${lastError})`
      console.log(`${name}: ${served} served, at most ${(maxGapMs / 1000).toFixed(1)} s apart${failures}`)
    }
  }

  #sample(): void {
    const cluster = this.#cluster
    for (const id of cluster.ids.filter((id) => cluster.isRunning(id))) {
      this.#peaks[id] = Math.max(this.#peaks[id] as number, anonymousBytes(cluster.pid(id)))
    }
    this.#peakBytes = Math.max(this.#peakBytes, ...this.#peaks)
    for (const { gapMs } of [...this.#clients.values()].flat()) this.#gapMs = Math.max(this.#gapMs, gapMs)
  }

  #check(): void {
    const { crashes } = this.#cluster
    if (crashes.length > 0) throw new Error(crashes.map((log) => log.replace(/\n.*(.{2000})$/s, '\n…$1')).join('\n'))
    if (this.#peakBytes > MEMORY_BYTES)
      throw new Error(`a replica used ${mib(this.#peakBytes)} MiB of anonymous memory`)
  }
}

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '3' },
    seed: { type: 'string', default: `${freshSeed()}` },
    program: { type: 'string', default: PROGRAM },
    only: { type: 'string', default: '' },
    'no-cgroups': { type: 'boolean', default: false },
    'no-named': { type: 'boolean', default: false },
  },
})
const [minutes, seed] = [Number(values.minutes), Number(values.seed)]
if (!(minutes >= 0 && Number.isInteger(seed))) throw new Error('invalid --minutes or --seed: must be numbers')
const create = (id: number) => Cgroup.withMemory(`epaxos-flood-${process.pid}-${id}`, MEMORY_BYTES) ?? []
const cgroups = values['no-cgroups'] ? [] : [0, 1, 2].flatMap(create)
const hasCgroups = cgroups.length === 3
console.log(`flood: seed ${seed}, ${hasCgroups ? 'in cgroups' : 'without cgroups'}`)
try {
  const options = {
    program: () => [process.execPath, values.program],
    before: (_: string, id: number) => (hasCgroups ? (cgroups[id] as Cgroup).prefix : []),
    // Other tests disable the warm-up, but the memory that it leaves behind counts here.
    flags: ['--warm-up-ms', '10000', ...(hasCgroups ? [] : ['--available-memory-bytes', `${MEMORY_BYTES}`])],
  }
  await LiveCluster.use(options, async (cluster) => {
    const flood = new Flood(cluster, seed, new RegExp(values.only))
    const waves = Math.max(Math.floor((minutes * 60_000) / WAVE_MS) - NAMED.length - 1, 0)
    await flood.run(waves, !values['no-named']).finally(() => flood.close())
    for (const reason of flood.knownFailures) console.log(`known failure (docs/guarantees.md): ${reason}`)
    if (flood.knownFailures.length > 0) process.exitCode = KNOWN_FAILURE
  })
} catch (error) {
  console.error(`the flood failed, with seed ${seed}: ${(error as Error).message}`)
  process.exitCode = 1
} finally {
  for (const cgroup of cgroups) cgroup.remove()
}
