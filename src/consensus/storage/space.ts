import type { StatsFs } from 'node:fs'
import { stat, statfs } from 'node:fs/promises'
import { constants } from 'node:os'
import { EpaxosError, ErrorCode } from '../errors.ts'
import { isUnsupported } from './files.ts'

/**
 * With less than this many bytes free, new commands are refused while there is still room for the records of all
 * commands accepted before: four frames of the longest kind (16 MiB), and the pages that LMDB copies on the way. A
 * quarter of a smaller disk.
 */
export const NEARLY_FULL_BYTES = 128 << 20

/**
 * With less than this many bytes free, a replica stops taking part, as if it were down, until {@link NEARLY_FULL_BYTES}
 * are free again: the messages of the others would fill the disk and end the replica. Enough for what is on its way to
 * the disk. An eighth of a smaller disk.
 */
export const FULL_BYTES = 64 << 20

/** A file that a process writes to. */
export interface OpenFile {
  readonly path: string
  /** Device and inode. An inode is certain to stay only while the file is open. */
  readonly inode: string
}

/** What must stay where it is while a process uses a directory. */
export interface Kept {
  /** The file that is written to at present. */
  readonly open: () => OpenFile
  /** Why the last write found no space; null if it did. */
  readonly noSpace: () => string | null
  /** What the next start needs besides. */
  readonly others: readonly string[]
}

/** Node does not know the error of a quota: it has neither a code nor a message. */
const NO_SPACE = new Map([
  [constants.errno.ENOSPC, 'no space or no inodes are left on the device'],
  [constants.errno.EDQUOT, 'the quota is used up'],
])

/** Why there is no space, if an error of the file system or of LMDB says that; otherwise null. */
export function whyNoSpace(error: unknown): string | null {
  const { errno, code } = (error ?? {}) as { errno?: number; code?: unknown }
  return NO_SPACE.get(errno === undefined ? Number(code) : -errno) ?? null
}

/** The file system that a directory is on, and whether the directory is still the one that is used. */
export class DiskSpace {
  readonly totalBytes: number
  readonly nearlyFullBytes: number
  readonly fullBytes: number
  readonly #directory: string
  readonly #kept: Kept | null

  /** @throws EpaxosError `storage` if the directory is gone or cannot be reached */
  static async of(directory: string, kept: Kept | null = null): Promise<DiskSpace> {
    return new DiskSpace(directory, (await sizes(directory)).total, kept)
  }

  private constructor(directory: string, totalBytes: number, kept: Kept | null) {
    this.#directory = directory
    this.#kept = kept
    this.totalBytes = totalBytes
    this.nearlyFullBytes = Math.min(NEARLY_FULL_BYTES, totalBytes / 4)
    this.fullBytes = Math.min(FULL_BYTES, totalBytes / 8)
  }

  /** See {@link Kept.noSpace}. */
  get noSpace(): string | null {
    return this.#kept?.noSpace() ?? null
  }

  /**
   * Bytes that this user can still write: none while writes find no space, which has reasons that the file system does
   * not tell, such as a quota. Takes microseconds, in a thread of the pool.
   *
   * @throws EpaxosError `storage` if the directory is gone or cannot be reached, or another one has its place: what is
   *   written to the open file then is gone with this process
   */
  async free(): Promise<number> {
    if (this.#kept !== null) {
      await this.#checkFile(this.#kept)
      await Promise.all(this.#kept.others.map(inodeOf))
    }
    const { free } = await sizes(this.#directory)
    return this.noSpace === null ? free : 0
  }

  async #checkFile({ open }: Kept): Promise<void> {
    const file = open()
    try {
      if ((await inodeOf(file.path)) !== file.inode) {
        throw lost(`${file.path} is not the file that this replica writes to`)
      }
    } catch (error) {
      // Unless another file is written to by now: then this one may have been removed.
      if (open() === file) throw error
    }
  }
}

/** @param stats of the file that was opened */
export function openFile(path: string, { dev, ino }: { readonly dev: bigint; readonly ino: bigint }): OpenFile {
  return { path, inode: `${dev} ${ino}` }
}

async function inodeOf(path: string): Promise<string> {
  try {
    return openFile(path, await stat(path, { bigint: true })).inode
  } catch (error) {
    throw lost((error as Error).message, error)
  }
}

/** In bytes. */
interface Sizes {
  readonly total: number
  readonly free: number
}

/** Then a write that finds no space is the first to say so. */
const UNKNOWN: Sizes = { total: Number.MAX_SAFE_INTEGER, free: Number.MAX_SAFE_INTEGER }

/** What `statfs` has answered. File systems on a network, and those of programs, may answer nothing, or nonsense. */
export function sizesOf({ blocks, bavail, bsize }: StatsFs): Sizes {
  const isKnown = blocks * bsize > 0 && bavail <= blocks
  return isKnown ? { total: blocks * bsize, free: bavail * bsize } : UNKNOWN
}

/** Throws an `EpaxosError` with code `storage` if the disk does not answer. */
export async function sizes(directory: string): Promise<Sizes> {
  try {
    return sizesOf(await statfs(directory))
  } catch (error) {
    if (isUnsupported(error)) return UNKNOWN
    throw lost((error as Error).message, error)
  }
}

function lost(why: string, cause?: unknown): EpaxosError {
  return new EpaxosError(ErrorCode.storage, `The data directory is lost: ${why}`, { cause })
}
