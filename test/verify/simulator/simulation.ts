import { SESSION_TTL_MS } from '../../../src/consensus/node/base/requests.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import type { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { openAccounts } from '../../support/accounts.ts'
import type { EngineMaker } from '../../support/clusters/engine-makers.ts'
import { wholeStateHash } from '../../support/machines/whole-state-hash.ts'
import { strayTrees } from '../../support/store/stray-trees.ts'
import { conform } from '../proof/conformance/order/conform.ts'
import { recordWorld } from '../proof/conformance/order/simulator.ts'
import { Applications } from './applications/applications.ts'
import { judge, search } from './checks/judge.ts'
import { Violation } from './checks/violation.ts'
import type { SimulatedReplica } from './cluster/simulated-replica.ts'
import { World } from './cluster/world.ts'
import type { Counters } from './counters.ts'
import { Faults } from './faults/faults.ts'
import type { Sabotage } from './faults/sabotage.ts'
import { Aftermath } from './operations/aftermath.ts'
import { Backups } from './operations/backups.ts'
import { Changes } from './operations/changes.ts'
import { Upgrades } from './operations/upgrades.ts'
import { type Options, stream } from './options.ts'
import { SimulatedClient } from './workloads/client.ts'
import { allKeyWorkloads, StringClients } from './workloads/string-clients.ts'

export interface SimulationOutcome {
  readonly options: Options
  /** Null if no property was violated. */
  readonly failure: Error | null
  /** The last events before the failure. */
  readonly lastEvents: readonly string[]
  readonly counters: Counters
  readonly virtualMs: number
  /** Equal for equal options, with whatever engine. */
  readonly traceHash: string
  readonly events: number
}

/** All pending requests must complete within this time after the faults, in ms. */
const LIVENESS_MS = 60_000

/** The timeout for the final reads, and for the expiry of sessions. */
const SETTLE_MS = 60_000

/**
 * One run of a whole cluster: a safety phase with faults, then everything must come to rest.
 *
 * Each run checks the following:
 * - The protocol. The invariants of protocol.md §5 hold after every turn, and each epoch is a run of the proof's model
 *   of execution.
 * - Epochs. An epoch has one list of members, all close it with the same state, and no replica returns to an earlier
 *   one. A removed replica exits only when a quorum of a later epoch has a checkpoint. After an upgrade, no member can
 *   roll back, or at most f after a forced one.
 * - Identity. No member accepts messages from a copy of a directory, or from another cluster.
 * - State. No comparison between replicas finds a difference, however briefly. All charge a write alike, and none uses
 *   a state that it has released.
 * - Clients. Each request is applied once, or never if it was refused. Histories are linearizable, transactions and
 *   scripts are atomic, and the writes of one client take effect in order. No lock has two holders, and no job two
 *   workers. A popped job is lost only with its replica or its connection, or if its replica never had the result.
 * - Time. A write lacks the agreed time only while clocks, links or members are faulty.
 * - Liveness. A majority responds, however large the state is that one of them lacks. At rest, blocked clients wake,
 *   subscribers have their messages, and flow control has released everything.
 *
 * Some seeds also run a separate check:
 * - Cost. The check fails if a pipeline takes more round trips or journal bytes than its design needs.
 * - A degraded member. The check fails if a slow member or a bad link keeps delaying a contended key.
 * - Large values. The check fails if they delay small requests on slow links, or are sent needlessly.
 * - Failover. The check fails if an abandoned write overwrites a later one, or a replica disconnects its clients
 *   without an outage.
 * - Volumes. The check fails if a member with a small volume or a slow link stops the others, or never catches up.
 *
 * Other tests cover what a run does not reach:
 * - Its states are too small for a keyspace to compact its records (test/store/keyspace/compaction.slow.test.ts).
 * - Virtual time has no idle time, so heavy clients are never held back for a lag (test/system/flood).
 * - No client watches changes (watches.slow.test.ts).
 */
export class Simulation {
  readonly #world: World
  readonly #clients: SimulatedClient[]
  readonly #stringClients: StringClients
  readonly #applications: Applications | null
  readonly #faults: Faults
  readonly #backups: Backups
  readonly #upgrades: Upgrades

  constructor(options: Options, engine: EngineMaker, sabotage: Sabotage = {}) {
    const world = new World(options, engine, sabotage)
    this.#world = world
    this.#clients = Array.from({ length: options.clients.count }, (_, id) => new SimulatedClient(world, id))
    this.#stringClients = new StringClients(world, allKeyWorkloads(world))
    this.#applications = options.applications === undefined ? null : new Applications(world, options.applications)
    this.#faults = new Faults(world, this.#clients, new Changes(world))
    this.#backups = new Backups(world)
    this.#upgrades = new Upgrades(world)
  }

