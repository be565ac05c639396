import type { BigIntStats } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { CheckpointStore } from './checkpoints.ts'
import type { DataDirectory } from './directory.ts'
import type { DiskJournal } from './file-journal.ts'
import { isGone, makeDirectory } from './files.ts'
import { DATA_FILE } from './lmdb.ts'
import { LOCK_DIRECTORY } from './lock.ts'
import { inaccessible, type OpenFile, openFile } from './space.ts'

/** A check looks at this many of the closed journal files, in turn: a long journal has thousands. */
const SEGMENTS_PER_CHECK = 8

/** A file system may round the time of a file, or set it again when it flushes the file, by up to this many ms. */
const MTIME_ERROR_MS = 2000

export interface RequiredFile {
  readonly path: string
  /** The file must not change while its key stays the same. Null for a directory, which only has to exist. */
  readonly key: object | string | null
  /** Set if the journal has the file open, and so still has its contents. */
  readonly open?: OpenFile
  /** Its contents are not in this process, so only a new checkpoint makes up for its loss. */
  readonly needsCheckpoint?: boolean
  /** For a closed journal file: the number after its last value, and how the journal left it. */
  readonly next?: number
  readonly stamp?: BigIntStats | undefined
}

/**
 * The files that the next start needs. Finds those that were deleted or replaced, and repairs the directory.
 *
 * It does not detect a file that is overwritten in place with the same size, if that is an open journal file or is read
 * before the next check. Nor does it detect a complete file that is replaced before its first check, unless this
 * process wrote it as a journal file. The replica stops if the lock is gone too, or if a lost journal file held its
 * only copy of a batch that it has yet to execute.
 */
export class RequiredFiles {
  readonly #directory: DataDirectory
  readonly #journal: DiskJournal
  readonly #checkpoints: CheckpointStore
  readonly #lockInode: string | null
  /** By key: what the last check found of a closed file. */
  readonly #stamps = new Map<RequiredFile['key'], BigIntStats>()
  #hasInitialState: boolean | undefined
  #nextSegment = 0
  #isIntact = true

  /** @throws EpaxosError `storage` if the directory is inaccessible */
  static async of(directory: DataDirectory, journal: DiskJournal, store: CheckpointStore): Promise<RequiredFiles> {
    return new RequiredFiles(directory, journal, store, await lockInodeOf(directory))
  }

  private constructor(directory: DataDirectory, journal: DiskJournal, store: CheckpointStore, inode: string | null) {
    this.#directory = directory
    this.#journal = journal
    this.#checkpoints = store
    this.#lockInode = inode
  }

  get #initialState(): string {
    return join(this.#directory.initialStatePath, '1', DATA_FILE)
  }

  /** Lists the files, with the given ones of the closed journal files. */
  #list(segments = this.#journal.closedFiles): RequiredFile[] {
    const { identityPath, storedOwner, checkpointsPath } = this.#directory
    const { complete, oldestNeeded } = this.#checkpoints
    const states = complete
      .filter((one) => one >= oldestNeeded)
      .map((one) => join(checkpointsPath, `${one}`, DATA_FILE))
    if (this.#hasInitialState && oldestNeeded === 0) states.push(this.#initialState)
    return [
      ...this.#journal.openFiles.map((open) => ({ path: open.path, key: open, open })),
      ...(storedOwner === null ? [] : [{ path: identityPath, key: storedOwner }]),
      ...states.map((path) => ({ path, key: path, needsCheckpoint: true })),
      ...segments.map(({ path, next, stamp }) => ({ path, key: path, needsCheckpoint: true, next, stamp })),
      { path: checkpointsPath, key: null },
    ]
  }

