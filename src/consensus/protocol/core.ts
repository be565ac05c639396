import type { InstanceId, Vector } from '../engine/engine.ts'
import { onAccept, onAcceptOk } from './accept.ts'
import { lackingFrom, onTruncated } from './allowance.ts'
import { assert } from './assert.ts'
import { onCommit } from './commit.ts'
import { Context, type CoreOptions } from './context.ts'
import { union } from './executed.ts'
import { type Backlog, type Lag, truncate } from './floor.ts'
import { isIdle, onHeartbeat, sendHeartbeats, suspect } from './heartbeat.ts'
import { type Instance, type InstanceOutcome, outcomeBytes } from './instance.ts'
import { checkOpenInstances, onAsk, onNack, onPeerDown, onTryRecover, retryAfterReconnect } from './liveness.ts'
import { type Batch, CommandKind, type InstanceMessage, type Message, MessageType, Refuses } from './messages.ts'
import type { Read } from './open-reads.ts'
import { onPreAccept, onPreAcceptOk, propose } from './preaccept.ts'
import type { Votes } from './quorums.ts'
import { followRows, whyOutOfRange } from './ranges.ts'
import {
  beginReads,
  checkOpenReads,
  countUnwritten,
  onProbe,
  onProbeOk,
  probePeer,
  settle,
  wakeReads,
} from './reads.ts'
import type { InstanceRecord, RowRecord } from './records.ts'
import { onRecover, onRecoverOk } from './recover.ts'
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
 * One replica's part in the protocol, as a pure state machine: no sockets, disks, clocks or randomness of its own. The
 * driver's whole loop:
 *
 *     for (const part of the last checkpoint, if there is one) core.restore(part)
 *     for (const { number, value } of journal.scan(1 or the number behind it)) {
 *       decode(value, (record, index) => core.replay(record, number, index))
 *     }
 *     core.start(journal.last, nowMs)
 *     once all members have met, now or later: core.found()
 *     each turn:
 *       core.advance(nowMs); core.receive(from, message)…
 *       core.linksBehind(peers); core.tick(nowMs); core.propose(batch)…
 *       const { records, number, messages, commits, rejected } = core.take()
 *       journal `records` as value `number`, send `messages`, give `commits` to the execution,
 *       propose what was `rejected` again
 *     when the journal is durable up to n: core.advance(nowMs); core.durable(n), and another turn
 *     when an instance has executed: core.markExecuted(row, slot)
 *
 * Sources: protocol.md §1–6 and §9; `docs/internals/consensus/core.md` has the tables.
 */
export class Core extends Context {
  #started = false

  constructor(options: CoreOptions) {
    super(options)
    this.onCommitted = reconsiderWaits
  }

  /** Whether enough members are up to commit anything. */
  get hasQuorum(): boolean {
    return this.bootstrapped && this.peers.live >= this.quorums.slow
  }

  alive(peer: number): boolean {
    return this.peers.alive(peer)
  }

  /** What a member refuses its clients, one of `Refuses`, as far as this one knows. */
  refuses(row: number): number {
    const { id, peers, options } = this
    if (row === id) return options.refuses?.() ?? Refuses.nothing
    return peers.alive(row) ? peers.of(row).refuses : Refuses.everything
  }

  /** Per row: every slot up to here is committed here. */
  get committed(): number[] {
    return this.rows.map((row) => row.committedPrefix)
  }

  get backlog(): Backlog {
    const instances = this.rows.reduce((sum, row) => sum + row.committedPrefix - row.dropped, 0)
    const batchBytes = this.rows.reduce((sum, row) => sum + row.batchBytes, 0)
    return { instances, bytes: instances * outcomeBytes(this.quorums.replicas) + batchBytes }
  }

  /** The members for which anything is kept. */
  get lags(): Lag[] {
    return this.peers.others.flatMap(({ id, alive, executed }) => {
      const has = union(executed, this.dropped)
      const instances = this.durably.set.vector.reduce((sum, own, r) => sum + Math.max(0, own - (has[r] as number)), 0)
      return instances === 0 ? [] : [{ peer: id, isUp: alive, instances }]
    })
  }

  /**
   * The peers that have forgotten what is still open here: this replica is behind, and needs a checkpoint of one of
   * them.
   */
  get peersWithCheckpoint(): number[] {
    return this.peers.others.flatMap(({ id }) => (lackingFrom(this, id) === null ? [] : [id]))
  }

  /**
   * The peer asked for a checkpoint and got none. `isAhead`: it has executed what has not executed here, if only for a
   * moment.
   */
  refusedCheckpoint(peer: number, isAhead: boolean): void {
    const p = this.peers.of(peer)
    p.checkpointRefusals = isAhead ? p.checkpointRefusals + 1 : 0
  }

  /** What one of {@link peersWithCheckpoint} has forgotten and is still open here; null for another peer. */
  lackingFrom(peer: number): InstanceId | null {
    return lackingFrom(this, peer)
  }

  instance(row: number, slot: number): Instance | undefined {
    return this.rows[row]?.find(slot)
  }

