import type { InstanceId, Vector } from '../engine/engine.ts'
import { withoutRepeatedReads } from '../engine/footprint.ts'
import { onAccept, onAcceptOk } from './accept.ts'
import { assert } from './assert.ts'
import { isOrdinary } from './calm.ts'
import { onCommit } from './commit.ts'
import type { Context, CoreOptions } from './context.ts'
import { countVotes } from './divergence.ts'
import type { Backlog, Lag } from './floor.ts'
import { onHeartbeat } from './heartbeat.ts'
import { type Instance, type InstanceOutcome, outcomeBytes } from './instance.ts'
import { onAsk, onNack, onTryRecover, retryAfterReconnect } from './liveness.ts'
import {
  type Batch,
  type BatchFootprint,
  CommandKind,
  hasBatch,
  type InstanceMessage,
  type Message,
  MessageType,
  Refuses,
} from './messages.ts'
import type { Read } from './open-reads.ts'
import { onPreAccept, onPreAcceptOk, propose } from './preaccept.ts'
import { lackingFrom, onTruncated } from './quota.ts'
import { reachOf, whyOutOfRange } from './ranges.ts'
import { beginReads, countUnwritten, onProbe, onProbeOk, settle, wakeReads } from './reads.ts'
import { type CoreRecord, RecordType } from './records.ts'
import { onRecover, onRecoverOk, recover } from './recover.ts'
import {
  CoreSnapshot,
  closeOwnSlots,
  type InstallResult,
  install,
  replay,
  restore,
  type SnapshotHead,
  type SnapshotPart,
} from './snapshot.ts'
import { TimedContext } from './timed-context.ts'
import { onValidate, onValidateOk, onWaiting, reconsiderWaits } from './validate.ts'

type Handler<Kind> = (context: Context, from: number, message: Kind) => void

const HANDLERS: { readonly [Type in InstanceMessage['type']]: Handler<Extract<InstanceMessage, { type: Type }>> } = {
  [MessageType.preAccept]: onPreAccept,
  [MessageType.preAcceptOk]: onPreAcceptOk,
  [MessageType.accept]: onAccept,
  [MessageType.acceptOk]: onAcceptOk,
  [MessageType.commit]: onCommit,
  [MessageType.recover]: onRecover,
  [MessageType.recoverOk]: onRecoverOk,
  [MessageType.validate]: onValidate,
  [MessageType.validateOk]: onValidateOk,
  [MessageType.waiting]: onWaiting,
  [MessageType.nack]: onNack,
  [MessageType.tryRecover]: onTryRecover,
  [MessageType.ask]: onAsk,
  [MessageType.truncated]: onTruncated,
}

/**
 * One replica's part in the protocol, as a pure state machine without sockets, disks, clocks or randomness. The
 * driver's entire loop is:
 *
 *     for (const part of the last checkpoint, if there is one) core.restore(part)
 *     execute all that core.take().commits allows, here and after each value (protocol.md §10)
 *     for (const { number, value } of journal.scan(1 or the number after it)) {
 *       decode(value, (record, index) => core.replay(record, number, index))
 *     }
 *     core.start(journal.last, nowMs)
 *     once all members have recorded each other, now or later: core.markBootstrapped()
 *     each turn:
 *       core.advance(nowMs); core.receive(from, message)…
 *       core.linksCongested(peers); core.tick(nowMs); core.propose(batch)…
 *       const { records, number, messages, commits, rejected } = core.take()
 *       journal `records` as value `number`, send `messages`, give `commits` to the executor,
 *       propose what was `rejected` again
 *     when the journal is durable up to n: core.advance(nowMs); core.durable(n), and another turn
 *     when an instance has executed: core.markExecuted(row, slot)
 *
 * The inputs about time and links are in {@link TimedContext}. Sources: protocol.md §1–6 and §9.
 */
export class Core extends TimedContext {
  #started = false

  constructor(options: CoreOptions) {
    super(options)
    this.onCommitted = reconsiderWaits
  }

  /** Whether enough members are up to commit. */
  get hasQuorum(): boolean {
    return this.bootstrapped && this.peers.live >= this.quorums.slow
  }

