import { abortedBy, firstAborted, NO_SIGNALS, onAbort, type Signals } from '../../consensus/base/abort.ts'
import { RETRY_ELSEWHERE } from '../../consensus/codec/client-messages.ts'
import { MAX_GROUP_BYTES } from '../../consensus/codec/limits.ts'
import { encodeExpire, encodeOpen } from '../../consensus/execution/groups.ts'
import { ReadOrder } from '../../consensus/execution/read-order.ts'
import { Status } from '../../consensus/execution/results.ts'
import { WriteHolds } from '../../consensus/execution/write-holds.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { Congestion, costAt } from './congestion.ts'
import type { Connection, ConnectionResponse } from './connection.ts'
import { Failover, type FailoverOptions } from './failover.ts'
import {
  byConsistency,
  complete,
  inGroups,
  LOG,
  type PendingCommand,
  POP,
  RequestGroup,
  type RequestMode,
  readerOf,
} from './group.ts'
import type { Platform } from './platform.ts'
import { clientClosed, TransientError } from './retries.ts'
import { RequestStream } from './stream.ts'
import { Tokens } from './tokens.ts'
import type { ReplicaUrls } from './urls.ts'

/** A generous bound on the group header, the session and the command's length field. */
const GROUP_HEADROOM_BYTES = 256

/** Half of what a replica accepts in flight from one client, so that it never refuses a command for that reason. */
const MAX_IN_FLIGHT_BYTES = 8 << 20

/** The limit of the send queue; further commands are refused. */
const MAX_WAITING_BYTES = 64 << 20

/** The most request numbers that may be unacknowledged: half of what a replica permits. */
const MAX_WINDOW = 1 << 19

const NO_COMMAND = new Uint8Array(0)

const STALE: RequestMode = { consistency: 'stale', min: '' }
const TRANSACTION: RequestMode = { consistency: 'linearizable', min: '', transaction: true }

const TICK_MS = 50
const EXPIRE_TIMEOUT_MS = 500

export interface PipelineOptions extends FailoverOptions {
  /**
   * True for a session that the pipeline opens on demand and ends itself, or the name of a session. Null for none: a
   * write that may have been applied is then not retried.
   */
  readonly session: string | true | null
  readonly firstRequest: number
}

interface Reason {
  readonly code: ErrorCode
  readonly message: string
}

function byOrder(a: { readonly order: number }, b: { readonly order: number }): number {
  return a.order - b.order
}

/** The error of a command that gets no result. A pop keeps waiting after an abort, so it reports the abort only now. */
function failureOf(
  entry: PendingCommand,
  mayHaveRun: boolean,
  reason: Reason,
  Kind: typeof CommandError,
): CommandError {
  const outcome = mayHaveRun && !entry.reads ? 'unknown' : 'refused'
  // This must not check the signals: that of a lock can abort when it is read, which changes the open groups.
  const { outlasted } = entry
  return outlasted === undefined ? new Kind(reason.code, outcome, reason.message) : abortedBy(outlasted, outcome)
}

/**
 * Batches the commands of one event-loop turn into a group, sends it, and dispatches the results. Groups without a
 * response are retried on the next replica with the same request numbers.
 *
 * Reads that bypass the log need no session, and go in groups of their own, so they are not ordered with concurrent
 * writes. Each attempt of a write acknowledges the request numbers before the oldest group that has no result yet. A
 * failed command with such a number can then never run.
 */
