import { readU32 } from '../../../core/base/bytes.ts'

const MULTIPLIER_HIGH = 0xc6a4a793
const MULTIPLIER_LOW = 0x5bd1e995
const SHIFT = 47
const BLOCK_BYTES = 8

/** A 64-bit word as two signed 32-bit halves, which avoids allocating a bigint for each operation. */
class Word {
  high = 0
  low = 0

  set(high: number, low: number): this {
    this.high = high | 0
    this.low = low | 0
    return this
  }

  xor(high: number, low: number): this {
    return this.set(this.high ^ high, this.low ^ low)
  }

  /** Computes `word ^= word >> 47`. */
  fold(): this {
    return this.xor(0, this.high >>> (SHIFT - 32))
  }

  /** Multiplies by the constant of the hash, modulo 2⁶⁴. */
  multiply(): this {
    const low = Math.imul(this.low, MULTIPLIER_LOW)
    // The exact difference is a multiple of 2³², and the floating-point error is below 2¹¹, so rounding removes it.
    const carry = Math.round(((this.low >>> 0) * MULTIPLIER_LOW - (low >>> 0)) / 2 ** 32)
    return this.set(carry + Math.imul(this.low, MULTIPLIER_HIGH) + Math.imul(this.high, MULTIPLIER_LOW), low)
  }
}

const hash = new Word()
const block = new Word()

/** Computes Austin Appleby's MurmurHash64A with a 32-bit seed. The result is valid until the next call. */
export function murmurHash64A(bytes: Uint8Array, seed: number): { readonly high: number; readonly low: number } {
  const { length } = bytes
  const tailAt = length - (length % BLOCK_BYTES)
  hash.set(0, length).multiply().xor(0, seed)
  for (let at = 0; at < tailAt; at += BLOCK_BYTES) {
    block.set(readU32(bytes, at + 4), readU32(bytes, at))
    block.multiply().fold().multiply()
    hash.xor(block.high, block.low).multiply()
  }
  for (let at = tailAt; at < length; at++) {
    const bits = (bytes[at] as number) << (8 * (at % 4))
    if (at < tailAt + 4) hash.xor(0, bits)
    else hash.xor(bits, 0)
  }
  if (tailAt < length) hash.multiply()
  return hash.fold().multiply().fold()
}