  alive(peer: number): boolean {
    return this.peers.alive(peer)
  }

  /** Returns which client requests a member refuses, as one of `Refuses`, as far as this replica knows. */
  refuses(row: number): number {
    const { id, peers, options } = this
    if (row === id) return options.refuses?.() ?? Refuses.nothing
    return peers.alive(row) ? peers.of(row).refuses : Refuses.everything
  }

  /** For each row, the slot up to which all instances are committed here. */
  get committed(): number[] {
    return this.rows.map((row) => row.committedPrefix)
  }

  get backlog(): Backlog {
    const instances = this.rows.reduce((sum, row) => sum + row.committedPrefix - row.truncated, 0)
    const batchBytes = this.rows.reduce((sum, row) => sum + row.batchBytes, 0)
    return { instances, bytes: instances * outcomeBytes(this.quorums.replicas) + batchBytes }
  }

  /** The members for which this replica retains a backlog. */
  get lags(): Lag[] {
    const lags: Lag[] = []
    for (const { id, alive, executed } of this.peers.others) {
      let instances = 0
      for (const { row, truncated } of this.rows)
        instances += Math.max(0, this.durably.set.prefix(row) - Math.max(executed[row] as number, truncated))
      if (instances > 0) lags.push({ peer: id, isUp: alive, instances })
    }
    return lags
  }

  /**
   * The peers that have truncated an instance that is still open here. This replica needs a checkpoint from one of
   * them.
   */
  get peersWithCheckpoint(): number[] {
    return this.peers.others.flatMap(({ id }) => (lackingFrom(this, id) === null ? [] : [id]))
  }

  /**
   * Notes that the peer requested a checkpoint and got none.
   *
   * @param isAhead whether the peer has executed instances that this replica has not, even if only briefly
   */
  refusedCheckpoint(peer: number, isAhead: boolean): void {
    const p = this.peers.of(peer)
    p.checkpointRefusals = isAhead ? p.checkpointRefusals + 1 : 0
  }

  /** Sets {@link leftToCheckpoints}. */
  leaveToCheckpoints(number: number): void {
    this.leftToCheckpoints = number
  }

  /** For one of {@link peersWithCheckpoint}, returns the open instance that it has truncated; otherwise null. */
  lackingFrom(peer: number): InstanceId | null {
    return lackingFrom(this, peer)
  }

  instance(row: number, slot: number): Instance | undefined {
    return this.rows[row]?.find(slot)
  }

  /** Returns the batch of an instance that has not executed; null if it is unknown. */
  knownBatch(row: number, slot: number): Batch | null {
    const instance = this.rows[row]?.find(slot)
    return instance === undefined ? null : this.openBatch(instance)
  }

  /** The age of the oldest known uncommitted instance, in ms; 0 if there is none. */
  get oldestUncommittedMs(): number {
    let oldest = 0
    for (const row of this.rows) {
      const open = row.committedPrefix < row.highest ? row.find(row.committedPrefix + 1) : undefined
      if (open !== undefined && open.noticedMs > 0) oldest = Math.max(oldest, this.nowMs - open.noticedMs)
    }
    return oldest
  }

