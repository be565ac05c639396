import { randomBytes } from 'node:crypto'
import { type BigIntStats, mkdirSync, statSync } from 'node:fs'
import { type FileHandle, open, rename, stat, unlink } from 'node:fs/promises'
import { constants } from 'node:os'
import { basename, dirname, join } from 'node:path'

/**
 * Creates the directory and its missing parents, readable by this user only. `mkdir` with `recursive` is avoided: it
 * loops forever on file systems such as /proc, which report ENOENT for a new directory under an existing one.
 */
export function makeDirectory(path: string): void {
  if (isDirectory(path)) return
  const parent = dirname(path)
  if (parent !== path) makeDirectory(parent)
  try {
    mkdirSync(path, { mode: 0o700 })
  } catch (error) {
    // Another process may have been faster.
    if (!isDirectory(path)) throw error
  }
}

/** Unlike `existsSync`, throws if the lookup fails: a file that seems to be missing would count as corruption. */
export function exists(path: string): boolean {
  try {
    statSync(path)
    return true
  } catch (error) {
    // `throwIfNoEntry` would also hide ENOTDIR.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw error
  }
}

/** Whether an error, or its cause, means that a file is gone. LMDB reports the system's number as `code`. */
export function isGone(error: unknown): boolean {
  const { code, cause } = error as { code?: unknown; cause?: unknown }
  return code === 'ENOENT' || code === constants.errno.ENOENT || (cause !== undefined && isGone(cause))
}

/** Looks up a file by its name. If that leads to another file, such as a partial copy, it throws ENOENT too. */
export async function statOfSame(path: string, { ino }: BigIntStats): Promise<BigIntStats> {
  const stats = await stat(path, { bigint: true })
  if (stats.ino !== ino) throw Object.assign(new Error(`${path} was replaced`), { code: 'ENOENT' })
  return stats
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false
}

/** The error codes for an unsupported call. Many network file systems return them when a directory is synced. */
const UNSUPPORTED = new Set(['EINVAL', 'EBADF', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS'])

/** Whether an error means that the file system does not support the call, in which case callers skip it. */
export function isUnsupported(error: unknown): boolean {
  return UNSUPPORTED.has((error as NodeJS.ErrnoException).code ?? '')
}

/** Resolves when what was written to a file, or the names in a directory, are durable. */
export async function sync(handle: FileHandle): Promise<void> {
  await handle.sync().catch((error) => {
    if (!isUnsupported(error)) throw error
  })
}

/** Whether the disk's cache must be flushed after a synchronous write. Only Linux makes such a write durable. */
export function needsFlush(): boolean {
  return process.platform !== 'linux'
}

/**
 * Makes the names in a directory durable: a created or renamed file is not durable until its directory is synced.
 * Windows refuses that call. NTFS logs changes of names in order, and writes that log when a file is flushed.
 */
export async function syncDirectory(directory: string): Promise<void> {
  if (process.platform === 'win32') return
  const handle = await open(directory, 'r')
  try {
    await sync(handle)
  } finally {
    await handle.close()
  }
}

/** The prefix of files that {@link writeAtomically} has not finished. */
export const UNFINISHED = '.unfinished-'

/** Writes a file atomically: after a crash at any point, it holds either all of `data` or its previous contents. */
export function writeAtomically(path: string, data: string | Uint8Array): Promise<void> {
  return fillAtomically(path, (handle) => handle.writeFile(data).then(() => sync(handle)))
}

/** Like {@link writeAtomically}, but `fill` writes and syncs the file. Its temporary name ends with `name`. */
export async function fillAtomically(
  path: string,
  fill: (handle: FileHandle, unfinished: string) => Promise<void>,
  name = `${basename(path)}-${randomBytes(6).toString('hex')}`,
): Promise<void> {
  const directory = dirname(path)
  const unfinished = join(directory, `${UNFINISHED}${name}`)
  try {
    const handle = await open(unfinished, 'w', 0o600)
    await fill(handle, unfinished).finally(() => handle.close())
    await rename(unfinished, path)
  } catch (error) {
    await unlink(unfinished).catch(() => {})
    throw error
  }
  await syncDirectory(directory)
}
