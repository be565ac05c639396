import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import type { Backup, Consistency, Respond } from '../../../../src/consensus/node/base/requests.ts'
import { type EpochStart, peersIn } from '../../../../src/consensus/node/checkpoints/epoch-start.ts'
import type { ClientRequests, ServingParts } from '../../../../src/consensus/node/clients/client-requests.ts'
import type { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import type { RequiredVersion } from '../../../../src/consensus/node/epochs/upgrade.ts'
import { asMember, firstOf } from '../../../../src/consensus/node/identity/bootstrap-guard.ts'
import type { CheckpointStore } from '../../../../src/consensus/storage/checkpoints.ts'
import type { Journal } from '../../../../src/consensus/storage/journal.ts'
import { type ClusterVersion, isSameClusterVersion, supports } from '../../../../src/core/protocol/cluster-version.ts'
import type { Message } from '../../../../src/core/protocol/messages.ts'
import { MemoryTransport } from '../../../../src/testing/memory/memory-links.ts'
import { memberAddress, urlOf } from '../../../support/clusters/members.ts'
import { testRunner } from '../../../support/clusters/test-runner.ts'
import type { Random } from '../../../support/random.ts'
import { ReleaseWatch } from '../checks/release-watch.ts'
import { Violation } from '../checks/violation.ts'
import { type Corruption, CorruptJournal } from '../faults/corrupt-journal.ts'
import { budgetOf, liftWhenHealed, limitsOf, pressBudget, sharesOf } from '../faults/limits.ts'
import { RunWatch } from '../observers/run-watch.ts'
import type { WatchedMember } from '../observers/watched-member.ts'
import { stream } from '../options.ts'
import { DemandingMachine } from '../workloads/demanding-machine.ts'
import type { Directory } from './directory.ts'
import { hostOf, initialStateOf } from './machine-host.ts'
import { SimulatedProcess } from './process.ts'
import { SimulatedSpace } from './simulated-space.ts'
import type { World } from './world.ts'

/** The longest delay of a slow write of the cluster version. */
const MAX_VERSION_MS = 1500

export const CLUSTER = 'simulated'

/**
 * `copy`: runs on an earlier copy of its replica's directory. `foreign`: a member of another cluster. No member may
 * accept messages from either.
 */
export type RunKind = 'own' | 'copy' | 'foreign'

/** The stages that a replica passes during a membership change or a catch-up. */
export type Stage = 'closes' | 'has closed' | 'fetches' | 'rolls over' | 'leaves' | 'loads'

/** The consistency mode of a request, with the token of a `min` read. */
export interface ReadMode {
  readonly consistency: Consistency
  readonly min: string
}

/** The parameters of the start of a process. */
export interface Boot {
  readonly id: number
  /** The start number of this run, from 1. */
  readonly number: number
  readonly directory: Directory
  /** The checkpoints, and the epoch of the newest one. */
  readonly store: CheckpointStore
  readonly newest: { readonly start: EpochStart; readonly id: number } | null
  readonly kind: RunKind
  /** The address at which the process listens. */
  readonly address: string
  /** The id in the command line of a replica that has lost its disk; null for any other one. */
  readonly line: number | null
  /** The highest cluster version that the binary supports. */
  readonly binary: ClusterVersion
  /** Set if the journal is corrupt, and must be rejected. */
  readonly corruption: Corruption | null
}

/** The events that a run reports to its owner. */
export interface RunHandlers {
  /** The replica has sent a message; reported for the first receiver. */
  said(message: Message): void
  reached(stage: Stage): void
  warned(message: string): void
  /** The replica has stopped by itself. */
  stopped(error: Error): void
}

/** One run of a replica: the shipped runner on a simulated process, disk and network, under observation. */
export class ReplicaRun {
  readonly boot: Boot
  readonly process: SimulatedProcess
  readonly machine: StateMachine
  readonly releases: ReleaseWatch
  readonly runner: EpochRunner
  readonly #world: World
  readonly #handlers: RunHandlers
  readonly #watch: RunWatch
  readonly #transport: MemoryTransport
  /** Null if free space is not monitored. */
  readonly space: SimulatedSpace | null
  readonly #journal: Journal
  /** Called when the process ends: for each request that is lost then, and see {@link onEnd}. */
  readonly #held = new Set<() => void>()
  /** The number of pending promises of this run. */
  #unsettled = 0
  /**
   * Every member has recorded a later start of the directory, so none may accept this run's messages. What it decides
   * alone when it resumes is not checked: the decision was made before it was suspended, and the copy does not know of
   * it. This relaxation hides nothing observable: its messages to peers and its responses to clients are checked.
   */
  overtaken = false
  /** Whether all outgoing messages are dropped. */
  muted = false

  constructor(world: World, boot: Boot, handlers: RunHandlers) {
    const { options, time } = world
    const { id, number, directory, corruption, address, store, newest } = boot
    const { disk, incarnation } = directory
    directory.run = this
    this.#world = world
    this.#handlers = handlers
    this.#watch = new RunWatch(world, this, handlers)
    this.boot = boot
    this.process = new SimulatedProcess(time, {
      rate: world.clockRate(id),
      slew: boot.kind === 'foreign' ? undefined : world.replicas[id]?.slew,
      turnMs: options.turnMs,
      readingMs: options.changes?.readingMs ?? 0,
    })
    const opened = corruption === null ? disk.open() : new CorruptJournal(disk.open(), corruption)
    this.#journal = opened
    const named = directory.initialMember ?? boot.line
    const self = {
      cluster: CLUSTER,
      members: newest?.start.members ?? (named === null ? null : world.initialMembers),
      id: newest?.id ?? named ?? -1,
      incarnation,
      // A foreign replica claims the address of the member that it impersonates.
      address: boot.kind === 'foreign' && newest === null ? memberAddress(id) : address,
      clientUrl: urlOf(address),
      known: boot.binary,
      autoUpgrade: options.upgrades?.never !== id,
    }
    // A replica that restarts with an empty disk cannot know whether it is new.
    const newcomer = boot.line !== null && newest === null ? { initialMember: asMember(self), exits: false } : null
    const identity = newcomer !== null && opened.last === 0 ? firstOf(self, newcomer) : self
    const { members } = identity
    const peers = newest === null ? {} : { peers: peersIn(newest.start, newest.id) }
    this.#transport = new MemoryTransport(world.network, { identity, address, ...peers })
    const { space } = options
    this.space =
      space === null ? null : new SimulatedSpace(directory.space, space, (response) => this.#respondLater(response))
    const { sabotage } = world
    this.machine = world.workload.machine()
    world.applies.watch(this.machine)
    this.releases = new ReleaseWatch(world, this.process, this.machine, () => handlers.reached('loads'))
    const demanding = this.machine instanceof DemandingMachine ? this.machine : null
    if (demanding !== null) demanding.host = hostOf(world, this)
    let hasFailed = false
    this.runner = testRunner({
      machine: this.releases.machine,
      disk: {
        journal: sabotage.journal?.(opened, this.process) ?? opened,
        checkpoints: this.#watch.checkpoints(store),
        ...(this.space !== null && { space: this.space }),
      },
      transport: () => this.#watch.transport(this.#transport),
      clock: this.process,
      random: stream(options.seed, `jitter ${id} ${number}`).next,
      onFailure: (error) => {
        hasFailed = true
        handlers.stopped(error)
      },
      // The simulator has its own data directories, and draws settings beyond the ranges of a user's options.
      overrides: {
        identity,
        epochStart: newest?.start ?? null,
        startNonce: this.startNonce,
        engine: members === null ? world.makeEngine(1) : this.#watch.prepare(members).engine,
        makeEngine: async (next) => this.#watch.prepare(next).engine,
        needs: this.#needs,
        openInitialState: demanding === null ? undefined : initialStateOf(world),
        checkpointLimits: world.checkpointLimits,
        space: this.space ?? undefined,
        bootstrapGuard: newcomer ?? undefined,
        logger: {
          ...SILENT,
          info: (_, message) => this.#watch.logged(message),
          warn: (_, message) => {
            this.#watch.logged(message)
            handlers.warned(message)
          },
        },
        requestTimeoutMs: options.requestTimeoutMs,
        timing: options.timing,
        workPerTurn: options.workPerTurn,
        window: options.window,
        slotsAhead: options.slotsAhead,
        // The threshold is lower than the shipped one, so that many ordinary runs forward batches too.
        wideAreaMs: 5,
        ...(options.thrifty !== null && { isThrifty: this.#isThrifty(options.thrifty) }),
        congestedBytes: options.network.congestedBytes,
        largeBytes: options.network.largeBytes,
        ...limitsOf(world, id),
        ...sharesOf(world, id),
        ...budgetOf(world),
        sessionLimits: options.sessions,
        sessionTtlMs: options.sessionTtlMs,
        ...(options.changes !== undefined && { backlogLimitBytes: options.changes.backlogLimitBytes }),
        ...(options.upgrades !== undefined && { upgradeAfterMs: options.upgrades.afterMs }),
      },
    })
    liftWhenHealed(world, this.runner.shared.maxAllowances)
    pressBudget(world, this.runner.shared.memoryBudget, this.process, stream(options.seed, `budget ${id} ${number}`))
    const { requests } = this.runner
    const begin = requests.begin.bind(requests)
    requests.begin = (serving) => {
      begin(serving)
      this.#begin(serving)
    }
    if (members !== null && !this.runner.isLeaving) this.#begin(this.runner.member)
    this.process.afterwards = () => {
      this.#watch.check()
      // The contract lets a failure leave a batch open.
      if (!hasFailed) demanding?.checkNoBatch('the end of a turn')
    }
  }

  #begin(member: ServingParts): void {
    this.#watch.begin(member)
    this.#world.onMember(this, member)
  }

  /**
   * The required version of the directory. The file is written even if the process crashes before it is notified,
   * unless it crashes during the delay of a slow write.
   */
  get #needs(): RequiredVersion {
    const { directory, id, number } = this.boot
    const { time, options } = this.#world
    const random = stream(options.seed, `version ${id} ${number}`)
    const write = (version: ClusterVersion, done: () => void) =>
      time.after(options.disk.maxMs, () => {
        if (!directory.hasNewVersion || !supports(directory.requiredVersion, version)) {
          directory.hasNewVersion ||= !isSameClusterVersion(directory.requiredVersion, version)
          directory.requiredVersion = version
        }
        this.process.run(done)
      })
    return {
      get requiredVersion() {
        return directory.requiredVersion
      },
      raiseVersion: (version) =>
        new Promise((resolve) => {
          const isSlow = !this.#world.healed && random.chance(options.changes?.slowVersions ?? 0)
          const delayMs = directory.addedVersionMs + (isSlow ? random.next() * MAX_VERSION_MS : 0)
          if (delayMs === 0) write(version, resolve)
          else time.after(delayMs, () => this.process.run(() => write(version, resolve)))
        }),
    }
  }

  #isThrifty(odds: number): () => boolean {
    const random = stream(this.#world.options.seed, `thrifty ${this.boot.id} ${this.boot.number}`)
    return () => random.chance(odds)
  }

  start(): void {
    this.unsettle()
    this.runner
      .start()
      .then(() => {
        const isFound = !(this.#journal instanceof CorruptJournal) || !this.#journal.wasRead
        if (!isFound) throw new Violation('Checksum', `${this.boot.id} accepts a corrupt journal`)
      })
      .catch((error) => this.#handlers.stopped(error))
      .finally(() => this.settle())
  }

  get requests(): ClientRequests {
    return this.runner.requests
  }

  /** Whether the process listens at its address. */
  get listens(): boolean {
    return this.#world.network.at(this.boot.address) === this.#transport
  }

  /** Hands the address to another process. Existing connections stay open. */
  loseAddress(): void {
    const { network } = this.#world
    network.leave(this.boot.address, this.#transport)
    const number = MOVED_ADDRESS + this.boot.number * this.#world.options.replicas + this.boot.id
    network.join(memberAddress(number), this.#transport)
  }

  /** The nonce of this start, as reported to peers. */
  get startNonce(): Uint8Array {
    const { kind, id, number } = this.boot
    const label = kind === 'foreign' ? 'stranger' : kind // terms-ignore: seeds depend on this label.
    return bytesOf(stream(this.#world.options.seed, `start ${label} ${id} ${number}`))
  }

  /** kill -9, or power loss: nothing more is sent or received. */
  end(): void {
    const { options, diskRandom } = this.#world
    this.#watch.count()
    this.process.end()
    this.boot.directory.run = null
    const { disk, checkpoints } = this.boot.directory
    const kept = options.disk.keeps ? diskRandom.next : undefined
    disk.crash(kept === undefined ? {} : { kept })
    checkpoints.crash(kept)
    void this.#transport.close()
    while (this.#unsettled > 0) this.settle()
    for (const lost of this.#held) lost()
  }

  /** Calls `listener` when the process ends. */
  onEnd(listener: () => void): void {
    this.#held.add(listener)
  }

  /** Submits a request to the member; calls `lost` instead of `respond` if the process ends before the response. */
  submit(group: Uint8Array, { consistency, min }: ReadMode, respond: Respond, lost: () => void): void {
    this.#held.add(lost)
    this.process.run(() => {
      const responded: Respond = (response) => {
        if (this.#held.delete(lost)) respond(response)
      }
      this.runner.requests.route(group, consistency, responded, min)
    })
  }

  /** Takes a backup. The promise never settles if the process ends first. */
  backup(): Promise<Backup> {
    return new Promise((resolve, reject) => this.process.run(() => this.runner.backup('').then(resolve, reject)))
  }

  /** The watcher of the current member; null if the replica is not a member. */
  get member(): WatchedMember | null {
    return this.#watch.member
  }

  checkAll(): void {
    this.#watch.checkAll()
  }

  /** The current epoch; -1 until the replica is a member. */
  get epoch(): number {
    return this.runner.members?.epoch ?? -1
  }

  get ready(): boolean {
    return this.runner.notReady === null
  }

  /** Whether everything known here, of any row, is committed and has executed. */
  get atRest(): boolean {
    return this.member?.atRest ?? false
  }

  /** The bytes of the journal that are not durable. */
  get unwrittenBytes(): number {
    return this.#journal.bytes - this.#journal.fileBytes
  }

  /** Delivers the operating system's result of a disk query, once the process runs. */
  #respondLater(response: () => void): void {
    const { time } = this.#world
    this.unsettle()
    const responded = () => {
      response()
      time.after(0, () => this.settle())
    }
    time.after(SPACE_MS, () => this.process.run(responded))
  }

  unsettle(): void {
    this.#unsettled++
    this.#world.time.unsettled++
  }

  settle(): void {
    if (this.#unsettled === 0) return
    this.#unsettled--
    this.#world.time.unsettled--
  }
}

/** The latency of a query for free space. */
const SPACE_MS = 0.1

/** A process that has lost its address listens where no peer dials it. */
const MOVED_ADDRESS = 1000

/** 16 random bytes. */
export function bytesOf(random: Random): Uint8Array {
  return Uint8Array.from({ length: 16 }, () => random.below(256))
}
