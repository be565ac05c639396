import { dependency, findInstance, Instance, KNOWN, NOOP, EXECUTED } from './instance'
import { clearList, lengthOf, removeExecuted } from './list'
import { Stack } from './memory'

/** The state of one row. */
@unmanaged
export class Row {
  /** Every slot up to here was truncated. */
  floor: f64
  /** Every slot up to here had executed when the last call of execute ended. */
  executed: f64
  /** The payload or the no-op of every slot up to here is known. */
  known: f64
  /** The highest indexed slot, and the highest one that interferes with everything. */
  highest: f64
  highestBarrier: f64
  /**
   * Three lists: all indexed instances; the unexecuted ones that can still be the target of an edge, mixed with some
   * that have executed since; and the unexecuted ones that interfere with everything.
   */
  indexed: u32
  unexecuted: u32
  barriers: u32
  /** A heap of instances, ordered by how far they need this row's payloads: three words of a Stack. */
  items: usize
  length: u32
  capacity: u32
  /** The number of executed instances that have not been removed from `unexecuted` yet. */
  stale: u32
}

const ROW_BYTES: usize = 80
const rows = memory.data(80 * 16, 8)

// @ts-ignore: decorator
@inline
export function rowAt(row: u32): Row {
  return changetype<Row>(rows + <usize>row * ROW_BYTES)
}

// @ts-ignore: decorator
@inline
export function indexedCell(row: u32): usize {
  return rows + <usize>row * ROW_BYTES + offsetof<Row>('indexed')
}

// @ts-ignore: decorator
@inline
export function unexecutedCell(row: u32): usize {
  return rows + <usize>row * ROW_BYTES + offsetof<Row>('unexecuted')
}

// @ts-ignore: decorator
@inline
export function barriersCell(row: u32): usize {
  return rows + <usize>row * ROW_BYTES + offsetof<Row>('barriers')
}

/** Starts the row after `slot`: everything up to there counts as executed and truncated. */
export function startRow(row: u32, slot: f64): void {
  const state = rowAt(row)
  state.floor = slot
  state.executed = slot
  state.known = slot
}

export function advanceKnown(row: u32): void {
  const state = rowAt(row)
  let next = findInstance(row, state.known + 1)
  while (next && changetype<Instance>(next).flags & (KNOWN | NOOP)) {
    state.known += 1
    next = findInstance(row, state.known + 1)
  }
}

export function advanceExecuted(row: u32): void {
  const state = rowAt(row)
  let next = findInstance(row, state.executed + 1)
  while (next && changetype<Instance>(next).flags & EXECUTED) {
    state.executed += 1
    next = findInstance(row, state.executed + 1)
  }
}

/** Removes the executed instances from the `unexecuted` list once they make up half of it. */
export function clearUnexecuted(row: u32): void {
  const state = rowAt(row)
  if (state.highest <= state.executed) clearList(unexecutedCell(row))
  else if (state.stale << 1 < lengthOf(state.unexecuted)) return
  else removeExecuted(unexecutedCell(row))
  state.stale = 0
}

// @ts-ignore: decorator
@inline
function heapOf(row: u32): Stack {
  return changetype<Stack>(rows + <usize>row * ROW_BYTES + offsetof<Row>('items'))
}

/** `x` waits until the payloads of the row are known as far as `x` depends on the row. */
export function awaitPayloads(row: u32, x: Instance): void {
  const heap = heapOf(row)
  heap.push(changetype<usize>(x))
  let i = heap.length - 1
  while (i) {
    const up = (i - 1) >> 1
    if (need(heap, up, row) <= need(heap, i, row)) break
    swap(heap, i, up)
    i = up
  }
}

/** Removes and returns one instance whose payloads are known by now; 0 if there is none. */
export function withPayloads(row: u32): usize {
  const heap = heapOf(row)
  if (!heap.length || need(heap, 0, row) > rowAt(row).known) return 0
  const first = heap.get(0)
  heap.set(0, heap.get(heap.length - 1))
  heap.length -= 1
  let i: u32 = 0
  while (true) {
    let smallest = i
    const left = (i << 1) + 1
    if (left < heap.length && need(heap, left, row) < need(heap, smallest, row)) smallest = left
    if (left + 1 < heap.length && need(heap, left + 1, row) < need(heap, smallest, row)) smallest = left + 1
    if (smallest == i) return first
    swap(heap, i, smallest)
    i = smallest
  }
}

// @ts-ignore: decorator
@inline
function need(heap: Stack, index: u32, row: u32): f64 {
  return dependency(changetype<Instance>(heap.get(index)), row)
}

function swap(heap: Stack, a: u32, b: u32): void {
  const item = heap.get(a)
  heap.set(a, heap.get(b))
  heap.set(b, item)
}
