import { copyBytes } from '../../core/base/bytes.ts'
import { meter } from './meter.ts'

// Arrays and byte loops for command handlers. They charge the meter, so a handler that uses nothing else for work that
// grows with the data is bounded by its allowance. The memory counts until the current data command ends.

/** The cost of one comparison and move in a sort of numbers, in ns. */
const SORT_STEP_WORK = 8
/** The cost of a comparison of byte strings, without their bytes, in ns. */
const COMPARE_WORK = 25
/** The cost of creating and collecting a short array, in ns. */
const ALLOCATION_WORK = 300
/** The cost of handling one byte in a JavaScript loop, in ns. */
const LOOP_BYTE_WORK = 2

/** Returns `length` zeroed bytes. */
export function allocateBytes(length: number): Uint8Array {
  meter.reserveScratch(length)
  return new Uint8Array(length)
}

/** The approximate memory of an array object, without its bytes. */
const ARRAY_BYTES = 200

/** Returns a copy that the command keeps, as one of possibly many. */
export function retainedCopy(bytes: Uint8Array): Uint8Array {
  meter.reserveScratch(ARRAY_BYTES + bytes.length)
  return new Uint8Array(bytes)
}

/** Joins the parts into a short-lived array, such as a key to look up. Its memory is not counted. */
export function concatenated(...parts: readonly Uint8Array[]): Uint8Array {
  let length = 0
  for (const part of parts) length += part.length
  meter.spend(ALLOCATION_WORK + length)
  const whole = new Uint8Array(length)
  let at = 0
  for (const part of parts) {
    copyBytes(part, 0, part.length, whole, at)
    at += part.length
  }
  return whole
}

/** Returns `count` zeroed integers, such as the ranks of elements. */
export function allocateRanks(count: number): Uint32Array {
  meter.reserveScratch(Uint32Array.BYTES_PER_ELEMENT * count)
  return new Uint32Array(count)
}

/** Sorts in place, ascending. */
export function sortRanks(ranks: Uint32Array): Uint32Array {
  chargeSort(ranks.length)
  return ranks.sort()
}

/** Charges for a sort in advance: how many comparisons a native sort makes may differ between versions of Node.js. */
export function chargeSort(count: number): void {
  meter.spend(SORT_STEP_WORK * count * (32 - Math.clz32(count)))
}

/** Returns its argument, after charging for a loop over all its bytes. */
export function traversed(bytes: Uint8Array): Uint8Array {
  meter.spend(LOOP_BYTE_WORK * bytes.length)
  return bytes
}

/** Compares `a[aStart, aEnd)` with `b[bStart, bEnd)` like `compareBytes`, and charges for their common prefix. */
export function compareMetered(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): number {
  const length = Math.min(aEnd - aStart, bEnd - bStart)
  let common = 0
  while (common < length && a[aStart + common] === b[bStart + common]) common++
  meter.spend(COMPARE_WORK + LOOP_BYTE_WORK * common)
  if (common === length) return aEnd - aStart - (bEnd - bStart)
  return (a[aStart + common] as number) - (b[bStart + common] as number)
}
