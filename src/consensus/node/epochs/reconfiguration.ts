import { CommandError, EpaxosError, ErrorCode } from '../../errors.ts'
import { supports } from '../../protocol/cluster-version.ts'
import { haveSameMembers, type MemberInfo, type Membership, rowOf } from '../../protocol/membership.ts'
import { type CheckpointAsk, type LogAsk, type LogMessage, MessageType, type NotYet } from '../../protocol/messages.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Claim, Transport } from '../../transport/transport.ts'
import { memberWith } from '../checkpoints/epoch-start.ts'
import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'
import type { Backlog } from '../member/backlog.ts'
import { isSuperseded, superseded } from '../member/epoch-end.ts'
import type { MemberListener } from '../member/member-options.ts'
import { type ClusterView, changeOf, checkQuorum, type PlannedChange, rolloverOf } from './changes.ts'
import { LearnerFeed } from './learner-feed.ts'
import { EpochRollover } from './rollover.ts'

export interface ReconfigurationOptions {
  readonly members: () => Membership
  readonly cluster: ClusterView
  /** Null if this replica may be asked for a change; otherwise why not. */
  readonly notReady: () => string | null
  /** Calls back when everything that was answered before, by any replica, has executed here. */
  readonly catchUp: (done: () => void) => void
  /** Resolves when the change has executed here. */
  readonly propose: (next: Membership) => Promise<void>
  /** Whether this replica was removed, and is not needed any more. */
  readonly mayLeave: () => boolean
  /** Null if no checkpoints are kept: then the members never change. */
  readonly store: CheckpointStore | null
  /** See `MemberRequests.checkpoint`. */
  readonly checkpoint: () => Promise<CheckpointReader>
  readonly transport: Pick<Transport, 'dial' | 'drop' | 'buffered'>
  /** To a replica that is no member, or about the epoch itself. */
  readonly send: (peer: number, message: LogMessage | NotYet) => void
  /** See {@link EpochRollover}. */
  readonly backlogLimitBytes: number
  readonly backlog: () => Backlog | null
  readonly hasSpace: (bytes: number) => boolean
  /** Whether the state with which the epoch began is being written to the disk. */
  readonly isWritingState: () => boolean
  readonly clock: Clock
  readonly logger: Logger
}

/** An operator's change waits for so long for an epoch that has just begun. */
const READY_MS = 5000
const POLL_MS = 25

/** The answer to a change waits for so long until this replica is ready, and linked to the new member and those up. */
const LINKED_MS = 2000

/** A change that a renewal has overtaken is tried again: so often, at most. */
const MAX_ATTEMPTS = 3

/**
 * The changes of the members that begin at this replica, one at a time (protocol.md §11): those that an operator asks
 * for, and renewals, which this replica makes by itself.
 */
export class Reconfiguration {
  readonly #options: ReconfigurationOptions
  readonly #rollover: EpochRollover
  #isRunning = false
  /** Never rejects. */
  #rollingOver: Promise<void> | null = null
  /** Changes that operators have asked for, and that are not over. */
  #pendingRequests = 0
  #feed: LearnerFeed | null = null
  /** Called when the next epoch has begun here, or cannot. */
  #awaited: (() => void)[] = []

