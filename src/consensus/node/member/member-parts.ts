import { createHmac } from 'node:crypto'
import { ErrorCode } from '../../../core/base/errors.ts'
import { EVERYTHING } from '../../../core/engine/footprint.ts'
import { DIVERGENCE_CAUSES } from '../../../core/protocol/divergence.ts'
import type { InstanceView } from '../../../core/protocol/effects.ts'
import { CoreHandle } from '../../../core/protocol/handle.ts'
import { type MemberInfo, rowOf } from '../../../core/protocol/membership.ts'
import { LARGE_BATCH_BYTES, MessageType, Refuses } from '../../../core/protocol/messages.ts'
import { DEFAULT_TIMING } from '../../../core/protocol/timing.ts'
import type { LongCommandListener } from '../../execution/batch-execution.ts'
import { Executor } from '../../execution/executor.ts'
import { commandText } from '../../trace/batch-text.ts'
import { type Logger, warn } from '../base/logger.ts'
import type { MaxAllowances } from '../base/max-allowances.ts'
import { BACKLOG_LIMIT_BYTES, SESSION_TTL_MS } from '../base/requests.ts'
import { ClusterShares } from '../base/shares.ts'
import { CatchUp } from '../checkpoints/catch-up.ts'
import { Checkpointer } from '../checkpoints/checkpointer.ts'
import type { PoisonDetector } from '../checkpoints/poison.ts'
import { batchReader } from '../checkpoints/restore.ts'
import { turnBudget } from '../checkpoints/slices.ts'
import { CHECKPOINT_LIMITS } from '../checkpoints/write-checkpoint.ts'
import { Freshness, LAGGING, Readiness } from '../clients/reads/readiness.ts'
import { Reads } from '../clients/reads/reads.ts'
import { StaleReads } from '../clients/reads/stale-reads.ts'
import { AgreedTime } from '../clients/time/agreed-time.ts'
import { Expiries } from '../clients/time/expiries.ts'
import { Sweeper } from '../clients/time/sweeper.ts'
import { TimeHold } from '../clients/time/time-hold.ts'
import { WATCHED, Watches } from '../clients/watches/watches.ts'
import { Steering } from '../clients/writes/conflicts/steering.ts'
import { MemoryLimit, Reservations } from '../clients/writes/groups/memory-limit.ts'
import { Throttle, WriteLimits } from '../clients/writes/groups/write-limits.ts'
import { Proposals } from '../clients/writes/proposals.ts'
import { MemoryBudget } from '../flow/memory-budget.ts'
import { Handshakes } from '../identity/handshakes.ts'
import { Incarnations } from '../identity/incarnations.ts'
import { BacklogMemory, backlogBytes, isFar } from './backlog.ts'
import { CATCHING_UP, LagWatch } from './lag-watch.ts'
import { BEHIND_BYTES, type MemberOptions, WINDOW } from './member-options.ts'
import { DropCounter, JournalWriter, PeerFrames } from './outgoing.ts'
import { Recorder } from './recorder.ts'
import { SpaceWatch } from './space.ts'
import { Transfers } from './transfers.ts'

