import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { utf8 } from './calls.ts'

/** A decoded RESP reply. `Bulk` is the type of its bulk strings. An integer beyond 2⁵³ is a bigint. */
export type Reply<Bulk = string> = number | bigint | string | Bulk | null | readonly Reply<Bulk>[]

/** Maps RESP error prefixes to error codes. */
const CODES: { readonly [word: string]: ErrorCode } = { WRONGTYPE: ErrorCode.wrongType }

const OTHER_TYPE = 'the key holds a value of another type; `epaxos keys KEY --values` shows which'

/** Groups a flat list of keys and values. */
export function pairsOf<T>(flat: readonly T[]): (readonly [T, T])[] {
  return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as T, flat[2 * i + 1] as T])
}

/** Parses RESP3. A map is returned as a flat list of keys and values. */
export class ReplyReader<Bulk> {
  readonly #bytes: Uint8Array
  readonly #decode: (bulk: Uint8Array) => Bulk
  #at = 0

  constructor(bytes: Uint8Array, decode: (bulk: Uint8Array) => Bulk) {
    this.#bytes = bytes
    this.#decode = decode
  }

  /** Reads the next reply. Throws a `CommandError` for an error reply. */
  next(): Reply<Bulk> {
    const kind = String.fromCharCode(this.#bytes[this.#at++] ?? 0)
    const end = this.#bytes.indexOf(0x0d, this.#at)
    const line = utf8(this.#bytes.subarray(this.#at, end))
    this.#at = end + 2
    if (kind === ':') return Number.isSafeInteger(Number(line)) ? Number(line) : BigInt(line)
    if (kind === ',') return numberOf(line)
    if (kind === '+') return line
    if (kind === '_') return null
    if (kind === '-') {
      const code = CODES[line.split(' ')[0] as string] ?? ErrorCode.badCommand
      throw new CommandError(code, 'refused', code === ErrorCode.wrongType ? OTHER_TYPE : line.replace(/^[A-Z]+ /, ''))
    }
    const count = Number(line)
    if (kind === '$') {
      const start = this.#at
      this.#at = start + count + 2
      return this.#decode(this.#bytes.subarray(start, start + count))
    }
    if (!'*~%'.includes(kind)) throw new EpaxosError(ErrorCode.malformed, 'unknown RESP reply type')
    return Array.from({ length: kind === '%' ? 2 * count : count }, () => this.next())
  }
}

function numberOf(text: string): number {
  return text.endsWith('inf') ? (text.startsWith('-') ? -Infinity : Infinity) : Number(text)
}
