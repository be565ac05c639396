import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Engine } from '../../../core/engine/engine.ts'
import { loadEngine } from '../../../core/engine/index.ts'
import { isSameClusterVersion } from '../../../core/protocol/cluster-version.ts'
import { addressesOf, Epochs, haveSameMembers, type Membership, rowOf } from '../../../core/protocol/membership.ts'
import { Refuses } from '../../../core/protocol/messages.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { MachineGate } from '../../execution/machine-gate.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Claim, Identity, MemberIdentity } from '../../transport/transport.ts'
import { Drain } from '../base/drain.ts'
import { MaxAllowances } from '../base/max-allowances.ts'
import type { Backup, BroadcastListener, ChangeRequest, LossListener } from '../base/requests.ts'
import { ClusterShares } from '../base/shares.ts'
import { WorkCredit } from '../base/work-credit.ts'
import { type EpochStart, memberWith, peersIn } from '../checkpoints/epoch-start.ts'
import { inSlices } from '../checkpoints/slices.ts'
import { ClientRequests } from '../clients/client-requests.ts'
import { MemoryLimit } from '../clients/writes/groups/memory-limit.ts'
import { MemoryBudget } from '../flow/memory-budget.ts'
import type { BootstrapGuard } from '../identity/bootstrap-guard.ts'
import { assertOwnDirectory } from '../identity/own-directory.ts'
import { type InFlight, refuse } from '../member/epoch-end.ts'
import { Member } from '../member/member.ts'
import { type MemberMetrics, NO_MEMBER } from '../member/metrics.ts'
import { NoticeExchange } from '../member/notice-exchange.ts'
import { stateWarnings } from '../member/state-warnings.ts'
import { CurrentInstances } from './current-instances.ts'
import { EpochLinks, type NodeView } from './epoch-links.ts'
import { type EpochRunnerOptions, nonceOf } from './epoch-runner-options.ts'
import { follow } from './follow-epoch.ts'
import { watchForMount } from './late-mount.ts'
import { JOINING, removed, whyBehind, whyNotTakingPart } from './reasons.ts'
import {
  makeBootstrapGuard,
  makeJoinProcess,
  makeOtherEpochLinks,
  makeReconfiguration,
  makeRemovedMember,
  makeUpgrade,
  type RunnerContext,
} from './runner-parts.ts'
import type { Upgrade } from './upgrade.ts'

/**
 * Runs a replica across epochs (protocol.md §11): one `Member` per epoch, on one data directory and one transport. A
 * new epoch starts like a restart, from its first checkpoint, and the replica never returns to an earlier one. Before
 * its first epoch a learner waits here; after its last one a removed replica serves the state that others still need.
 */
