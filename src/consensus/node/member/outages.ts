import { ErrorCode } from '../../../core/base/errors.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import { OUTAGE_MS, OUTAGE_SILENCE_MS } from '../../../core/protocol/timing.ts'
import { UNLIMITED } from '../../execution/batch-execution.ts'
import type { Executor } from '../../execution/executor.ts'
import { LAGGING } from '../base/not-ready.ts'
import type { TurnPart } from '../base/turn-part.ts'
import { ReadOfAll } from '../clients/reads/freshness.ts'
import type { Readiness } from '../clients/reads/readiness.ts'
import type { AgreedTime } from '../clients/time/agreed-time.ts'
import type { Proposals } from '../clients/writes/proposals.ts'
import type { Departures } from './departures.ts'
import type { LongCommands } from './long-commands.ts'
import type { MemberOptions } from './member-options.ts'
import type { MemberStateView } from './member-state.ts'
import type { PeerFrames } from './peer-frames.ts'

/** If the event loop stands still for longer than this without working, the process was paused, as by SIGSTOP. */
export const STALL_MS = 1000

const CUT_OFF = 'the replica was cut off from its peers or its disk during the request'

interface OutageParts {
  readonly options: MemberOptions
  readonly state: MemberStateView
  readonly core: CoreHandle
  readonly executor: Executor
  readonly longCommands: LongCommands
  readonly departures: Departures
  readonly frames: Pick<PeerFrames, 'discardKept'>
  readonly proposals: Proposals
  readonly readiness: Pick<Readiness, 'restart'>
  readonly time: Pick<AgreedTime, 'abandon'>
  readonly timeHold: Abandonable
  readonly reads: Abandonable
  readonly watches: Abandonable
  arm(): void
  fail(error: Error): void
}

type Abandonable = Required<Pick<TurnPart, 'abandon'>>

/**
 * Handles outages, in which a member's clients may have failed over (architecture.md, Outages). The member disconnects
 * them and withdraws their pending writes, so that those cannot take effect later. An outage ends when the member has
 * caught up and is ready again. It has one of three causes:
 *
 * - {@link poll}: the member is cut off from every quorum, or from its disk.
 * - {@link onLag}: it executes more slowly than a majority.
 * - {@link noticeGap}: its event loop has stood still for more than `OUTAGE_SILENCE_MS`, for whatever reason. Such a
 *   standstill is called a gap.
 *
 * After a shorter gap, connections stay open, and only the writes of clients that have left are withdrawn. But while
 * the process was paused, the peers may have replaced it with one that runs on a copy of its data directory
 * (protocol.md §9). So nothing more executes until a quorum has responded to a probe, a read that starts after the
 * pause.
 */
export class Outages implements TurnPart {
  readonly #member: OutageParts
  /** `starting` lasts until the epoch's first quorum. No outage begins meanwhile: requests wait for their timeouts. */
  #contact: 'starting' | 'serving' | 'cut off' = 'starting'
  /** Since when the member has been unable to commit, in ms; infinity while it is able to. */
  #stuckSinceMs = Number.POSITIVE_INFINITY
  /**
   * How far the wall clock was ahead of the monotonic clock at the last activity, in ms. While a host sleeps, the
   * monotonic clock may stand still, and only this difference shows the gap.
   */
  #aheadMs = Number.POSITIVE_INFINITY
  /** The quorum read that execution waits for after a pause, and the number of its probe; null if there is none. */
  #check: { readonly read: ReadOfAll; readonly probe: number } | null = null
  /** The sum of the pauses since a quorum last responded, in ms. No client was served between the pauses either. */
  #earlierMs = 0

  constructor(member: OutageParts) {
    this.#member = member
  }

  /** Whether the member has reached a quorum in its epoch, and is not cut off. */
  get isServing(): boolean {
    return this.#contact === 'serving'
  }

