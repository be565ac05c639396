/** The 64 secret bits that determine where keys and members are placed, as two little-endian 32-bit words. */
export interface HashKey {
  readonly lo: number
  readonly hi: number
}

/** The key of a store whose cluster has not drawn one yet, or that belongs to no cluster. Compare it by identity. */
export const NO_HASH_KEY: HashKey = { lo: 0, hi: 0 }

/**
 * Returns the HalfSipHash-2-4 of `bytes[start, end)` as a signed 32-bit integer. Without the key, a client cannot
 * choose inputs that collide, even if it sees the hashes of other inputs, as it does in scan cursors.
 */
export function keyedHash(key: HashKey, bytes: Uint8Array, start: number, end: number): number {
  let v0 = key.lo | 0
  let v1 = key.hi | 0
  let v2 = v0 ^ 0x6c796765
  let v3 = v1 ^ 0x74656462
  // Each pass runs two rounds. The whole words are followed by the padded last word, and by two passes without input.
  const tail = end - ((end - start) & 3)
  for (let at = start; at <= tail + 8; at += 4) {
    let word = 0
    if (at < tail) {
      word = (bytes[at] as number) | ((bytes[at + 1] as number) << 8)
      word |= ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)
    } else if (at === tail) {
      word = (end - start) << 24
      for (let i = tail; i < end; i++) word |= (bytes[i] as number) << ((i - tail) << 3)
    } else if (at === tail + 4) v2 ^= 0xff
    v3 ^= word
    for (let round = 0; round < 2; round++) {
      v0 = (v0 + v1) | 0
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0
      v0 = (v0 << 16) | (v0 >>> 16)
      v2 = (v2 + v3) | 0
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2
      v0 = (v0 + v3) | 0
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0
      v2 = (v2 + v1) | 0
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2
      v2 = (v2 << 16) | (v2 >>> 16)
    }
    v0 ^= word
  }
  return v1 ^ v3
}
