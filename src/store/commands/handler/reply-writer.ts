import { copyBytes } from '../../../consensus/execution/bytes.ts'
import type { ResultBuffer } from '../../../consensus/execution/result-buffer.ts'
import { meter } from '../../base/meter.ts'

const FIRST_BYTES = 1024
/** The cost of writing one line of a reply, without its bytes, in ns. */
const LINE_WORK = 30
/** A larger buffer is not reused. */
const KEPT_BYTES = 64 << 10

const COLON = 0x3a
const DOLLAR = 0x24
const ZERO = 0x30
const MAX_COUNT = 0x7fff_ffff

/** Writes the reply of a command, in the RESP version that its client or script uses. It charges the meter. */
export class ReplyWriter {
  version: 2 | 3 = 2
  #bytes = new Uint8Array(FIRST_BYTES)
  #end = 0

  begin(version: 2 | 3): void {
    this.version = version
    this.#end = 0
    if (this.#bytes.length > KEPT_BYTES) this.#bytes = new Uint8Array(FIRST_BYTES)
  }

  /** A view, valid until the next reply. */
  get written(): Uint8Array {
    return this.#bytes.subarray(0, this.#end)
  }

  /** Appends the reply to a result. */
  copyTo(result: ResultBuffer): void {
    result.bytes(this.#bytes, 0, this.#end)
  }

  integer(number: number | bigint): void {
    if (typeof number === 'number' && number === (number & MAX_COUNT)) this.#count(COLON, number)
    else this.#line(`:${number}`)
  }

  ok(): void {
    this.#line('+OK')
  }

  status(text: string): void {
    this.#line(`+${text}`)
  }

  /** @param message starts with an error code in capitals, such as `ERR` */
  error(message: string): void {
    // The message may quote an argument.
    this.#line(`-${message.replace(/[\r\n]/g, ' ')}`)
  }

  bytes(bytes: Uint8Array, start = 0, end = bytes.length): void {
    this.#count(DOLLAR, end - start)
    this.#reserve(end - start + 2)
    copyBytes(bytes, start, end, this.#bytes, this.#end)
    this.#end += end - start
    this.#line('')
  }

  /** @param text in ASCII */
  text(text: string): void {
    this.#count(DOLLAR, text.length)
    this.#line(text)
  }

  /** Writes a floating-point number. */
  double(text: string): void {
    if (this.version === 2) this.text(text)
    else this.#line(`,${text}`)
  }

  /** Writes a null string. */
  nothing(): void {
    this.#line(this.version === 2 ? '$-1' : '_')
  }

  /** Writes a null array. */
  noArray(): void {
    this.#line(this.version === 2 ? '*-1' : '_')
  }

  /** Starts an array of `count` replies. */
  array(count: number): void {
    this.#line(`*${count}`)
  }

  /** Starts a map of `count` pairs. */
  map(count: number): void {
    this.#line(this.version === 2 ? `*${2 * count}` : `%${count}`)
  }

  set(count: number): void {
    this.#line(this.version === 2 ? `*${count}` : `~${count}`)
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

  /** Writes a line with a type and a number up to {@link MAX_COUNT}, without building a string. */
  #count(type: number, count: number): void {
    meter.spend(LINE_WORK)
    let digits = 1
    for (let limit = 10; limit <= count; limit *= 10) digits++
    this.#reserve(digits + 3)
    const bytes = this.#bytes
    const start = this.#end
    bytes[start] = type
    for (let at = start + digits, rest = count; at > start; at--, rest = (rest / 10) | 0) bytes[at] = ZERO + (rest % 10)
    bytes[start + digits + 1] = 0x0d
    bytes[start + digits + 2] = 0x0a
    this.#end = start + digits + 3
  }

  /** @param text in ASCII */
  #line(text: string): void {
    meter.spend(LINE_WORK)
    const { length } = text
    this.#reserve(length + 2)
    const bytes = this.#bytes
    let end = this.#end
    for (let i = 0; i < length; i++) bytes[end++] = text.charCodeAt(i)
    bytes[end] = 0x0d
    bytes[end + 1] = 0x0a
    this.#end = end + 2
  }

  #reserve(size: number): void {
    meter.reserveScratch(size)
    if (this.#end + size <= this.#bytes.length) return
    const larger = new Uint8Array(Math.max(2 * this.#bytes.length, this.#end + size))
    larger.set(this.#bytes.subarray(0, this.#end))
    this.#bytes = larger
  }
}
