import { createHash } from 'node:crypto'
import { type Item, sizeOf } from './pieces.ts'

/** A larger piece is hashed at once: it would stay in memory, and a comparison as text would copy it. */
const MAX_UNHASHED_BYTES = 64 << 10

/** Each server returns the members of a set and the fields of a hash in its own order. */
const UNORDERED = ['SADD', 'HSET']

/** A HyperLogLog is a string whose header has a magic word, the encoding, padding and the cached cardinality. */
const HYPERLOGLOG_STARTS = ['HYLL\0\0\0\0', 'HYLL\x01\0\0\0']
const CARDINALITY_START = 8
const CARDINALITY_END = 16

/** A digest of the items of a key, by which two keys are compared without holding either in memory. */
export class Digest {
  /** The sums of the hashes of the items, by the second in which they expire: infinity if they have no TTL. */
  readonly #sums = new Map<number, bigint>()
  #rank = 0
  /** The last piece, which is hashed only if it has to be. Most keys have only one. */
  #unhashed: readonly Item[] = []

  add(piece: readonly Item[]): void {
    for (const item of this.#unhashed) this.#hash(item)
    this.#unhashed = piece
    if (piece.reduce((bytes, { args }) => bytes + sizeOf(args), 0) > MAX_UNHASHED_BYTES) this.add([])
  }

  /** Whether both keys have the same items, among those that outlive the second of this time. */
  equals(other: Digest, timeMs: number): boolean {
    if (this.#sums.size + other.#sums.size === 0 && textOf(this.#unhashed) === textOf(other.#unhashed)) return true
    return this.after(timeMs) === other.after(timeMs)
  }

  #hash({ command, args, expiryMs = Number.POSITIVE_INFINITY }: Item): void {
    const rank = UNORDERED.includes(command) ? 0 : this.#rank++
    const hash = createHash('sha256').update(`${command} ${rank} ${expiryMs} ${args.map(({ length }) => length)} `)
    for (const arg of args) hash.update(command === 'SET' ? withoutCachedCardinality(arg as Buffer) : arg)
    const second = Math.floor(expiryMs / 1000)
    this.#sums.set(second, (this.#sums.get(second) ?? 0n) + BigInt(`0x${hash.digest('hex')}`))
  }

  /** The digest of the items that outlive the second of this time, in ms since 1970; 0 if there are none. */
  after(timeMs: number): bigint {
    this.add([])
    let total = 0n
    for (const [second, sum] of this.#sums) if (second * 1000 > timeMs) total += sum
    return total
  }
}

/** Two pieces with the same text have the same items. */
function textOf(piece: readonly Item[]): string {
  const texts = piece.map(({ command, args, expiryMs }) =>
    args.reduce<string>((text, arg) => `${text} ${arg.length} ${arg.toString('latin1')}`, `${command} ${expiryMs}`),
  )
  return (UNORDERED.includes(piece[0]?.command ?? '') ? texts.sort() : texts).join('\n')
}

/** `PFCOUNT` updates the cached cardinality in Redis but not in epaxos, so equal HyperLogLogs can differ in it. */
function withoutCachedCardinality(value: Buffer): Buffer {
  const isHyperLogLog =
    value.length > CARDINALITY_END && HYPERLOGLOG_STARTS.includes(value.toString('latin1', 0, CARDINALITY_START))
  return isHyperLogLog ? Buffer.from(value).fill(0, CARDINALITY_START, CARDINALITY_END) : value
}
