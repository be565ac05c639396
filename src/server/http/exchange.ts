import { IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { TLSSocket } from 'node:tls'
import { type Account, type MemoryBudget, TLS_BYTES } from '../../consensus/flow/memory-budget.ts'
import { OVERDUE } from '../../consensus/flow/scheduler.ts'
import { type CallError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { ERROR_MAPPINGS, UNKNOWN_STATUS } from '../outcomes.ts'
import { BadRequest, MAX_HEADER_BYTES } from './request.ts'

export const ContentType = {
  json: 'application/json',
  text: 'text/plain; charset=utf-8',
  bytes: 'application/octet-stream',
  events: 'text/event-stream',
  page: 'text/html; charset=utf-8',
  /** The text format of Prometheus. */
  metrics: 'text/plain; version=0.0.4; charset=utf-8',
} as const
export type ContentType = (typeof ContentType)[keyof typeof ContentType]

/** The socket is paused while this many pipelined requests are waiting. */
const MAX_WAITING = 32

/**
 * Node parses all requests of a chunk at once, and each takes kilobytes. So while the memory budget is spent, a request
 * behind this many is refused, and ends its connection.
 */
const MAX_WAITING_WHILE_SPENT = 8

const OUTAGE = 'the replica was paused, or cut off from its peers, during the request'

const NO_PIPELINE_ROOM = new BadRequest(503, ErrorCode.busy, 'no memory for further pipelined requests')

/**
 * A refused request or connection is drained for this long, and a request up to this many bytes: closing a socket with
 * unread data could reset the connection and discard the response.
 */
const LINGER_MS = 500
const LINGER_BYTES = 8 << 20

/** The memory of the objects of a request and its response, without its headers. */
const REQUEST_BYTES = 4 << 10

/** The work of parsing a request and responding to it, as the scheduler counts it: about 0.1 ms. */
const REQUEST_WORK = 12 << 10

/** The paths that need no quantum, unless they are pipelined. */
const MONITORING = /^\/(livez|readyz|metrics|status)\b/

/** The memory of a buffer or a string, without its contents. */
const OBJECT_BYTES = 128

/** A request that reports the chunks of its body that Node has read before anything consumes them. */
export class CountedRequest extends IncomingMessage {
  onBuffered: ((bytes: number) => void) | null = null

  override push(chunk: Buffer | null): boolean {
    if (chunk !== null && this.readableFlowing !== true) this.onBuffered?.(chunk.length + OBJECT_BYTES)
    return super.push(chunk)
  }
}

/**
 * Runs the requests of one connection in order: each starts after the previous response. After a request that is
 * malformed, or refused with `Connection: close`, no later request runs.
 */
export class HttpConnection {
  readonly budget: MemoryBudget
  /** The connection's part of the memory budget. Each request adds to it until its response has been sent. */
  readonly account: Account
  /** Whether the memory budget had no room for the connection, which may then only make a health check. */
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
  /** True until the client has sent an authorized request. */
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

  /** Drops the waiting requests: the connection closes after the current response. */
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

  /** Serves the running request when the connection has a quantum, or refuses it if that takes too long. */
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

function headBytes({ url = '', rawHeaders }: IncomingMessage): number {
  let bytes = REQUEST_BYTES + url.length
  for (const text of rawHeaders) bytes += text.length + OBJECT_BYTES / 4
  return bytes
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

function errorBody(code: ErrorCode, message: string): string {
  return JSON.stringify({ error: { code, message } })
}

/** A client is disconnected if for this long it reads no response, or sends nothing of a body that had to wait. */
const STALLED_MS = 30_000

/** The pause between two chunks of a long body, each up to 128 KiB. About 50 MiB/s leaves the replica time to work. */
const PIECE_PAUSE_MS = 2

/** The room for a body of unknown length, until it turns out to be longer. */
const SHORT_BODY_BYTES = 32 << 10

/** TLS makes an uncounted copy of each write, so a long response is written in slices. */
const SLICE_BYTES = 256 << 10

const NO_BYTES = Buffer.alloc(0)

const OK = 200

/** One HTTP request and its response, which is sent at most once and never after the client has disconnected. */
export class HttpReply {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly connection: HttpConnection
  /** False once the response has been sent or the client has disconnected. */
  open = true
  /** Whether a body follows: if the request is refused before the body was read, the connection is closed. */
  hasBody = false
  readonly #expected: boolean
  /** What this request holds of the memory budget. */
  #heldBytes = 0
  /** Whether the body has had to wait for its admission or its memory. */
  hasWaited = false
  readonly #headers: Record<string, string> = {}
  #ended: () => void = () => {}

  /** @param expected the client waits for `100 Continue` before it sends the body */
  constructor(request: IncomingMessage, response: ServerResponse, connection: HttpConnection, expected: boolean) {
    this.request = request
    this.response = response
    this.connection = connection
    this.#expected = expected
    if (request instanceof CountedRequest) request.onBuffered = (bytes) => this.hold(bytes)
  }

  /** Counts bytes that are in memory for this request until it responds. It may disconnect the client. */
  hold(bytes: number): void {
    this.holdOnly(this.#heldBytes + bytes)
  }

  /** Like {@link hold}, and releases all that the request has held so far. */
  holdOnly(bytes: number): void {
    const more = bytes - this.#heldBytes
    this.#heldBytes = bytes
    if (more > 0) this.connection.account.take(more)
    else this.connection.account.release(-more)
  }

  /**
   * Calls `done` with the complete body, unless the request is refused or the client disconnects. An `EpaxosError`
   * thrown by `done` becomes the response. The body is read only when the replica has room for it.
   */
  read(limit: number, done: (body: Uint8Array) => void): void {
    if (!this.open) return
    if (!this.hasBody) return done(new Uint8Array(0))
    const { request } = this
    const tooLarge = () => this.hangUp(ErrorCode.tooLarge, `request body too large: must be at most ${limit} bytes`)
    const announced = Number(request.headers['content-length'] ?? Math.min(limit, SHORT_BODY_BYTES))
    if (announced > limit) return tooLarge()
    let [body, size] = [NO_BYTES, 0]
    const grow = (bytes: number, then: () => void) => {
      const onGranted = () => {
        const grown = Buffer.allocUnsafe(bytes)
        this.#heldBytes += bytes - body.copy(grown)
        body = grown
        if (this.hasWaited) request.socket.setTimeout(STALLED_MS)
        then()
      }
      if (this.connection.account.reserve(bytes - body.length, onGranted, bytes)) onGranted()
      else this.hasWaited = true
    }
    const onData = (chunk: Buffer) => {
      if (!this.open) return
      if (size + chunk.length > limit) return tooLarge()
      if (size + chunk.length > body.length) {
        request.pause().unshift(chunk)
        return grow(limit, () => request.resume())
      }
      size += chunk.copy(body, size)
    }
    const onEnd = () => {
      const whole = body.subarray(0, size)
      // The reservation now stands for the replica's copy.
      body = NO_BYTES
      this.connection.account.uploaded()
      if (this.hasWaited) request.socket.setTimeout(0)
      try {
        if (this.open) done(whole)
      } catch (error) {
        this.fail(error)
      }
    }
    grow(announced, () => {
      request.on('data', onData).on('end', onEnd)
      if (this.#expected) this.response.writeContinue()
    })
  }

  /** Sets a header that is sent with any response, including an error. */
  setHeader(name: string, value: string): void {
    this.#headers[name] = value
  }

  /** Calls `listener` when the response is sent or the client disconnects. Replaces the previous listener. */
  onEnd(listener: () => void): void {
    this.#ended = listener
  }

  send(type: ContentType, body: string | Uint8Array, headers: Record<string, string> = {}, status = OK): void {
    if (!this.open) return
    // Copy the bytes: the buffer of a result is reused after this call returns.
    const bytes = Buffer.from(body as Uint8Array)
    this.#write(status, { 'Content-Type': type, 'X-Content-Type-Options': 'nosniff', ...headers }, bytes)
  }

  json(value: unknown, status = OK): void {
    this.send(ContentType.json, JSON.stringify(value), {}, status)
  }

  /** @param status 204, or 304 */
  noContent(status = 204): void {
    this.#write(status, {}, null)
  }

  /** Responds with an error for a request that was definitely not applied. */
  refuse(code: ErrorCode, message: string, headers: Record<string, string> = {}): void {
    this.send(ContentType.json, errorBody(code, message), headers, ERROR_MAPPINGS[code].status)
  }

  /** Responds that the function of a JSON command failed. The status does not depend on the code that it chose. */
  refuseCall({ code, message }: CallError): void {
    const body = JSON.stringify({ error: { code, message, thrown: true } })
    this.send(ContentType.json, body, {}, ERROR_MAPPINGS[ErrorCode.commandFailed].status)
  }

  /** Responds with an unknown outcome: the request may have been applied, or may still be. */
  unknown(code: ErrorCode, message: string): void {
    this.send(ContentType.json, errorBody(code, message), {}, UNKNOWN_STATUS)
  }

  /**
   * Like {@link refuse}, but rethrows anything other than an `EpaxosError`. A {@link BadRequest} also closes the
   * connection.
   */
  fail(error: unknown): void {
    if (!(error instanceof EpaxosError)) throw error
    if (error instanceof BadRequest) this.hangUp(error.code, error.message, error.status)
    else this.refuse(error.code, error.message)
  }

  /** Like {@link refuse}, but closes the connection: no later request on it runs. */
  hangUp(code: ErrorCode, message: string, status = ERROR_MAPPINGS[code].status): void {
    this.#write(status, { 'Content-Type': ContentType.json }, Buffer.from(errorBody(code, message)), true)
  }

  /**
   * Streams a long body with backpressure, pausing between chunks. If a chunk cannot be read, destroys the
   * connection, so that the client sees a truncated body, and resolves with the error. Otherwise resolves when the body
   * is sent or the client has disconnected.
   */
  async stream(type: ContentType, bytes: number, pieces: Iterable<Uint8Array>): Promise<Error | undefined> {
    const { response } = this
    if (!this.#begin({ 'Content-Type': type, 'Content-Length': bytes })) return undefined
    let leftBytes = bytes
    try {
      for (const piece of pieces) {
        leftBytes -= piece.length
        await this.#writeHeld(piece)
        // A fast client drains the socket within the same turn, and the replica has other work. After the last piece,
        // the client may send its next request at once, which must find this one finished.
        if (leftBytes > 0) await pause(PIECE_PAUSE_MS)
        if (response.destroyed) return undefined
      }
      response.end()
      return undefined
    } catch (error) {
      response.destroy()
      return error as Error
    }
  }

  /**
   * Streams a body of unknown length with backpressure. Resolves when `next` returns null; a disconnect calls `gone`
   * immediately, which must bring that about.
   */
  async pieces(type: ContentType, next: () => Promise<string | null>, gone: () => void): Promise<void> {
    const { response } = this
    // Without these headers, nginx and any compressing proxy would buffer several KiB before forwarding them.
    const asTheyCome = { 'Cache-Control': 'no-store, no-transform', 'X-Accel-Buffering': 'no' }
    if (!this.#begin({ 'Content-Type': type, ...asTheyCome })) return
    response.once('close', gone)
    // A variable of this function would retain each piece, uncounted, until the next one.
    const send = (piece: string | null) => piece !== null && this.#writeHeld(Buffer.from(piece)).then(() => true)
    try {
      while (await next().then(send));
    } finally {
      response.end()
    }
  }

  /** Writes a part of the body, which counts against the memory budget until the socket has taken it. */
  async #writeHeld(bytes: Uint8Array): Promise<void> {
    const { response } = this
    this.holdOnly(REQUEST_BYTES + bytes.length)
    for (let at = 0; at < bytes.length && !response.destroyed; at += SLICE_BYTES) {
      if (!response.write(bytes.subarray(at, at + SLICE_BYTES))) await drained(response)
    }
    this.holdOnly(REQUEST_BYTES)
  }

  /** Starts a streamed response; returns false if the request is no longer open. */
  #begin(headers: Record<string, string | number>): boolean {
    if (!this.open) return false
    this.end()
    this.response.writeHead(OK, { ...headers, ...this.#headers })
    this.request.socket.setTimeout(STALLED_MS)
    return true
  }

  /** A response sent before the request body is complete also closes the connection. */
  #write(
    status: number,
    headers: Record<string, string>,
    body: Buffer | null,
    closes = this.hasBody && !this.request.complete,
  ): void {
    if (!this.open) return
    const { request, response } = this
    if (closes) this.connection.closeAfterResponse()
    this.end()
    const length = body === null ? {} : { 'Content-Length': headers['Content-Length'] ?? body.length }
    response.writeHead(status, { ...headers, ...this.#headers, ...length, ...(closes && { Connection: 'close' }) })
    request.socket.setTimeout(STALLED_MS)
    if (body !== null && request.method !== 'HEAD') {
      if (body.length > SLICE_BYTES && !closes) return void this.#writeHeld(body).then(() => response.end())
      this.holdOnly(REQUEST_BYTES + body.length)
      response.write(body)
    }
    if (!closes) response.end()
    else {
      response.flushHeaders()
      drain(request, () => response.end())
    }
  }

  /** Marks the request as finished: the response is sent, or the client has disconnected. */
  end(): void {
    if (!this.open) return
    this.open = false
    this.connection.account.cancel()
    this.connection.account.uploaded()
    this.#ended()
  }
}

/** Resolves when the response can take more data, or the client has disconnected. */
function drained(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    // The 'close' event fires only once, and may have fired already.
    if (response.destroyed) return resolve()
    const done = () => {
      response.off('drain', done).off('close', done)
      resolve()
    }
    response.on('drain', done).on('close', done)
  })
}

/** Reads and discards the rest of a request, within limits, before its connection is closed. */
function drain(request: IncomingMessage, done: () => void): void {
  let size = 0
  let finished = false
  const finish = () => {
    if (finished) return
    finished = true
    clearTimeout(timer)
    request.off('data', count)
    done()
  }
  const count = (chunk: Buffer) => {
    size += chunk.length
    if (size > LINGER_BYTES) finish()
  }
  const timer = setTimeout(finish, LINGER_MS)
  request.once('end', finish)
  request.once('close', finish)
  request.on('data', count).resume()
}
