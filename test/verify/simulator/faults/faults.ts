import { STALL_MS } from '../../../../src/consensus/node/member/outages.ts'
import { ErrorCode } from '../../../../src/core/base/errors.ts'
import { memberAddress } from '../../../support/clusters/members.ts'
import type { Directory } from '../cluster/directory.ts'
import type { ReplicaRun, Stage } from '../cluster/replica-run.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import type { Changes } from '../operations/changes.ts'
import { stream } from '../options.ts'
import type { SimulatedClient } from '../workloads/client.ts'
import type { Fault } from './fault-plan.ts'
import { foreignDirectory, laterForeignDirectory, startForeignReplica } from './foreign-directory.ts'

/** A process with the slowest clock notices a pause of this length. */
const SURELY_NOTICED_MS = 1.5 * STALL_MS

/** Foreign replicas listen at addresses that no member dials. */
const FOREIGN_ADDRESS = 100

/** Injects the planned faults. Each is repaired when it ends, or when the world is healed. */
export class Faults {
  readonly #world: World
  readonly #clients: readonly SimulatedClient[]
  readonly #foreignReplicas = new Set<ReplicaRun>()
  readonly #changes: Changes
  readonly #atStage = new Map<Stage, Fault & { readonly kind: 'atStage' }>()
  #foreignNumber = 0

  constructor(world: World, clients: readonly SimulatedClient[], changes: Changes) {
    this.#changes = changes
    world.onStage = (replica, stage) => this.#reached(replica, stage)
    this.#world = world
    this.#clients = clients
  }

  plan(faults: readonly Fault[]): void {
    for (const fault of faults) {
      this.#world.time.after(fault.atMs, () => {
        if (this.#world.healed) return
        this.#world.happened(`fault ${fault.kind}`, 'replica' in fault ? fault.replica : '')
        this.#world.onFault(fault)
        if (!this.#strike(fault)) return
        this.#world.counters.add(`fault ${fault.kind}`)
        this.#world.timeWatch?.struck(fault)
      })
    }
  }

