import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { copyBytes, latin1, transientBuffer } from '../../core/base/bytes.ts'
import { meter } from '../base/meter.ts'
import { Views } from '../base/spans.ts'

const FIRST_BYTES = 64 << 10
/** A larger buffer is left to the garbage collector, and is reused only until that has freed it. */
const KEPT_BYTES = 256 << 10
/** The cost of writing one line of a reply, without its bytes, in ns. */
const LINE_WORK = 30
/** The prefix of an error is searched for in this many bytes. */
const MAX_PREFIX_BYTES = 32

/** The first byte of a reply, by its type. */
export const Mark = { error: 0x2d, integer: 0x3a, bulk: 0x24, array: 0x2a, map: 0x25, set: 0x7e, push: 0x3e } as const

const [CR, LF, ZERO] = [0x0d, 0x0a, 0x30]
const MAX_INT32 = 0x7fff_ffff
const NON_ASCII = /[\x80-\uffff]/

const encoder = new TextEncoder()

export type RespVersion = 2 | 3

interface RespWriterOptions {
  /** Whether each line and each byte is charged to the command that is being applied. The default is false. */
  readonly isMetered?: boolean
  /** The encoding of strings. The default is `utf8`; with `latin1`, each character stands for one byte. */
  readonly encoding?: 'utf8' | 'latin1'
}

/** Encodes a sequence of replies in RESP2 or RESP3, for command handlers and for the Redis port. */
export class RespWriter {
  version: RespVersion = 2
  readonly #isMetered: boolean
  readonly #isUtf8: boolean
  readonly #first = new Uint8Array(FIRST_BYTES)
  readonly #firstViews = new Views(this.#first.buffer)
  #bytes = this.#first
  #end = 0
  #spare: WeakRef<Uint8Array<ArrayBuffer>> | null = null

  constructor({ isMetered = false, encoding = 'utf8' }: RespWriterOptions = {}) {
    this.#isMetered = isMetered
    this.#isUtf8 = encoding === 'utf8'
  }

