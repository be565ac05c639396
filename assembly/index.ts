// The exports of the WebAssembly engine, one for each method in src/core/engine/engine.ts. docs/engine.md specifies
// them. Numbers that may exceed 32 bits are f64. The caller writes larger arguments into areas whose addresses it gets
// from here. A negative result is a code of checks.ts, and the call has then had no effect.

import { blockerRow, blockerSlot, findBlocker } from './blocker'
import {
  ALREADY_KNOWN,
  checkFootprint,
  checkInstance,
  checkVector,
  INVALID_ROW,
  INVALID_SIZE,
  isOpen,
  MAX_ROWS,
  MAX_WORDS,
  NOT_EXECUTED,
  UNKNOWN_PAYLOAD,
  WRONG_ORDER,
} from './checks'
import {
  addInstance,
  COMMITTED,
  COVERS,
  EXECUTED,
  findInstance,
  hasInstances,
  Instance,
  KNOWN,
  LEADS,
  NOOP,
  openInstances,
  replicas,
} from './instance'
import { openKeys } from './keys'
import { exchangeScratch, Stack } from './memory'
import { copyFootprint, endEdges, enterPayload, truncateInstance, retire } from './payloads'
import { setDependencies } from './predecessors'
import { findConflicts, findWriters, findWritersBeyond, found } from './queries'
import { advanceExecuted, advanceKnown, clearUnexecuted, rowAt, startRow } from './rows'
import { clearComponents, components, emitNoop, executedCount, searchAll } from './search'
import { sort } from './sort'
import { seedHash } from './hash-table'
import { enqueue, wakeByPayloads, wakeWaiters } from './waiting'

const vector = memory.data(8 * 16, 8)
let input: usize = 0
let inputWords: u32 = 0
let output: usize = 0
let outputNumbers: u32 = 0
let committedCount: u32 = 0
/** Committed since the last call of execute. */
const fresh = changetype<Stack>(memory.data(12, 4))

/** It changes only if a host that was written for an earlier version could go wrong. */
export function abiVersion(): u32 {
  return 1
}

/** Call this once, before everything else. The seed is 64 random bits for the hash tables. */
export function open(rows: u32, seedLo: u32, seedHi: u32): i32 {
  if (replicas) return WRONG_ORDER
  if (!rows || rows > MAX_ROWS) return INVALID_ROW
  seedHash(seedLo, seedHi)
  openInstances(rows)
  openKeys()
  return 0
}

/** The area for vectors, in both directions: one f64 per row. */
export function vectorArea(): usize {
  return vector
}

/** The area for a footprint of `words` words; 0 if the call is refused. */
export function footprintArea(words: u32): usize {
  if (!isOpen() || !words || words > MAX_WORDS) return 0
  if (words > inputWords) {
    const size = min(max<u32>(1024, words + (words >> 1)), MAX_WORDS)
    input = exchangeScratch(input, <usize>inputWords << 2, <usize>size << 2)
    inputWords = size
  }
  return input
}

/** Takes the footprint from its area, puts the result into the vector's area. */
export function dependencies(row: u32, slot: f64, words: u32): i32 {
  const error = checkInstance(row, slot) || checkFootprint(input, inputWords, words)
  if (error) return error
  enterPayload(row, slot, input, words >> 1, vector)
  store<f64>(vector + (row << 3), slot - 1)
  return 0
}

export function enter(row: u32, slot: f64, words: u32): i32 {
  const error = checkInstance(row, slot) || checkFootprint(input, inputWords, words)
  if (!error) enterPayload(row, slot, input, words >> 1, 0)
  return error
}

/** Takes the footprint and the vector from their areas. Returns how many pairs (row, slot) the output holds. */
export function conflicts(words: u32): i32 {
  const error = checkVector(vector) || checkFootprint(input, inputWords, words)
  if (error) return error
  findConflicts(input, words >> 1, vector)
  const count = found.length
  let at = outputArea(count << 1)
  for (let i: u32 = 0; i < count; ++i, at += 16) {
    const x = changetype<Instance>(found.get(i))
    putId(at, x.row, x.slot)
  }
  return count
}

/** Puts the result into the vector's area. */
export function writers(lo: u32, hi: u32): i32 {
  if (!isOpen()) return WRONG_ORDER
  findWriters(lo, hi, vector)
  return 0
}

/**
 * Takes two words for each of the `keys` from the footprint's area, and the vector from its area. Returns how many
 * triples (key, row, slot) the output holds.
 */
export function writersBeyond(keys: u32): i32 {
  const error = checkVector(vector) || (keys > inputWords >> 1 ? INVALID_SIZE : 0)
  if (error) return error
  const start = outputArea(3 * replicas * keys)
  return <u32>((findWritersBeyond(input, keys, vector, start) - start) / 24)
}

/** Takes the dependencies from the vector's area. */
export function commit(row: u32, slot: f64): i32 {
  const error = checkInstance(row, slot) || checkVector(vector)
  if (error || slot <= rowAt(row).floor) return error
  const x = changetype<Instance>(findInstance(row, slot))
  if (changetype<usize>(x) && x.flags & COMMITTED) return 0
  if (!changetype<usize>(x) || !(x.flags & KNOWN)) return UNKNOWN_PAYLOAD
  setDependencies(x, vector)
  x.flags |= load<f64>(vector + (row << 3)) == slot - 1 ? COMMITTED | COVERS : COMMITTED
  fresh.push(changetype<usize>(x))
  committedCount += 1
  return 0
}