export class Pipeline {
  readonly #options: PipelineOptions
  readonly #platform: Platform
  readonly failover: Failover
  /** The groups that go through the log in the current session; null while there is none. */
  #stream: RequestStream | null
  /** The commands of this turn that go through the log, those that do not, and their total size. */
  #logged: PendingCommand[] = []
  #reads: PendingCommand[] = []
  #batchedBytes = 0
  /** The number of calls so far. */
  #called = 0
  /** The groups to send that are not in the stream, oldest first unless {@link #isMixed}. */
  #waiting: RequestGroup[] = []
  /** Whether a retried group was queued behind newer ones. */
  #isMixed = false
  readonly #congestion: Congestion
  #pausing = false
  readonly #holds: WriteHolds
  readonly #order = new ReadOrder()
  /** The number of turns so far. */
  #turn = 0
  /** Whether {@link #logged} ends with reads of earlier turns, which a later write has moved into the log. */
  #hasMoved = false
  /** All groups that are not settled, and their size. */
  readonly #open = new Set<RequestGroup>()
  #openBytes = 0
  /** The open groups that go through the log without a session. No request numbers order them, so later writes wait. */
  readonly #unordered = new Set<RequestGroup>()
  #stopTicks: (() => void) | null = null
  #flushing = false
  readonly #tokens = new Tokens()
  /** The staleness of the response that is being dispatched. */
  ageMs: number | null = null
  /** Commands that wait until a session of the pipeline's own is open. */
  #held: PendingCommand[] = []
  #opening = false
  #closing: Promise<void> | null = null
  #drained: (() => void) | null = null
  /** Why nothing can be sent any more; see {@link abandon}. */
  #abandoned: Reason | null = null

  constructor(urls: ReplicaUrls, options: PipelineOptions, platform: Platform) {
    this.#options = options
    this.#platform = platform
    this.#congestion = new Congestion(MAX_IN_FLIGHT_BYTES, () => platform.random())
    const { session, firstRequest, ...failover } = options
    this.#holds = new WriteHolds(platform, options.requestTimeoutMs)
    this.#stream = typeof session === 'string' ? new RequestStream(session, firstRequest) : null
    this.failover = new Failover(urls, failover, platform, {
      wanted: () => this.#open.size > 0,
      up: () => this.#pump(),
      notReady: (connection) => this.#onNotReady(connection),
      rejected: (why) => this.#onRejected(why),
    })
  }

