import { ErrorCode } from '../../errors.ts'
import type { Budget } from '../../execution/batch-execution.ts'
import type { Core } from '../../protocol/core.ts'
import type { Effects } from '../../protocol/effects.ts'
import { CommandKind } from '../../protocol/messages.ts'
import { turnBudget } from '../checkpoints/slices.ts'
import type { OwnedRead } from '../clients/read-groups.ts'
import type { Clock } from '../clock.ts'
import type { TurnPart } from '../turn-part.ts'
import type { EpochEnd } from './epoch-end.ts'
import type { MemberParts } from './member-parts.ts'

/** More than this between two turns means that the process was stopped, as by SIGSTOP. */
export const STALL_MS = 1000

type WithMethod<Name extends keyof TurnPart> = TurnPart & Required<Pick<TurnPart, Name>>

/**
 * The turns of a member. What arrived has gone into the core; the gathered proposals follow; the turn's records become
 * ONE journal value; free messages are sent, one frame per peer; and committed instances are executed, as far as the
 * turn's budget goes. What waits for the journal is sent when it is durable; the work of the next turn continues in the
 * meantime.
 */
export class Turns {
  /** When a turn is taken although nothing arrives. */
  readonly pace: Pace
  readonly #member: MemberParts
  readonly #clock: Clock
  readonly #epochEnd: EpochEnd
  /** In the order in which they are called. */
  readonly #parts: readonly TurnPart[]
  /** The parts with each of these methods. */
  readonly #turnParts: readonly WithMethod<'turn'>[]
  readonly #turnedParts: readonly WithMethod<'turned'>[]
  readonly #backgroundParts: readonly WithMethod<'background'>[]
  /** Of execution, and of the answers to what has executed. */
  readonly #budget: Budget
  /** Of reads without the log, which must not starve behind the execution, nor the execution behind them. */
  readonly #readBudget: Budget
  /** Servers that send answers after each turn. */
  readonly #servers = new Set<() => void>()
  #armed = false
  #turning = false
  /** A turn for the brief deadline of the core is scheduled. */
  #isBrief = false
  /** When something last happened here, in ms. */
  #awakeMs = 0

  constructor(member: MemberParts, epochEnd: EpochEnd, parts: readonly TurnPart[]) {
    const { core, options } = member
    const { clock, workPerTurn } = options
    this.#member = member
    this.#clock = clock
    this.#epochEnd = epochEnd
    this.#parts = parts
    this.pace = new Pace({
      clock,
      core,
      parts,
      turn: () => this.turn(),
      poll: () => this.poll(),
      isPaused: () => member.suspended || member.isFrozen,
    })
    this.#turnParts = parts.filter((part) => part.turn !== undefined) as WithMethod<'turn'>[]
    this.#turnedParts = parts.filter((part) => part.turned !== undefined) as WithMethod<'turned'>[]
    this.#backgroundParts = parts.filter((part) => part.background !== undefined) as WithMethod<'background'>[]
    this.#budget = turnBudget(clock, workPerTurn)
    this.#readBudget = turnBudget(clock, workPerTurn)
  }

  /** See `Requests.onTurn`. */
  onTurn(listener: () => void): () => void {
    this.#servers.add(listener)
    return () => this.#servers.delete(listener)
  }

  /** The journal is replayed: from now on there are turns. */
  start(): void {
    this.#awakeMs = this.#clock.now()
    this.#member.core.start(this.#member.options.journal?.last ?? 0, this.#awakeMs)
  }

  /** Since something last happened here. */
  get stalledMs(): number {
    return this.#clock.now() - this.#awakeMs
  }

