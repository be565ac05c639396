import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { ErrorCode } from '../../../consensus/base/errors.ts'
import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import { plainHost } from '../../../consensus/node/base/addresses.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { CallContext, Port } from '../planning/call.ts'
import { CallRecorder, PendingCall } from '../planning/call-recorder.ts'
import { planOf } from '../planning/execute.ts'
import type { FollowUp, PlanGroup } from '../planning/group.ts'
import { alone, type Plan, refused } from '../planning/plan.ts'
import { type Args, Parser, RespProtocolError, SKIPPED } from '../resp/parser.ts'
import { RedisSession, type Wire } from '../state/session.ts'
import type { Flight } from './flight.ts'
import { Pipeline } from './pipeline.ts'
import type { Requesters } from './requesters.ts'

/** Input is buffered while a group is in flight; beyond this many bytes, the socket is paused. */
const MAX_WAITING_BYTES = 1 << 20

/** While a client has this many bytes of unread replies, its next group waits. */
const MAX_UNREAD_BYTES = 4 << 20

/**
 * Many clients write a whole pipeline before they read any reply, so their input is buffered up to this limit. Beyond
 * it, the socket is paused, and a client that still reads nothing is disconnected.
 */
const MAX_BUFFERED_BYTES = 128 << 20
const SILENT_MS = 10_000

/** The limit for all clients together is checked whenever one client's buffers have grown by this much. */
const CHECK_BYTES = 1 << 20

/** The limit on a subscriber's unread messages; beyond it, the subscriber is disconnected, as in Redis. */
const MAX_PUSHED_BYTES = 32 << 20

/** Processing input and writing replies each yield to the next turn after this long. */
const TURN_MS = 5

/** A replica that refuses for this long what other replicas may accept disconnects its clients. */
const REFUSING_MS = 1000

/** The error codes with which another replica may still accept the command. */
const ELSEWHERE: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.diskFull]

/** After the server half-closes a connection, the client has this long to close its end. */
export const CLOSE_MS = 1000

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
  /** Called when the client's buffers have grown: see {@link RedisConnection.bufferedBytes}. */
  readonly grown: () => void
  /** Called when the client is disconnected to free its memory. */
  readonly unread: () => void
  /** Called with an unexpected error, after which the connection closes. */
  readonly failed: (error: Error) => void
}

/**
 * One client connection. It plans all commands received so far as one group, whenever its {@link Pipeline} accepts
 * another, and writes the replies in order.
 */
export class RedisConnection implements Wire {
  readonly session: RedisSession
  readonly #socket: ClientSocket
  readonly #options: RedisConnectionOptions
  readonly #runtime: Runtime
  readonly #parser = new Parser()
  readonly #recorder: CallRecorder
  /** The contexts for the first command of a group, and for the others. */
  readonly #first: CallContext
  readonly #other: CallContext
  readonly #pipeline: Pipeline
  /** The next command, if it cannot be planned until the earlier ones have their replies. */
  #pendingArgs: Args | null = null
  /** Nothing is processed until the next turn of the event loop. */
  #isYielding = false
  #isWorking = false
  #unsent: Uint8Array[] = []
  /** The replies of a partly written group. They are held back, so that no pub/sub message comes between them. */
  #begun: Uint8Array[] = []
  #begunBytes = 0
  #disconnectTimer: Timer | null = null
  /** Disconnects the client unless it reads before the timer fires. */
  #silence: Timer | null = null
  /** The unsent bytes of pushed messages only. */
  #unsentBytes = 0
  /** The buffered bytes at the last check of the limit for all clients. */
  #checkedBytes = 0

