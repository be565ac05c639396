import { Details, DIRECT, Instance, replicas, vectorOf } from './instance'
import { highestRead, highestWrite, Key, writesOf } from './keys'
import { lastOf } from './list'
import { copyWords, Stack } from './memory'
import { rowAt } from './rows'

// A shortcut to the edges of an instance. When its payload is added, its key records are in the cache, and so are the
// last instances that wrote them: its predecessors, one per key and row. Its edges lead exactly to them if:
//
// - none of its dependencies was added after it: in each row, the payloads were already known as far as it depends on
//   the row;
// - it depends on all of them, none is a no-op, and each covers the lower instances of its row (see edges.ts);
// - it interferes only with writers: not with a barrier, and not with a reader of a key that it writes.
//
// An instance that commits with its proposed dependencies therefore executes without accessing its keys. In all other
// cases edges.ts searches the lists of the keys. It also does so if there are many keys, which it prefetches together.

/** With more keys than this, looking them up again at execution is cheaper than storing their predecessors. */
const FEW: u32 = 64
const found = changetype<Stack>(memory.data(12, 4))
let complete: bool = false

/** Starts collecting the predecessors of an instance whose payload is being added. */
export function startPredecessors(keys: u32): void {
  found.length = 0
  complete = keys <= FEW
  for (let row: u32 = 0; row < replicas; ++row) {
    if (rowAt(row).highestBarrier > rowAt(row).executed) complete = false
  }
}

/** Adds the predecessors of `x` for one of its keys. The key does not list `x` yet. */
export function addPredecessors(key: usize, x: Instance, writes: bool): void {
  if (!complete || !changetype<Key>(key).references) return
  for (let row: u32 = 0; row < replicas; ++row) {
    const executed = rowAt(row).executed
    if (highestWrite(key, row) > executed) addLastWriter(writesOf(key, row), x)
    if (writes && highestRead(key, row) > executed) complete = false
  }
}

function addLastWriter(list: usize, x: Instance): void {
  // The footprint may name a key twice.
  if (list && lastOf(list) != x) found.push(changetype<usize>(lastOf(list)))
}

/** How many predecessors {@link keepPredecessors} will write. */
export function countPredecessors(): u32 {
  return complete ? found.length : 0
}

/**
 * Stores the predecessors after the keys of `x`. Until `x` commits, its vector records how far the payloads of each row
 * were known.
 */
export function keepPredecessors(details: Details): void {
  if (!complete) return
  copyWords(predecessorsOf(details), found.items, found.length)
  const vector = vectorOf(details)
  for (let row: u32 = 0; row < replicas; ++row) store<f64>(vector + (<usize>row << 3), rowAt(row).known)
}

/** Takes the dependencies with which `x` commits from `vector`. */
export function setDependencies(x: Instance, vector: usize): void {
  let direct = DIRECT
  const own = vectorOf(x.details)
  for (let at: usize = 0; at < <usize>replicas << 3; at += 8) {
    const slot = load<f64>(vector + at)
    if (slot > load<f64>(own + at)) direct = 0
    store<f64>(own + at, slot)
  }
  x.flags |= direct
}

/** Where the addresses of the predecessors begin. */
// @ts-ignore: decorator
@inline
export function predecessorsOf(details: Details): usize {
  return details.keys + (<usize>details.keyCount << 2)
}