export class EpochRunner {
  /** The entry point for client requests. Operator requests are methods of the runner. */
  readonly requests: ClientRequests
  readonly memoryLimit: MemoryLimit
  readonly shares: ClusterShares
  readonly budget: MemoryBudget
  readonly maxAllowances: MaxAllowances
  readonly drain: Drain = new Drain()
  readonly #workCredit: WorkCredit
  readonly #options: EpochRunnerOptions
  readonly #context: RunnerContext
  /** The live view of this replica that the links and the other parts share. */
  readonly #current: { -readonly [Key in keyof NodeView]: NodeView[Key] }
  #start: EpochStart | null
  /** Null for a learner. */
  #epochs: Epochs | null = null
  readonly #links: EpochLinks
  readonly #bootstrapGuard: BootstrapGuard | null
  /** See `Requests.instances`. */
  readonly instances = new CurrentInstances(() => this.#current.member?.recorder ?? null)
  readonly #servers = new Set<() => void>()
  readonly #outageListeners = new Set<() => void>()
  readonly #notices: NoticeExchange
  /** The listeners for notices, each with its listener for losses. */
  readonly #broadcastListeners = new Map<BroadcastListener, LossListener | undefined>()
  #closing: Promise<void> | null = null
  #failed = false
  /** How often this replica has entered the bootstrap after waiting. */
  #bootstrapAttempts = 0
  #mayLeave = false
  #rollovers = 0
  #stopMountWatch = () => {}

  constructor(given: EpochRunnerOptions<StateMachine>) {
    const options = { ...given, machine: new MachineGate(given.machine) }
    this.#options = options
    this.memoryLimit = new MemoryLimit(options.machine, options.logger, options)
    this.budget = new MemoryBudget(options)
    this.maxAllowances = new MaxAllowances(options.commandLimits)
    this.#workCredit = new WorkCredit(options.clock, options.logger, options.workCredit)
    this.shares = new ClusterShares(options.ownShares)
    this.#notices = new NoticeExchange({
      clock: options.clock,
      shares: this.shares,
      lost: (from) => {
        for (const onLoss of this.#broadcastListeners.values()) onLoss?.(from)
      },
    })
    this.#context = this.#makeContext()
    this.requests = new ClientRequests(this, options.clock)
    const { startNonce, transport, logger, linked = () => {} } = options
    const known = (claim: Claim, as: number) => this.#bootstrapGuard?.dialled({ claim, as })
    this.#current = {
      identity: options.identity,
      member: null,
      leaving: null,
      joining: null,
      otherEpochs: null,
      reconfiguration: makeReconfiguration(this.#context),
      upgrade: makeUpgrade(this.#context),
      beginning: Promise.resolve(),
      isClosing: false,
    }
    this.#links = new EpochLinks({ current: this.#current, startNonce, transport, logger, linked, known })
    this.#start = options.epochStart ?? null
    this.#bootstrapGuard = makeBootstrapGuard(this.#context)
    const { members, id } = this.#current.identity
    if (members !== null) this.#epochs = new Epochs(members, id)
    if (this.#isMember) this.#current.member = this.#make(options.engine, options.startNonce, null)
    else if (members === null) this.#current.joining = makeJoinProcess(this.#context)
  }

  /** The member of the current epoch. */
  get member(): Member {
    if (this.#current.member === null) throw new EpaxosError(ErrorCode.notReady, this.notReady ?? JOINING)
    return this.#current.member
  }

  /** See `Executor.stateHash`; also empty for a learner, and while the state is released. */
  get stateHash(): string {
    if (this.#options.machine.isReleased) return ''
    return this.#current.member?.executor.stateHash() ?? ''
  }

  /** Warnings about the comparison of the state with those of the peers; none for a learner. */
  get stateWarnings(): string[] {
    return this.#current.member === null ? [] : stateWarnings(this.#current.member)
  }

  /** See `AgreedTime.warnings`; none for a learner. */
  get timeWarnings(): string[] {
    return this.#current.member?.time.warnings ?? []
  }

  /** See `Reconfiguration.warning`; null for a learner. */
  get changeWarning(): string | null {
    return this.#current.member === null ? null : this.#current.reconfiguration.warning
  }

  /** The metrics of the current member, or of the last one. */
  get metrics(): MemberMetrics & Pick<Metrics, 'rollovers'> {
    return { ...(this.#current.member?.metrics ?? NO_MEMBER), rollovers: this.#rollovers }
  }

  /** The current membership; null for a learner. */
  get members(): Membership | null {
    return this.#current.identity.members
  }

  /** The member id; -1 for a learner. */
  get id(): number {
    return this.#current.identity.id
  }

  /** Whether this replica was removed. */
  get isLeaving(): boolean {
    return this.#current.identity.members !== null && !this.#isMember
  }

  /** See `Requests.forWrites`. */
  get forWrites(): readonly number[] {
    const members = (this.members?.members ?? []).map(({ id }) => ({ id, refuses: this.#links.refusesOf(id) }))
    const minRefuses = Math.min(Refuses.writes, ...members.map(({ refuses }) => refuses))
    return members.flatMap(({ id, refuses }) => (refuses === minRefuses ? [id] : []))
  }

  /** See {@link EpochLinks.isUp}. */
  isUp(id: number): boolean {
    return this.#links.isUp(id)
  }

  get clusterId(): string | null {
    return this.#start?.clusterId ?? this.#current.member?.clusterId ?? null
  }

  get notReady(): string | null {
    if (this.#current.member === null || this.isLeaving) return this.#notTakingPart
    const { otherEpochs, member } = this.#current
    return otherEpochs === null || otherEpochs.laterEpoch === null ? member.notReady : whyBehind(otherEpochs)
  }

  get notReadable(): string | null {
    return this.#current.member === null || this.isLeaving ? this.#notTakingPart : this.#current.member.notReadable
  }

  get #notTakingPart(): string {
    return whyNotTakingPart(this.#current, this.#links.isLinked, this.#mayLeave, this.#bootstrapGuard)
  }

  /** Restores the state, then listens and connects. */
  async start(): Promise<void> {
    const { transport, journal, checkpoints, needs, space, clock } = this.#options
    try {
      assertOwnDirectory(this.#current.identity, journal, checkpoints)
      // The process may have stopped after writing the first checkpoint of an epoch, but before recording its version.
      if (this.members !== null) await needs?.raiseVersion(this.members.clusterVersion)
      if (this.#current.member !== null) await this.#current.member.start()
      else if (this.isLeaving) await this.#leave(this.#options.startNonce)
      this.#current.otherEpochs = makeOtherEpochLinks(this.#context)
      const mayBootstrap = this.#options.bootstrapGuard?.initialMember !== null
      const isNamed = this.#current.member !== null && this.#current.member.handshakes.handshakeState.clusterId !== null
      if (!mayBootstrap && this.#current.member !== null && !isNamed) await this.#wait()
      await transport.start(this.#links.handlers)
      // After a close, nothing would stop the timers below.
      if (this.#closing !== null) return
      this.#bootstrapGuard?.begin(this.#current.member === null)
      this.#current.reconfiguration.start()
      this.#current.upgrade.start()
      const isMember = () => this.members !== null
      if (space !== undefined)
        this.#stopMountWatch = watchForMount(space, clock, isMember, (error) => this.#fail(error))
    } catch (error) {
      await this.#current.member?.close()
      await this.#release()
      throw error
    }
  }

  /** See `Requests.backup`. `takenAt`: now, in ISO 8601. */
  async backup(takenAt: string): Promise<Backup> {
    if (this.notReady !== null) throw new EpaxosError(ErrorCode.notReady, this.notReady)
    return await this.member.copies.backup(takenAt)
  }

  /** See `Requests.onTurn`. */
  onTurn(listener: () => void): () => void {
    this.#servers.add(listener)
    return () => this.#servers.delete(listener)
  }

  /** See `Requests.onOutage`. */
  onOutage(listener: () => void): () => void {
    this.#outageListeners.add(listener)
    return () => this.#outageListeners.delete(listener)
  }

  /** See `Requests.broadcast`. */
  broadcast(notice: Uint8Array): boolean {
    return this.#notices.broadcast(notice)
  }

  /** See `Requests.onBroadcast`. */
  onBroadcast(listener: BroadcastListener, onLoss?: LossListener): () => void {
    this.#broadcastListeners.set(listener, onLoss)
    return () => this.#broadcastListeners.delete(listener)
  }

  /** See `Requests.change`. Resolves when this replica has started the next epoch. */
  change(request: ChangeRequest, force: boolean): Promise<void> {
    const { reconfiguration, upgrade } = this.#current
    return request.kind === 'upgrade' ? upgrade.run(force) : reconfiguration.change(request, force)
  }

  /** The upgrade state. Only meaningful on a member. */
  get upgrade(): Upgrade {
    return this.#current.upgrade
  }

  /** Stops accepting commands, waits up to the request timeout for those in flight, syncs the journal and closes. */
  close(): Promise<void> {
    this.#current.isClosing = true
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    const closed = this.#current.member?.close()
    await this.#current.beginning.catch(() => {})
    await closed
    await this.#current.member?.close()
    await this.#release()
  }

  async #release(): Promise<void> {
    const { transport, journal, checkpoints, logger } = this.#options
    this.#current.otherEpochs?.stop()
    this.#current.joining?.stop()
    this.#bootstrapGuard?.stop()
    this.#current.reconfiguration.stop()
    this.#current.upgrade.stop()
    this.#stopMountWatch()
    this.#notifyEpochWaiters()
    await transport.close()
    try {
      await checkpoints?.close()
      await journal?.close()
    } catch (error) {
      logger.error({ error: (error as Error).message }, 'failed to close the data directory')
    }
  }

  #fail(error: Error): void {
    if (this.#failed) return
    this.#failed = true
    this.#notifyEpochWaiters()
    this.#options.failed(error)
  }

  get #isMember(): boolean {
    const { members, id } = this.#current.identity
    return members !== null && rowOf(members, id) >= 0
  }

  #make(engine: Engine, startNonce: Uint8Array, sessions: SessionRegistry | null): Member {
    const previous = this.#current.member
    const { members } = this.#current.identity as MemberIdentity
    const keepsTime = previous !== null && haveSameMembers(previous.options.identity.members, members)
    const member: Member = new Member({
      ...this.#options,
      time: keepsTime ? previous.time : undefined,
      lagHistory: previous?.lag.history,
      transport: this.#links.ofMember,
      engine,
      startNonce,
      sessions,
      identity: this.#current.identity as MemberIdentity,
      notices: this.#notices,
      onBroadcast: (from, notice, ageMs) => {
        for (const listener of this.#broadcastListeners.keys()) listener(from, notice, ageMs)
      },
      onOutage: () => {
        for (const listener of this.#outageListeners) listener()
      },
      observers: this.instances,
      memoryLimit: this.memoryLimit,
      shares: this.shares,
      memoryBudget: this.budget,
      maxAllowances: this.maxAllowances,
      workCredit: this.#workCredit,
      drain: this.drain,
      makeEngine: (members) => this.#makeEngine(members),
      epochs: this.#epochs as Epochs,
      epochStart: this.#start,
      listener: this.#current.reconfiguration.listener,
      ended: (next) => {
        this.#current.otherEpochs?.stop()
        this.#advance(next, member.handOver(), member.sessions)
      },
      failed: (error) => this.#fail(error),
    })
    this.requests.begin(member)
    member.onTurn(() => {
      for (const server of this.#servers) server()
    })
    return member
  }

  /**
   * Starts the next epoch, whose first checkpoint is in the data directory.
   *
   * @param sessions set if the state machine already has the state of that checkpoint, so that no restore is needed
   */
  #advance(start: EpochStart, carried: InFlight, sessions: SessionRegistry | null): void {
    this.#current.beginning = this.#begin(start, sessions)
    this.#current.beginning.then(
      () => this.#resubmit(carried),
      (error) => {
        this.#refuseInFlight(carried, ErrorCode.closed, 'this replica failed to start the next epoch')
        if (this.#closing === null) this.#fail(error as Error)
      },
    )
  }

  async #begin(start: EpochStart, sessions: SessionRegistry | null): Promise<void> {
    const { machine, transport, clock, logger } = this.#options
    const { members, previous } = start
    await this.#options.needs?.raiseVersion(members.clusterVersion, this.#epochs === null)
    const isRollover =
      members.isReadOnly === previous.isReadOnly &&
      isSameClusterVersion(members.clusterVersion, previous.clusterVersion)
    if (isRollover && haveSameMembers(members, previous)) this.#rollovers++
    this.#bootstrapGuard?.stop()
    const { identity } = this.#current
    const id = identity.id >= 0 ? identity.id : (memberWith(members, identity.incarnation)?.id ?? -1)
    this.#start = start
    if (this.#epochs === null) this.#epochs = new Epochs(members, id)
    else this.#epochs.holds(members)
    this.#become({ ...identity, members, id })
    if (this.#isMember) {
      // The directory has left the previous epoch, whose member has ended: nothing needs that state any more.
      if (sessions === null) await inSlices(machine.release(), clock)
      const engine = await this.#makeEngine(members)
      this.#current.member = this.#make(engine, nonceOf(this.#options, members.epoch), sessions)
      if (this.#closing !== null) return
      await this.#current.member.start()
    } else await this.#leave(nonceOf(this.#options, members.epoch))
    logger.info({ epoch: members.epoch, members: members.members.map(({ id }) => id) }, 'new membership epoch started')
    if (this.#closing !== null) return
    this.#current.otherEpochs = makeOtherEpochLinks(this.#context)
    transport.become(this.#current.identity, peersIn(start, this.#current.identity.id))
    this.#notifyEpochWaiters()
  }

  /** Switches to a new identity and closes all links. The caller reconnects when it is ready. */
  #become(identity: Identity): void {
    this.#current.otherEpochs?.stop()
    this.#current.joining?.stop()
    this.#current.joining = null
    this.#current.identity = identity
    this.#options.transport.become(identity, new Map())
    this.#links.reset()
  }

  /** Leaves the bootstrap, in which this replica has not voted yet, and waits to be added to a cluster. */
  async #wait(): Promise<void> {
    const { journal } = this.#options
    const { core } = this.member
    this.member.handOver()
    this.#current.member = null
    this.#epochs = null
    this.#become({ ...this.#current.identity, members: null, id: -1 })
    // The first checkpoint as a member must come after the bootstrap records in the journal.
    await new Promise<void>((resolve) => core.afterDurable(journal?.last ?? 0, resolve))
    this.#current.joining = makeJoinProcess(this.#context)
    this.#current.otherEpochs = makeOtherEpochLinks(this.#context)
  }

  /** Enters the bootstrap, for the first time or again. */
  async #bootstrap(initialMember: MemberIdentity): Promise<void> {
    const { transport } = this.#options
    const { members, id } = initialMember
    this.#epochs = new Epochs(members, id)
    this.#become(initialMember)
    // Each attempt counts as a separate start.
    this.#current.member = this.#make(
      await this.#makeEngine(members),
      nonceOf(this.#options, `founding ${++this.#bootstrapAttempts}`), // terms-ignore: the nonce depends on this label.
      null,
    )
    if (this.#closing !== null) return
    await this.#current.member.start()
    this.#current.otherEpochs = makeOtherEpochLinks(this.#context)
    transport.become(initialMember, addressesOf(members))
  }

  #resubmit(carried: InFlight): void {
    if (this.#closing !== null) return this.#refuseInFlight(carried, ErrorCode.closed, 'the replica is shutting down')
    // The carried requests have not executed in the previous epoch and never will.
    if (this.#isMember) return this.member.takeOver(carried)
    this.#refuseInFlight(carried, ErrorCode.notReady, 'this replica was removed: use another one')
  }

  #refuseInFlight(carried: InFlight, code: ErrorCode, message: string): void {
    refuse(carried, code, message)
    for (const server of this.#servers) server()
  }

  #makeEngine(members: Membership): Promise<Engine> {
    return this.#options.makeEngine?.(members) ?? loadEngine({ replicas: members.quorums.replicas })
  }

  async #leave(nonce: Uint8Array): Promise<void> {
    this.#current.leaving = makeRemovedMember(this.#context, this.#start, this.#epochs as Epochs, nonce, (epoch) => {
      this.#mayLeave = true
      this.#notifyEpochWaiters()
      // The caller that waits for the removal gets its response before the replica stops.
      this.#options.clock.soon(() => this.#fail(removed(epoch)))
    })
    await this.#current.leaving.begin()
  }

  #makeContext(): RunnerContext {
    return {
      options: this.#options,
      runner: this,
      current: () => this.#current,
      links: () => this.#links,
      mayLeave: () => this.#mayLeave,
      isClosing: () => this.#closing !== null,
      bootstrap: (initialMember) => this.#track(this.#bootstrap(initialMember)),
      wait: () => this.#track(this.#wait()),
      joined: (start, sessions) => this.#advance(start, NOTHING, sessions),
      follow: (reader, clusterId, store) => this.#follow(reader, clusterId, store),
      failed: (error) => this.#fail(error),
    }
  }

  /** Peers are admitted only after the transition. If it fails, so does the replica. */
  #track(transition: Promise<void>): void {
    this.#current.beginning = transition
    transition.catch((error) => {
      if (this.#closing === null) this.#fail(error as Error)
    })
  }

  /** Enters a later epoch through a checkpoint that was fetched from a peer. */
  async #follow(reader: CheckpointReader, clusterId: string, store: CheckpointStore): Promise<void> {
    const { journal, clock } = this.#options
    const start = await follow({
      reader,
      clusterId,
      store,
      journal,
      clock,
      current: this.#current,
      isClosing: () => this.#closing !== null,
      failed: (error) => this.#fail(error),
    })
    if (start === null) return
    this.#advance(start, this.#current.member?.handOver() ?? NOTHING, null)
  }

  /** Wakes the callers that wait for the next epoch. A removed replica delays that until it may leave. */
  #notifyEpochWaiters(): void {
    if (this.isLeaving && !this.#mayLeave && this.#closing === null && !this.#failed) return
    this.#current.reconfiguration.settled()
  }
}

const NOTHING: InFlight = { proposals: [], reads: [], time: null }