  constructor(socket: ClientSocket, options: RedisConnectionOptions) {
    this.#socket = socket
    this.#options = options
    this.#runtime = options.port.runtime
    this.session = new RedisSession(options.number, options.address, this, options.port.accounts.anonymous)
    this.session.host = plainHost(socket.localAddress ?? '')
    this.session.sinceMs = this.session.lastMs = this.#runtime.now()
    const { port } = options
    this.#recorder = new CallRecorder(port, this.session, options.out)
    this.#first = { session: this.session, port, isFirst: true, isQueued: false }
    this.#other = { ...this.#first, isFirst: false }
    this.#pipeline = new Pipeline(port, {
      repliesAtOnce: ({ isLong }) => this.#mayReply && !isLong,
      responded: (flight) => this.#onResponse(flight),
      guard: (act) => this.#guard(act),
      lostOrder: () => this.#closeWhenIdle(),
    })
    socket.on('data', (chunk) => {
      port.statistics.inputBytes += chunk.length
      if (this.session.isClosing) return
      this.session.lastMs = this.#runtime.now()
      this.#parser.push(chunk)
      this.#advance()
    })
    socket.on('drain', () => this.#advance())
    socket.on('end', () => {
      this.session.hasEnded = true
      this.session.endWait?.('gone')
      this.#advance()
    })
    socket.once('close', () => {
      this.session.hasEnded = true
      this.session.endWait?.('gone')
      this.#isSilent(false)
      this.#guard(() => this.#pipeline.abort())
    })
  }

  /** The memory held for this client, in bytes: unread output, unprocessed input, and the state of its session. */
  get bufferedBytes(): number {
    const output = this.#socket.writableLength + this.#begunBytes + this.#pipeline.heldBytes
    return output + this.#parser.heldBytes + this.session.heldBytes
  }

  /** Writes the pending output to the socket. */
  flush(): void {
    const unsent = this.#unsent
    this.#unsent = []
    this.#unsentBytes = 0
    if (this.#socket.destroyed || this.#socket.writableEnded) return
    const bytes = unsent.length === 1 ? (unsent[0] as Uint8Array) : Buffer.concat(unsent)
    this.#options.port.statistics.outputBytes += bytes.length
    this.#socket.write(bytes)
    if (this.session.isClosing && !this.#isBusy) this.leave()
  }

  /** Sends an out-of-band message. A client that does not read its messages is disconnected. */
  push(bytes: Uint8Array): void {
    this.#send(bytes)
    this.#unsentBytes += bytes.length
    if (this.#socket.writableLength + this.#unsentBytes > MAX_PUSHED_BYTES) return this.cutOff()
    // Output counts towards the limit for all clients once the socket has it.
    if (this.#unsentBytes > CHECK_BYTES) this.flush()
    this.#checkBuffered()
  }

  close(): void {
    // The pending output may contain a popped element.
    if (this.#unsent.length > 0) this.flush()
    this.session.isClosing = true
    this.#socket.destroy()
  }

  /** Disconnects the client to free its memory. */
  cutOff(): void {
    this.#options.unread()
    this.close()
  }

  #checkBuffered(): void {
    const { bufferedBytes } = this
    if (bufferedBytes < this.#checkedBytes) this.#checkedBytes = bufferedBytes
    if (bufferedBytes < this.#checkedBytes + CHECK_BYTES) return
    this.#checkedBytes = bufferedBytes
    this.#options.grown()
  }

  #isSilent(isSilent: boolean): void {
    if (isSilent) this.#silence ??= this.#runtime.after(SILENT_MS, () => this.cutOff()).unref()
    else if (this.#silence !== null) {
      this.#silence.cancel()
      this.#silence = null
    }
  }

  #send(bytes: Uint8Array): void {
    if (this.#unsent.length === 0) this.#options.wrote()
    this.#unsent.push(bytes)
  }

  /** Closes the connection gracefully: pending output is sent, within the given time. */
  leave(timeoutMs = SILENT_MS): void {
    this.session.isClosing = true
    closeGracefully(this.#socket, timeoutMs, this.#runtime)
  }

  /** Whether commands are in progress. They get their replies even if the connection is closing. */
  get #isBusy(): boolean {
    return this.#pipeline.isBusy
  }

  #disconnectIfRefusing(): void {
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
    if (!this.#isBusy && this.#unsent.length === 0 && this.#socket.writable) this.leave()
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
    let endMs = Number.POSITIVE_INFINITY
    try {
      // Stop if the socket is not writable: later commands would run as if the earlier ones had succeeded.
      while (!this.#isYielding && this.#socket.writable && this.#mayAddReplies) {
        const { first } = this.#pipeline
        if (first?.response !== undefined) this.#reply(first)
        else if (this.#submitNext()) continue
        else break
        if (this.#isYielding || this.session.isClosing) continue
        // The group did not wait for the replica, so nothing else bounds how many such groups this turn would process.
        const nowMs = this.#runtime.now()
        endMs = Math.min(endMs, nowMs + TURN_MS)
        if (nowMs >= endMs) this.#inNextTurn(() => {})
      }
    } finally {
      this.#isWorking = false
    }
    this.#read()
  }

  /** Processes no input until the next turn of the event loop, and runs `act` first then. */
  #inNextTurn(act: () => void): void {
    this.#isYielding = true
    this.#runtime.soon(() => {
      this.#isYielding = false
      this.#guard(act)
      this.#advance()
    })
  }

  /**
   * A blocking command that has started always continues: it holds a position in a queue, and others wait behind it.
   */
  get #mayAddReplies(): boolean {
    return this.#socket.writableLength < MAX_UNREAD_BYTES || this.session.endWait !== null
  }

  /** Resumes or pauses the socket. */
  #read(): void {
    const isUnread = this.#socket.writableLength >= MAX_UNREAD_BYTES
    const isIdle = !this.#isBusy && !this.#isYielding && !isUnread
    if (isIdle && this.session.hasEnded) {
      // Pending replies are flushed first.
      this.session.isClosing = true
      if (this.#unsent.length === 0) this.leave()
    }
    // The disconnect of a blocked client is noticed only if its socket is still being read.
    const isKept = isUnread || this.session.endWait !== null
    const max = isKept ? MAX_BUFFERED_BYTES : MAX_WAITING_BYTES
    const isTooMuch = this.#parser.waiting >= max
    // An incomplete command may be longer than the buffer limit.
    if (isIdle || !isTooMuch) this.#socket.resume()
    else this.#socket.pause()
    this.#isSilent(isUnread && isTooMuch)
    this.#checkBuffered()
  }

  /** Passes the next group to the pipeline. Returns false if there is none, or if the pipeline accepts none. */
  #submitNext(): boolean {
    const pipeline = this.#pipeline
    const group = pipeline.nextGroup()
    if (group === null) return false
    if (pipeline.backlog.isEmpty) this.#addInput(group, pipeline.first === undefined)
    if (group.isEmpty) return false
    pipeline.submit(group, this.#options.requesters.of(this.session))
    return true
  }

  /** @param isFirst the commands before the group have their replies */
  #addInput(group: PlanGroup, isFirst: boolean): void {
    const { session } = this
    if (isFirst && group.isEmpty) session.commandBytes = 0
    const { backlog } = this.#pipeline
    const [restBytes, oldBytes] = [this.#parser.waiting - MAX_WAITING_BYTES, group.bytes]
    try {
      while (!group.isFull && !session.isClosing && this.#parser.waiting > restBytes) {
        const plan = this.#nextPlan(group, isFirst && group.isEmpty)
        if (plan === null) break
        if (group.add(plan, session.principal)) continue
        backlog.prepend([plan], session.principal)
        break
      }
    } catch (error) {
      if (!(error instanceof RespProtocolError)) throw error
      session.isClosing = true
      this.#recorder.enqueue(new PendingCall())
      group.add(refused(`ERR ${error.message}`), session.principal)
    }
    backlog.credit.arrived(group.bytes - oldBytes)
  }

  #nextPlan(group: PlanGroup, isFirst: boolean): Plan | null {
    const { session } = this
    this.#parser.isUnauthenticated = !session.isAdmitted
    const args = this.#pendingArgs ?? this.#parser.next()
    if (args === null) return null
    const call = new PendingCall()
    const context = isFirst ? this.#first : this.#other
    const plan = args === SKIPPED ? NO_REPLY : planOf(args, this.#parser.isTooLong, context, call)
    if (plan !== null) this.#recorder.enqueue(call)
    if (plan?.operations.length === 0) for (const { length } of args) group.argumentBytes += length
    this.#pendingArgs = plan === null ? args : null
    return plan
  }

  get #mayReply(): boolean {
    return !this.#isWorking && !this.#isYielding && this.#socket.writable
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
    if (response?.outcome === 'refused' && ELSEWHERE.includes(response.code)) this.#disconnectIfRefusing()
    this.#pipeline.beginReplies(flight)
    this.#write(group.reply(response, this.#options.out, this.#recorder))
  }

  /** Writes replies within this turn's time budget, then continues in the next turn. All are sent together. */
  #write(replies: Generator<void, FollowUp | null>): void {
    if (!this.#socket.writable) return this.#pipeline.abort()
    const { out } = this.#options
    out.version = this.session.version
    this.#recorder.resume()
    let next = replies.next()
    if (next.done !== true) {
      const end = this.#runtime.now() + TURN_MS
      do next = replies.next()
      while (next.done !== true && this.#runtime.now() < end)
    }
    this.#begunBytes += out.length
    if (out.length > 0) this.#begun.push(out.take())
    if (next.done !== true) return this.#inNextTurn(() => this.#write(replies))
    this.#begunBytes = 0
    for (const bytes of this.#begun.splice(0)) this.#send(bytes)
    if (next.value !== null) this.#recorder.lap()
    this.#pipeline.end(next.value)
  }
}

/** Closes a connection after its pending output, even if the other side never closes its end. */
export function closeGracefully(socket: ClientSocket, timeoutMs: number, runtime: Runtime): void {
  const closeIn = (ms: number) => runtime.after(ms, () => socket.destroy()).unref()
  socket.once('finish', () => closeIn(CLOSE_MS))
  socket.end()
  closeIn(timeoutMs)
}
