import { splitLine } from './inline.ts'

/** The arguments of one command, including its name: views into received bytes, which are never overwritten. */
export type Args = readonly Buffer[]

/** The total size limit for a command's arguments. Excess is read and discarded: the replicas would refuse it. */
export const MAX_COMMAND_BYTES = 4 << 20

const MAX_ARGUMENTS = 1 << 20

/** Arguments beyond this number are dropped, too: even an empty one takes memory. */
export const MAX_KEPT_ARGUMENTS = 1 << 17

/** The size limit for patterns and names. Keys may be longer. */
export const MAX_NAME_BYTES = 1024

/** The approximate memory overhead of an argument, or of any other item stored for a client. */
export const COST_BYTES = 100

/** A command is in memory this many times: as input, as a command of the store, and in a batch of the replica. */
export const COPIES = 3

/** Node reads at most this much from a socket at a time. */
export const CHUNK_BYTES = 64 << 10

/** The maximum argument length that Redis reads. */
const MAX_BULK_BYTES = 512 << 20

/** A RESP length or count must end within this many bytes. */
const MAX_HEADER_BYTES = 32

const MAX_LINE_BYTES = 64 << 10

/** The limits for a command of an unauthenticated client. Beside its password, it has room for some names. */
const MAX_UNAUTHENTICATED_ARGUMENTS = 10
const MAX_UNAUTHENTICATED_BYTES = 16 << 10

/** How many empty lines or arrays one call skips. */
const MAX_SKIPPED = 1024

/** Returned in place of a command after many empty ones, so that the caller can yield to the event loop. */
export const SKIPPED: Args = []

const LF = 0x0a
const CR = 0x0d
const STAR = 0x2a
const MINUS = 0x2d
const DOLLAR = 0x24
const ZERO = 0x30

export const NOTHING: Buffer = Buffer.alloc(0)

/** Input that the parser has not looked at. */
interface Chunk {
  readonly bytes: Buffer
  next: Chunk | null
}

/** The input is not valid RESP, so the start of the next command cannot be found. */
export class RespProtocolError extends Error {
  constructor(message: string) {
    super(`Protocol error: ${message}`)
  }
}

/**
 * Parses one client's commands from arbitrarily split chunks: RESP arrays (identical in RESP2 and RESP3) and inline
 * commands. Complete commands are parsed in place; incomplete ones are copied once.
 *
 * A command declares the number of its arguments, and the length of each, before their bytes. So the parser stops
 * before a large command takes any memory, until the caller has reserved that: see {@link lackingBytes}.
 */
export class Parser {
  /** An unauthenticated client may send only short commands. */
  isUnauthenticated = false
  /** The command last returned by {@link next} exceeded the limits, and its arguments are truncated. */
  isTooLong = false
  /** The size of the arguments that the latest RESP array has declared so far. */
  size = 0
  readonly #freeBytes: number
  /** The memory that the current command has declared so far, and how much is reserved for it. */
  #declaredBytes = 0
  #reservedBytes = 0
  #firstChunk: Chunk | null = null
  #lastChunk: Chunk | null = null
  #chunks = 0
  #chunkBytes = 0
  #bytes = NOTHING
  #at = 0
  #end = 0
  /** `#bytes` was allocated by the parser, so the space after `#end` is free. */
  #isOwn = false
  /** There is no line feed before this offset. */
  #searched = 0
  /** The current command: its arguments so far, how many are missing, and the length of the next one or -1. */
  #args: Buffer[] = []
  #missing = 0
  #length = -1
  #drops = false
  /** The empty commands that the current call of {@link next} has skipped. */
  #skipped = 0

  /** @param freeBytes the memory that a command may take without a reservation */
  constructor(freeBytes = Number.POSITIVE_INFINITY) {
    this.#freeBytes = freeBytes
  }

  /** The number of bytes received but not yet parsed. */
  get waiting(): number {
    return this.#end - this.#at + this.#chunkBytes
  }

