import type { Vector } from '../../../src/core/engine/engine.ts'
import { ReferenceEngine } from '../../../src/core/engine/reference.ts'
import { Core } from '../../../src/core/protocol/core.ts'
import type { Instance } from '../../../src/core/protocol/instance.ts'
import type { Membership } from '../../../src/core/protocol/membership.ts'
import { CommandKind, type Message, MessageType } from '../../../src/core/protocol/messages.ts'
import { DEFAULT_TIMING, type Timing } from '../../../src/core/protocol/timing.ts'
import { members } from '../../support/clusters/members.ts'
import { batch, nameOf } from '../../support/formats/batches.ts'
import { type Checkpoint, checkpointOf, executedBy, mayInstall, transferredPart } from './checkpoint.ts'
import { Disk } from './disk.ts'
import type { Announcement, Input, Wire } from './inputs.ts'
import { checkState, checkStep, type Snapshot, snapshot } from './invariants.ts'
import { stateText } from './state-text.ts'
import { TrackedReads } from './tracked-reads.ts'

export interface Setup {
  readonly replicas: number
  /** The replicas whose proposals in epoch 0 are membership changes (epoch-replica.ts); none if empty. */
  readonly changers?: readonly number[]
  /** The last replica is not an initial member: a change puts it in the place of the one that is removed. */
  readonly joins?: boolean
  /** Proposals in total. All write one key, so all interfere. */
  readonly instances: number
  /** Whether replicas restart, so that their journals matter. */
  readonly restarts: boolean
  /** The total number of heartbeats, by which replicas truncate what all have executed. */
  readonly beats?: number
  /** Quorum reads in total. */
  readonly reads?: number
  /** The total number of checkpoints that replicas send to their peers. */
  readonly checkpoints?: number
  /** The replicas whose proposals are thrifty. */
  readonly thrifty?: readonly number[]
  readonly fastCrashes?: number
  /** Without the shortcuts of the search (see System), for comparison. */
  readonly plain?: boolean
}

export interface Output {
  readonly to: number
  readonly message: Wire
}

/** The epoch for which a replica is created, and what it reports of its execution; see epoch-replica.ts. */
export interface Era {
  readonly members: Membership
  executed(name: string): void
  /** Whether further components execute. */
  isOpen(): boolean
}

/** Time stands still: no timer fires unless an input makes it due. */
const NOW_MS = 1000

const NEVER_MS = 1e12

const TIMING: Timing = {
  ...DEFAULT_TIMING,
  lazyMs: 0,
  recordMs: 0,
  heartbeatMs: NEVER_MS,
  idleHeartbeatMs: NEVER_MS,
  suspectMs: NEVER_MS,
  checkIntervalMs: 0,
  retryMs: 0,
  recoverMs: 0,
  maxRetryMs: 0,
  askMs: 0,
}

const VECTORS = ['committed', 'executed', 'floor'] as const

/** After this many tries the core restarts a running recovery, minus the one that {@link Replica.apply} makes. */
const TRIES_BEFORE_RECOVERY = 2

/**
 * One replica: the shipped core with the reference engine and a disk. What it journals is durable at the end of each
 * input, until the replica is doomed. From then on nothing becomes durable, and what waits for the disk is not sent,
 * until it restarts.
 */
export class Replica {
  readonly id: number
  readonly #setup: Setup
  readonly #members: Membership
  readonly #era: Era | null
  #core!: Core
  #engine!: ReferenceEngine
  #disk = new Disk()
  /** What had executed before an install that is not durable yet; null if there is none. */
  #unsettled: string | null = null
  #doomed = false
  /** The replica may still restart, so the contents of its disk are part of its state. */
  #mortal: boolean
  /** If the replica is doomed: the last own slot that is durably reserved. */
  #reserved = 0
  /** By peer: the row floor that it has announced. */
  #rowFloors: number[] = []
  #crashed = false
  #outputs: Output[] = []
  /** What the replica has handed to the execution in any of its runs: `row.slot` with `noop` or the dependencies. */
  readonly decisions = new Map<string, string>()
  /** The names of the commands that the replica has executed in this run, in order. */
  executed: string[] = []
  /** The names of the commands that the replica has executed in any of its runs. */
  readonly ever = new Set<string>()
  #reads = new TrackedReads()
  #runs = 0
  /** The replica's last heartbeat, and the floor that the next one will announce. */
  said: Announcement | null = null
  #nextFloor = ''
  /** By peer: what its heartbeats have announced. */
  #heard: Announcement[] = []
  /** For each decision: what had executed here before. */
  readonly executedBefore = new Map<string, readonly string[]>()