  /** Maps an id to one of the replicas that still exist, which matters with membership changes. */
  #replicaOf(id: number): SimulatedReplica {
    const there = this.#world.replicas.filter(({ mayComeBack }) => mayComeBack)
    return there[id % there.length] as SimulatedReplica
  }

  /** Returns whether the fault could be injected. */
  #strike(fault: Fault): boolean {
    const replica = 'replica' in fault ? this.#replicaOf(fault.replica) : undefined
    switch (fault.kind) {
      case 'duel':
        return this.#duel(fault)
      case 'blackout':
        return this.#blackout(fault.forMs)
      case 'afterTransfer':
        this.#crashAfterTransfer(fault)
        return true
      case 'cut':
        return this.#cut([[this.#replicaOf(fault.from), this.#replicaOf(fault.to)]], fault)
      case 'partition':
        return this.#cut(this.#between(fault.side), fault)
      case 'endWrites':
        void this.#changes.endWrites(fault.forMs)
        return true
      case 'atStage':
        this.#atStage.set(fault.stage, fault)
        return true
      case 'foreign':
        return this.#foreignReplica(fault.replica % this.#world.options.replicas, fault.forMs)
      case 'clientEnds':
        this.#clients[fault.client]?.restart()
        return true
      default:
        return replica?.up === true && this.#strikeOne(replica, fault)
    }
  }

  #strikeOne(replica: SimulatedReplica, fault: Fault): boolean {
    switch (fault.kind) {
      case 'change':
        return this.#changes.change(replica, fault)
      case 'loseDisk':
        return this.#changes.loseDisk(replica)
      case 'crash':
        return this.#crash(replica, fault.forMs)
      case 'crashSending':
        this.#setTrap(replica, fault)
        return true
      case 'pause': {
        const { run } = replica
        const ended = fault.isCommand && run?.process.paused === false ? this.#longCommand(run, fault.forMs) : undefined
        run?.process.pause()
        this.#later(fault.forMs, () => run?.process.resume(ended))
        return true
      }
      case 'longTurns':
        this.#longTurn(replica, fault, fault.times)
        return true
      case 'amnesia':
        return this.#amnesia(replica, fault.forMs)
      case 'copyBeside':
        return this.#copyBeside(replica, fault.forMs)
      case 'copyBack':
        return this.#copyBack(replica, fault.forMs)
      case 'slowDisk':
        replica.addedDiskMs = fault.addedMs
        this.#later(fault.forMs, () => {
          replica.addedDiskMs = 0
        })
        return true
      case 'fullDisk': {
        replica.exemptions.add(ErrorCode.storage)
        const { disk } = replica
        disk.full = true
        this.#later(fault.forMs, () => {
          disk.full = false
          replica.start()
        })
        return true
      }
      case 'shortDisk': {
        const { space } = replica.directory
        space.leave(fault.leavesBytes)
        this.#later(fault.forMs, () => space.release())
        return true
      }
      case 'corruptJournal':
        return this.#corruption(replica, fault)
      case 'corruptCheckpoint':
        return this.#corruptCheckpoint(replica, fault)
      case 'fullCheckpoints': {
        const { checkpoints } = replica.directory
        checkpoints.full = true
        // A replica that follows its peers into an epoch and cannot write its first checkpoint stops.
        if (this.#world.options.changes !== undefined) replica.exemptions.add(ErrorCode.storage)
        this.#later(fault.forMs, () => {
          checkpoints.full = false
          if (replica.ended === ErrorCode.storage) replica.start()
        })
        return true
      }
      case 'jump':
        replica.run?.process.jump(fault.byMs)
        return true
      case 'wrongClock':
        replica.wallOffMs += fault.offMs
        this.#world.time.after(fault.forMs, () => {
          // The clock may stay wrong permanently, unless the members may become too few to outvote it.
          if (!this.#world.healed || this.#world.options.changes !== undefined) replica.wallOffMs -= fault.offMs
        })
        return true
      case 'slew':
        return replica.slew.begin(this.#world.time.now, fault.rate, fault.forMs)
      case 'sleep': {
        const { run } = replica
        if (run === null || run.process.paused) return false
        run.process.sleep()
        this.#later(fault.forMs, () => run.process.resume())
        return true
      }
      default:
        return false
    }
  }

  /** Schedules the end of a fault. It is skipped once the world is healed. */
  #later(ms: number, end: () => void): void {
    this.#world.time.after(ms, () => {
      if (!this.#world.healed) end()
    })
  }

  #longTurn(replica: SimulatedReplica, fault: Fault & { kind: 'longTurns' }, times: number): void {
    const { run } = replica
    if (run === null || times === 0) return
    run.process.pause()
    this.#later(fault.turnMs, () => {
      run.process.resume()
      this.#later(fault.gapMs, () => this.#longTurn(replica, fault, times - 1))
    })
  }

  #blackout(forMs: number): boolean {
    for (const replica of this.#world.replicas) replica.crash()
    this.#later(forMs, () => {
      for (const replica of this.#world.replicas) if (replica.mayComeBack) replica.start()
    })
    return true
  }

  /** Injects the fault that waits for the next replica at this stage. */
  #reached(replica: SimulatedReplica, stage: Stage): void {
    const fault = this.#atStage.get(stage)
    if (fault === undefined || this.#world.healed || !replica.up) return
    const { atMs, what, afterMs, forMs } = fault
    this.#atStage.delete(stage)
    this.#world.counters.add(`${what} when a replica ${stage}`)
    const other = this.#world.replicas.find((one) => one !== replica && one.ready)
    const { id } = replica
    if (what === 'fullCheckpoints') this.#strikeOne(replica, { atMs, kind: what, replica: id, forMs })
    else if (what === 'failLoads') (replica.run as ReplicaRun).releases.failsUntilMs = this.#world.time.now + forMs
    else if (what === 'change' && other !== undefined) {
      this.#changes.change(other, { atMs, kind: what, what: 'remove', replica: other.id, member: id, force: false })
    } else this.#later(afterMs, () => (what === 'crashAll' ? this.#blackout(forMs) : this.#crash(replica, forMs)))
  }

  #crashAfterTransfer(fault: Fault & { kind: 'afterTransfer' }): void {
    const hasInstalled = (id: number): boolean => {
      const runner = this.#world.replicas[id]?.run?.runner
      return runner !== undefined && runner.metrics.checkpointsInstalled > 0 && !runner.member.core.durably.isBlocked
    }
    if (!fault.receivers.every(hasInstalled)) return this.#later(1, () => this.#crashAfterTransfer(fault))
    for (const id of fault.senders) this.#crash(this.#world.replicas[id] as SimulatedReplica, fault.forMs)
  }

  #duel({ proposers, silent, afterMs, forMs }: Fault & { kind: 'duel' }): boolean {
    for (const [i, id] of proposers.entries()) {
      this.#clients[i % this.#clients.length]?.sendAny(this.#replicaOf(id).id)
    }
    for (const id of silent) {
      const replica = this.#replicaOf(id)
      if (!replica.up) continue
      if (proposers.includes(id)) this.#setTrap(replica, { messageType: 'preAccept', afterMs, forMs })
      else this.#later(2 * afterMs, () => this.#crash(replica, forMs))
    }
    return true
  }

  #crash(replica: SimulatedReplica, forMs: number): boolean {
    replica.crash()
    this.#later(forMs, () => replica.start())
    return true
  }

  #setTrap(
    replica: SimulatedReplica,
    fault: { readonly messageType: 'preAccept' | 'commit'; readonly afterMs: number; readonly forMs: number },
  ): void {
    replica.trap = {
      messageType: fault.messageType,
      spring: (run) => {
        this.#world.counters.add('coordinators crashed while sending')
        run.muted = fault.afterMs === 0
        this.#later(fault.afterMs, () => {
          if (replica.run === run) this.#crash(replica, fault.forMs)
        })
      },
    }
  }

  /**
   * Never wipes all disks at once: that would be a new cluster, which knows nothing of the old one. The same holds if
   * all initial members lose theirs: they need no later member to bootstrap another cluster (`--no-bootstrap` prevents
   * that).
   */
  #amnesia(replica: SimulatedReplica, forMs: number): boolean {
    if (replica.away || this.#isLastInitialMember(replica) || this.#isLast(replica)) return false
    const own = replica.directory
    replica.lose()
    const { directory } = replica
    this.#later(forMs, () => {
      if (replica.directory !== directory) return
      replica.directory = own
      replica.use(this.#world.operator.choose(replica))
    })
    return true
  }

  /** Whether the replica is an initial member, and every other initial member runs on an empty directory. */
  #isLastInitialMember(replica: SimulatedReplica): boolean {
    const initialMembers = this.#world.replicas.slice(0, this.#world.options.replicas)
    return (
      initialMembers.includes(replica) && initialMembers.every((other) => other === replica || !this.#hasOwn(other))
    )
  }

  /** Whether no other replica has the directory with which it is a member. */
  #isLast(replica: SimulatedReplica): boolean {
    // This excludes a replica whose disk is lost, and the one that is to replace it.
    const isMember = ({ mayComeBack, directory }: SimulatedReplica) => mayComeBack && directory.durableEpoch >= 0
    return this.#world.replicas.every(
      (other) => other === replica || other.away || !isMember(other) || !this.#hasOwn(other),
    )
  }

  /** Begins a long read, which changes nothing. Returns the action that reports its end to the replica. */
  #longCommand(run: ReplicaRun, forMs: number): () => void {
    const startMs = run.process.now()
    return () => {
      if (run.runner.members === null || run.runner.isLeaving) return
      this.#world.counters.add('long commands')
      run.runner.member.afterLongCommand(forMs * 1e6, startMs)
    }
  }

  #hasOwn(replica: SimulatedReplica): boolean {
    return !this.#world.operator.isBootstrapped || this.#world.operator.choose(replica) === replica.directory
  }

  /**
   * Members that have recorded the copy's start can distinguish the copy from the original process. As long as one
   * member has not, that member and the original would trust each other; protocol.md §9 documents that gap. So the
   * original resumes only when all have, and after a pause that is long enough for it to notice.
   */
  #copyBeside(replica: SimulatedReplica, forMs: number): boolean {
    if (!this.#mayCopy(replica)) return false
    const { run: original } = replica
    if (original?.boot.kind !== 'own' || original.boot.corruption !== null || !original.listens) return false
    const { starts } = replica.directory.refresh()
    replica.startCopyBeside()
    const { run } = replica
    const noticesAtMs = this.#world.time.now + SURELY_NOTICED_MS
    const look = (): void => {
      if (replica.run !== run || run === null) return
      const isEarly = this.#world.time.now < noticesAtMs
      if (isEarly || !this.#world.operator.allKnowLater(replica, starts)) return this.#later(20, look)
      this.#world.counters.add('copies beside a process')
      replica.continueOriginal()
    }
    this.#later(20, look)
    this.#later(SURELY_NOTICED_MS + forMs, () => replica.endOriginal())
    return true
  }

  /**
   * Restores only a copy of which every other member has seen a later start: no other copy can be detected (protocol.md
   * §9).
   */
  #copyBack(replica: SimulatedReplica, forMs: number): boolean {
    const { operator } = this.#world
    if (!this.#mayCopy(replica)) return false
    // No peer can refuse a copy of an only member, which decides alone.
    const isRefused = (copy: Directory) => !copy.isAlone && operator.allKnowLater(replica, copy.refresh().starts)
    const backup = replica.backups.find(isRefused)
    if (backup === undefined || operator.choose(replica) !== replica.directory) return false
    replica.runOn(backup)
    for (const share of [1 / 4, 1 / 2, 3 / 4]) this.#later(share * forMs, () => replica.runOnAgain())
    this.#later(forMs, () => {
      if (replica.away) replica.use(replica.directory)
    })
    return true
  }

  /**
   * Allows one copy at a time: two that are older than each other's last start would trust each other. Allows none if
   * all other replicas have lost their disks: a copy from before the bootstrap would bootstrap another cluster with
   * them.
   */
  #mayCopy(replica: SimulatedReplica): boolean {
    if (replica.away || this.#isLast(replica) || !this.#world.operator.isBootstrapped) return false
    return !this.#world.replicas.some(({ runsCopy }) => runsCopy)
  }

  #foreignReplica(row: number, forMs: number): boolean {
    const { options } = this.#world
    if (options.replicas === 1) return false
    const number = ++this.#foreignNumber
    const address = memberAddress(FOREIGN_ADDRESS + number)
    if (this.#world.epochs.latest === 0) this.#visit(foreignDirectory(this.#world, row, number), row, address, forMs)
    else {
      const directory = laterForeignDirectory(this.#world, number, address)
      void directory.then((later) => this.#visit(later, FOREIGN_ADDRESS + number, address, forMs))
    }
    return true
  }

  #visit(directory: Directory, id: number, address: string, forMs: number): void {
    const run = startForeignReplica(this.#world, { id, number: this.#foreignNumber, directory, address })
    this.#foreignReplicas.add(run)
    this.#later(forMs, () => {
      if (this.#foreignReplicas.delete(run)) run.end()
    })
  }

  /** Stops the foreign replicas when the world is healed. */
  end(): void {
    for (const run of this.#foreignReplicas) run.end()
    this.#foreignReplicas.clear()
  }

  #corruption(replica: SimulatedReplica, fault: Fault & { kind: 'corruptJournal' }): boolean {
    replica.crash()
    if (!replica.hasWritten) {
      replica.start()
      return false
    }
    replica.exemptions.add(ErrorCode.corrupt)
    replica.start({ corruption: fault })
    this.#later(fault.forMs, () => {
      replica.crash()
      replica.exemptions.delete(ErrorCode.corrupt)
      replica.start()
    })
    return true
  }

  /** The replica may also start from the previous checkpoint, or from its journal alone. */
  #corruptCheckpoint(replica: SimulatedReplica, { atMs, forMs }: Fault & { kind: 'corruptCheckpoint' }): boolean {
    const { run, directory } = replica
    if (run?.boot.kind !== 'own' || run.boot.corruption !== null || replica.away) return false
    // Only the last corruption of a directory is repaired, so there is one at a time.
    if (replica.exemptions.has(ErrorCode.corrupt)) return false
    replica.crash()
    const random = stream(this.#world.options.seed, `damage ${atMs}`) // terms-ignore: seeds depend on this label.
    const undo = directory.checkpoints.corrupt(random.next)
    if (undo === null) {
      replica.start()
      return false
    }
    replica.exemptions.add(ErrorCode.corrupt)
    directory.undo = () => {
      undo()
      directory.undo = () => {}
      replica.exemptions.delete(ErrorCode.corrupt)
    }
    replica.start()
    this.#later(forMs, () => {
      if (replica.directory === directory) replica.crash()
      directory.undo()
      if (replica.directory === directory && !replica.away) replica.start()
    })
    return true
  }

  #between(side: readonly number[]): [SimulatedReplica, SimulatedReplica][] {
    const isInside = ({ id }: SimulatedReplica) => side.includes(id % this.#world.options.replicas)
    return this.#world.replicas.flatMap((a) =>
      this.#world.replicas
        .filter((b) => isInside(a) !== isInside(b))
        .map((b): [SimulatedReplica, SimulatedReplica] => [a, b]),
    )
  }

  #cut(
    replicas: readonly (readonly [SimulatedReplica, SimulatedReplica])[],
    { how, forMs }: Fault & { kind: 'cut' | 'partition' },
  ): boolean {
    const { network } = this.#world
    const pairs = replicas.map(([from, to]) => [from.memberId, to.memberId] as const)
    // A learner has no id yet.
    for (const [from, to] of pairs) if (from !== to && from >= 0 && to >= 0) network.cut(from, to, how)
    this.#later(forMs, () => {
      for (const [from, to] of pairs) network.heal(from, to)
    })
    return true
  }
}
