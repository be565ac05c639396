import type { Vector } from './engine.ts'
import { type Footprint, isFootprint, MAX_FOOTPRINT_KEYS } from './footprint.ts'

export const MAX_REPLICAS = 16

/** Both engines validate their arguments with the functions of this file, so they throw the same errors. */
export function checkReplicas(replicas: number): void {
  if (Number.isInteger(replicas) && replicas >= 1 && replicas <= MAX_REPLICAS) return
  throw new RangeError(`invalid replicas: must be an integer from 1 to ${MAX_REPLICAS}, got ${replicas}`)
}

export function checkInstance(replicas: number, row: number, slot: number): void {
  if (!(Number.isInteger(row) && row >= 0 && row < replicas)) {
    throw new RangeError(`invalid row: must be an integer from 0 to ${replicas - 1}, got ${row}`)
  }
  if (!(Number.isSafeInteger(slot) && slot >= 1)) {
    throw new RangeError(`invalid slot: must be a positive integer, got ${slot}`)
  }
}

export function checkVector(replicas: number, vector: Vector): void {
  if (vector.length !== replicas)
    throw new RangeError(`invalid vector: must have ${replicas} slots, got ${vector.length}`)
  for (let row = 0; row < replicas; row++) {
    const slot = vector[row] as number
    if (!(Number.isSafeInteger(slot) && slot >= 0)) {
      throw new RangeError(`invalid vector: slots must be non-negative integers, got ${slot}`)
    }
  }
}

export function checkFootprint(footprint: Footprint): void {
  if (!isFootprint(footprint)) throw new RangeError('invalid footprint: bad header or length')
}

export function checkKey(lo: number, hi: number): void {
  if (lo >>> 0 !== lo || hi >>> 0 !== hi) {
    throw new RangeError(`invalid key hash: must be two unsigned 32-bit integers, got (${lo}, ${hi})`)
  }
}

export function checkKeys(keys: Uint32Array): void {
  if (keys.length % 2 !== 0) throw new RangeError(`invalid key hashes: length must be even, got ${keys.length}`)
  if (keys.length > 2 * MAX_FOOTPRINT_KEYS) {
    throw new RangeError(`invalid key hashes: must be at most ${MAX_FOOTPRINT_KEYS}, got ${keys.length / 2}`)
  }
}
