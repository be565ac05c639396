import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { MEANINGS, UNKNOWN_STATUS } from '../outcomes.ts'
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

/** With this many requests waiting for earlier answers, the connection is not read any further. */
const MAX_WAITING = 32

/**
 * A refused request or connection is read for this much longer, and a request up to this many bytes: what is in flight
 * must not destroy the answer.
 */
const LINGER_MS = 500
const LINGER_BYTES = 8 << 20

/**
 * The requests of one connection, one after the other: the next begins when the one before has been answered. After the
 * first request that is refused for good, or cannot be read, nothing that follows is run.
 */
export class HttpConnection {
  readonly #socket: Socket
  readonly #serve: (reply: Reply) => void
  readonly #waiting: Reply[] = []
  #running: Reply | null = null
  #failure: BadRequest | null = null
  #ended = false
  /** Until its client has shown that it may use the port. */
  isStranger = true

  constructor(socket: Socket, serve: (reply: Reply) => void) {
    this.#socket = socket
    this.#serve = serve
    socket.once('close', () => this.endWithAnswer())
  }

  /** Nothing that arrives from now on is run. */
  get ended(): boolean {
    return this.#ended || this.#failure !== null
  }

  get busy(): boolean {
    return this.#running !== null
  }

  take(reply: Reply): void {
    if (this.ended) return
    reply.request.on('error', () => {})
    reply.response.on('error', () => {})
    if (this.#running === null) return this.#run(reply)
    this.#waiting.push(reply)
    if (this.#waiting.length === MAX_WAITING) this.#socket.pause()
  }

  /** The running request is refused; the connection is closed afterwards. */
  endWithAnswer(): void {
    this.#ended = true
    this.#waiting.length = 0
  }

  /**
   * The bytes that came cannot be read. Whole requests are answered first; a request whose body contains these bytes is
   * refused with them.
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
    this.#resume()
    if (this.#running === null) this.#end(failure)
  }

  #run(reply: Reply): void {
    this.#running = reply
    // The time limit for reading the previous answer does not apply to this one.
    this.#socket.setTimeout(0)
    reply.response.once('close', () => {
      reply.end()
      this.#next()
    })
    this.#serve(reply)
  }

  #next(): void {
    this.#running = null
    const next = this.#waiting.shift()
    this.#resume()
    if (next !== undefined) this.#run(next)
    else if (this.#failure !== null && !this.#ended) this.#end(this.#failure)
  }

  #resume(): void {
    if (this.#waiting.length < MAX_WAITING && this.#socket.isPaused()) this.#socket.resume()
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

function errorBody(code: ErrorCode, message: string): string {
  return JSON.stringify({ error: { code, message } })
}

/** A client that reads nothing of its answer for this long is gone. */
const STALLED_MS = 30_000

/** Between two pieces of a long body, each up to 128 KiB. Some 50 MiB/s leave time for the work of the replica. */
const PIECE_PAUSE_MS = 2

/** The total of unfinished bodies of all requests; beyond it, requests are refused. */
export const MAX_RECEIVING_BYTES = 64 << 20
let receivingBytes = 0

const OK = 200

/** One HTTP request and its answer: given once, and never after the client is gone. */
export class Reply {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly connection: HttpConnection
  /** False once it was answered, or the client is gone. */
  open = true
  /** Whether a body follows: if the request is refused before the body was read, the connection is closed. */
  hasBody = false
  readonly #expected: boolean
  /** What came of its body, until it is answered. */
  #bodyBytes = 0
  readonly #marks: Record<string, string> = {}
  #ended: () => void = () => {}

  /** @param expected the client waits for `100 Continue` before it sends the body */
  constructor(request: IncomingMessage, response: ServerResponse, connection: HttpConnection, expected: boolean) {
    this.request = request
    this.response = response
    this.connection = connection
    this.#expected = expected
  }

  /**
   * Calls `done` with the whole body; does not call it if the request was refused or the client is gone. An
   * `EpaxosError` that it throws is the answer.
   */
  read(limit: number, done: (body: Uint8Array) => void): void {
    if (!this.hasBody) return done(new Uint8Array(0))
    const { request } = this
    const tooLarge = () => this.hangUp(ErrorCode.tooLarge, `request body too large: must be at most ${limit} bytes`)
    if (Number(request.headers['content-length'] ?? 0) > limit) return tooLarge()
    const chunks: Buffer[] = []
    request.on('data', (chunk: Buffer) => {
      if (!this.open) return
      this.#bodyBytes += chunk.length
      receivingBytes += chunk.length
      if (this.#bodyBytes > limit) return tooLarge()
      if (receivingBytes > MAX_RECEIVING_BYTES)
        return this.hangUp(ErrorCode.busy, 'too many request bodies are being received')
      chunks.push(chunk)
    })
    request.on('end', () => {
      if (!this.open) return
      try {
        done(chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks))
      } catch (error) {
        this.fail(error)
      }
    })
    if (this.#expected) this.response.writeContinue()
  }

  /** A header of the answer, whatever the answer will be. */
  mark(name: string, value: string): void {
    this.#marks[name] = value
  }

  /** Calls `listener` when the reply is answered or the client is gone; one listener at a time. */
  onEnd(listener: () => void): void {
    this.#ended = listener
  }

  send(type: ContentType, body: string | Uint8Array, headers: Record<string, string> = {}, status = OK): void {
    // The bytes of a result belong to somebody else when this returns.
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

  /** Reports what went wrong, with these `headers`. */
  refuse(code: ErrorCode, message: string, headers: Record<string, string> = {}): void {
    this.send(ContentType.json, errorBody(code, message), headers, MEANINGS[code].status)
  }

  /** It may be done, now or later. */
  unknown(code: ErrorCode, message: string): void {
    this.send(ContentType.json, errorBody(code, message), {}, UNKNOWN_STATUS)
  }

  /**
   * Like {@link refuse}; throws on what is not an `EpaxosError`. After a {@link BadRequest} the connection is closed.
   */
  fail(error: unknown): void {
    if (!(error instanceof EpaxosError)) throw error
    if (error instanceof BadRequest) this.hangUp(error.code, error.message, error.status)
    else this.refuse(error.code, error.message)
  }

  /** Like {@link refuse}, and closes the connection: nothing that follows on it is run. */
  hangUp(code: ErrorCode, message: string, status = MEANINGS[code].status): void {
    this.#write(status, { 'Content-Type': ContentType.json }, Buffer.from(errorBody(code, message)), true)
  }

  /**
   * Sends a long body piece by piece, not faster than the client reads, with a pause after each. If a piece cannot be
   * had, the connection is cut, so that the client sees that the body is not whole. Resolves when all is sent, or the
   * client is gone, or with the reason of the cut.
   */
  async stream(type: ContentType, bytes: number, pieces: Iterable<Uint8Array>): Promise<Error | undefined> {
    const { response } = this
    if (!this.#begin({ 'Content-Type': type, 'Content-Length': bytes })) return undefined
    try {
      for (const piece of pieces) {
        if (!response.write(piece)) await drained(response)
        // Always: a fast client drains it within the same turn, and the replica has other work.
        await pause(PIECE_PAUSE_MS)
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
   * Sends a body that has no end: each piece when the client has taken those before. Resolves when there are no more,
   * or the client is gone, which calls `gone` at once.
   */
  async pieces(type: ContentType, first: string, others: AsyncIterable<string>, gone: () => void): Promise<void> {
    const { response } = this
    // nginx would keep the pieces until it has some KiB, and so would any proxy that compresses them.
    const asTheyCome = { 'Cache-Control': 'no-store, no-transform', 'X-Accel-Buffering': 'no' }
    if (!this.#begin({ 'Content-Type': type, ...asTheyCome })) return
    response.once('close', gone)
    response.write(first)
    try {
      for await (const piece of others) if (!response.write(piece)) await drained(response)
    } finally {
      response.end()
    }
  }

  /** Begins a long answer; returns false if nobody waits for one. */
  #begin(headers: Record<string, string | number>): boolean {
    if (!this.open) return false
    this.end()
    this.response.writeHead(OK, { ...headers, ...this.#marks })
    this.request.socket.setTimeout(STALLED_MS)
    return true
  }

  /** An answer before its request is whole also ends the connection. */
  #write(
    status: number,
    headers: Record<string, string>,
    body: Buffer | null,
    closes = this.hasBody && !this.request.complete,
  ): void {
    if (!this.open) return
    const { request, response } = this
    if (closes) this.connection.endWithAnswer()
    this.end()
    const length = body === null ? {} : { 'Content-Length': body.length }
    response.writeHead(status, { ...headers, ...this.#marks, ...length, ...(closes && { Connection: 'close' }) })
    request.socket.setTimeout(STALLED_MS)
    if (body !== null && request.method !== 'HEAD') response.write(body)
    if (!closes) response.end()
    else {
      response.flushHeaders()
      drain(request, () => response.end())
    }
  }

  /** It is answered, or its client is gone. */
  end(): void {
    if (!this.open) return
    this.open = false
    receivingBytes -= this.#bodyBytes
    this.#ended()
  }
}

/** Resolves when the response takes more, or its client is gone. */
function drained(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    // It says so only once.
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
  request.on('data', count)
}
