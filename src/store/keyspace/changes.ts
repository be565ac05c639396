import type { Change, UndoLog } from '../base/undo-log.ts'
import { logicalSize } from './collection-root.ts'
import type { CollectionStorage } from './collection-storage.ts'
import { ENTRY_BYTES, type Records } from './records/records.ts'

/** Represents an absent record. */
export const NONE = -1

/** The records of a keyspace, and the trees that they refer to. A clear replaces both. */
export interface RecordSpace {
  readonly records: Records
  readonly collections: CollectionStorage
}

export function freeRecord({ records, collections }: RecordSpace, record: number): void {
  if (records.isCollection(record)) collections.release(records.bytes(record), records.valueStart(record))
  records.free(record)
}

/** The logical size of a key with its value, in bytes. */
export function liveBytesOf(records: Records, record: number): number {
  const size = records.isCollection(record)
    ? logicalSize(records.bytes(record), records.valueStart(record))
    : records.valueLength(record)
  return ENTRY_BYTES + records.keyLength(record) + size
}

/** What a keyspace does for its changes when their attempt ends. */
export interface ChangedKeyspace {
  /** Gives the key its previous record back, and frees the new one. */
  rollBack(change: RecordChange): void
  /** Notifies the listeners. */
  report(change: RecordChange): void
}

/** The undo log entry for a key that got another record. The previous record is retained until the commit. */
export class RecordChange implements Change, RecordSpace {
  readonly records: Records
  readonly collections: CollectionStorage
  /** The keyed hash of the key. */
  hash = 0
  /** The records before and after the change, or {@link NONE}. Both are, once the change is merged into another. */
  before: number = NONE
  after: number = NONE
  /** The expiry time of `before`; 0 for none. */
  expiresAt = 0
  /** False for a silent removal, and for a change of a collection that does not abort a `WATCH`. */
  isNotified = true
  /** The key was removed because its TTL has run out. */
  hasExpired = false
  /** For a collection: the change that created `before`, if it is still in the log. */
  previous: RecordChange | null = null
  /** The position in the log. */
  readonly position: number
  readonly #owner: RecordChanges

  constructor(owner: RecordChanges, { records, collections }: RecordSpace, position: number) {
    this.records = records
    this.collections = collections
    this.position = position
    this.#owner = owner
  }

  rollBack(): void {
    this.#owner.forget()
    if (this.before !== this.after) this.#owner.keyspace.rollBack(this)
  }

  commit(): void {
    this.#owner.forget()
    if (this.before !== this.after) this.#owner.keyspace.report(this)
    if (this.before !== NONE) freeRecord(this, this.before)
  }
}

/**
 * Logs the changes of the records of one keyspace. Each change of a small collection creates a record, so successive
 * changes of the same one are merged: a script that changes it a million times retains three of its records.
 */
export class RecordChanges {
  readonly keyspace: ChangedKeyspace
  /** The latest change of a collection. */
  #last: RecordChange | null = null
  /** The latest changes of the other collections, by their new records. */
  readonly #latest = new Map<number, RecordChange>()

  constructor(keyspace: ChangedKeyspace) {
    this.keyspace = keyspace
  }

  /** Logs a change, which the caller then describes. */
  add(log: UndoLog, space: RecordSpace): RecordChange {
    const change = new RecordChange(this, space, log.length)
    log.add(change)
    return change
  }

  /** The logged change that created a collection record; null if there is none, or if it was forgotten. */
  creatorOf(record: number): RecordChange | null {
    if (this.#last === null) return null
    return this.#last.after === record ? this.#last : (this.#latest.get(record) ?? null)
  }

  /** Notes a change that has stored a small collection, and merges the two before it if a rollback allows that. */
  chain(log: UndoLog, change: RecordChange): void {
    const second = this.creatorOf(change.before)
    if (second !== this.#last && this.#last !== null) {
      this.#latest.delete(change.before)
      this.#latest.set(this.#last.after, this.#last)
    }
    this.#last = change
    change.previous = second
    const first = second?.previous ?? null
    if (first === null || second === null || !log.areInseparable(first.position, second.position)) return
    freeRecord(second, second.before)
    first.after = second.after
    first.isNotified ||= second.isNotified
    second.before = second.after = NONE
    change.previous = first
  }

  /** Ends all chains. Must be called before a handle in them may come to mean another record. */
  forget(): void {
    this.#last = null
    if (this.#latest.size > 0) this.#latest.clear()
  }
}