  /** Whether all input has been returned as complete commands. */
  get isEmpty(): boolean {
    return this.waiting === 0 && this.#missing === 0
  }

  /** The memory of the input that is not yet a complete command, including what is reserved for it, in bytes. */
  get heldBytes(): number {
    const queuedBytes = this.#chunkBytes + 2 * COST_BYTES * this.#chunks
    // A reservation includes the buffer of a large argument.
    if (this.hasReservation) return this.#reservedBytes + Math.min(this.#bytes.length, 2 * CHUNK_BYTES) + queuedBytes
    return (this.lackingBytes > 0 ? 0 : this.#declaredBytes) + this.#bytes.length + queuedBytes
  }

  /** If this is not 0, {@link next} cannot go on until the caller has reserved this much and called {@link allow}. */
  get lackingBytes(): number {
    return this.#declaredBytes <= this.#freeBytes ? 0 : Math.max(this.#declaredBytes - this.#reservedBytes, 0)
  }

  /** Whether a command that has a reservation is incomplete. */
  get hasReservation(): boolean {
    return this.#reservedBytes > 0
  }

  /** Whether the current command has a reservation, or needs one. */
  get isLarge(): boolean {
    return this.#declaredBytes > this.#freeBytes
  }

  get #isReadingLarge(): boolean {
    return this.#length > CHUNK_BYTES && !this.#drops && this.lackingBytes === 0
  }

  /** Lets the current command take this much more memory. */
  allow(bytes: number): void {
    this.#reservedBytes += bytes
  }