  constructor(options: ReconfigurationOptions) {
    const { backlogLimitBytes, backlog, hasSpace, notReady, isWritingState, clock, logger } = options
    this.#options = options
    this.#rollover = new EpochRollover({
      limitBytes: backlogLimitBytes,
      backlog,
      hasSpace,
      clock,
      logger,
      isReady: () => notReady() === null,
      rollOver: () => this.#rollOver(),
      isTransferring: () => this.#pendingRequests > 0 || isWritingState(),
      notifyPeers: () => this.#postpone(),
    })
  }

  /**
   * See `Requests.change`. Resolves when the next epoch has begun here, and the members that are up are linked in it:
   * the answer says who they are.
   */
  async change(request: PlannedChange, force: boolean): Promise<void> {
    const { members, cluster, mayLeave, notReady } = this.#options
    this.#assertReady()
    const down = members().members.filter(({ id }) => !cluster.isUp(id))
    await this.#changeInTurn(request, force)
    const isThere = ({ id }: MemberInfo) => cluster.isUp(id) || down.some((member) => member.id === id)
    // Whoever asked for it may write at once.
    const isDone = () => notReady() === null && members().members.every(isThere)
    await this.#until(() => mayLeave() || isDone(), LINKED_MS)
  }

  /** After a renewal that is under way; again after one that came first. */
  async #changeInTurn(request: PlannedChange, force: boolean): Promise<void> {
    this.#pendingRequests++
    try {
      if (this.#rollingOver !== null) {
        await this.#rollingOver
        await this.#ready()
      }
      for (let attempts = 1; ; attempts++) {
        const before = this.#options.members()
        try {
          return await this.#run(() => this.#change(request, force))
        } catch (error) {
          if (attempts === MAX_ATTEMPTS || !isSuperseded(error)) throw error
          await this.#ready()
          const after = this.#options.members()
          if (after.epoch === before.epoch || !haveSameMembers(before, after)) throw error
        }
      }
    } finally {
      this.#pendingRequests--
    }
  }

  /** The next epoch has just begun here, or is about to, and its links come up. */
  #ready(): Promise<void> {
    return this.#until(() => this.#options.notReady() === null, READY_MS)
  }

  /** Waits for the condition, but no longer than so many ms. */
  #until(condition: () => boolean, ms: number): Promise<void> {
    const { clock } = this.#options
    const endMs = clock.now() + ms
    // A removed replica ends in the next turn.
    if (condition()) return Promise.resolve()
    return new Promise((resolve) => {
      const stop = clock.every(POLL_MS, () => {
        if (!condition() && clock.now() < endMs) return
        stop()
        resolve()
      })
    })
  }

  /** Another change that comes first is as good. */
  async #rollOver(): Promise<void> {
    const { members, cluster } = this.#options
    const next = rolloverOf(members(), cluster)
    const rollover = this.#run(() => this.#make(next)).catch((error) => {
      if (!isSuperseded(error)) throw error
    })
    const ended = () => {
      this.#rollingOver = null
    }
    this.#rollingOver = rollover.then(ended, ended)
    await rollover
  }

  /** Tells the other members that a state is on its way here. */
  #postpone(): void {
    const { members, cluster, send } = this.#options
    const { epoch, members: all } = members()
    for (const { id } of all) if (cluster.isUp(id)) send(id, { type: MessageType.notYet, epoch, percent: 0 })
  }

  #assertReady(): void {
    const notReady = this.#options.notReady()
    if (notReady !== null) throw new EpaxosError(ErrorCode.notReady, notReady)
  }

  async #run(change: () => Promise<void>): Promise<void> {
    this.#assertReady()
    if (this.#isRunning) throw new EpaxosError(ErrorCode.busy, 'another membership change is in progress')
    this.#isRunning = true
    try {
      await change()
    } finally {
      this.#isRunning = false
    }
  }

  async #change(request: PlannedChange, force: boolean): Promise<void> {
    const { members, cluster } = this.#options
    const before = members()
    if (isMade(request, before)) return await this.#confirm(before)
    const next = await changeOf(before, request, force, cluster)
    const learner = next.members.find(({ id }) => rowOf(before, id) < 0)
    if (learner === undefined) return this.#make(next)
    try {
      if (force)
        await this.#catchUpLearner(learner).catch((error) => this.#warnAddedWithoutState(learner, error as Error))
      else await this.#catchUpLearner(learner)
      if (!force) checkQuorum(before, next, cluster)
      await this.#make(next)
    } finally {
      this.#dismiss(learner)
    }
  }

  /** Rejects if the epoch is over: others may have begun the next one without this replica. */
  async #confirm({ epoch }: Membership): Promise<void> {
    const { members, notReady, catchUp } = this.#options
    let isConfirmed = false
    catchUp(() => {
      isConfirmed = true
    })
    const isOver = () => members().epoch !== epoch
    await this.#until(() => isConfirmed || isOver(), READY_MS)
    if (!isConfirmed && !isOver()) this.#assertReady()
    if (!isConfirmed || isOver() || notReady() !== null) throw superseded()
  }

  async #make(next: Membership): Promise<void> {
    const { members, propose, mayLeave } = this.#options
    if (next.epoch !== members().epoch + 1) throw superseded()
    const begun = new Promise<void>((resolve) => this.#awaited.push(resolve))
    await propose(next)
    await begun
    if (members().epoch !== next.epoch && !mayLeave()) {
      const message = 'the replica was closed before it started the next epoch'
      throw new CommandError(ErrorCode.closed, 'unknown', message)
    }
  }

  /** Resolves when the joiner has the state, but for the latest commands. */
  async #catchUpLearner({ id, address, incarnation }: MemberInfo): Promise<void> {
    const { members, store, checkpoint, transport, send, clock, logger } = this.#options
    if (store === null) throw new EpaxosError(ErrorCode.configuration, 'adding a member needs durability fsync')
    const feed = new LearnerFeed({
      epoch: members().epoch,
      incarnation: incarnation as Uint8Array,
      store,
      send,
      clock,
      unsentBytes: (peer) => transport.buffered(peer),
    })
    this.#feed?.stop(new EpaxosError(ErrorCode.closed, 'another replica is joining'))
    this.#feed = feed
    const reader = await this.#checkpointFor(feed, checkpoint())
    logger.info({ id, address, bytes: reader.bytes }, 'sending the state to a learner')
    feed.begin(reader)
    reader.close()
    transport.dial(id, address)
    await feed.caughtUp
  }

  /** A large one takes minutes. Whoever interrupts the feed does not wait for it. */
  async #checkpointFor(feed: LearnerFeed, taken: Promise<CheckpointReader>): Promise<CheckpointReader> {
    try {
      await Promise.race([taken, feed.caughtUp])
      return await taken
    } catch (error) {
      taken.then(
        (late) => late.close(),
        () => {},
      )
      // The end of the epoch ends its checkpoints, too.
      throw feed.error ?? error
    }
  }

  /** It gets the state when it is a member. */
  #warnAddedWithoutState({ id, address }: MemberInfo, { message }: Error): void {
    this.#options.logger.warn(
      { id, address, error: message },
      'learner failed to catch up; adding it without the state',
    )
  }

  /** The joiner is a member now, or does not become one. The end of the epoch may still be on its way to it. */
  #dismiss({ id, incarnation }: MemberInfo): void {
    const { members, transport } = this.#options
    // By the change of another member it may be one in the next epoch, which has not begun here.
    if (this.#feed?.hasEnded) return
    // Another replica may have got the id.
    if (memberWith(members(), incarnation as Uint8Array) !== null) return
    this.#feed?.stop(new EpaxosError(ErrorCode.closed, 'the membership change has ended'))
    if (rowOf(members(), id) < 0) transport.drop(id)
  }

  /** Whether a replica that is no member may link, because it is to become one. */
  expects({ replicas, incarnation }: Claim): boolean {
    return replicas === 0 && (this.#feed?.expects(incarnation) ?? false)
  }

  /** A replica of no cluster, or of another epoch, can be sent to. */
  up(peer: number): void {
    this.#feed?.up(peer)
  }

  /** A replica of no cluster, or of another epoch, asks. Whoever gives checkpoints answers the asks for those. */
  cluster(from: number, ask: CheckpointAsk | LogAsk): void {
    if (ask.type === MessageType.checkpointAsk) this.#rollover.onCheckpointRequest(from, ask)
    if (this.#feed !== null) this.#feed.onRequest(from, ask)
    else if (ask.type === MessageType.logAsk) {
      this.#options.send(from, { type: MessageType.notYet, epoch: ask.epoch, percent: 0 })
    }
  }

  /** A state is on its way at another member: the epoch must not be renewed now. */
  postpone(): void {
    this.#rollover.postpone()
  }

  /** Hears what executes at this replica. */
  readonly listener: MemberListener = {
    asked: (peer, ask) => this.#rollover.onCheckpointRequest(peer, ask),
    isPostponed: () => this.#rollover.isPostponed,
    executes: (row, slot, commands) => this.#feed?.executes(row, slot, commands),
    skipsAhead: () => this.#feed?.skipsAhead(),
    ends: (next, members) => this.#feed?.ends(next, members),
  }

  /** Those who wait for the next epoch may look. */
  settled(): void {
    if (this.#feed?.hasEnded === false) this.#feed.stop(superseded())
    this.#rollover.begin()
    for (const resolve of this.#awaited.splice(0)) resolve()
  }

  start(): void {
    this.#rollover.start()
  }

  stop(): void {
    this.#feed?.stop(new EpaxosError(ErrorCode.closed, 'the replica is shutting down'))
    this.#rollover.stop()
  }
}

/** Another replica may have been asked for the same. */
function isMade(request: PlannedChange, { isReadOnly, clusterVersion: level }: Membership): boolean {
  return request.kind === 'writes'
    ? request.isReadOnly === isReadOnly
    : request.kind === 'upgrade' && supports(level, request.clusterVersion)
}
