// Builds the inputs of the HyperLogLog tests, independently of the encoder under test.

export const REGISTERS = 16_384

/** Returns the elements with the indexes `[from, to)`. They have every length modulo 8, and bytes above 127. */
export function elements(from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, at) => `${from + at}${'xé'.repeat((from + at) % 11)}`)
}

function stored(encoding: number, body: readonly number[]): Buffer {
  return Buffer.from([...Buffer.from('HYLL'), encoding, ...new Array(10).fill(0), 0x80, ...body])
}

/** Returns a sparse value with these bytes after its header. */
export function sparse(runs: readonly number[]): Buffer {
  return stored(1, runs)
}

/** Returns a dense value with a rank from 0 to 63 in each register. */
export function dense(rankAt: (index: number) => number): Buffer {
  const body = new Array((6 * REGISTERS) / 8).fill(0)
  for (let index = 0; index < REGISTERS; index++) {
    const rank = rankAt(index)
    for (let bit = 0, at = 6 * index; bit < 6; bit++, at++) body[at >>> 3] |= ((rank >>> bit) & 1) << (at & 7)
  }
  return stored(0, body)
}

/** Returns the string in the reply to a `GET`. */
export function valueIn(reply: Buffer): Buffer {
  return reply.subarray(reply.indexOf('\n') + 1, -2)
}

/** Returns an element with a rank from 1 to 51 in a register, by inverting MurmurHash64A for one block. */
export function elementWith(index: number, rank: number): Buffer {
  const [multiplier, inverse, seed] = [0xc6a4a7935bd1e995n, 0x5f7a0ea7e59b19bdn, 0xadc83b19n]
  const divide = (word: bigint) => BigInt.asUintN(64, word * inverse)
  const fold = (word: bigint) => word ^ (word >> 47n)
  const hash = BigInt.asUintN(64, (1n << BigInt(13 + rank)) | BigInt(index))
  const block = divide(fold(divide(fold(hash)))) ^ seed ^ (8n * multiplier)
  const element = Buffer.alloc(8)
  element.writeBigUInt64LE(divide(fold(divide(block))))
  return element
}