  /** Discards all replies, and sets the version of the next ones. */
  begin(version: RespVersion): void {
    this.version = version
    this.#end = 0
    if (this.#bytes.length <= KEPT_BYTES) return
    this.#spare = new WeakRef(this.#bytes)
    this.#bytes = this.#first
  }

  get length(): number {
    return this.#end
  }

  /** A view of the replies, valid until the next write. */
  get written(): Uint8Array {
    return this.#bytes === this.#first ? this.#firstViews.of(0, this.#end) : this.#bytes.subarray(0, this.#end)
  }

  /** Appends the replies to a result. */
  copyTo(result: ResultBuffer): void {
    result.bytes(this.#bytes, 0, this.#end)
  }

  /** Removes the replies, and returns them in a buffer that the caller owns. Only this method needs Node. */
  take(): Uint8Array {
    const isReused = this.#bytes.length <= KEPT_BYTES
    const replies = isReused ? Buffer.from(this.written) : Buffer.from(this.#bytes.buffer, 0, this.#end)
    if (!isReused) this.#bytes = this.#first
    this.#end = 0
    return replies
  }

  /** Discards everything after the first `length` bytes. */
  rewind(length: number): void {
    this.#end = length
  }

  /** The prefix of the error that starts at an offset, or `ERR` if it has none. Null for any other reply, or none. */
  errorPrefixAt(start: number): string | null {
    if (start >= this.#end || this.#bytes[start] !== Mark.error) return null
    const end = Math.min(start + 1 + MAX_PREFIX_BYTES, this.#end)
    return /^\w+(?= )/.exec(latin1(this.#bytes, start + 1, end))?.[0] ?? 'ERR'
  }

  /** Appends replies that are already encoded. */
  append(replies: Uint8Array): void {
    this.#reserve(replies.length)
    this.#bytes.set(replies, this.#end)
    this.#end += replies.length
  }

  /** Like {@link append} for each part, but the buffer grows only once. */
  appendAll(parts: readonly Uint8Array[]): void {
    this.#reserve(parts.reduce((sum, { length }) => sum + length, 0))
    for (const part of parts) this.append(part)
  }

  ok(): void {
    this.#line('+OK')
  }

  status(text: string): void {
    this.#line(`+${this.#encode(text)}`)
  }

  /** @param message starts with an upper-case error prefix such as `ERR`, which clients parse */
  error(message: string): void {
    // The message may quote an argument.
    this.#line(`-${this.#encode(message).replace(/[\r\n]/g, ' ')}`)
  }

  integer(number: number | bigint | string): void {
    if (typeof number === 'number') this.#number(Mark.integer, number)
    else this.#line(`:${number}`)
  }

  /** Writes a floating-point number. */
  double(text: string): void {
    if (this.version === 2) this.text(text)
    else this.#line(`,${text}`)
  }

  bytes(bytes: Uint8Array, start = 0, end = bytes.length): void {
    this.#number(Mark.bulk, end - start)
    this.#reserve(end - start + 2)
    copyBytes(bytes, start, end, this.#bytes, this.#end)
    this.#end += end - start
    this.#addLine(0)
  }

  text(text: string): void {
    const encoded = this.#encode(text)
    this.#number(Mark.bulk, encoded.length)
    this.#line(encoded)
  }

  /** Writes an array of bulk strings. */
  texts(texts: readonly string[]): void {
    this.array(texts.length)
    for (const text of texts) this.text(text)
  }

  /** Writes a verbatim string: longer, human-readable text. */
  verbatim(text: string): void {
    if (this.version === 2) return this.text(text)
    const encoded = this.#encode(`txt:${text}`)
    this.#line(`=${encoded.length}`)
    this.#line(encoded)
  }

  /** Writes a null bulk string. */
  nothing(): void {
    this.#line(this.version === 2 ? '$-1' : '_')
  }

  /** Writes a null array. */
  noArray(): void {
    this.#line(this.version === 2 ? '*-1' : '_')
  }

  /** Starts an array of `count` replies. */
  array(count: number): void {
    this.#number(Mark.array, count)
  }

  /** Starts a map of `count` pairs. */
  map(count: number): void {
    if (this.version === 2) this.array(2 * count)
    else this.#number(Mark.map, count)
  }

  set(count: number): void {
    this.#number(this.version === 2 ? Mark.array : Mark.set, count)
  }

  /** Starts an out-of-band push message. */
  push(count: number): void {
    this.#number(this.version === 2 ? Mark.array : Mark.push, count)
  }

  /** Writes an array whose length is not known in advance: `write` writes the elements, and returns their number. */
  arrayOf(write: () => number): void {
    this.headed(write, (count) => this.array(count))
  }

  /** Calls `write`, and then inserts what `header` writes for its result in front of what it has written. */
  headed(write: () => number, header: (count: number) => void): void {
    const start = this.#end
    const count = write()
    const middle = this.#end
    header(count)
    const line = this.#bytes.slice(middle, this.#end)
    this.#bytes.copyWithin(start + line.length, start, middle)
    this.#bytes.set(line, start)
  }

  /** Starts an array of pairs, each of which starts with {@link pair}. RESP2 flattens them. */
  pairs(count: number): void {
    this.array(this.version === 2 ? 2 * count : count)
  }

  pair(): void {
    if (this.version === 3) this.array(2)
  }

  /** Returns the bytes of a string, as one character per byte. */
  #encode(text: string): string {
    return this.#isUtf8 && NON_ASCII.test(text) ? latin1(encoder.encode(text)) : text
  }

  /** Writes a line with a type and a number. From 0 to {@link MAX_INT32}, it builds no string. */
  #number(mark: number, number: number): void {
    if (number !== (number & MAX_INT32)) return this.#line(String.fromCharCode(mark) + number)
    let digits = 1
    for (let limit = 10; limit <= number; limit *= 10) digits++
    const start = this.#addLine(1 + digits)
    const bytes = this.#bytes
    bytes[start] = mark
    for (let at = digits, rest = number; at > 0; at--, rest = (rest / 10) | 0) bytes[start + at] = ZERO + (rest % 10)
  }

  /** @param text has one character per byte */
  #line(text: string): void {
    const { length } = text
    const start = this.#addLine(length)
    const bytes = this.#bytes
    for (let i = 0; i < length; i++) bytes[start + i] = text.charCodeAt(i)
  }

  /** Appends `length` bytes, which the caller must fill, and a line break. Returns their offset. */
  #addLine(length: number): number {
    if (this.#isMetered) meter.spend(LINE_WORK)
    this.#reserve(length + 2)
    const start = this.#end
    this.#bytes[start + length] = CR
    this.#bytes[start + length + 1] = LF
    this.#end = start + length + 2
    return start
  }

  #reserve(size: number): void {
    if (this.#isMetered) meter.reserveScratch(size)
    if (this.#end + size <= this.#bytes.length) return
    const length = Math.max(2 * this.#bytes.length, this.#end + size)
    const spare = length > KEPT_BYTES ? this.#spare?.deref() : undefined
    const larger = spare !== undefined && spare.length >= length ? spare : transientBuffer(length)
    if (spare !== undefined) this.#spare = null
    larger.set(this.written)
    this.#bytes = larger
  }
}