  async run(): Promise<SimulationOutcome> {
    const world = this.#world
    const { counters, options } = world
    try {
      await (options.conforms ? conform(options.seed, recordWorld(world), counters, () => this.#run()) : this.#run())
    } catch (error) {
      world.failure = error as Error
    }
    for (const replica of world.replicas) world.judge(() => replica.crash())
    return this.#outcome()
  }

  /** Throws the first failure. */
  async #run(): Promise<void> {
    const world = this.#world
    try {
      await this.#safetyPhase()
      await this.#livenessPhase()
      if (world.failure === null) this.#checkHistory()
    } catch (error) {
      world.fail(error as Error)
    }
    if (world.failure !== null) throw world.failure
  }

  async #safetyPhase(): Promise<void> {
    const { operator, options, replicas, time } = this.#world
    for (const replica of replicas) this.#startFirst(replica)
    operator.begin()
    await this.#runApart()
    for (const client of this.#clients) client.start()
    this.#stringClients.start()
    this.#applications?.start()
    this.#faults.plan(options.faults)
    this.#backups.plan(options.backups)
    this.#upgrades.begin()
    await time.run(time.now + options.durationMs, () => this.#world.failure !== null)
    for (const replica of replicas) replica.run?.checkAll()
  }

  /** See `StringOptions.absence`. The member restarts while clients are active. */
  async #runApart(): Promise<void> {
    const { counters, options, replicas, time } = this.#world
    if (options.strings?.absence === undefined) return
    const { replica, forMs } = options.strings.absence
    const areReady = () => replicas.every(({ ready }) => ready)
    if (!(await time.run(LIVENESS_MS, areReady))) throw new Violation('Liveness', 'the bootstrap does not complete')
    const away = replicas[replica] as SimulatedReplica
    away.crash()
    await time.run(time.now + forMs, () => this.#world.failure !== null)
    counters.add('minutes without a member')
    time.after(0.7 * options.durationMs, () => away.start())
  }

  #startFirst(replica: SimulatedReplica): void {
    const { counters, options, time } = this.#world
    const delayMs = options.firstStarts[replica.id] as number
    if (delayMs === 0) return replica.start()
    counters.add('bootstraps delayed')
    time.after(delayMs, () => {
      if (!this.#world.healed) replica.start()
    })
  }

  async #livenessPhase(): Promise<void> {
    const world = this.#world
    const { operator, options, replicas } = world
    if (world.failure !== null) return
    // The bootstrap needs all members, until one of the survivors has recorded its completion.
    const isBootstrapped = (id: number) => operator.choose(replicas[id] as SimulatedReplica).refresh().isBootstrapped
    const survivors = options.survivors.some(isBootstrapped) ? options.survivors : replicas.map(({ id }) => id)
    world.happened('the faults are over', survivors.join())
    world.healed = true
    for (const { run } of replicas) run?.runner.shared.memoryLimit.setOwn(Number.POSITIVE_INFINITY)
    this.#faults.end()
    for (const client of this.#clients) client.stop()
    this.#stringClients.stop()
    this.#applications?.stop()
    this.#backups.end()
    // The survivors are drawn before the final membership is known, so they are ignored if it changes.
    const isLive = ({ id }: SimulatedReplica) => options.changes !== undefined || survivors.includes(id)
    for (const replica of replicas) this.#repair(replica, isLive(replica))
    world.network.healAll()
    this.#upgrades.bringBack()
    await this.#untilAtRest(isLive)
    if (!replicas.every(isLive)) {
      for (const replica of replicas) replica.start()
      await this.#untilAtRest()
    }
    await this.#upgrades.end()
    await this.#readEverything()
    await this.#stringClients.judge()
    await this.#applications?.judge()
    await this.#untilAtRest()
    if (options.changes !== undefined) {
      await new Aftermath(world, this.#clients[0] as SimulatedClient).run()
      await this.#untilSessionsExpire()
      await this.#untilAtRest()
    }
    if (world.failure === null) this.#checkStates()
    await this.#checkAccounts()
  }

  /** Once the clients have left, flow control must have released all that it counted. */
  async #checkAccounts(): Promise<void> {
    const world = this.#world
    const open = () => world.members.flatMap(({ runner }) => (runner === null ? [] : openAccounts(runner)))
    if (world.failure !== null) return
    this.#applications?.leave()
    if (await world.until(() => open().length === 0, SETTLE_MS)) return
    if (world.failure === null) throw new Violation('Accounts', open().join(', '))
  }

  /** Waits until unused sessions have expired, which they must with any membership. Chosen names may stay. */
  async #untilSessionsExpire(): Promise<void> {
    const world = this.#world
    if (world.options.sessionTtlMs === SESSION_TTL_MS || world.failure !== null) return
    const registries = () => world.members.map(({ run }) => run?.member?.executor?.sessions)
    if (await world.until(() => registries().every((sessions) => sessions?.canAge(true) === false), SETTLE_MS)) return
    const sizes = registries().map((sessions) => sessions?.size)
    if (world.failure === null) throw new Violation('Sweeps', `sessions never expire: ${sizes}`)
  }

  #repair(replica: SimulatedReplica, survives: boolean): void {
    const { operator } = this.#world
    replica.trap = null
    for (const { disk, checkpoints, space, undo } of replica.kept) {
      disk.full = false
      checkpoints.full = false
      space.release()
      undo()
    }
    replica.addedDiskMs = 0
    const { run } = replica
    const isBroken = run !== null && (run.boot.kind !== 'own' || run.boot.corruption !== null || run.muted)
    const isOther = operator.choose(replica) !== replica.directory
    if (!survives || isBroken || replica.away || isOther) replica.crash()
    replica.endOriginal()
    replica.away = false
    replica.directory = operator.choose(replica)
    replica.exemptions.clear()
    if (!survives) return
    run?.process.resume()
    if (replica.mayComeBack) replica.start()
  }

