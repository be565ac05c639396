import { closeSync, existsSync, openSync, readdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { SealedReader } from './checkpoint.ts'
import type { CheckpointReader } from './checkpoints.ts'
import {
  BIG,
  checkDataFile,
  childOf,
  corrupt,
  type Entry,
  entriesOf,
  type Meta,
  read,
  readMetas,
  rootOf,
  TREE,
} from './datafile.ts'
import { CHECKPOINTS, type IdentityFile, JOURNAL, journalIn, readIdentity } from './directory.ts'
import { owned, storageError } from './environment.ts'
import { CUT_KEY, DATA_FILE } from './lmdb.ts'
import { isLocked } from './lock.ts'
import { readValues } from './segment.ts'

/** The header of the first page of a large value. */
const LARGE_HEADER_BYTES = 24

const MAX_PAGES = 1000

export interface NumberedValue {
  readonly key: number
  readonly value: Uint8Array
}

/** A leaf's record whose value may be elsewhere. */
interface Found {
  readonly key: number
  readonly entry: Entry
}

/**
 * Reads the records of an LMDB data file without LMDB, also while another process writes it.
 *
 * LMDB itself must not be used for that. A process that opens the file stores the last transaction number in the shared
 * lock file; if the writer has committed another transaction in the meantime, that one is lost. In addition, the writer
 * retains all space for a reader that was killed, and two processes with the same process id, as in two containers,
 * exclude each other.
 *
 * This reader therefore ignores the lock file, and the pages that it reads may be overwritten. It reads a leaf and the
 * path to it, and retries if anything was committed meanwhile: LMDB never overwrites pages of its last transaction.
 * Values are never modified or moved, so a large value was read intact if its record is unchanged afterwards.
 */
export class DataReader {
  readonly #file: number
  readonly #where: string
  readonly #database: string | null
  /** The most recently read meta page, and the cached pages of that transaction. */
  #meta: Meta
  readonly #pages = new Map<bigint, Entry[] | null>()

  /**
   * @param what what the file is part of, for error messages
   * @param database the name of a database in the file; null for the unnamed one
   * @throws EpaxosError `corrupt`
   */
  constructor(what: string, path: string, database: string | null) {
    this.#where = `${what} ${path}`
    this.#database = database
    this.#file = openSync(path, 'r')
    this.#meta = this.#readMeta()
  }

  close(): void {
    closeSync(this.#file)
  }

  /** The value under a key; null if there is none. Throws an `EpaxosError` with code `corrupt`. */
  get(key: number): Uint8Array | null {
    for (const record of this.records(key)) return record.key === key ? record.value : null
    return null
  }

  /** The records from a key on, in order. Throws an `EpaxosError` with code `corrupt`. */
  *records(from: number): Iterable<NumberedValue> {
    let next = from
    for (;;) {
      const found = this.#leafFrom(next)
      if (found.length === 0) return
      for (const { key, entry } of found) {
        const value = (entry.flags & BIG) === 0 ? entry.data.subarray(0, entry.size) : this.#largeValue(key, entry)
        // The record was removed, or will be read again.
        if (value === null) break
        yield { key, value: owned(value) }
        next = key + 1
      }
    }
  }

  /** The bytes of a value that has pages of its own; null if its record has changed. */
  #largeValue(key: number, entry: Entry): Buffer | null {
    const start = Number(entry.data.readBigUInt64LE(0)) * this.#meta.pageSize + LARGE_HEADER_BYTES
    const value = read(this.#file, start, entry.size)
    const location = (found: Entry | undefined) => found?.data.toString('latin1', 0, LARGE_HEADER_BYTES)
    const [now] = this.#leafFrom(key)
    return now?.key === key && location(now.entry) === location(entry) ? value : null
  }

  /** The records from a key on that are in one leaf; none if there are no more. */
  #leafFrom(key: number): Found[] {
    for (;;) {
      const found = this.#search(key)
      const meta = this.#readMeta()
      if (meta.transaction === this.#meta.transaction) {
        if (found === null) throw corrupt(this.#where, 'a page was overwritten')
        return found
      }
      this.#meta = meta
      this.#pages.clear()
    }
  }

  #readMeta(): Meta {
    return readMetas(this.#file, this.#where)[0]
  }

  /** Returns null if a page is invalid, because it was overwritten or is corrupt. */
  #search(key: number): Found[] | null {
    const main = this.#meta.trees[1] as Buffer
    if (this.#database === null) return this.#inTree(main, key)
    const { page, depth } = rootOf(main)
    const databases = page !== null && depth === 1 ? this.#entries(page, depth) : null
    const database = databases?.find((entry) => entry.key.toString() === `${this.#database}\0`)
    return database === undefined || database.flags !== TREE ? null : this.#inTree(database.data, key)
  }

  #inTree(tree: Buffer, from: number): Found[] | null {
    const { page, depth } = rootOf(tree)
    return page === null ? [] : this.#below(page, depth, from)
  }

  /** Returns the matching records of the first leaf under `page` that has any. */
  #below(page: bigint, depth: number, from: number): Found[] | null {
    const entries = depth < 1 ? null : this.#entries(page, depth)
    if (entries === null) return null
    if (depth === 1) {
      const found = entries.map((entry) => ({ key: keyOf(entry), entry }))
      return found.filter(({ key }) => key >= from && Number.isSafeInteger(key))
    }
    for (const [i, entry] of entries.entries()) {
      const next = entries[i + 1]
      if (next !== undefined && keyOf(next) <= from) continue
      const found = this.#below(childOf(entry), depth - 1, from)
      if (found === null || found.length > 0) return found
    }
    return []
  }

  #entries(page: bigint, depth: number): Entry[] | null {
    const known = this.#pages.get(page)
    if (known !== undefined) return known
    const { pageSize } = this.#meta
    const file = { ...this.#meta, read: (number: number) => read(this.#file, number * pageSize, pageSize) }
    const entries = entriesOf(file, page, depth)
    if (this.#pages.size >= MAX_PAGES) this.#pages.clear()
    this.#pages.set(page, entries)
    return entries
  }
}

const bits = new DataView(new ArrayBuffer(8))

/** lmdb stores a positive number as its 64 bits, shifted by four bits, without trailing zeros. */
function keyOf({ key }: Entry): number {
  for (let i = 0; i < 8; i++) bits.setUint8(i, ((key[i] ?? 0) << 4) | ((key[i + 1] ?? 0) >> 4))
  return bits.getFloat64(0)
}

/** lmdb prefixes each journal value with its version field; see lmdb.ts. */
const VERSION_BYTES = 8

/**
 * Read-only access to a data directory, which does not disturb a replica that is using it. With a running replica, each
 * read reflects some recent moment.
 */
export class InspectedDirectory {
  readonly path: string
  readonly identity: IdentityFile
  /** Whether a running replica is using the directory. */
  readonly inUse: boolean
  /** The cut point of the journal, once {@link journal} has been read to its end. */
  cut = 1
  readonly #readers: DataReader[] = []

  private constructor(path: string, identity: IdentityFile, inUse: boolean) {
    this.path = path
    this.identity = identity
    this.inUse = inUse
  }

  /** Rejects with an `EpaxosError`: `foreign_directory` if it is not a data directory, or `storage`. */
  static async open(directory: string): Promise<InspectedDirectory> {
    const path = resolve(directory)
    let identity: IdentityFile | null
    try {
      identity = await readIdentity(path)
    } catch (error) {
      throw storageError(`failed to read ${path}`, error)
    }
    if (identity === null) {
      const what = existsSync(path) ? "is not a replica's data directory" : 'does not exist'
      throw new EpaxosError(ErrorCode.foreignDirectory, `${path} ${what}`)
    }
    return new InspectedDirectory(path, identity, await isLocked(path))
  }

  /** Yields the journal values in order, skipping any gaps. Throws `corrupt` or `storage`. */
  *journal(): Iterable<{ readonly number: number; readonly value: Uint8Array }> {
    const path = join(this.path, JOURNAL)
    try {
      if (journalIn(path) === 'file') this.cut = yield* readValues(path, this.inUse)
      else {
        for (const { key, value } of this.#open('journal', path, 'journal').records(CUT_KEY)) {
          if (key === CUT_KEY) this.cut = Number(Buffer.from(value).readBigUInt64LE(VERSION_BYTES))
          else yield { number: key, value: value.subarray(VERSION_BYTES) }
        }
      }
    } catch (error) {
      throw storageError(`failed to read the journal of ${this.path}`, error)
    }
  }

  /** The numbers of the complete checkpoints, ascending. */
  get checkpoints(): readonly number[] {
    const directory = join(this.path, CHECKPOINTS)
    const names = existsSync(directory) ? readdirSync(directory) : []
    // A running replica removes the data file of a checkpoint before its directory.
    const isComplete = (name: string) =>
      /^[1-9]\d*$/.test(name) && !(this.inUse && !existsSync(join(directory, name, DATA_FILE)))
    return names
      .filter(isComplete)
      .map(Number)
      .sort((a, b) => a - b)
  }

  /** Throws `corrupt` if its seal cannot be read, or `storage`. */
  checkpoint(number: number, store = CHECKPOINTS): CheckpointReader {
    const path = join(this.path, store, String(number))
    const reader = this.#open('checkpoint', path, null)
    return new SealedReader(number, { read: (key) => reader.get(key) }, path, () => {})
  }

  close(): void {
    for (const reader of this.#readers) reader.close()
  }

  #open(what: string, path: string, database: string | null): DataReader {
    const dataFile = join(path, DATA_FILE)
    if (!existsSync(dataFile)) throw gone(dataFile)
    try {
      // A running replica verified its files at startup, and is modifying them now.
      if (!this.inUse) checkDataFile(what, dataFile, true)
      const reader = new DataReader(what, dataFile, database)
      this.#readers.push(reader)
      return reader
    } catch (error) {
      // A running replica has just removed the file.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') throw gone(dataFile)
      throw storageError(`failed to open ${what} ${path}`, error)
    }
  }
}

function gone(file: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `${file} is missing`)
}
