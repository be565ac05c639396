import type { Maintenance } from '../../consensus/execution/machine.ts'
import type { Keyspace } from './keyspace.ts'

/** The limit of one step of compaction, in units of 16 bytes: 4 MiB of large records, or 14,000 small ones. */
const IDLE_WORK = 1 << 18
/** Between commands the limit is higher, so that compaction keeps up with a whole slice of execution. */
const BUSY_WORK = 1 << 21
/** The buckets that one idle step rehashes. */
const IDLE_BUCKETS = 1 << 16

/** Releases the memory that deletions have left unused in the keyspaces of a state machine. */
export class KeyspaceMaintenance implements Maintenance {
  readonly #keyspaces: readonly Keyspace[]

  constructor(keyspaces: readonly Keyspace[]) {
    this.#keyspaces = keyspaces
  }

  get isDue(): boolean {
    for (const { isSparse, index } of this.#keyspaces) if (isSparse || index.isRehashing) return true
    return false
  }

  step(isIdle: boolean): void {
    for (const keyspace of this.#keyspaces) {
      if (keyspace.isSparse) keyspace.compact(isIdle ? IDLE_WORK : BUSY_WORK, isIdle)
      if (isIdle) keyspace.index.rehash(IDLE_BUCKETS)
    }
  }
}
