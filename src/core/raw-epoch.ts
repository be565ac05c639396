import type { Outcome } from './base/errors.ts'
import { decodeRecords, encodeMessage, encodeRecords } from './codec/core.ts'
import { frames } from './codec/frame.ts'
import { EVERYTHING } from './engine/footprint.ts'
import type { Effect } from './host.ts'
import { contradiction } from './protocol/assert.ts'
import type { CoreOptions } from './protocol/context.ts'
import { Core } from './protocol/core.ts'
import { type Batch, batchBytes, CommandKind, type Message, MessageType } from './protocol/messages.ts'
import type { Read } from './protocol/open-reads.ts'
import type { CoreRecord } from './protocol/records.ts'
import type { SnapshotPart } from './protocol/snapshot.ts'
import { DEFAULT_TIMING } from './protocol/timing.ts'

/** The batch that closes an epoch (protocol.md §11, Rollover). No command of a host is empty. */
const ROLLOVER: Batch = { footprint: Uint32Array.of(EVERYTHING), commands: new Uint8Array(0) }

/** The estimated memory of a retained instance beyond its bytes: the objects of its batch, and its index entries. */
const INSTANCE_BYTES = 512

/** No proposal starts while this much has not executed. That bounds a record, and what heartbeats wait behind. */
const FLIGHT_BYTES = 512 << 10

/** Protocol messages are combined up to this size. */
const FRAME_BYTES = 32 << 10

export const LOST_RECORDS = 'this member has lost records that it reported as durable, and must not rejoin the cluster'

export type Request = { readonly request: number } & (Read | Batch)

export interface RawEpochOptions extends Pick<CoreOptions, 'members' | 'id' | 'engine' | 'random' | 'start'> {
  /** The snapshot to restore, and the journal values to replay after it. */
  readonly parts: readonly SnapshotPart[]
  readonly values: readonly Uint8Array[]
  readonly nowMs: number
  /** The requests that no epoch has started. */
  readonly queue: Request[]
  readonly emit: (effect: Effect) => void
  readonly send: (to: number, frame: Uint8Array) => void
  readonly persist: (value: Uint8Array, onDurable: () => void) => void
}

/** Drives the protocol for one epoch of a `RawNode`: it starts requests, and executes instances until a rollover. */
export class RawEpoch {
  readonly core: Core
  /** Once this is set, the core is not used any more. */
  isClosed = false
  readonly #options: Omit<RawEpochOptions, 'parts' | 'values' | 'nowMs'>
  /** The own instances that have not ended, by slot. A rollover has no request. */
  readonly #proposals = new Map<number, { readonly request: number | null; readonly bytes: number }>()
  #flightBytes = 0
  readonly #reads = new Set<Request>()
  /** By peer, the start that sent its last message. */
  readonly starts: number[] = []
  #rolloverSlot = 0

  constructor({ parts, values, nowMs, ...options }: RawEpochOptions) {
    const core = new Core({ ...options, timing: DEFAULT_TIMING, readBatch: null, isJournaled: true })
    this.#options = options
    this.core = core
    for (const part of parts) core.restore(part)
    for (const [at, value] of values.entries())
      decodeRecords(value, options.members, (record, index) => core.replay(record as CoreRecord, at + 1, index))
    core.markBootstrapped()
    core.start(values.length, nowMs)
  }

  get pending(): number {
    return this.#proposals.size - Number(this.#isRollingOver) + this.#reads.size
  }

  get backlogBytes(): number {
    const { instances, bytes } = this.core.backlog
    return bytes + instances * INSTANCE_BYTES
  }