/** Creates and wires the core, the executor and the other parts of a member, and declares what they need from it. */
export abstract class MemberParts implements LongCommandListener {
  readonly options: MemberOptions
  readonly recorder: Recorder
  readonly core: CoreHandle
  readonly executor: Executor
  /** Counts the input that was dropped before it reached the core. */
  readonly drops: DropCounter
  readonly journal: JournalWriter
  readonly frames: PeerFrames
  readonly transfers: Transfers
  readonly incarnations: Incarnations
  readonly handshakes: Handshakes
  readonly limits: WriteLimits
  readonly memoryLimit: MemoryLimit
  readonly maxAllowances: MaxAllowances
  readonly steering: Steering
  readonly proposals: Proposals
  readonly reads: Reads
  readonly staleReads: StaleReads
  readonly watches: Watches
  readonly freshness: Freshness
  readonly time: AgreedTime
  readonly timeHold: TimeHold
  readonly lag: LagWatch
  readonly readiness: Readiness
  readonly sweeper: Sweeper
  /** Null if no checkpoints are kept. */
  readonly checkpointer: Checkpointer | null
  readonly catchUp: CatchUp | null
  readonly expiries: Expiries
  readonly throttle: Throttle
  readonly shares: ClusterShares
  readonly backlogMemory: BacklogMemory
  readonly memoryBudget: MemoryBudget
  readonly grants: Reservations
  /** Null if disk space is not monitored. */
  readonly space: SpaceWatch | null
  /**
   * Set from the start until the member has caught up. The replay alone is not enough: a poison command may end the
   * process before its commit is in the journal, and then executes only when the commit arrives again.
   */
  protected poison: PoisonDetector | null = null
  /** True while the disk is full: nothing is received, sent or started, as if the process were paused. */
  suspended = false
  /** Like {@link suspended}, but because the epoch is ending. */
  isFrozen = false
  /** True after journal replay, until the member ends or fails. */
  isRunning = false
  #chains = 0

  /** Schedules a turn. */
  abstract arm(): void
  abstract afterLongCommand(work: number, startMs: number): void
  /** Stops the replica with a fatal error. */
  abstract fail(error: Error): void
  /** Null if the member is ready to serve clients; otherwise the reason. */
  abstract readonly notReady: string | null
  /** Sets {@link isFrozen}. Before freezing, all pending records are passed to the journal. */
  abstract freeze(isFrozen: boolean): void
  /** Ends everything that relies on the state, because it may be wrong. */
  protected abstract onOutvoted(): void
  /** Executes a membership change and returns whether it closes the epoch. */
  protected abstract closesEpoch(membership: Uint8Array): boolean

