import { equalBytes } from '../../../core/base/bytes.ts'
import { asError, EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { versionsOf } from '../../../core/protocol/cluster-version.ts'
import { OUTVOTED } from '../../../core/protocol/divergence.ts'
import { type Membership, rowOf } from '../../../core/protocol/membership.ts'
import {
  type AnyMessage,
  isCoreMessage,
  isInstanceMessage,
  isLogMessage,
  isNoticeMessage,
  MessageType,
} from '../../../core/protocol/messages.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import { RELEASED } from '../../execution/machine-gate.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import { BackupEncoder, type BackupInfo, backupSize } from '../../storage/backup-file.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import { type Backup, PAUSED } from '../base/requests.ts'
import type { TurnPart } from '../base/turn-part.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'
import { PoisonDetector } from '../checkpoints/poison.ts'
import { replayJournal } from '../checkpoints/restore.ts'
import { STATE_SECTIONS } from '../checkpoints/write-checkpoint.ts'
import type { ServingParts } from '../clients/client-requests.ts'
import { WATCHED } from '../clients/watches/watches.ts'
import { type Backlog, backlogBytes } from './backlog.ts'
import { CutOff } from './cut-off.ts'
import { EpochEnd, type InFlight, superseded } from './epoch-end.ts'
import { IdleWork } from './idle-work.ts'
import { CATCHING_UP, YIELD_MS } from './lag-watch.ts'
import { WAS_BUSY } from './long-commands.ts'
import type { MemberOptions } from './member-options.ts'
import { MemberParts } from './member-parts.ts'
import { type MemberMetrics, metricsOf } from './metrics.ts'
import { Turns } from './turns.ts'

/** Provides copies of a member's state: backups, and checkpoints for learners. */
export class StateCopies {
  readonly #member: MemberParts

  constructor(member: MemberParts) {
    this.#member = member
  }

  /** A checkpoint as of a point after this call; see {@link Checkpointer.take}. */
  checkpoint(): Promise<CheckpointReader> {
    return this.#checkpointer.take()
  }

  /** See {@link Checkpointer.neededByPeer}. Any checkpoint of this epoch is sufficient. */
  neededByPeer(): number {
    return this.#member.checkpointer?.neededByPeer(true) ?? 0
  }

  /** See `Requests.backup`. `takenAt`: now, in ISO 8601. */
  async backup(takenAt: string): Promise<Backup> {
    const checkpointer = this.#checkpointer
    const { options, handshakes } = this.#member
    const { cluster, members } = options.identity
    const { replicas } = members.quorums
    const about = { ...versionsOf(members.clusterVersion), cluster, clusterId: handshakes.clusterId, replicas, takenAt }
    return backupOf(await checkpointer.takeForBackup(), about)
  }

  get #checkpointer(): Checkpointer {
    const { checkpointer } = this.#member
    if (checkpointer !== null) return checkpointer
    throw new EpaxosError(ErrorCode.notFound, 'durability "memory" keeps no checkpoints, so there are no backups')
  }
}

/** @param reader a checkpoint that is a consistent point in time of the cluster: {@link Checkpointer.takeForBackup} */
function backupOf(reader: CheckpointReader, about: BackupInfo): Backup {
  const { header } = reader
  // The other sections are specific to one replica of the old cluster.
  const sections = reader.sections.filter(({ name }) => STATE_SECTIONS.includes(name))
  function* pieces(): Iterable<Uint8Array> {
    const encoder = new BackupEncoder()
    yield encoder.begin(about)
    for (const { name } of sections) for (const chunk of reader.chunks(name)) yield encoder.chunk(name, chunk)
    yield encoder.end(header)
  }
  return { bytes: backupSize(about, { header, sections }), pieces: pieces(), close: () => reader.close() }
}

const CHANGING = 'a membership change is in progress'

/** How often `close` checks for requests in flight. */
const CLOSE_POLL_MS = 5

/**
 * A member of a cluster in one epoch: the only place where timers, sockets and disks meet the core. They are injected,
 * real ones by `Replica` and simulated ones by the simulator. {@link Turns} calls the parts in order.
 */
export class Member extends MemberParts implements ServingParts {
  readonly copies = new StateCopies(this)
  readonly #epochEnd = new EpochEnd(this)
  readonly #turns: Turns
  /** The parts, in call order. */
  readonly #parts: readonly TurnPart[]
  #hasEnded = false
  #closing: Promise<void> | null = null
  #failure: Error | null = null
  #replayMs = 0

