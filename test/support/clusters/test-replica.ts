import { decodeCoreSnapshot, encodeCoreSnapshot } from '../../../src/core/codec/core-snapshot.ts'
import type { Engine, Vector } from '../../../src/core/engine/engine.ts'
import { hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import type { Core } from '../../../src/core/protocol/core.ts'
import { contains, executedOf } from '../../../src/core/protocol/executed.ts'
import type { Instance } from '../../../src/core/protocol/instance.ts'
import { type Batch, CommandKind, type Message } from '../../../src/core/protocol/messages.ts'
import type { Read } from '../../../src/core/protocol/open-reads.ts'
import type { InstanceRecord, JournalRecord } from '../../../src/core/protocol/records.ts'
import { emptySnapshotHead, type InstallResult, type SnapshotHead } from '../../../src/core/protocol/snapshot.ts'
import { DEFAULT_TIMING } from '../../../src/core/protocol/timing.ts'
import { interferes } from '../../../src/testing/check/commands.ts'
import { batch, nameOf } from '../formats/batches.ts'
import type { Cluster } from './cluster.ts'
import { members } from './members.ts'

/** A read at one replica. */
export interface TestRead extends Read {
  readonly key: string
  /** The commands that had executed on any replica when the read started. */
  readonly mustSee: readonly string[]
  wanted: boolean
  done: boolean
}

function testRead(key: string, mustSee: readonly string[]): TestRead {
  hashKey(new TextEncoder().encode(key))
  return { ...hashed, namespace: null, everything: key === '*', wanted: true, key, mustSee, done: false }
}

/**
 * One replica of a test: the core with an engine, a disk that can lose what was not synced, and the executed commands.
 */
export class TestReplica {
  readonly id: number
  readonly cluster: Cluster
  core!: Core
  engine!: Engine
  up = true
  /** If true, writes no longer become durable automatically, until the next restart. */
  doomed = false
  /** The names of what it executed since its last start, in order. */
  executed: string[] = []
  /** The reads since the last start. */
  reads: TestRead[] = []
  #journal: (readonly JournalRecord[])[] = []
  #durable = 0
  /** Newest first. A checkpoint is valid once the journal is durable up to its number. */
  #checkpoints: Checkpoint[] = []
  #batches = new Map<string, Batch>()

  constructor(cluster: Cluster, id: number) {
    this.cluster = cluster
    this.id = id
    this.start()
  }

  get unsynced(): number {
    return this.#journal.length - this.#durable
  }

  get journal(): readonly (readonly JournalRecord[])[] {
    return this.#journal
  }

  start(): void {
    const { options } = this.cluster
    this.up = true
    this.doomed = false
    const [checkpoint] = this.#checkpoints
    this.executed = [...(checkpoint?.executed ?? [])]
    this.reads = []
    this.engine = options.makeEngine(options.replicas)
    this.core = this.cluster.makeCore({
      id: this.id,
      members: members(options.replicas, options.fastCrashes),
      engine: this.engine,
      // Every record is journaled in its turn, and no coordinator waits for a wide quorum, unless a test overrides
      // this.
      timing: { ...DEFAULT_TIMING, lazyMs: 0, recordMs: 0, ...options.timing },
      random: options.random ?? (() => 0.5),
      start: ++this.cluster.starts,
      slotsAhead: options.slotsAhead,
      isThrifty: options.isThrifty ?? (() => false),
      slotsReserved: options.slotsReserved,
      progress: options.progress?.(this.id),
      readBatch: options.memory === true ? null : (number, index) => this.#readBatch(number, index),
    })
    if (checkpoint !== undefined) {
      for (const part of decodeCoreSnapshot(checkpoint.snapshot, members(options.replicas))) this.core.restore(part)
      this.#executeReplayed()
    }
    const from = checkpoint?.number ?? 0
    this.#journal.slice(from).forEach((records, i) => {
      records.forEach((record, index) => {
        this.core.replay(record as InstanceRecord, from + i + 1, index)
      })
      this.#executeReplayed()
    })
    this.core.markBootstrapped()
    this.core.start(this.#journal.length, this.cluster.nowMs)
  }

  /** Loses what was not synced. A bad disk also loses every record that `forgets` names, although it was synced. */
  crash(forgets: (record: JournalRecord) => boolean = () => false): void {
    this.up = false
    this.#checkpoints = this.#checkpoints.filter(({ number }) => number <= this.#durable)
    this.#journal.length = this.#durable
    this.#journal = this.#journal.map((records) => records.filter((record) => !forgets(record)))
  }

  sync(): void {
    this.#durable = this.#journal.length
    this.core.durable(this.#durable)
    this.flush()
  }

  /** Takes a checkpoint, as of now. It is written later, in slices, when {@link write} is called. */
  checkpoint(): { write(): void } {
    const snapshot = this.core.snapshot()
    const [number, executed] = [this.#journal.length, [...this.executed]]
    return {
      write: () =>
        this.#checkpoints.unshift({
          number,
          executed,
          head: snapshot.head,
          snapshot: [...encodeCoreSnapshot(snapshot, OWN_CLUSTER_VERSION)],
        }),
    }
  }

  /** Starts over from a checkpoint of a replica that has truncated all executed instances. */
  beginAfter(executed: Vector): void {
    const head = { epoch: 0, slot: executed[this.id] as number, floor: executed, truncated: executed, executed }
    const part = { kind: 'head', head: { ...emptySnapshotHead(0, executed.length), ...head } } as const
    const snapshot = {
      head: part.head,
      release: () => {},
      *parts() {
        yield part
      },
    }
    this.#journal = []
    this.#checkpoints = [
      { number: 0, executed: [], head: part.head, snapshot: [...encodeCoreSnapshot(snapshot, OWN_CLUSTER_VERSION)] },
    ]
    this.start()
  }

  /** Returns the current checkpoint, as a peer would receive it. */
  snapshot(): PeerSnapshot {
    const snapshot = this.core.snapshot()
    return {
      head: snapshot.head,
      executed: [...this.executed],
      chunks: [...encodeCoreSnapshot(snapshot, OWN_CLUSTER_VERSION)],
    }
  }

  /** Whether the snapshot contains everything that has executed here. */
  mayInstall({ head }: PeerSnapshot): boolean {
    const { executed } = this.core
    const here = executedOf(
      executed.vector,
      executed.vector.map((_, row) => executed.beyond(row)),
    )
    return contains(executedOf(head.executed, head.beyond), here)
  }

  install(sender: TestReplica): InstallResult {
    return this.installSnapshot(sender.snapshot())
  }

  /** Replaces the list of executed commands, as the driver replaces the state. */
  installSnapshot({ chunks, executed }: PeerSnapshot): InstallResult {
    const installed = this.core.install(decodeCoreSnapshot(chunks, members(this.cluster.options.replicas)))
    this.executed = [...executed]
    this.flush()
    return installed
  }

  /** Completes and syncs the last checkpoint, and everything it depends on. */
  settle(): void {
    this.sync()
    const [checkpoint] = this.#checkpoints
    if (checkpoint !== undefined) this.core.settled(checkpoint.head)
  }

  /** Trims the journal before the last valid checkpoint, as if the journal were long. */
  trim(): void {
    const [checkpoint] = this.#checkpoints.filter(({ number }) => number <= this.#durable)
    if (checkpoint === undefined) return
    this.#checkpoints = [checkpoint]
    const end = Math.min(checkpoint.number, this.core.oldestOwedValue - 1)
    for (let i = 0; i < end; i++) this.#journal[i] = []
    this.core.leftToCheckpoints = checkpoint.number
  }

  propose(batch: Batch): Instance {
    const instance = this.core.propose(batch)
    this.flush()
    return instance
  }

  receive(from: number, message: Message): void {
    this.cluster.trace?.({ kind: 'receive', from, to: this.id, message })
    this.core.receive(from, message)
    this.flush()
  }

  tick(): void {
    this.cluster.trace?.({ kind: 'tick', id: this.id, nowMs: this.cluster.nowMs })
    this.core.tick(this.cluster.nowMs)
    this.flush()
  }

  /** Does what the driver does with the effects of a turn. */
  flush(): void {
    const effects = this.core.take()
    if (effects.records.length > 0) {
      this.#journal.push(effects.records)
      if (effects.number !== this.#journal.length) throw new Error('the journal numbers of core and disk differ')
    }
    for (const { to, message } of effects.messages) this.cluster.send({ from: this.id, to, message })
    for (const instance of effects.commits) this.#commit(instance as Instance)
    for (const instance of effects.rejected) this.cluster.onRejected(this, instance as Instance)
    for (const read of effects.reads) this.#completeRead(read as TestRead)
    const executed = this.#execute()
    this.cluster.watch?.stepped(this)
    if (effects.records.length > 0 && this.cluster.options.autoSync !== false && !this.doomed) this.sync()
    // Reads may have been waiting for the commands that just executed.
    else if (executed) this.flush()
  }

  /** Starts reads of one key each, with one probe. */
  read(...keys: string[]): TestRead[] {
    const reads = keys.map((key) => testRead(key, this.#seenBy(key)))
    this.cluster.note(`${this.id} reads ${keys.join(' and ')}`)
    this.reads.push(...reads)
    this.core.read(reads)
    this.flush()
    return reads
  }

  readAll(): TestRead {
    const read = testRead('*', this.#seenBy('*'))
    this.core.read([read])
    this.flush()
    return read
  }

  /** Reads the key at least as far as the vector. */
  readUpTo(key: string, upTo: Vector): TestRead {
    const read = testRead(key, [])
    this.core.readUpTo(read, upTo)
    this.flush()
    return read
  }

  /** Returns the commands that have executed on any replica and conflict with a read of the key. */
  #seenBy(key: string): string[] {
    const { footprint } = key === '*' ? batch('', '*') : batch('', `?${key}`)
    return [...this.cluster.executed].flatMap(([name, its]) => (interferes(footprint, its) ? [name] : []))
  }

  #completeRead(read: TestRead): void {
    if (read.done) throw new Error(`Reads: ${read.key} completed twice`)
    read.done = true
    const missing = read.mustSee.filter((name) => !this.executed.includes(name))
    if (missing.length > 0) throw new Error(`Linearizability: a read of ${read.key} at ${this.id} misses ${missing}`)
  }

  #commit(instance: Instance): void {
    this.cluster.trace?.({ kind: 'commit', id: this.id, instance })
    this.cluster.onCommitted(this, instance)
    if (instance.batch !== null) this.#batches.set(`${instance}`, instance.batch)
    this.engine.commit(
      instance.row,
      instance.slot,
      instance.command === CommandKind.noop ? null : (instance.deps as Vector),
    )
  }

  /** As in journal replay, everything committed so far executes before the next value is read. */
  #executeReplayed(): void {
    for (const instance of this.core.take().commits) this.#commit(instance as Instance)
    this.#execute()
  }

  /** Returns whether anything has executed. */
  #execute(): boolean {
    const order = this.engine.execute().slice()
    for (let i = 0; i < order.length;) {
      const size = order[i++] as number
      if (size > 1) this.cluster.components++
      for (let k = 0; k < size; k++) {
        const row = order[i++] as number
        const slot = order[i++] as number
        const batch = this.core.batchToExecute(row, slot)
        if (batch !== null) this.#executeBatch(batch)
        this.core.markExecuted(row, slot)
      }
    }
    return order.length > 0
  }

  #executeBatch({ commands, footprint }: Batch): void {
    const name = nameOf(commands)
    this.cluster.trace?.({ kind: 'execute', id: this.id, name })
    this.executed.push(name)
    this.cluster.executed.set(name, footprint)
  }

  #readBatch(number: number, index: number): Batch | null {
    const records = this.#journal[number - 1]
    if (records?.length === 0) return null
    const record = records?.[index]
    if (record === undefined || !('batch' in record) || record.batch === null) throw new Error('no batch there')
    return record.batch
  }
}

/** A checkpoint as a peer receives it. */
export interface PeerSnapshot {
  readonly head: SnapshotHead
  readonly executed: readonly string[]
  readonly chunks: readonly Uint8Array[]
}

interface Checkpoint {
  readonly head: SnapshotHead
  /** The checkpoint covers the journal up to this value. */
  readonly number: number
  readonly snapshot: readonly Uint8Array[]
  /** Stands in for the state of a state machine. */
  readonly executed: readonly string[]
}
