// The checks of the arguments that a host passes. docs/engine.md has the ranges and the codes. Each check returns 0
// or a code, and changes nothing.

import { replicas } from './instance'
import { isExhausted } from './memory'

export const WRONG_ORDER = -1
export const INVALID_ROW = -2
export const INVALID_SLOT = -3
export const INVALID_VECTOR = -4
export const INVALID_SIZE = -5
export const INVALID_FOOTPRINT = -6
export const UNKNOWN_PAYLOAD = -7
export const NOT_EXECUTED = -8
export const ALREADY_KNOWN = -9

export const MAX_ROWS: u32 = 16
export const MAX_KEYS: u32 = 1 << 19
export const MAX_WORDS: u32 = 1 + 2 * MAX_KEYS

export function isOpen(): bool {
  return replicas != 0 && !isExhausted
}

export function checkInstance(row: u32, slot: f64): i32 {
  if (!isOpen()) return WRONG_ORDER
  if (row >= replicas) return INVALID_ROW
  return isSlot(slot, 1) ? 0 : INVALID_SLOT
}

export function checkVector(vector: usize): i32 {
  if (!isOpen()) return WRONG_ORDER
  for (let row: u32 = 0; row < replicas; ++row) {
    if (!isSlot(load<f64>(vector + (row << 3)), 0)) return INVALID_VECTOR
  }
  return 0
}

/** Checks the footprint of `words` words in an area that has room for `areaWords`. */
export function checkFootprint(area: usize, areaWords: u32, words: u32): i32 {
  if (!(words & 1) || words > areaWords) return INVALID_SIZE
  return (load<u32>(area) & 0x7fff_ffff) > words >> 1 ? INVALID_FOOTPRINT : 0
}

function isSlot(slot: f64, min: f64): bool {
  return slot >= min && slot <= f64.MAX_SAFE_INTEGER && floor(slot) == slot
}
