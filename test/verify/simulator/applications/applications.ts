import { CommandError } from '../../../../src/core/base/errors.ts'
import { Violation } from '../checks/violation.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { AtomicReads } from './atomic-reads.ts'
import { BoundedReads } from './bounded-reads.ts'
import { CallOrder } from './call-order.ts'
import { EmbeddedClient } from './embedded-client.ts'
import { Followers } from './followers.ts'
import { Host } from './host.ts'
import { Leases } from './leases.ts'
import { LibraryClient } from './library-client.ts'
import { LocalReads } from './local-reads.ts'
import { Messages } from './messages.ts'
import { Mirrors } from './mirrors.ts'
import { Pops } from './pops.ts'
import { Queues } from './queues.ts'
import { ReadOrder } from './read-order.ts'
import { Failure, RedisClient, type RedisCommand, type Reply } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'
import { Servers } from './servers.ts'
import { countProposals, countRepeatedReads, countResponses } from './stream-events.ts'
import { Timers } from './timers.ts'
import { Transactions } from './transactions.ts'
import { Waiters } from './waiters.ts'
import { WakeUps } from './wake-ups.ts'
import { WriteOrder } from './write-order.ts'

export type ScenarioName =
  | 'streams'
  | 'writes'
  | 'reads'
  | 'atomic'
  | 'transactions'
  | 'queues'
  | 'pops'
  | 'leases'
  | 'waiters'
  | 'local'
  | 'messages'
  | 'timers'
  | 'followers'
  | 'bounded'
  | 'mirrors'

export interface ApplicationOptions {
  /** The number of Redis clients, and of clients of the library. */
  readonly redis: number
  readonly library: number
  /** The scenarios that the clients run. Fewer scenarios in one run make each of them more contended. */
  readonly scenarios: readonly ScenarioName[]
  /** The mean pause between two steps of a client. */
  readonly thinkMs: number
  /** The longest one-way delay between a client and a replica. */
  readonly delayMs: number
  /** The mean time until a connection breaks; 0 for never. */
  readonly breakMs: number
}

/** After the faults, the applications end within this time, and so do the last checks. */
const LIVENESS_MS = 120_000

/** The pause before a client tries again after a failure. */
const RETRY_MS = 100

const EMBEDDED_CLIENTS = 2

/** Applications that use the shipped Redis port, client library and embedded calls, as users do. */
export class Applications {
  readonly #world: World
  readonly #options: ApplicationOptions
  readonly #servers = new Map<ReplicaRun, Servers>()
  readonly #queues: Queues
  readonly #scenarios: readonly Scenario[]
  readonly #hosts: Host[] = []
  #running = 0
  #isStopped = false

