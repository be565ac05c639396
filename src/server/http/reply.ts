import type { IncomingMessage, ServerResponse } from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'
import type { Account } from '../../consensus/flow/memory-budget.ts'
import { unpooled } from '../../core/base/bytes.ts'
import { type CallError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { ERROR_MAPPINGS, UNKNOWN_STATUS } from '../outcomes.ts'
import { CountedRequest, REQUEST_BYTES } from './counted-request.ts'
import { BadRequest } from './request.ts'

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

/**
 * A refused request or connection is drained for this long, and a request up to this many bytes: closing a socket with
 * unread data could reset the connection and discard the response.
 */
export const LINGER_MS = 500
const LINGER_BYTES = 8 << 20

/** A client is disconnected if for this long it reads no response, or sends nothing of a body that had to wait. */
const STALLED_MS = 30_000

/** The pause between two chunks of a long body, each up to 128 KiB. About 50 MiB/s leaves the replica time to work. */
const PIECE_PAUSE_MS = 2

/** The room for a body of unknown length, until it turns out to be longer. */
const SHORT_BODY_BYTES = 32 << 10

/** TLS makes an uncounted copy of each write, so a long response is written in slices. */
const SLICE_BYTES = 256 << 10

const NO_BYTES: Buffer = Buffer.alloc(0)

const OK = 200

/** What a request and its handlers use of their connection. */
export interface ReplyConnection {
  /** The connection's part of the memory budget. Each request adds to it until its response has been sent. */
  readonly account: Account
  /** Whether the memory budget had no room for the connection, which may then only make a health check. */
  readonly isSurplus: boolean
  /** True until the client has sent an authorized request. */
  isUnauthenticated: boolean
  /** Drops the waiting requests: the connection closes after the current response. */
  closeAfterResponse(): void
  /** Serves the running request when the connection has a quantum, or refuses it if that takes too long. */
  inQuantum(reply: HttpReply): void
}

/** One HTTP request and its response, which is sent at most once and never after the client has disconnected. */
export class HttpReply {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly connection: ReplyConnection
  /** False once the response has been sent or the client has disconnected. */
  open = true
  /** Whether a body follows: if the request is refused before the body was read, the connection is closed. */
  hasBody = false
  readonly #expected: boolean
  /** What this request holds of the memory budget. */
  #heldBytes = 0
  /** Whether the body has had to wait for its admission or its memory. */
  hasWaited = false
  /** A cache would keep data after its user has signed out, and could return a value that is no longer current. */
  readonly #headers: Record<string, string> = { 'Cache-Control': 'no-store' }
  #ended: () => void = () => {}

  /** @param expected the client waits for `100 Continue` before it sends the body */
  constructor(request: IncomingMessage, response: ServerResponse, connection: ReplyConnection, expected: boolean) {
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
    let [body, size, room] = [NO_BYTES, 0, 0]
    const grow = (bytes: number, then: () => void) => {
      const onGranted = () => {
        this.#heldBytes += bytes - room
        room = bytes
        if (this.hasWaited) request.socket.setTimeout(STALLED_MS)
        then()
      }
      if (this.connection.account.reserve(bytes - room, onGranted, bytes)) onGranted()
      else this.hasWaited = true
    }
    const onData = (chunk: Buffer) => {
      if (!this.open) return
      if (size + chunk.length > limit) return tooLarge()
      if (size + chunk.length > room) {
        request.pause().unshift(chunk)
        return grow(limit, () => request.resume())
      }
      // Most bodies are one chunk. The others get an allocation outside Node's pool, which a slow upload would retain.
      if (size > 0 && body.length < room) body = Buffer.allocUnsafeSlow(room).fill(body, 0, size)
      if (size > 0) chunk.copy(body, size)
      else body = chunk
      size += chunk.length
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
    this.json({ error: { code, message, thrown: true } }, ERROR_MAPPINGS[ErrorCode.commandFailed].status)
  }

  /** Responds with an unknown outcome: the request may have been applied, or may still be. */
  unknown(code: ErrorCode, message: string, details: object = {}): void {
    this.json({ error: { code, message, ...details } }, UNKNOWN_STATUS)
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
    this.setHeader('Cache-Control', 'no-store, no-transform')
    if (!this.#begin({ 'Content-Type': type, 'X-Accel-Buffering': 'no' })) return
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
      const slice = bytes.subarray(at, at + SLICE_BYTES)
      if (!response.write(response.writableLength > 0 ? unpooled(slice) : slice)) await drained(response)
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

export function errorBody(code: ErrorCode, message: string): string {
  return JSON.stringify({ error: { code, message } })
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
