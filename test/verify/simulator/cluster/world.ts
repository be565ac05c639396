import type { CheckpointLimits } from '../../../../src/consensus/node/checkpoints/write-checkpoint.ts'
import type { ServingParts } from '../../../../src/consensus/node/clients/client-requests.ts'
import { GUEST_EPOCH } from '../../../../src/consensus/node/epochs/other-epoch-links.ts'
import { supports } from '../../../../src/core/protocol/cluster-version.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import type { Message } from '../../../../src/core/protocol/messages.ts'
import type { MemoryNetwork, MemoryNetworkOptions } from '../../../../src/testing/memory/memory-links.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import type { EngineMaker } from '../../../support/clusters/engine-makers.ts'
import { members } from '../../../support/clusters/members.ts'
import type { Random } from '../../../support/random.ts'
import { AgeWatch } from '../checks/age-watch.ts'
import { ApplyWatch } from '../checks/apply-watch.ts'
import { Epochs } from '../checks/epochs.ts'
import { InstallWatch } from '../checks/install-watch.ts'
import { Record } from '../checks/record.ts'
import { SweepWatch } from '../checks/sweep-watch.ts'
import { TimeWatch } from '../checks/time-watch.ts'
import { Violation } from '../checks/violation.ts'
import { Counters } from '../counters.ts'
import type { Fault } from '../faults/fault-plan.ts'
import type { Sabotage } from '../faults/sabotage.ts'
import { Operator } from '../operations/operator.ts'
import { type Binaries, binariesOf } from '../operations/upgrades.ts'
import { type Options, stream } from '../options.ts'
import { Trace } from '../trace.ts'
import { Pools, type Workload, workloadOf } from '../workloads/workload.ts'
import { makeNetwork } from './network.ts'
import type { ReplicaRun, Stage } from './replica-run.ts'
import { type ReplicaOptions, SimulatedReplica } from './simulated-replica.ts'

/** A cluster of the shipped code on virtual time, with all its observers. It has no clients or faults of its own. */
export class World {
  readonly options: Options
  readonly makeEngine: EngineMaker['make']
  readonly sabotage: Sabotage
  readonly time = new VirtualTime()
  readonly network: MemoryNetwork
  readonly workload: Workload
  readonly pools: Pools
  readonly counters = new Counters()
  /** All replicas that ever existed; the initial members come first. */
  readonly replicas: SimulatedReplica[]
  readonly binaries: Binaries
  /** The members of epoch 0. */
  readonly initialMembers: Membership
  /** The invariants across epochs, and within each of them. */
  readonly epochs: Epochs
  readonly operator: Operator
  /** What clients saw. */
  readonly record: Record
  readonly applies: ApplyWatch = new ApplyWatch(this)
  /** What sweeps of sessions did. */
  readonly sweeps: SweepWatch
  readonly installs = new InstallWatch(this.counters)
  /** Null in runs without clients that need the time, where clocks may go at any rate. */
  readonly timeWatch: TimeWatch | null
  readonly checkpointLimits: CheckpointLimits
  /** The rate of background checkpoints. */
  bytesPerMs: number
  /** What a crash keeps of what was not synced, and how long writes take. */
  readonly diskRandom: Random
  readonly trace = new Trace()
  /** The first failure, which ends the simulation. */
  failure: Error | null = null
  /** Fault injection has ended. */
  healed = false
  /** Called when a replica reaches a stage of a membership change. */
  onStage: (replica: SimulatedReplica, stage: Stage) => void = () => {}
  /** Called before a planned fault is injected. */
  onFault: (fault: Fault) => void = () => {}
  /** Called when a process of a replica is about to start. */
  onRun: (run: ReplicaRun) => void = () => {}
  /** Called when a process begins to take part in an epoch. */
  onMember: (run: ReplicaRun, member: ServingParts) => void = () => {}
  #present: { readonly members: Membership | null; readonly replicas: readonly SimulatedReplica[] }

  /** @param network overrides the network that the options describe */
  constructor(
    options: Options,
    engine: EngineMaker,
    sabotage: Sabotage = {},
    network: Partial<MemoryNetworkOptions> = {},
  ) {
    this.options = options
    this.workload = workloadOf(options)
    this.record = new Record(this.workload.unstamped)
    this.sweeps = new SweepWatch(this.counters, new AgeWatch(this.counters, this.time, options))
    this.makeEngine = engine.make
    this.binaries = binariesOf(options)
    this.initialMembers = { ...members(options.replicas, options.fastCrashes), clusterVersion: this.binaries.earlier }
    this.epochs = new Epochs((what) => this.fail(new Violation('Epochs', what)), this.counters)
    this.epochs.members('the initial members', this.initialMembers)
    this.epochs.hasTtls = options.strings !== undefined || options.machine === 'json'
    this.timeWatch = options.strings !== undefined || options.machine === 'json' ? new TimeWatch(this) : null
    this.sabotage = sabotage
    this.network = makeNetwork(this, network)
    this.pools = new Pools(options.keys)
    this.diskRandom = stream(options.seed, 'disk')
    this.bytesPerMs = options.checkpoints.bytesPerMs
    const world = this
    this.checkpointLimits = {
      ...options.checkpoints,
      get bytesPerMs() {
        return world.bytesPerMs
      },
    }
    // Promises settle after every event, because membership changes are built on them.
    if (options.changes !== undefined) this.time.unsettled = 1
    this.replicas = Array.from({ length: options.replicas }, (_, id) => new SimulatedReplica(this, id))
    this.#present = { members: null, replicas: [] }
    this.operator = new Operator(this)
  }

