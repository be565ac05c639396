/**
 * A cluster in which one replica, the subject, has a real data directory. Its peers and the network are in memory.
 * Time is virtual, and stands still during I/O, so the speed of the machine does not change a run.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { contentsOf } from '../../../../src/cli/diagnostics/inspect.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import type { ChangeRequest } from '../../../../src/consensus/node/base/requests.ts'
import type { Disk } from '../../../../src/consensus/node/disk.ts'
import { PLATFORM, platformOf, type ReplicaPlatform } from '../../../../src/consensus/node/platform.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import { InspectedDirectory } from '../../../../src/consensus/storage/inspected.ts'
import type { JournalKind } from '../../../../src/consensus/storage/journal.ts'
import type { EpaxosError } from '../../../../src/core/base/errors.ts'
import { Random } from '../../../../src/testing/base/random.ts'
import type { DemandTime } from '../../../../src/testing/cluster/demand-time.ts'
import { MemoryDirectory } from '../../../../src/testing/cluster/memory-directory.ts'
import { ProcessClock } from '../../../../src/testing/cluster/process-clock.ts'
import { MemoryNetwork, MemoryTransport } from '../../../../src/testing/memory/memory-links.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { withDirectory } from '../../storage/processes.ts'
import { type Fault, FileSystem, IN_MEMORY } from './file-system.ts'

export interface Scenario {
  readonly name: string
  /** The number of members in memory. */
  readonly peers: number
  /** Whether the subject starts as a learner. */
  readonly joins?: boolean
  /** Calls can fail from `Trial.arm` on. */
  run(trial: Trial): Promise<void>
}

/** The functions are captured at load time, so that the calls of the test are not intercepted. */
const { cpSync, existsSync, lstatSync, readdirSync, readlinkSync, renameSync } = fs

const TIMEOUT_MS = 60_000

/** The directory is copied this long after the fault, which is before any retry. */
const COPY_AFTER_MS = 400

const COMMAND_BYTES = 6000
const KEY = Uint8Array.of(1)

/** Records the first byte of each command. A command that starts with 0 reads them. */
function listMachine(): StateMachine {
  let list: number[] = []
  return {
    footprint: (bytes, start, _, keys) => (bytes[start] === 0 ? keys.read(KEY) : keys.write(KEY)),
    apply(bytes, start, _, result) {
      if (bytes[start] !== 0) list.push(bytes[start] as number)
      else for (const number of list) result.u8(number)
    },
    snapshot: () => [Uint8Array.from(list)],
    restore(chunks) {
      list = [...Buffer.concat([...chunks])]
    },
  }
}

const addressOf = (id: number) => `127.0.0.1:${7101 + id}`

export class Trial {
  readonly path: string
  readonly files: FileSystem
  readonly peers: Replica[] = []
  /** Null while it is stopped. */
  subject: Replica | null = null
  /** The errors with which the subject has stopped, or has failed to start. */
  readonly failures: Error[] = []
  /** The messages that the subject has logged. */
  readonly log: string[] = []
  readonly #scenario: Scenario
  readonly #journal: JournalKind
  readonly #time = new VirtualTime()
  readonly #random = new Random(1)
  readonly #network = this.#newNetwork()
  readonly #opened: Replica[] = []
  readonly #acknowledged: number[] = []
  /** What a crash would have left at several moments, and the writes that were acknowledged by then. */
  readonly #copies: { readonly path: string; readonly acknowledged: readonly number[] }[] = []
  #copyAtMs: number | null = null
  #writes = 0
  #shouldRun = false
  #isStarting = false

  constructor(directory: string, scenario: Scenario, journal: JournalKind, fault: Fault | null) {
    this.path = join(directory, 'data')
    this.#scenario = scenario
    this.#journal = journal
    this.files = new FileSystem(this.path, fault)
  }

