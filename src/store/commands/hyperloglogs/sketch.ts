import { equalBytes, fromLatin1 } from '../../../core/base/bytes.ts'
import { allocateBytes, allocateRanks, traversed } from '../../base/scratch.ts'
import { ReplyError } from '../handler/arguments.ts'
import { estimate } from './estimator.ts'
import { murmurHash64A } from './murmur.ts'
import { DENSE_BYTES, forEachRank, INDEX_BITS, REGISTERS, raise } from './registers.ts'
import { mergeSparse, writeSparse } from './sparse.ts'

// Redis stores a HyperLogLog as a string: `HYLL`, `u8 encoding`, three unused bytes, `u64 cached cardinality`, and the
// registers. The store never reads the cache. It marks it as stale in every value that it writes, so that Redis
// counts an exported value again.

const MAGIC = fromLatin1('HYLL')
const ENCODING_AT = 4
const DENSE = 0
const SPARSE = 1
const STALE_AT = 15
const STALE = 0x80
const HEADER_BYTES = 16

/** A longer value becomes dense. This is the default of `hll-sparse-max-bytes` in Redis. */
const MAX_SPARSE_BYTES = 3000

const HASH_SEED = 0xadc83b19
/** The rank of an element is the position of the lowest 1 bit of its hash above the index, or this if there is none. */
const MAX_RANK = 64 - INDEX_BITS + 1

/** Only a forged value has a larger estimate than a RESP integer can hold. */
const MAX_COUNT = 2n ** 63n - 1n

/** A HyperLogLog in the scratch memory of one command. It starts empty, and all its methods charge the meter. */
export class Sketch {
  readonly #dense = allocateBytes(HEADER_BYTES + DENSE_BYTES)
  readonly #registers = this.#dense.subarray(HEADER_BYTES)
  #isEmpty = true
  /** As in Redis, the union with a dense value is dense, however few elements it has. */
  #staysDense = false

  /** Adds all elements of a stored value. Throws a {@link ReplyError} if it is no HyperLogLog, or is corrupt. */
  merge(value: Uint8Array): void {
    const hasHeader = value.length >= HEADER_BYTES && equalBytes(value, 0, MAGIC.length, MAGIC, 0, MAGIC.length)
    const encoding = hasHeader ? value[ENCODING_AT] : null
    const body = value.subarray(HEADER_BYTES)
    const registers = this.#registers
    if (encoding === SPARSE) {
      if (!mergeSparse(registers, body)) throw new ReplyError('INVALIDOBJ Corrupted HLL object detected')
    } else if (encoding === DENSE && body.length === DENSE_BYTES) {
      if (this.#isEmpty) registers.set(body)
      else forEachRank(body, (index, rank) => raise(registers, index, rank))
      this.#staysDense = true
    } else throw new ReplyError('WRONGTYPE Key is not a valid HyperLogLog string value.')
    this.#isEmpty = false
  }

  /** Adds an element. Returns whether a register has changed. */
  add(element: Uint8Array): boolean {
    const { high, low } = murmurHash64A(traversed(element), HASH_SEED)
    const aboveIndex = low >>> INDEX_BITS
    const zeros = aboveIndex !== 0 ? trailingZeros(aboveIndex) : 32 - INDEX_BITS + trailingZeros(high)
    this.#isEmpty = false
    return raise(this.#registers, low & (REGISTERS - 1), zeros + 1)
  }

  /** Estimates the number of distinct elements. */
  count(): bigint {
    const histogram = allocateRanks(MAX_RANK + 1)
    let empty = REGISTERS
    forEachRank(this.#registers, (_, rank) => {
      empty--
      // A forged value can hold higher ranks, which Redis ignores too.
      if (rank <= MAX_RANK) histogram[rank] = (histogram[rank] as number) + 1
    })
    histogram[0] = empty
    const count = estimate(histogram, REGISTERS)
    return count > MAX_COUNT ? MAX_COUNT : BigInt(count)
  }

  /** Returns the value to store, which is valid until the sketch changes. */
  encode(): Uint8Array {
    if (!this.#staysDense) {
      const sparse = allocateBytes(MAX_SPARSE_BYTES)
      const length = writeSparse(this.#registers, sparse.subarray(HEADER_BYTES))
      if (length !== null) return withHeader(sparse.subarray(0, HEADER_BYTES + length), SPARSE)
    }
    return withHeader(this.#dense, DENSE)
  }
}

function withHeader(value: Uint8Array, encoding: number): Uint8Array {
  value.set(MAGIC)
  value[ENCODING_AT] = encoding
  value[STALE_AT] = STALE
  return value
}

/** Counts the 0 bits below the lowest 1 bit of a 32-bit word; 32 if it has none. */
function trailingZeros(word: number): number {
  return 32 - Math.clz32(~word & (word - 1))
}
