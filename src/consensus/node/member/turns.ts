import type { Effects } from '../../../core/protocol/effects.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import { CommandKind } from '../../../core/protocol/messages.ts'
import type { Clock } from '../../base/clock.ts'
import type { Budget, LongCommandListener } from '../../execution/batch-execution.ts'
import type { Executor } from '../../execution/executor.ts'
import { AcceptPriority, BEFORE_TURNS } from '../../flow/accept-priority.ts'
import { Backpressure } from '../../flow/backpressure.ts'
import type { TurnPart } from '../base/turn-part.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'
import { TURN_MS as BUDGET_MS, turnBudget } from '../checkpoints/slices.ts'
import type { OwnedRead } from '../clients/reads/read-groups.ts'
import type { Reads } from '../clients/reads/reads.ts'
import type { StaleReads } from '../clients/reads/stale-reads.ts'
import type { Proposals } from '../clients/writes/proposals.ts'
import type { DropCounter } from './drop-counter.ts'
import type { EpochEnd } from './epoch-end.ts'
import type { JournalWriter } from './journal-writer.ts'
import type { LongCommands } from './long-commands.ts'
import type { MemberOptions } from './member-options.ts'
import type { MemberStateView } from './member-state.ts'
import type { Outages } from './outages.ts'
import type { PeerFrames } from './peer-frames.ts'

/**
 * A turn is one pass of a member's work on the event loop. If execution is behind, a turn gets up to this many times
 * the usual budget of time and work. It then still ends well before peers suspect this replica.
 */
const MAX_MERGED_BUDGETS = 8

/** The longest pause of execution for a peer that is catching up. */
const MAX_REST_MS = 200

type WithMethod<Name extends keyof TurnPart> = TurnPart & Required<Pick<TurnPart, Name>>

/** The parts that a turn calls by name. It reaches all others through the hooks of {@link TurnPart}. */
interface TurnedParts extends LongCommandListener {
  readonly options: MemberOptions
  readonly state: MemberStateView
  readonly core: CoreHandle
  readonly executor: Executor
  readonly journal: JournalWriter
  readonly frames: PeerFrames
  readonly drops: DropCounter
  readonly proposals: Proposals
  readonly reads: Reads
  readonly staleReads: StaleReads
  readonly longCommands: LongCommands
  readonly outages: Outages
  readonly checkpointer: Pick<Checkpointer, 'executed'> | null
  readonly epochEnd: Pick<EpochEnd, 'beginIfDue'>
  fail(error: Error): void
}

/**
 * Runs the turns of a member. A turn proposes the queued writes, and then handles the effects (the output) of the
 * consensus core: it appends the records to the journal as one entry, sends the messages in one frame per peer, and
 * executes the committed instances within its budget. A message that depends on a journal entry is sent in a later
 * turn, when that entry is durable.
 */
export class Turns {
  /** Schedules the turns that are not triggered by input. */
  readonly pace: Pace
  readonly #member: TurnedParts
  readonly #clock: Clock
  readonly #longCommands: LongCommands
  /** The parts of the member, in the order in which their hooks are called. */
  readonly #parts: readonly TurnPart[]
  readonly #turnParts: readonly WithMethod<'turn'>[]
  readonly #turnedParts: readonly WithMethod<'turned'>[]
  readonly #backgroundParts: readonly WithMethod<'background'>[]
  /** The budget for execution and for the responses to executed commands. */
  readonly #budget: Budget
  /** A separate budget for reads that bypass the log, so that reads and execution cannot starve each other. */
  readonly #readBudget: Budget
  readonly #accepts: AcceptPriority
  readonly #backpressure = new Backpressure()
  #armed = false
  /** Whether only input for the core has caused the scheduled turn, so that the parts may be skipped in it. */
  #isForCore = false
  #turning = false
  /** When the last turn ended, in ms, if it spent its budget; otherwise null. */
  #spentMs: number | null = null
  /** Whether a turn is scheduled for `core.briefMs`, when the core stops waiting for more votes on the fast path. */
  #isBrief = false
  /** Whether a long read of the local state has left no time for execution, which then goes first in the next turn. */
  #owesExecution = false
  /** Until when this member slows down for a peer, and the time of execution for which it has yet to rest, in ms. */
  #yieldsUntilMs = 0
  #owedRestMs = 0
  #isResting = false

