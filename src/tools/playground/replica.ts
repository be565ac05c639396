import { Executor } from '../../consensus/execution/executor.ts'
import { type CommitPath, eventOf, type InstanceEvent, type Phase } from '../../consensus/trace/events.ts'
import type { Engine } from '../../core/engine/engine.ts'
import type { Core } from '../../core/protocol/core.ts'
import type { Effects, InstanceView } from '../../core/protocol/effects.ts'
import type { Membership } from '../../core/protocol/membership.ts'
import { type Batch, type Message, CommandKind as Outcome } from '../../core/protocol/messages.ts'
import { type InstanceRecord, type JournalRecord, RecordType } from '../../core/protocol/records.ts'
import { DEFAULT_TIMING } from '../../core/protocol/timing.ts'
import { KeyValueMachine } from '../../store/key-value/machine.ts'
import type { VirtualTime } from '../planner/world.ts'
import { batchOf, type PlaygroundCommand, resultOf } from './command.ts'
import type { History } from './history.ts'

/** The duration of a disk write, in ms. */
export const DISK_MS = 5

/** Fatal errors of a core, matched by name because the old-rule copy has its own classes. */
const CONTRADICTIONS = ['EpaxosError', 'ProtocolError']

/** The phase that each record type implies. */
const PHASES: Readonly<Partial<Record<RecordType, Phase>>> = {
  [RecordType.pre]: 'preaccepted',
  [RecordType.acc]: 'accepted',
  [RecordType.com]: 'committed',
  [RecordType.bal]: 'recovering',
}

/** A client request to one replica. */
export interface Request {
  readonly command: PlaygroundCommand
  readonly replica: number
  /** The instance that carries it; another one after it became a no-op. */
  row: number
  slot: number
  /** Null while the client waits. */
  result: string | null
  /** Whether the replica crashed before responding, so that the outcome is unknown. */
  lost: boolean
}

/** One write to the disk. */
type Written = Pick<Effects, 'records' | 'number'>

/** What a replica knows of an instance. */
export interface Known {
  readonly row: number
  readonly slot: number
  /** `none`: the replica knows only that the instance exists. */
  phase: 'none' | 'preaccepted' | 'accepted' | 'committed' | 'executed'
  /** The highest ballot that the replica has promised. */
  ballot: number
  deps: readonly number[]
  /** Whether a no-op was committed, or this replica has voted for one. */
  isNoop: boolean
}

export interface ReplicaOptions {
  readonly id: number
  readonly members: Membership
  readonly engine: Engine
  /** The shipped core, or the page's copy with the old rule. */
  readonly CoreOfRule: typeof Core
  readonly time: VirtualTime
  readonly history: History
  readonly send: (to: number, message: Message) => void
  /** Called when an instance reaches a new phase here. The event lacks its time and keys. */
  readonly learned: (event: InstanceEvent) => void
  /** Called when the replica detects a safety violation and halts. */
  readonly stopped: () => void
}

/** The shipped core, engine, execution and key-value store, with a disk and a clock that are virtual. */
export class Replica {
  readonly id: number
  readonly #options: ReplicaOptions
  core!: Core
  machine!: KeyValueMachine
  #executor!: Executor
  up = false
  /** Why the replica halted; null if it has not. */
  failure: string | null = null
  /** The start number. Disk and network callbacks of an earlier start are ignored. */
  startNumber = 0
  journal: Written[] = []
  /** The journal is on the disk up to this value. */
  durable = 0
  /** The instances seen since the start, by name. The core itself truncates those that all have executed. */
  readonly known = new Map<string, Known>()
  /** The names of the instances executed since the start, in order, including no-ops. */
  executed: string[] = []
  readonly #waiting = new Map<number, Request>()
  /** Events that are not reported yet: a proposal gets its name only when the core returns. */
  readonly #steps: InstanceEvent[] = []
  #isReplaying = false

  constructor(options: ReplicaOptions) {
    this.id = options.id
    this.#options = options
  }

