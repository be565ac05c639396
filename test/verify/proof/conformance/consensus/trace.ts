/** Records what the cores of a test cluster do, in terms that `replay.ts` maps to the steps of proof/epaxos.model. */
import type { InstanceId, Vector } from '../../../../../src/core/engine/engine.ts'
import type { Attempt } from '../../../../../src/core/protocol/attempt.ts'
import type { CoreOptions } from '../../../../../src/core/protocol/context.ts'
import { Core } from '../../../../../src/core/protocol/core.ts'
import type { CommitPath, Effects } from '../../../../../src/core/protocol/effects.ts'
import type { Instance } from '../../../../../src/core/protocol/instance.ts'
import {
  type Batch,
  CommandKind,
  type InstanceMessage,
  type Message,
  MessageType,
  Phase,
  type RecoverOk,
  type ValidateOk,
  type Waiting,
} from '../../../../../src/core/protocol/messages.ts'
import { hasVote, type Quorums, type Votes } from '../../../../../src/core/protocol/quorums.ts'
import { type InstanceRecord, type PreRecord, RecordType } from '../../../../../src/core/protocol/records.ts'
import type { InstallResult, SnapshotPart } from '../../../../../src/core/protocol/snapshot.ts'

/** What a replica has of an instance after a restart. */
export type Restored = Pick<Instance, 'phase' | 'ballot' | 'initDeps' | 'mayHaveCommitted'>

/** `x` is an instance, as `row.slot`, and `value` an outcome, as {@link valueIn} gives it. */
type Happening =
  | { kind: 'reserve'; limit: number }
  | { kind: 'propose'; x: string; record: PreRecord; chosen: Votes }
  /** Any record but an own PRE or a COM. `attempt` is that of the replica before the record. */
  | { kind: 'record'; x: string; record: InstanceRecord; attempt: Attempt | null }
  /** `path` is null if another replica has decided. If `isWriting`, the commit is not final yet. */
  | { kind: 'commit'; x: string; value: string; path: CommitPath | null; attempt: Attempt | null; isWriting: boolean }
  /** A fast commit that was being written is final, and the replicas in `equal` agree with it. */
  | { kind: 'final'; x: string; commit: EventOf<'commit'>; equal: Votes }
  | { kind: 'send'; x: string; message: RecoverOk | ValidateOk | Waiting; attempt: Attempt | null }
  | { kind: 'validateOk'; x: string; from: number; message: ValidateOk }
  /** The executor gets a commit, so a client may learn of it. */
  | { kind: 'execute'; x: string; value: string }
  | { kind: 'truncate'; upTo: Vector }
  | { kind: 'install'; values: ReadonlyMap<string, string> }
  | { kind: 'restart'; rowFloor: number; hasCheckpoint: boolean; instances: ReadonlyMap<string, Restored> }

/** `number` is the journal value of `core` that covers the event. */
export type Event = Readonly<Happening & { core: RecordingCore; number: number }>
export type EventOf<Kind extends Event['kind']> = Extract<Event, { kind: Kind }>

export const nameOf = ({ row, slot }: InstanceId): string => `${row}.${slot}`

/** Returns `noop`, or the dependencies, separated by commas. */
export function valueIn({ command, deps }: { readonly command: CommandKind; readonly deps: Vector | null }): string {
  return command === CommandKind.noop ? 'noop' : `${deps}`
}

/** Whether no crash has lost the journal value that covers the event. It is known only when the run has ended. */
export const isDurable = ({ core, number }: Event): boolean => number <= core.lastSurviving

/** The events of one cluster, in their order. */
export class Trace {
  readonly quorums: Quorums
  readonly events: Event[] = []
  /** The instances that the events concern, by name. */
  readonly instances = new Map<string, InstanceId>()
  /** The core that each replica has started last. */
  readonly cores: RecordingCore[] = []

  constructor(quorums: Quorums) {
    this.quorums = quorums
  }
}

const UNKNOWN: Restored = { phase: Phase.none, ballot: 0, initDeps: null, mayHaveCommitted: false }

/** The shipped core, which also adds to a trace. It lasts from a start of its replica to the next crash. */
export class RecordingCore extends Core {
  /** The last journal value that the next start of the replica has found. */
  lastSurviving = Number.POSITIVE_INFINITY
  readonly #trace: Trace
  /** The messages that the driver has taken: requests by {@link requestOf}, and others as they are. */
  readonly #taken = new Set<Message | string>()
  /** The fast commits that are being written. */
  readonly #writing = new Map<string, EventOf<'commit'>>()
  #endedAttempt: Attempt | null = null
  #notedTruncations = 0
  #hasCheckpoint = false

  constructor(options: CoreOptions, trace: Trace) {
    super(options)
    this.#trace = trace
  }

  /** Whether this very message has left the replica. */
  hasSent(message: Message): boolean {
    return this.#taken.has(message)
  }

  /** Whether a PreAccept, Accept or Validate has left the replica. */
  hasRequested(type: MessageType, x: string, ballot: number): boolean {
    return this.#taken.has(requestOf(type, x, ballot))
  }

  override restore(part: SnapshotPart): void {
    this.#hasCheckpoint = true
    super.restore(part)
  }

