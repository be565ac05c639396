import { type ChainStep, type GroupReports, type Halt, type Overrun, RESOURCES, type Resource } from './allowance.ts'
import { complete, consumeForwarded, type StepPosition } from './chains.ts'
import { runCheck } from './expiry-check.ts'
import { GroupAccount } from './group-allowance.ts'
import { GroupReader } from './group-reader.ts'
import { GROUP_HEADER_BYTES, GroupKind } from './groups.ts'
import type { MachineExpiries, StateMachine } from './machine.ts'
import { Prefetcher } from './prefetcher.ts'
import { InstanceReads } from './read-trials.ts'
import { NOT_WANTED, NOTHING, ResultBuffer } from './result-buffer.ts'
import { MAX_INSTANCE_RESULT_BYTES, type ResultWriter, Status } from './results.ts'
import { EXCEEDED, NO_EFFECT, type Session } from './session.ts'
import type { SessionRegistry } from './sessions.ts'
import { enterStream, NOT_NEXT } from './streams.ts'
import { callApply } from './user-code.ts'

/** The fixed cost of a command or an instance, as the number of bytes that can be copied in about the same time. */
export const COMMAND_WORK = 1024

/** The work between two checks of the clock, if the work of commands bounds their time. */
const CLOCK_CHECK_WORK = 32 * COMMAND_WORK

/** The machine's maintenance waits until commands have done this much work: that of a few small ones. */
const MAINTENANCE_WORK = 8 * COMMAND_WORK

/** A command is long from this much work: about 10 ms, which is more than the budget of a turn. */
const LONG_WORK = 1e7

/** Observes the commands that block the event loop for longer than a turn. */
export interface LongCommandListener {
  /** Called after a long command, with its work in ns and a time in ms shortly before it started. */
  afterLongCommand(work: number, startMs: number): void
}

export interface BudgetLimits {
  /**
   * The work per turn, in bytes of commands and results. Each command, instance and response adds {@link COMMAND_WORK}.
   */
  readonly work: number
  /** The time per turn, for machines whose commands take longer than their size suggests. */
  readonly ms: number
  /** Returns the current time in ms. */
  readonly now: () => number
  readonly listener?: LongCommandListener | undefined
  /** Whether any command may block for long, whatever its work. The clock is then checked after each. */
  readonly mayBlock?: boolean
}

/**
 * Limits the execution, reads and responses in one turn of the event loop, so that peer messages are handled between
 * turns under any load. Where a slice ends does not affect the results, so replicas need not agree on it.
 */
export class Budget {
  /** Whether nothing is left for this turn. */
  spent = false
  readonly #limits: BudgetLimits
  readonly #checkWork: number
  #left = 0
  #endMs = 0
  /** The work since the clock was last checked. */
  #unseen = 0
  /** When the clock was last checked, in ms. */
  #seenMs = 0

  constructor(limits: BudgetLimits) {
    this.#limits = limits
    this.#checkWork = limits.mayBlock === true ? 0 : CLOCK_CHECK_WORK
    this.renew()
  }

  /** Resets the budget for a new turn, which may do as much as `turns` ordinary ones. */
  renew(nowMs = this.#limits.now(), turns = 1): void {
    this.#left = turns * this.#limits.work
    this.spent = this.#left <= 0
    this.#endMs = nowMs + turns * this.#limits.ms
    this.#unseen = 0
    this.#seenMs = nowMs
  }

  /** Call this before a command that runs between turns, so that the idle time is not taken for its own. */
  resume(): void {
    this.#seenMs = this.#limits.now()
  }

