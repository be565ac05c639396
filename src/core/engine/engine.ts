import type { Footprint } from './footprint.ts'

/**
 * A dependency vector, with one slot per row. `deps[r] = s` stands for every instance of row r up to and including slot
 * s, and 0 for none (slots start at 1). Slots are integers below 2⁵³. A vector must not be modified after it has been
 * passed to or returned from a function.
 */
export type Vector = readonly number[]

export interface InstanceId {
  readonly row: number
  readonly slot: number
}

/** The default work limit of one {@link Engine.blocker} call, which takes a few ms. */
export const BLOCKER_WORK = 1 << 14

/**
 * Computes dependencies and the execution order (protocol.md §2, §4, §6), without I/O.
 *
 * Respond to a client once {@link execute} has returned its instance, not at its commit. Unlike the EPaxos paper, the
 * engine has no sequence numbers, so an instance that is proposed after the commit of another can still execute first.
 *
 * Instances may arrive in any order, but the payload of each must be indexed before its commit, unless that is a no-op.
 * Payloads and outcomes never change, so duplicates are ignored. A method throws a `RangeError`, and changes nothing,
 * if a commit precedes its payload, or if a row, slot, vector or footprint is out of range.
 */
export interface Engine {
  readonly replicas: number

  /**
   * Returns the dependencies of the instance as known to this replica, and adds the instance to the conflict index. For
   * each row, the result holds the highest indexed slot that interferes with `footprint`; for the instance's own row it
   * holds `slot - 1`.
   */
  dependencies(row: number, slot: number, footprint: Footprint): Vector

  /** Adds the payload of an instance to the conflict index and to the dependency graph. */
  enter(row: number, slot: number, footprint: Footprint): void

  /**
   * Returns every other indexed instance outside the prefix `beyond` that interferes with `footprint`, in any phase
   * (Validate, protocol.md §4), ordered by (slot, row).
   */
  conflicts(row: number, slot: number, footprint: Footprint, beyond: Vector): InstanceId[]

  /**
   * Returns, for each row, the highest indexed slot that writes the key with the hash (`lo`, `hi`). "Everything"
   * footprints count as writers (quorum reads, protocol.md §7).
   */
  writers(lo: number, hi: number): Vector

  /**
   * Like {@link writers} for many key hashes (two 32-bit lanes each), but returns only slots outside the prefix
   * `beyond`. The result is a view that is valid until the next call. It holds `key, row, slot, …`, ordered by key and
   * row, where `key` is the index of the key in `keys`.
   */
  writersBeyond(keys: Uint32Array, beyond: Vector): Float64Array

  /**
   * Marks the instance as committed with `deps`, or as a no-op (`null`). Do not acknowledge it yet: its place in the
   * order is open until {@link execute} returns it.
   */
  commit(row: number, slot: number, deps: Vector | null): void

  /**
   * Returns all strongly connected components that have become executable since the last call; a no-op is a component
   * of size one. The result is a view that is valid until the next call. It holds `size, row, slot, row, slot, …` for
   * each component, with the members ordered by (slot, row).
   *
   * Components are ordered by level, then by the (slot, row) of their first member. The level of a component is 1 + the
   * highest level among the components of the same call that it depends on, or 1 if there are none. The order therefore
   * depends only on the payloads and commits, not on how the graph is searched.
   */
  execute(): Float64Array

  /**
   * Returns the instance that blocks a committed instance from executing: the uncommitted instance with the smallest
   * (slot, row) among its transitive dependencies that interfere or have an unknown payload. Returns `null` if nothing
   * blocks it, or if the search would visit more than `maxWork` committed instances and keys (default:
   * {@link BLOCKER_WORK}).
   */
  blocker(row: number, slot: number, maxWork?: number): InstanceId | null

  /** The number of instances that are committed but not yet executed. */
  readonly pending: number

  /** Discards every instance up to `floor`, and reuses their memory. All of them must have executed. */
  truncate(floor: Vector): void

  /** Discards all state and restarts at `floor`: every instance up to there counts as executed and truncated. */
  restart(floor: Vector): void

  /**
   * Adds an already executed instance from a checkpoint, to the conflict index only. `footprint` is null for a no-op
   * whose payload is unknown. The engine must not know the instance yet.
   */
  enterExecuted(row: number, slot: number, footprint: Footprint | null): void

  /**
   * Returns the footprint of an indexed instance, or null if it is not indexed. An "everything" footprint is returned
   * without its keys. A key may occur more than once.
   */
  footprint(row: number, slot: number): Footprint | null

  /** The bytes of memory used by live entries (not the memory that is reserved). */
  readonly bytes: number
}

/** Compares instances by (slot, row): the order within a component and of every list of instances (protocol.md §6). */
export function byInstance(a: InstanceId, b: InstanceId): number {
  return a.slot - b.slot || a.row - b.row
}