  /**
   * A process that was stopped may run beside a copy of its directory, which the peers believe instead (protocol.md
   * §9). What they said to this one before must not count any more: peers show anew whether they believe this start,
   * and nothing that was decided before the stop is answered. Returns whether the process was stopped; frames that
   * waited are ignored then.
   */
  noticeStall(nowMs: number): boolean {
    const stalledMs = nowMs - this.#awakeMs
    this.#awakeMs = nowMs
    if (stalledMs <= STALL_MS || !this.#member.isRunning) return false
    const { identity, transport, logger } = this.#member.options
    logger.warn({ stalledMs: Math.round(stalledMs) }, 'process pause detected; reconnecting to peers')
    for (const part of this.#parts)
      part.abandon?.(ErrorCode.timeout, 'the process of the replica was paused during the request')
    this.#member.time.abandon()
    for (const { id } of identity.members.members) if (id !== identity.id) transport.drop(id)
    return true
  }

  /** Schedules a turn, when the event loop has drained what arrived. */
  arm(): void {
    if (this.#armed || !this.#member.isRunning) return
    this.#armed = true
    this.#clock.soon(this.#armedTurn)
  }

  /** Something has reached the core: schedules a turn if it has effects, or if something is due anyway. */
  react(nowMs: number): void {
    const { core } = this.#member
    if (core.hasEffects || core.isCheckDue(nowMs)) this.arm()
    else this.#armForBrief(nowMs)
  }

  /** A fast commit that waits briefly must not wait for the next of the usual turns. */
  #armForBrief(nowMs: number): void {
    const { core } = this.#member
    // What is overdue, because the disk hangs, waits for the usual turns.
    if (this.#isBrief || core.briefMs <= nowMs) return
    this.#isBrief = true
    // Not before the time, whatever is rounded: there would be another turn at once, and another.
    this.#clock.after(Math.ceil(core.briefMs - nowMs), this.#briefTurn)
  }

  readonly #briefTurn = (): void => {
    this.#isBrief = false
    if (this.#member.core.briefMs > 0) this.turn()
  }

  readonly #armedTurn = (): void => {
    this.#armed = false
    this.turn()
  }

  /** At once, unless one is being taken. */
  turn(): void {
    const member = this.#member
    if (this.#turning || !member.isRunning) return
    const nowMs = this.#clock.now()
    this.noticeStall(nowMs)
    const { proposals, staleReads } = member
    this.#turning = true
    this.#budget.renew(nowMs)
    this.#readBudget.renew(nowMs)
    try {
      // Also on a full disk. Before anything more executes, because results take memory until they are given.
      if (proposals.pending) proposals.run(this.#budget)
      if (staleReads.hasWork) staleReads.run()
      if (!member.suspended && !member.isFrozen) this.#takePart(nowMs)
      if (proposals.pending) this.arm()
    } catch (error) {
      member.fail(error as Error)
    }
    this.#turning = false
  }

  /** The member sends and executes; otherwise it only answers its clients. */
  #takePart(nowMs: number): void {
    const { core, executor, frames, reads } = this.#member
    if (core.isCheckDue(nowMs)) core.linksBehind(frames.behind)
    core.tick(nowMs)
    // Without a disk to wait for, journaling releases effects at once: then there is more to take.
    do
      if (!executor.closed) for (const part of this.#turnParts) if (part.hasWork !== false) part.turn(this.#clock.now())
    while (this.#handle())
    // Clients first: their answers rest on what is done, and nothing for the peers rests on them.
    this.turned()
    frames.send()
    for (const part of this.#backgroundParts) if (part.hasWork !== false) part.background()
    if (executor.pending || (reads.hasWork && reads.pending)) this.arm()
    this.#armForBrief(this.#clock.now())
    if (executor.closed) this.#epochEnd.beginIfDue()
    if (this.pace.alarmMs !== null) this.pace.adjust()
  }

  /** Returns whether anything was done, so that there may be more. */
  #handle(): boolean {
    const { core, journal, frames, proposals, reads, executor } = this.#member
    if (!core.hasEffects && !executor.pending && !(reads.hasWork && reads.pending)) return false
    const effects = core.take()
    const { records, messages, commits, rejected } = effects
    frames.add(messages)
    // A peer has a longer way to its disk than this replica has, so it is told first. Clients come before both.
    if (records.length > 0 && commits.length === 0 && journal.isSlow) frames.send()
    journal.append(effects)
    for (const instance of rejected) proposals.rejected(instance.slot)
    const executed = this.#execute(effects)
    // Those that waited for the change must be asked in the next epoch (protocol.md §11).
    if (!executor.closed) {
      for (const read of effects.reads) (read as OwnedRead).finished()
      if (reads.hasWork) reads.run(this.#readBudget)
    }
    return records.length + messages.length + commits.length + rejected.length + effects.reads.length + executed > 0
  }

  /** Returns the number of executed instances. What exceeds the turn's budget continues in the next turn. */
  #execute({ commits }: Effects): number {
    const { executor, proposals } = this.#member
    for (const { row, slot, command, deps } of commits) {
      executor.commit(row, slot, command === CommandKind.noop ? null : deps)
    }
    executor.recheck()
    let instances = 0
    while (executor.pending && !this.#budget.spent) {
      instances += executor.run(this.#budget)
      if (proposals.pending) proposals.run(this.#budget)
    }
    return instances
  }

  /** A turn's work of what the records replayed so far committed; returns whether that was everything. */
  executeReplayed(): boolean {
    const { core, executor } = this.#member
    this.#budget.renew()
    this.#execute(core.take())
    return !executor.pending
  }

  poll(): void {
    const nowMs = this.#clock.now()
    const { core, drops, reads } = this.#member
    for (const part of this.#parts) part.poll?.(nowMs)
    drops.outOfRange(core.counts.dropped)
    if (reads.pending) this.arm()
    this.turned()
  }

  /** The parts give what clients wait for, and the servers send it. */
  turned(): void {
    const nowMs = this.#clock.now()
    for (const part of this.#turnedParts) if (part.hasWork !== false) part.turned(nowMs)
    for (const server of this.#servers) server()
  }
}

/** While something is open, there is a turn at least this often. */
const TURN_MS = 10

/** The interval of {@link TurnPart.poll} while something is open. */
const POLL_MS = 25

interface PaceOptions {
  readonly clock: Clock
  readonly core: Pick<Core, 'dueMs'>
  readonly parts: readonly TurnPart[]
  readonly turn: () => void
  readonly poll: () => void
  /** There are no turns for the time being. */
  readonly isPaused: () => boolean
}

/**
 * When a member acts although nothing arrives: often while something is open, and otherwise when the next thing is due,
 * so that an idle replica costs next to nothing.
 */
export class Pace {
  readonly #options: PaceOptions
  /** Ends the timer of turns, or the alarm; null when it is stopped. */
  #stopTurns: (() => void) | null = null
  /** Ends the timer of polls, which goes off once more after everything has ended. */
  #stopPolls: (() => void) | null = null
  /** When the alarm goes off, in ms; null while something is open. */
  alarmMs: number | null = null

  constructor(options: PaceOptions) {
    this.#options = options
  }

  start(): void {
    const { clock, turn, poll } = this.#options
    this.#stopTurns?.()
    this.alarmMs = null
    this.#stopTurns = clock.every(TURN_MS, () => {
      turn()
      this.adjust()
    })
    this.#stopPolls ??= clock.every(POLL_MS, () => {
      if (this.alarmMs !== null) this.#endPolls()
      poll()
    })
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

  /** Call it after each turn while there is an {@link alarmMs}: something may be open now. */
  adjust(): void {
    // It was stopped.
    if (this.#stopTurns === null) return
    const dueMs = this.#dueMs
    // What is due and was not done in this turn is tried again at the usual interval.
    if (dueMs > this.#options.clock.now()) this.#sleepUntil(dueMs)
    else if (this.alarmMs !== null) this.start()
  }

  /** 0 while something is open. */
  get #dueMs(): number {
    const { core, parts, isPaused } = this.#options
    let earliest = isPaused() ? 0 : core.dueMs
    for (const part of parts) {
      if (earliest <= 0) return 0
      earliest = Math.min(earliest, part.dueMs ?? earliest)
    }
    return earliest
  }

  #sleepUntil(dueMs: number): void {
    if (this.alarmMs === dueMs) return
    const { clock, turn, poll } = this.#options
    this.#stopTurns?.()
    this.alarmMs = dueMs
    const alarm = () => {
      // In case that there is no turn now.
      this.start()
      turn()
      poll()
      this.adjust()
      if (this.alarmMs !== null) this.#endPolls()
    }
    // Never before the time, so that there is something to do.
    this.#stopTurns = clock.every(Math.floor(dueMs - clock.now()) + 1, alarm)
  }
}
