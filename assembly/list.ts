import { EXECUTED, Instance } from './instance'
import { allocate, copyWords, release } from './memory'

// Lists of one row's instances, in ascending slot order. A list is one word: 0 if it is empty; the address of its only
// instance plus 1; or the address of a block of addresses with free space at both ends, because instances are mostly
// added at the end and removed at the front. `cell` is the address of that word.

const ONE: usize = 1
const MIN_CAPACITY: u32 = 4

@unmanaged
class Block {
  capacity: u32
  first: u32
  length: u32
}

const HEADER: usize = 12

// @ts-ignore: decorator
@inline
export function lengthOf(list: usize): u32 {
  return list & ONE ? 1 : list ? changetype<Block>(list).length : 0
}

// @ts-ignore: decorator
@inline
export function itemOf(list: usize, index: u32): Instance {
  if (list & ONE) return changetype<Instance>(list - ONE)
  return changetype<Instance>(<usize>load<u32>(slotOf(list, index)))
}

/** The instance with the highest slot; the list is not empty. */
// @ts-ignore: decorator
@inline
export function lastOf(list: usize): Instance {
  return itemOf(list, lengthOf(list) - 1)
}

/** How many instances of the list have a slot up to `slot`. */
export function countUpTo(list: usize, slot: f64): u32 {
  if (!list) return 0
  if (list & ONE) return changetype<Instance>(list - ONE).slot <= slot ? 1 : 0
  let high = changetype<Block>(list).length
  if (itemOf(list, high - 1).slot <= slot) return high
  let low: u32 = 0
  high -= 1
  while (low < high) {
    const middle = (low + high) >> 1
    if (itemOf(list, middle).slot <= slot) low = middle + 1
    else high = middle
  }
  return low
}

/** Adds the instance to the list at address `cell`; no effect if it is there already. */
export function insert(cell: usize, x: Instance): void {
  const list = <usize>load<u32>(cell)
  if (!list) {
    store<u32>(cell, <u32>(changetype<usize>(x) + ONE))
    return
  }
  const index = countUpTo(list, x.slot)
  if (index && itemOf(list, index - 1) == x) return
  if (list & ONE) makePair(cell, index ? itemOf(list, 0) : x, index ? x : itemOf(list, 0))
  else insertAt(cell, list, index, x)
}

/**
 * Appends the instance to the list at address `cell`, which has only lower slots. It reads no other instance unless the
 * block is full.
 */
// @ts-ignore: decorator
@inline
export function append(cell: usize, x: Instance): void {
  const list = <usize>load<u32>(cell)
  const block = changetype<Block>(list)
  if (!list) store<u32>(cell, <u32>(changetype<usize>(x) + ONE))
  else if (list & ONE) makePair(cell, itemOf(list, 0), x)
  else if (isFull(block)) appendToFull(cell, x)
  else {
    store<u32>(slotOf(list, block.length), <u32>changetype<usize>(x))
    block.length += 1
  }
}

/** Removes the leading executed instances to free space, and then appends. */
function appendToFull(cell: usize, x: Instance): void {
  removeFirstExecuted(cell)
  const list = <usize>load<u32>(cell)
  if (!list) store<u32>(cell, <u32>(changetype<usize>(x) + ONE))
  else if (list & ONE) makePair(cell, itemOf(list, 0), x)
  else insertAt(cell, list, changetype<Block>(list).length, x)
}

function makePair(cell: usize, one: Instance, other: Instance): void {
  const block = allocateBlock(MIN_CAPACITY)
  changetype<Block>(block).first = 1
  changetype<Block>(block).length = 2
  store<u32>(slotOf(block, 0), <u32>changetype<usize>(one))
  store<u32>(slotOf(block, 1), <u32>changetype<usize>(other))
  store<u32>(cell, <u32>block)
}

/** Whether the block has no free space at its end. */
// @ts-ignore: decorator
@inline
function isFull(block: Block): bool {
  return block.first + block.length == block.capacity
}

