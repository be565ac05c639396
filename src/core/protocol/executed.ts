import type { InstanceId, Vector } from '../engine/engine.ts'
import { assert } from './assert.ts'

/** Operations on dependency vectors. A vector stands for prefixes (protocol.md §2), so the union is the maximum. */
export function zeros(replicas: number): number[] {
  return new Array<number>(replicas).fill(0)
}

export function union(a: Vector, b: Vector): Vector {
  const result: number[] = []
  for (let r = 0; r < a.length; r++) result.push(Math.max(a[r] as number, b[r] as number))
  return result
}

export function equal(a: Vector, b: Vector): boolean {
  for (let r = 0; r < a.length; r++) if (a[r] !== b[r]) return false
  return true
}

/** Whether the prefix contains the instance. */
export function includes(deps: Vector, row: number, slot: number): boolean {
  return slot <= (deps[row] as number)
}

/** A range of consecutive slots in one row. */
export interface SlotRange {
  readonly row: number
  readonly first: number
  readonly count: number
}

/** A set of executed instances: a prefix per row, and the slots after the first gap of each row. */
export interface Executed {
  readonly prefix: Vector
  /** Sorted by row and then by slot. There is a gap between any two ranges of a row. */
  readonly runs: readonly SlotRange[]
}

/** @param beyond per row the executed slots after the first gap, ascending */
export function executedOf(prefix: Vector, beyond: readonly (readonly number[])[]): Executed {
  return { prefix, runs: beyond.flatMap((slots, row) => runsOf(row, slots)) }
}

/** Groups the ascending slots of a row into ranges. */
export function runsOf(row: number, slots: readonly number[]): SlotRange[] {
  const runs: { row: number; first: number; count: number }[] = []
  for (const slot of slots) {
    const last = runs.at(-1)
    if (last !== undefined && slot === last.first + last.count) last.count++
    else runs.push({ row, first: slot, count: 1 })
  }
  return runs
}

/** Whether every instance in `part` is also in `whole`. */
export function contains(whole: Executed, part: Executed): boolean {
  const prefixes = part.prefix.map((last, row) => ({ row, first: 1, count: last }))
  return [...prefixes, ...part.runs].every((run) => covers(whole, run))
}

export function has({ prefix, runs }: Executed, row: number, slot: number): boolean {
  if (slot <= (prefix[row] as number)) return true
  return runs.some((run) => run.row === row && slot >= run.first && slot < run.first + run.count)
}

export function united(a: Executed, b: Executed): Executed {
  const runs: SlotRange[] = []
  const prefix = a.prefix.map((last, row) => {
    let open: SlotRange = { row, first: 1, count: Math.max(last, b.prefix[row] as number) }
    const merged = [open]
    const ofRow = [...a.runs, ...b.runs].filter((run) => run.row === row).sort((one, other) => one.first - other.first)
    for (const run of ofRow) {
      const end = open.first + open.count
      if (run.first > end) merged.push(run)
      else merged[merged.length - 1] = { ...open, count: Math.max(end, run.first + run.count) - open.first }
      open = merged.at(-1) as SlotRange
    }
    const [first, ...others] = merged as [SlotRange, ...SlotRange[]]
    runs.push(...others)
    return first.count
  })
  return { prefix, runs }
}

export function plus({ prefix, runs }: Executed, { row, slot }: InstanceId): Executed {
  return { prefix, runs: [...runs, { row, first: slot, count: 1 }] }
}

/**
 * Returns a superset of `executed` that is small to encode: if there are more than `max` ranges, those of each row are
 * merged into one, including their gaps.
 */
export function coarse(executed: Executed, max: number): Executed {
  if (executed.runs.length <= max) return executed
  const byRow = new Map<number, SlotRange>()
  for (const run of executed.runs) {
    const first = byRow.get(run.row)?.first ?? run.first
    byRow.set(run.row, { row: run.row, first, count: run.first + run.count - first })
  }
  return { prefix: executed.prefix, runs: [...byRow.values()] }
}

function covers({ prefix, runs }: Executed, { row, first, count }: SlotRange): boolean {
  const end = first + count
  const next = Math.max(first, (prefix[row] as number) + 1)
  return next >= end || runs.some((run) => run.row === row && run.first <= next && end <= run.first + run.count)
}

/**
 * The instances that have executed on this replica: a prefix per row, and the slots beyond it. The core owns the set,
 * and other components only read it. Adding an instance twice fails, so a second execution is always detected.
 */
export class ExecutedSet {
  readonly #prefix: number[]
  readonly #beyond: Set<number>[]

  constructor(rows: number) {
    this.#prefix = new Array(rows).fill(0)
    this.#beyond = this.#prefix.map(() => new Set())
  }

  /** Returns the slot up to which all instances of the row have executed. */
  prefix(row: number): number {
    return this.#prefix[row] as number
  }