  /** Starts the replica from its durable journal. */
  start(): void {
    const { id, members, engine, CoreOfRule, time } = this.#options
    this.up = true
    this.#isReplaying = true
    this.failure = null
    this.startNumber++
    this.executed = []
    this.known.clear()
    this.machine = new KeyValueMachine()
    engine.restart(members.members.map(() => 0))
    this.core = new CoreOfRule({
      id,
      members,
      engine,
      timing: DEFAULT_TIMING,
      random: time.random,
      start: this.startNumber * members.members.length + id,
      readBatch: (number, index) => this.#readBatch(number, index),
      progress: (instance, phase, path) => this.#note(instance, phase, path),
      // The thrifty mode contacts only some peers, which would be one more thing to explain.
      isThrifty: () => false,
      // A restart closes the slots that are reserved.
      slotsReserved: 1,
    })
    this.#executor = new Executor({
      engine,
      executed: this.core.executed,
      machine: this.machine,
      ownRow: id,
      batchOf: (row, slot) => this.core.batchToExecute(row, slot),
      onExecuted: (row, slot, results) => this.#onExecuted(row, slot, results),
    })
    for (const { records, number } of this.journal) {
      for (const [index, record] of records.entries()) this.core.replay(record as InstanceRecord, number, index)
      this.#recall(records)
      this.#execute(this.core.take().commits)
    }
    this.#report()
    this.#isReplaying = false
    this.core.markBootstrapped()
    this.core.start(this.journal.length, time.nowMs)
    this.#turn()
  }

  /** Drops everything that was not durable, and all pending requests. */
  crash(): void {
    this.up = false
    this.journal.length = this.durable
    for (const request of this.#waiting.values()) request.lost = true
    this.#waiting.clear()
  }

  propose(request: Request): void {
    this.#do(() => {
      const { row, slot } = this.core.propose(batchOf(request.command, this.machine))
      Object.assign(request, { row, slot })
      this.#waiting.set(slot, request)
    })
  }

  receive(from: number, message: Message): void {
    this.#do(() => this.core.receive(from, message))
  }

  link(peer: number, isUp: boolean): void {
    this.#do(() => (isUp ? this.core.linkUp(peer) : this.core.linkDown(peer)))
  }

  tick(): void {
    this.#do(() => {})
  }

  #do(action: () => void): void {
    if (!this.up) return
    try {
      this.core.advance(this.#options.time.nowMs)
      action()
      this.core.tick(this.#options.time.nowMs)
      this.#turn()
    } catch (error) {
      // A replica that detects a safety violation halts, because its state can no longer be trusted.
      const { name, message } = error as Error
      if (!CONTRADICTIONS.includes(name)) throw error
      this.crash()
      this.failure = message
      this.#options.stopped()
    }
  }

  #turn(): void {
    while (this.#handle());
    // A fast commit waits briefly, and not until the next of the usual turns.
    const waitMs = this.core.briefMs - this.#options.time.nowMs
    const tick = this.#inThisRun(() => this.tick())
    if (waitMs > 0) this.#options.time.after(waitMs, tick)
  }

  /** Handles the effects of the core, as a node's driver does. Returns whether there may be more. */
  #handle(): boolean {
    const { records, number, messages, commits, rejected } = this.core.take()
    if (records.length > 0) this.#write({ records, number })
    this.#report()
    for (const { to, message } of messages) this.#options.send(to, message)
    for (const { slot } of rejected) this.#proposeAgain(slot)
    return records.length + commits.length + rejected.length + this.#execute(commits) > 0
  }

  /** What the journal says about instances. */
  #recall(records: readonly JournalRecord[]): void {
    for (const record of records) {
      const phase = PHASES[record.type]
      const { row, slot } = record as InstanceRecord
      const instance = phase && this.core.instance(row, slot)
      if (phase && instance) this.#note(instance, phase, null)
    }
  }

  #note(instance: InstanceView, phase: Phase, path: CommitPath | null): void {
    const component = phase === 'executed' ? this.#executor.cycle : 0
    const commands = instance.command === Outcome.noop ? 0 : 1
    this.#steps.push(eventOf(instance, phase, path, { atMs: 0, replica: this.id, component, commands, keys: [] }))
  }

  #report(): void {
    for (const event of this.#steps.splice(0)) {
      const { row, slot, phase, ballot, deps, commands } = event
      const name = `${row}.${slot}`
      const before = this.known.get(name)?.phase ?? 'none'
      const now = phase === 'recovering' ? before : phase
      this.known.set(name, { row, slot, ballot, deps, isNoop: commands === 0, phase: now })
      if (!this.#isReplaying) this.#options.learned(event)
    }
  }

  #write(value: Written): void {
    this.journal.push(value)
    // Nothing waits for commit records, which peers also have, or for slot reservations.
    const isAwaited = value.records.some(({ type }) => type !== RecordType.com && type !== RecordType.row)
    const written = isAwaited && !this.#isReplaying ? this.#options.history.write(this.id) : () => {}
    const done = this.#inThisRun(() => {
      this.durable = value.number
      written()
      this.#do(() => this.core.durable(value.number))
    })
    this.#options.time.after(DISK_MS, done)
  }

  #readBatch(number: number, index: number): Batch | null {
    const record = this.journal[number - 1]?.records[index]
    return record !== undefined && 'batch' in record ? record.batch : null
  }

  #inThisRun(action: () => void): () => void {
    const { startNumber } = this
    return () => {
      if (this.up && this.startNumber === startNumber) action()
    }
  }

  #execute(commits: readonly InstanceView[]): number {
    for (const { row, slot, command, deps } of commits) {
      this.#executor.commit(row, slot, command === Outcome.noop ? null : deps)
    }
    this.#executor.recheck()
    return this.#executor.run()
  }

  #onExecuted(row: number, slot: number, results: Uint8Array | null): void {
    this.core.markExecuted(row, slot)
    this.executed.push(`${row}.${slot}`)
    this.#report()
    const request = row === this.id ? this.#waiting.get(slot) : undefined
    if (request === undefined || results === null) return
    this.#waiting.delete(slot)
    request.result = resultOf(results)
    this.#options.history.mark(row, 'responded', `result: ${request.result}`)
  }

  /** Proposes a request again after its instance became a no-op. */
  #proposeAgain(slot: number): void {
    const request = this.#waiting.get(slot)
    this.#waiting.delete(slot)
    if (request !== undefined) this.propose(request)
  }
}