  constructor(options: MemberOptions) {
    super(options)
    const { proposals, reads, watches, staleReads, timeHold, freshness, readiness } = this
    const { handshakes, sweeper, expiries, frames, throttle, memoryLimit, space, checkpointer, catchUp } = this
    const isEnding = () => this.isFrozen || !options.epochs.isOpen
    const cutOff = new CutOff({ core: this.core, proposals, isEnding, onOutage: () => this.beginOutage() })
    const requests = [cutOff, this.lag, proposals, reads, watches, staleReads, timeHold, freshness, readiness]
    const idleWork = new IdleWork(options.machine)
    // The checkpointer must run after the other work of a turn.
    const others = [
      this.steering,
      handshakes,
      sweeper,
      expiries,
      options.notices,
      throttle,
      this.backlogMemory,
      memoryLimit,
      space,
      idleWork,
      checkpointer,
      catchUp,
    ]
    this.#parts = [...requests, ...others].filter((part) => part !== null)
    this.#turns = new Turns(this, this.#epochEnd, this.#parts)
    const { incarnations } = this
    options.notices.attach({
      id: options.identity.id,
      members: options.identity.members,
      frames,
      // A peer takes any frame as proof that its sender has completed the bootstrap (`Incarnations.onFrame`).
      start: () => (incarnations.bootstrapped ? incarnations.handshakeState.start.number : null),
      arm: () => this.arm(),
      deliver: (from, bytes, ageMs) => this.#onNotice(from, bytes, ageMs),
    })
  }

  arm(): void {
    this.#turns.arm()
  }

  afterLongCommand(work: number, startMs: number): void {
    this.#turns.afterLongCommand(work, startMs)
  }

  get epoch(): number {
    return this.options.identity.members.epoch
  }

  /** The sessions that belong to the current state of the state machine. */
  get sessions(): SessionRegistry {
    return this.executor.sessions
  }