  /**
   * Waits until every request has completed or was abandoned, and the running replicas have executed the same instances
   * and know of no uncommitted one.
   */
  async #untilAtRest(among?: (replica: SimulatedReplica) => boolean): Promise<void> {
    const world = this.#world
    const isDone = () => this.#clients.every(({ waiting }) => waiting === 0) && world.isAtRest(among)
    if ((await world.until(isDone, LIVENESS_MS)) || world.failure !== null) return
    const waiting = this.#clients.map(({ waiting }) => waiting)
    throw new Violation('Liveness', `clients wait for ${waiting}; ${world.state}`)
  }

  /** Reads every key that was ever used, at some replica. Every acknowledged write must be there. */
  async #readEverything(): Promise<void> {
    const { options, pools, replicas, time, workload } = this.#world
    const [client] = this.#clients
    const random = stream(options.seed, 'last reads')
    for (const pool of pools.used) {
      for (const input of workload.readAll(pool)) client?.ask(input, random.below(replicas.length))
    }
    const hasResponse = () => this.#world.failure !== null || client?.waiting === 0
    if (await time.run(time.now + SETTLE_MS, hasResponse)) return
    throw new Violation('Liveness', `the last reads get no response; ${this.#world.state}`)
  }

  #checkStates(): void {
    const { members, replicas } = this.#world
    const hashes = members.map(({ run }) => run && wholeStateHash(run.machine, run.runner.member.executor))
    for (const hash of hashes) {
      if (hash !== hashes[0]) throw new Violation('State', `replicas have executed the same, and differ: ${hashes}`)
    }
    const machines = members.map(({ run }) => run?.machine)
    const sizes = machines.map((machine) => machine?.sizes?.liveBytes)
    if (new Set(sizes).size > 1) throw new Violation('State', `equal states have different live bytes: ${sizes}`)
    const keys = machines.map((machine) =>
      JSON.stringify((machine?.keyspace?.hashing as Keyspace | undefined)?.hashKey),
    )
    if (new Set(keys).size > 1) throw new Violation('State', `replicas have different hash keys: ${keys}`)
    for (const replica of replicas) replica.run?.checkAll()
    const [machine] = members.map(({ run }) => run?.machine)
    const strays = machine instanceof KeyValueMachine ? strayTrees(machine) : 0
    if (strays > 0) throw new Violation('State', `${strays} large collections belong to no key`)
  }

  #checkHistory(): void {
    const { counters, record, workload } = this.#world
    const executed = record.executedOperations()
    const { reads } = record
    counters.add('reads without the log', reads.length)
    judge(workload, executed, [...reads, ...record.weakReads])
    this.#backups.judge()
    if (search(workload, executed, reads)) counters.add('histories searched')
  }

  #outcome(): SimulationOutcome {
    const { counters, epochs, failure, options, record, time, trace } = this.#world
    for (const { decisions, ends } of epochs.watchers) {
      counters.addAll(ends)
      counters.add('instances decided', decisions.count)
      counters.add('no-ops decided', decisions.noops)
      counters.add('decided without knowing what ran everywhere', decisions.unorderedPairs)
    }
    counters.add('operations', record.operations.length)
    counters.add('operations completed', record.responses)
    return {
      options,
      failure,
      counters,
      virtualMs: time.now,
      lastEvents: trace.lines(),
      traceHash: trace.hash,
      events: trace.length,
    }
  }
}