  /** Appends a chunk, and takes ownership of it. */
  push(bytes: Buffer): void {
    if (this.waiting === 0) return this.#append(bytes)
    const chunk = { bytes, next: null }
    if (this.#lastChunk === null) this.#firstChunk = chunk
    else this.#lastChunk.next = chunk
    this.#lastChunk = chunk
    this.#chunks++
    this.#chunkBytes += bytes.length
  }

  #append(chunk: Buffer): void {
    const rest = this.#end - this.#at
    if (rest === 0) {
      this.#bytes = chunk
      this.#at = this.#searched = 0
      this.#end = chunk.length
      this.#isOwn = false
      return
    }
    if (!this.#isOwn || this.#end + chunk.length > this.#bytes.length) this.#move(rest, chunk.length)
    chunk.copy(this.#bytes, this.#end)
    this.#end += chunk.length
  }

  /** Arguments that were read stay where they are: only the rest moves. */
  #move(rest: number, more: number): void {
    const larger = Buffer.allocUnsafeSlow(
      this.#isReadingLarge ? this.#length + Math.max(more, CHUNK_BYTES) : 2 * rest + more,
    )
    this.#bytes.copy(larger, 0, this.#at, this.#end)
    this.#bytes = larger
    this.#searched = Math.max(0, this.#searched - this.#at)
    this.#at = 0
    this.#end = rest
    this.#isOwn = true
  }

  /**
   * Returns the next command, {@link SKIPPED}, or null if it is incomplete or lacks memory. Throws a
   * {@link RespProtocolError}.
   */
  next(): Args | null {
    this.#skipped = 0
    for (;;) {
      const args = this.#parse()
      // An idle connection must not retain the buffer of its last command.
      if (this.#at === this.#end) this.#append(NOTHING)
      const chunk = this.#firstChunk
      if (args !== null || chunk === null || this.lackingBytes > 0) return args
      this.#firstChunk = chunk.next
      if (chunk.next === null) this.#lastChunk = null
      this.#chunks--
      this.#chunkBytes -= chunk.bytes.length
      this.#append(chunk.bytes)
    }
  }

  #parse(): Args | null {
    for (; this.#missing === 0; this.#skipped++) {
      if (this.#at === this.#end) return null
      if (this.#skipped >= MAX_SKIPPED) return SKIPPED
      if (this.#bytes[this.#at] !== STAR) {
        const line = this.#line()
        if (line === null) return null
        if (line.length > 0) return this.#complete(line)
        continue
      }
      const count = this.#header('invalid multibulk length', MAX_ARGUMENTS)
      if (count === null) return null
      if (this.isUnauthenticated && count > MAX_UNAUTHENTICATED_ARGUMENTS)
        throw new RespProtocolError('unauthenticated multibulk length')
      // An empty array is skipped.
      this.#missing = Math.max(0, count)
      this.size = 0
      this.#declaredBytes = COST_BYTES * Math.min(this.#missing, MAX_KEPT_ARGUMENTS)
    }
    for (; this.#missing > 0; this.#missing--) if (!this.#argument()) return null
    return this.#complete(this.#args)
  }

  #complete(args: Buffer[]): Args {
    this.isTooLong = this.#drops
    this.#args = []
    this.#declaredBytes = this.#reservedBytes = 0
    this.#drops = false
    return args
  }

  /** Parses the next argument; returns false if it is incomplete. */
  #argument(): boolean {
    if (this.#length < 0) {
      if (this.#at === this.#end) return false
      const first = this.#bytes[this.#at] as number
      if (first !== DOLLAR) throw new RespProtocolError(`expected '$', got '${String.fromCharCode(first)}'`)
      const length = this.#header('invalid bulk length', MAX_BULK_BYTES)
      if (length === null) return false
      if (length < 0) throw new RespProtocolError('invalid bulk length')
      if (this.isUnauthenticated && Math.max(length, this.size + length - MAX_NAME_BYTES) > MAX_UNAUTHENTICATED_BYTES)
        throw new RespProtocolError('unauthenticated bulk length')
      this.size += length
      this.#drops ||= this.size > MAX_COMMAND_BYTES || this.#args.length === MAX_KEPT_ARGUMENTS
      // The length includes the trailing CRLF.
      this.#length = length + 2
      if (!this.#drops) this.#declaredBytes += COPIES * length
    }
    if (this.#declaredBytes > this.#freeBytes && this.#declaredBytes > this.#reservedBytes) return false
    if (this.#drops) {
      const dropped = Math.min(this.#length, this.#end - this.#at)
      this.#at += dropped
      this.#length -= dropped
      if (this.#length > 0) return false
    } else {
      const end = this.#at + this.#length
      if (end > this.#end) return false
      this.#args.push(this.#bytes.subarray(this.#at, end - 2))
      this.#at = end
    }
    this.#length = -1
    return true
  }

  /** Parses the number between a type byte and the end of the line; returns null if the line is incomplete. */
  #header(problem: string, max: number): number | null {
    const bytes = this.#bytes
    let at = this.#at + 1
    const isNegative = at < this.#end && bytes[at] === MINUS
    if (isNegative) at++
    const first = at
    let number = 0
    for (; at < this.#end && bytes[at] !== CR; at++) {
      const digit = (bytes[at] as number) - ZERO
      if (digit < 0 || digit > 9 || at - first > MAX_HEADER_BYTES) throw new RespProtocolError(problem)
      number = number * 10 + digit
    }
    if (at + 2 > this.#end) return null
    if (at === first || number > max) throw new RespProtocolError(problem)
    this.#at = at + 2
    return isNegative ? -number : number
  }

  /** Parses an inline command; returns null if the line is incomplete. */
  #line(): Buffer[] | null {
    const end = this.#bytes.subarray(0, this.#end).indexOf(LF, Math.max(this.#at, this.#searched))
    const maxBytes = this.isUnauthenticated ? MAX_UNAUTHENTICATED_BYTES : MAX_LINE_BYTES
    if ((end < 0 ? this.#end : end) - this.#at > maxBytes) throw new RespProtocolError('too big inline request')
    this.#searched = this.#end
    if (end < 0) return null
    const last = end > this.#at && this.#bytes[end - 1] === CR ? end - 1 : end
    const words = splitLine(this.#bytes.subarray(this.#at, last))
    this.#at = this.#searched = end + 1
    if (words === null) throw new RespProtocolError('unbalanced quotes in request')
    return words
  }
}