  /** Charges for executing a command, starting an instance, or responding to a client. */
  spend(bytes: number): void {
    const work = COMMAND_WORK + bytes
    this.#left -= work
    if (this.#left <= 0) this.spent = true
    this.#unseen += work
    if (this.#unseen < this.#checkWork) return
    this.#unseen = 0
    if (work >= LONG_WORK) this.#limits.listener?.afterLongCommand(work, this.#seenMs)
    this.#seenMs = this.#limits.now()
    if (this.#seenMs >= this.#endMs) this.spent = true
  }
}

/** The budget for callers without an event loop. */
export const UNLIMITED = new Budget({
  work: Number.POSITIVE_INFINITY,
  ms: Number.POSITIVE_INFINITY,
  now: () => 0,
})

/** The scratch buffer for results that sessions keep is shrunk again when it has grown beyond this size. */
const MAX_SCRATCH_BYTES = 64 << 10

const BY_MACHINE: Halt = { reason: 'machine', needed: 0 }
const KEEPS_TOO_MUCH: Halt = { reason: 'reply', needed: 0 }
const LARGE_READ: Halt = { reason: 'work', needed: 0, isLargeRead: true }

/** Observes the calls into the state machine for the instance `Executor.unfinished`. It must not throw. */
export interface ExecutionObserver {
  /** Called before the command `batch[start, end)` executes. `position` counts the commands of the batch from 1. */
  beforeCommand(batch: Uint8Array, start: number, end: number, position: number): void
  /** Called after each slice of a batch, unless the state machine threw. */
  afterSlice(hasFinished: boolean): void
}

/** Learns of each applied write while it is recording. `ownGroup` is the index of its group, if that has results. */
export interface WriteListener {
  readonly isRecording: boolean
  wrote(batch: Uint8Array, start: number, end: number, ownGroup: number | null): void
}

/** Observes the copies of forwarded batches, to respond to the clients of those that this replica has forwarded. */
export interface ForwardListener {
  /** Returns where the results of the copy go; null if no client waits for them, or if the copy is not `next`. */
  beforeCopy(step: ChainStep, position: StepPosition): ResultWriter | null
  /** Whether a client still waits for the group at this index of the copy whose results are wanted. */
  hasWaiter(group: number): boolean
  /** Called when a copy whose results were wanted has executed. */
  afterCopy(reports: GroupReports): void
}

/** Applies a batch to the machine, group by group and command by command, in as many slices as needed. */
export class BatchExecution {
  /** The commands of all batches, including duplicates that were not applied again. */
  commands = 0
  /** The commands from clients of this replica that halted their groups. */
  halted = 0
  observer: ExecutionObserver | null = null
  forwarder: ForwardListener | null = null
  writeListener: WriteListener | undefined
  /** Whether a client still waits for the group at this index of the current batch, which this replica has proposed. */
  hasWaiter: (group: number) => boolean = () => true
  onOverrun: ((overrun: Overrun, command: Uint8Array) => void) | undefined
  readonly reads = new InstanceReads()
  readonly #machine: StateMachine
  /** Those of the machine, once it has a state. */
  #expiries: MachineExpiries | null | undefined
  readonly #sessions: SessionRegistry
  readonly #majority: number
  readonly #reconfigure: (membership: Uint8Array) => boolean
  readonly #prefetcher: Prefetcher
  readonly #group = new GroupReader()
  #bytes: Uint8Array = NOTHING
  /** Whether the batch has only one command, so that there is nothing to prefetch. */
  #isLone = false
  #row = 0
  /** Null if this replica does not respond to the clients of the batch. */
  #results: ResultWriter | null = null
  /** Whether {@link #results} belongs to the {@link forwarder}. */
  #isOwnCopy = false
  /** The session of the current group; undefined if it has not been looked up yet. */
  #session: Session | null | undefined
  /** Bytes of results that sessions keep because of this batch. */
  #keptBytes = 0
  /** The commands of the current batch that were executed or skipped. */
  done = 0
  /** The cost of the current command, in bytes that could have been copied in the same time. */
  #work = 0
  /** The cost of the commands since the machine could last do its maintenance. */
  #unmaintainedWork = 0
  readonly #account = new GroupAccount()
  /** Why the rest of the group does not execute; null while it does. */
  #halt: Halt | null = null
  /** Whether the rest of the group only reads, and is resent. No other replica knows of that halt. */
  #defersReads = false
  /** The index of the last write of the group; null if it has not been looked up yet. */
  #lastWrite: number | null = null
  /** The number of commands of the group before its halt. */
  #completed = 0
  /** The resource of which the last write needed more than it can ever get; null if it did not. */
  #exceeded: Resource | null = null
  /** The work of the group beyond the size of its commands, and the number of commands that had any. */
  #groupWork = 0
  #worked = 0
  readonly #reports = {
    growths: [] as number[],
    halts: new Map<number, Halt>(),
    profiles: [] as (unknown[] | null)[],
    works: [] as number[],
    counts: [] as number[],
  }
  /** The index of the current group in the batch. */
  #groupIndex = 0
  /** Receives results that no client is waiting for. */
  readonly #discardedResult = new ResultBuffer()
  /** Receives results that sessions keep. */
  readonly #made = new ResultBuffer()

  /**
   * @param majority the size of a majority of the members
   * @param reconfigure called when a membership change executes; returns whether it takes effect
   * @param own see `GroupAccount.own`
   */
  constructor(
    machine: StateMachine,
    sessions: SessionRegistry,
    majority: number,
    reconfigure: (membership: Uint8Array) => boolean,
    own?: GroupAccount['own'],
  ) {
    this.#account.own = own
    this.#machine = machine
    this.#sessions = sessions
    this.#majority = majority
    this.#reconfigure = reconfigure
    this.#prefetcher = new Prefetcher(machine)
  }

  /** What the groups of the last batch have used, if it had results. Valid until the next batch begins. */
  get reports(): GroupReports {
    return this.#reports
  }

  /**
   * @param bytes groups that have all been validated
   * @param row the row of the replica that proposed the batch
   */
  begin(bytes: Uint8Array, results: ResultWriter | null, row: number): void {
    this.#bytes = bytes
    this.#row = row
    this.#results = results
    this.#keptBytes = 0
    this.done = 0
    this.#groupIndex = 0
    this.#account.beginInstance()
    this.reads.work = 0
    if (this.#reports.halts.size > 0) this.#reports.halts.clear()
    this.#reports.profiles.length = 0
    if (bytes.length === 0) return
    this.#open(0)
    this.#isLone = this.#group.count < 2 && this.#group.end === bytes.length
    if (!this.#isLone) this.#prefetcher.begin(bytes)
  }

  /** Continues until the batch ends or the budget is spent; returns whether the batch has ended. */
  resume(budget: Budget): boolean {
    while (this.#bytes.length > 0 && !budget.spent) {
      if (this.#group.next()) {
        this.done++
        const { commandStart, commandEnd } = this.#group
        this.observer?.beforeCommand(this.#bytes, commandStart, commandEnd, this.done)
        if (!this.#isLone) this.#prefetcher.step()
        this.#work = commandEnd - commandStart
        const resultBytes = this.#execute()
        if (this.#halt === null) this.#completed++
        const work = this.#work + resultBytes - (commandEnd - commandStart)
        this.#groupWork += work
        if (work > 0) this.#worked++
        budget.spend(this.#work + resultBytes)
        this.#unmaintainedWork += COMMAND_WORK + this.#work
      } else {
        if (this.#results !== null) this.#endGroup(this.#results)
        const { stream } = this.#account.total
        if (typeof stream === 'object' && this.#completed > 0) complete(this.#sessions, stream, this.#completed)
        if (this.#group.end < this.#bytes.length) this.#open(this.#group.end)
        else this.#bytes = NOTHING
      }
    }
    if (this.#isOwnCopy && this.#bytes.length === 0) this.#endCopy()
    if (this.#unmaintainedWork >= MAINTENANCE_WORK) this.#maintain()
    return this.#bytes.length === 0
  }

  #maintain(): void {
    this.#unmaintainedWork = 0
    const maintenance = this.#machine.keyspace?.maintenance
    if (maintenance?.isDue === true) maintenance.step(false)
  }

  #open(at: number): void {
    const group = this.#group
    group.reopen(this.#bytes, at)
    if (group.kind === GroupKind.forwarded && !this.#skipToFirstCopy()) return
    this.commands += group.count
    this.#session = undefined
    const allowance = group.readAllowance()
    this.#account.beginGroup(allowance, this.#machine.sizes?.liveBytes ?? 0)
    const { stream, check } = this.#account.total
    this.#halt = stream === undefined ? null : enterStream(this.#sessions, group, stream)
    this.#expiries ??= this.#machine.timestamps?.expiries
    const expiries = this.#expiries
    if (expiries?.checks) {
      expiries.checks.times.passedMs = allowance === null ? Number.POSITIVE_INFINITY : 0
      expiries.checks.times.overtakenMs = 0
      if (check) this.#halt ??= runCheck(expiries, this.#bytes, group.sessionStart - GROUP_HEADER_BYTES, check)
    }
    this.#completed = this.#groupWork = this.#worked = 0
    this.#defersReads = false
    this.#lastWrite = null
    this.#results?.beginGroup(this.#account.maxResultBytes)
    if (group.kind === GroupKind.expire) this.#sessions.expire(group.session())
    else if (group.kind === GroupKind.sweep) this.#sessions.sweep(group.first, group.acknowledged)
    else if (group.kind === GroupKind.open) this.#openSession()
    else if (group.kind === GroupKind.tick || group.kind === GroupKind.tickKeepingNames) {
      this.#sessions.tick(group.first, this.#row, group.acknowledged, this.#majority, group.kind !== GroupKind.tick)
    } else if (group.kind === GroupKind.hashKey && this.#machine.keyspace?.hashing.hasKey === false) {
      this.#machine.keyspace.hashing.setKey(group.first, group.acknowledged)
    }
  }

  /**
   * Advances from the header of a forwarded batch to the next group that executes, past all copies that have no effect.
   * Returns false if the instance ends first.
   */
  #skipToFirstCopy(): boolean {
    const [group, bytes] = [this.#group, this.#bytes]
    for (let isFirstCopy = false; ; group.reopen(bytes, group.end)) {
      if (group.kind === GroupKind.forwarded) isFirstCopy = this.#beginCopy()
      else if (isFirstCopy) return true
      if (group.end === bytes.length) break
    }
    this.#bytes = NOTHING
    return false
  }

  #beginCopy(): boolean {
    if (this.#isOwnCopy) this.#endCopy()
    const { step, position } = consumeForwarded(this.#sessions, this.#bytes, this.#group)
    this.#results = this.forwarder?.beforeCopy(step, position) ?? null
    this.#isOwnCopy = this.#results !== null
    this.#groupIndex = 0
    this.#reports.halts.clear()
    return position === 'next'
  }

  #endCopy(): void {
    this.#isOwnCopy = false
    this.forwarder?.afterCopy(this.#reports)
  }

  #endGroup(results: ResultWriter): void {
    results.endGroup()
    const index = this.#groupIndex++
    this.#reports.growths[index] = this.#account.growthAt(this.#machine.sizes?.liveBytes ?? 0)
    this.#reports.profiles[index] = results.profiles
    this.#reports.works[index] = this.#groupWork
    this.#reports.counts[index] = this.#worked
    const halt = this.#defersReads ? LARGE_READ : this.#halt
    if (halt !== null) this.#reports.halts.set(index, halt)
  }

  #openSession(): void {
    const { sessionStart, sessionEnd } = this.#group
    this.#sessions.openNew(this.#group.session())
    this.#results?.add(Status.applied, this.#bytes.subarray(sessionStart, sessionEnd))
  }

  /** Executes the current command. Returns the bytes of results that were produced or copied. */
  #execute(): number {
    if (this.#halt !== null) return this.#halt === BY_MACHINE ? this.#refuse() : this.#defer()
    if (this.#group.kind === GroupKind.reconfigure) return this.#change()
    if (this.#group.onlyReads) return this.#account.total.stream === 'session' ? this.#readInSession() : this.#read()
    return this.#group.hasSession ? this.#applyOnce() : this.#apply()
  }

  #refuse(): number {
    this.#results?.add(Status.refused, NOTHING)
    return 0
  }

  /** Leaves the current command to a later attempt. */
  #defer(): number {
    this.#results?.add(Status.deferred, NOTHING)
    return 0
  }

  #change(): number {
    const { commandStart, commandEnd } = this.#group
    const counts = this.#reconfigure(this.#bytes.slice(commandStart, commandEnd))
    this.#results?.add(counts ? Status.applied : Status.refused, NOTHING)
    return 0
  }

  /** In the stream of a session, a read uses up its number. Its result is not kept, so a duplicate reads again. */
  #readInSession(): number {
    const { first, index, acknowledged } = this.#group
    const session = this.#useSession()
    if (session === null) return this.#repeat(Status.expired, NOTHING)
    const status = session.classify(first + index, acknowledged)
    if (status === Status.refused) return this.#repeat(status, NOTHING)
    const work = this.#read()
    if (status === Status.applied && this.#halt === null) this.#record(session, NO_EFFECT)
    return work
  }

  /** Every replica measures a read. Only the one that responds applies it, because its result is its only effect. */
  #read(): number {
    const { commandStart, commandEnd } = this.#group
    const account = this.#account
    const needed = this.#machine.sizes?.resultBytes(this.#bytes, commandStart, commandEnd) ?? 0
    const reservedBytes = account.reserveRead(needed)
    if (reservedBytes === null) {
      this.#halt = { reason: 'reply', needed }
      return this.#defer()
    }
    if (this.#results === null) return 0
    return this.#defersReads ? this.#defer() : this.#applyRead(this.#results, reservedBytes)
  }

  #applyRead(results: ResultWriter, reservedBytes: number): number {
    const { commandStart, commandEnd } = this.#group
    const [account, reads] = [this.#account, this.reads]
    // Admission control cannot know the cost of reads. If it has admitted too many, their timeout ends the overload.
    const hasWaiter = this.#isOwnCopy ? this.forwarder?.hasWaiter(this.#groupIndex) : this.hasWaiter(this.#groupIndex)
    if (!account.mayRead || !hasWaiter) {
      results.add(Status.crowded, NOTHING)
      return 0
    }
    const mayResend = reads.isShort && this.#isRepeatable
    const isTrial = mayResend || reads.isSpent || results.missing !== null
    const allowance = account.forRead()
    const trial = isTrial ? reads.trialOf(allowance, reservedBytes, mayResend) : null
    results.limitGroup(account.maxResultBytes + account.writtenBytes)
    const work = results.read(this.#machine, this.#bytes, commandStart, commandEnd, allowance, reservedBytes, trial)
    account.drawRead(work)
    reads.work += work
    if (results.hasFailedTrial) {
      results.hasFailedTrial = false
      this.#defersReads = mayResend
      results.add(mayResend ? Status.deferred : (results.missing ?? Status.crowded), NOTHING)
    }
    return work
  }

  /** Whether a halt before the current read would have no replicated effect, and the next attempt gets no trial. */
  get #isRepeatable(): boolean {
    const { isTrial, stream } = this.#account.total
    if (isTrial !== true || stream !== undefined) return false
    this.#lastWrite ??= this.#group.lastWrite()
    return this.#lastWrite < this.#group.index
  }

  /** Applies a write without a session. Its result is produced only if a client is waiting for it. */
  #apply(): number {
    const results = this.#results
    const isApplied = this.#applyTo(results?.begin(this.#account.replyBytes) ?? this.#discarded())
    if (isApplied) return results?.end(Status.applied) ?? 0
    results?.cancel()
    return this.#exceeded === null ? this.#defer() : this.#fail(this.#exceeded)
  }

  #discarded(): ResultBuffer {
    this.#discardedResult.begin(NOT_WANTED)
    return this.#discardedResult
  }

  /** Applies a write of a session, unless it is a duplicate (architecture.md, Sessions). */
  #applyOnce(): number {
    const { first, index, acknowledged } = this.#group
    const session = this.#useSession()
    const status = session === null ? Status.expired : session.classify(first + index, acknowledged)
    if (session === null || status !== Status.applied) return this.#repeat(status, session?.kept ?? NOTHING)
    // Every replica must build the results that sessions keep, even those of a machine that ignores its allowance.
    if (this.#keptBytes >= MAX_INSTANCE_RESULT_BYTES) {
      this.#halt = KEEPS_TOO_MUCH
      return this.#defer()
    }
    const made = this.#made
    const { replyBytes } = this.#account
    made.clear(0, MAX_SCRATCH_BYTES)
    made.begin()
    made.isOwn = this.#results !== null
    if (!this.#applyTo(made)) {
      if (this.#exceeded === null) return this.#defer()
      // A duplicate with a larger allowance must not be applied after the client has been told of the failure.
      this.#record(session, EXCEEDED[RESOURCES.indexOf(this.#exceeded)] as Uint8Array)
      return this.#fail(this.#exceeded)
    }
    const result = made.copy()
    this.#results?.add(Status.applied, result, replyBytes)
    // The command had no effect. If the group is retried, the command must run again, to halt the group again.
    if (this.#halt !== null) return result.length
    this.#record(session, result)
    this.#keptBytes += result.length
    return result.length
  }

  /** Returns the session of the current group, which must write its pseudo-key; null if it has expired. */
  #useSession(): Session | null {
    if (this.#session === undefined) this.#session = this.#sessions.open(this.#group.session())
    return this.#session
  }

  #record(session: Session, result: Uint8Array): void {
    const { first, index, acknowledged } = this.#group
    session.trim(acknowledged)
    session.enter(first + index, result)
  }

  /** Responds to a command that its session does not let execute. `kept` is its entry there, if it has one. */
  #repeat(status: Status, kept: Uint8Array): number {
    if (status === Status.exceeded) return this.#fail(RESOURCES[EXCEEDED.indexOf(kept)] as Resource)
    // A refused command has not used its number.
    if (status === Status.refused && this.#account.total.stream === 'session') this.#halt = NOT_NEXT
    const result = status === Status.kept ? kept : NOTHING
    this.#results?.add(status, result)
    return this.#results === null ? 0 : result.length
  }

  #fail(resource: Resource): number {
    const { total, maxWork, maxWriteWork } = this.#account
    this.#results?.exceed(resource, { ...total, work: Math.max(maxWork, maxWriteWork) })
    return 0
  }

  /** Returns false if the write was rolled back. It has then either halted the group or set {@link #exceeded}. */
  #applyTo(result: ResultBuffer): boolean {
    const account = this.#account
    result.allow(account.forWrite(this.#machine.sizes?.liveBytes ?? 0), false, account.maxWork)
    callApply(this.#machine, this.#bytes, this.#group.commandStart, this.#group.commandEnd, result)
    const { work, excess } = result
    this.#work += work
    account.drawWrite(work, excess === null ? result.written : 0)
    if (excess !== null) {
      this.#halt = account.haltFor(excess, this.#machine.sizes?.liveBytes ?? 0)
      this.#exceeded = this.#halt === null ? excess.resource : null
      // A full memory has its own warning, and must not close the credit for the script that frees it.
      this.#reportOverrun(work, this.#exceeded === 'growth' ? null : this.#exceeded)
      return false
    }
    if (this.writeListener?.isRecording === true) {
      const { commandStart, commandEnd } = this.#group
      this.writeListener.wrote(this.#bytes, commandStart, commandEnd, this.#results === null ? null : this.#groupIndex)
    }
    if (work > account.total.work) this.#reportOverrun(work, null)
    if (!result.isHalted) return true
    this.#halt = BY_MACHINE
    if (this.#results !== null && result.isCostly) this.halted++
    return true
  }

  #reportOverrun(work: number, exceeded: Resource | null): void {
    const creditShare = this.#account.creditShareOf(work)
    if (creditShare === 0 && exceeded === null) return
    const { commandStart, commandEnd } = this.#group
    this.onOverrun?.({ work, creditShare, exceeded }, this.#bytes.subarray(commandStart, commandEnd))
  }
}
