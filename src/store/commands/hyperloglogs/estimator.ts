// This is the improved raw estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches"
// (arXiv:1702.01284), which Redis uses too.
//
// A script can store an estimate, so all replicas must compute the same one. IEEE 754 defines the exact results of
// +, −, ×, ÷ and the square root. Do not use powers or logarithms here: they may differ between versions of Node.js.

const ALPHA = 1 / (2 * Math.LN2)

/**
 * Estimates the number of distinct elements. Returns infinity if all registers are saturated.
 * @param histogram how many registers hold each rank, from 0 to the highest that an element can have
 * @param registers the number of registers
 */
export function estimate(histogram: Uint32Array, registers: number): number {
  const maxRank = histogram.length - 1
  let sum = registers * tau(1 - (histogram[maxRank] as number) / registers)
  for (let rank = maxRank - 1; rank > 0; rank--) sum = (sum + (histogram[rank] as number)) / 2
  sum += registers * sigma((histogram[0] as number) / registers)
  return Math.round((ALPHA * registers * registers) / sum)
}

/** Corrects for the share `x` of empty registers: σ(x) = x + Σ x^(2^k) · 2^(k−1), for k ≥ 1. */
function sigma(x: number): number {
  if (x === 1) return Number.POSITIVE_INFINITY
  for (let sum = x, power = x * x, weight = 1; ; power *= power, weight *= 2) {
    const next = sum + power * weight
    if (next === sum) return sum
    sum = next
  }
}

/** Corrects for the share `1 − x` of saturated registers: τ(x) = (1 − x − Σ (1 − x^(2^−k))² · 2^−k) / 3, for k ≥ 1. */
function tau(x: number): number {
  if (x === 0) return 0
  for (let sum = 1 - x, root = Math.sqrt(x), weight = 0.5; ; root = Math.sqrt(root), weight /= 2) {
    const next = sum - (1 - root) * (1 - root) * weight
    if (next === sum) return sum / 3
    sum = next
  }
}