  /** Replays a record, in journal order, before {@link start}. {@link take} returns the resulting commits. */
  replay(record: CoreRecord, number: number, index: number): void {
    assert(!this.#started, 'records are replayed before the start')
    replay(this, record, number, index)
  }

  /**
   * Returns the core's part of a checkpoint (protocol.md §10); call {@link CoreSnapshot.release} afterwards. It covers
   * the journal up to the last value that {@link take} returned, and is valid once the journal is durable up to there.
   */
  snapshot(): CoreSnapshot {
    assert(this.#started, 'a snapshot is taken after the start')
    return new CoreSnapshot(this)
  }

  /**
   * The lowest journal value with a batch that some member, as far as this replica knows, has not durably executed and
   * may therefore request (protocol.md §10). Infinity if there is none.
   */
  get oldestOwedValue(): number {
    let lowest = Number.POSITIVE_INFINITY
    for (const row of this.rows) {
      let everywhere = this.durably.set.prefix(row.row)
      for (const { executed } of this.peers.others) everywhere = Math.min(everywhere, executed[row.row] as number)
      lowest = Math.min(lowest, row.lowestValueAfter(everywhere))
      for (const { batchNumber } of row.open) if (batchNumber > 0) lowest = Math.min(lowest, batchNumber)
    }
    return lowest
  }

  /** Restores one part of a snapshot, in order, before the first {@link replay} of the journal that follows it. */
  restore(part: SnapshotPart): void {
    assert(!this.#started, 'a checkpoint is restored before the start')
    restore(this, part)
  }

  /**
   * Installs the executed instances from a peer's snapshot (protocol.md §10). The executor must switch to the peer's
   * state atomically with this call, between two components. Nothing of it is announced before {@link settled}.
   */
  install(parts: Iterable<SnapshotPart>): InstallResult {
    assert(this.#started, 'a checkpoint is installed after the start')
    return install(this, parts)
  }

  /** Notes that a checkpoint with this executed set, started after the install, is complete and synced. */
  settled({ executed, beyond }: Pick<SnapshotHead, 'executed' | 'beyond'>): void {
    this.durably.settle(executed, beyond)
  }

  /** Starts the core after the replay. `number` is the number of the last journal value. */
  start(number: number, nowMs: number): void {
    this.#started = true
    this.resumeAt(number)
    closeOwnSlots(this)
    this.tick(nowMs)
    // In a single-member cluster no link will ever come up to trigger the recoveries.
    if (this.quorums.recovery === 1) retryAfterReconnect(this)
  }

  /**
   * Notes that all members have durably recorded each other's incarnations, so that none can come back without its
   * votes unnoticed (protocol.md §9). Until then this replica does not propose, promise, vote or recover, and sends no
   * heartbeats, so that no peer waits for it.
   */
  markBootstrapped(): void {
    this.bootstrapped = true
  }

  /**
   * Call this when the replica has caught up, before it serves clients. Compares its state with what the peers have
   * reported meanwhile, and returns false if it is outvoted. Otherwise its sums are journaled from now on.
   */
  confirmState(): boolean {
    countVotes(this)
    if (this.isOutvoted) return false
    this.sums.trust()
    this.recordSums()
    return true
  }

  /** Returns, per key and row, the last writer of the key beyond the executed prefixes; see `Engine.writersBeyond`. */
  unexecutedWriters(keys: Uint32Array, executed = this.executed.vector): Float64Array {
    return this.engine.writersBeyond(keys, executed)
  }

  /**
   * Proposes a batch as one instance, whose footprint may omit repeated keys. {@link take} eventually returns the
   * instance as committed or as rejected.
   *
   * @param mayBeThrifty whether to use the thrifty mode while conflicts are frequent (protocol.md §12)
   */
  propose(batch: Batch, mayBeThrifty = true): Instance {
    assert(this.#started, 'nothing is proposed before the start')
    assert(this.bootstrapped, 'nothing is proposed before bootstrap')
    const footprint = withoutRepeatedReads(batch.footprint)
    return propose(this, footprint === batch.footprint ? batch : { footprint, commands: batch.commands }, mayBeThrifty)
  }

  /**
   * Recovers an own instance, if its PreAccept is still open. Otherwise peers could respond much later, and order it
   * after the writes that its clients have made elsewhere meanwhile (architecture.md, Outages).
   */
  withdraw(slot: number): void {
    const instance = this.find(this.id, slot)
    if (instance?.attempt?.kind === 'preAccepting') recover(this, instance)
  }

  /**
   * Starts linearizable reads of one key each, or of everything (protocol.md §7). The requests must already have
   * arrived. {@link take} returns each read once the local state is recent enough for it, which never happens without a
   * quorum.
   */
  read(reads: readonly Read[]): void {
    this.#beforeRead()
    beginReads(this, reads)
  }

  /**
   * Starts a read of one key that must see every write to the key up to the vector. No peer is contacted, so the read
   * may miss writes that other replicas have acknowledged.
   */
  readUpTo(read: Read, upTo: Vector): void {
    this.#beforeRead()
    settle(this, read, upTo)
  }

  /** See {@link countUnwritten}. */
  countUnwritten(reads: readonly Read[], executed: Vector): number {
    return countUnwritten(this, reads, executed)
  }

  #beforeRead(): void {
    assert(this.#started, 'nothing is read before the journal is replayed')
    assert(this.bootstrapped, 'nothing is read before bootstrap')
    this.calmUntilMs = 0
  }

  receive(from: number, message: Message): void {
    assert(this.#started, 'no message is handled before the journal is replayed')
    const peer = this.peers.of(from)
    if (!peer.alive && peer.linked) this.endSuspicion(peer)
    peer.lastReceivedMs = this.nowMs
    if (this.calmUntilMs > 0 && !isOrdinary(message)) this.calmUntilMs = 0
    if (message.type === MessageType.heartbeat) return onHeartbeat(this, from, message)
    // The sender is bootstrapped and does not know that this replica is not. It will resend the message.
    if (!this.bootstrapped) return
    if (message.type === MessageType.probe) return onProbe(this, from, message)
    if (message.type === MessageType.probeOk) return onProbeOk(this, from, message)
    const outOfRange = whyOutOfRange(this, from, message)
    if (outOfRange !== null) return void this.counts.drops[outOfRange]++
    // The message is resent or requested again, as if it were lost.
    if (peer.outageMs > 0 && message.type === MessageType.preAccept) return
    if (this.openBatches?.isFull(message.row) === true && hasBatch(message)) return void this.counts.deferred++
    const handle = HANDLERS[message.type] as Handler<InstanceMessage>
    handle(this, from, message)
  }

  /**
   * Indexes a batch ahead of its arrival (architecture.md, Links). Executions will rely on the footprint, so it is
   * journaled: a restart must be able to repeat them.
   */
  learnFootprint({ epoch, row, slot, footprint }: BatchFootprint): void {
    if (!this.bootstrapped || epoch !== this.epoch || slot > reachOf(this, row) || this.isTruncated(row, slot)) return
    const instance = this.open(row, slot)
    if (instance.committed || instance.isIndexed) return
    this.calmUntilMs = 0
    this.record(instance, { type: RecordType.idx, epoch, row, slot, footprint })
    this.engine.enter(row, slot, footprint)
    wakeReads(this, row, slot)
  }

  /** Returns the batch of a committed instance that is about to execute, or null for a no-op. */
  batchToExecute(row: number, slot: number): Batch | null {
    const instance = this.find(row, slot)
    const isDue = instance?.committed === true && !this.executed.has(row, slot)
    assert(isDue, 'an instance is committed and not executed', row, slot)
    if (instance.command === CommandKind.noop) return null
    const batch = this.openBatch(instance)
    assert(batch !== null, 'a committed instance has its batch', instance)
    return batch
  }

  /**
   * Marks the instance as executed. Its batch leaves memory now, or once every member has executed it.
   *
   * @param change the difference that it made to `Checksums.stateSum`, as a signed 32-bit integer
   */
  markExecuted(row: number, slot: number, change = 0): void {
    const instance = this.find(row, slot)
    assert(instance?.committed === true, 'an instance is executed after its commit', row, slot)
    const batch = instance.command === CommandKind.batch ? instance.batch : null
    this.executed.add(row, slot)
    this.row(row).sums.add(slot, change, this.executed.prefix(row))
    this.progress?.(instance, 'executed', null)
    // The execution may depend on a record that is not durable yet: a no-op, or a payload that does not interfere.
    this.durably.executed(row, slot, Math.max(instance.comNumber, this.lastNumber))
    // The journal before a checkpoint is deleted, and with it the batches of the instances that were open then.
    const isInJournal = this.readBatch !== null && instance.batchNumber > 0
    this.openBatches?.executed(instance)
    this.row(row).keep(slot, instance as InstanceOutcome, isInJournal ? null : batch)
    if (this.reads.mayBeWaiting) wakeReads(this, row, slot)
  }
}
