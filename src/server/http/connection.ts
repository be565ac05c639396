import { STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { type Account, type MemoryBudget, TLS_BYTES } from '../../consensus/flow/memory-budget.ts'
import { OVERDUE } from '../../consensus/flow/scheduler.ts'
import { ErrorCode } from '../../core/base/errors.ts'
import { headBytes } from './counted-request.ts'
import { ContentType, errorBody, type HttpReply, LINGER_MS, type ReplyConnection } from './reply.ts'
import { BadRequest, MAX_HEADER_BYTES } from './request.ts'

/** The socket is paused while this many pipelined requests are waiting. */
const MAX_WAITING = 32

/**
 * Node parses all requests of a chunk at once, and each takes kilobytes. So while the memory budget is spent, a request
 * behind this many is refused, and ends its connection.
 */
const MAX_WAITING_WHILE_SPENT = 8

const OUTAGE = 'the replica was paused, or cut off from its peers, during the request'

const NO_PIPELINE_ROOM = new BadRequest(503, ErrorCode.busy, 'no memory for further pipelined requests')

/** The work of parsing a request and responding to it, as the scheduler counts it: about 0.1 ms. */
const REQUEST_WORK = 12 << 10

/** The paths that need no quantum, unless they are pipelined. */
const MONITORING = /^\/(livez|readyz|metrics|status)\b/

/**
 * Runs the requests of one connection in order: each starts after the previous response. After a request that is
 * malformed, or refused with `Connection: close`, no later request runs.
 */
export class HttpConnection implements ReplyConnection {
  readonly budget: MemoryBudget
  readonly account: Account
  readonly isSurplus: boolean
  readonly #socket: Socket
  readonly #serve: (reply: HttpReply) => void
  readonly #waiting: HttpReply[] = []
  #running: HttpReply | null = null
  #failure: BadRequest | null = null
  #ended = false
  /** Whether an open request had to wait for its quantum, and when input was last read, in ms of `performance.now`. */
  #hasWaited = false
  #readMs = 0
  isUnauthenticated = true
  #loginRequests = 0

  constructor(socket: Socket, budget: MemoryBudget, serve: (reply: HttpReply) => void) {
    this.#socket = socket
    this.#serve = serve
    this.budget = budget
    this.isSurplus = !budget.hasConnectionRoom
    this.account = budget.open({
      // The parser collects headers without telling anyone, so their room is always reserved.
      extraBytes: MAX_HEADER_BYTES + (socket instanceof TLSSocket ? TLS_BYTES : 0),
      pinnedBytes: () => (this.#awaitsClient ? this.account.bytes : 0),
      disconnect: () => this.#cutOff(),
    })
    this.account.flow.setDeadline(true)
    omitAbortTraces(socket)
    socket.once('close', () => {
      this.closeAfterResponse()
      this.account.end(performance.now() - this.#readMs)
      this.account.close()
    })
    // The client may have written elsewhere since it gave up, so the requests that have waited must not run.
    socket.on('end', () => {
      this.account.end(performance.now() - this.#readMs)
      if (!this.#hasWaited || !this.account.hasEndedLate) return
      if (this.#awaitsQuantum) this.#cutOff()
      else this.closeAfterResponse()
    })
    // Node resumes the socket after each request that it has parsed.
    socket.on('resume', () => this.#mustPause && socket.pause())
  }

  /** Whether further requests are ignored. */
  get ended(): boolean {
    return this.#ended || this.#failure !== null
  }

  get busy(): boolean {
    return this.#running !== null
  }

  /** Whether the socket is paused, or was a moment ago, so that a request may be late without its client's fault. */
  get isBehind(): boolean {
    return this.#waiting.length >= MAX_WAITING / 2 || this.#running?.hasWaited === true
  }

  /** Input behind a failure is discarded, but a crowd can send enough of it to saturate the event loop. */
  get #mustPause(): boolean {
    return this.#waiting.length >= MAX_WAITING || (this.#failure !== null && !this.#ended)
  }

  get #awaitsQuantum(): boolean {
    return this.account.flow.isWaiting
  }

  /** Whether the running request waits for its body or for its response to be read, or is an endless stream. */
  get #awaitsClient(): boolean {
    const running = this.#running
    if (running === null) return true
    if (this.#awaitsQuantum) return false
    return !running.open || !(running.request.complete || this.account.isWaiting)
  }

  take(reply: HttpReply): void {
    // Node retains even an ignored request, until the connection closes.
    reply.hold(headBytes(reply.request))
    // A stopped parser reports an error, which would reset a lingering socket and could discard its last response.
    if (this.ended) return this.#socket.writable ? stopParser(this.#socket) : undefined
    this.#readMs = performance.now()
    reply.request.on('error', () => {})
    reply.response.on('error', () => {})
    if (this.#running === null) return this.#run(reply)
    if (this.#waiting.length >= MAX_WAITING_WHILE_SPENT && this.budget.isSpent) {
      stopParser(this.#socket)
      return this.fail(NO_PIPELINE_ROOM)
    }
    this.#waiting.push(reply)
    if (this.#waiting.length === MAX_WAITING) this.#socket.pause()
  }

  closeAfterResponse(): void {
    this.#ended = true
    this.#waiting.length = 0
  }

  /**
   * Handles bytes that cannot be parsed. Complete requests get their responses first; a request whose body contains
   * these bytes is refused with `failure`.
   */
  fail(failure: BadRequest): void {
    if (this.ended) return
    this.#failure = failure
    const last = this.#waiting.at(-1) ?? this.#running
    if (last !== null && !last.request.complete) {
      if (last === this.#running) {
        this.#ended = true
        return last.fail(failure)
      }
      this.#waiting.pop()
    }
    if (this.#running === null) this.#end(failure)
    else this.#socket.pause()
  }

  /** Discards all input after an outage, and closes the connection. A running request still gets a response. */
  hangUp(): void {
    const running = this.#running
    if (running === null || this.#awaitsQuantum) return this.#cutOff()
    this.closeAfterResponse()
    running.response.shouldKeepAlive = false
    running.response.once('close', () => this.#socket.destroySoon())
    // A write that still waits for its body or its authentication must not be submitted later.
    if (running.request.method !== 'GET') running.unknown(ErrorCode.timeout, OUTAGE)
  }

  #cutOff(): void {
    this.closeAfterResponse()
    this.#running?.end()
    stopParser(this.#socket)
    this.#socket.destroy()
  }

  #run(reply: HttpReply): void {
    this.#running = reply
    // The timeout for reading the previous response does not apply to this request.
    this.#socket.setTimeout(0)
    reply.response.once('close', () => {
      reply.end()
      reply.holdOnly(0)
      this.account.flow.cancel()
      this.#next()
    })
    // A connection that waited unauthenticated would be evicted, so it gets a quantum after the login. That may follow
    // a CORS preflight or a challenge.
    if (this.isUnauthenticated && this.#loginRequests++ < 2) this.#serve(reply)
    else this.inQuantum(reply)
  }

  inQuantum(reply: HttpReply): void {
    // A quantum serves one request. The next one is enough to show that the connection is not light.
    const requests = Math.min(1 + this.#waiting.length, 2)
    if (requests === 1 && MONITORING.test(reply.request.url ?? '')) return this.#serve(reply)
    const [{ flow }, work] = [this.account, requests * REQUEST_WORK]
    const onQuantum = () => {
      if (flow.isLate(work)) reply.refuse(ErrorCode.busy, OVERDUE)
      else if (reply.open) this.#serve(reply)
    }
    flow.received(work)
    if (flow.ask(work, onQuantum, requests) > 0) return this.#serve(reply)
    this.#hasWaited = true
  }

  #next(): void {
    this.#running = null
    const next = this.#waiting.shift()
    this.#hasWaited &&= next !== undefined
    this.#resume()
    if (next !== undefined) this.#run(next)
    else if (this.#failure !== null && !this.#ended) this.#end(this.#failure)
  }

  #resume(): void {
    if (this.#mustPause || !this.#socket.isPaused()) return
    // A half-close that the pause has hidden must not be taken for a late one.
    this.#readMs = performance.now()
    this.#socket.resume()
  }

  #end({ status, code, message }: BadRequest): void {
    this.#ended = true
    const body = errorBody(code, message)
    const lines = [
      `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
      `Content-Type: ${ContentType.json}`,
      `Content-Length: ${Buffer.byteLength(body)}`,
      'Connection: close',
      '\r\n',
    ]
    const socket = this.#socket
    if (socket.writable) socket.end(lines.join('\r\n') + body)
    socket.resume()
    const timer = setTimeout(() => socket.destroy(), LINGER_MS)
    socket.once('close', () => clearTimeout(timer))
  }
}

/**
 * Makes Node's parser fail at the next request. It would otherwise finish its chunk even for a destroyed socket, and
 * retain megabytes of pipelined requests until all other sockets have been read. There is no public way to do this.
 */
function stopParser(socket: Socket): void {
  const { parser } = socket as { parser?: { onIncoming: unknown } | null }
  if (parser) parser.onIncoming = () => -1
}

/**
 * When a socket closes, Node aborts each of its parsed requests with an error of its own. Their stack traces take four
 * fifths of that time, which is seconds when a crowd of pipelines is disconnected.
 */
function omitAbortTraces(socket: Socket): void {
  let limit = 0
  socket.prependOnceListener('close', () => {
    limit = Error.stackTraceLimit
    // Unlike an assignment, this does not throw under `--frozen-intrinsics`.
    Reflect.set(Error, 'stackTraceLimit', 0)
  })
  socket.once('close', () => Reflect.set(Error, 'stackTraceLimit', limit))
}