  /** Starts another replica, which waits until it is added. */
  join(how: ReplicaOptions = {}): SimulatedReplica {
    const replica = new SimulatedReplica(this, this.replicas.length, how)
    this.replicas.push(replica)
    replica.start()
    return replica
  }

  /** The replicas that are up. */
  get running(): SimulatedReplica[] {
    return this.replicas.filter(({ up }) => up)
  }

  /** The replicas that take part in the latest epoch. */
  get members(): readonly SimulatedReplica[] {
    const members = this.epochs.membersOf(this.epochs.latest) as Membership
    if (this.#present.members !== members) {
      this.#present = { members, replicas: this.replicas.filter((replica) => replica.isIn(members)) }
    }
    return this.#present.replicas
  }

  /**
   * Whether the members of the latest epoch, or some of them, have executed the same instances and know of no
   * uncommitted one, and the removed replicas have exited.
   */
  isAtRest(among: (replica: SimulatedReplica) => boolean = () => true): boolean {
    const members = this.members.filter(among)
    if (!members.every(({ run }) => run?.ready && run.atRest)) return false
    const executed = new Set(members.map(({ run }) => run?.member?.executor?.executed.vector.join()))
    return executed.size === 1 && !this.replicas.some((replica) => this.#lingers(replica))
  }

  /**
   * Whether the replica was removed, is still running, and can learn that it is no longer needed. It cannot if no
   * replica that it reaches knows of the latest epoch.
   */
  #lingers(replica: SimulatedReplica): boolean {
    // A replica that was never a member waits until it is added.
    if (replica.run === null || replica.directory.durableEpoch < 0 || this.members.includes(replica)) return false
    // A replica whose binary is too old is refused, until it gets the later one.
    const { clusterVersion: level } = this.epochs.membersOf(this.epochs.latest) as Membership
    if (!supports(replica.binary, level) || !this.#mayHear(replica, new Set([replica]))) return false
    // A replica that was removed before it had recorded the bootstrap is refused like a foreign one.
    return replica.directory.refresh().isBootstrapped
  }

  /** Whether a peer that the replica knows is in the latest epoch, or can learn of it from others. */
  #mayHear({ run }: SimulatedReplica, asked: Set<SimulatedReplica>): boolean {
    const known = run?.runner.members?.members ?? []
    const others = this.running.filter(
      (other) => !asked.has(other) && known.some(({ address }) => address === other.address),
    )
    for (const other of others) asked.add(other)
    return others.some(({ epoch }) => epoch === this.epochs.latest) || others.some((one) => this.#mayHear(one, asked))
  }

  /** A readable description of each replica's state. */
  get state(): string {
    const states = this.replicas.map(({ id, ended, run }) => {
      if (run === null) return `${id} is ${ended ?? 'down'}`
      const { core, executor } = run.member ?? {}
      return (
        `${id}: ${run.runner.notReady?.text ?? 'ready'} in epoch ${run.epoch}, committed ${core?.committed}, ` +
        `executed ${executor?.executed.vector}, open for ${core?.oldestUncommittedMs} ms`
      )
    })
    return states.join('; ')
  }

  /** Runs until the condition holds, or something is wrong; returns whether it holds. */
  async until(condition: () => boolean, ms = 20_000): Promise<boolean> {
    await this.time.run(this.time.now + ms, () => this.failure !== null || condition())
    return this.failure === null && condition()
  }

  async run(ms: number): Promise<void> {
    await this.until(() => false, ms)
  }

  /** Returns the members between which the frames of an epoch are sent; null if no replica knows the epoch. */
  membersOf(epoch: number): Membership | null {
    return epoch === GUEST_EPOCH ? members(1) : this.epochs.membersOf(epoch)
  }

  /** Returns the rate of a replica's clock; 1 is exact. */
  clockRate(id: number): number {
    const { clockRates } = this.options
    return clockRates[id % clockRates.length] as number
  }

  /** Adds an event to the trace. */
  happened(what: string, ...details: (string | number | Message)[]): void {
    this.trace.add(this.time.now, what, ...details)
  }

  fail(error: Error): void {
    this.failure ??= error
  }

  /** What the check throws is a failure of the run, wherever in the code under test it is called. */
  judge(check: () => void): void {
    try {
      check()
    } catch (error) {
      this.fail(error as Error)
    }
  }
}
