import { Instance } from './instance'
import { exchangeScratch } from './memory'

// Results are sorted by (level, slot, row). The sort moves addresses of instances, whose sort keys are stored densely
// (see instance.ts).
//
// Most calls execute nearly everything between two slots. Each instance then gets its own cell in an array indexed by
// slot and row. Reading that array in order leaves only the levels to sort.

/** The minimum number of instances for which clearing the array and the digit counts pays off. */
const MANY: u32 = 256
/** The maximum number of array cells per instance. */
const SPARSE: f64 = 4

/** The bits per digit of the radix sort. */
const DIGIT: u32 = 11
/** For each digit how often it occurs, then where its next instance goes. */
const counts = memory.data(4 << 11, 4)
const countsEnd = counts + (4 << 11)

let scratch: usize = 0
let scratchBytes: usize = 0

/** Sorts the `count` addresses at `items`. */
export function sort(items: usize, count: u32): void {
  if (isOrdered(items, count)) return
  if (count >= MANY && sortBySlot(items, count)) sortByLevel(items, count)
  else {
    reserveScratch(<usize>count << 2)
    merge(items, scratch, count)
  }
}

function isOrdered(items: usize, count: u32): bool {
  const end = items + (<usize>count << 2)
  for (let at = items + 4; at < end; at += 4) if (precedes(instanceAt(at), instanceAt(at - 4))) return false
  return true
}

// @ts-ignore: decorator
@inline
function instanceAt(at: usize): Instance {
  return changetype<Instance>(<usize>load<u32>(at))
}

// @ts-ignore: decorator
@inline
function precedes(a: Instance, b: Instance): bool {
  if (a.level != b.level) return a.level < b.level
  return a.slot < b.slot || (a.slot == b.slot && a.row < b.row)
}

function reserveScratch(bytes: usize): void {
  if (bytes <= scratchBytes) return
  const larger = max<usize>(1024, bytes + (bytes >> 1))
  scratch = exchangeScratch(scratch, scratchBytes, larger)
  scratchBytes = larger
}

/** Merge sort. Runs that are already in order are not copied. */
function merge(from: usize, spare: usize, count: u32): void {
  if (count < 2) return
  const half = <usize>(count >> 1) << 2
  const middle = from + half
  merge(from, spare, count >> 1)
  merge(middle, spare, count - (count >> 1))
  if (!precedes(instanceAt(middle), instanceAt(middle - 4))) return
  const leftEnd = spare + half
  const end = from + (<usize>count << 2)
  memory.copy(spare, from, half)
  let left = spare
  let right = middle
  for (let to = from; left < leftEnd; to += 4) {
    if (right < end && precedes(instanceAt(right), instanceAt(left))) {
      store<u32>(to, load<u32>(right))
      right += 4
    } else {
      store<u32>(to, load<u32>(left))
      left += 4
    }
  }
}

/** Returns false, without effect, if the instances are too sparse. */
function sortBySlot(items: usize, count: u32): bool {
  const end = items + (<usize>count << 2)
  let lowest = Infinity
  let highest: f64 = 0
  let rows: u32 = 0
  for (let at = items; at < end; at += 4) {
    const x = instanceAt(at)
    lowest = min(lowest, x.slot)
    highest = max(highest, x.slot)
    rows |= 1 << x.row
  }
  const width = popcnt(rows)
  const cells = (highest - lowest + 1) * <f64>width
  if (cells > SPARSE * <f64>count) return false
  const size = <usize>cells << 2
  reserveScratch(size)
  memory.fill(scratch, 0, size)
  for (let at = items; at < end; at += 4) {
    const x = instanceAt(at)
    const cell = <u32>(x.slot - lowest) * width + popcnt(rows & ((1 << x.row) - 1))
    store<u32>(scratch + (<usize>cell << 2), <u32>changetype<usize>(x))
  }
  let to = items
  for (let at = scratch; to < end; at += 4) {
    const x = load<u32>(at)
    store<u32>(to, x)
    to += <usize>(x != 0) << 2
  }
  return true
}

/** Radix sort by level, least significant digit first. */
function sortByLevel(items: usize, count: u32): void {
  const size = <usize>count << 2
  let highest: u32 = 0
  for (let at = items; at < items + size; at += 4) highest = max(highest, instanceAt(at).level)
  if (highest == 1) return
  reserveScratch(size)
  let from = items
  for (let shift: u32 = 0; shift < 32 && highest >> shift; shift += DIGIT) {
    const to = from == items ? scratch : items
    sortByDigit(from, to, size, shift)
    from = to
  }
  if (from != items) memory.copy(items, from, size)
}

/**
 * Copies what is at `from` to `to` in the order of one digit of the level. Those with the same digit keep their order.
 */
function sortByDigit(from: usize, to: usize, size: usize, shift: u32): void {
  const end = from + size
  memory.fill(counts, 0, countsEnd - counts)
  for (let at = from; at < end; at += 4) {
    const cell = countOf(instanceAt(at), shift)
    store<u32>(cell, load<u32>(cell) + 1)
  }
  let next = to
  for (let cell = counts; cell < countsEnd; cell += 4) {
    const bytes = <usize>load<u32>(cell) << 2
    store<u32>(cell, <u32>next)
    next += bytes
  }
  for (let at = from; at < end; at += 4) {
    const cell = countOf(instanceAt(at), shift)
    store<u32>(<usize>load<u32>(cell), load<u32>(at))
    store<u32>(cell, load<u32>(cell) + 4)
  }
}

// @ts-ignore: decorator
@inline
function countOf(x: Instance, shift: u32): usize {
  return counts + (<usize>((x.level >> shift) & ((1 << DIGIT) - 1)) << 2)
}
