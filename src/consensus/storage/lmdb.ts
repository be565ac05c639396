import { statSync } from 'node:fs'
import { type FileHandle, open, rename, rm } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Database, RootDatabase } from 'lmdb'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { freeAddressSpace } from '../system/limits.ts'
import { recoverDataFile, replaceRefusedMeta } from './datafile.ts'
import {
  checkAddressSpace,
  committed,
  loadLmdb,
  openEnvironment,
  owned,
  prepareSpace,
  readable,
  reasonOf,
  storageError,
} from './environment.ts'
import { DiskJournal, failureOf } from './file-journal.ts'
import { exists, makeDirectory, statOfSame, sync, syncDirectory, UNFINISHED } from './files.ts'
import type { Numbered } from './segment.ts'
import type { JournalGroup } from './segment-format.ts'
import { type OpenFile, openFile } from './space.ts'

/** The name of LMDB's data file. */
export const DATA_FILE = 'data.mdb'

/** The key of the entry that stores the cut point. Values are numbered from 1. */
export const CUT_KEY = 0

/**
 * LMDB retains all pages that a reader may still need, even a killed one, and lmdb 3.5 does not look for those. Stale
 * readers are cleared at this interval while the journal is being written.
 */
const READERS_MS = 1000

/** LMDB refuses all reads with this code after a failed write of its meta page. That commit reports the reason. */
const MDB_PANIC = -30795

/** The subset of LMDB's environment statistics that is used here. */
interface Stats {
  readonly entryCount: number
  readonly lastPageNumber: number
  readonly pageSize: number
}

/**
 * The journal in LMDB: one entry per value, under its number, in the sub-database `journal`. A group is one transaction
 * with one sync.
 *
 * Each entry stores the total bytes of all values before it in LMDB's version field, so {@link bytes} is known at the
 * start without reading the journal.
 *
 * A transaction waits until there is space for it ({@link prepareSpace}). Any failure is fatal to the journal, even
 * if another process took the space first or a quota is exceeded. LMDB itself does not prevent two processes from
 * writing.
 */
export class LmdbJournal extends DiskJournal {
  readonly kind = 'lmdb'
  openFiles: readonly [OpenFile]
  readonly closedFiles = []
  /** Removals share the transaction with appends, and must not hurt their latency. */
  protected override readonly trimStep = 256
  readonly #path: string
  #environment: RootDatabase<Uint8Array, number>
  #values: Database<Uint8Array, number>
  /** The lowest number in the database, or the next one. */
  #first = 1
  /** Values below this number are not replayed. */
  #cut = 1
  /** Scans in progress: their cursors read LMDB's memory. */
  readonly #scans = new Set<Generator>()
  #readersMs = 0

  /**
   * Opens the journal in `directory`. Creates the journal and the directory if they do not exist.
   *
   * @throws EpaxosError `corrupt`, `storage` if it cannot be read or created, `resources` if it cannot be mapped, or
   *   `unsupported_platform` if lmdb does not load
   */
  static async open(directory: string): Promise<LmdbJournal> {
    const path = resolve(directory)
    checkAddressSpace('the journal', freeAddressSpace())
    let journal: LmdbJournal | undefined
    try {
      await loadLmdb()
      makeDirectory(path)
      const dataFile = join(path, DATA_FILE)
      if (exists(dataFile)) recoverDataFile('journal', dataFile)
      journal = new LmdbJournal(path)
      await syncDirectory(path)
      await syncDirectory(dirname(path))
      return journal
    } catch (error) {
      await journal?.close()
      throw storageError(`failed to open journal ${path}`, error)
    }
  }

