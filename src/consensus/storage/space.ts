import type { BigIntStats, StatsFs } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { constants } from 'node:os'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { isUnsupported } from './files.ts'

/**
 * Below this much free space, new commands are refused. The reserve holds the records of all commands accepted before:
 * four maximal frames (16 MiB each), plus the pages that LMDB copies. Capped at a quarter of the disk.
 */
export const NEARLY_FULL_BYTES = 128 << 20

/**
 * Below this much free space, a replica stops participating, as if it were down, until {@link NEARLY_FULL_BYTES} are
 * free again. Otherwise peer messages would fill the disk and stop the replica. The reserve holds the writes in flight.
 * Capped at an eighth of the disk.
 */
export const FULL_BYTES = 64 << 20

/** A file that a process writes to. */
export interface OpenFile {
  readonly path: string
  /** Device and inode. An inode is guaranteed not to be reused only while the file is open. */
  readonly inode: string
  /** Its size when it was opened. It never shrinks. */
  readonly bytes: number
}

/** LMDB reports the system's number as `code`. On Windows that is ERROR_DISK_FULL. */
const NO_SPACE: readonly unknown[] = ['ENOSPC', process.platform === 'win32' ? 112 : constants.errno.ENOSPC]

/** Returns the reason if a file system or LMDB error means that there is no space; otherwise null. */
export function whyNoSpace(error: unknown): string | null {
  const { errno = 0, code = -errno } = (error ?? {}) as { errno?: number; code?: unknown }
  if (NO_SPACE.includes(code)) return 'no space or no inodes are left on the device'
  // Node has neither a code nor a message for EDQUOT.
  return [code, -errno].includes(constants.errno.EDQUOT) ? 'the disk quota is exceeded' : null
}

/** Monitors the free space under a directory. */
export class DiskSpace {
  /** The largest size seen so far. A volume can be enlarged, and the size of a pooled one falls as others fill up. */
  totalBytes: number
  readonly #directory: string
  readonly #noSpace: () => string | null

  /**
   * @param noSpace returns why the last write ran out of space; null if it did not
   * @throws EpaxosError `storage` if the directory is gone or cannot be reached
   */
  static async of(directory: string, noSpace: () => string | null = () => null): Promise<DiskSpace> {
    return new DiskSpace(directory, (await sizes(directory)).total, noSpace)
  }

  private constructor(directory: string, totalBytes: number, noSpace: () => string | null) {
    this.#directory = directory
    this.#noSpace = noSpace
    this.totalBytes = totalBytes
  }

  get nearlyFullBytes(): number {
    return Math.min(NEARLY_FULL_BYTES, this.totalBytes / 4)
  }

  get fullBytes(): number {
    return Math.min(FULL_BYTES, this.totalBytes / 8)
  }

  get noSpace(): string | null {
    return this.#noSpace()
  }

  /**
   * Returns the bytes that this user can still write. Returns 0 while writes fail for lack of space, because `statfs`
   * does not show every cause, such as quotas. Takes microseconds, in the thread pool.
   *
   * @throws EpaxosError `storage` if the directory is missing or inaccessible
   */
  async free(): Promise<number> {
    const { total, free } = await sizes(this.#directory)
    this.totalBytes = Math.max(this.totalBytes, total)
    return this.noSpace === null ? free : 0
  }
}

/** @param stats from `stat`, not from `fstat`: on Windows, some versions of Node report two different devices */
export function openFile(path: string, { dev, ino, size }: BigIntStats): OpenFile {
  return { path, inode: `${dev} ${ino}`, bytes: Number(size) }
}

/** The size and the free space of a file system, in bytes. */
interface Sizes {
  readonly total: number
  readonly free: number
}

/** With unknown sizes, a full disk is detected only when a write fails. */
const UNKNOWN: Sizes = { total: Number.MAX_SAFE_INTEGER, free: Number.MAX_SAFE_INTEGER }

/** The type that `statfs` reports for FUSE, which includes virtiofs, and the usual block size of the disk behind it. */
const FUSE = 0x6573_5546
const FUSE_BLOCK_BYTES = 4096

/**
 * Interprets the result of `statfs`. Network and FUSE file systems may return zeros or nonsense.
 *
 * Blocks are counted in units of `frsize`, which not every runtime reports. `bsize` is the same, except on FUSE,
 * where it can be a transfer size of 1 MiB. If the blocks there are really larger than 4 KiB, the sizes are too low.
 */
export function sizesOf({ type, blocks, bavail, bsize, frsize }: StatsFs & { readonly frsize?: number }): Sizes {
  const unit = frsize || (type === FUSE ? Math.min(bsize, FUSE_BLOCK_BYTES) : bsize)
  const isKnown = blocks * unit > 0 && bavail <= blocks
  return isKnown ? { total: blocks * unit, free: bavail * unit } : UNKNOWN
}

/** Throws an `EpaxosError` with code `storage` if `statfs` fails. */
export async function sizes(directory: string): Promise<Sizes> {
  try {
    return sizesOf(await statfs(directory))
  } catch (error) {
    if (isUnsupported(error)) return UNKNOWN
    throw inaccessible((error as Error).message, error)
  }
}

export function inaccessible(why: string, cause?: unknown): EpaxosError {
  return new EpaxosError(ErrorCode.storage, `the data directory is no longer accessible: ${why}`, { cause })
}