  /**
   * Returns the files that were deleted or replaced. Rejects with an `EpaxosError` with code `storage`.
   *
   * @param checksAll whether to look at every closed journal file, instead of the next few
   */
  async missing(checksAll = false): Promise<RequiredFile[]> {
    this.#hasInitialState ??= (await statOf(this.#initialState)) !== null
    if (checksAll) this.#isIntact = false
    const { closedFiles } = this.#journal
    const from = this.#nextSegment < closedFiles.length ? this.#nextSegment : 0
    this.#nextSegment = from + SEGMENTS_PER_CHECK
    if (this.#isIntact && (await this.#missingOf(closedFiles.slice(from, this.#nextSegment))).length === 0) return []
    const missing = await this.#missingOf()
    this.#isIntact = missing.length === 0
    return missing
  }

  async #missingOf(segments?: DiskJournal['closedFiles']): Promise<RequiredFile[]> {
    const missing: RequiredFile[] = []
    // One lookup at a time, because the journal is written in the same thread pool.
    for (const file of this.#list(segments)) if (!this.#isSame(file, await statOf(file.path))) missing.push(file)
    // The replica itself may have removed or replaced a file meanwhile.
    const keys = new Set(this.#list().map(({ key }) => key))
    for (const key of this.#stamps.keys()) if (!keys.has(key)) this.#stamps.delete(key)
    return missing.filter(({ key }) => keys.has(key))
  }

  #isSame({ path, key, open, stamp }: RequiredFile, stats: BigIntStats | null): boolean {
    if (stats === null) return false
    if (key === null) return stats.isDirectory()
    if (open !== undefined) {
      const { inode, bytes } = openFile(path, stats)
      if (inode === open.inode && bytes < open.bytes) throw inaccessible(`${path} was truncated`)
      return inode === open.inode
    }
    // FUSE may change the inode of a file. A new file can reuse an inode.
    const { size, mtimeNs, ino, birthtimeNs } = this.#stamps.get(key) ?? stamp ?? stats
    const isSameInode = ino === stats.ino && birthtimeNs === stats.birthtimeNs
    // `touch` sets both times of a file, whereas a write leaves the time of the last access behind.
    const isWritten = Math.abs(Number(mtimeNs - stats.mtimeNs)) > 1e6 * MTIME_ERROR_MS && stats.atimeNs < stats.mtimeNs
    if (size !== stats.size || isWritten || (mtimeNs !== stats.mtimeNs && !isSameInode)) return false
    this.#stamps.set(key, stats)
    return true
  }

  /**
   * Durably restores the subdirectories, the identity and the open journal files. They may be lost again meanwhile.
   *
   * @throws EpaxosError `storage` or `disk_full`. Without its lock, the path may lead to another process's directory.
   */
  async rewrite(missing: readonly RequiredFile[]): Promise<void> {
    const directory = this.#directory
    if ((await lockInodeOf(directory)) !== this.#lockInode) {
      throw inaccessible(`${directory.path} was deleted, emptied or replaced`)
    }
    try {
      for (const path of [directory.journalPath, directory.checkpointsPath]) makeDirectory(path)
    } catch (error) {
      throw inaccessible((error as Error).message, error)
    }
    try {
      // This also makes the names of the subdirectories durable.
      await directory.rewriteIdentity()
    } catch (error) {
      if (isGone(error)) return this.rewrite(missing)
      throw error
    }
    if (missing.some(({ open }) => open !== undefined)) await this.#journal.rewriteOpenFiles()
  }

  /**
   * Called once a checkpoint is complete that began after these files were found missing. Durably drops the journal up
   * to the last of them, because a start accepts no gap. A member that needs those values gets a checkpoint instead.
   */
  async supersede(missing: readonly RequiredFile[]): Promise<void> {
    const before = missing.reduce((highest, { next = 0 }) => Math.max(highest, next), 0)
    this.#journal.trim(before)
    await this.#journal.cut(before)
  }
}

async function lockInodeOf(directory: DataDirectory): Promise<string | null> {
  const path = join(directory.path, LOCK_DIRECTORY)
  const stats = await statOf(path)
  return stats === null ? null : openFile(path, stats).inode
}

/** Resolves with null if there is no such file. */
function statOf(path: string): Promise<BigIntStats | null> {
  return stat(path, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return null
    throw inaccessible(error.message, error)
  })
}
