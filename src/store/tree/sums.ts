/**
 * The 64-bit sum of a sequence of entries, in two lanes. It depends on the entries alone, never on how they are divided
 * into nodes, and the sum of a node follows from the sums of its children.
 *
 * Entries with keys have only one possible order, so their hashes are simply added. The sum of a list is the polynomial
 * `Σ hash(entry) × base^rank` modulo a prime, so reordering a list changes it. A power of two would not do as the
 * modulus: some permutations of a few hundred elements would then keep the sum, whatever the base.
 */
export interface Sum {
  /** The number of entries. The functions of this file read it and never change it. */
  readonly count: number
  lo: number
  hi: number
}

const PRIME = 0x7fff_ffff

/** Both are primitive roots of the prime, so no two ranks have the same weight. */
const BASE_LO = 950_706_376
const BASE_HI = 742_938_285

function times(a: number, b: number): number {
  // The quotient may be off by one, and the remainder still fits into 32 bits, in which `imul` is exact.
  const quotient = (a * b * (1 / PRIME) + 0.5) | 0
  const remainder = (Math.imul(a, b) - Math.imul(quotient, PRIME)) | 0
  return remainder + ((remainder >> 31) & PRIME)
}

function minus(a: number, b: number): number {
  const difference = (a - b) | 0
  return difference + ((difference >> 31) & PRIME)
}

function plus(a: number, b: number): number {
  return minus(a, PRIME - b)
}

/** Holds `base^(digit × 256^position)` at `256 × position + digit`, for the four bytes of an exponent. */
function powersOf(base: number): Int32Array {
  const powers = new Int32Array(4 * 256)
  for (let at = 0, factor = base; at < powers.length; at += 256) {
    powers[at] = 1
    for (let digit = 1; digit < 256; digit++) powers[at + digit] = times(powers[at + digit - 1] as number, factor)
    factor = times(powers[at + 255] as number, factor)
  }
  return powers
}

/** Multiplies a lane by `base^exponent`. */
function shifted(lane: number, powers: Int32Array, exponent: number): number {
  let product = lane
  for (let at = 0, rest = exponent; rest !== 0; at += 256, rest >>>= 8) {
    product = times(product, powers[at + (rest & 0xff)] as number)
  }
  return product
}

const POWERS_LO = powersOf(BASE_LO)
const POWERS_HI = powersOf(BASE_HI)
const INVERSE_LO = shifted(1, POWERS_LO, PRIME - 2)
const INVERSE_HI = shifted(1, POWERS_HI, PRIME - 2)

/** Reduces one lane of the hash of an entry to the range of a list's sum. */
export function listLane(hash: number): number {
  return hash >>> 1
}

/** Adds the sum of entries with keys; negative lanes subtract it. */
export function addUnordered(sum: Sum, lo: number, hi: number): void {
  sum.lo = (sum.lo + lo) | 0
  sum.hi = (sum.hi + hi) | 0
}

/** Puts one entry in front of a list. */
export function addFirst(sum: Sum, lo: number, hi: number): void {
  sum.lo = plus(times(sum.lo, BASE_LO), lo)
  sum.hi = plus(times(sum.hi, BASE_HI), hi)
}

/** Puts a run of entries in front of a list. */
export function addRunFirst(sum: Sum, { lo, hi, count }: Sum): void {
  sum.lo = plus(shifted(sum.lo, POWERS_LO, count), lo)
  sum.hi = plus(shifted(sum.hi, POWERS_HI, count), hi)
}

/** Removes the first entry of a list, which has the given lanes. */
export function removeFirst(sum: Sum, lo: number, hi: number): void {
  sum.lo = times(minus(sum.lo, lo), INVERSE_LO)
  sum.hi = times(minus(sum.hi, hi), INVERSE_HI)
}

/** Appends an entry that `sum.count` does not include yet. */
export function addLast(sum: Sum, lo: number, hi: number): void {
  sum.lo = plus(sum.lo, shifted(lo, POWERS_LO, sum.count))
  sum.hi = plus(sum.hi, shifted(hi, POWERS_HI, sum.count))
}

/** Replaces the entry of a list at a rank. The lanes are those of the new entry minus those of the old one. */
export function replaceAt(sum: Sum, rank: number, lo: number, hi: number): void {
  sum.lo = plus(sum.lo, shifted(minus(lo, 0), POWERS_LO, rank))
  sum.hi = plus(sum.hi, shifted(minus(hi, 0), POWERS_HI, rank))
}

/** Removes the last entry of a list, which `sum.count` still includes. */
export function removeLast(sum: Sum, lo: number, hi: number): void {
  sum.lo = minus(sum.lo, shifted(lo, POWERS_LO, sum.count - 1))
  sum.hi = minus(sum.hi, shifted(hi, POWERS_HI, sum.count - 1))
}