  /** Must be called before any replica starts. */
  constructor(world: World, options: ApplicationOptions) {
    this.#world = world
    this.#options = options
    this.#queues = new Queues(world)
    const streams = new CallOrder()
    const local = new LocalReads(world)
    const followers = new Followers(world, this.#servers)
    const all: Record<ScenarioName, Scenario> = {
      streams,
      writes: new WriteOrder(),
      reads: new ReadOrder(),
      atomic: new AtomicReads(),
      transactions: new Transactions(),
      queues: this.#queues,
      pops: new Pops(),
      leases: new Leases(),
      waiters: new Waiters(world, this.#servers),
      local,
      messages: new Messages(world),
      timers: new Timers(world),
      followers,
      bounded: new BoundedReads(world, () => followers.readers),
      mirrors: new Mirrors(
        world,
        () => followers.readers,
        (name) => this.#newHost(name),
      ),
    }
    this.#scenarios = [...new Set(options.scenarios)].map((name) => all[name])
    // Both the servers and the library continue in microtasks.
    world.time.unsettled++
    world.onRun = (run) => {
      local.watch(run)
      this.#serve(run)
    }
    world.onMember = (run, { proposals, reads }) => {
      this.#queues.watch(run, proposals)
      countProposals(world, proposals)
      countRepeatedReads(world, reads)
    }
    world.applies.onApplied = (position, command) => streams.applied(position, command)
    world.record.onExecuted = (group) => {
      if (group.includes(APP)) this.#queues.executed(group)
    }
  }

  start(): void {
    for (let i = 0; i < this.#options.redis; i++) this.#run(`redis${i}`, (host) => this.#useRedis(host))
    for (let i = 0; i < this.#options.library; i++) this.#run(`library${i}`, (host) => this.#useLibrary(host))
    for (let i = 0; i < EMBEDDED_CLIENTS; i++) this.#run(`embedded${i}`, (host) => this.#useReplica(host))
  }

  /** Each application finishes its step, and ends. */
  stop(): void {
    this.#isStopped = true
  }

  /** Waits until the applications have ended, and checks what they have left. */
  async judge(): Promise<void> {
    await this.#untilEnded('applications do not end')
    this.#run('inspector', async (host) => {
      const inspector = new LastClient(host)
      const scenarios: readonly Scenario[] = [...this.#scenarios, new WakeUps(this.#world)]
      for (const scenario of scenarios) {
        await scenario.checkStore?.(inspector)
        if (this.#isJson) await scenario.checkJson?.(inspector)
      }
    })
    await this.#untilEnded('the last checks of the applications get no replies')
    for (const { process } of this.#hosts) process.end()
  }

  /** Closes the connections that the applications have left open. */
  leave(): void {
    for (const [{ process }, { redis, webSockets }] of this.#servers) {
      process.run(() => {
        for (const { wire } of redis?.sessions ?? []) wire.close()
        webSockets.close()
      })
    }
  }

  get #isJson(): boolean {
    return this.#world.options.machine === 'json'
  }

  #serve(run: ReplicaRun): void {
    const servers = new Servers(this.#world, run)
    servers.onRedisWrite = (bytes) => this.#queues.written(bytes)
    this.#servers.set(run, servers)
    countResponses(this.#world, run)
  }

  #newHost(name: string): Host {
    const host = new Host(this.#world, name, this.#servers)
    this.#hosts.push(host)
    return host
  }

  #run(name: string, application: (host: Host) => Promise<void>): void {
    const host = this.#newHost(name)
    this.#running++
    application(host)
      .catch((error) => this.#world.fail(error))
      .finally(() => this.#running--)
  }

  async #untilEnded(what: string): Promise<void> {
    const world = this.#world
    if ((await world.until(() => this.#running === 0, LIVENESS_MS)) || world.failure !== null) return
    throw new Violation('Liveness', `${what}; ${world.state}`)
  }

  async #useRedis(host: Host): Promise<void> {
    const { random, world } = host
    const scenarios = this.#scenarios.filter(({ redis }) => redis !== undefined)
    // Some clients give up before the replica does.
    const timeoutMs = random.pick([0.5, 4, 4]) * world.options.requestTimeoutMs
    while (scenarios.length > 0 && !this.#isStopped) {
      // Most clients ask a Sentinel, which names a replica that is ready.
      const ready = world.members.filter((replica) => replica.ready)
      const replicas = ready.length > 0 && random.chance(0.8) ? ready : world.members
      const client = new RedisClient(host, random.pick(replicas), timeoutMs)
      while (client.isOpen && !this.#isStopped && !random.chance(client.isLoading ? 0.5 : 0.02)) {
        await random.pick(scenarios).redis?.(client)
        await this.#think(host)
      }
      client.close()
      await host.sleep(2 * RETRY_MS * random.next())
    }
  }

  async #useLibrary(host: Host): Promise<void> {
    const { random } = host
    const steps = this.#isJson ? (['json', 'library'] as const) : (['library'] as const)
    const scenarios = this.#scenarios.filter((scenario) => steps.some((step) => scenario[step] !== undefined))
    while (scenarios.length > 0 && !this.#isStopped) {
      const client = await LibraryClient.connect(host, random.chance(0.8))
      while (client !== null && !this.#isStopped && !random.chance(0.05)) {
        const step = this.#isJson && random.chance(0.7) ? 'json' : 'library'
        await random.pick(scenarios)[step]?.(client)
        await this.#think(host)
      }
      await client?.db.close()
      await host.sleep(RETRY_MS)
    }
  }

  async #useReplica(host: Host): Promise<void> {
    const { random, world } = host
    const scenarios = this.#scenarios.filter(({ embedded }) => embedded !== undefined)
    while (scenarios.length > 0 && !this.#isStopped) {
      const { run } = random.pick(world.members)
      const client = run === null ? null : new EmbeddedClient(host, run, this.#servers.get(run) as Servers)
      while (client?.isOpen && !this.#isStopped && !random.chance(0.05)) {
        await random.pick(scenarios).embedded?.(client)
        await this.#think(host)
      }
      await host.sleep(RETRY_MS)
    }
  }

  #think(host: Host): Promise<void> {
    return host.sleep(2 * host.random.next() * this.#options.thinkMs)
  }
}

class LastClient implements Inspector {
  readonly #host: Host

  constructor(host: Host) {
    this.#host = host
  }

  connectAll(): RedisClient[] {
    return this.#host.world.members.map((replica) => new RedisClient(this.#host, replica, LIVENESS_MS))
  }

  async retryUntilDone(...commands: readonly RedisCommand[]): Promise<readonly Reply[]> {
    const { world, random } = this.#host
    for (; ; await this.sleep(RETRY_MS)) {
      const client = new RedisClient(this.#host, random.pick(world.members), 4 * world.options.requestTimeoutMs)
      const reply = await client.transaction(commands)
      client.close()
      if (!(reply instanceof Failure)) return reply as readonly Reply[]
    }
  }

  async numbers(...keys: readonly string[]): Promise<readonly number[]> {
    for (; ; await this.sleep(RETRY_MS)) {
      const client = await LibraryClient.connect(this.#host, false)
      const numbers = await client?.host.attempt('numbers', client.db.call('numbers', keys))
      await client?.db.close()
      if (numbers !== undefined && !(numbers instanceof CommandError)) return numbers
    }
  }

  sleep(ms: number): Promise<void> {
    return this.#host.sleep(ms)
  }
}