  /** How long the oldest known uncommitted instance has been known, in ms; 0 if there is none. */
  get oldestUncommittedMs(): number {
    let oldest = 0
    for (const row of this.rows) {
      const open = row.committedPrefix < row.highest ? row.find(row.committedPrefix + 1) : undefined
      if (open !== undefined && open.noticedMs > 0) oldest = Math.max(oldest, this.nowMs - open.noticedMs)
    }
    return oldest
  }

  /** Gives a record back, in the order of the journal, before {@link start}. {@link take} returns its commits. */
  replay(record: InstanceRecord | RowRecord, number: number, index: number): void {
    assert(!this.#started, 'records are replayed before the start')
    replay(this, record, number, index)
  }

  /**
   * The core's part in a checkpoint, as of now (protocol.md §10); {@link CoreSnapshot.release} it. It contains the journal up
   * to the last value that {@link take} returned: the checkpoint counts once the journal is durable up to there.
   */
  snapshot(): CoreSnapshot {
    assert(this.#started, 'an image is made after the start')
    return new CoreSnapshot(this)
  }

  /**
   * The lowest journal value that holds a batch which some member has not executed durably, as far as is known here: it
   * may ask for it (protocol.md §10). Infinity if there is none.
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

  /** Takes over a part of an image, in order, before the first {@link replay} of what the journal holds behind it. */
  restore(part: SnapshotPart): void {
    assert(!this.#started, 'a checkpoint is taken over before the start')
    restore(this, part)
  }

  /**
   * Takes over what has executed at a peer, from its image (protocol.md §10); the execution takes over its state in the
   * same moment, between two components. Nothing of it is announced before {@link settled}.
   */
  install(parts: Iterable<SnapshotPart>): InstallResult {
    assert(this.#started, 'a checkpoint is installed after the start')
    return install(this, parts)
  }

  /** A checkpoint that was begun after the install, and holds this, is whole and synced. */
  settled({ executed, beyond }: Pick<SnapshotHead, 'executed' | 'beyond'>): void {
    this.durably.settle(executed, beyond)
  }

  /** `number` is the last of the journal. */
  start(number: number, nowMs: number): void {
    this.#started = true
    this.resumeAt(number)
    closeOwnSlots(this)
    this.tick(nowMs)
    // Who is alone waits for no link.
    if (this.quorums.recovery === 1) retryAfterReconnect(this)
  }

  /**
   * All members have durably recorded who they are, so that nobody can come back without its votes unnoticed
   * (protocol.md §9). Until then this replica proposes, promises, votes and recovers nothing, and is silent, so that
   * nobody waits for it.
   */
  markBootstrapped(): void {
    this.bootstrapped = true
  }

  /** Per key and row the last instance that writes the key, if it has not executed here; see `Engine.writersBeyond`. */
  unexecutedWriters(keys: Uint32Array): Float64Array {
    return this.engine.writersBeyond(keys, this.executed.vector)
  }

  /**
   * Proposes a batch as one instance. It is sent, becomes durable, and eventually comes out committed (or rejected).
   */
  propose(batch: Batch): Instance {
    assert(this.#started, 'nothing is proposed before the start')
    assert(this.bootstrapped, 'nothing is proposed before the founding')
    return propose(this, batch)
  }

  /**
   * Begins linearizable reads of one key each, or of everything (protocol.md §7), which must have arrived before. Each
   * comes out of {@link take} when the state of this replica may be read for it; one that finds no quorum never does.
   */
  read(reads: readonly Read[]): void {
    this.#mayRead()
    beginReads(this, reads)
  }

  /**
   * Begins a read of one key that must see every instance up to the vector that writes the key. Nobody is asked, so it
   * may miss what was answered elsewhere.
   */
  readUpTo(read: Read, upTo: Vector): void {
    this.#mayRead()
    settle(this, read, upTo)
  }

  /** See {@link countUnwritten}. */
  countUnwritten(reads: readonly Read[], executed: Vector): number {
    return countUnwritten(this, reads, executed)
  }

  #mayRead(): void {
    assert(this.#started, 'nothing is read before the journal is replayed')
    assert(this.bootstrapped, 'nothing is read before the founding')
  }

  receive(from: number, message: Message): void {
    assert(this.#started, 'nothing is answered before the journal is replayed')
    const peer = this.peers.of(from)
    if (!peer.alive && peer.linked) {
      peer.alive = true
      this.counts.falseSuspicions++
      peer.suspicionTimeout.onFalseSuspicion(this.nowMs - peer.lastReceivedMs)
      retryAfterReconnect(this)
    }
    peer.lastReceivedMs = this.nowMs
    if (message.type === MessageType.heartbeat) return onHeartbeat(this, from, message)
    // From a founded peer that does not know yet that this replica is not founded: it sends again.
    if (!this.bootstrapped) return
    if (message.type === MessageType.probe) return onProbe(this, from, message)
    if (message.type === MessageType.probeOk) return onProbeOk(this, from, message)
    const outOfRange = whyOutOfRange(this, from, message)
    if (outOfRange !== null) this.counts.drops[outOfRange]++
    else (HANDLERS[message.type] as Handler<InstanceMessage>)(this, from, message)
  }

  /**
   * Time has advanced; `nowMs` never goes back. Call it before {@link receive} and {@link durable}. Nothing that is due
   * is done yet: no peer is suspected before what it has said is read.
   */
  advance(nowMs: number): void {
    if (nowMs > this.nowMs) this.nowMs = nowMs
  }

  /**
   * Does what is due because time has passed: call it in each turn, and at {@link dueMs}. Mostly that is nothing: a
   * busy replica has many turns within a ms.
   */
  tick(nowMs: number): void {
    this.nowMs = Math.max(nowMs, this.nowMs)
    const pausedMs = this.nowMs - this.tickedMs
    this.tickedMs = this.nowMs
    // This replica was stopped; its peers were not silent: their messages are still to be read.
    if (pausedMs > this.timing.suspectMs) {
      this.peers.resetSilence(this.nowMs)
      this.resetWriteTimer()
    }
    if (this.timedAttempts.size === 0 && this.nowMs < Math.min(this.nextCheckMs, this.heartbeatMs)) return
    for (const { id } of suspect(this)) onPeerDown(this, id)
    if (!this.bootstrapped) return
    sendHeartbeats(this)
    followRows(this)
    truncate(this)
    // Without a disk nothing can be finished.
    if (this.isDiskHung) return
    checkOpenInstances(this)
    checkOpenReads(this)
  }

  /** Whether a {@link tick} now sends heartbeats, or looks at the peers and at what is open. */
  isCheckDue(nowMs: number): boolean {
    return nowMs >= this.nextCheckMs || nowMs >= this.heartbeatMs
  }

  /**
   * When a tick has something to do next, in ms, if nothing happens before; 0 while something is open, which needs
   * ticks every few ms.
   */
  get dueMs(): number {
    if (!this.bootstrapped || !isIdle(this)) return 0
    let earliest = Math.min(this.heartbeatMs, this.lazyFlushMs)
    for (const { alive, lastReceivedMs, suspicionTimeout: patience } of this.peers.others) {
      if (alive) earliest = Math.min(earliest, lastReceivedMs + patience.ms)
    }
    return earliest
  }

  /**
   * A deadline that is sooner than the next of the usual ticks, in ms; 0 for none. A fast commit waits so briefly for
   * the rest of a wide quorum.
   */
  get briefMs(): number {
    return this.timedAttempts.size > 0 ? this.firstBriefMs : 0
  }

  linkUp(peer: number): void {
    const p = this.peers.of(peer)
    const isBack = !p.alive
    if (!p.linked) p.linkedMs = this.nowMs
    p.linked = true
    p.alive = true
    p.lastReceivedMs = this.nowMs
    p.sentMs = 0
    p.checkpointRefusals = 0
    if (isBack) retryAfterReconnect(this)
    // How far this replica is comes first: it tells the peer what to believe of everything that follows (ranges.ts).
    this.heartbeatMs = Math.min(this.heartbeatMs, this.nowMs)
    probePeer(this, peer)
  }

  linkDown(peer: number): void {
    const p = this.peers.of(peer)
    p.linked = false
    p.suspicionTimeout.reset()
    if (!p.alive) return
    p.alive = false
    onPeerDown(this, peer)
  }

  /** Peers to which much of what was sent is still on its way: that is not sent to them again. */
  linksBehind(peers: Votes): void {
    this.peers.behind = peers
  }

  /** The batch of a committed instance that is about to execute; null for a no-op. */
  batchToExecute(row: number, slot: number): Batch | null {
    const instance = this.find(row, slot)
    const isDue = instance?.committed === true && !this.executed.has(row, slot)
    assert(isDue, 'an instance is committed and not executed', row, slot)
    if (instance.command === CommandKind.noop) return null
    assert(instance.batch !== null, 'a batch is in memory until it executes', instance)
    return instance.batch
  }

  /**
   * The instance has executed here: its batch leaves memory, now or when every member has executed it.
   * @param change the difference that it has made to `StateMachine.stateSum`, a signed 32-bit integer
   */
  markExecuted(row: number, slot: number, change = 0): void {
    const instance = this.find(row, slot)
    assert(instance?.committed === true, 'an instance is executed after its commit', row, slot)
    const batch = instance.command === CommandKind.batch ? instance.batch : null
    this.executed.add(row, slot)
    this.row(row).sums.add(slot, change, this.executed.prefix(row))
    this.progress?.(instance, 'executed', null)
    // It may have waited for what became known a moment ago: a no-op, or a payload that does not interfere.
    this.durably.executed(row, slot, Math.max(instance.comNumber, this.lastNumber))
    // The journal before a checkpoint is gone, and with it the batches of what was open then.
    const isInJournal = this.readBatch !== null && instance.batchNumber > 0
    this.row(row).keep(slot, instance as InstanceOutcome, isInJournal ? null : batch)
    wakeReads(this, row, slot)
  }
}
