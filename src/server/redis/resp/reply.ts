/** A larger buffer is handed over with its replies, instead of being copied and reused. */
const KEPT_BYTES = 256 << 10

/** Strings up to this length are written character by character. */
const SHORT = 24

const CR = 0x0d
const LF = 0x0a

/** The first byte of an error reply. */
export const ERROR_MARK = 0x2d

/** The prefix of an error is searched for in this many bytes. */
const MAX_PREFIX_BYTES = 32

export type RespVersion = 2 | 3

/** Encodes a sequence of replies in RESP2 or RESP3. */
export class RespWriter {
  version: RespVersion = 2
  #bytes = Buffer.allocUnsafeSlow(64 << 10)
  #end = 0

  get length(): number {
    return this.#end
  }

  /** Returns all replies since the last call, in a buffer that the caller owns. */
  take(): Buffer {
    const all = this.#bytes.subarray(0, this.#end)
    this.#end = 0
    if (this.#bytes.length <= KEPT_BYTES) return Buffer.from(all)
    this.#bytes = Buffer.allocUnsafeSlow(64 << 10)
    return all
  }

  /** Discards everything after the first `length` bytes. */
  rewind(length: number): void {
    this.#end = length
  }

  /** The prefix of the error that starts at an offset, or `ERR` if it has none. Null for any other reply, or none. */
  errorPrefixAt(start: number): string | null {
    if (start >= this.#end || this.#bytes[start] !== ERROR_MARK) return null
    return /^\w+(?= )/.exec(this.#bytes.toString('latin1', start + 1, start + 1 + MAX_PREFIX_BYTES))?.[0] ?? 'ERR'
  }

  ok(): void {
    this.#text('+OK\r\n')
  }

  status(text: string): void {
    this.#text(`+${text}\r\n`)
  }

  /** @param message starts with an upper-case error prefix, which clients parse */
  error(message: string): void {
    this.#text(`-${message.replace(/[\r\n]/g, ' ')}\r\n`)
  }

  integer(number: number | bigint | string): void {
    this.#text(`:${number}\r\n`)
  }

  bytes(bytes: Uint8Array): void {
    this.#text(`$${bytes.length}\r\n`)
    this.#reserve(bytes.length + 2)
    this.#bytes.set(bytes, this.#end)
    this.#end += bytes.length
    this.#bytes[this.#end++] = CR
    this.#bytes[this.#end++] = LF
  }

  /** Appends replies that are already encoded. */
  written(replies: Uint8Array): void {
    this.#reserve(replies.length)
    this.#bytes.set(replies, this.#end)
    this.#end += replies.length
  }

  text(text: string): void {
    this.bytes(Buffer.from(text))
  }

  /** Writes a verbatim string: longer, human-readable text. */
  verbatim(text: string): void {
    if (this.version === 2) return this.text(text)
    this.#text(`=${Buffer.byteLength(text) + 4}\r\ntxt:${text}\r\n`)
  }

  /** Writes a null bulk string. */
  nothing(): void {
    this.#text(this.version === 2 ? '$-1\r\n' : '_\r\n')
  }

  /** Writes a null array. */
  noArray(): void {
    this.#text(this.version === 2 ? '*-1\r\n' : '_\r\n')
  }

  /** Writes the header of an array with `count` elements. */
  array(count: number): void {
    this.#text(`*${count}\r\n`)
  }

  /** Writes the header of a map with `count` pairs. */
  map(count: number): void {
    this.#text(this.version === 2 ? `*${2 * count}\r\n` : `%${count}\r\n`)
  }

  set(count: number): void {
    this.#text(`${this.version === 2 ? '*' : '~'}${count}\r\n`)
  }

  /** Writes the header of an out-of-band push message. */
  push(count: number): void {
    this.#text(`${this.version === 2 ? '*' : '>'}${count}\r\n`)
  }

  /** Writes an array of bulk strings. */
  texts(texts: readonly string[]): void {
    this.array(texts.length)
    for (const text of texts) this.text(text)
  }

  #text(text: string): void {
    // In UTF-8 a character of a string takes 3 bytes at most.
    this.#reserve(3 * text.length)
    this.#end += this.#short(text) || this.#bytes.write(text, this.#end)
  }

  /** Writes a short ASCII string faster than `Buffer.write` would; returns its length, or 0 for any other string. */
  #short(text: string): number {
    const { length } = text
    if (length > SHORT) return 0
    for (let i = 0; i < length; i++) {
      const code = text.charCodeAt(i)
      if (code > 0x7f) return 0
      this.#bytes[this.#end + i] = code
    }
    return length
  }

  #reserve(size: number): void {
    if (this.#end + size <= this.#bytes.length) return
    const larger = Buffer.allocUnsafeSlow(Math.max(2 * this.#bytes.length, this.#end + size))
    this.#bytes.copy(larger, 0, 0, this.#end)
    this.#bytes = larger
  }
}

/** Copies of all bulk strings and doubles in a reply of either version, in their order. Nulls are left out. */
export function textsOf(reply: Uint8Array): Buffer[] {
  const bytes = Buffer.from(reply)
  const texts: Buffer[] = []
  for (let at = 0; at < bytes.length; ) {
    const end = bytes.indexOf('\r\n', at)
    if (end < 0) break
    const [kind, rest] = [String.fromCharCode(bytes[at] as number), bytes.subarray(at + 1, end)]
    at = end + 2
    if (kind === ',') texts.push(rest)
    else if (kind === '$' && Number(rest) >= 0) {
      texts.push(bytes.subarray(at, at + Number(rest)))
      at += Number(rest) + 2
    }
  }
  return texts
}