  get notReady(): string | null {
    if (this.#notRunning !== null) return this.#notRunning
    if (this.core.isOutvoted) return OUTVOTED
    if (this.suspended) return 'the disk is full'
    if (this.#turns.pauses.isOutage(this.options.clock.now())) return PAUSED
    if (!this.options.epochs.isOpen) return CHANGING
    const { handshakes, readiness, executor, catchUp } = this
    const reason = this.incarnations.bootstrapped
      ? ((executor.paused ? catchUp?.reason : null) ?? readiness.reason)
      : handshakes.notBootstrapped
    if (reason === null) return null
    const { refusals } = handshakes
    return refusals === '' ? reason : `${reason}; ${refusals}`
  }

  /**
   * Null if the state may be read; otherwise the reason. The state is hidden during replay, because it may be
   * arbitrarily older than what clients read here before the restart.
   */
  get notReadable(): string | null {
    if (this.#notRunning !== null) return this.#notRunning
    if (this.options.machine.isReleased) return RELEASED
    if (this.core.sums.areVoid) return this.notReady
    return this.clusterId === null ? 'the cluster is not bootstrapped yet' : null
  }

  get #notRunning(): string | null {
    if (this.#failure !== null) return 'the replica has failed'
    if (this.#closing !== null) return 'the replica is shutting down'
    if (this.#hasEnded) return CHANGING
    return this.isRunning ? null : 'the journal is being replayed'
  }

  /** Equal on all members and unique to the cluster; null until the bootstrap is complete. */
  get clusterId(): string | null {
    const { incarnations } = this
    return incarnations.bootstrapped ? incarnations.clusterId : null
  }

  get metrics(): MemberMetrics {
    const own = { ready: Number(this.notReady === null), replayMs: this.#replayMs }
    return metricsOf(this, own)
  }

  /** Restores the state. Afterwards the member may connect to its peers. */
  async start(): Promise<void> {
    try {
      const { space, incarnations, executor, epoch } = this
      const { directory, machine, logger } = this.options
      if (directory !== undefined) this.poison = new PoisonDetector({ directory, epoch, executor, machine, logger })
      this.poison?.report()
      if (space !== null) await space.start()
      await this.#replay()
      this.#run()
      await incarnations.start()
    } catch (error) {
      this.#halt(error)
      throw error
    }
  }

  onTurn(listener: () => void): () => void {
    return this.#turns.onTurn(listener)
  }

  /** Stops accepting commands, waits up to the request timeout for those in flight, syncs the journal and closes. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    const { clock, requestTimeoutMs } = this.options
    const end = clock.now() + requestTimeoutMs
    const { proposals, reads } = this
    while (proposals.waiting + reads.waiting > 0 && clock.now() < end && this.#failure === null) {
      await new Promise<void>((resolve) => clock.after(CLOSE_POLL_MS, resolve))
    }
    // A final turn writes all pending records.
    this.core.recordSums()
    this.core.flushLazyRecords()
    this.#turns.turn()
    if (this.isRunning && !this.suspended && !this.isFrozen) this.options.notices.end()
    this.#halt()
  }

  #halt(failure: unknown = this.#failure): void {
    this.isRunning = false
    this.#hasEnded = true
    const { space, checkpointer, catchUp } = this
    space?.stop()
    this.poison?.stop(failure)
    this.poison = null
    this.#turns.pace.stop()
    const why = this.#failure === null ? 'the replica was closed' : 'the replica failed'
    for (const part of this.#parts) part.abandon?.(ErrorCode.closed, `${why} before it could respond`)
    this.journal.close()
    this.#turns.turned()
    this.#epochEnd.stop()
    catchUp?.stop()
    checkpointer?.stop()
  }

  /**
   * Ends the member after `MemberOptions.ended` or {@link giveWay}, without closing anything that the next epoch
   * reuses. Returns the pending requests that have certainly not executed.
   */
  handOver(): InFlight {
    const carried = this.#epochEnd.handOver()
    this.#halt()
    return carried
  }

  /** Resubmits the pending requests of the previous epoch. */
  takeOver(carried: InFlight): void {
    this.#epochEnd.takeOver(carried)
    this.#turns.arm()
  }

  reconfigure(next: Membership): Promise<void> {
    // The next epoch has not started here yet, so the proposal would never get a response.
    if (this.#hasEnded) return Promise.reject(superseded())
    return this.#epochEnd.propose(next)
  }

  makeWay(): boolean {
    return this.#epochEnd.makeWay()
  }

  giveWay(members: Membership): Promise<MemberRecord[]> {
    return this.#epochEnd.giveWay(members)
  }

  stay(): void {
    this.#epochEnd.stay()
  }

  closesEpoch(membership: Uint8Array): boolean {
    return this.#epochEnd.executed(membership)
  }

  onOutvoted(): void {
    this.readiness.restart()
    this.checkpointer?.stop(ErrorCode.notReady)
    for (const part of this.#parts) part.abandon?.(ErrorCode.contradiction, OUTVOTED)
    this.arm()
  }

  freeze(frozen: boolean): void {
    if (frozen) {
      // Everything executed must reach the journal, even if the disk is full: the reserve has space for it.
      const suspended = this.suspended
      this.suspended = false
      this.core.recordSums()
      this.core.flushLazyRecords()
      this.#turns.turn()
      this.suspended = suspended
    }
    this.isFrozen = frozen
    if (!frozen) this.#turns.arm()
  }

  /**
   * Fail-stop: pending requests fail with outcome `unknown` and nothing more is sent. Every fatal error ends up here.
   */
  fail(thrown: Error): void {
    if (this.#failure !== null) return
    // The state machine may throw any value.
    const error = asError(thrown)
    this.isRunning = false
    this.#failure = error
    this.options.logger.error(
      { code: (error as EpaxosError).code ?? 'internal', error: error.message, stack: error.stack },
      'fatal error; stopping the replica',
    )
    this.#closing ??= Promise.resolve(this.#halt())
    this.options.failed(error)
  }

  async #replay(): Promise<void> {
    const { identity, journal, clock, logger } = this.options
    const before = clock.now()
    const { core, incarnations, checkpointer, watches } = this
    const after = (await checkpointer?.restore()) ?? 0
    watches.starts()
    if (journal !== null) {
      const parts = { core, incarnations, clock, execute: () => this.#turns.executeReplayed() }
      const bytes = await replayJournal(journal, after, identity.members, parts)
      checkpointer?.replayed(bytes)
    }
    this.#replayMs = Math.round(clock.now() - before)
    logger.info({ replayMs: this.#replayMs, journalBytes: journal?.bytes ?? 0 }, 'journal replayed')
    incarnations.restored()
  }

  #run(): void {
    const { journal, clock } = this.options
    journal?.onDurable(
      (upTo) => {
        const nowMs = clock.now()
        this.#turns.pauses.notice(nowMs)
        this.core.advance(nowMs)
        this.core.durable(upTo)
        this.#turns.react(nowMs)
      },
      (error) => this.fail(error),
    )
    this.#turns.start()
    this.isRunning = true
    this.readiness.begin()
    this.#turns.pace.start()
    this.#turns.arm()
  }

  /** The incarnation of a member, if it is durably recorded here; otherwise null. */
  incarnationOf(id: number): Uint8Array | null {
    return this.incarnations.incarnationOf(id)
  }

  /** The backlog for members that have not executed everything; null while this member is suspended. */
  get backlog(): Backlog | null {
    if (this.suspended) return null
    const { engine, identity } = this.options
    const idOf = (row: number) => (identity.members.members[row] as { readonly id: number }).id
    const lags = this.core.lags.map(({ peer, isUp, instances }) => ({ id: idOf(peer), isUp, instances }))
    const fillsJournal = this.options.backlogLimitBytes !== 0 && this.checkpointer?.needsRollover === true
    const needsRollover = this.backlogMemory.needsRollover || fillsJournal
    return { bytes: backlogBytes(this.core, engine, this.checkpointer), needsRollover, lags }
  }

  /** Whether the initial state of the epoch is being written to disk. Peers cannot fetch it until then. */
  get isWritingState(): boolean {
    return this.checkpointer?.isWritingState ?? false
  }

  /** Called when a peer of this epoch has connected. */
  linkUp(peer: number): void {
    const row = rowOf(this.options.identity.members, peer)
    this.core.advance(this.options.clock.now())
    this.core.linkUp(row)
    this.transfers.reset(row)
    this.time.linked(row)
    this.options.notices.linked(row, true)
    this.#turns.arm()
  }

  linkDown(peer: number): void {
    const row = rowOf(this.options.identity.members, peer)
    this.core.advance(this.options.clock.now())
    this.core.linkDown(row)
    this.transfers.reset(row)
    this.time.lost(row)
    this.options.notices.linked(row, false)
    this.catchUp?.down(row)
    this.#turns.arm()
  }

  /** A piece of a frame is a sign of life: the peer's heartbeats may be queued behind that frame, or be lost. */
  receiving(from: number): void {
    const row = rowOf(this.options.identity.members, from)
    if (row >= 0) this.core.peers.onSignOfLife(row, this.options.clock.now())
  }

  /** Handles a frame from a peer of this epoch; see `TransportHandlers.frame`. */
  receive(from: number, bytes: Uint8Array): boolean {
    const { frames, incarnations } = this
    incarnations.onFrame(from)
    if (!this.isRunning || this.suspended || this.isFrozen) return true
    const nowMs = this.options.clock.now()
    if (this.#turns.pauses.notice(nowMs)) return true
    const { longCommands } = this.#turns
    if (longCommands.awaitsQuorum) longCommands.heard(from, nowMs)
    this.core.advance(nowMs)
    try {
      if (!frames.receive(from, bytes, (row, message) => this.#handleMessage(row, message))) return false
    } catch (error) {
      this.fail(error as Error)
    }
    if (this.#turns.pace.alarmMs !== null) this.#turns.arm()
    else this.#turns.react(nowMs)
    return true
  }

  #handleMessage(row: number, message: AnyMessage): void {
    const { core, drops, catchUp } = this
    if (isInstanceMessage(message)) return this.transfers.receive(row, message)
    if (isCoreMessage(message)) return core.receive(row, message)
    if (message.type === MessageType.batchFootprint) return core.learnFootprint(message)
    if (message.type === MessageType.batchMissing) return this.transfers.onMissing(row, message)
    // Anything that this message produces for clients is sent at the end of a turn.
    this.#turns.arm()
    if (isNoticeMessage(message)) this.options.notices.receive(row, message)
    else if (message.type === MessageType.forward) {
      if (core.peers.of(row).outageMs > 0) return
      if (!this.proposals.proposer.held.receive(message.batch)) drops.add('malformed', 'invalid forwarded batch')
    } else if (isLogMessage(message) || message.type === MessageType.versionRequired) {
      drops.add('malformed', 'cross-epoch message on a link within one epoch')
    } else if (catchUp === null) drops.add('malformed', 'checkpoint message, but this replica keeps no checkpoints')
    else catchUp.receive(row, message)
  }

  #onNotice(from: number, bytes: Uint8Array, ageMs: number): void {
    const { identity, clock, onBroadcast } = this.options
    if (equalBytes(bytes, 0, bytes.length, WATCHED, 0, WATCHED.length)) return this.watches.keep()
    const isCatchingUp = equalBytes(bytes, 0, bytes.length, CATCHING_UP, 0, CATCHING_UP.length)
    if (isCatchingUp) return this.#turns.yieldUntil(clock.now() + YIELD_MS - ageMs)
    // The silence says nothing about the peer's usual turns, so it must not slow down the detection of its next one.
    const wasBusy = equalBytes(bytes, 0, bytes.length, WAS_BUSY, 0, WAS_BUSY.length)
    if (wasBusy) return this.core.peers.onWasBusy(rowOf(identity.members, from))
    onBroadcast?.(from, bytes, ageMs)
  }
}
