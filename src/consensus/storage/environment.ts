import { closeSync, existsSync, openSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { constants, devNull } from 'node:os'
import { join } from 'node:path'
import { open, type RootDatabase } from 'lmdb'
import { EpaxosError, ErrorCode } from '../errors.ts'
import { sizesOf } from './space.ts'

/** Address space for a data file, which LMDB maps as a whole: memory and disk are taken only for what is written. */
export const MAP_BYTES = 2 ** 36

/** What else a replica maps while it runs: LMDB's own tables, threads, the heap. */
const OTHER_BYTES = 2 ** 30

/** More than either of LMDB's files has when it is new. */
const NEW_FILE_BYTES = 2 ** 16

/** An environment has its data file open twice, and its lock file. While it is opened, one more is read. */
const DESCRIPTORS = 4

/** What a transaction may write besides its values: pages of the trees that change with them, and of free pages. */
const TREE_BYTES = 2 ** 20

/** How long to wait for LMDB's reason for a failed commit: it comes after the rejection. */
const REASON_TIMEOUT_MS = 1000

/**
 * lmdb starts the transaction at the end of a turn, however many writes the turn gathers. (An lmdb option that is
 * missing from its types.)
 */
const ONE_TRANSACTION_PER_TURN = { txnStartThreshold: Number.MAX_SAFE_INTEGER }

/**
 * LMDB's error codes that mean damage: MDB_CORRUPTED, MDB_PAGE_NOTFOUND, MDB_INVALID, MDB_VERSION_MISMATCH,
 * MDB_BAD_VALSIZE.
 */
const DAMAGE_CODES = new Set([-30796, -30797, -30793, -30794, -30781])

/**
 * Opens an LMDB environment in a directory that exists: bytes under numbers. The writes of one turn of the event loop
 * form one transaction with one sync; the promise of a write resolves when the data and the meta page are on the disk.
 * lmdb keeps a pointer to a value until then. Throws the error of the file system if there is no space for its files.
 */
export function openEnvironment(path: string): RootDatabase<Uint8Array, number> {
  checkDescriptors()
  if (!existsSync(join(path, 'lock.mdb'))) tryToMakeFiles(path)
  return open({
    path,
    noSubdir: false,
    mapSize: MAP_BYTES,
    encoding: 'binary',
    overlappingSync: false,
    // Off, because lmdb's own gathering makes a promise that nobody can reach: on a full disk its rejection stays
    // unhandled.
    eventTurnBatching: false,
    ...ONE_TRANSACTION_PER_TURN,
  })
}

/** LMDB also ends the process when it has no descriptor left for one of its files. */
function checkDescriptors(): void {
  const opened: number[] = []
  try {
    while (opened.length < DESCRIPTORS) opened.push(openSync(devNull, 'r'))
  } finally {
    for (const descriptor of opened) closeSync(descriptor)
  }
}

/** LMDB ends the process when it finds no space, inode or quota for one of its two files. So others are made first. */
function tryToMakeFiles(path: string): void {
  const files = ['.space-1', '.space-2'].map((name) => join(path, name))
  try {
    for (const file of files) writeFileSync(file, new Uint8Array(NEW_FILE_BYTES))
  } finally {
    for (const file of files) rmSync(file, { force: true })
  }
}

/**
 * LMDB ends the process when it cannot map its file. Throws an `EpaxosError` with code `resources`.
 *
 * @param what names the file
 */
export function checkAddressSpace(what: string, freeBytes: number): void {
  const needed = MAP_BYTES + OTHER_BYTES
  if (freeBytes >= needed) return
  const gib = (bytes: number) => `${(bytes / 2 ** 30).toFixed(1)} GiB`
  const why = `${what} needs ${gib(needed)} of address space, and the limit (ulimit -v) leaves ${gib(freeBytes)}`
  throw new EpaxosError(ErrorCode.resources, `${why}; it takes no memory for that: raise the limit or remove it`)
}

/**
 * Throws the error of a full disk if a transaction with so many bytes of values may find no space. LMDB may spoil the
 * memory of the process where a transaction fails, so none is begun without space.
 */
export function assertRoom(path: string, bytes: number): void {
  let free = Number.POSITIVE_INFINITY
  try {
    free = sizesOf(statfsSync(path)).free
  } catch {
    // Whoever watches the directory says what is wrong with it.
  }
  if (free >= 2 * bytes + TREE_BYTES) return
  throw Object.assign(new Error('too little space is left on the device'), { errno: -constants.errno.ENOSPC })
}

/** lmdb rejects a commit with a general error. It carries a promise whose rejection has the reason. */
export async function reasonOf(rejection: unknown): Promise<unknown> {
  const reason = (rejection as { commitError?: Promise<never> }).commitError
  if (!reason) return rejection
  const timeout = new Promise((resolve) => setTimeout(resolve, REASON_TIMEOUT_MS, rejection).unref())
  return Promise.race([reason.catch((error: unknown) => error), timeout])
}

/** The same bytes as a plain array over memory of its own. */
export function owned(value: Uint8Array): Uint8Array {
  return new Uint8Array(value.buffer, value.byteOffset, value.length)
}

/** An error of LMDB or of the file system in our terms: `corrupt` or `storage`. */
export function storageError(what: string, cause: unknown): EpaxosError {
  if (cause instanceof EpaxosError) return cause
  const { code, message } = cause as { code?: unknown; message?: string }
  const damaged = typeof code === 'number' && DAMAGE_CODES.has(code)
  return new EpaxosError(damaged ? ErrorCode.corrupt : ErrorCode.storage, `${what}: ${message ?? cause}`, { cause })
}

/** The same values of a journal, with the errors of LMDB or of the file system in our terms. */
export function* readable<T>(values: Iterable<T>): Generator<T> {
  try {
    yield* values
  } catch (error) {
    throw storageError('The journal cannot be read', error)
  }
}