function insertAt(cell: usize, list: usize, index: u32, x: Instance): void {
  let block = changetype<Block>(list)
  const late = index << 1 >= block.length
  if (late ? isFull(block) : !block.first) {
    list = recentred(list)
    store<u32>(cell, <u32>list)
    block = changetype<Block>(list)
  }
  if (late) {
    if (index < block.length) {
      memory.copy(slotOf(list, index + 1), slotOf(list, index), <usize>(block.length - index) << 2)
    }
  } else {
    block.first -= 1
    if (index) memory.copy(slotOf(list, 0), slotOf(list, 1), <usize>index << 2)
  }
  block.length += 1
  store<u32>(slotOf(list, index), <u32>changetype<usize>(x))
}

/** Returns a copy of the list with free space at both ends, in a larger block if it is more than half full. */
function recentred(list: usize): usize {
  const block = changetype<Block>(list)
  const length = block.length
  const capacity = length << 1 > block.capacity ? block.capacity << 1 : block.capacity
  const other = allocateBlock(capacity)
  changetype<Block>(other).first = (capacity - length) >> 1
  changetype<Block>(other).length = length
  copyWords(slotOf(other, 0), slotOf(list, 0), length)
  releaseBlock(list)
  return other
}

/** Makes the instance the only one of the list at address `cell`. */
// @ts-ignore: decorator
@inline
export function replaceAll(cell: usize, x: Instance): void {
  clearList(cell)
  store<u32>(cell, <u32>(changetype<usize>(x) + ONE))
}

// @ts-ignore: decorator
@inline
export function clearList(cell: usize): void {
  const list = <usize>load<u32>(cell)
  if (list && !(list & ONE)) releaseBlock(list)
  store<u32>(cell, 0)
}

function removeFirstExecuted(cell: usize): void {
  let list = <usize>load<u32>(cell)
  while (list && itemOf(list, 0).flags & EXECUTED) {
    removeAt(cell, list, 0)
    list = <usize>load<u32>(cell)
  }
}

/** Removes all executed instances from the list at address `cell`. */
export function removeExecuted(cell: usize): void {
  const list = <usize>load<u32>(cell)
  const length = lengthOf(list)
  let kept: u32 = 0
  for (let i: u32 = 0; i < length; ++i) {
    const x = itemOf(list, i)
    if (x.flags & EXECUTED) continue
    if (kept != i) store<u32>(slotOf(list, kept), <u32>changetype<usize>(x))
    kept += 1
  }
  if (kept == length) return
  if (kept > 1) changetype<Block>(list).length = kept
  else if (kept) replaceAll(cell, itemOf(list, 0))
  else clearList(cell)
}

/** Removes the instance from the list at address `cell` if it is the first one there. */
// @ts-ignore: decorator
@inline
export function removeIfFirst(cell: usize, x: Instance): void {
  const list = <usize>load<u32>(cell)
  if (list && itemOf(list, 0) == x) removeAt(cell, list, 0)
}

/** Removes the instance from the list at address `cell`; no effect if it is not there. */
export function remove(cell: usize, x: Instance): void {
  const list = <usize>load<u32>(cell)
  const count = countUpTo(list, x.slot)
  if (count && itemOf(list, count - 1) == x) removeAt(cell, list, count - 1)
}

function removeAt(cell: usize, list: usize, index: u32): void {
  if (list & ONE) {
    store<u32>(cell, 0)
    return
  }
  const block = changetype<Block>(list)
  block.length -= 1
  if (index << 1 >= block.length) {
    if (index < block.length) {
      memory.copy(slotOf(list, index), slotOf(list, index + 1), <usize>(block.length - index) << 2)
    }
  } else {
    if (index) memory.copy(slotOf(list, 1), slotOf(list, 0), <usize>index << 2)
    block.first += 1
  }
  if (block.length > 1) return
  store<u32>(cell, <u32>(changetype<usize>(itemOf(list, 0)) + ONE))
  releaseBlock(list)
}

function allocateBlock(capacity: u32): usize {
  const block = allocate(HEADER + (<usize>capacity << 2))
  changetype<Block>(block).capacity = capacity
  return block
}

function releaseBlock(block: usize): void {
  release(block, HEADER + (<usize>changetype<Block>(block).capacity << 2))
}

// @ts-ignore: decorator
@inline
function slotOf(list: usize, index: u32): usize {
  return list + HEADER + (<usize>(changetype<Block>(list).first + index) << 2)
}
