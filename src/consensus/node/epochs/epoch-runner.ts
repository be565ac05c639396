import type { Engine } from '../../engine/engine.ts'
import { loadEngine } from '../../engine/index.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import type { SessionTable } from '../../execution/sessions.ts'
import type { Numbers } from '../../metrics/numbers.ts'
import { isSameLevel } from '../../protocol/level.ts'
import { addressesOf, Epochs, haveSameMembers, type Membership, rowOf } from '../../protocol/membership.ts'
import { Refuses } from '../../protocol/messages.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Claim, Identity, MemberIdentity } from '../../transport/transport.ts'
import { type EpochStart, memberWith, peersIn } from '../checkpoints/epoch-start.ts'
import { ClientRequests } from '../clients/client-requests.ts'
import type { BootstrapGuard } from '../identity/bootstrap-guard.ts'
import { assertOwnDirectory } from '../identity/own-directory.ts'
import { type InFlight, refuse } from '../member/epoch-end.ts'
import { Member } from '../member/member.ts'
import { type MemberMetrics, NO_MEMBER } from '../member/metrics.ts'
import { CurrentInstances } from '../member/recorder.ts'
import type { Backup, BroadcastListener, ChangeRequest } from '../requests.ts'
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
 * The place of a replica in its cluster, over all epochs (protocol.md §11): it runs one `Member` after the other, one
 * per epoch, on one data directory and one transport. A new epoch begins like a restart, from the checkpoint with which
 * it begins, and never goes back to an earlier one. Before the first one a joiner waits here, and after the last one a
 * removed replica serves what the others still need of it.
 */
