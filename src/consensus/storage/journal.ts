/**
 * The journal: values under rising numbers, appended in order, durable in order. Implementations: file-journal.ts
 * and lmdb.ts (real), and one in the tests whose disk can lose what was not synced; all pass one suite.
 */
export interface Journal {
  /** The number of the last appended value, or of the last value found at the start; 0 for none. */
  readonly last: number
  /**
   * The lowest number from which a replay may go on: what is below was trimmed or {@link cut} off, or is lost. `last +
   * 1` if there is none.
   */
  readonly first: number
  /** Bytes of the values kept. */
  readonly bytes: number
  /** The same without the values below `number`. */
  bytesFrom(number: number): number
  /** What the journal takes on the disk, with the space in its file that is free. 0 once it is closed. */
  readonly fileBytes: number

  /**
   * Appends one value and returns its number, `last + 1`. The bytes must not change afterwards. Values appended while a
   * write is in progress form the next group.
   */
  append(value: Uint8Array): number

  /**
   * Calls `listener` with the number up to which everything is durable, each time it rises. Calls `failed` once if the
   * storage failed: nothing becomes durable from then on, and the replica must stop (fail-stop).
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

  /** Forgets the values below `before`, at some later time. */
  trim(before: number): void

  /**
   * No replay begins below `before` any more, nor does a scan, also after the journal was opened again: something else
   * takes the place of these values. {@link read} still finds them until they are trimmed.
   */
  cut(before: number): void

  /** Resolves when everything appended is durable and the journal is closed. */
  close(): Promise<void>
}

/** `file`: files made for one synchronous write (file-journal.ts). `lmdb`: an LMDB environment (lmdb.ts). */
export const JOURNAL_KINDS = ['file', 'lmdb'] as const

export type JournalKind = (typeof JOURNAL_KINDS)[number]

/** What a new data directory gets. */
export const DEFAULT_JOURNAL: JournalKind = 'file'