  get #isRollingOver(): boolean {
    return this.#proposals.has(this.#rolloverSlot)
  }

  receive(from: number, start: number, messages: readonly Message[]): void {
    const { core } = this
    if (this.starts[from] !== start) core.linkUp(from)
    this.starts[from] = start
    for (const message of messages) {
      // A floor covers only what this member has reported as durably executed.
      if (
        message.type === MessageType.heartbeat &&
        message.floor.some((slot, row) => slot > core.row(row).committedPrefix)
      )
        throw contradiction(LOST_RECORDS)
      core.receive(from, message)
    }
  }

  /** Starts the queued requests, and a rollover if the backlog exceeds the limit. */
  startRequests(maxBacklogBytes: number): void {
    const { core } = this
    if (!core.hasQuorum || this.#isRollingOver) return
    const reads: (Request & Read)[] = []
    for (const request of this.#options.queue.splice(0)) {
      if (!('commands' in request)) reads.push(request)
      else if (this.#flightBytes < FLIGHT_BYTES) this.#propose(request, request.request)
      else this.#options.queue.push(request)
    }
    for (const read of reads) this.#reads.add(read)
    core.read(reads)
    if (this.backlogBytes > maxBacklogBytes) this.#rolloverSlot = this.#propose(ROLLOVER, null)
  }

  #propose(batch: Batch, request: number | null): number {
    const [{ slot }, bytes] = [this.core.propose(batch), batchBytes(batch)]
    this.#proposals.set(slot, { request, bytes })
    this.#flightBytes += bytes
    return slot
  }

  /** Passes on the effects of the core, which has held back all that depend on a record that is not durable. */
  flush(): void {
    const { members, engine, emit, send, persist } = this.#options
    const { records, number, messages, commits, rejected, reads } = this.core.take()
    // Messages come first, so that a host with a synchronous disk writes while they travel.
    for (const { id } of this.core.peers.others) {
      const encoded = messages.flatMap(({ to, message }) => (to === id ? [encodeMessage(message)] : []))
      for (const frame of frames(encoded, FRAME_BYTES)) send(id, frame)
    }
    if (records.length > 0)
      persist(encodeRecords(records, members.clusterVersion), () => this.isClosed || this.core.durable(number))
    for (const { row, slot, command, deps } of commits)
      engine.commit(row, slot, command === CommandKind.noop ? null : deps)
    for (const { slot } of rejected) this.#fail(slot, 'refused')
    for (const read of reads as readonly Request[]) {
      this.#reads.delete(read)
      emit({ type: 'read', request: read.request })
    }
  }

  /** Executes all that can execute. Everything after the component of a rollover is void, on every member. */
  execute(): void {
    const { id, engine, emit } = this.#options
    const order = engine.execute().slice()
    for (let at = 0; at < order.length; ) {
      let closes = false
      for (let left = order[at++] as number; left > 0; left--) {
        const [row, slot] = [order[at++] as number, order[at++] as number]
        const command = this.core.batchToExecute(row, slot)?.commands
        const request = row === id ? this.#end(slot) : null
        this.core.markExecuted(row, slot)
        if (command?.length === 0) closes = true
        else if (command !== undefined) emit({ type: 'apply', command: command.slice(), request })
      }
      if (closes) return this.close('refused')
    }
    this.flush()
  }

  /** Ends the open proposals with the outcome, and leaves the open reads to the next epoch. */
  close(outcome: Outcome): void {
    this.isClosed = true
    for (const slot of this.#proposals.keys()) this.#fail(slot, outcome)
    this.#options.queue.unshift(...this.#reads)
    this.#reads.clear()
  }

  /** Returns the state of the protocol. It covers exactly the journal values that were passed to `persist`. */
  snapshot(): SnapshotPart[] {
    this.core.flushLazyRecords()
    this.flush()
    const snapshot = this.core.snapshot()
    const parts = [...snapshot.parts()]
    snapshot.release()
    return parts
  }

  #end(slot: number): number | null {
    const { request = null, bytes = 0 } = this.#proposals.get(slot) ?? {}
    this.#flightBytes -= bytes
    this.#proposals.delete(slot)
    return request
  }

  #fail(slot: number, outcome: Outcome): void {
    const request = this.#end(slot)
    if (request !== null) this.#options.emit({ type: 'fail', request, outcome })
  }
}
