/** What the members have done in one epoch, as far as `proof/order.model` speaks of it. */
import type { InstanceId, Vector } from '../../../../../src/core/engine/engine.ts'
import type { ProbeOk } from '../../../../../src/core/protocol/messages.ts'
import type { Read } from '../../../../../src/core/protocol/open-reads.ts'
import type { Quorums } from '../../../../../src/core/protocol/quorums.ts'
import type { InstanceRecord } from '../../../../../src/core/protocol/records.ts'
import type { SnapshotHead } from '../../../../../src/core/protocol/snapshot.ts'

/** One core, from the moment at which its checkpoint is restored until its crash or the end of its epoch. */
export interface Life {
  readonly row: number
  /** Equal for the lives that share a journal. */
  readonly disk: string
  readonly restored: Contents
  /** The journal value with which the replay ended; undefined if it never did. */
  lastReplayed?: number
}

export type Executed = Pick<SnapshotHead, 'executed' | 'beyond'>

/** What a checkpoint holds. `signature` also covers the open instances, so that a restart shows which one it used. */
export interface Contents extends Executed {
  readonly signature: string
}

/** The parts of a read that decide which writes it must see. */
export type ReadKeys = Omit<Read, 'wanted'>

/** `number` is that of a journal value, as its core counts. `first` names the first record in it that a core reads. */
export type Happening =
  | { readonly kind: 'begin' }
  | { readonly kind: 'replay'; readonly number: number; readonly first: string }
  | { readonly kind: 'start'; readonly number: number }
  | {
      readonly kind: 'record'
      readonly record: InstanceRecord
      readonly number: number
      /** Set while a fast commit waits for its record or for a wide quorum (protocol.md §9). */
      isTentative: boolean
    }
  | { readonly kind: 'write'; readonly number: number; readonly first: string | undefined }
  | { readonly kind: 'sync'; readonly number: number }
  | { readonly kind: 'apply'; readonly id: InstanceId; readonly component: InstanceId[]; readonly closes: boolean }
  | { readonly kind: 'heartbeat'; readonly executed: Vector; readonly floor: Vector }
  | { readonly kind: 'snapshot'; readonly contents: Contents; readonly number: number }
  | { readonly kind: 'install'; readonly contents: Contents }
  | { readonly kind: 'settle'; readonly checkpoint: Executed }
  | { readonly kind: 'read'; readonly read: ReadKeys }
  | {
      readonly kind: 'respond'
      readonly response: ProbeOk
      /** The keys of the probe, and the reads for which its sender has counted this response; none if it has not. */
      counted?: { readonly keys: Uint32Array; readonly reads: readonly ReadKeys[] }
    }
  | { readonly kind: 'serve'; readonly read: ReadKeys }
  | { readonly kind: 'confirm'; readonly reads: readonly ReadKeys[] }

/** `at` is its index in the trace. */
export type Event = Happening & { readonly life: Life; readonly at: number }

export type EventOf<Kind extends Event['kind']> = Extract<Event, { kind: Kind }>

/** A step of the model takes time in proportion to these, so only the beginning of a long epoch is recorded. */
const MAX_INSTANCES = 300
const MAX_READS = 300

export class Trace {
  readonly epoch: number
  readonly quorums: Quorums
  readonly events: Event[] = []
  /** The first event of each response to a probe, by its sender and its contents. */
  readonly responses = new Map<string, EventOf<'respond'>>()
  /** For each row, the highest slot that a record names. */
  highest: Vector
  /** Whether the rest of the epoch is left out. */
  isCut = false
  #reads = 0

  constructor(epoch: number, quorums: Quorums) {
    this.epoch = epoch
    this.quorums = quorums
    this.highest = new Array<number>(quorums.replicas).fill(0)
  }

  add<Kind extends Event['kind']>(life: Life, happening: Happening & { kind: Kind }): EventOf<Kind> {
    const event = { ...happening, life, at: this.events.length } as Event
    if (event.kind === 'record') this.#admit(event.record)
    if (!this.isCut) this.events.push(event)
    return event as EventOf<Kind>
  }

  /** Returns whether there is room for another read, and takes it. */
  admitsRead(): boolean {
    return this.#reads++ < MAX_READS
  }

  #admit(record: InstanceRecord): void {
    const deps = 'deps' in record ? record.deps : []
    const highest = this.highest.map((slot, row) =>
      Math.max(slot, deps[row] ?? 0, row === record.row ? record.slot : 0),
    )
    this.isCut ||= highest.reduce((sum, slot) => sum + slot) > MAX_INSTANCES
    if (!this.isCut) this.highest = highest
  }
}
