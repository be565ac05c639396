import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import { type Account, type MemoryBudget, TLS_BYTES } from '../../../consensus/flow/memory-budget.ts'
import { MIN_QUANTUM_WORK } from '../../../consensus/flow/work.ts'
import { plainHost } from '../../../consensus/node/base/addresses.ts'
import type { DrainStage } from '../../../consensus/node/base/drain.ts'
import { OUTAGE_SILENCE_MS } from '../../../consensus/node/base/requests.ts'
import { ErrorCode } from '../../../core/base/errors.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { CallContext, Port } from '../planning/call.ts'
import { CallRecorder, PendingCall } from '../planning/call-recorder.ts'
import { planOf } from '../planning/execute.ts'
import type { FollowUp, PlanGroup } from '../planning/group.ts'
import { alone, type Plan, refused } from '../planning/plan.ts'
import {
  type Args,
  CHUNK_BYTES,
  COPIES,
  MAX_COMMAND_BYTES,
  Parser,
  RespProtocolError,
  SKIPPED,
} from '../resp/parser.ts'
import { RedisSession, type Wire } from '../state/session.ts'
import { type Flight, retained } from './flight.ts'
import { Output } from './output.ts'
import { Pipeline } from './pipeline.ts'
import type { Requesters } from './requesters.ts'

/**
 * While a group is in flight, up to this much input is buffered for the next one. A connection that has had to wait
 * reads twice as much, to see whether its client has closed it.
 */
const READ_AHEAD_BYTES = 1 << 20

/** While a client has this many bytes of unread replies, its next group waits. */
const MAX_UNREAD_BYTES = 4 << 20

/** What a connection reserves at a time for input or replies whose size it cannot know in advance. */
const STEP_BYTES = 4 * CHUNK_BYTES

/** What it reserves for a large group, or for one step of a command that collects its reply. */
const GROUP_BYTES = 1 << 20

/** How long a connection that closes gracefully may take to send its output. */
const LEAVE_MS = 10_000

/** The limit on a subscriber's unread messages; beyond it, the subscriber is disconnected, as in Redis. */
const MAX_PUSHED_BYTES = 32 << 20

/** Processing input and writing replies each yield to the next turn after this long. */
const TURN_MS = 5

/** This much input needs no quantum before the client has logged in. */
const LOGIN_BYTES = 4 << 10

/** A replica that refuses for this long what other replicas may accept disconnects its clients. */
const REFUSING_MS = 1000

/** The error codes with which another replica may still accept the command. */
const ELSEWHERE: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.diskFull]

/** After the server half-closes a connection, the client has this long to close its end. */
export const CLOSE_MS = 1000

/** A drain takes a connection for idle if it has had no request for this long. */
const IDLE_MS = 50

/** How often a paused socket is probed. */
const PROBE_MS = 1000

const NO_REPLY: Plan = alone(() => {})

/** The byte stream of one client, which may be half open: TCP, TLS, or the simulator's. */
export type ClientSocket = Duplex & Pick<Socket, 'localAddress' | 'remoteAddress' | 'remotePort'>

export interface RedisConnectionOptions {
  readonly port: Port
  readonly requesters: Requesters
  /** See {@link RedisSession.number}. */
  readonly number: number
  /** The client's address, `HOST:PORT`. */
  readonly address: string
  /** The shared reply buffer; it is empty between calls. */
  readonly out: RespWriter
  /** Called when there is output to {@link RedisConnection.flush}. */
  readonly wrote: () => void
  /** Flushes all connections that have written. */
  readonly flush: () => void
  /** Called when the client is disconnected to free its memory, which has this size. */
  readonly cutOff: (bytes: number) => void
  /** Called with an unexpected error, after which the connection closes. */
  readonly failed: (error: Error) => void
}

/**
 * One client connection. It plans all commands received so far as one group, whenever its {@link Pipeline} accepts
 * another, and writes the replies in order.
 *
 * All that it holds counts towards the memory budget of the replica. It reserves a large amount before it allocates it
 * (`#reserve`), and after each event it reports what it really holds (`#count`).
 */
