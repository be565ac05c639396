import { EVERYTHING, type Footprint, type KeyHash } from '../../../core/engine/footprint.ts'

/** The full size of the ring buffer, in 32-bit words: 8 MiB, or a few seconds at 200,000 keys per second. */
const WORDS = 1 << 21

/** The initial ring size. The ring grows before it overwrites anything; most members never write 8 MiB. */
const FIRST_WORDS = 1 << 13

/** A larger footprint is truncated at a key boundary, so that it does not evict all others. */
const MAX_FOOTPRINT_WORDS = WORDS / 64 - 1

/**
 * The footprints (the hashes of the keys) of recent instances, stored consecutively in a ring buffer. Adding one costs
 * a copy; a key lookup scans them.
 */
export class KeyTrail {
  #words = new Uint32Array(FIRST_WORDS)
  /** The total number of words written. Only the last `WORDS` of them are retained. */
  #written = 0
  /** The position of the last footprint that was truncated. */
  #lastTruncated = Number.NEGATIVE_INFINITY

  /** Returns the position of the footprint, for {@link touches}. */
  add(footprint: Footprint): number {
    const length = Math.min(footprint.length, MAX_FOOTPRINT_WORDS)
    const left = WORDS - (this.#written % WORDS)
    if (left < length + 1) this.#written += left
    const at = this.#written
    if (at + length >= this.#words.length && this.#words.length < WORDS) this.#grow(at + length)
    if (length < footprint.length) this.#lastTruncated = at
    this.#words[at % WORDS] = length
    const words = length === footprint.length ? footprint : footprint.subarray(0, length)
    this.#words.set(words, (at % WORDS) + 1)
    this.#written += length + 1
    return at
  }

  #grow(position: number): void {
    let length = this.#words.length
    while (length <= position && length < WORDS) length *= 2
    const words = new Uint32Array(length)
    words.set(this.#words)
    this.#words = words
  }

  /** Whether a retained footprint was truncated. */
  get isTruncated(): boolean {
    return this.has(this.#lastTruncated)
  }

  /** Whether the footprint at the position is still retained. */
  has(at: number): boolean {
    return this.#written - at <= WORDS
  }

  /** Whether the footprint at the position touches the key, or writes its whole key prefix; false if it is gone. */
  touches(at: number, lo: number, hi: number, namespace: KeyHash): boolean {
    if (!this.has(at)) return false
    const start = (at % WORDS) + 1
    const end = start + (this.#words[start - 1] as number)
    const header = this.#words[start] as number
    if (header >= EVERYTHING) return true
    for (let i = start + 1; i < end; i += 2) {
      if (this.#words[i] === lo && this.#words[i + 1] === hi) return true
      if (i < start + 2 * header && this.#words[i] === namespace.lo && this.#words[i + 1] === namespace.hi) return true
    }
    return false
  }

  /** Whether the retained parts of the footprints at two positions interfere; false if one is gone. */
  interfere(one: number, other: number): boolean {
    if (!this.has(one) || !this.has(other)) return false
    const [a, b] = [this.#footprintAt(one), this.#footprintAt(other)]
    return writesKeyOf(a, b) || writesKeyOf(b, a)
  }

  #footprintAt(at: number): Footprint {
    const start = (at % WORDS) + 1
    return this.#words.subarray(start, start + (this.#words[start - 1] as number))
  }
}

function writesKeyOf(writer: Footprint, other: Footprint): boolean {
  const header = writer[0] as number
  if (header >= EVERYTHING) return true
  const written = new Set(hashesOf(writer).subarray(0, header))
  return hashesOf(other).some((hash) => written.has(hash))
}

function hashesOf(footprint: Footprint): BigUint64Array {
  return new BigUint64Array(footprint.slice(1).buffer)
}
