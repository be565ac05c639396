/**
 * The journal is the write-ahead log: consecutively numbered values that are appended and become durable in order.
 * Implementations: file-journal.ts, lmdb.ts, and one in the tests whose disk can lose unsynced data. All pass the same
 * compliance suite.
 */
export interface Journal {
  /** The number of the last appended value, or of the last value found at the start; 0 for none. */
  readonly last: number
  /**
   * The lowest number from which a replay can start; lower values were trimmed, {@link cut} off, or lost. Equals
   * `last + 1` if there is none.
   */
  readonly first: number
  /** The total size of the retained values. */
  readonly bytes: number
  /** The total size of the retained values from `number` on; an upper bound if the storage is unreadable. */
  bytesFrom(number: number): number
  /** The size of the journal on disk, including free space in its files; 0 once it is closed or unreadable. */
  readonly fileBytes: number

  /**
   * Appends one value and returns its number, `last + 1`. The bytes must not change afterwards. Values appended while a
   * write is in progress form the next group.
   */
  append(value: Uint8Array): number

  /**
   * Calls `listener` with the highest durable number whenever it increases. Calls `failed` once if the storage fails:
   * nothing becomes durable from then on, and the replica must stop (fail-stop).
   */
  onDurable(listener: (upTo: number) => void, failed: (error: Error) => void): void

  /**
   * Value `number`, or null if it was trimmed or never written. The caller owns the bytes. Values that are not yet
   * durable are found as well.
   */
  read(number: number): Uint8Array | null

  /**
   * All values from `from` on, in order, as they were at the time of the call. Throws `closed` if the journal is closed
   * in the meantime.
   */
  scan(from: number): Iterable<{ readonly number: number; readonly value: Uint8Array }>

  /** Removes the values below `before`, asynchronously. */
  trim(before: number): void

  /**
   * Excludes the values below `before` from replays and scans, because a checkpoint supersedes them. {@link read}
   * still finds them until they are trimmed. Resolves when the cut is durable, which is no later than any value that is
   * appended afterwards; never if the storage fails.
   */
  cut(before: number): Promise<void>

  /** Resolves when everything appended is durable and the journal is closed. */
  close(): Promise<void>
}

/** `file`: preallocated segment files (file-journal.ts). `lmdb`: an LMDB environment (lmdb.ts). */
export const JOURNAL_KINDS = ['file', 'lmdb'] as const

export type JournalKind = (typeof JOURNAL_KINDS)[number]

/** The journal implementation for new data directories. */
export const DEFAULT_JOURNAL: JournalKind = 'file'
