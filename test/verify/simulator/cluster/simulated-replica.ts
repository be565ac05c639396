import type { ChangeRequest, Respond } from '../../../../src/consensus/node/base/requests.ts'
import { memberWith } from '../../../../src/consensus/node/checkpoints/epoch-start.ts'
import type { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'
import { type ClusterVersion, supports } from '../../../../src/core/protocol/cluster-version.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import { MemoryDisk, type MemoryDiskOptions } from '../../../../src/testing/memory/memory-disk.ts'
import { memberAddress } from '../../../support/clusters/members.ts'
import { Exemptions } from '../checks/exemptions.ts'
import { Violation } from '../checks/violation.ts'
import type { Corruption } from '../faults/corrupt-journal.ts'
import { Slew } from '../faults/slew.ts'
import { FORCED } from '../operations/upgrades.ts'
import { stream } from '../options.ts'
import { Directory } from './directory.ts'
import { type Boot, bytesOf, type ReadMode, ReplicaRun, type RunKind } from './replica-run.ts'
import type { World } from './world.ts'

/** How many copies of a stopped replica's disk are kept, to be restored later. */
const MAX_BACKUPS = 3

export interface ReplicaOptions {
  /** Defaults to a new address. */
  readonly address?: string
  /** The id in the command line of a replica that has lost its disk, and cannot know that. */
  readonly line?: number | null
}

/** The pause before a journal retries a write that found no space, as in storage/file-journal.ts. */
const RETRY_MS = 200

/** The end state of a replica whose disk is permanently lost. */
const LOST = 'its disk is lost'

/** A replica across all its runs: its directories, and its current process, if there is one. */
export class SimulatedReplica {
  /** The index among all replicas that ever existed. For an initial member it is also the member id. */
  readonly id: number
  readonly address: string
  readonly exemptions = new Exemptions()
  readonly slew = new Slew()
  /** Writes take this much longer. */
  addedDiskMs = 0
  /** Fires when the replica sends a message of this type. */
  trap: { readonly messageType: 'preAccept' | 'commit'; readonly spring: (run: ReplicaRun) => void } | null = null
  /** The directory that the next start uses. */
  directory: Directory
  /** All directories of this replica that the operator has. */
  kept: Directory[]
  /** Earlier copies of the directory. */
  readonly backups: Directory[] = []
  /** The replica runs on a copy or on an empty directory that no member may trust. The operator leaves it alone. */
  away = false
  /** The replica stopped because its peers refuse it, or after a failed load. The operator restarts it. */
  gaveUp = false
  /** The code with which the replica stopped by itself; null if it did not. */
  ended: string | null = null
  /** The warnings that the replica has logged. */
  readonly warnings: string[] = []
  readonly #world: World
  readonly #line: number | null
  /** The last known member id. */
  #memberId: number
  /** The replica was already removed when its process started. */
  #leftBefore = false
  #wallOffMs: number
  #runs = 0
  #directories = 0
  #run: ReplicaRun | null = null
  /** The earlier copy that {@link runOn} runs on; null before the first. */
  #copy: Directory | null = null
  /** A process that a copy was started beside. */
  #original: ReplicaRun | null = null
  /** The highest cluster version that the installed binary supports. */
  binary: ClusterVersion

  constructor(world: World, id: number, { address = memberAddress(id), line = null }: ReplicaOptions = {}) {
    this.#world = world
    this.#line = line
    this.id = id
    this.address = address
    this.binary = world.binaries.earlier
    this.#memberId = id < world.initialMembers.members.length ? id : -1
    this.#wallOffMs = world.options.strings?.wallOffMs[id] ?? 0
    this.directory = this.newDirectory()
    this.kept = []
    this.#keep()
  }

  /** How far the wall clock of its machine is off, whatever process runs there. */
  get wallOffMs(): number {
    return this.#wallOffMs
  }

  set wallOffMs(ms: number) {
    this.#wallOffMs = ms
    if (this.#run !== null) this.#run.process.wallOffMs = ms
  }

  /** The current run, if there is one. */
  get run(): ReplicaRun | null {
    return this.#run
  }

  get up(): boolean {
    return this.#run !== null
  }

  get ready(): boolean {
    return this.#run?.ready ?? false
  }

  /** Null if the replica is down. */
  get runner(): EpochRunner | null {
    return this.#run?.runner ?? null
  }

  /** The current epoch; -1 if the replica is down, or is not a member. */
  get epoch(): number {
    return this.#run?.epoch ?? -1
  }

  /** False if the replica was removed and has left, or if its disk is lost. */
  get mayComeBack(): boolean {
    return this.ended !== 'removed' && this.ended !== LOST
  }

  /** -1 until the replica is a member. */
  get memberId(): number {
    return this.#run?.runner.id ?? this.#memberId
  }

  isIn(members: Membership): boolean {
    if (members.epoch === 0) return this.directory.initialMember !== null
    return this.kept.some(({ incarnation }) => memberWith(members, incarnation) !== null)
  }

  /**
   * Requests a membership change. Resolves with the error code, or null on success; never if the process ends first.
   */
  change(request: ChangeRequest, force = false): Promise<string | null> {
    const { run } = this
    return new Promise((resolve) => {
      if (run === null) return resolve('down')
      run.process.run(() => {
        const { epoch } = run
        run.runner.change(request, force).then(
          () => {
            this.#world.epochs.changed(`replica ${this.id}`, epoch, request)
            resolve(null)
          },
          (error) => resolve((error as EpaxosError).code ?? String((error as Error).stack)),
        )
      })
    })
  }

  /** Whether the earlier binary can open the replica's directory. */
  get mayRollBack(): boolean {
    return supports(this.#world.binaries.earlier, this.directory.requiredVersion)
  }

  /** Whether a process runs on a copy that must be rejected, will be restarted on it, or runs beside one. */
  get runsCopy(): boolean {
    return this.#original !== null || (this.away && this.#copy !== null)
  }

  get disk(): MemoryDisk {
    return this.directory.disk
  }

  /** Makes checkpoint writes fail, or all writes, or none. */
  fill(what: 'nothing' | 'checkpoints' | 'all'): void {
    const { checkpoints, disk } = this.directory
    checkpoints.full = what !== 'nothing'
    disk.full = what === 'all'
    if (what !== 'nothing') this.exemptions.add(ErrorCode.storage)
  }

  /** Whether there is anything on the replica's disk. */
  get hasWritten(): boolean {
    for (const _ of this.disk.durable()) return true
    return false
  }

  /** Starts the process, unless it runs. */
  start(how: { readonly directory?: Directory; readonly kind?: RunKind; readonly corruption?: Corruption } = {}): void {
    if (this.#run !== null || this.ended === LOST) return
    this.ended = null
    const { directory = this.directory, kind = 'own', corruption = null } = how
    this.gaveUp = false
    const number = ++this.#runs
    this.#world.installs.started(this.id)
    this.#world.happened('starts', this.id, kind, corruption ? 'with a corrupt journal' : '')
    if (number > 1) this.#world.counters.add('restarts')
    const opened = this.#open(directory)
    if (opened === null) return
    if (!supports(this.binary, directory.requiredVersion)) this.binary = this.#world.binaries.later
    const run: ReplicaRun = new ReplicaRun(
      this.#world,
      {
        ...opened,
        id: this.id,
        number,
        directory,
        kind,
        corruption,
        address: this.address,
        line: this.#line,
        binary: this.binary,
      },
      {
        warned: (message) => this.warnings.push(message),
        reached: (stage) => this.#world.onStage(this, stage),
        said: (message) => {
          if (this.#run !== run) return
          const messageType = message.type === MessageType.commit && message.ballot === 0 ? 'commit' : 'preAccept'
          if (message.type !== MessageType.preAccept && messageType !== 'commit') return
          if (this.trap?.messageType !== messageType) return
          const { spring } = this.trap
          this.trap = null
          spring(run)
        },
        stopped: (error) => this.#stopped(run, error),
      },
    )
    this.#run = run
    this.#leftBefore = run.runner.isLeaving
    run.process.wallOffMs = this.#wallOffMs
    this.#world.onRun(run)
    this.#world.timeWatch?.watch(this, run)
    run.start()
  }

  /** Returns null if corruption hides the epoch of the directory's checkpoint. Then no process starts on it. */
  #open(directory: Directory): Pick<Boot, 'store' | 'newest'> | null {
    try {
      const { unseen, ...opened } = directory.open()
      if (unseen !== null) this.#world.epochs.members(`the directory of ${this.id}`, unseen)
      return opened
    } catch (error) {
      if (!this.exemptions.has((error as EpaxosError).code)) throw error
      this.#world.counters.add('checkpoints found corrupt')
      this.ended = ErrorCode.corrupt
      return null
    }
  }

  /** Ends the process, if it runs: what was not on its disk is lost. */
  crash(): void {
    this.endOriginal()
    const run = this.#run
    if (run === null) return
    this.#world.happened('crashes', this.id)
    this.#end(run)
    if (run.boot.kind !== 'own' || this.backups.length === MAX_BACKUPS) return
    this.backups.push(this.#copyOf(run.boot.directory))
  }

  /** Crashes the replica and destroys its disk. Returns the replica that the same command line starts in its place. */
  loseDisk(): SimulatedReplica {
    const line = this.directory.initialMember ?? this.#line
    this.crash()
    this.ended = LOST
    return this.#world.join({ address: this.address, line })
  }

  /** Restarts the replica with an empty disk, which may be all that is left of it. */
  lose(): void {
    this.crash()
    this.away = true
    this.#copy = null
    this.#useNew()
    this.start()
  }

  /** Restarts the replica on that directory. */
  use(directory: Directory): void {
    this.crash()
    this.away = false
    this.directory = directory
    this.start()
  }

  /** Discards all data of the replica, and restarts it. */
  bootstrapAgain(): void {
    this.crash()
    this.away = false
    this.kept = []
    this.backups.length = 0
    this.#useNew()
    this.start()
  }

  /** Restarts the replica on an earlier copy, with its own directory put aside. */
  runOn(backup: Directory): void {
    this.crash()
    this.away = true
    this.#copy = this.#copyOf(backup)
    this.start({ directory: this.#copy, kind: 'copy' })
  }

  /** Restarts the copy, as its operator would. It must still be rejected, although its start number grows. */
  runOnAgain(): void {
    if (!this.away || this.#copy === null) return
    this.crash()
    this.start({ directory: this.#copy, kind: 'copy' })
    this.#world.counters.add('copies that start again')
  }

  /**
   * Starts a copy of the directory beside the current process, which is suspended as by SIGSTOP and loses its address.
   * The copy is the replica from now on.
   */
  startCopyBeside(): void {
    const original = this.#run as ReplicaRun
    original.process.hold()
    original.loseAddress()
    this.#original = original
    this.#run = null
    this.trap = null
    this.kept = this.kept.filter((directory) => directory !== this.directory)
    this.directory = this.#copyOf(this.directory)
    this.#keep()
    this.start()
  }

  /** Resumes the process that a copy was started beside. No member may accept its messages any more. */
  continueOriginal(): void {
    if (this.#original === null) return
    this.#original.overtaken = true
    this.#original.process.release()
  }

  endOriginal(): void {
    const original = this.#original
    this.#original = null
    original?.end()
  }

  /** Submits a request, as a connection to the replica would. */
  submit(group: Uint8Array, how: ReadMode, respond: Respond, lost: () => void): void {
    if (this.#run === null) lost()
    else this.#run.submit(group, how, respond, lost)
  }

  #end(run: ReplicaRun): void {
    this.#run = null
    this.#memberId = run.runner.id
    this.trap = null
    run.end()
    this.#world.installs.ended(this.id)
  }

  #stopped(run: ReplicaRun, error: Error): void {
    const isOriginal = this.#original === run
    if (this.#run !== run && !isOriginal) return
    const code = error instanceof EpaxosError ? error.code : null
    this.#world.happened('stops', this.id, error.message)
    this.ended = code ?? 'internal'
    if (code === 'removed') return this.#leaves(run)
    if (run.releases.hasFailed && !isOriginal && (code === ErrorCode.storage || code === ErrorCode.corrupt))
      return this.#abandonsLoad(run, code)
    if (code === ErrorCode.outdated) this.binary = this.#world.binaries.later
    // A replica may only be refused if it has not completed the bootstrap, and so has nothing to lose, or if it is a
    // copy.
    const isRefused = code === ErrorCode.refusedByPeers
    const mayBeRefused = isOriginal || run.boot.kind === 'copy' || run.runner.clusterId === null
    const isLeft = code === ErrorCode.outdated && this.#world.counters.get(FORCED) > 0
    if (code !== null && (this.exemptions.has(code) || isLeft || (isRefused && mayBeRefused))) {
      this.#world.counters.add(`stopped: ${code}`)
      if (isOriginal) this.endOriginal()
      else this.#end(run)
      this.gaveUp = (isRefused || code === ErrorCode.outdated) && !this.away && !isOriginal
    } else this.#world.fail(error instanceof Violation ? error : asFailure(this.id, error))
  }

  /** Ends a replica that has no state after a failed load. It must recover from its own directory. */
  #abandonsLoad(run: ReplicaRun, code: ErrorCode): void {
    this.#world.counters.add(code === ErrorCode.storage ? 'stopped: an abandoned load' : 'stopped: a failed load')
    this.#end(run)
    this.gaveUp = true
  }

  /** Ends a replica that was removed, and that no member needs any more. */
  #leaves(run: ReplicaRun): void {
    const { counters, epochs } = this.#world
    this.#end(run)
    epochs.left(`replica ${this.id}`, this.directory)
    counters.add('removed replicas that leave')
    if (this.#leftBefore) counters.add('removed replicas that start again, and leave')
  }

  #useNew(): void {
    this.directory = this.newDirectory()
    this.#keep()
  }

  #keep(): void {
    this.kept.push(this.directory)
    this.#world.epochs.add(this.directory)
  }

  /** Returns an empty directory. */
  newDirectory(): Directory {
    const name = `incarnation ${this.id} ${++this.#directories}`
    const incarnation = bytesOf(stream(this.#world.options.seed, name))
    const { initialMembers } = this.#world
    const initialMember = this.id < initialMembers.members.length ? { id: this.id, members: initialMembers } : null
    return new Directory({ incarnation, initialMember }, (directory) => ({
      disk: new MemoryDisk(this.#journalOptions(directory)),
      checkpoints: new MemoryCheckpoints(this.#diskOptions(directory)),
    }))
  }

  /** Returns what a crash would leave of the directory now. */
  copy(): Directory {
    return this.#copyOf(this.directory)
  }

  #copyOf(original: Directory): Directory {
    const { disk, checkpoints } = original
    return new Directory(original.of, (directory) => ({
      disk: disk.copy(this.#journalOptions(directory)),
      checkpoints: checkpoints.copy(this.#diskOptions(directory)),
    })).inherit(original)
  }

  #diskOptions(directory: () => Directory): MemoryDiskOptions {
    return {
      schedule: (written) => this.#write(directory(), written),
      free: () => directory().space.free,
    }
  }

  /**
   * Like a real journal, this one retries while another process has taken the space: the reserve cannot cover a
   * checkpoint that was begun before. A replica that overruns a volume by itself still stops, and fails the run.
   */
  #journalOptions(directory: () => Directory): MemoryDiskOptions {
    const { time, counters } = this.#world
    const schedule = (written: () => void): void =>
      this.#write(directory(), () => {
        const { space, run } = directory()
        if (!space.isTaken || run === null || run.unwrittenBytes <= space.free) return written()
        counters.add('disks: journal writes retried')
        time.after(RETRY_MS, () => schedule(written))
      })
    return { ...this.#diskOptions(directory), schedule }
  }

  #write({ run }: Directory, written: () => void): void {
    const { time, options, diskRandom } = this.#world
    const { minMs, maxMs } = options.disk
    time.after(minMs + diskRandom.next() * (maxMs - minMs) + this.addedDiskMs, () => {
      // The write completes even if the process crashes before it is notified.
      if (run === null) written()
      else run.process.run(written)
    })
  }
}

function asFailure(id: number, error: Error): Violation {
  return new Violation('Failure', `replica ${id} stops: ${error.stack ?? error.message}`)
}