  get address(): string {
    return addressOf(this.#scenario.peers)
  }

  arm(): void {
    this.files.isArmed = true
  }

  /** Starts the subject, and restarts it after each failure, as a supervisor would. */
  async start(): Promise<void> {
    this.#shouldRun = true
    await this.until('the start', () => this.subject !== null)
  }

  async stop(): Promise<void> {
    this.#shouldRun = false
    await this.until('the end of a start', () => !this.#isStarting)
    await this.finish('the close', this.subject?.close())
    this.subject = null
  }

  /** Waits until the subject is ready in the epoch of its peers. */
  ready(): Promise<void> {
    const isReady = (one: Replica | null) => one?.notReady === null && one.members().epoch === this.#epoch
    return this.until('readiness', () => [this.subject, ...this.peers].every(isReady))
  }

  get #epoch(): number | undefined {
    return (this.peers[0] ?? this.subject)?.members().epoch
  }

  /** Writes at the subject while it is ready, and otherwise at a peer. */
  async write(count: number): Promise<void> {
    for (const end = this.#acknowledged.length + count; this.#acknowledged.length < end;) {
      const replica = await this.#firstReady(() => [this.subject, ...this.peers])
      const number = ++this.#writes
      assert.ok(number < 256, 'writes keep failing')
      const written = replica.propose(new Uint8Array(COMMAND_BYTES).fill(number))
      await this.finish('a write', written.then(() => this.#acknowledged.push(number)).catch(assertCoded))
    }
  }

  /** Repeats a change until it has started a new epoch. */
  async change(request: ChangeRequest): Promise<void> {
    const choose = () => this.#firstReady(() => [this.peers[0] ?? this.subject])
    let replica = await choose()
    const { epoch } = replica.members()
    for (let attempts = 0; replica.members().epoch === epoch; replica = await choose()) {
      assert.ok(attempts++ < 10, 'the change keeps failing')
      await this.finish('the change', replica.change(request, true).catch(assertCoded))
      await this.pass(200)
    }
  }

  /** Adds a learner in memory to a subject that is the only member. */
  async addPeer(): Promise<void> {
    const learner = await this.finish('a learner', this.#open(1, null, this.#network, rethrow))
    await this.change({ kind: 'add', address: addressOf(1) })
    this.peers.push(learner)
  }

  async #firstReady(candidates: () => (Replica | null)[]): Promise<Replica> {
    const first = () => candidates().find((replica) => replica?.notReady === null)
    await this.until('a ready replica', () => first() !== undefined)
    return first() as Replica
  }

  pass(ms: number): Promise<void> {
    return this.finish('a pause', new Promise((resolve) => this.#time.after(ms, resolve)))
  }

  /** Lets time pass until the promise has settled. */
  async finish<T>(what: string, promise: Promise<T> | T): Promise<T> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => {
      isSettled = true
    })
    await this.until(what, () => isSettled)
    return promise
  }

  async until(what: string, condition: () => boolean): Promise<void> {
    const endMs = this.#time.now + TIMEOUT_MS
    for (;;) {
      await this.files.idle()
      this.#copyIfDue()
      if (condition()) return
      if (this.#shouldRun && this.subject === null && !this.#isStarting) this.#restart()
      else if (!this.#time.step(endMs)) throw new Error(`timed out waiting for ${what}: ${this.subject?.notReady}`)
    }
  }

  #restart(): void {
    this.#checkStopped()
    this.#isStarting = true
    const count = this.failures.length
    const failed = (error: Error) => {
      // A failure during the start is reported twice: by the rejection, and to `onFailure`.
      this.failures[count] ??= error
      this.subject = null
    }
    void this.#open(this.#scenario.peers, this.path, this.#network, failed)
      .then((replica) => {
        if (this.failures.length === count) this.subject = replica
      }, failed)
      .then(() => {
        this.#isStarting = false
      })
  }

  #checkStopped(): void {
    const [first, second] = this.failures as EpaxosError[]
    if (second !== undefined) throw second
    if (first !== undefined && !(this.files.hasFailed && ['storage', 'disk_full'].includes(first.code))) throw first
    // Node 26 ends the process when it collects a file handle that is still open.
    assert.is(openFilesIn(this.path).join(), '', `files are left open: ${openFilesIn(this.path)}`)
  }

  /** Copies the directory right after the fault, a little later, and whenever an epoch starts after it. */
  #copyIfDue(): void {
    const { now } = this.#time
    if (!this.files.hasFailed || now < (this.#copyAtMs ?? 0)) return
    this.#copyAtMs = this.#copyAtMs === null ? now + COPY_AFTER_MS : Number.POSITIVE_INFINITY
    if (!existsSync(this.path)) return
    this.copy()
    if (this.files.unsynced.length === 0) return
    const afterPowerLoss = this.copy()
    for (const names of this.files.unsynced) {
      const [from, to] = names.map((name) => name.replace(this.path, afterPowerLoss)) as [string, string]
      // An identity file may have replaced another one, which a rename cannot bring back.
      if (existsSync(to) && !to.endsWith('identity.json')) renameSync(to, from)
    }
  }

  /** Returns a copy of the directory, which must open at the end of the trial. */
  copy(): string {
    const path = join(this.path, '..', `copy-${this.#copies.length}`)
    copyDirectory(this.path, path)
    this.#copies.push({ path, acknowledged: [...this.#acknowledged] })
    return path
  }

  /** Opens a replica without peers on a copy of the directory. */
  openCopy(path: string): Promise<Replica> {
    return this.finish('the start of a copy', this.#open(this.#scenario.peers, path, this.#newNetwork(), rethrow))
  }

  async run(): Promise<void> {
    for (let id = 0; id < this.#scenario.peers; id++)
      this.peers.push(await this.finish('a peer', this.#open(id, null, this.#network, rethrow)))
    await this.#scenario.run(this)
    await this.ready()
    await this.write(1)
    await this.stop()
    this.files.isArmed = false
    assert.equal(await corruptionOf(this.path), [])
    await this.start()
    await this.ready()
    await this.#checkWrites(this.subject as Replica, this.#acknowledged)
    await this.close()
    this.#checkStopped()
    for (const { path, acknowledged } of this.#copies) {
      const replica = await this.openCopy(path)
      if (this.peers.length === 0) await this.#checkWrites(await this.#firstReady(() => [replica]), acknowledged)
      await this.finish('the close of a copy', replica.close())
    }
  }

  async close(): Promise<void> {
    this.#shouldRun = false
    await this.finish('the end', Promise.all(this.#opened.map((replica) => replica.close())))
  }

  async #checkWrites(replica: Replica, acknowledged: readonly number[]): Promise<void> {
    const list = await this.finish('a read', replica.query(Uint8Array.of(0)))
    const found = [...list].filter((number) => acknowledged.includes(number))
    assert.equal(found, acknowledged, `the writes ${acknowledged} were acknowledged, but the state has ${list}`)
  }

  #newNetwork(): MemoryNetwork {
    return new MemoryNetwork({ schedule: (ms, action) => this.#time.after(ms, action) })
  }

  /** @param path null for a directory in memory */
  async #open(id: number, path: string | null, network: MemoryNetwork, onFailure: (error: Error) => void) {
    const { peers, joins = false } = this.#scenario
    const members = Array.from({ length: joins ? peers : peers + 1 }, (_, other) => addressOf(other))
    const log = (_: unknown, message: string) => {
      if (path !== this.path) return
      this.log.push(message)
      if (message === 'new membership epoch started' && this.#copyAtMs === Number.POSITIVE_INFINITY) this.#copyAtMs = 0
    }
    const options = {
      ...(id < members.length ? { id, peers: members } : { join: addressOf(id) }),
      data: path ?? IN_MEMORY,
      machine: listMachine(),
      journal: this.#journal,
      engine: 'reference' as const,
      checkpointIntervalBytes: (path === null ? 1 : 8) * COMMAND_BYTES,
      logger: { info: log, warn: log, error: log },
      onFailure,
    }
    const system = platformOf(options)
    // The clock and the directory only read the time and schedule actions.
    const time = this.#time as unknown as DemandTime
    const platform: ReplicaPlatform = {
      ...system,
      clock: new ProcessClock(time, this.#random.next).clock,
      random: this.#random.next,
      openDisk: async (data, owner, journal) =>
        path === null
          ? new MemoryDirectory(time, this.#random).open(data, owner)
          : this.#watched(await this.files.operation('openDisk', () => system.openDisk(data, owner, journal))),
      chooseServer: () => this.files.operation('chooseServer', () => system.chooseServer('node')),
      assertOwnMachine: async () => {},
      transport: ({ identity, peers }) => new MemoryTransport(network, { identity, peers }),
    }
    const replica = await Replica.open(Object.assign(options, { [PLATFORM]: platform }))
    this.#opened.push(replica)
    return replica
  }

  #watched(disk: Disk): Disk {
    const { files } = this
    return {
      ...disk,
      directory: files.watch(disk.directory),
      checkpoints: files.watch(disk.checkpoints),
      openInitialState: async () => files.watch(await files.operation('openInitialState', disk.openInitialState)),
    }
  }
}

/** Runs a scenario. Rejects if an error escapes, the directory does not open, or something durable is lost. */
export async function runTrial(scenario: Scenario, journal: JournalKind, fault: Fault | null): Promise<Trial> {
  let trial!: Trial
  await withDirectory(async (directory) => {
    trial = new Trial(directory, scenario, journal, fault)
    const { violations } = trial.files
    const report = (error: Error) => void violations.push(error.stack ?? error.message)
    process.on('uncaughtException', report)
    await trial.run().catch(report)
    await trial.close().catch(report)
    process.off('uncaughtException', report)
    trial.files.restore()
    const what = fault === null ? 'no fault' : `${fault.code} in ${fault.call}`
    if (violations.length > 0) throw new Error(`${scenario.name}, ${journal} journal, ${what}: ${violations[0]}`)
  })
  return trial
}

/** Returns what `epaxos inspect` reports as corruption. */
export async function corruptionOf(path: string): Promise<string[]> {
  const directory = await InspectedDirectory.open(path)
  try {
    return contentsOf(directory).corruption
  } finally {
    directory.close()
  }
}

/** Leaves out the locks: a socket cannot be copied, and closing LMDB's lock file would release its locks. */
export function copyDirectory(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: (path) => !lstatSync(path).isSocket() && !path.endsWith('lock.mdb') })
}

function openFilesIn(directory: string): string[] {
  const links = readdirSync('/proc/self/fd').map((descriptor) => `/proc/self/fd/${descriptor}`)
  return links.flatMap((link) => (existsSync(link) ? readlinkSync(link) : [])).filter((to) => to.startsWith(directory))
}

/** A call may fail because its replica has, but not with the bare error of the system. */
function assertCoded(error: Error): void {
  if (!['EpaxosError', 'CommandError'].includes(error.name)) throw error
}

function rethrow(error: Error): never {
  throw error
}