  constructor(member: TurnedParts, parts: readonly TurnPart[]) {
    const { core, options } = member
    const { clock } = options
    this.#member = member
    this.#clock = clock
    this.#longCommands = member.longCommands
    this.#parts = parts
    this.#accepts = new AcceptPriority(clock, BEFORE_TURNS)
    this.pace = new Pace({
      clock,
      core,
      parts,
      turn: () => this.tryTurn(),
      poll: () => {
        if (!this.#accepts.isWaiting) this.poll()
      },
      state: member.state,
    })
    this.#turnParts = parts.filter((part) => part.turn !== undefined) as WithMethod<'turn'>[]
    this.#turnedParts = parts.filter((part) => part.turned !== undefined) as WithMethod<'turned'>[]
    this.#backgroundParts = parts.filter((part) => part.background !== undefined) as WithMethod<'background'>[]
    this.#budget = turnBudget(options, member)
    this.#readBudget = turnBudget(options, member)
  }

  /** Call this after the replay of the journal. */
  start(): void {
    const nowMs = this.#clock.now()
    this.#longCommands.start(nowMs)
    this.#member.core.start(this.#member.options.journal?.last ?? 0, nowMs)
  }

  /** Until `untilMs`, rests after executing an own instance for as long as that took, so a lagging peer catches up. */
  yieldUntil(untilMs: number): void {
    this.#yieldsUntilMs = Math.max(this.#yieldsUntilMs, untilMs)
  }

  /** Pauses execution after a slice of this length. Clients and admission control then see a slower machine. */
  #rest(tookMs: number): void {
    this.#owedRestMs += tookMs
    if (this.#owedRestMs < TURN_MS) return
    this.#isResting = true
    this.#clock.after(Math.min(this.#owedRestMs, MAX_REST_MS), () => {
      this.#isResting = false
      this.arm()
    })
    this.#owedRestMs = 0
  }

  /** Schedules a turn after the event loop has processed pending I/O. */
  arm(): void {
    this.#isForCore = false
    if (this.#armed || !this.#member.state.isRunning) return
    this.#armed = true
    this.#clock.soon(this.#armedTurn)
  }

  /** Called after input has reached the core. Schedules a turn if there are effects or something is due. */
  react(nowMs: number): void {
    const { core } = this.#member
    // The input may have opened an instance, whose timeouts cannot wait for the alarm of a sleeping member. Only while
    // the core is calm (see `Pace`) does no instance need a timer.
    const mayBeOpen = core.calmUntilMs === 0 && this.pace.alarmMs !== null
    if (!core.hasEffects && !mayBeOpen && !core.isCheckDue(nowMs)) return this.#armForBrief(nowMs)
    if (this.#armed) return
    this.arm()
    this.#isForCore = true
  }

  /** Schedules an extra turn for the time at which the core stops waiting for more votes on the fast path. */
  #armForBrief(nowMs: number): void {
    const { core } = this.#member
    // A deadline that has passed is left to the regular turns: if the disk hangs, a timer for it would fire again and
    // again. A calm member sleeps, and has no regular turns, so it needs the timer even then.
    if (this.#isBrief || core.briefMs <= (core.calmUntilMs > 0 ? 0 : nowMs)) return
    this.#isBrief = true
    // Round up: a timer that fires early would cause one empty turn after another.
    this.#clock.after(Math.max(Math.ceil(core.briefMs - nowMs), 0), this.#briefTurn)
  }

  readonly #briefTurn = (): void => {
    this.#isBrief = false
    if (this.#member.core.briefMs > 0) this.tryTurn()
  }

  readonly #armedTurn = (): void => {
    if (this.#accepts.update()) return this.#clock.soon(this.#armedTurn)
    this.#armed = false
    this.turn()
  }

  /** Runs a turn now, unless the scheduled one is waiting for new connections to be accepted first. */
  tryTurn(): void {
    if (!this.#accepts.isWaiting) this.turn()
  }

  /** Runs a turn now, unless one is already running. */
  turn(): void {
    const member = this.#member
    if (this.#turning || !member.state.isRunning) return
    const nowMs = this.#clock.now()
    if (member.outages.noticeGap(nowMs) && !member.state.isRunning) return
    if (member.executor.waitsForQuorum) member.outages.resumeIfConfirmed()
    if (this.#longCommands.waitsUntilMs > 0) this.#longCommands.discountSilence(nowMs)
    const { proposals, staleReads } = member
    this.#turning = true
    this.#budget.renew(nowMs, this.#budgetsAt(nowMs))
    this.#readBudget.renew(nowMs)
    try {
      // Deliver results even on a full disk, and before executing more: they occupy memory until they are delivered.
      if (proposals.responses.pending) proposals.responses.run(this.#budget)
      if (staleReads.hasWork && !this.#longCommands.isYielding) this.#serveStaleReads()
      if (!member.state.isSuspended && !member.state.isFrozen) this.#takePart(nowMs)
      if (proposals.responses.pending) this.arm()
    } catch (error) {
      member.fail(error as Error)
    }
    this.#turning = false
    this.#spentMs = this.#budget.spent ? this.#clock.now() : null
    this.#accepts.worked(nowMs)
  }

  /**
   * Serves the waiting stale reads, except in the turn after a long read, which is left to execution. A series of long
   * reads would otherwise make the member lag.
   */
  #serveStaleReads(): void {
    if (this.#owesExecution) this.arm()
    else this.#member.staleReads.run()
    this.#owesExecution = this.#longCommands.isYielding
  }

  /**
   * Returns the number of budgets for this turn. Execution that is behind gets as much time as the rest of the event
   * loop has taken since the last turn. A crowd of clients would otherwise leave it almost none, and the commands that
   * were admitted would all time out.
   */
  #budgetsAt(nowMs: number): number {
    if (this.#spentMs === null) return 1
    return Math.min(Math.max(Math.floor((nowMs - this.#spentMs) / BUDGET_MS), 1), MAX_MERGED_BUDGETS)
  }

  /** The protocol part of a turn: sends and executes. It is skipped while the disk is full, or the epoch is ending. */
  #takePart(nowMs: number): void {
    const { core, executor, frames, reads, options } = this.#member
    const isCheck = core.isCheckDue(nowMs)
    if (isCheck) {
      core.linksCongested(frames.congested)
      options.memoryBudget.scheduler.scarcity.update(this.#backpressure.check(core, executor.pending, nowMs))
    }
    core.tick(nowMs)
    if (this.#isForCore && this.#onlyVotes()) return this.#armForBrief(this.#clock.now())
    // Repeat while there are effects. Without a disk, records are durable at once, which releases further messages.
    do
      if (!executor.closed) for (const part of this.#turnParts) if (part.hasWork !== false) part.turn(this.#clock.now())
    while (this.#handle())
    this.turned()
    frames.send()
    for (const part of this.#backgroundParts) if (part.hasWork !== false) part.background()
    if ((executor.pending && !this.#isResting) || (reads.hasWork && reads.pending)) this.arm()
    this.#armForBrief(this.#clock.now())
    if (executor.closed) this.#member.epochEnd.beginIfDue()
    if (this.pace.alarmMs !== null) this.pace.adjust(isCheck)
  }

  /**
   * Handles the effects of a calm core (see {@link Pace}) without calling the parts. Returns whether they were only
   * votes for the instances of peers, so that the rest of the turn can be skipped.
   */
  #onlyVotes(): boolean {
    const { core, executor } = this.#member
    while (this.#isForCore && core.calmUntilMs > 0 && this.#handle());
    const onlyVotes = this.#isForCore && core.calmUntilMs > 0 && !executor.pending
    this.#isForCore = false
    return onlyVotes
  }

  /** Sends, journals and executes the effects of the core. Returns whether there were any, since more may follow. */
  #handle(): boolean {
    const { core, journal, frames, proposals, reads, executor, options } = this.#member
    if (!core.hasEffects && !executor.pending && !(reads.hasWork && reads.pending)) return false
    const effects = core.take()
    const { records, messages, commits, rejected } = effects
    frames.add(messages)
    const repliesFirst = commits.length === 1 && this.#isLoneWrite(effects)
    // Send before appending, so that the peers' disks, which take longer to reach, start to write early. Send before
    // executing, too: if a command is long, the peers must execute it at the same time, instead of waiting for its
    // Commit. Without a disk, append first: that releases further messages, which can share the frame.
    const sendsFirst = commits.length > 0 || (records.length > 0 ? journal.isSlow : messages.length > 0)
    if (sendsFirst && !repliesFirst) frames.send()
    journal.append(effects)
    for (const instance of rejected) proposals.proposer.rejected(instance.slot)
    const executed = this.#execute(effects)
    if (repliesFirst) {
      options.listeners.turn.emit()
      frames.send()
    }
    // Reads that waited for the membership change must be repeated in the next epoch (protocol.md §11).
    if (!executor.closed) {
      for (const read of effects.reads) (read as OwnedRead).finished()
      if (reads.hasWork && !this.#longCommands.isYielding) reads.run(this.#readBudget)
    }
    const results = commits.length + rejected.length + effects.reads.length + executed
    if (results > 0) this.#isForCore = false
    return records.length + messages.length + results > 0
  }

  /**
   * Whether the effects are only the commit of one short write of this replica. Its client then gets the response
   * before the peers get the Commit, for which they are in no hurry.
   */
  #isLoneWrite({ records, messages, commits: [commit] }: Effects): boolean {
    const { core, executor } = this.#member
    if (commit?.row !== core.id || records.length > 0 || messages.length !== core.quorums.replicas - 1) return false
    return commit.command === CommandKind.batch && commit.batch !== null && executor.isShort(commit.batch)
  }

  /** Returns the number of executed instances. What exceeds the turn's budget continues in the next turn. */
  #execute({ commits }: Effects): number {
    const { executor, proposals } = this.#member
    for (const { row, slot, command, deps } of commits) {
      executor.commit(row, slot, command === CommandKind.noop ? null : deps)
    }
    executor.recheck()
    let instances = 0
    while (executor.pending && !this.#budget.spent && !this.#longCommands.isYielding && !this.#isResting) {
      instances += this.#runExecutor()
      if (proposals.responses.pending) proposals.responses.run(this.#budget)
    }
    return instances
  }

  /** Executes one slice, and reports its time. Returns the number of executed instances. */
  #runExecutor(): number {
    const { core, executor, checkpointer, proposals } = this.#member
    const startMs = this.#clock.now()
    const running = startMs < this.#yieldsUntilMs ? proposals.proposer.running : 0
    this.#longCommands.beforeExecution()
    const instances = executor.run(this.#budget)
    const tookMs = this.#clock.now() - startMs
    this.#longCommands.afterExecution(tookMs)
    checkpointer?.executed(tookMs)
    // Pause for a lagging peer only after this member's own instances, or this member could fall behind the others too.
    if (running > 0 && (proposals.proposer.running < running || executor.unfinished?.row === core.id))
      this.#rest(tookMs)
    return instances
  }

  /** Executes one turn's budget of the commits replayed so far. Returns whether all of them have executed. */
  executeReplayed(): boolean {
    const { core, executor } = this.#member
    this.#budget.renew()
    this.#execute(core.take())
    return !executor.pending
  }

  poll(): void {
    const nowMs = this.#clock.now()
    const { core, drops, reads } = this.#member
    this.#member.outages.noticeGap(nowMs)
    this.#longCommands.discountSilence(nowMs)
    for (const part of this.#parts) part.poll?.(nowMs)
    drops.outOfRange(core.counts.dropped)
    if (reads.pending) this.arm()
    this.turned()
  }

  /** Postpones the timeouts of the core and of all parts by this many ms. */
  discount(ms: number): void {
    this.#member.core.discount(ms, this.#clock.now())
    for (const part of this.#parts) part.discount?.(ms)
  }

  /** Lets the parts produce their responses, and the servers flush them. */
  turned(): void {
    const nowMs = this.#clock.now()
    for (const part of this.#turnedParts) if (part.hasWork !== false) part.turned(nowMs)
    this.#member.options.listeners.turn.emit()
  }
}

/** The maximum interval between turns while something is pending. */
const TURN_MS = 10

/** The interval of {@link TurnPart.poll} while something is pending. */
const POLL_MS = 25

/** A sleeping member polls its parts whenever the core checks its timeouts, but at most once in this many ms. */
const SLEEPING_POLL_MS = 100

interface PaceOptions {
  readonly clock: Clock
  readonly core: Pick<CoreHandle, 'dueMs' | 'beginCalm' | 'endCalm'>
  readonly parts: readonly TurnPart[]
  readonly turn: () => void
  readonly poll: () => void
  readonly state: Pick<MemberStateView, 'isSuspended' | 'isFrozen'>
}

/**
 * Schedules the timer-driven turns of a member: frequently while something is pending, and otherwise when the next
 * deadline is due, so that an idle replica uses almost no CPU. In the second case the member is said to sleep until its
 * alarm. Meanwhile its core may be calm, which means that its only open instances are on the fast path: they advance by
 * messages alone, and do not count as pending.
 */
export class Pace {
  readonly #options: PaceOptions
  /** Cancels the turn timer or the alarm; null while stopped. */
  #stopTurns: (() => void) | null = null
  /** Cancels the poll timer, which fires once more after the member has begun to sleep, and then cancels itself. */
  #stopPolls: (() => void) | null = null
  /** When the alarm wakes the sleeping member, in ms; null while something is pending, and turns are frequent. */
  alarmMs: number | null = null
  readonly #timedParts: readonly TurnPart[]
  #polledMs = 0

  constructor(options: PaceOptions) {
    this.#options = options
    this.#timedParts = options.parts.filter((part) => 'dueMs' in part)
  }

  start(): void {
    const { clock, core, turn } = this.#options
    this.#stopTurns?.()
    this.alarmMs = null
    core.endCalm()
    this.#stopTurns = clock.every(TURN_MS, () => {
      turn()
      this.adjust()
    })
    this.#stopPolls ??= clock.every(POLL_MS, () => {
      if (this.alarmMs !== null) this.#endPolls()
      this.#poll()
    })
  }

  #poll(): void {
    this.#polledMs = this.#options.clock.now()
    this.#options.poll()
  }

  stop(): void {
    this.#stopTurns?.()
    this.#stopTurns = null
    this.#endPolls()
  }

  #endPolls(): void {
    this.#stopPolls?.()
    this.#stopPolls = null
  }

  /**
   * Call this after each turn while {@link alarmMs} is set: something may be pending now.
   *
   * @param hasChecked whether the core checked its timeouts in that turn. That postpones the alarm, so the poll that
   * would have come with the alarm is made here
   */
  adjust(hasChecked = false): void {
    const { clock } = this.#options
    if (hasChecked && this.#stopTurns !== null && clock.now() >= this.#polledMs + SLEEPING_POLL_MS) this.#poll()
    // The member has stopped, possibly in that poll.
    if (this.#stopTurns === null) return
    const dueMs = this.#dueMs
    // Work that is due but was not done in this turn is retried at the regular interval.
    if (dueMs > clock.now()) this.#sleepUntil(dueMs)
    else if (this.alarmMs !== null) this.start()
  }

  /** The next deadline; 0 while something is pending. */
  get #dueMs(): number {
    const { core, state } = this.#options
    let earliest = state.isSuspended || state.isFrozen ? 0 : core.dueMs
    for (const part of this.#timedParts) {
      if (earliest <= 0) return 0
      earliest = Math.min(earliest, part.dueMs ?? earliest)
    }
    return earliest
  }

  #sleepUntil(dueMs: number): void {
    const { clock, core, turn } = this.#options
    core.beginCalm()
    if (this.alarmMs === dueMs) return
    this.#stopTurns?.()
    this.alarmMs = dueMs
    const alarm = () => {
      // `#sleepUntil` keeps the timer if the deadline equals `alarmMs`. Reset it to force a new timer.
      this.alarmMs = 0
      // This keeps `adjust` from polling during the turn, because a poll follows the turn anyway.
      this.#polledMs = clock.now()
      turn()
      this.#poll()
      this.adjust()
    }
    // Round up, so that something is due when the alarm fires.
    this.#stopTurns = clock.every(Math.floor(dueMs - clock.now()) + 1, alarm)
  }
}
