import type { Maintenance } from '../../consensus/execution/machine.ts'
import type { Keyspace } from './keyspace.ts'

/** The limit of one step of compaction, in units of 16 bytes: 4 MiB of large records, or 14,000 small ones. */
const IDLE_WORK = 1 << 18
/** Between commands the limit is higher, so that compaction keeps up with a whole slice of execution. */
const BUSY_WORK = 1 << 21
/** The buckets that one idle step rehashes. */
const IDLE_BUCKETS = 1 << 16
/** The limit of one step of the sweep after a flush: it frees about 1,000 records, or passes 4,000 of other keys. */
export const SWEEP_WORK = 1 << 14
/**
 * Between commands, the sweep passes a bucket or a record for each of this many bytes that the keys have grown, up to
 * the limit. So it frees the memory of a flushed database about as fast as clients can fill that again.
 */
const GROWTH_PER_SWEEP_WORK = 4
const BUSY_SWEEP_WORK = 8 * SWEEP_WORK

/**
 * Releases the memory that deletions have left unused in the keyspaces of a state machine.
 *
 * The records and their indexes then take at most about 1.5 times `Keyspace.liveBytes`, plus 4 MiB. Compaction moves
 * records, so nothing else may keep a handle from one command to the next.
 */
export class KeyspaceMaintenance implements Maintenance {
  readonly #keyspaces: readonly Keyspace[]
  /** The logical size of the keys at the last step of the current sweep; infinity before the first. */
  #sweptAtBytes = Number.POSITIVE_INFINITY

  constructor(keyspaces: readonly Keyspace[]) {
    this.#keyspaces = keyspaces
  }

  get isDue(): boolean {
    for (const keyspace of this.#keyspaces) {
      if (keyspace.isSparse || keyspace.index.isRehashing) return true
      if (keyspace.flushed !== null && keyspace.needsSweep) return true
    }
    return false
  }

  step(isIdle: boolean): void {
    for (const keyspace of this.#keyspaces) {
      if (keyspace.needsSweep) this.#sweep(keyspace, isIdle)
      if (keyspace.isSparse) keyspace.compact(isIdle ? IDLE_WORK : BUSY_WORK, isIdle)
      if (isIdle) keyspace.index.rehash(IDLE_BUCKETS)
    }
  }

  #sweep(keyspace: Keyspace, isIdle: boolean): void {
    const owed = Math.min((keyspace.liveBytes - this.#sweptAtBytes) / GROWTH_PER_SWEEP_WORK, BUSY_SWEEP_WORK)
    keyspace.sweep(isIdle ? SWEEP_WORK : owed)
    this.#sweptAtBytes = keyspace.flushed === null ? Number.POSITIVE_INFINITY : keyspace.liveBytes
  }
}