  private constructor(path: string) {
    super()
    this.#path = path
    this.#environment = openEnvironment(path)
    try {
      this.openFiles = [openFile(join(path, DATA_FILE), statSync(join(path, DATA_FILE), { bigint: true }))]
      // LMDB silently creates an empty database if it does not find the name.
      const databases = this.#stats.entryCount
      this.#values = valuesIn(this.#environment)
      if (databases > 0 && this.#stats.entryCount > databases) {
        throw new EpaxosError(ErrorCode.corrupt, 'the journal is corrupt: its LMDB database name was overwritten')
      }
      for (const key of this.#values.getKeys({ start: 1, limit: 1 })) this.#first = key
      const [last = 0] = this.#values.getKeys({ reverse: true, limit: 1 })
      const cut = this.#values.get(CUT_KEY)
      if (cut !== undefined) this.#cut = Number(Buffer.from(cut).readBigUInt64LE())
      this.resumeAt(last, this.#first, this.#cut)
    } catch (error) {
      void this.#environment.close()
      throw error
    }
  }

  get #stats(): Stats {
    return this.#environment.getStats() as Stats
  }

  protected get size(): number {
    return this.#sizeOr(0, () => {
      const { lastPageNumber, pageSize } = this.#stats
      return (lastPageNumber + 1) * pageSize
    })
  }

  override bytesFrom(number: number): number {
    return this.#sizeOr(this.bytes, () => super.bytesFrom(number))
  }

  /** Timers and metrics ask for sizes, and must not throw. A failed read stops the journal instead. */
  #sizeOr(fallback: number, read: () => number): number {
    try {
      return read()
    } catch (error) {
      if ((error as { code?: unknown }).code !== MDB_PANIC) this.fail(storageError('failed to read the journal', error))
      return fallback
    }
  }

  protected offsetOf(number: number): number {
    const entry = this.#values.getEntry(number)
    if (entry !== undefined) return entry.version ?? 0
    const before = number === 1 ? undefined : this.#values.getEntry(number - 1)
    return before === undefined ? 0 : (before.version ?? 0) + before.value.length
  }

  /** Reads the values one by one, from a single LMDB snapshot. */
  protected *values(from: number, to: number): Iterable<Numbered> {
    this.assertOpen()
    let next = from
    const range = readable(this.#values.getRange({ start: from, end: to }))
    this.#scans.add(range)
    try {
      for (const { key, value } of range) {
        if (key !== next) break
        yield { number: next++, value: owned(value) }
      }
    } finally {
      this.#scans.delete(range)
    }
    if (next >= to) return
    // If LMDB refuses reads, a range of lmdb 3.5 is silently empty. A lookup throws the reason.
    this.#values.get(next)
    throw new EpaxosError(ErrorCode.corrupt, `the journal is corrupt: entry ${next} is missing`)
  }

  protected async copyOpenFiles(): Promise<void> {
    const path = this.#path
    const [copy, dataFile] = [join(path, UNFINISHED + DATA_FILE), join(path, DATA_FILE)]
    // While the copy is open, no other file can take its inode.
    let handle: FileHandle | undefined
    let other: RootDatabase<Uint8Array, number> | undefined
    try {
      await rm(copy, { recursive: true, force: true })
      makeDirectory(copy)
      const made = statSync(copy, { bigint: true })
      prepareSpace(path, this.size / 2)
      // The errors of a backup have no code, so only a lookup tells whether a deletion caused one.
      await this.#environment.backup(copy, false).finally(() => statOfSame(copy, made))
      handle = await open(join(copy, DATA_FILE), 'r+')
      const [written] = await Promise.all([handle.stat({ bigint: true }), statOfSame(copy, made), sync(handle)])
      await rename(join(copy, DATA_FILE), dataFile)
      // The lock file describes the previous data file, which stays readable until the copy is open.
      await rm(join(path, 'lock.mdb'), { force: true })
      await syncDirectory(path)
      // LMDB would crash on a partial copy, and would create an empty file in place of a deleted one.
      await statOfSame(dataFile, written)
      other = openEnvironment(path)
      this.openFiles = [openFile(dataFile, await statOfSame(dataFile, written))]
      this.#values = valuesIn(other)
      ;[this.#environment, other] = [other, this.#environment]
    } finally {
      await Promise.all([handle?.close(), other?.close(), rm(copy, { recursive: true, force: true })])
    }
  }

  protected async closeFiles(): Promise<void> {
    // Closing the environment unmaps LMDB's memory, so no cursor may outlive it.
    for (const range of this.#scans) range.return(undefined)
    await this.#environment.close()
  }

  protected write(group: JournalGroup, done: (error: unknown) => void): void {
    // After a trim, `done` reads from LMDB, which may fail too.
    this.#commit(group)
      .then(() => done(null))
      .catch(done)
  }

  async #commit({ values, first, offset, trim, cut }: JournalGroup): Promise<void> {
    const checkSpace = () =>
      prepareSpace(
        this.#path,
        values.reduce((sum, { length }) => sum + length, 0),
      )
    checkSpace()
    this.#clearStaleReaders()
    // All writes of one turn form one transaction. The async wrappers turn synchronous errors into rejections.
    const put = async (number: number, value: Uint8Array, before: number) => this.#values.put(number, value, before)
    const remove = async (number: number) => this.#values.remove(number)
    const writes: Promise<boolean>[] = []
    let before = offset
    for (const value of values) {
      writes.push(put(first + writes.length, value, before))
      before += value.length
    }
    for (let number = this.#first; number < trim; number++) writes.push(remove(number))
    if (cut > this.#cut) {
      const bytes = Buffer.alloc(8)
      bytes.writeBigUInt64LE(BigInt(cut))
      writes.push(put(CUT_KEY, bytes, 0))
    }
    try {
      await committed(this.#environment, writes)
    } catch (error) {
      throw await this.#failed(error, checkSpace)
    }
    this.#first = trim
    this.#cut = cut
  }

  async #failed(rejection: unknown, checkSpace: () => void): Promise<EpaxosError> {
    const reason = await reasonOf(rejection)
    try {
      replaceRefusedMeta(this.openFiles[0].path)
    } catch {
      // This write failed too; the disk may still hold the previous page.
    }
    try {
      // LMDB reports an I/O error if only some of its pages fit on the disk.
      checkSpace()
      return failureOf(reason)
    } catch (noSpace) {
      return failureOf(noSpace)
    }
  }

  #clearStaleReaders(): void {
    const nowMs = performance.now()
    if (nowMs < this.#readersMs) return
    this.#readersMs = nowMs + READERS_MS
    this.#environment.readerCheck()
  }
}

function valuesIn(environment: RootDatabase<Uint8Array, number>): Database<Uint8Array, number> {
  return environment.openDB<Uint8Array, number>('journal', { encoding: 'binary', useVersions: true })
}