  constructor(options: MemberOptions) {
    this.options = options
    const { identity, epochStart, engine, machine, sessions, journal, transport, clock, random, logger } = options
    const { id, members } = identity
    const row = rowOf(members, id)
    machine.versioning?.useVersion(members.clusterVersion)
    this.time = options.time ?? new AgreedTime({ clock, logger, members: members.members.length })
    this.memoryLimit = options.memoryLimit ?? new MemoryLimit(machine, logger)
    this.memoryLimit.keepOnly(members)
    const shares = options.shares ?? new ClusterShares()
    this.shares = shares
    shares.keepOnly(members)
    const linkBytes = () => shares.linkBytes(members.members.length)
    const readBatch = journal === null ? null : batchReader(journal, members)
    this.recorder = new Recorder(this)
    this.core = new CoreHandle({
      progress: this.recorder.step,
      wallClocks: { now: () => clock.wall(), onPeerClocks: (...heard) => this.time.heard(...heard) },
      memoryLimits: {
        own: () => this.memoryLimit.ownBytes,
        onPeerLimit: (row, bytes) => this.memoryLimit.heard((members.members[row] as MemberInfo).id, bytes),
      },
      shares: {
        own: shares.own,
        onPeerShares: (row, heard) => shares.heard((members.members[row] as MemberInfo).id, heard),
      },
      openBatchBytes: () => Math.max(shares.batchBytes - options.notices.bytes, shares.batchBytes / 2),
      id: row,
      members,
      engine,
      random,
      timing: options.timing ?? DEFAULT_TIMING,
      start: integerOf(options.startNonce),
      readBatch,
      stateHash: () => (machine.isReleased ? 0 : this.executor.quickHash()),
      refuses: () => {
        if (this.notReady !== null) return Refuses.everything
        const { onlyReads, isJournalFull } = this.limits
        return onlyReads || isJournalFull || options.drain?.hasBegun ? Refuses.writes : Refuses.nothing
      },
      // Without `stateHash` this only warns: equal states can have different snapshots if their order differs.
      differs: machine.checksums === undefined ? warnOnce(logger) : undefined,
      onOutvoted: () => this.onOutvoted(),
      transfers: (to) => this.transfers.announce(to),
      slotsAhead: options.slotsAhead,
      wideAreaMs: options.wideAreaMs,
      isThrifty: options.isThrifty,
      expectsConflicts: () => this.steering.contention.size > 0,
      fullForwardingMs: () => this.steering.fullForwardingMs(this.core.nowMs),
      forwardingCost: (lateMs) => {
        const { writeMs, isDiskHung, nowMs } = this.core
        return this.steering.announceCost({ writeMs, lateMs, isDiskHung }, nowMs)
      },
    })
    this.steering = new Steering({
      row,
      peers: this.core.peers,
      engine,
      executed: this.core.executed,
      isExecutionBehind: () => this.executor.isBehind,
      isEnabled: options.forwarding ?? true,
      acceptsWrites: () => this.core.refuses(row) === Refuses.nothing && !this.core.isDiskHung,
    })
    this.maxAllowances = options.maxAllowances
    const memoryBudget = options.memoryBudget ?? new MemoryBudget(options)
    this.memoryBudget = memoryBudget
    this.grants = new Reservations(this.memoryLimit, members.members.length)
    this.executor = new Executor({
      engine,
      machine,
      executed: this.core.executed,
      ownRow: row,
      exceeded: this.maxAllowances.exceeded,
      replyRoom: memoryBudget,
      ...(options.sessionLimits === undefined ? {} : { sessionLimits: options.sessionLimits }),
      ...(sessions === null ? {} : { sessions }),
      batchOf: (row, slot) => {
        const batch = this.core.batchToExecute(row, slot)
        if (batch !== null) {
          options.listener.feed?.executes(this.core.instance(row, slot) as InstanceView, batch.commands)
          this.expiries.executes(row, batch.commands)
        }
        return batch
      },
      isAwaited: (slot) => this.proposals.proposer.isRunning(slot),
      hasWaiter: (slot, group) => this.proposals.proposer.hasWaiter(slot, group),
      isChecked: (slot, batch) => this.proposals.proposer.isOwn(slot, batch),
      onExecuted: (row, slot, results, change) => {
        const instance = this.core.peers.floorMs > 0 ? this.core.instance(row, slot) : undefined
        this.core.markExecuted(row, slot, change)
        this.watches.executed(row, slot)
        if (results !== null) this.proposals.proposer.executed(slot, results, clock.now(), this.executor.reports)
        if (instance !== undefined) this.steering.executed(instance, this.executor.counts.commands, clock.now())
      },
      reconfigure: (membership) => this.closesEpoch(membership),
      onOverrun: (overrun, command) => {
        // A replay delays no client, and repeats writes that may be days old.
        if (this.isRunning) options.workCredit.record(overrun, () => commandText(machine, command, 0, command.length))
      },
      onSnapshotError: ({ message }) => {
        warn(logger, `snapshot() of the state machine failed; states are no longer compared: ${message}`)
      },
    })
    const parts = {
      core: this.core,
      executor: this.executor,
      machine,
      identity,
      clock,
      logger,
      requestTimeoutMs: options.requestTimeoutMs,
      maxAllowances: this.maxAllowances,
      memoryBudget,
      time: () => this.time.now(),
      notReady: () => this.notReady,
      arm: () => this.arm(),
      failed: (error: Error) => this.fail(error),
      hasSpace: (bytes: number) => this.hasSpace(bytes),
    }
    this.drops = new DropCounter(logger)
    const behindBytes = options.behindBytes ?? BEHIND_BYTES
    const transfers = new Transfers({
      transport,
      members,
      core: this.core,
      largeBytes: options.largeBytes ?? LARGE_BATCH_BYTES,
      sendOnMain: (to, message) => {
        this.frames.add([{ to, message }])
        this.arm()
      },
    })
    this.transfers = transfers
    this.frames = new PeerFrames({ transport, transfers, members, behindBytes, linkBytes, drops: this.drops })
    this.journal = new JournalWriter({ ...parts, members, journal })
    this.incarnations = new Incarnations({
      id,
      members,
      incarnation: identity.incarnation,
      origin: identity.origin,
      nonce: options.startNonce,
      clusterId: epochStart?.clusterId ?? null,
      write: (records) => this.journal.write(records),
      heard: (peer) => this.core.peers.of(rowOf(members, peer)).journal,
      superseded: (peer) => transport.drop(peer),
      bootstrapped: () => this.core.markBootstrapped(),
    })
    const mayWait = options.bootstrapGuard !== undefined
    this.handshakes = new Handshakes({ ...parts, members, incarnations: this.incarnations, mayWait })
    this.limits = new WriteLimits(this.executor.sessions, members.isReadOnly)
    this.proposals = new Proposals({
      ...parts,
      window: options.window ?? WINDOW,
      // The links to a quorum are never full then, so the batches that a commit needs are not dropped.
      flightBytes: () => (this.backlogMemory.isPaused ? 0 : linkBytes()),
      forwarding: {
        steering: this.steering,
        send: (to, batch) => {
          this.frames.add([{ to, message: { type: MessageType.forward, epoch: members.epoch, batch } }])
        },
        newChain: () => this.newChain(),
        ticks: () => this.executor.sessions.ticks,
      },
      limits: this.limits,
      sessions: this.executor.sessions,
      grants: this.grants,
      workCredit: options.workCredit,
      before: (group, isRepeated) => this.expiries.before(group, isRepeated),
      nameParts: (count) => {
        const { slot } = this.core
        const context = `${this.incarnations.handshakeState.clusterId} ${row} ${members.epoch} ${slot} ${count}`
        const tail = createHmac('sha256', options.startNonce).update(context).digest().subarray(0, 8)
        return { row, slot, count, epoch: members.epoch, tail }
      },
    })
    this.executor.respondThrough(this.proposals.proposer.forwarder)
    this.reads = new Reads(parts)
    this.staleReads = new StaleReads({ ...parts, budget: turnBudget(options, this) })
    this.watches = new Watches({
      ...parts,
      random,
      epoch: members.epoch,
      clusterId: () => this.incarnations.handshakeState.clusterId ?? '',
      broadcast: () => options.notices.broadcast(WATCHED),
    })
    this.timeHold = new TimeHold({ ...parts, time: this.time })
    this.freshness = new Freshness(this.core)
    this.lag = new LagWatch({
      ...parts,
      history: options.lagHistory,
      isReady: () => this.notReady === null,
      onLag: (wasReady) => {
        if (!wasReady) return this.readiness.restart()
        this.giveUpClients(LAGGING)
        for (const part of [this.reads, this.watches]) part.abandon(ErrorCode.timeout, LAGGING)
      },
      askToYield: () => options.notices.broadcast(CATCHING_UP),
    })
    this.readiness = new Readiness({
      ...parts,
      lag: this.lag,
      proposals: this.proposals,
      drawHashKey: () => createHmac('sha256', options.startNonce).update('hash key').digest(),
      suspended: () => this.suspended || this.executor.paused || this.core.isOutvoted,
      caughtUp: () => {
        this.poison?.clear()
        this.poison = null
      },
    })
    this.sweeper = new Sweeper({
      ...parts,
      sessions: this.executor.sessions,
      limits: this.limits,
      proposals: this.proposals,
      shares,
      ttlMs: options.sessionTtlMs ?? SESSION_TTL_MS,
    })
    const { checkpoints, space } = options
    this.checkpointer =
      checkpoints === undefined || journal === null
        ? null
        : new Checkpointer({
            ...parts,
            incarnations: this.incarnations,
            epochStart,
            makeEngine: options.makeEngine,
            journal,
            journalWriter: this.journal,
            store: checkpoints,
            hasState: sessions !== null,
            openInitialState: options.openInitialState,
            barrier: (ended) =>
              this.proposals.submitEmpty(EVERYTHING, (response) =>
                ended(response.outcome === 'done' ? null : response.message),
              ),
            neededByLearner: () => options.listener.feed?.oldestValue ?? Number.POSITIVE_INFINITY,
            random,
            limits: options.checkpointLimits ?? CHECKPOINT_LIMITS,
            shares,
            writeLimits: this.limits,
          })
    this.catchUp =
      checkpoints === undefined || this.checkpointer === null
        ? null
        : new CatchUp({
            ...parts,
            store: checkpoints,
            checkpointer: this.checkpointer,
            listener: options.listener,
            frames: this.frames,
            readiness: this.readiness,
            watches: this.watches,
            readers: [this.reads, this.staleReads, this.watches],
            proposer: this.proposals.proposer,
          })
    this.expiries = new Expiries({
      ...parts,
      time: this.time,
      members: members.members.length,
      proposals: this.proposals,
    })
    this.backlogMemory = new BacklogMemory({
      core: this.core,
      engine,
      shares,
      isLimited: options.backlogLimitBytes !== 0,
      queueTimeoutMs: options.requestTimeoutMs / 2,
      hasten: () => this.checkpointer?.hasten(),
      accept: (maxBytes) => {
        this.limits.maxWriteBytes.memory = maxBytes
      },
    })
    this.throttle = new Throttle({
      // Without a disk there are no epoch rollovers.
      limitBytes: this.checkpointer === null ? 0 : (options.backlogLimitBytes ?? BACKLOG_LIMIT_BYTES),
      // Writes are throttled only during a state transfer. Otherwise the epoch rolls over, or the failure is logged.
      backlogBytes: () =>
        options.listener.isPostponed() && this.core.lags.some(isFar)
          ? backlogBytes(this.core, engine, this.checkpointer)
          : 0,
      accept: (maxBytes) => {
        this.limits.maxWriteBytes.backlog = maxBytes
      },
    })
    this.space =
      space === undefined
        ? null
        : new SpaceWatch({
            ...parts,
            space,
            written: () => this.journal.bytes,
            changed: (nearlyFull, full) => {
              this.limits.onlyReads = nearlyFull
              if (full) this.checkpointer?.stop()
              this.suspended = full
              if (!full) this.arm()
            },
          })
  }