  /** `id`: the row of the replica. */
  constructor(setup: Setup, id: number, era: Era | null = null) {
    this.id = id
    this.#setup = setup
    this.#era = era
    this.#members = era?.members ?? members(setup.replicas, setup.fastCrashes)
    this.#mortal = setup.restarts
    this.#start()
  }

  /** Own slots in use. */
  get slot(): number {
    return this.#core.slot
  }

  readonly left = false
  /** What had executed at the end of earlier epochs. */
  readonly closed: ReadonlyMap<number, string> = new Map()

  get epoch(): number {
    return this.#members.epoch
  }

  get crashed(): boolean {
    return this.#crashed
  }

  get doomed(): boolean {
    return this.#doomed
  }

  get mortal(): boolean {
    return this.#mortal
  }

  instance(row: number, slot: number): Instance | undefined {
    return this.#core.instance(row, slot)
  }

  /**
   * Applies the input and returns the messages that it sends. Throws if an invariant breaks. An input that is
   * impossible now changes nothing.
   */
  apply(input: Input): readonly Output[] {
    this.#outputs = []
    if (this.#crashed) return this.#outputs
    const before = this.#snapshots()
    // Every Accept carries its batch, so the set of holders is not part of the state.
    for (const { attempt } of this.#instances()) if (attempt !== null) attempt.holders = 0
    this.#handle(input)
    this.#finishTurn()
    if (input.kind !== 'restart') this.#check(before)
    return this.#outputs
  }

  /** Proposes a command of this name, which writes these keys; returns what it sends. */
  propose(name: string, key: string): readonly Output[] {
    this.#outputs = []
    this.#core.propose(batch(name, key))
    this.#finishTurn()
    return this.#outputs
  }

  get #replicas(): number {
    return this.#members.quorums.replicas
  }

  /** Everything that its further behaviour depends on: equal texts behave alike. */
  text(): string {
    if (this.#crashed) return 'crashed'
    const flags = `${this.#doomed ? 'd' : ''}${this.#mortal ? 'm' : ''}`
    const disk = this.#mortal || this.#doomed ? `\ndisk ${this.#restored().#stateText()}` : ''
    return `${flags}${this.#stateText()}${disk}`
  }

  /** The instances that wait for more responses than they need. */
  awaitingMore(): Instance[] {
    return this.#instances().filter(
      ({ attempt }) => attempt !== null && 'deadlineMs' in attempt && attempt.deadlineMs > 0,
    )
  }

  #handle(input: Input): void {
    switch (input.kind) {
      case 'deliver':
        if (input.message.type === 'given') return this.#install(input.message.checkpoint)
        this.#reads.hear(input.from, input.message as Message)
        if (input.message.type === MessageType.heartbeat) {
          this.#rowFloors[input.from] = Math.max(this.#rowFloors[input.from] ?? 0, input.message.rowFloor)
        }
        return this.#core.receive(input.from, input.message as Message)
      case 'read':
        return this.#reads.begin(this.#core, this.#engine, input.mustSee)
      case 'beat':
        return this.#beat(input.heard)
      case 'propose':
        this.#core.propose(batch(`${this.id}.${this.#core.slot + 1}`, 'a'))
        return
      case 'recover':
        return this.#recover(input.row, input.slot)
      case 'expire':
        return this.#expire(input.row, input.slot)
      case 'unlink':
        return this.#core.linkDown(input.peer)
      case 'doom':
        this.#doomed = true
        this.#reserved = this.#core.slot + 1
        return
      case 'restart':
        this.#disk = this.#disk.survivor()
        this.#doomed = false
        return this.#start()
      case 'settle':
        this.#mortal = false
        return
      case 'give':
        return this.#give()
      case 'keep':
        return this.#keep()
      case 'crash':
        this.#crashed = true
    }
  }