  override start(number: number, nowMs: number): void {
    const { cores, events, instances } = this.#trace
    const [crashed, at] = [cores[this.id], events.length]
    cores[this.id] = this
    super.start(number, nowMs)
    if (crashed === undefined) return
    crashed.lastSurviving = number
    const restored = new Map([...instances].map(([x, id]) => [x, this.#restored(id)]))
    const found = { rowFloor: this.ownSlots.floor, hasCheckpoint: this.#hasCheckpoint, instances: restored }
    // The restart precedes the reservation that a start makes.
    events.splice(at, 0, { kind: 'restart', core: this, number, ...found })
  }

  override reserveSlots(): void {
    const before = this.ownSlots.limit
    super.reserveSlots()
    if (this.ownSlots.limit > before) this.#note({ kind: 'reserve', limit: this.ownSlots.limit })
  }

  override propose(batch: Batch, mayBeThrifty?: boolean): Instance {
    const instance = super.propose(batch, mayBeThrifty)
    // The fast quorum is in no record.
    const proposal = this.#trace.events.findLast(({ kind }) => kind === 'propose') as EventOf<'propose'>
    if (instance.attempt?.kind === 'preAccepting') Object.assign(proposal, { chosen: instance.attempt.quorum })
    return instance
  }

  override recordLazily(instance: Instance, record: InstanceRecord): void {
    super.recordLazily(instance, record)
    const x = this.#name(instance)
    if (record.type === RecordType.pre && record.row === this.id) this.#note({ kind: 'propose', x, record, chosen: 0 })
    else if (record.type !== RecordType.com) this.#note({ kind: 'record', x, record, attempt: attemptOf(instance) })
  }

  override endAttempt(instance: Instance): void {
    this.#endedAttempt = instance.attempt
    super.endAttempt(instance)
  }

  override execute(instance: Instance, path?: CommitPath | null): void {
    if (path !== undefined) {
      const [x, isWriting] = [nameOf(instance), instance.writing !== null]
      const event = this.#note({
        kind: 'commit',
        x,
        value: valueIn(instance),
        path,
        attempt: this.#endedAttempt,
        isWriting,
      })
      if (isWriting) this.#writing.set(x, event as EventOf<'commit'>)
    }
    super.execute(instance, path)
  }

  override endWriting(instance: Instance): void {
    const x = nameOf(instance)
    const commit = this.#writing.get(x)
    if (commit && instance.writing) this.#note({ kind: 'final', x, commit, equal: instance.writing.equal })
    super.endWriting(instance)
  }

  override send(to: number, instance: Instance, message: InstanceMessage): void {
    const { type } = message
    if (type === MessageType.recoverOk || type === MessageType.validateOk || type === MessageType.waiting) {
      this.#note({ kind: 'send', x: this.#name(instance), message, attempt: attemptOf(instance) })
    }
    super.send(to, instance, message)
  }

  override receive(from: number, message: Message): void {
    if (message.type === MessageType.validateOk) {
      const attempt = this.find(message.row, message.slot)?.attempt
      const isAwaited = attempt?.kind === 'validating' && attempt.ballot === message.ballot
      if (isAwaited && !hasVote(attempt.responded, from))
        this.#note({ kind: 'validateOk', x: nameOf(message), from, message })
    }
    super.receive(from, message)
  }

  override install(parts: Iterable<SnapshotPart>): InstallResult {
    const { events, instances } = this.#trace
    const at = events.length
    const result = super.install(parts)
    const executed = [...instances.values()].map(({ row, slot }) => this.find(row, slot)).filter((x) => x?.kept)
    const values = new Map((executed as Instance[]).map((instance) => [nameOf(instance), valueIn(instance)]))
    // The install precedes the end of any wait that it causes.
    events.splice(at, 0, { kind: 'install', core: this, number: this.lastNumber, values })
    return result
  }

  override take(): Effects {
    const effects = super.take()
    this.#noteTruncation()
    for (const { message } of effects.messages) {
      const { type } = message
      if (type === MessageType.preAccept) this.#taken.add(requestOf(type, nameOf(message), 0))
      else if (type === MessageType.accept || type === MessageType.validate) {
        this.#taken.add(requestOf(type, nameOf(message), message.ballot))
      } else this.#taken.add(message)
    }
    for (const instance of effects.commits as Instance[]) {
      this.#note({ kind: 'execute', x: this.#name(instance), value: valueIn(instance) })
    }
    return effects
  }

  #note(happening: Happening): Event {
    this.#noteTruncation()
    const event = Object.assign(happening, { core: this, number: this.lastNumber })
    this.#trace.events.push(event)
    return event
  }

  /** Truncation has no method of its own, so it is noted before the next event. */
  #noteTruncation(): void {
    if (this.counts.truncatedInstances === this.#notedTruncations) return
    this.#notedTruncations = this.counts.truncatedInstances
    this.#note({ kind: 'truncate', upTo: this.truncated })
  }

  /** Returns the name of the instance, and adds it to those of the trace. */
  #name({ row, slot }: InstanceId): string {
    const x = nameOf({ row, slot })
    this.#trace.instances.set(x, { row, slot })
    return x
  }

  #restored({ row, slot }: InstanceId): Restored {
    if (this.isTruncated(row, slot)) return { ...UNKNOWN, phase: Phase.committed }
    const { phase, ballot, initDeps, mayHaveCommitted } = this.find(row, slot) ?? UNKNOWN
    return { phase, ballot, initDeps, mayHaveCommitted }
  }
}

const requestOf = (type: MessageType, x: string, ballot: number): string => `${type} ${x} ${ballot}`

/** Returns a copy of the attempt, which later responses do not change. */
function attemptOf({ attempt }: Instance): Attempt | null {
  if (attempt === null) return null
  return 'late' in attempt ? { ...attempt, late: [...attempt.late] } : { ...attempt }
}