  /** For each row, the slot up to which all instances have executed. */
  get vector(): Vector {
    return [...this.#prefix]
  }

  /** The executed slots of a row after the first gap, ascending. */
  beyond(row: number): number[] {
    return [...(this.#beyond[row] as Set<number>)].sort((a, b) => a - b)
  }

  /** The entire set, as prefixes and ranges. */
  get runs(): Executed {
    const prefix = this.vector
    return executedOf(
      prefix,
      prefix.map((_, row) => this.beyond(row)),
    )
  }

  /** Whether nothing has executed after a gap, so that {@link vector} describes the entire set. */
  get isPrefix(): boolean {
    return this.#beyond.every(({ size }) => size === 0)
  }

  /** Replaces the set with that of a checkpoint. */
  restore(vector: Vector, beyond: readonly (readonly number[])[]): void {
    for (const [row, slot] of vector.entries()) {
      this.#prefix[row] = slot
      this.#beyond[row] = new Set(beyond[row])
    }
  }

  has(row: number, slot: number): boolean {
    return slot <= (this.#prefix[row] as number) || (this.#beyond[row] as Set<number>).has(slot)
  }

  /** For each row, the highest executed slot. Lower slots may not have executed. */
  get frontier(): Vector {
    return this.#prefix.map((last, row) => {
      let highest = last
      for (const slot of this.#beyond[row] as Set<number>) if (slot > highest) highest = slot
      return highest
    })
  }

  add(row: number, slot: number): void {
    assert(!this.has(row, slot), 'an instance executes once', row, slot)
    const beyond = this.#beyond[row] as Set<number>
    let next = (this.#prefix[row] as number) + 1
    if (slot !== next) {
      beyond.add(slot)
      return
    }
    while (beyond.size > 0 && beyond.delete(next + 1)) next++
    this.#prefix[row] = next
  }
}

/**
 * The instances that have executed here and will be found committed after a restart: E in protocol.md §10. They are
 * added in execution order, each once its COM is durable, so the set is always closed under dependencies.
 */
export class DurablyExecuted {
  readonly set: ExecutedSet
  /**
   * A queue of (row, slot, journal value of the COM) in execution order. The first `#entered` numbers are in the set.
   */
  #waiting: number[] = []
  #entered = 0
  #durable = 0
  /**
   * The queue index from which entries depend on an installed snapshot that is not durable yet; -1 if there is none.
   */
  #blockedFrom = -1
  /** The executed set of that snapshot. */
  #snapshot: Executed | null = null

  constructor(rows: number) {
    this.set = new ExecutedSet(rows)
  }

  /**
   * Queues an executed instance. `number` is the journal value that covers its COM and all that its execution needed.
   */
  executed(row: number, slot: number, number: number): void {
    if (number <= this.#durable && this.#waiting.length === 0 && this.#blockedFrom < 0) this.set.add(row, slot)
    else this.#waiting.push(row, slot, number)
  }

  /** Notes that the journal is durable up to this value. */
  durable(number: number): void {
    this.#durable = number
    const waiting = this.#waiting
    const end = this.#blockedFrom < 0 ? waiting.length : this.#blockedFrom
    let at = this.#entered
    for (; at < end && (waiting[at + 2] as number) <= number; at += 3) {
      this.set.add(waiting[at] as number, waiting[at + 1] as number)
    }
    this.#entered = at
    // The queue is compacted once half of it has been consumed.
    if (at === 0 || 2 * at < waiting.length) return
    this.#waiting = waiting.slice(at)
    this.#entered = 0
    if (this.#blockedFrom >= 0) this.#blockedFrom -= at
  }

  /** Notes that a snapshot was installed. Instances that execute from now on are not durable until the snapshot is. */
  blockUntilDurable(snapshot: Executed): void {
    if (this.#blockedFrom < 0) this.#blockedFrom = this.#waiting.length
    this.#snapshot = snapshot
  }

  /** Whether an installed snapshot is not durable yet. */
  get isBlocked(): boolean {
    return this.#blockedFrom >= 0
  }

  /** Notes that a checkpoint is complete and synced. One that was started before the install has no effect. */
  settle(executed: Vector, beyond: readonly (readonly number[])[]): void {
    if (this.#snapshot === null || !contains(executedOf(executed, beyond), this.#snapshot)) return
    this.#snapshot = null
    this.set.restore(executed, beyond)
    // Instances in the checkpoint need not wait for their COM.
    const rest = this.#waiting.slice(Math.max(this.#blockedFrom, 0))
    this.#blockedFrom = -1
    this.#waiting = []
    this.#entered = 0
    for (let at = 0; at < rest.length; at += 3) {
      const [row, slot, number] = rest.slice(at, at + 3) as [number, number, number]
      if (!this.set.has(row, slot)) this.executed(row, slot, number)
    }
  }
}
