import { loadEdgesAt } from './prefetch'
import { AWAITED, Instance, replicas, Wait } from './instance'
import { Stack } from './memory'
import { awaitPayloads, withPayloads } from './rows'

// The wait lists. An instance waits for one event at a time, and is visited again only when that event occurs, so a
// long backlog costs nothing while it stays blocked. The relation "waits for the execution of" forms trees. The root of
// each tree waits for a commit or for payloads, or is in the search queue.

/** The instances to search, first come first served. */
const queue = changetype<Stack>(memory.data(12, 4))
let next: u32 = 0

/** Paths to a root that are longer than this are shortened. */
const LONG: u32 = 32

// @ts-ignore: decorator
@inline
export function enqueue(x: Instance): void {
  queue.push(changetype<usize>(x))
}

/** Returns the next instance to search, or 0 if the queue is empty. */
export function dequeue(): usize {
  if (next < queue.length) {
    loadEdgesAt(queue, next)
    return queue.get(next++)
  }
  queue.length = 0
  next = 0
  return 0
}

export function waitForPayloads(x: Instance, row: u32): void {
  x.wait = Wait.payloads
  awaitPayloads(row, x)
}

export function waitFor(x: Instance, y: Instance, kind: Wait): void {
  x.wait = kind
  const details = x.details
  const others = y.details.waiters
  details.waitsOn = changetype<usize>(y)
  details.before = 0
  details.after = others
  if (others) changetype<Instance>(others).details.before = changetype<usize>(x)
  y.details.waiters = changetype<usize>(x)
  y.flags |= AWAITED
}

/** Removes `x` from its wait list, because it is being searched before its event has occurred. */
export function stopWaiting(x: Instance): void {
  const details = x.details
  const after = details.after
  if (details.before) changetype<Instance>(details.before).details.after = after
  else changetype<Instance>(details.waitsOn).details.waiters = after
  if (after) changetype<Instance>(after).details.before = details.before
  x.wait = Wait.nothing
}

/** Wakes the instances that waited for what has happened to `y`. */
export function wakeWaiters(y: Instance): void {
  if (!(y.flags & AWAITED)) return
  y.flags &= ~AWAITED
  let waiter = y.details.waiters
  y.details.waiters = 0
  while (waiter) {
    const x = changetype<Instance>(waiter)
    waiter = x.details.after
    x.wait = Wait.nothing
    enqueue(x)
  }
}

export function wakeByPayloads(): void {
  for (let row: u32 = 0; row < replicas; ++row) {
    let waiter = withPayloads(row)
    while (waiter) {
      changetype<Instance>(waiter).wait = Wait.nothing
      enqueue(changetype<Instance>(waiter))
      waiter = withPayloads(row)
    }
  }
}

/** Returns the root of the tree in which `x` waits. `x` depends on it, and is blocked if the root still waits. */
export function rootOf(x: Instance): Instance {
  let root = x
  let steps: u32 = 0
  for (; root.wait == Wait.execution; ++steps) root = changetype<Instance>(root.details.waitsOn)
  if (steps > LONG) shorten(x, root)
  return root
}

/**
 * Attaches some of the instances between `x` and `root` directly to the root, so that the path is short the next time.
 * It does not attach all of them, because each is visited again when the root executes.
 */
function shorten(x: Instance, root: Instance): void {
  for (let steps: u32 = 0; x.wait == Wait.execution; ++steps) {
    const successor = changetype<Instance>(x.details.waitsOn)
    if (steps % LONG == 0 && successor != root) {
      stopWaiting(x)
      waitFor(x, root, Wait.execution)
    }
    x = successor
  }
}
