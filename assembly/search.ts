import { collectEdges, edges } from './edges'
import { Details, DIRECT, EXECUTED, Instance, LEADS, OPEN, replicas, vectorOf, Wait } from './instance'
import { Stack } from './memory'
import { rowAt } from './rows'
import { sort } from './sort'
import { dequeue, rootOf, stopWaiting, waitFor, waitForPayloads, wakeWaiters } from './waiting'

// Tarjan's algorithm with an explicit stack. It aborts as soon as it finds a blocker; each instance on its stack then
// waits for its successor on the path to the blocker. Components that were complete by then stay complete.

/** The smallest member of each component that the current call found; the members are linked. */
export const components = changetype<Stack>(memory.data(12, 4))
/** The number of instances in those components. */
export let executedCount: u32 = 0

/** The path of the search: a frame of four words for each instance on it. */
const path = changetype<Stack>(memory.data(12, 4))
const FRAME: u32 = 4
/** The words of a frame after the instance's address. The first is the index of its first edge in `edges`. */
const FIRST_EDGE: u32 = 1
/** The instance's lowlink: the lowest Tarjan index that it reaches. */
const LOW: u32 = 2
/** The instance's level, based on the edges followed so far. */
const LEVEL: u32 = 3

/** Tarjan's stack. While an instance is on it, its `level` field holds its Tarjan index. */
const open = changetype<Stack>(memory.data(12, 4))
let index: u32 = 0

export function searchAll(): void {
  let waiting = dequeue()
  while (waiting) {
    const x = changetype<Instance>(waiting)
    if (!(x.flags & EXECUTED) && x.wait == Wait.nothing) search(x)
    waiting = dequeue()
  }
}

function search(start: Instance): void {
  index = 0
  if (!enter(start)) return
  while (path.length) {
    if (edges.length == <u32>path.get(path.length - FRAME + FIRST_EDGE)) {
      leave()
      continue
    }
    const y = changetype<Instance>(edges.pop())
    // `y` was completed through another edge of the same instance, and its level is counted through that edge.
    if (y.flags & EXECUTED) continue
    if (y.flags & OPEN) lower(y.level)
    else if (!enter(y)) {
      abortSearch(y)
      return
    }
  }
}

/**
 * Puts `x` on the path, or completes it if everything that it depends on is complete. Returns false, and `x` waits, if
 * it is blocked.
 */
function enter(x: Instance): bool {
  if (x.wait != Wait.nothing) stopWaiting(x)
  const first = edges.length
  x.level = 1
  if (!resolve(x, first)) {
    edges.length = first
    return false
  }
  if (edges.length == first) {
    emitAlone(x)
    raiseLevel(x.level + 1)
    return true
  }
  index += 1
  path.push(changetype<usize>(x))
  path.push(first)
  path.push(index)
  path.push(x.level)
  open.push(changetype<usize>(x))
  x.level = index
  x.flags |= OPEN
  return true
}

function resolve(x: Instance, first: u32): bool {
  const details = x.details
  if (!(x.flags & DIRECT) && lacksPayloads(x, details)) return false
  const obstacle = collectEdges(x, details)
  if (obstacle) {
    waitFor(x, changetype<Instance>(obstacle), Wait.commit)
    return false
  }
  const end = edges.length
  let deferred = first
  for (let i = first; i < end; ++i) {
    const y = changetype<Instance>(edges.get(i))
    if (y.wait == Wait.nothing) continue
    const root = rootOf(y)
    if (root.wait != Wait.nothing) {
      waitFor(x, y, Wait.execution)
      return false
    }
    // Edges are followed from the end. The root goes first and `y` last, so that if the root is blocked again, the
    // search aborts before it has visited the backlog that waits for the root.
    edges.set(i, edges.get(deferred))
    edges.set(deferred++, changetype<usize>(y))
    if (root != x) edges.push(changetype<usize>(root))
  }
  return true
}

function lacksPayloads(x: Instance, details: Details): bool {
  const vector = vectorOf(details)
  for (let row: u32 = 0; row < replicas; ++row) {
    if (load<f64>(vector + (<usize>row << 3)) <= rowAt(row).known) continue
    waitForPayloads(x, row)
    return true
  }
  return false
}

/**
 * All edges of the last instance on the path were followed: removes it from the path, together with its component if it
 * is the component's first.
 */
function leave(): void {
  path.length -= FRAME
  const x = changetype<Instance>(path.get(path.length))
  const low = <u32>path.get(path.length + LOW)
  const level = <u32>path.get(path.length + LEVEL)
  if (low == x.level) {
    close(x, level)
    raiseLevel(level + 1)
  } else {
    // `x` is in the same component as its predecessor on the path.
    lower(low)
    raiseLevel(level)
  }
}

/** The last instance on the path reaches the number `low`. */
// @ts-ignore: decorator
@inline
function lower(low: u32): void {
  const cell = path.length - FRAME + LOW
  path.set(cell, min(<u32>path.get(cell), low))
}

/** The level of the last instance on the path, if there is one, is at least `level`. */
// @ts-ignore: decorator
@inline
function raiseLevel(level: u32): void {
  if (!path.length) return
  const cell = path.length - FRAME + LEVEL
  path.set(cell, max(<u32>path.get(cell), level))
}

/** `x` and all above it on Tarjan's stack form a component. */
function close(x: Instance, level: u32): void {
  let first = open.length - 1
  if (open.get(first) == changetype<usize>(x)) {
    x.flags &= ~OPEN
    x.level = level
    emitAlone(x)
  } else {
    while (open.get(first) != changetype<usize>(x)) --first
    emit(open.items + (<usize>first << 2), open.length - first, level)
  }
  open.length = first
}

/** The instances at `members` form a component. */
function emit(members: usize, count: u32, level: u32): void {
  const end = members + (<usize>count << 2)
  for (let at = members; at < end; at += 4) changetype<Instance>(<usize>load<u32>(at)).level = level
  sort(members, count)
  let rest: usize = 0
  for (let at = end; at > members; ) {
    at -= 4
    const y = changetype<Instance>(<usize>load<u32>(at))
    y.flags = (y.flags & ~OPEN) | EXECUTED
    y.details.member = rest
    rest = changetype<usize>(y)
    wakeWaiters(y)
  }
  changetype<Instance>(rest).flags |= LEADS
  components.push(rest)
  executedCount += count
}

/** Emits the instance as a component of size one. */
function emitAlone(x: Instance): void {
  x.flags |= EXECUTED
  wakeWaiters(x)
  components.push(changetype<usize>(x))
  executedCount += 1
}

export function emitNoop(x: Instance): void {
  x.level = 1
  emitAlone(x)
}

/** `y` is blocked, and so is everything that the search has not completed. */
function abortSearch(y: Instance): void {
  let successor = y
  while (path.length) {
    path.length -= FRAME
    const x = changetype<Instance>(path.get(path.length))
    waitFor(x, successor, Wait.execution)
    successor = x
  }
  // An instance that is not on the path is in the same component as the nearest one below it that is.
  let below = successor
  for (let i: u32 = 0; i < open.length; ++i) {
    const x = changetype<Instance>(open.get(i))
    x.flags &= ~OPEN
    if (x.wait == Wait.nothing) waitFor(x, below, Wait.execution)
    else below = x
  }
  open.length = 0
  edges.length = 0
}

export function clearComponents(): void {
  components.length = 0
  executedCount = 0
}