  #start(): void {
    this.executed = [...this.#disk.executed]
    this.#unsettled = null
    this.said = null
    this.#nextFloor = ''
    this.#heard = []
    this.#reads = new TrackedReads()
    this.#reserved = 0
    this.#rowFloors = []
    this.#runs++
    this.#engine = new ReferenceEngine(this.#replicas)
    this.#core = new Core({
      id: this.id,
      members: this.#members,
      engine: this.#engine,
      timing: this.#setup.beats === undefined ? TIMING : { ...TIMING, heartbeatMs: 0, idleHeartbeatMs: 0 },
      random: () => 0.5,
      start: this.#runs,
      slotsReserved: 1,
      isThrifty: () => this.#setup.thrifty?.includes(this.id) === true,
      readBatch: (number, index) => this.#disk.readBatch(number, index),
    })
    this.#disk.replay(this.#core)
    this.#core.markBootstrapped()
    this.#core.start(this.#disk.values, NOW_MS)
    for (let peer = 0; peer < this.#replicas; peer++) if (peer !== this.id) this.#core.linkUp(peer)
    this.#finishTurn()
    // The row floor matters to replicas that propose later.
    if (this.#core.slot > 0 && this.#setup.instances > 1) this.#announce()
  }

  /** The first heartbeat after a restart announces the row floor, and nothing else in this model. */
  #announce(): void {
    const none = new Array<number>(this.#replicas).fill(0)
    const message: Message = {
      type: MessageType.heartbeat,
      epoch: this.#members.epoch,
      sentMs: 1,
      echoMs: 0,
      journal: 0,
      state: 0,
      committed: none,
      executed: none,
      floor: none,
      sums: none,
      rowFloor: this.#core.slot,
      wallMs: 0,
      refuses: 0,
      memoryLimit: 0,
      diskLimit: 0,
      forwardingCost: 0,
      fullForwardingMs: 0,
      peerBytes: 0,
      sessionBytes: 0,
      journalMib: 0,
      transfers: [],
    }
    for (let to = 0; to < this.#replicas; to++) if (to !== this.id) this.#outputs.push({ to, message })
  }

  /** A nudge recovers an instance that has no attempt here; a check that finds it due restarts a running recovery. */
  #recover(row: number, slot: number): void {
    const instance = this.#core.instance(row, slot)
    if (instance?.committed) return
    const attempt = instance?.attempt ?? null
    if (instance === undefined || attempt === null) {
      const nudger = (this.id + 1) % this.#replicas
      return this.#core.receive(nudger, { type: MessageType.tryRecover, epoch: this.#members.epoch, row, slot })
    }
    if (attempt.ballot === 0 && instance.seenBallot === 0) return
    for (const other of this.#instances()) other.dueMs = 0
    instance.dueMs = NOW_MS
    instance.tries = TRIES_BEFORE_RECOVERY
    this.#core.tick(NOW_MS)
  }

  #beat(heard: readonly (Announcement | null)[]): void {
    const { epoch } = this.#members
    const nothing = {
      type: MessageType.heartbeat,
      epoch,
      sentMs: 1,
      echoMs: 0,
      journal: 0,
      state: 0,
      sums: new Array<number>(this.#replicas).fill(0),
      rowFloor: 0,
      wallMs: 0,
      refuses: 0,
      memoryLimit: 0,
      diskLimit: 0,
      forwardingCost: 0,
      fullForwardingMs: 0,
      peerBytes: 0,
      sessionBytes: 0,
      journalMib: 0,
      transfers: [],
    }
    for (const [peer, said] of heard.entries()) {
      if (said === null) continue
      this.#core.receive(peer, { ...nothing, ...said })
      const before = this.#heard[peer] ?? said
      const union = (name: keyof Announcement) =>
        said[name].map((slot, row) => Math.max(slot, before[name][row] as number))
      this.#heard[peer] = { committed: said.committed, executed: union('executed'), floor: union('floor') }
    }
    for (const { attempt } of this.awaitingMore()) (attempt as { deadlineMs: number }).deadlineMs = NEVER_MS
    for (const other of this.#instances()) other.dueMs = 0
    this.#core.tick(NOW_MS)
    this.said = null
    this.#flush()
    this.#nextFloor = `${this.#core.floor}`
  }

  /** A checkpoint is sent when it is durable, with everything that it relies on. */
  #give(): void {
    if (this.#doomed || this.#unsettled !== null) return
    const checkpoint = transferredPart(checkpointOf(this.#core, this.executed))
    const message = { type: 'given', epoch: this.#members.epoch, checkpoint } as const
    for (let to = 0; to < this.#replicas; to++) if (to !== this.id) this.#outputs.push({ to, message })
  }

  #install(checkpoint: Checkpoint): void {
    if (!mayInstall(this.#core, checkpoint)) return
    this.#unsettled ??= JSON.stringify(executedBy(this.#core))
    this.#core.install(checkpoint.parts)
    this.executed = [...checkpoint.executed]
    for (const name of this.executed) this.ever.add(name)
  }

  /** After an install the replica makes its own checkpoint. Until that is durable, a restart undoes the install. */
  #keep(): void {
    if (this.#doomed || this.#unsettled === null) return
    const checkpoint = checkpointOf(this.#core, this.executed)
    this.#disk.keep(checkpoint)
    this.#core.settled(checkpoint.head)
    this.#unsettled = null
  }

  /** The instance no longer waits for more responses; the others still do. */
  #expire(row: number, slot: number): void {
    for (const instance of this.awaitingMore()) {
      instance.dueMs = 0
      const attempt = instance.attempt as { deadlineMs: number }
      attempt.deadlineMs = instance.row === row && instance.slot === slot ? NOW_MS : NEVER_MS
    }
    for (const other of this.#instances()) other.dueMs = 0
    this.#core.tick(NOW_MS)
  }

  #finishTurn(): void {
    this.#flush()
    while (!this.#doomed && this.#disk.durable < this.#disk.values) {
      this.#disk.sync()
      this.#core.durable(this.#disk.durable)
      this.#flush()
    }
    // How long it takes matters only to a restart.
    if (!this.#mortal) this.#keep()
  }

  #flush(): void {
    const effects = this.#core.take()
    if (effects.records.length > 0) this.#disk.write(effects.records, effects.number)
    for (const output of effects.messages) {
      const { message } = output
      if (message.type !== MessageType.heartbeat) this.#outputs.push(output)
      else if (this.said === null && this.#setup.beats !== undefined) {
        this.said = { committed: message.committed, executed: message.executed, floor: message.floor }
      }
    }
    for (const instance of effects.commits) this.#commit(instance as Instance)
    if (effects.commits.length > 0) this.#execute()
    for (const read of effects.reads) this.#reads.completed(read, this.executed)
    // What has executed may be what reads waited for.
    if (effects.commits.length > 0 && this.#setup.reads !== undefined) this.#flush()
  }

  #commit(instance: Instance): void {
    const noop = instance.command === CommandKind.noop
    const decision = noop ? 'noop' : `[${instance.deps}]`
    const known = this.decisions.get(`${instance}`)
    if (known !== undefined && known !== decision)
      throw new Error(`Agreement: ${instance} is ${decision}, was ${known}`)
    this.decisions.set(`${instance}`, decision)
    if (this.#setup.beats !== undefined && known === undefined) {
      this.executedBefore.set(`${instance}`, [...this.executed])
    }
    this.#engine.commit(instance.row, instance.slot, noop ? null : (instance.deps as Vector))
  }

  #execute(): void {
    if (this.#era?.isOpen() === false) return
    const order = this.#engine.execute()
    for (let i = 0; i < order.length && this.#era?.isOpen() !== false;) {
      const size = order[i++] as number
      for (let k = 0; k < size; k++) {
        const [row, slot] = [order[i++] as number, order[i++] as number]
        const executing = this.#core.batchToExecute(row, slot)
        if (executing !== null) this.#executeOnce(nameOf(executing.commands))
        this.#core.markExecuted(row, slot)
      }
    }
  }

  #executeOnce(name: string): void {
    if (this.executed.includes(name)) throw new Error(`Execution: ${name} is executed twice`)
    this.executed.push(name)
    this.ever.add(name)
    this.#era?.executed(name)
  }

  #instances(): Instance[] {
    const found: Instance[] = []
    for (let row = 0; row < this.#replicas; row++) {
      // A restart closes a slot that was reserved and not used.
      for (let slot = 1; slot <= this.#setup.instances + (this.#setup.restarts ? 2 : 0); slot++) {
        const instance = this.#core.instance(row, slot)
        if (instance !== undefined) found.push(instance)
      }
    }
    return found
  }

  #stateText(): string {
    let links = ''
    for (let peer = 0; peer < this.#replicas; peer++) links += this.#core.alive(peer) ? '+' : '-'
    const reads = this.#setup.reads === undefined ? '' : ` life ${this.#runs}${this.#reads.text()}`
    const unsettled = this.#unsettled === null ? '' : ` installed after ${this.#unsettled}`
    const instances = stateText(this.#instances(), this.#core.durableNumber, this.#engine)
    const slots = `${this.#core.slot} reserved ${this.#reserved} closed ${this.#rowFloors}`
    return `${slots}${links}${reads}${unsettled}${this.#truncationText()}${instances}`
  }

  #truncationText(): string {
    if (this.#setup.beats === undefined) return ''
    const heard = this.#heard.map((said) => VECTORS.map((name) => said[name]).join(';')).join(' ')
    const said = this.said === null ? '' : VECTORS.map((name) => this.said?.[name]).join(';')
    const { floor, truncated } = this.#core
    return ` floor ${floor} dropped ${truncated} said ${said} next ${this.#nextFloor} heard ${heard}`
  }

  /** The replica as it would come back after a restart. */
  #restored(): Replica {
    const era = this.#era === null ? null : { ...this.#era, executed: () => {}, isOpen: () => true }
    const restored = new Replica({ ...this.#setup, restarts: false }, this.id, era)
    restored.#disk = this.#disk.survivor()
    restored.#runs = this.#runs
    restored.#start()
    return restored
  }

  #snapshots(): Map<string, Snapshot> {
    return new Map(this.#instances().map((instance) => [`${instance}`, snapshot(instance)]))
  }

  #check(before: ReadonlyMap<string, Snapshot>): void {
    for (const instance of this.#instances()) {
      checkState(instance)
      const known = before.get(`${instance}`)
      if (known !== undefined) checkStep(known, instance)
    }
  }
}