export class RedisConnection implements Wire {
  readonly session: RedisSession
  readonly #socket: ClientSocket
  readonly #options: RedisConnectionOptions
  readonly #runtime: Runtime
  readonly #budget: MemoryBudget
  readonly #account: Account
  readonly #parser: Parser
  readonly #output: Output
  readonly #recorder: CallRecorder
  /** The contexts for the first command of a group, for those behind a write, and for the others. */
  readonly #first: CallContext
  readonly #logging: CallContext
  readonly #other: CallContext
  readonly #pipeline: Pipeline
  /** The next command, if it cannot be planned until the earlier ones have their replies. */
  #pendingArgs: Args | null = null
  /** Nothing is processed until a later turn of the event loop. */
  #isYielding = false
  /** No group is submitted until the replica reports the end of an epoch change. Replies are still written. */
  #awaitsEpoch = false
  #isWorking = false
  /** The work of the quantum that the scheduler has just granted; 0 if there is none. */
  #quantumWork = 0
  /** The replies of a partly written group. They are held back, so that no pub/sub message comes between them. */
  #begun: Uint8Array[] = []
  #begunBytes = 0
  #disconnectTimer: Timer | null = null
  #dismissTimer: Timer | null = null
  #settleTimer: Timer | null = null
  /** Whether the event loop has just polled for I/O, so that a client which has left is known to have. */
  #hasPolled = false
  /** The rest of the replies of a group, while they wait for the budget. */
  #unwritten: Generator<void, FollowUp | null> | null = null
  /** Whether the next command waits for the budget. */
  #lacksMemory = false
  /** The size of the last reservation, including what was reserved for it before. */
  #wantedBytes = 0
  #isPaused = false
  #probeTimer: Timer | null = null
  /** The stage of the replica's drain or of a dismissal, and when replies were last sent during it, in ms. */
  #stage: DrainStage | null = null
  #repliedMs = 0

