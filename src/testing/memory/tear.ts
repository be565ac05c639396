/** A source of randomness: numbers in [0, 1). */
export type Random = () => number

/** Simulates a torn write: truncates the bytes, or flips one bit. */
export function tear(bytes: Uint8Array, random: Random): Uint8Array {
  if (random() < 0.5) return bytes.slice(0, Math.floor(random() * bytes.length))
  const torn = bytes.slice()
  const bit = Math.floor(random() * torn.length * 8)
  torn[bit >>> 3] = (torn[bit >>> 3] as number) ^ (1 << (bit & 7))
  return torn
}
