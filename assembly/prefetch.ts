import { DIRECT, Instance } from './instance'
import { addKey, bucketOfKey, findKey, Key, lastWord, loadSpareKeys, WRITES } from './keys'
import { Stack } from './memory'
import { predecessorsOf } from './predecessors'
import { hash, likelyRecord, nextLine } from './hash-table'

// Prefetching. Key records are scattered over memory, so sequential lookups would each take a cache miss for the bucket
// and another for the record. Keys are therefore loaded in groups first, in passes. No load depends on another load of
// the same pass, so the CPU overlaps their cache misses. A shorter pass keeps more loads in flight, so computation gets
// passes of its own.

/** This many keys are looked up together: their buckets and records fit into the first-level cache. */
export const GROUP: u32 = 128
/** The number of instances that are prefetched together. */
const FEW: u32 = 16
/** For each key of the group: its hash and its bucket, then its record, or 0. */
const tags = memory.data(4 * 128, 8)
const records = memory.data(4 * 128, 8)
/** The indexes of the keys whose likely record was missing or wrong. */
const others = memory.data(4 * 128, 8)
/** Zeros that stand in for the record of an unknown key; as large as the largest record. */
const emptyRecord = memory.data(256, 8)
/** Receives the loaded values, so that the loads are not optimized away. */
let sink: u32 = 0

/**
 * Looks up the `count` keys, at most {@link GROUP}, whose hashes are at `lanes`; {@link keyAt} returns their records.
 * If `adds` is true, missing records are created.
 */
export function findGroup(lanes: usize, count: u32, adds: bool): void {
  if (count == 1) {
    setKey(0, findOther(hash(lo(lanes, 0), hi(lanes, 0)), lo(lanes, 0), hi(lanes, 0), adds))
    return
  }
  for (let i: u32 = 0; i < count; ++i) {
    const tag = hash(lo(lanes, i), hi(lanes, i))
    store<u32>(tags + (i << 2), tag)
    setKey(i, bucketOfKey(tag))
  }
  loadBuckets(count)
  for (let i: u32 = 0; i < count; ++i) setKey(i, likelyRecord(keyAt(i), tagOf(i)))
  loadAll(count)
  const rest = listOthers(lanes, count)
  if (adds && rest > 1) sink = loadSpareKeys(rest)
  for (let i: u32 = 0; i < rest; ++i) {
    const index = load<u32>(others + (i << 2))
    setKey(index, findOther(tagOf(index), lo(lanes, index), hi(lanes, index), adds))
  }
}

function loadBuckets(count: u32): void {
  loadAll(count)
  let sum: u32 = 0
  for (let i: u32 = 0; i < count; ++i) sum += load<u32>(nextLine(keyAt(i)))
  sink = sum
}

function loadAll(count: u32): void {
  let sum: u32 = 0
  for (let i: u32 = 0; i < count; ++i) sum += load<u32>(keyAt(i))
  sink = sum
}

/**
 * Lists the keys whose likely record is missing or belongs to another key, and returns their number. Also prefetches
 * the ends of the records and what they point to. It is branchless, because which keys are known is unpredictable.
 */
function listOthers(lanes: usize, count: u32): u32 {
  let sum: u32 = 0
  let found: u32 = 0
  for (let i: u32 = 0; i < count; ++i) {
    const key = keyAt(i)
    const record = changetype<Key>(select<usize>(key, emptyRecord, key != 0))
    sum += load<u32>(record.reads) + lastWord(changetype<usize>(record))
    store<u32>(others + (<usize>found << 2), i)
    found += <u32>!key | <u32>(record.lo != lo(lanes, i)) | <u32>(record.hi != hi(lanes, i))
  }
  sink = sum
  return found
}

function findOther(tag: u32, lo: u32, hi: u32, adds: bool): usize {
  const key = findKey(tag, lo, hi)
  return key || !adds ? key : addKey(tag, lo, hi)
}

// @ts-ignore: decorator
@inline
function tagOf(index: u32): u32 {
  return load<u32>(tags + (<usize>index << 2))
}

/** The record of key `index` of the group; 0 if it has none. */
// @ts-ignore: decorator
@inline
export function keyAt(index: u32): usize {
  return load<u32>(records + (<usize>index << 2))
}

// @ts-ignore: decorator
@inline
function setKey(index: u32, key: usize): void {
  store<u32>(records + (<usize>index << 2), <u32>key)
}

/** If `index` starts a group of the instance's keys, prefetches the records of that group. */
// @ts-ignore: decorator
@inline
export function loadKeysAt(x: Instance, index: u32): void {
  if (index % GROUP == 0) loadKeys(x, index)
}

/** Like {@link loadKeysAt}, and also prefetches the buckets of the keys that no other instance refers to. */
// @ts-ignore: decorator
@inline
export function loadForRemovalAt(x: Instance, index: u32): void {
  if (index % GROUP == 0) loadForRemoval(x, index)
}

/** If `index` starts a group of instances, prefetches the data needed to find their edges: see edges.ts. */
// @ts-ignore: decorator
@inline
export function loadEdgesAt(instances: Stack, index: u32): void {
  if (index % FEW == 0 && index + 1 < instances.length) loadEdges(instances, index)
}

/** Prefetches some predecessors of each instance or, if those do not determine its edges, some of its keys. */
function loadEdges(instances: Stack, from: u32): void {
  let sum: u32 = 0
  const end = min(instances.length, from + FEW)
  for (let i = from; i < end; ++i) {
    const x = changetype<Instance>(instances.get(i))
    const details = x.details
    const direct = (x.flags & DIRECT) != 0
    const first = direct ? predecessorsOf(details) : details.keys
    const last = first + (<usize>min(direct ? details.predecessors : details.keyCount, FEW) << 2)
    for (let at = first; at < last; at += 4) sum += load<u32>(<usize>load<u32>(at) & ~WRITES)
  }
  sink = sum
}

function loadKeys(x: Instance, from: u32): void {
  let sum: u32 = 0
  const end = endOfGroup(x, from)
  for (let at = startOfGroup(x, from); at < end; at += 4) sum += load<u32>(<usize>load<u32>(at) & ~WRITES)
  sink = sum
}

function loadForRemoval(x: Instance, from: u32): void {
  loadKeys(x, from)
  let sum: u32 = 0
  const end = endOfGroup(x, from)
  for (let at = startOfGroup(x, from); at < end; at += 4) {
    const key = changetype<Key>(<usize>load<u32>(at) & ~WRITES)
    if (key.references == 1) sum += load<u32>(bucketOfKey(hash(key.lo, key.hi)))
  }
  sink = sum
}

// @ts-ignore: decorator
@inline
function startOfGroup(x: Instance, from: u32): usize {
  return x.details.keys + (<usize>from << 2)
}

// @ts-ignore: decorator
@inline
function endOfGroup(x: Instance, from: u32): usize {
  return x.details.keys + (<usize>min(x.details.keyCount, from + GROUP) << 2)
}

// @ts-ignore: decorator
@inline
export function lo(lanes: usize, index: u32): u32 {
  return load<u32>(lanes + (<usize>index << 3))
}

// @ts-ignore: decorator
@inline
export function hi(lanes: usize, index: u32): u32 {
  return load<u32>(lanes + (<usize>index << 3), 4)
}