  constructor(socket: ClientSocket, options: RedisConnectionOptions) {
    this.#socket = socket
    this.#options = options
    this.#runtime = options.port.runtime
    this.session = new RedisSession(options.number, options.address, this, options.port.accounts.anonymous)
    this.session.host = plainHost(socket.localAddress ?? '')
    this.session.sinceMs = this.session.lastMs = this.#runtime.now()
    const { port } = options
    this.#budget = port.replica.budget
    this.#account = this.#budget.open({
      extraBytes: socket instanceof TLSSocket ? TLS_BYTES : 0,
      pinnedBytes: () => this.#pinnedBytes,
      disconnect: () => this.#cutOff(),
    })
    this.#parser = new Parser(this.#budget.smallBytes)
    this.#output = new Output(socket, () => this.#count())
    this.#recorder = new CallRecorder(port, this.session, options.out)
    this.#first = { session: this.session, port, isFirst: true, isQueued: false, logsMessages: false }
    this.#other = { ...this.#first, isFirst: false }
    this.#logging = { ...this.#other, logsMessages: true }
    this.#pipeline = new Pipeline(port, this.#account, {
      repliesAtOnce: ({ isLong }) => this.#mayReply && !isLong,
      responded: (flight) => this.#onResponse(flight),
      resume: () => {
        this.#probe()
        this.#advance()
      },
      guard: (act) => this.#guard(act),
      lostOrder: () => this.#closeWhenIdle(),
    })
    socket.on('data', (chunk) => {
      port.statistics.inputBytes += chunk.length
      if (this.session.isClosing) return
      this.session.lastMs = this.#runtime.now()
      this.#account.flow.received(chunk.length)
      this.#parser.push(chunk)
      this.#advance()
    })
    socket.on('drain', () => {
      this.#output.resume()
      this.#count()
      this.#advance()
    })
    socket.on('end', () => {
      this.session.hasEnded = true
      this.session.endWait?.('gone')
      const { retries } = this.#pipeline
      retries.hasEnded = true
      this.#account.end(this.#runtime.now() - this.session.lastMs)
      // The client may have written elsewhere since, so the writes that have waited must not run.
      if (retries.hasWaited && this.#account.hasEndedLate) this.hangUp()
      else this.#advance()
    })
    socket.once('close', () => {
      this.session.hasEnded = true
      this.session.endWait?.('gone')
      this.#account.end(this.#runtime.now() - this.session.lastMs)
      this.#account.close()
      // A timer would retain all that the budget has just stopped counting.
      this.#probeTimer?.cancel()
      this.#disconnectTimer?.cancel()
      this.#dismissTimer?.cancel()
      this.#settleTimer?.cancel()
      this.#output.clear()
      this.#guard(() => this.#pipeline.abort())
    })
  }

  /** Writes the pending output to the socket. */
  flush(): void {
    if (this.#socket.destroyed || this.#socket.writableEnded) return this.#output.clear()
    this.#options.port.statistics.outputBytes += this.#output.addedBytes
    this.#output.flush()
    if (this.#socket.writableLength > CHUNK_BYTES && !this.session.isAdmitted) return this.#cutOff()
    if (this.#stage === 'busy' && this.#isBetweenRequests) this.session.isClosing = true
    if (this.session.isClosing && !this.#pipeline.isBusy) this.leave()
    this.#count()
  }

  /** Sends an out-of-band message. A client that does not read its messages is disconnected. */
  push(bytes: Uint8Array): void {
    const output = this.#output
    this.#send(bytes)
    if (output.unreadBytes + output.addedBytes > MAX_PUSHED_BYTES) this.#cutOff()
    else if (output.addedBytes > STEP_BYTES) this.flush()
    else this.#count()
  }

  close(): void {
    this.#account.close()
    // The pending output may contain a popped element.
    if (this.#output.addedBytes > 0) this.flush()
    this.session.isClosing = true
    this.#socket.destroy()
    this.#output.clear()
  }

  /** Disconnects the client to free its memory. */
  #cutOff(): void {
    this.#options.cutOff(this.#heldBytes)
    this.close()
  }

  /** The memory held for this client, in bytes: its input, commands, session and output. */
  get #heldBytes(): number {
    // A paused socket still reads until its own buffer is full.
    const socketBytes = this.#isPaused ? Math.max(this.#socket.readableLength, CHUNK_BYTES) : 0
    const outputBytes = this.#begunBytes + this.#output.heldBytes
    return socketBytes + this.#parser.heldBytes + this.#pipeline.heldBytes + this.session.heldBytes + outputBytes
  }

  /** See `BudgetClient.pinnedBytes`. All that has piled up behind unread output or a blocking command counts. */
  get #pinnedBytes(): number {
    const { heldBytes, commandBytes, endWait } = this.session
    if ((this.#isIdle && !this.#isWorking) || this.#isUnread || endWait !== null) return this.#account.bytes
    return heldBytes - commandBytes + this.#output.heldBytes + Math.max(this.#parser.waiting - 2 * READ_AHEAD_BYTES, 0)
  }

  /** Returns whether this much is reserved beyond what is held. If not, the connection advances when it is. */
  #reserve(bytes: number, bodyBytes = 0): boolean {
    this.#wantedBytes = bytes
    return this.#account.reserve(this.#heldBytes + bytes - this.#account.bytes, () => this.#advance(), bodyBytes)
  }

  /** Adjusts the account in the budget to what is held. It may disconnect any client, including this one. */
  #count(): void {
    const surplusBytes = this.#account.bytes - this.#heldBytes
    if (surplusBytes < 0) this.#account.take(-surplusBytes)
    else if (surplusBytes > 0) this.#account.release(Math.max(surplusBytes - this.#keptBytes, 0))
  }

  /** How much of an unused reservation is kept. An unfinished request keeps it, because it could not finish without. */
  get #keptBytes(): number {
    const stepBytes = this.#parser.hasReservation || this.#isBuffering ? STEP_BYTES : 0
    const bytes = this.#budget.isSpent && this.#isCollecting ? COPIES * MAX_COMMAND_BYTES : stepBytes
    // A reservation that waits asks only for what it lacks.
    return this.#account.isWaiting ? Math.max(this.#wantedBytes, bytes) : bytes
  }

  /** Whether a transaction is being queued, or a command collects its reply in several steps. */
  get #isCollecting(): boolean {
    const { queue, commandBytes, endWait } = this.session
    return queue !== null || (commandBytes > 0 && endWait === null)
  }

  #send(bytes: Uint8Array): void {
    if (this.#output.addedBytes === 0) this.#options.wrote()
    this.#output.add(bytes)
  }

  /** Closes the connection gracefully: pending output is sent, within the given time. */
  leave(timeoutMs = LEAVE_MS): void {
    this.session.isClosing = true
    this.#output.resume(Number.POSITIVE_INFINITY)
    closeGracefully(this.#socket, timeoutMs, this.#runtime)
  }

  /** Closes the connection after the replies that it has begun. No waiting input runs, and open pops are put back. */
  hangUp(): void {
    this.#guard(() => {
      // A client that gets no reply to its long command would resend it for ever.
      while (this.#unwritten !== null && this.#pipeline.first?.group.onlyPops === false && this.#reserve(STEP_BYTES))
        this.#write(this.#unwritten)
    })
    this.flush()
    this.leave()
    this.session.endWait?.('gone')
    this.#guard(() => this.#pipeline.abort())
  }

  /**
   * Hangs up in an outage. The writes in flight that are applied within a request timeout get their replies first,
   * because many clients would send them again. A replica that is cut off cannot learn their outcomes.
   */
  giveUp(isCutOff: boolean): void {
    const pipeline = this.#pipeline
    if (pipeline.isSettling) return
    if (isCutOff || !pipeline.hasWrites) return this.hangUp()
    pipeline.isSettling = this.session.isClosing = true
    this.#settleTimer = this.#runtime.after(this.#options.port.replica.requestTimeoutMs, () => this.hangUp()).unref()
    this.#read()
  }

  /** Whether the replica has given up its clients, or is about to. */
  readonly #isOutage = (): boolean =>
    this.#pipeline.isSettling || this.#options.port.replica.notReady?.kind === 'paused'

  /** Closes the connection if this stage of a drain allows it now. Returns whether the stage need not wait for it. */
  drain(stage: DrainStage): boolean {
    const { session } = this
    if (stage === 'put-backs') return !this.#pipeline.awaitsPop
    if (!this.#socket.writable) return true
    this.#stage = stage
    session.isDismissed = true
    // A blocking command whose attempt is in flight gets its job.
    if (this.#pipeline.first?.group.commands.length === 0) session.endWait?.('gone')
    const isIdle = this.#runtime.now() - Math.max(session.lastMs, this.#repliedMs) >= IDLE_MS && this.#isBetweenRequests
    if (session.isClosing || stage === 'all' || (isIdle && stage !== 'workers')) this.#closeWhenIdle()
    return stage === 'workers' && !session.isWorker
  }

  /** Drains this connection alone. In the second half of the time, no further request is read. */
  dismiss(): void {
    const { requestTimeoutMs } = this.#options.port.replica
    const endMs = this.#runtime.now() + requestTimeoutMs
    const step = () => {
      const leftMs = endMs - this.#runtime.now()
      if (!this.#socket.writable) return
      if (leftMs <= 0) return this.close()
      this.#dismissTimer = this.#runtime.after(Math.min(IDLE_MS, leftMs), step).unref()
      this.drain(2 * leftMs > requestTimeoutMs ? 'busy' : 'all')
    }
    // The caller may be planning a command of this connection.
    this.#dismissTimer ??= this.#runtime.after(0, step).unref()
  }

  /** Whether the client awaits no reply, and is not in a transaction. */
  get #isBetweenRequests(): boolean {
    const { queue, watched } = this.session
    return !this.#pipeline.isBusy && !this.#hasInput && queue === null && watched === null
  }

  get #hasInput(): boolean {
    return !this.#parser.isEmpty || this.#pendingArgs !== null
  }

  disconnectIfRefusing(): void {
    const check = () => {
      this.#disconnectTimer = null
      const { id, forWrites } = this.#options.port.replica
      if (id === null || !forWrites.includes(id)) this.#closeWhenIdle()
    }
    this.#disconnectTimer ??= this.#runtime.after(REFUSING_MS, check).unref()
  }

  /** Ignores further input, and closes the connection once the commands in progress have their replies. */
  #closeWhenIdle(): void {
    this.session.isClosing = true
    if (!this.#pipeline.isBusy && this.#output.addedBytes === 0 && this.#socket.writable) this.leave()
  }

  #advance(): void {
    this.#guard(() => this.#processInput())
    this.#options.flush()
  }

  /** Closes this connection on an unexpected error, which must not propagate into the replica's turn. */
  #guard(act: () => void): void {
    try {
      act()
    } catch (error) {
      const { out, failed } = this.#options
      failed(error as Error)
      this.#pipeline.abort()
      this.#unwritten = null
      this.session.isClosing = true
      out.rewind(0)
      out.error(`ERR internal: ${(error as Error).message}`)
      this.#send(out.take())
    }
  }

  /** Processes buffered commands, as far as backpressure allows. */
  #processInput(): void {
    if (this.#isWorking) return
    this.#isWorking = true
    this.#lacksMemory = false
    let endMs = Number.POSITIVE_INFINITY
    try {
      // Stop if the socket is not writable: later commands would run as if the earlier ones had succeeded.
      while (!this.#isYielding && this.#socket.writable && this.#mayAddReplies) {
        const { first } = this.#pipeline
        if (this.#unwritten !== null) {
          if (!this.#reserve(STEP_BYTES)) break
          this.#write(this.#unwritten)
        } else if (first?.response !== undefined) this.#reply(first)
        else if (this.#submitNext()) continue
        else break
        if (this.#isYielding || this.session.isClosing) continue
        // The group did not wait for the replica, so nothing else bounds how many such groups this turn would process.
        const nowMs = this.#runtime.now()
        endMs = Math.min(endMs, nowMs + TURN_MS)
        if (nowMs >= endMs) this.#runtime.soon(this.#yield())
      }
    } finally {
      this.#isWorking = false
    }
    this.#read()
  }

  /** Returns the work that the next group may have, or 0 if the connection must wait for its quantum. */
  #takeQuantum(): number {
    const { pending, retries } = this.#pipeline
    const { flow } = this.#account
    const granted = this.#quantumWork
    this.#quantumWork = 0
    if (granted > 0) return granted
    // A large command was admitted when it began, and others wait behind a blocking command that has begun.
    if (this.#parser.isLarge || this.session.endWait !== null) return MIN_QUANTUM_WORK
    const work = flow.ask(this.#parser.waiting + pending.bytes, this.#onQuantum)
    if (work === 0 && this.#parser.waiting <= LOGIN_BYTES && !this.session.isAdmitted) {
      flow.cancel()
      return MIN_QUANTUM_WORK
    }
    retries.isPipeline ||= flow.isHeavy
    retries.hasWaited ||= work === 0
    return work
  }

  readonly #onQuantum = (work: number): void => {
    this.#quantumWork = work
    this.#probe()
    this.#advance()
    this.#quantumWork = 0
  }

  /** Processes no input until the returned function is called. */
  #yield(): () => void {
    this.#isYielding = true
    return () => {
      this.#isYielding = false
      this.#advance()
    }
  }

  /** Continues with {@link #hasPolled} set, once the rest of the input and its end may have been read. */
  #yieldToPoll(): void {
    const [resume, runtime] = [this.#yield(), this.#runtime]
    const afterPolls = () => {
      this.#hasPolled = true
      resume()
      this.#hasPolled = false
    }
    // If the caller runs in an I/O callback, no poll precedes the first action.
    runtime.soon(() => runtime.soon(() => runtime.soon(afterPolls)))
  }

  /**
   * A blocking command that has started always continues: it holds a position in a queue, and others wait behind it.
   */
  get #mayAddReplies(): boolean {
    return !this.#isUnread || this.session.endWait !== null || this.#unwritten !== null
  }

  /** Whether the client must read before it gets more replies. The socket then emits `drain` when it has. */
  get #isUnread(): boolean {
    const { unreadBytes } = this.#output
    return (
      unreadBytes > 0 && unreadBytes >= (this.#budget.isSpent ? this.#socket.writableHighWaterMark : MAX_UNREAD_BYTES)
    )
  }

  /**
   * Whether much input waits, and more must be read nevertheless. Many clients write a whole pipeline before they read
   * any reply, and the disconnect of a blocked client is noticed only if its socket is being read.
   */
  get #isBuffering(): boolean {
    return this.#hasMuchInput && (this.#isUnread || this.session.endWait !== null)
  }

  get #hasMuchInput(): boolean {
    return 4 * this.#parser.waiting > this.#budget.smallBytes
  }

  /** Whether the connection waits only for more input. */
  get #isIdle(): boolean {
    if (this.#isYielding || this.#awaitsEpoch || this.#lacksMemory || this.#account.flow.isWaiting) return false
    return !this.#pipeline.isBusy && !this.#isUnread && this.#unwritten === null
  }

  /** Resumes or pauses the socket. */
  #read(): void {
    const isIdle = this.#isIdle
    if (isIdle && this.session.hasEnded) {
      // Pending replies are flushed first.
      this.session.isClosing = true
      if (this.#output.addedBytes === 0) this.leave()
    }
    if (isIdle) this.#account.cancel()
    const isPaused = !isIdle && !this.#mayReadAhead()
    if (isPaused && !this.#isPaused) this.#socket.pause()
    if (!isPaused && this.#isPaused) this.#socket.resume()
    this.#isPaused = isPaused
    if (isPaused && this.#socket.writable) this.#probeWhilePaused()
    this.#count()
  }

  /** A paused socket notices a reset only in a write. Without TLS, an empty one is enough, and sends nothing. */
  #probe(): void {
    if (this.#socket.writable && this.#socket.writableLength === 0) this.#socket.write('')
  }

  #probeWhilePaused(): void {
    const probe = () => {
      this.#probeTimer = null
      if (!this.#isPaused || !this.#socket.writable) return
      this.#probe()
      this.#probeWhilePaused()
    }
    this.#probeTimer ??= this.#runtime.after(PROBE_MS, probe).unref()
  }

  #mayReadAhead(): boolean {
    // In an outage, further input is discarded, and only its end matters.
    if (!this.#hasMuchInput || this.#pipeline.isSettling) return true
    if (this.#lacksMemory || this.#unwritten !== null || !this.session.isAdmitted) return false
    if (this.#isBuffering) return this.#reserve(CHUNK_BYTES)
    const maxBytes = (this.#pipeline.retries.hasWaited ? 2 : 1) * READ_AHEAD_BYTES
    return this.#parser.waiting < maxBytes && this.#budget.hasSpareRoom
  }

  /** See {@link Pipeline.publishExecuted}. */
  publishExecuted(): void {
    this.#guard(() => this.#pipeline.publishExecuted())
  }

  /** Passes the next group to the pipeline. Returns false if there is none, or if it must wait. */
  #submitNext(): boolean {
    const pipeline = this.#pipeline
    if (pipeline.isSettling && !pipeline.hasWrites) this.hangUp()
    if (this.#awaitsEpoch || pipeline.isSettling) return false
    if (!this.#hasInput && pipeline.pending.isEmpty) {
      if (pipeline.first !== undefined) return false
      this.session.commandBytes = 0
      pipeline.retries.isPipeline = pipeline.retries.hasWaited = false
      return false
    }
    if (pipeline.awaitsEpoch) return this.#awaitEpoch()
    if (!this.#mayCollect || !pipeline.isOpen) return false
    const quantumWork = this.#takeQuantum()
    if (quantumWork === 0) return false
    const group = pipeline.nextGroup(quantumWork)
    if (pipeline.pending.isEmpty) this.#addInput(group)
    if (group.isEmpty || (group.isLocal && pipeline.postpone(group))) return false
    pipeline.submit(group, this.#options.requesters.of(this.session))
    return true
  }

  /** Leaves the input unplanned, so that `PING` and `INFO` wait too. */
  #awaitEpoch(): false {
    this.#awaitsEpoch = true
    const resume = () => {
      this.#awaitsEpoch = false
      this.#advance()
    }
    this.#options.port.replica.awaitChange(resume, this.#account, OUTAGE_SILENCE_MS)
    return false
  }

  /** While the budget is spent, a large session needs a reservation to grow. A blocked client never waits for one. */
  get #mayCollect(): boolean {
    const { session } = this
    if (!this.#budget.isSpent || session.heldBytes <= this.#budget.smallBytes || session.endWait !== null) return true
    const hasNext = this.#pipeline.first === undefined && (this.#parser.waiting > 0 || !this.#pipeline.pending.isEmpty)
    // The parser asks for the memory of a large command.
    if (!hasNext || this.#parser.isLarge) return true
    this.#lacksMemory = !this.#reserve(GROUP_BYTES)
    return !this.#lacksMemory
  }

  /** The memory that the next group may take. Before AUTH, or while the budget is spent, groups are small. */
  get #groupRoom(): number {
    const { isSpent, smallBytes } = this.#budget
    if (!this.session.isAdmitted) return smallBytes / 2
    if (!isSpent) return Number.POSITIVE_INFINITY
    return !this.#parser.isLarge && this.#hasMuchInput && this.#reserve(GROUP_BYTES) ? GROUP_BYTES : smallBytes / 2
  }

  #addInput(group: PlanGroup): void {
    const { session } = this
    if (group.isFirst && group.isEmpty) session.commandBytes = 0
    const { pending } = this.#pipeline
    const [restBytes, oldBytes] = [this.#parser.waiting - READ_AHEAD_BYTES, group.bytes]
    const roomBytes = this.#groupRoom
    try {
      while (this.#hasInput && !group.isFull && !session.isClosing && this.#parser.waiting > restBytes) {
        const plan = this.#nextPlan(group, group.isFirst && group.isEmpty)
        if (plan === null) break
        if (!group.add(plan, session.principal)) {
          pending.prepend([plan], session.principal)
          break
        }
        if (roomBytes < Number.POSITIVE_INFINITY && group.heldBytes >= roomBytes) break
      }
    } catch (error) {
      if (!(error instanceof RespProtocolError)) throw error
      session.isClosing = true
      this.#recorder.enqueue(new PendingCall())
      group.add(refused(`ERR ${error.message}`), session.principal)
    }
    pending.credit.arrived(group.bytes - oldBytes)
  }

  /**
   * Whether a message now goes through the log. Across regions it does so behind a read too: a plain one would wait for
   * that, and the next script or transaction for its notice, which is a second round trip.
   */
  #logsMessages(group: PlanGroup): boolean {
    if (group.writes || this.#pipeline.hasWrites) return true
    const { replica } = this.#options.port
    const hasReads = (group.commands.length > 0 && !group.isLocal) || this.#pipeline.first?.group.isLocal === false
    return hasReads && replica.isWideArea && replica.acceptsWrites
  }

  #nextPlan(group: PlanGroup, isFirst: boolean): Plan | null {
    const { session } = this
    this.#parser.isUnauthenticated = !session.isAdmitted
    const args = this.#pendingArgs ?? this.#parser.next() ?? this.#nextLarge(group)
    if (args === null) return null
    if (this.#parser.size > this.#budget.smallBytes) this.#account.uploaded()
    const call = new PendingCall()
    const context = isFirst ? this.#first : this.#logsMessages(group) ? this.#logging : this.#other
    const plan = args === SKIPPED ? NO_REPLY : planOf(args, this.#parser.isTooLong, context, call)
    if (plan !== null) this.#recorder.enqueue(call)
    if (plan?.operations.length === 0) for (const { length } of args) group.argumentBytes += length
    group.argumentCount += args.length
    this.#pendingArgs = plan === null ? args : null
    return plan
  }

  /** Continues to parse a command that needs a reservation. Returns null if it is incomplete, or has to wait. */
  #nextLarge(group: PlanGroup): Args | null {
    const parser = this.#parser
    while (parser.lackingBytes > 0) {
      // A command with many arguments would otherwise make a reservation for each.
      const bytes = parser.lackingBytes + (parser.hasReservation ? CHUNK_BYTES : 0)
      this.#lacksMemory = !this.#reserve(group.heldBytes + bytes, parser.size)
      if (this.#lacksMemory) break
      parser.allow(bytes)
      const args = parser.next()
      if (args !== null) return args
    }
    return null
  }

  get #mayReply(): boolean {
    return !this.#isWorking && !this.#isYielding && this.#unwritten === null && this.#socket.writable
  }

  #onResponse(flight: Flight): void {
    this.#guard(() => {
      if (!this.#socket.writable) return this.#pipeline.abort()
      if (this.#mayReply && flight === this.#pipeline.first) this.#reply(flight)
      this.#processInput()
    })
    // The response did not come from the replica, so no end of a turn will flush it.
    if (flight.response === null) this.#options.flush()
  }

  #reply(flight: Flight): void {
    const { group, response = null } = flight
    // A write that was not applied gets no reply in an outage, so that its client sends it elsewhere.
    if (this.#pipeline.isSettling && response !== null && response.outcome !== 'done') return this.hangUp()
    if (flight.isRetried) return this.#pipeline.end({ plans: group.plans, reason: 'step' })
    if (response?.outcome === 'refused' && ELSEWHERE.includes(response.code)) this.disconnectIfRefusing()
    const isLost =
      response?.outcome === 'refused' ? response.code === ErrorCode.timeout : response?.outcome === 'unknown'
    // Clients recover from a closed connection, whereas an error that they do not know ends some workers.
    if (isLost && this.#options.port.replica.notReady !== null) return this.hangUp()
    // After a long pause, the client may have failed over, so its input is discarded.
    if (response?.outcome === 'refused' && response.notReady === 'paused') return this.hangUp()
    if (group.hasPops && response?.outcome === 'done') {
      const isOutage = this.#isOutage()
      // The elements are put back, because they would be lost with a reply that no client reads.
      if (this.#account.hasLeft || (isOutage && this.#account.hasEnded)) return this.hangUp()
      if (isOutage && !this.#hasPolled) {
        flight.response = retained(response)
        return this.#yieldToPoll()
      }
    }
    this.#pipeline.beginReplies(flight)
    this.#write(group.reply(response, this.#options.out, this.#recorder, this.#isOutage))
  }

  /** Writes replies within this turn's time budget, then continues in the next turn. All are sent together. */
  #write(replies: Generator<void, FollowUp | null>): void {
    if (!this.#socket.writable) return this.#pipeline.abort()
    const { out } = this.#options
    this.#unwritten = null
    out.version = this.session.version
    this.#recorder.resume()
    let next = replies.next()
    if (next.done !== true) {
      const end = this.#runtime.now() + TURN_MS
      do next = replies.next()
      while (next.done !== true && out.length < GROUP_BYTES && this.#runtime.now() < end)
    }
    if (next.done !== true) {
      this.#begunBytes += out.length
      if (out.length > 0) this.#begun.push(out.take())
      this.#unwritten = replies
      return this.#runtime.soon(this.#yield())
    }
    if (this.#begunBytes > 0) for (const bytes of this.#begun.splice(0)) this.#send(bytes)
    this.#begunBytes = 0
    if (out.length > 0) this.#send(out.take())
    if (next.value !== null) this.#recorder.lap()
    if (this.#stage !== null) this.#repliedMs = this.#runtime.now()
    this.#pipeline.end(next.value)
  }
}

/** Closes a connection after its pending output, even if the other side never closes its end. */
export function closeGracefully(socket: ClientSocket, timeoutMs: number, runtime: Runtime): void {
  if (socket.destroyed) return
  const closeIn = (ms: number) => runtime.after(ms, () => socket.destroy()).unref()
  const timers = [closeIn(timeoutMs)]
  socket.once('finish', () => timers.push(closeIn(CLOSE_MS)))
  // Through the listeners of the socket, a timer retains the whole connection.
  socket.once('close', () => {
    for (const timer of timers) timer.cancel()
  })
  socket.end()
}