  /** See `Requests.onOutage`. Clients must not return before the member has executed what it has missed. */
  beginOutage(): void {
    this.readiness.restart()
    this.options.onOutage?.()
  }

  /** Begins an outage, and withdraws the writes of the clients that may fail over (protocol.md §8, Outages). */
  giveUpClients(message: string): void {
    this.beginOutage()
    this.proposals.proposer.withdraw()
    this.proposals.abandonRemote(message)
    this.timeHold.abandon(ErrorCode.notReady, message)
  }

  /** Returns the id of a chain that no replica has used before. */
  newChain(): number {
    const { startNonce, identity } = this.options
    const context = `chain ${identity.id} ${identity.members.epoch} ${this.#chains++}`
    return integerOf(createHmac('sha256', startNonce).update(context).digest())
  }

  /** Whether this many bytes fit on the disk, in addition to the reserve. */
  hasSpace(bytes: number): boolean {
    return this.space?.has(bytes) ?? true
  }
}

/** A divergence is detected repeatedly until the replica stops, but is logged only once. */
function warnOnce(logger: Logger): (why: string) => void {
  let hasWarned = false
  return (why) => {
    if (!hasWarned) warn(logger, `${why}: ${DIVERGENCE_CAUSES}`)
    hasWarned = true
  }
}

/** Derives an integer below 2^53 from random bytes. */
function integerOf(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  return (view.getUint32(0, true) >>> 11) * 2 ** 32 + view.getUint32(4, true)
}
