import { closeSync, existsSync, openSync, rmSync, statfsSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { devNull } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { open, RootDatabase } from 'lmdb'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { needsFlush } from './files.ts'
import { sizesOf } from './space.ts'

/** The address space for a data file, which LMDB maps as a whole. Only written pages use memory and disk. */
export const MAP_BYTES = 2 ** 36

/** What else a replica maps while it runs: LMDB's own tables, threads, the heap. */
const OTHER_BYTES = 2 ** 30

/** An upper bound on the initial size of each of LMDB's two files. */
const NEW_FILE_BYTES = 2 ** 16

/** An environment has its data file open twice, and its lock file. While it is opened, one more is read. */
const DESCRIPTORS = 4

/** What a transaction may write in addition to its values: the affected tree pages and free-list pages. */
const TREE_BYTES = 2 ** 20

/** The type that `statfs` reports for XFS, and the step by which a data file is extended there. */
const XFS = 0x5846_5342
const HOLE_BYTES = 4 << 20

/** How long to wait for LMDB's reason for a failed commit: it comes after the rejection. */
const REASON_TIMEOUT_MS = 1000

/**
 * Makes lmdb start the transaction at the end of a turn, however many writes the turn has. (This lmdb option is missing
 * from its types.)
 */
const ONE_TRANSACTION_PER_TURN = { txnStartThreshold: Number.MAX_SAFE_INTEGER }

/**
 * LMDB's error codes that indicate corruption: MDB_CORRUPTED, MDB_PAGE_NOTFOUND, MDB_INVALID, MDB_VERSION_MISMATCH,
 * MDB_BAD_VALSIZE.
 */
const CORRUPTION_CODES = new Set([-30796, -30797, -30793, -30794, -30781])

/** The export `allDbs` is missing from lmdb's types. */
interface Lmdb {
  readonly open: typeof open
  readonly allDbs: Map<string, unknown>
}

let lmdb: Lmdb | undefined

/**
 * Loads the package `lmdb` and its native binary. Only a data directory needs them, so no module imports them directly.
 * Rejects with an `EpaxosError` with code `unsupported_platform`, or with EMFILE if no file descriptors are left.
 */
export async function loadLmdb(): Promise<void> {
  try {
    lmdb ??= (await import('lmdb')) as unknown as Lmdb
  } catch (cause) {
    // Without a free descriptor, lmdb cannot list its binaries, and reports that it has none.
    checkDescriptors()
    const [why] = (cause as Error).message.split('\n')
    const remedy = 'reinstall the packages on this platform, including optional dependencies, and do not bundle lmdb'
    const message = `failed to load lmdb, which a data directory needs: ${why}; ${remedy}`
    throw new EpaxosError(ErrorCode.unsupportedPlatform, message, { cause })
  }
}

/**
 * Opens an LMDB environment with numeric keys and binary values in an existing directory. The writes of one turn of the
 * event loop form one transaction with one sync; see {@link committed}. lmdb 3.5 keeps a pointer to each value until
 * then. It has crashed the process instead of reporting errors, so its resources are checked first, and the error of
 * the file system is thrown. {@link loadLmdb} must have resolved.
 */
export function openEnvironment(path: string): RootDatabase<Uint8Array, number> {
  if (lmdb === undefined) throw new Error('lmdb is not loaded')
  checkDescriptors()
  if (!existsSync(join(path, 'lock.mdb'))) tryToMakeFiles(path)
  const environment = lmdb.open<Uint8Array, number>({
    path,
    noSubdir: false,
    mapSize: MAP_BYTES,
    encoding: 'binary',
    overlappingSync: false,
    // Off, because lmdb's own batching creates an unreachable promise, whose rejection on a full disk is unhandled.
    eventTurnBatching: false,
    ...ONE_TRANSACTION_PER_TURN,
  })
  // lmdb lists each environment by its name, also after it is closed, and every checkpoint has a new name. The other
  // entries may be the application's.
  for (const [name, listed] of lmdb.allDbs) if (listed === environment) lmdb.allDbs.delete(name)
  return environment
}

/**
 * Resolves when the writes of a transaction are durable. LMDB flushes the data, but only writes the meta page
 * synchronously. On macOS that leaves the page in the disk's cache, and a power loss would roll the transaction back.
 */
export async function committed(environment: RootDatabase<Uint8Array, number>, writes: Promise<boolean>[]) {
  await Promise.all(writes)
  // This method of lmdb is missing from its types.
  if (needsFlush()) await promisify(Reflect.get(environment, 'sync')).call(environment)
}

/** Throws the system's error unless there are enough file descriptors for an environment. */
function checkDescriptors(): void {
  const opened: number[] = []
  try {
    while (opened.length < DESCRIPTORS) opened.push(openSync(devNull, 'r'))
  } finally {
    for (const descriptor of opened) closeSync(descriptor)
  }
}

/** Throws the file system's error unless two files like those of an environment can be created. */
function tryToMakeFiles(path: string): void {
  const files = ['.space-1', '.space-2'].map((name) => join(path, name))
  try {
    for (const file of files) writeFileSync(file, new Uint8Array(NEW_FILE_BYTES))
  } finally {
    for (const file of files) rmSync(file, { force: true })
  }
}

/**
 * Throws an `EpaxosError` with code `resources` unless a data file can be mapped. Precedes {@link openEnvironment}.
 *
 * @param what names the file
 */
export function checkAddressSpace(what: string, freeBytes: number): void {
  const needed = MAP_BYTES + OTHER_BYTES
  if (freeBytes >= needed) return
  const gib = (bytes: number) => `${(bytes / 2 ** 30).toFixed(1)} GiB`
  const why = `${what} needs ${gib(needed)} of address space, and the limit (ulimit -v) leaves ${gib(freeBytes)}`
  throw new EpaxosError(ErrorCode.resources, `${why}; address space uses no memory, so raise or remove the limit`)
}

/**
 * Precedes a transaction with `bytes` of values, and throws ENOSPC if it might not fit. LMDB reports a partial write as
 * an I/O error, and a journal can wait for space only before its transaction.
 */
export function prepareSpace(path: string, bytes: number): void {
  let free = Number.POSITIVE_INFINITY
  try {
    const stats = statfsSync(path)
    free = sizesOf(stats).free
    if (stats.type === XFS) keepLonger(join(path, 'data.mdb'), 2 * bytes + TREE_BYTES)
  } catch {
    // The disk space monitor reports problems with the directory.
  }
  if (free >= 2 * bytes + TREE_BYTES) return
  throw Object.assign(new Error('not enough space left on the device'), { code: 'ENOSPC' })
}

/**
 * XFS preallocates up to the size of a file again when a write extends it, which would take the space of a checkpoint.
 * lmdb 3.5 extends its file by writes, so the file ends with a hole, into which the next `bytes` are written.
 */
function keepLonger(file: string, bytes: number): void {
  const { size, blocks } = statSync(file)
  if (size < 512 * blocks + bytes) truncateSync(file, 512 * blocks + bytes + HOLE_BYTES)
}

/** lmdb rejects a commit with a general error. It carries a promise whose rejection has the reason. */
export async function reasonOf(rejection: unknown): Promise<unknown> {
  const reason = (rejection as { commitError?: Promise<never> }).commitError
  if (!reason) return rejection
  const timeout = new Promise((resolve) => setTimeout(resolve, REASON_TIMEOUT_MS, rejection).unref())
  return Promise.race([reason.catch((error: unknown) => error), timeout])
}

/** Wraps the bytes in a plain `Uint8Array`, without copying. */
export function owned(value: Uint8Array): Uint8Array {
  return new Uint8Array(value.buffer, value.byteOffset, value.length)
}

/** Converts an LMDB or file system error to an `EpaxosError` with code `corrupt` or `storage`. */
export function storageError(what: string, cause: unknown): EpaxosError {
  if (cause instanceof EpaxosError) return cause
  const { code, message } = cause as { code?: unknown; message?: string }
  const isCorrupt = typeof code === 'number' && CORRUPTION_CODES.has(code)
  return new EpaxosError(isCorrupt ? ErrorCode.corrupt : ErrorCode.storage, `${what}: ${message ?? cause}`, { cause })
}

/** Yields the journal values, converting LMDB and file system errors with {@link storageError}. */
export function* readable<T>(values: Iterable<T>): Generator<T> {
  try {
    yield* values
  } catch (error) {
    throw storageError('failed to read the journal', error)
  }
}
