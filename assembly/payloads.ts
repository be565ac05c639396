import { findGroup, GROUP, keyAt, loadKeysAt, loadForRemovalAt } from './prefetch'
import {
  addInstance,
  dropInstance,
  EVERYTHING,
  EXECUTED,
  findInstance,
  Instance,
  KNOWN,
  NOOP,
  READS,
  releaseKeys,
  replicas,
  reserveKeys,
} from './instance'
import { highestReads, highestWrites, Key, refer, unlist, unrefer, WRITES } from './keys'
import { insert, remove, removeIfFirst } from './list'
import { copyWords, Stack } from './memory'
import { addPredecessors, countPredecessors, keepPredecessors, startPredecessors } from './predecessors'
import { advanceKnown, barriersCell, indexedCell, rowAt, unexecutedCell } from './rows'

// Payloads: the conflict index, and the lists of instances that can still be the target of an edge.

const EVERYTHING_BIT: u32 = 0x8000_0000
/** The addresses of the keys in the instance's footprint. */
const named = changetype<Stack>(memory.data(12, 4))

/** Raises the vector at `result` to what interferes with the footprint at `words`; enters the instance if it is new. */
export function enterPayload(row: u32, slot: f64, words: usize, keys: u32, result: usize): void {
  const header = load<u32>(words)
  const everything = (header & EVERYTHING_BIT) != 0
  if (result) startVector(result, everything)
  let record = findInstance(row, slot)
  const fresh = slot > rowAt(row).floor && !(record && changetype<Instance>(record).flags & KNOWN)
  if (fresh && !record) record = changetype<usize>(addInstance(row, slot))
  const x = changetype<Instance>(record)
  if (fresh) enterRow(x, everything)
  if (!everything) enterKeys(x, fresh, words + 4, header, keys, result)
  if (fresh) advanceKnown(row)
}

function startVector(result: usize, everything: bool): void {
  for (let row: u32 = 0; row < replicas; ++row) {
    const state = rowAt(row)
    store<f64>(result + (row << 3), everything ? state.highest : state.highestBarrier)
  }
}

function enterRow(x: Instance, everything: bool): void {
  const row = rowAt(x.row)
  x.flags |= everything ? KNOWN | EVERYTHING : KNOWN
  row.highest = max(row.highest, x.slot)
  insert(indexedCell(x.row), x)
  if (everything) row.highestBarrier = max(row.highestBarrier, x.slot)
  if (x.flags & (NOOP | EXECUTED)) return
  insert(unexecutedCell(x.row), x)
  if (everything) insert(barriersCell(x.row), x)
}

function enterKeys(x: Instance, fresh: bool, lanes: usize, writes: u32, keys: u32, result: usize): void {
  if (fresh) {
    named.length = 0
    startPredecessors(keys)
  }
  for (let first: u32 = 0; first < keys; first += GROUP) {
    const count = min(keys - first, GROUP)
    const written = min(max(writes, first) - first, count)
    findGroup(lanes + (<usize>first << 3), count, fresh)
    if (fresh) referAll(x, written, count, result)
    else if (result) raiseAll(result, written, count)
  }
  if (fresh) keepKeys(x, writes)
}

/** Raises the vector to what interferes with the `count` keys of the group. The first ones are written. */
function raiseAll(result: usize, written: u32, count: u32): void {
  for (let i: u32 = 0; i < count; ++i) {
    if (keyAt(i)) raise(result, keyAt(i), i < written)
  }
}

/** Like {@link raiseAll}, and also adds the instance to these keys, all of which have records. */
function referAll(x: Instance, written: u32, count: u32, result: usize): void {
  const ordered = !(x.flags & (NOOP | EXECUTED))
  const row = x.row
  const slot = x.slot
  for (let i: u32 = 0; i < count; ++i) {
    const key = keyAt(i)
    const writes = i < written
    if (result) raise(result, key, writes)
    addPredecessors(key, x, writes)
    refer(key, x, row, slot, writes, ordered)
    named.push(writes ? key | WRITES : key)
  }
}

function keepKeys(x: Instance, writes: u32): void {
  if (named.length > writes) x.flags |= READS
  const details = x.details
  reserveKeys(details, named.length, countPredecessors())
  copyWords(details.keys, named.items, named.length)
  keepPredecessors(details)
}

// @ts-ignore: decorator
@inline
function raise(result: usize, key: usize, writes: bool): void {
  raiseTo(result, highestWrites(key))
  if (writes && highestReads(key)) raiseTo(result, highestReads(key))
}

/** Raises the vector at `result` to the slots at `slots`, one per row. */
// @ts-ignore: decorator
@inline
function raiseTo(result: usize, slots: usize): void {
  for (let at: usize = 0; at < <usize>replicas << 3; at += 8) {
    if (load<f64>(slots + at) > load<f64>(result + at)) store<f64>(result + at, load<f64>(slots + at))
  }
}

/** Writes the footprint of the instance, without the keys of one that interferes with everything. */
export function copyFootprint(x: Instance, words: usize): void {
  let writes: u32 = 0
  const details = x.details
  for (let i: u32 = 0; i < details.keyCount; ++i) {
    loadKeysAt(x, i)
    const reference = <usize>load<u32>(details.keys + (<usize>i << 2))
    if (reference & WRITES) writes += 1
    const key = changetype<Key>(reference & ~WRITES)
    store<u32>(words + 4 + (<usize>i << 3), key.lo)
    store<u32>(words + 8 + (<usize>i << 3), key.hi)
  }
  store<u32>(words, x.flags & EVERYTHING ? EVERYTHING_BIT : writes)
}

/** Removes an instance that became a no-op from the lists, so that no edges lead to it. */
export function endEdges(x: Instance): void {
  remove(unexecutedCell(x.row), x)
  if (x.flags & EVERYTHING) remove(barriersCell(x.row), x)
  const details = x.details
  for (let i: u32 = 0; i < details.keyCount; ++i) {
    loadKeysAt(x, i)
    const reference = <usize>load<u32>(details.keys + (<usize>i << 2))
    unlist(reference & ~WRITES, x, (reference & WRITES) != 0)
  }
}

/** Cleans up an instance at the end of the call that executed it. */
export function retire(x: Instance): void {
  x.level = 0
  if (x.flags & NOOP) return
  rowAt(x.row).stale += 1
  if (!(x.flags & (EVERYTHING | READS))) return
  if (x.flags & EVERYTHING) remove(barriersCell(x.row), x)
  const details = x.details
  // The read keys come last. Many instances write many keys and read one namespace, so the written ones are not loaded.
  let first = details.keyCount
  while (first && !(<usize>load<u32>(details.keys + (<usize>(first - 1) << 2)) & WRITES)) --first
  for (let i = first; i < details.keyCount; ++i) {
    loadKeysAt(x, i)
    unlist(<usize>load<u32>(details.keys + (<usize>i << 2)), x, false)
  }
}

/** Removes the executed instance from the index and frees it. */
export function truncateInstance(x: Instance): void {
  const row = rowAt(x.row)
  if (x.flags & KNOWN) removeIfFirst(indexedCell(x.row), x)
  removeIfFirst(unexecutedCell(x.row), x)
  if (row.highest <= x.slot) row.highest = 0
  if (row.highestBarrier <= x.slot) row.highestBarrier = 0
  const details = x.details
  for (let i: u32 = 0; i < details.keyCount; ++i) {
    loadForRemovalAt(x, i)
    const reference = <usize>load<u32>(details.keys + (<usize>i << 2))
    unrefer(reference & ~WRITES, x, (reference & WRITES) != 0)
  }
  releaseKeys(x)
  dropInstance(x)
}
