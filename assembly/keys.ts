import { Instance, replicas } from './instance'
import { append, insert, remove, removeIfFirst, replaceAll } from './list'
import { allocate, clear, loadFree, release } from './memory'
import { rowAt } from './rows'
import { HashTable, HASH_TABLE_BYTES } from './hash-table'

// There is one record for each key in the footprint of an indexed instance. With three replicas, a record is one cache
// line as long as no instance reads the key.

/** Set in the address of a key: the instance writes it. */
export const WRITES: usize = 1

/**
 * The record is followed, per row, by the list of unexecuted instances that write the key (4 bytes each) and the
 * highest indexed slot that writes it (8 bytes each). An executed instance may stay in the list of writers until the
 * key is used again, so that execution need not access keys that are only written.
 */
@unmanaged
export class Key {
  lo: u32
  hi: u32
  /** The number of references to the key from indexed instances. */
  references: u32
  /**
   * 0, or the address of a block: per row the highest indexed slot that reads the key (8 bytes each), and the list of
   * the unexecuted readers (4 bytes each).
   */
  reads: usize
  /** Used and cleared by one query. */
  mark: u32
}

const hashTable = changetype<HashTable>(memory.data(HASH_TABLE_BYTES, 8))
let highest: usize = 0
let keyBytes: usize = 0
let readBytes: usize = 0

export function openKeys(): void {
  hashTable.open()
  highest = (offsetof<Key>() + (<usize>replicas << 2) + 7) & ~7
  keyBytes = max<usize>(64, highest + (<usize>replicas << 3))
  readBytes = <usize>replicas * 12
}

/** Returns the record of the key, or 0 if no indexed instance refers to it. `tag` is the hash of its lanes. */
// @ts-ignore: decorator
@inline
export function findKey(tag: u32, lo: u32, hi: u32): usize {
  return hashTable.find(tag, lo, hi)
}

/** See {@link HashTable.bucketOf}. */
// @ts-ignore: decorator
@inline
export function bucketOfKey(tag: u32): usize {
  return hashTable.bucketOf(tag)
}

export function addKey(tag: u32, lo: u32, hi: u32): usize {
  const block = allocate(keyBytes)
  clear(block, keyBytes)
  const key = changetype<Key>(block)
  key.lo = lo
  key.hi = hi
  hashTable.add(tag, block)
  return block
}

/** Loads the memory that the next `count` new keys will use. */
export function loadSpareKeys(count: u32): u32 {
  return loadFree(keyBytes, count)
}

/** Returns the address of the highest slots that write the key, 8 bytes per row. */
// @ts-ignore: decorator
@inline
export function highestWrites(key: usize): usize {
  return key + highest
}

/** Returns the address of the highest slots that read the key; 0 if there are none. */
// @ts-ignore: decorator
@inline
export function highestReads(key: usize): usize {
  return changetype<Key>(key).reads
}

// @ts-ignore: decorator
@inline
export function highestWrite(key: usize, row: u32): f64 {
  return load<f64>(key + highest + (<usize>row << 3))
}

/** With more than three replicas this lies on another cache line than the beginning of the record. */
// @ts-ignore: decorator
@inline
export function lastWord(key: usize): u32 {
  return load<u32>(key + highest + (<usize>(replicas - 1) << 3))
}

// @ts-ignore: decorator
@inline
export function highestRead(key: usize, row: u32): f64 {
  const reads = changetype<Key>(key).reads
  return reads ? load<f64>(reads + (<usize>row << 3)) : 0
}

// @ts-ignore: decorator
@inline
export function writesOf(key: usize, row: u32): usize {
  return load<u32>(writesCell(key, row))
}

// @ts-ignore: decorator
@inline
export function readsOf(key: usize, row: u32): usize {
  return changetype<Key>(key).reads ? <usize>load<u32>(readsCell(key, row)) : 0
}

/** Adds the instance to the key's index and, unless it cannot be the target of an edge, to the key's lists. */
// @ts-ignore: decorator
@inline
export function refer(key: usize, x: Instance, row: u32, slot: f64, writes: bool, ordered: bool): void {
  changetype<Key>(key).references += 1
  if (!writes && !changetype<Key>(key).reads) addReads(key)
  const high = (writes ? highestWrites(key) : highestReads(key)) + (<usize>row << 3)
  const before = load<f64>(high)
  if (before < slot) store<f64>(high, slot)
  if (!ordered) return
  if (!writes) insert(readsCell(key, row), x)
  else if (before >= slot) insert(writesCell(key, row), x)
  else if (before > rowAt(row).executed) append(writesCell(key, row), x)
  else replaceAll(writesCell(key, row), x)
}

/** Removes the instance from the key's list, so that no more edges lead to it. */
// @ts-ignore: decorator
@inline
export function unlist(key: usize, x: Instance, writes: bool): void {
  remove(writes ? writesCell(key, x.row) : readsCell(key, x.row), x)
}

/** Removes the instance from the index. */
export function unrefer(key: usize, x: Instance, writes: bool): void {
  const high = writes ? key + highest + (<usize>x.row << 3) : changetype<Key>(key).reads + (<usize>x.row << 3)
  if (load<f64>(high) == x.slot) store<f64>(high, 0)
  if (writes) removeIfFirst(writesCell(key, x.row), x)
  const record = changetype<Key>(key)
  record.references -= 1
  if (record.references) return
  hashTable.remove(key)
  if (record.reads) release(record.reads, readBytes)
  release(key, keyBytes)
}

function addReads(key: usize): void {
  const block = allocate(readBytes)
  clear(block, readBytes)
  changetype<Key>(key).reads = block
}

// @ts-ignore: decorator
@inline
function writesCell(key: usize, row: u32): usize {
  return key + offsetof<Key>() + (<usize>row << 2)
}

// @ts-ignore: decorator
@inline
function readsCell(key: usize, row: u32): usize {
  return changetype<Key>(key).reads + (<usize>replicas << 3) + (<usize>row << 2)
}