  /**
   * Sends one command, batched with the others of this turn. `parse` receives its result as a view that is valid until
   * it returns; if it throws, the call rejects.
   * @param reads whether the command is read-only
   * @param mode the consistency mode; modes other than `log` apply only to reads
   */
  execute<Result>(
    command: Uint8Array,
    reads: boolean,
    mode: RequestMode,
    parse: (result: Uint8Array) => Result,
    signals: Signals = NO_SIGNALS,
  ): Promise<Result> {
    const refusal = this.#refusalOf(command, signals)
    if (refusal !== null) return Promise.reject(refusal)
    if (reads) return this.#batch(command, true, mode, parse, signals)
    return this.#order.write(() => {
      this.#flushMoved()
      return this.#batch(command, false, mode, parse, signals)
    })
  }

  /** Like {@link execute} for a read with the mode `log`, but it bypasses the log if that changes no order. */
  readInOrder<Result>(command: Uint8Array, parse: (result: Uint8Array) => Result, signals: Signals): Promise<Result> {
    // The application counts the request numbers of a named session, so timing must not decide whether a read uses one.
    if (typeof this.#options.session === 'string') return this.execute(command, true, LOG, parse, signals)
    const refusal = this.#refusalOf(command, signals)
    if (refusal !== null) return Promise.reject(refusal)
    const [turn, deadlineMs] = [this.#turn, this.#platform.now() + this.#options.requestTimeoutMs]
    return this.#order.read((isLogged) => {
      const aborted = firstAborted(signals)
      if (aborted !== undefined) return Promise.reject(abortedBy(aborted, 'refused'))
      if (turn === this.#turn) this.#flushMoved()
      else this.#hasMoved = true
      return this.#batch(command, true, isLogged ? LOG : TRANSACTION, parse, signals, deadlineMs)
    })
  }

  /** Gives the reads of {@link #hasMoved} their own group, since a read-only cluster refuses any group with a write. */
  #flushMoved(): void {
    if (this.#hasMoved) this.#flushLogged()
    this.#hasMoved = false
  }

  #batch<Result>(
    command: Uint8Array,
    reads: boolean,
    mode: RequestMode,
    parse: (result: Uint8Array) => Result,
    signals: Signals,
    deadlineMs = this.#platform.now() + this.#options.requestTimeoutMs,
  ): Promise<Result> {
    return new Promise<Result>((resolve, reject) => {
      const stopListening = signals.length === 0 ? null : onAbort(signals, this.#abort)
      const fail = (error: CommandError) => {
        entry.isAwaited = false
        stopListening?.()
        reject(error)
      }
      const done = (result: Uint8Array) => {
        stopListening?.()
        try {
          resolve(parse(result))
        } catch (error) {
          reject(error as Error)
        }
      }
      const batch = mode.consistency === 'log' ? this.#logged : this.#reads
      const entry = { command, reads, mode, order: this.#called++, deadlineMs, signals, isAwaited: true, done, fail }
      batch.push(entry)
      this.#batchedBytes += command.length
      this.#flushSoon()
    })
  }

  /**
   * Makes later writes wait for the start of a watch, for a limited time. The returned function ends the wait, and
   * returns whether all of them have waited until then.
   */
  holdWrites(): () => boolean {
    const release = this.#holds.add(this.#called)
    return () => {
      this.#flushSoon()
      return release()
    }
  }

  /** A token that names every write whose response has arrived, so that a read can wait for them. It may be empty. */
  get token(): string {
    return this.#tokens.token
  }

  /** Waits for the calls that have neither ended nor been aborted, ends the session, and closes the connection. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  /** Fails all commands that are not in flight, now and from now on, because no replica will accept them. */
  abandon(reason: Reason): void {
    this.#abandoned = reason
    this.#advance()
  }

  /**
   * Fails the commands of an aborted signal. Those that certainly have not run are withdrawn, like refused ones. The
   * others keep their request numbers and are retried as usual, so that later writes still take effect after them.
   * Withdrawing such a command would give its request number, which a replica may have seen, to another command. A pop
   * that may have run does not fail yet, because the element that it has removed would be lost.
   */
  readonly #abort = (signal: AbortSignal): void => {
    const isAborted = ({ signals }: PendingCommand) => signals?.includes(signal) === true
    const withdraw = (entries: readonly PendingCommand[]) => {
      for (const entry of entries) if (isAborted(entry)) entry.fail(abortedBy(signal, 'refused'))
      return entries.filter((entry) => !isAborted(entry))
    }
    // With a named session, the application counts one request number per write. So number the batched writes first: an
    // aborted write then uses up its number, however early the abort comes.
    if (typeof this.#options.session === 'string') this.#flushLogged()
    this.#held = withdraw(this.#held)
    this.#logged = withdraw(this.#logged)
    this.#reads = withdraw(this.#reads)
    this.#batchedBytes = [...this.#logged, ...this.#reads].reduce((sum, { command }) => sum + command.length, 0)
    for (const group of [...this.#open]) {
      const aborted = group.entries.filter(isAborted)
      const { mayHaveRun } = group
      if (aborted.length > 0 && !mayHaveRun) this.#replace(group, group.without(isAborted))
      for (const entry of aborted) {
        if (mayHaveRun && entry.mode === POP) this.#limitWait(entry, signal)
        else entry.fail(abortedBy(signal, mayHaveRun && !entry.reads ? 'unknown' : 'refused'))
      }
    }
    this.#waiting = this.#waiting.filter(({ settled }) => !settled)
    // Do not send at once: other listeners of the signal may abort more commands, which must not be sent first.
    this.#flushSoon()
  }

  #limitWait(pop: PendingCommand, signal?: AbortSignal): void {
    pop.outlasted ??= signal
    pop.endMs ??= this.#platform.now() + this.#options.requestTimeoutMs
  }

  #flushSoon(): void {
    if (this.#flushing) return
    this.#flushing = true
    this.#platform.soon(() => this.#flush())
  }

  async #close(): Promise<void> {
    const entries = [this.#logged, this.#held, ...[...this.#open].map(({ entries }) => entries)].flat()
    for (const entry of entries) if (entry.mode === POP) this.#limitWait(entry)
    if (!this.#isDrained) {
      await new Promise<void>((resolve) => {
        this.#drained = resolve
      })
    }
    this.#giveUp(() => true, clientClosed)
    await this.#expire()
    this.failover.close()
  }

  /** Whether no caller waits for a result. */
  get #isDrained(): boolean {
    if (this.#flushing || this.#logged.length + this.#held.length > 0) return false
    for (const { entries } of this.#open) if (entries.some(({ isAwaited }) => isAwaited)) return false
    return true
  }

  #refusalOf(command: Uint8Array, signals: Signals): CommandError | null {
    const aborted = firstAborted(signals)
    if (aborted !== undefined) return abortedBy(aborted, 'refused')
    const refused = (code: ErrorCode, message: string) => new CommandError(code, 'refused', message)
    if (this.#abandoned !== null) return refused(this.#abandoned.code, this.#abandoned.message)
    if (this.#closing !== null) return clientClosed()
    const max = MAX_GROUP_BYTES - GROUP_HEADROOM_BYTES
    if (command.length > max) return refused(ErrorCode.tooLarge, `command too large: the limit is ${max} bytes`)
    const waitingBytes = this.#openBytes - (this.failover.current?.outstandingBytes ?? 0)
    const full = waitingBytes + this.#batchedBytes + command.length > MAX_WAITING_BYTES
    const window = this.#stream?.window ?? 0
    if (full || window + this.#held.length + this.#logged.length >= MAX_WINDOW) {
      return refused(ErrorCode.busy, 'too many commands are waiting')
    }
    return null
  }

  #flush(): void {
    this.#flushing = false
    this.#turn++
    const reads = this.#reads
    this.#reads = []
    for (const { command } of reads) this.#batchedBytes -= command.length
    this.#flushLogged()
    for (const alike of byConsistency(reads)) for (const some of inGroups(alike)) this.#wait(new RequestGroup(some))
    this.#advance()
  }

  /** Without a session, commands accumulate while a write is open, and then form the next group together. */
  #flushLogged(): void {
    const logged = this.#logged
    const mustWait = this.#options.session === null && logged.some(({ reads }) => !reads)
    if (mustWait) for (const { writes } of this.#unordered) if (writes) return
    this.#logged = []
    for (const { command } of logged) this.#batchedBytes -= command.length
    this.#number(logged)
  }

  /** Assigns request numbers as soon as there is a session; reads need none. */
  #number(entries: readonly PendingCommand[]): void {
    const isOpen = this.#stream !== null || this.#options.session !== true
    if (isOpen || (this.#held.length === 0 && entries.every(({ reads }) => reads))) {
      for (const some of inGroups(entries)) this.#wait(this.#stream?.add(some) ?? new RequestGroup(some))
    } else {
      // No spread: there may be more entries than a call accepts as arguments.
      for (const entry of entries) this.#held.push(entry)
      this.#openSession()
    }
  }

  /** Opening a session is safe to retry: an unused session expires. */
  #openSession(): void {
    if (this.#opening) return
    this.#opening = true
    const { order, deadlineMs } = this.#held[0] as PendingCommand
    const opening: PendingCommand = {
      command: NO_COMMAND,
      reads: true,
      mode: LOG,
      order,
      deadlineMs,
      isAwaited: false,
      done: (name) => {
        this.#stream = new RequestStream(name.slice(), 1)
        this.#release(this.#held, () => false)
      },
      fail: (error) => {
        const nowMs = this.#platform.now()
        const isLost = ({ reads, deadlineMs }: PendingCommand) =>
          error.code === ErrorCode.timeout ? deadlineMs <= nowMs : !(reads && error.code === ErrorCode.readOnly)
        this.#release(this.#held, isLost, error)
      },
    }
    this.#wait(new RequestGroup([opening], null, 0, encodeOpen()))
  }

  /** Resumes the commands that waited for the session to open, or fails them with its error. */
  #release(held: readonly PendingCommand[], fails: (entry: PendingCommand) => boolean, error?: CommandError): void {
    this.#opening = false
    this.#held = []
    for (const entry of held) if (error !== undefined && fails(entry)) entry.fail(error)
    this.#number(held.filter((entry) => !fails(entry)))
  }

  /** Queues a group, which must be in the stream already if it has a session. Groups leave in the order of calls. */
  #wait(group: RequestGroup): void {
    if (!this.#open.has(group)) this.#openBytes += group.bytes.length
    this.#open.add(group)
    this.#stopTicks ??= this.#platform.every(TICK_MS, () => this.#tick())
    if (group.session !== null) return
    if (group.mode.consistency === 'log') this.#unordered.add(group)
    const last = this.#waiting.at(-1)
    if (last !== undefined && group.order < last.order) this.#isMixed = true
    this.#waiting.push(group)
  }

  #pump(): void {
    if (this.#abandoned !== null) return this.#failUnsent(this.#abandoned)
    const connection = this.failover.current
    if (connection === null) {
      if (this.#open.size > 0) this.failover.want()
      return
    }
    while (this.#open.size > 0 && !connection.closed) {
      if (this.#pauses() || costAt(connection) > this.#congestion.limitBytes) return
      const group = this.#takeNext(connection)
      if (group === undefined) return
      group.connection = connection
      group.sentMs = this.#platform.now()
      this.#congestion.sent(group.sentMs)
      // A `maxAgeMs` of 0 is not sent, so the replica would not refuse a write. A stale read does, so try that first.
      const isCheck = group.mayWrite && !group.mode.maxAgeMs
      const asked = isCheck ? STALE : { ...group.mode, tokens: true, ordered: group.session !== null }
      connection.send(group.bytes, (response) => this.#onResponse(group, connection, response, isCheck), asked)
    }
  }

  /** Dequeues the oldest group that may be sent now. Without a session, only one group of writes is in flight. */
  #takeNext(connection: Connection): RequestGroup | undefined {
    if (this.#isMixed) this.#waiting.sort(byOrder)
    this.#isMixed = false
    const [waiting] = this.#waiting
    const next = this.#unordered.size === 0 ? this.#stream?.peek(connection) : undefined
    if (next !== undefined && (waiting === undefined || next.order < waiting.order) && !this.#isHeld(next)) {
      this.#stream?.take(next)
      return next
    }
    const mustWait = waiting?.writes && [...this.#unordered].some((group) => group.connection !== null && group.writes)
    if (!mustWait && (waiting === undefined || !this.#isHeld(waiting))) return this.#waiting.shift()
    const at = this.#waiting.findIndex(({ writes }) => !writes)
    return at < 0 ? undefined : this.#waiting.splice(at, 1)[0]
  }

  /** Whether the group must wait for the start of a watch. This is checked again every {@link TICK_MS}. */
  #isHeld(group: RequestGroup): boolean {
    return group.writes && !this.#holds.admit((group.entries.at(-1) as PendingCommand).order)
  }

  /** Whether sending is paused. If so, schedules the next attempt. */
  #pauses(): boolean {
    const pauseMs = this.#congestion.pauseMs(this.#platform.now())
    if (pauseMs <= 0) return false
    if (this.#pausing) return true
    this.#pausing = true
    this.#platform.after(pauseMs, () => {
      this.#pausing = false
      this.#pump()
    })
    return true
  }

  #onResponse(group: RequestGroup, connection: Connection, response: ConnectionResponse, isCheck: boolean): void {
    group.connection = null
    if (!group.settled) {
      if (response.outcome === 'done' && isCheck) {
        group.mayWrite = false
        this.#wait(group)
      } else if (response.outcome === 'done') {
        this.#tokens.record(connection, response.token, group.mode.min)
        this.ageMs = response.ageMs
        this.#onDone(group, response.results)
      } else if (response.outcome === 'refused') this.#onRefused(group, connection, response)
      else this.#onUnknown(group, connection, response)
    }
    this.#advance()
  }

  #onDone(group: RequestGroup, results: Uint8Array): void {
    const { entries, mayBeApplied } = group
    const reader = readerOf(results, entries.length)
    if (reader instanceof EpaxosError) {
      group.mayBeApplied = true
      return this.#fail(group, reader)
    }
    const mayRenew = this.#options.session === true && !mayBeApplied
    // An earlier process may have sent the same numbers of a named session.
    const mayBeRetry = mayBeApplied || typeof this.#options.session === 'string'
    const parts: RequestGroup[] = []
    let count = 0
    for (; reader.next(); count++) {
      const [entry, { status }] = [entries[count] as PendingCommand, reader]
      if (status === Status.deferred || (status === Status.expired && mayRenew)) break
      if (this.#retriesAlone(group, entry, status)) parts.push(group.part(count, count + 1, true))
      else if (status === Status.expired && entry.reads && group.session !== null) this.#wait(new RequestGroup([entry]))
      else complete(entry, reader, mayBeRetry, this.#options.session === true)
    }
    if (count > 0) {
      this.failover.resetBackoff()
      this.#congestion.done(group.bytes.length)
      this.#streamOf(group)?.markUsed(group.first + count)
    }
    if (count === entries.length) return this.#replace(group, parts, true)
    const rest = count === 0 ? group : group.part(count, entries.length)
    rest.isDeferred = true
    this.#replace(group, [...parts, rest])
    if (reader.status === Status.expired && this.#stream?.groups[0] === rest) this.#renew(this.#stream)
  }

  /** The session has expired before its oldest open command ran, so none has run. All move to a new session. */
  #renew({ groups }: RequestStream): void {
    this.#stream = null
    for (const group of groups) this.#settle(group)
    this.#number(groups.flatMap(({ entries }) => entries))
  }

  /**
   * Whether to retry a command alone because its result did not fit into a shared response. That is safe for reads and
   * for commands with a session.
   */
  #retriesAlone(group: RequestGroup, entry: PendingCommand, status: Status): boolean {
    const mayFit = status === Status.crowded || (status === Status.omitted && group.entries.length > 1)
    return mayFit && (entry.reads || group.session !== null)
  }

  #onRefused(group: RequestGroup, connection: Connection, refusal: Reason): void {
    group.refusal = refusal
    const { length } = group.entries
    if (refusal.code === ErrorCode.busy) {
      this.#replace(group, [group])
      const cost = costAt(connection) + group.bytes.length
      if (this.#congestion.refused(cost, group.sentMs, this.#platform.now())) this.failover.avoid(connection)
    } else if (RETRY_ELSEWHERE.includes(refusal.code)) {
      this.#replace(group, [group])
      this.failover.avoid(connection)
    } else if (length === 1 || (refusal.code === ErrorCode.readOnly && group.isNew)) {
      this.#fail(group, refusal)
    } else {
      // One command caused the refusal: bisect the group to find it, so that the others succeed.
      this.#replace(group, [group.part(0, length >>> 1), group.part(length >>> 1, length)])
    }
  }

  /** Handles an unknown outcome. Fails over if the connection broke, or the group timed out there twice. */
  #onUnknown(group: RequestGroup, connection: Connection, { code, message }: Reason): void {
    group.mayBeApplied = true
    this.#streamOf(group)?.markUsed(group.end)
    // The replica may still be working on the group, as over a slow network. A retry there waits for the first attempt,
    // whereas a retry on another replica would be replicated again.
    const mayRetryHere = code === ErrorCode.timeout && !connection.closed && group.lateAt !== connection
    group.lateAt = connection
    if (!mayRetryHere || this.#options.session === null) this.failover.avoid(connection)
    if (group.session !== null || group.entries.every(({ reads }) => reads)) return this.#replace(group, [group])
    this.#settle(group)
    const reads = group.entries.filter((entry) => entry.reads)
    if (reads.length > 0) this.#wait(new RequestGroup(reads))
    for (const entry of group.entries) if (!entry.reads) entry.fail(new TransientError(code, 'unknown', message))
  }

  /** With a session, pending requests are retried elsewhere immediately; without one, they may still complete. */
  #onNotReady(connection: Connection): void {
    if (this.#options.session === null) this.failover.avoid(connection)
    else connection.close()
  }

  /** Fails the queued commands, because no replica will accept a connection. */
  #onRejected(why: Reason): void {
    const isQueued = ({ connection }: RequestGroup) => connection === null
    // `#giveUp` tries to send again, which calls this method again. The condition ends that recursion.
    if ([...this.#open].some(isQueued)) this.#giveUp(isQueued, () => why)
  }

  #tick(): void {
    const nowMs = this.#platform.now()
    this.#giveUp(
      (group) => group.deadlineMs <= nowMs && !this.#keepsForPop(group, nowMs),
      (group) => this.#timeoutReason(group),
      TransientError,
    )
  }

  /**
   * Whether a group stays beyond its deadline, because it may have run a pop whose caller still waits. It is then
   * retried unchanged, so that its session returns the element. The other calls of such a group are failed here.
   */
  #keepsForPop(group: RequestGroup, nowMs: number): boolean {
    const waits = ({ mode, endMs = Number.POSITIVE_INFINITY }: PendingCommand) => mode === POP && nowMs < endMs
    if (!group.mayHaveRun || !group.entries.some(waits)) return false
    for (const entry of group.entries) {
      if (entry.isAwaited && !waits(entry))
        entry.fail(failureOf(entry, true, this.#timeoutReason(group), TransientError))
    }
    return true
  }

  /** Fails the matching groups and frees their queue space, whether or not there is a connection. */
  #giveUp(isLost: (group: RequestGroup) => boolean, why: (group: RequestGroup) => Reason, Kind = CommandError): void {
    const lost = [...this.#open].filter(isLost)
    for (const group of lost) this.#fail(group, why(group), Kind)
    if (lost.length > 0) this.#waiting = this.#waiting.filter(({ settled }) => !settled)
    this.#advance()
  }

  #failUnsent(reason: Reason): void {
    for (const group of this.#open) if (group.connection === null) this.#fail(group, reason)
    this.#waiting = []
    if (this.#open.size === 0 && this.#logged.length > 0) this.#flushSoon()
  }

  #advance(): void {
    if (this.#logged.length > 0 && !this.#flushing) this.#flushLogged()
    this.#pump()
    if (this.#drained !== null && this.#isDrained) this.#drained()
  }

  #timeoutReason(group: RequestGroup): Reason {
    const { requestTimeoutMs } = this.#options
    const { refusal, mayHaveRun } = group
    const { rejection } = this.failover
    if (rejection?.code === ErrorCode.unauthorized) return rejection
    if (mayHaveRun) return { code: ErrorCode.timeout, message: `no response within ${requestTimeoutMs} ms` }
    if (refusal !== null) return refusal
    if (this.#congestion.busy)
      return { code: ErrorCode.busy, message: `not sent within ${requestTimeoutMs} ms: replicas are busy` }
    const why = this.failover.lastError?.message ?? 'too many commands were queued ahead of it'
    return { code: ErrorCode.timeout, message: `not sent within ${requestTimeoutMs} ms: ${why}` }
  }

  #fail(group: RequestGroup, reason: Reason, Kind = CommandError): void {
    const { mayHaveRun } = group
    if (mayHaveRun) this.#streamOf(group)?.markUsed(group.end)
    this.#replace(group, [])
    for (const entry of group.entries) entry.fail(failureOf(entry, mayHaveRun, reason, Kind))
  }

  #streamOf({ session }: RequestGroup): RequestStream | null {
    return session === null ? null : this.#stream
  }

  /**
   * Queues the group again, or settles it and queues some of its parts.
   * @param hasRun whether the group has used all its request numbers, so that those in flight behind it can run
   */
  #replace(group: RequestGroup, parts: readonly RequestGroup[], hasRun = false): void {
    this.#streamOf(group)?.replace(group, parts, hasRun)
    for (const part of parts) this.#wait(part)
    if (parts[0] !== group) this.#settle(group)
  }

  /** The caller must complete the commands of the group. */
  #settle(group: RequestGroup): void {
    group.settled = true
    this.#open.delete(group)
    this.#unordered.delete(group)
    this.#openBytes -= group.bytes.length
    if (this.#open.size > 0) return
    this.#stopTicks?.()
    this.#stopTicks = null
  }

  /** Ends the session. Best effort: a session that is left open uses little memory. */
  #expire(): Promise<void> {
    const connection = this.failover.current
    if (this.#stream === null || this.#options.session !== true || connection === null) return Promise.resolve()
    const expiry = encodeExpire(this.#stream.session)
    return new Promise((resolve) => {
      const timer = this.#platform.after(EXPIRE_TIMEOUT_MS, resolve)
      connection.send(expiry, () => {
        timer.cancel()
        resolve()
      })
    })
  }
}