export function commitNoop(row: u32, slot: f64): i32 {
  const error = checkInstance(row, slot)
  if (error || slot <= rowAt(row).floor) return error
  const record = findInstance(row, slot)
  const x = record ? changetype<Instance>(record) : addInstance(row, slot)
  if (x.flags & COMMITTED) return 0
  x.flags |= COMMITTED | NOOP
  if (x.flags & KNOWN) endEdges(x)
  else advanceKnown(row)
  fresh.push(changetype<usize>(x))
  committedCount += 1
  return 0
}

/** Returns how many numbers the output holds. */
export function execute(): i32 {
  if (!isOpen()) return WRONG_ORDER
  for (let i: u32 = 0; i < fresh.length; ++i) {
    const x = changetype<Instance>(fresh.get(i))
    wakeWaiters(x)
    if (x.flags & NOOP) emitNoop(x)
    else enqueue(x)
  }
  fresh.length = 0
  wakeByPayloads()
  searchAll()
  return finish()
}

/** Writes the components to the output and removes the executed instances from the order. */
function finish(): u32 {
  const length = components.length
  if (!length) return 0
  sort(components.items, length)
  const numbers = length + (executedCount << 1)
  let at = outputArea(numbers)
  for (let i: u32 = 0; i < length; ++i) at = putComponent(at, changetype<Instance>(components.get(i)))
  for (let row: u32 = 0; row < replicas; ++row) {
    advanceExecuted(row)
    clearUnexecuted(row)
  }
  committedCount -= executedCount
  clearComponents()
  return numbers
}

// @ts-ignore: decorator
@inline
function putComponent(at: usize, first: Instance): usize {
  if (first.flags & LEADS) return putMembers(at, first)
  store<f64>(at, 1)
  putId(at + 8, first.row, first.slot)
  retire(first)
  return at + 24
}

function putMembers(at: usize, first: Instance): usize {
  let next = at + 8
  for (let x = first; changetype<usize>(x); x = changetype<Instance>(x.details.member)) {
    putId(next, x.row, x.slot)
    retire(x)
    next += 16
  }
  store<f64>(at, <f64>((next - at) >> 4))
  return next
}

// @ts-ignore: decorator
@inline
function putId(at: usize, row: u32, slot: f64): void {
  store<f64>(at, <f64>row)
  store<f64>(at, slot, 8)
}

/**
 * Returns the slot of the smallest blocker; {@link blockedRow} returns its row. Returns 0 if there is none, or if
 * finding it takes more than `maxWork`.
 */
export function blockedSlot(row: u32, slot: f64, maxWork: u32): f64 {
  const error = checkInstance(row, slot)
  if (error) return error
  const x = changetype<Instance>(findInstance(row, slot))
  if (!changetype<usize>(x) || (x.flags & (COMMITTED | NOOP | EXECUTED)) != COMMITTED) return 0
  findBlocker(x, maxWork)
  return blockerSlot
}

export function blockedRow(): u32 {
  return blockerRow
}

/** Committed and not executed. */
export function pending(): u32 {
  return committedCount
}

/** Takes the floor from the vector's area. */
export function truncate(): i32 {
  const error = checkVector(vector)
  if (error) return error
  for (let row: u32 = 0; row < replicas; ++row) {
    if (load<f64>(vector + (row << 3)) > rowAt(row).executed) return NOT_EXECUTED
  }
  for (let row: u32 = 0; row < replicas; ++row) {
    const state = rowAt(row)
    while (state.floor < load<f64>(vector + (row << 3))) {
      state.floor += 1
      truncateInstance(changetype<Instance>(findInstance(row, state.floor)))
    }
  }
  return 0
}

/** Starts the rows after the vector in the vector area. Call this before any instance is added. */
export function begin(): i32 {
  const error = hasInstances ? WRONG_ORDER : checkVector(vector)
  if (error) return error
  for (let row: u32 = 0; row < replicas; ++row) startRow(row, load<f64>(vector + (row << 3)))
  return 0
}

/** Reads the footprint from its area, unless `words` is 0. */
export function enterExecuted(row: u32, slot: f64, words: u32): i32 {
  const error = checkInstance(row, slot) || (words ? checkFootprint(input, inputWords, words) : 0)
  if (error) return error
  if (slot <= rowAt(row).floor || findInstance(row, slot)) return ALREADY_KNOWN
  const x = addInstance(row, slot)
  x.flags = words ? COMMITTED | EXECUTED : COMMITTED | EXECUTED | NOOP
  if (words) enterPayload(row, slot, input, words >> 1, 0)
  else advanceKnown(row)
  advanceExecuted(row)
  return 0
}

/** Puts the footprint of an indexed instance into its area; returns its words, 0 if there is none. */
export function footprint(row: u32, slot: f64): i32 {
  const error = checkInstance(row, slot)
  if (error) return error
  const x = changetype<Instance>(findInstance(row, slot))
  if (!changetype<usize>(x) || !(x.flags & KNOWN)) return 0
  const words = 1 + (x.details.keyCount << 1)
  copyFootprint(x, footprintArea(words))
  return words
}

/** Returns the address of the output of the last call. */
export function outputAddress(): usize {
  return output
}

function outputArea(numbers: u32): usize {
  if (numbers > outputNumbers) {
    const size = max<u32>(1024, numbers + (numbers >> 1))
    output = exchangeScratch(output, <usize>outputNumbers << 3, <usize>size << 3)
    outputNumbers = size
  }
  return output
}

export { liveBytes } from './memory'