  /** Makes the servers disconnect their clients, and the member unready until it has executed what it has missed. */
  #begin(isCutOff = false): void {
    this.#member.readiness.restart()
    this.#member.options.listeners.outage.emit(isCutOff)
  }

  /** Begins an outage, and withdraws the writes of the clients that may fail over. */
  #giveUpClients(message: string): void {
    const { proposals, timeHold } = this.#member
    this.#member.frames.discardKept()
    this.#begin()
    proposals.proposer.withdraw()
    proposals.abandonRemote(message)
    timeHold.abandon(ErrorCode.notReady, message)
  }

  /** Withdraws the writes of the member for as long as it is cut off. */
  poll(nowMs: number): void {
    const { core, proposals, state, options } = this.#member
    // At the end of an epoch the peers leave it, so a lost quorum is no outage.
    if (state.isFrozen || !options.epochs.isOpen) return
    const mayCommit = core.hasQuorum && !core.isDiskHung
    this.#stuckSinceMs = mayCommit ? Number.POSITIVE_INFINITY : Math.min(this.#stuckSinceMs, nowMs)
    const isHeard = core.peers.countHeard(nowMs - OUTAGE_SILENCE_MS) >= core.quorums.slow
    if (isHeard && mayCommit) this.#contact = 'serving'
    if (isHeard && nowMs - this.#stuckSinceMs < OUTAGE_MS) return
    this.#member.frames.discardKept()
    proposals.proposer.withdraw()
    if (this.#contact === 'starting') return
    if (this.#contact === 'serving') this.#begin(true)
    this.#contact = 'cut off'
    proposals.abandonRemote(CUT_OFF)
  }

  discount(ms: number): void {
    this.#stuckSinceMs += ms
  }

  /** Called when the member begins to lag. Unless it was ready, it has no clients to give up. */
  onLag(wasReady: boolean): void {
    const { readiness, reads, watches } = this.#member
    if (!wasReady) return readiness.restart()
    this.#giveUpClients(LAGGING.text)
    for (const part of [reads, watches]) part.abandon(ErrorCode.timeout, LAGGING.text)
  }

  /** Whether the current gap is an outage, which {@link noticeGap} has yet to begin. */
  isLongGap(nowMs: number): boolean {
    return this.#earlierMs + this.#gapMs(nowMs) > OUTAGE_SILENCE_MS
  }

  #gapMs(nowMs: number): number {
    const suspendedMs = Math.max(0, this.#member.options.clock.wall() - nowMs - this.#aheadMs)
    return nowMs - this.#member.longCommands.awakeMs + suspendedMs
  }

  /**
   * Whether input that was read this many ms ago may have waited through a gap. The current gap counts too, because a
   * port can read the end of a connection before {@link noticeGap} is called.
   */
  hasStalled(withinMs: number): boolean {
    const { options, state, departures } = this.#member
    const nowMs = options.clock.now()
    return departures.covers(nowMs - withinMs) || (state.isRunning && this.#gapMs(nowMs) > STALL_MS)
  }

  /** Holds proposals back at once if the command caused a gap: {@link noticeGap} would run only after they are sent. */
  afterLongCommand(): void {
    if (this.#gapMs(this.#member.options.clock.now()) > STALL_MS) this.#member.departures.afterWork()
  }

  /** Called before each turn, frame or poll. Returns whether an outage has begun; queued frames are then ignored. */
  noticeGap(nowMs: number): boolean {
    const member = this.#member
    const { longCommands } = member
    const aheadMs = member.options.clock.wall() - nowMs
    const suspendedMs = aheadMs > this.#aheadMs ? aheadMs - this.#aheadMs : 0
    if ((nowMs < longCommands.quietUntilMs && suspendedMs <= STALL_MS) || !member.state.isRunning) {
      longCommands.awakeMs = nowMs
      this.#aheadMs = aheadMs
      return false
    }
    const lastMs = nowMs - longCommands.awakeMs + suspendedMs
    const gapMs = this.#earlierMs + lastMs
    const isOutage = gapMs > OUTAGE_SILENCE_MS
    if (isOutage) this.#beginAfterGap(gapMs)
    this.#aheadMs = aheadMs
    const pausedMs = longCommands.wake(nowMs)
    if (pausedMs + suspendedMs > STALL_MS) {
      this.#probe(nowMs)
      if (!isOutage) this.#continueAfter(gapMs, pausedMs)
    } else if (!isOutage && lastMs > STALL_MS) member.departures.afterWork()
    return isOutage
  }

  /**
   * Begins an outage after a long gap, but first responds to what has executed. The member is not ready meanwhile, so
   * the requests that clients have pipelined behind the executed ones are not accepted.
   */
  #beginAfterGap(gapMs: number): void {
    const member = this.#member
    const { executor, proposals, options } = member
    const { identity, transport, logger, workCredit } = options
    logger.warn({ stalledMs: Math.round(gapMs) }, 'process was paused or busy; disconnecting clients and peers')
    // For a while, refuse writes that exceed the limit on one command's work. If such a write caused this gap, its
    // client may have lost the reply, and would cause the next outage by resending it.
    workCredit.close()
    try {
      // A client that gets no response to its long command would resend it for ever.
      if (executor.unfinished !== null && !member.state.isSuspended) executor.run(UNLIMITED, 1)
      proposals.respondToExecuted()
    } catch (error) {
      return member.fail(error as Error)
    }
    this.#giveUpClients('the replica was paused or busy during the request')
    for (const { id } of identity.members.members) if (id !== identity.id) transport.drop(id)
    this.#earlierMs = 0
  }

  #continueAfter(gapMs: number, pausedMs: number): void {
    this.#member.options.logger.warn({ stalledMs: Math.round(gapMs - this.#earlierMs) }, 'process pause detected')
    this.#earlierMs = this.#check === null ? 0 : gapMs
    this.#member.longCommands.discountPause(pausedMs)
    // A PreAccept may not have reached the peers. So proposals are withdrawn, and repeated only for clients that are
    // still connected.
    this.#member.proposals.proposer.withdraw()
    this.#member.departures.afterPause()
  }

  /**
   * Stops execution until a quorum responds. A peer that has admitted a copy of this data directory during the pause
   * has closed its links to this process, and so does not respond.
   */
  #probe(nowMs: number): void {
    const { core, executor, time } = this.#member
    time.abandon()
    if (!core.bootstrapped) return
    if (this.#check !== null) this.#check.read.wanted = false
    const read = new ReadOfAll(() => {})
    core.advance(nowMs)
    core.read([read])
    this.#check = { read, probe: core.reads.number }
    executor.waitsForQuorum = true
    this.#member.arm()
  }

  /** Resumes execution if a quorum has responded. Call it in each turn while `Executor.waitsForQuorum` is set. */
  resumeIfConfirmed(): void {
    const { core, executor } = this.#member
    if (this.#check === null || core.reads.probes.has(this.#check.probe)) return
    this.#check = null
    this.#earlierMs = 0
    executor.waitsForQuorum = false
  }
}