export class EpochRunner {
  /** Those of clients; those of operators come to the runner itself. */
  readonly requests: ClientRequests
  readonly #options: EpochRunnerOptions
  readonly #context: RunnerContext
  /** What the links, and whoever follows into an epoch, see of this replica. */
  readonly #now: { -readonly [Key in keyof NodeView]: NodeView[Key] }
  #start: EpochStart | null
  /** Null at a joiner. */
  #epochs: Epochs | null = null
  readonly #links: EpochLinks
  readonly #bootstrapGuard: BootstrapGuard | null
  /** See `Requests.instances`. */
  readonly instances = new CurrentInstances(() => this.#now.member?.recorder ?? null)
  readonly #servers = new Set<() => void>()
  readonly #broadcastListeners = new Set<BroadcastListener>()
  #closing: Promise<void> | null = null
  #failed = false
  /** How often it has begun to take part in the founding again. */
  #bootstrapAttempts = 0
  #mayLeave = false
  #rollovers = 0
  #stopLooking = () => {}

  constructor(options: EpochRunnerOptions) {
    this.#options = options
    this.#context = this.#makeContext()
    this.requests = new ClientRequests(this, options.clock)
    const { startNonce, transport, logger, linked = () => {} } = options
    const known = (claim: Claim, as: number) => this.#bootstrapGuard?.dialled({ claim, as })
    this.#now = {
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
    this.#links = new EpochLinks({ present: this.#now, startNonce, transport, logger, linked, known })
    this.#start = options.epochStart ?? null
    this.#bootstrapGuard = makeBootstrapGuard(this.#context)
    const { members, id } = this.#now.identity
    if (members !== null) this.#epochs = new Epochs(members, id)
    if (this.#isMember) this.#now.member = this.#make(options.engine, options.startNonce, null)
    else if (members === null) this.#now.joining = makeJoinProcess(this.#context)
  }

  /** The member of the present epoch. */
  get member(): Member {
    if (this.#now.member === null) throw new EpaxosError(ErrorCode.notReady, this.notReady ?? JOINING)
    return this.#now.member
  }

  /** Of the state; empty at a joiner. */
  get stateHash(): string {
    return this.#now.member?.executor.stateHash() ?? ''
  }

  /** The numbers of the present epoch's member, or of the last one. */
  get metrics(): MemberMetrics & Pick<Numbers, 'renewals'> {
    return { ...(this.#now.member?.metrics ?? NO_MEMBER), rollovers: this.#rollovers }
  }

  /** Who takes part; null at a joiner. */
  get members(): Membership | null {
    return this.#now.identity.members
  }

  /** -1 at a joiner. */
  get id(): number {
    return this.#now.identity.id
  }

  /** Whether this replica was removed. */
  get isLeaving(): boolean {
    return this.#now.identity.members !== null && !this.#isMember
  }

  /** See `Requests.forWrites`. */
  get forWrites(): readonly number[] {
    const members = (this.members?.members ?? []).map(({ id }) => ({ id, refuses: this.#links.refusesOf(id) }))
    const least = Math.min(Refuses.writes, ...members.map(({ refuses }) => refuses))
    return members.flatMap(({ id, refuses }) => (refuses === least ? [id] : []))
  }

  /** See {@link EpochLinks.isUp}. */
  isUp(id: number): boolean {
    return this.#links.isUp(id)
  }

  get clusterId(): string | null {
    return this.#start?.clusterId ?? this.#now.member?.clusterId ?? null
  }

  get notReady(): string | null {
    if (this.#now.member === null || this.isLeaving) return this.#notTakingPart
    return whyBehind(this.#now.otherEpochs) ?? this.#now.member.notReady
  }

  get notReadable(): string | null {
    return this.#now.member === null || this.isLeaving ? this.#notTakingPart : this.#now.member.notReadable
  }

  get #notTakingPart(): string {
    return whyNotTakingPart(this.#now, this.#links.isLinked, this.#mayLeave, this.#bootstrapGuard)
  }

  /** Restores the state, then listens and connects. */
  async start(): Promise<void> {
    const { transport, journal, checkpoints, needs, space, clock } = this.#options
    try {
      assertOwnDirectory(this.#now.identity, journal, checkpoints)
      // The last end may have come between the first checkpoint of an epoch and this.
      if (this.members !== null) await needs?.raise(this.members.level)
      if (this.#now.member !== null) await this.#now.member.start()
      else if (this.isLeaving) await this.#leave(this.#options.startNonce)
      this.#now.otherEpochs = makeOtherEpochLinks(this.#context)
      const mayBootstrap = this.#options.bootstrapGuard?.initialMember !== null
      const isNamed = this.#now.member !== null && this.#now.member.handshakes.standing.clusterId !== null
      if (!mayBootstrap && this.#now.member !== null && !isNamed) await this.#wait()
      await transport.start(this.#links.handlers)
      this.#bootstrapGuard?.begin(this.#now.member === null)
      this.#now.reconfiguration.start()
      this.#now.upgrade.start()
      const isMember = () => this.members !== null
      if (space !== undefined) this.#stopLooking = watchForMount(space, clock, isMember, (error) => this.#fail(error))
    } catch (error) {
      await this.#now.member?.close()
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

  /** See `Requests.tell`. */
  broadcast(notice: Uint8Array): void {
    this.#now.member?.broadcast(notice)
  }

  /** See `Requests.onBroadcast`. */
  onBroadcast(listener: BroadcastListener): () => void {
    this.#broadcastListeners.add(listener)
    return () => this.#broadcastListeners.delete(listener)
  }

  /** See `Requests.change`. Resolves when the next epoch has begun here. */
  change(request: ChangeRequest, force: boolean): Promise<void> {
    const { reconfiguration, upgrade } = this.#now
    return request.kind === 'upgrade' ? upgrade.run(force) : reconfiguration.change(request, force)
  }

  /** Of a member. */
  get upgrade(): Upgrade {
    return this.#now.upgrade
  }

  /**
   * Stops accepting commands, waits for those in flight within the request timeout, makes everything durable and
   * closes.
   */
  close(): Promise<void> {
    this.#now.isClosing = true
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    const closed = this.#now.member?.close()
    await this.#now.beginning.catch(() => {})
    await closed
    await this.#now.member?.close()
    await this.#release()
  }

  async #release(): Promise<void> {
    const { transport, journal, checkpoints, logger } = this.#options
    this.#now.otherEpochs?.stop()
    this.#now.joining?.stop()
    this.#bootstrapGuard?.stop()
    this.#now.reconfiguration.stop()
    this.#now.upgrade.stop()
    this.#stopLooking()
    this.#toldOfEpoch()
    await transport.close()
    try {
      await checkpoints?.close()
      await journal?.close()
    } catch (error) {
      logger.error({ error: (error as Error).message }, 'the data directory was not closed in order')
    }
  }

  #fail(error: Error): void {
    if (this.#failed) return
    this.#failed = true
    this.#toldOfEpoch()
    this.#options.failed(error)
  }

  get #isMember(): boolean {
    const { members, id } = this.#now.identity
    return members !== null && rowOf(members, id) >= 0
  }

  #make(engine: Engine, startNonce: Uint8Array, sessions: SessionTable | null): Member {
    const previous = this.#now.member
    const { members } = this.#now.identity as MemberIdentity
    const keepsTime = previous !== null && haveSameMembers(previous.options.identity.members, members)
    const member: Member = new Member({
      ...this.#options,
      time: keepsTime ? previous.time : undefined,
      transport: this.#links.ofMember,
      engine,
      startNonce,
      sessions,
      identity: this.#now.identity as MemberIdentity,
      onBroadcast: (from, notice) => {
        for (const listener of this.#broadcastListeners) listener(from, notice)
      },
      observers: this.instances,
      makeEngine: (members) => this.#makeEngine(members),
      epochs: this.#epochs as Epochs,
      epochStart: this.#start,
      listener: this.#now.reconfiguration.listener,
      ended: (next) => {
        this.#now.otherEpochs?.stop()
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
   * The next epoch, whose first checkpoint is in the data directory.
   *
   * @param sessions if this replica has closed the epoch before itself: the machine has the state of the checkpoint
   */
  #advance(start: EpochStart, carried: InFlight, sessions: SessionTable | null): void {
    this.#now.beginning = this.#begin(start, sessions)
    this.#now.beginning.then(
      () => this.#giveOn(carried),
      (error) => {
        this.#giveBack(carried, ErrorCode.closed, 'the next epoch does not begin here')
        if (this.#closing === null) this.#fail(error as Error)
      },
    )
  }

  async #begin(start: EpochStart, sessions: SessionTable | null): Promise<void> {
    const { transport, logger } = this.#options
    const { members, previous } = start
    await this.#options.needs?.raise(members.level, this.#epochs === null)
    const isRollover = members.isReadOnly === previous.isReadOnly && isSameLevel(members.level, previous.level)
    if (isRollover && haveSameMembers(members, previous)) this.#rollovers++
    this.#bootstrapGuard?.stop()
    const { identity } = this.#now
    const id = identity.id >= 0 ? identity.id : (memberWith(members, identity.incarnation)?.id ?? -1)
    this.#start = start
    if (this.#epochs === null) this.#epochs = new Epochs(members, id)
    else this.#epochs.holds(members)
    this.#become({ ...identity, members, id })
    if (this.#isMember) {
      const engine = await this.#makeEngine(members)
      this.#now.member = this.#make(engine, nonceOf(this.#options, members.epoch), sessions)
      if (this.#closing !== null) return
      await this.#now.member.start()
    } else await this.#leave(nonceOf(this.#options, members.epoch))
    logger.info({ epoch: members.epoch, members: members.members.map(({ id }) => id) }, 'the epoch begins')
    if (this.#closing !== null) return
    this.#now.otherEpochs = makeOtherEpochLinks(this.#context)
    transport.become(this.#now.identity, peersIn(start, this.#now.identity.id))
    this.#toldOfEpoch()
  }

  /** Under this identity it has no links, until it is ready for them. */
  #become(identity: Identity): void {
    this.#now.otherEpochs?.stop()
    this.#now.joining?.stop()
    this.#now.joining = null
    this.#now.identity = identity
    this.#options.transport.become(identity, new Map())
    this.#links.reset()
  }

  /** It takes part in no founding, where it has voted for nothing yet: it waits until a cluster takes it in. */
  async #wait(): Promise<void> {
    const { journal } = this.#options
    const { core } = this.member
    this.member.handOver()
    this.#now.member = null
    this.#epochs = null
    this.#become({ ...this.#now.identity, members: null, id: -1 })
    // The first checkpoint of a member comes after what the journal has of the founding.
    await new Promise<void>((resolve) => core.afterDurable(journal?.last ?? 0, resolve))
    this.#now.joining = makeJoinProcess(this.#context)
    this.#now.otherEpochs = makeOtherEpochLinks(this.#context)
  }

  /** It takes part in the founding, again or for the first time. */
  async #bootstrap(initialMember: MemberIdentity): Promise<void> {
    const { transport } = this.#options
    const { members, id } = initialMember
    this.#epochs = new Epochs(members, id)
    this.#become(initialMember)
    // Each is a start of its own.
    this.#now.member = this.#make(
      await this.#makeEngine(members),
      nonceOf(this.#options, `founding ${++this.#bootstrapAttempts}`),
      null,
    )
    if (this.#closing !== null) return
    await this.#now.member.start()
    this.#now.otherEpochs = makeOtherEpochLinks(this.#context)
    transport.become(initialMember, addressesOf(members))
  }

  #giveOn(carried: InFlight): void {
    if (this.#closing !== null) return this.#giveBack(carried, ErrorCode.closed, 'the replica is being closed')
    // What was in flight has not executed, and never does in the epoch before.
    if (this.#isMember) return this.member.takeOver(carried)
    this.#giveBack(carried, ErrorCode.notReady, 'this replica was removed: ask another one')
  }

  #giveBack(carried: InFlight, code: ErrorCode, message: string): void {
    refuse(carried, code, message)
    for (const server of this.#servers) server()
  }

  #makeEngine(members: Membership): Promise<Engine> {
    return this.#options.makeEngine?.(members) ?? loadEngine({ replicas: members.quorums.replicas })
  }

  async #leave(nonce: Uint8Array): Promise<void> {
    this.#now.leaving = makeRemovedMember(this.#context, this.#start, this.#epochs as Epochs, nonce, (epoch) => {
      this.#mayLeave = true
      this.#toldOfEpoch()
      // The caller that waits for the removal gets its response before the replica stops.
      this.#options.clock.soon(() => this.#fail(removed(epoch)))
    })
    await this.#now.leaving.begin()
  }

  #makeContext(): RunnerContext {
    return {
      options: this.#options,
      runner: this,
      present: () => this.#now,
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
    this.#now.beginning = transition
    transition.catch((error) => {
      if (this.#closing === null) this.#fail(error as Error)
    })
  }

  /** By a checkpoint of a peer in a later epoch, which was fetched. */
  async #follow(reader: CheckpointReader, clusterId: string, store: CheckpointStore): Promise<void> {
    const { journal, clock } = this.#options
    const start = await follow({
      reader,
      clusterId,
      store,
      journal,
      clock,
      present: this.#now,
      isClosing: () => this.#closing !== null,
      failed: (error) => this.#fail(error),
    })
    if (start === null) return
    this.#advance(start, this.#now.member?.handOver() ?? NOTHING, null)
  }

  /** Those who wait for the next epoch may look; a removed replica keeps them until it may leave. */
  #toldOfEpoch(): void {
    if (this.isLeaving && !this.#mayLeave && this.#closing === null && !this.#failed) return
    this.#now.reconfiguration.settled()
  }
}

const NOTHING: InFlight = { proposals: [], reads: [] }
