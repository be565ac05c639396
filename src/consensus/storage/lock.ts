import { randomBytes } from 'node:crypto'
import { closeSync, constants, existsSync, openSync } from 'node:fs'
import { link, mkdir, mkdtemp, open, readdir, rename, rm, stat, symlink, unlink, writeFile } from 'node:fs/promises'
import { connect, createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { makeDirectory, syncDirectory } from './files.ts'

/** The directory of the lock's generations, and the prefix of temporary directories that are renamed to it. */
export const LOCK_DIRECTORY = 'lock'
export const PREPARED_LOCK_DIRECTORY = '.lock-'

/** The prefix of sockets that have no generation yet. */
const STARTING = 'starting-'

/** Platforms limit the length of a socket path; the lowest limit is 104 bytes, including the terminator. */
const MAX_SOCKET_PATH_BYTES = 103

/** The directory in which Linux exposes a path for each open file descriptor. */
const DESCRIPTORS = '/proc/self/fd'

/** A round of acquiring fails only if another process made progress: this many failures in a row do not happen. */
const MAX_ROUNDS = 100

/**
 * The flags with which `open` takes an exclusive lock without waiting: UV_FS_O_EXLOCK, and O_EXLOCK with O_NONBLOCK.
 * Node passes them on, but has no names for them.
 */
const LOCKING_OPEN: Partial<Record<NodeJS.Platform, number>> = { win32: 0x1000_0000, darwin: 0x20 | 0x4 }

const NOT_ON_BUN = [
  ErrorCode.unsupportedPlatform,
  'this version of Bun cannot detect whether another process uses a data directory: use Bun 1.5 or later, or Node.js',
] as const

/**
 * An exclusive lock on a directory, held for as long as this process lives.
 *
 * On Windows and macOS, the holder keeps the file `lock/0` open with {@link LOCKING_OPEN}.
 *
 * On Linux, Node has no file locks. A pid file cannot be trusted: pids are reused, and differ between containers. But
 * the kernel knows exactly whether a process is listening on a Unix socket: connecting succeeds while that process
 * lives, even if it is stopped, and is refused once it is dead, including after kill -9 or a reboot. So the lock is a
 * socket file that the process listens on. It works across containers that share the directory, and within one process.
 *
 * Taking over a dead lock must not race. Lock files are numbered generations, `lock/1`, `lock/2`, …. A process claims a
 * number with link(2) of a socket that is already listening. Exactly one process gets the number, and the socket is
 * never observed before it listens:
 * 1. Find the highest generation g. If a process listens on it, the directory is locked.
 * 2. Link our socket as g + 1. If that exists, go to 1.
 * 3. If g is gone, or a generation above ours exists, another process was faster: remove ours and go to 1. Otherwise
 *    the lock is held.
 * 4. Remove the lower generations, the lowest first. Ours is left in place, as the g of the next process.
 *
 * Why step 3 is enough: only a holder of a later generation removes g, and it does so before it removes g + 1. So if
 * link succeeds because an earlier g + 1 was removed, then g was removed before. The lock directory is created by a
 * rename, and already contains a dead generation 0.
 *
 * Limits: it does not see processes on other machines (network file systems), or those that reach the directory through
 * another file system. A new holder checks that its own lock is visible, and otherwise refuses the directory: on many
 * FUSE file systems, a hard link to a socket is dead. Bun 1.3 reports every failed connection to a socket file as
 * ENOENT, so a replica with a data directory does not run there.
 */
export class DirectoryLock {
  readonly #unlock: Unlock
  #released: Promise<unknown> | null = null

  private constructor(unlock: Unlock) {
    this.#unlock = unlock
  }

  /** @throws EpaxosError `locked` if another process holds it, `storage` if the directory cannot be locked */
  static async acquire(directory: string): Promise<DirectoryLock> {
    const path = resolve(directory)
    try {
      if (process.platform in LOCKING_OPEN) return new DirectoryLock(await acquireByOpen(path))
      await makeLockDirectory(path)
      return new DirectoryLock(
        await withShortPath(join(path, LOCK_DIRECTORY), (lockDirectory) => acquireIn(lockDirectory, path)),
      )
    } catch (error) {
      if (error instanceof EpaxosError) throw error
      throw new EpaxosError(ErrorCode.storage, `failed to lock ${path}: ${(error as Error).message}`, {
        cause: error,
      })
    }
  }

  async release(): Promise<void> {
    this.#released ??= this.#unlock()
    await this.#released
  }
}

type Unlock = () => Promise<unknown>

/** Whether a process that is running holds the lock of the directory. */
export async function isLocked(directory: string): Promise<boolean> {
  const lockDirectory = join(resolve(directory), LOCK_DIRECTORY)
  const numbers = await generations(lockDirectory).catch(() => [])
  if (numbers.length === 0) return false
  const isAlive = async (short: string) => (await holderOf(join(short, `${Math.max(...numbers)}`))) === 'alive'
  const isHeld = process.platform in LOCKING_OPEN ? isOpenLocked(lockDirectory) : withShortPath(lockDirectory, isAlive)
  // Without permission to check, assume that the lock is held.
  return await isHeld.catch(() => true)
}

function inUse(path: string): EpaxosError {
  const by = 'by another process, or by another replica in this process'
  return new EpaxosError(ErrorCode.locked, `${path} is in use ${by}: stop it, or choose another directory`)
}

function ineffective(): Error {
  return new Error('its file system does not support the lock: choose a directory on a local disk, without FUSE')
}

async function acquireByOpen(path: string): Promise<Unlock> {
  const lockDirectory = join(path, LOCK_DIRECTORY)
  makeDirectory(lockDirectory)
  const descriptor = openLocked(lockDirectory)
  if (descriptor === null) throw inUse(path)
  try {
    if (await isOpenLocked(lockDirectory)) return async () => closeSync(descriptor)
    throw ineffective()
  } catch (error) {
    closeSync(descriptor)
    throw error
  }
}

/** Returns the descriptor that holds the lock; null if another one does. */
function openLocked(lockDirectory: string): number | null {
  try {
    return openSync(join(lockDirectory, '0'), constants.O_CREAT | (LOCKING_OPEN[process.platform] as number), 0o600)
  } catch (error) {
    if (['EBUSY', 'EAGAIN'].includes((error as NodeJS.ErrnoException).code ?? '')) return null
    throw error
  }
}

/** If the lock is free, this holds it for a moment. */
async function isOpenLocked(lockDirectory: string): Promise<boolean> {
  const descriptor = openLocked(lockDirectory)
  if (descriptor !== null) closeSync(descriptor)
  return descriptor === null
}

async function acquireIn(lockDirectory: string, path: string): Promise<Unlock> {
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const current = Math.max(...(await generations(lockDirectory)))
    const holder = await holderOf(join(lockDirectory, `${current}`))
    if (holder === 'alive') throw inUse(path)
    const unlock = holder === 'dead' ? await takeOver(lockDirectory, current) : null
    if (unlock) return unlock
  }
  throw new EpaxosError(ErrorCode.locked, `too many processes are trying to lock ${path} at once`)
}

/** Steps 2 to 4; null if another process was faster. */
async function takeOver(lockDirectory: string, current: number): Promise<Unlock | null> {
  const starting = join(lockDirectory, `${STARTING}${randomBytes(6).toString('hex')}`)
  const server = await listen(starting)
  const unlock = () => new Promise((done) => server.close(done))
  let isHeld = false
  try {
    isHeld = await claim(lockDirectory, starting, current)
    return isHeld ? unlock : null
  } finally {
    if (!isHeld) await unlock()
  }
}

/** Links the listening socket as the generation after `current`. Resolves with whether the lock is then held. */
async function claim(lockDirectory: string, starting: string, current: number): Promise<boolean> {
  const own = join(lockDirectory, `${current + 1}`)
  const linked = await succeeds(link(starting, own), 'EEXIST', 'ENOENT')
  await succeeds(unlink(starting), 'ENOENT')
  if (!linked) return false
  const isDead = (await holderOf(own)) === 'dead'
  await syncDirectory(lockDirectory)
  const isNext = !isDead && (await succeeds(stat(join(lockDirectory, `${current}`)), 'ENOENT'))
  if (isNext && Math.max(...(await generations(lockDirectory))) === current + 1) {
    await removeLower(lockDirectory, current)
    return true
  }
  await succeeds(unlink(own), 'ENOENT')
  if (isDead) throw ineffective()
  return false
}

/** Atomically creates the lock directory with generation 0 in it. A rename never replaces a non-empty directory. */
async function makeLockDirectory(path: string): Promise<void> {
  const lockDirectory = join(path, LOCK_DIRECTORY)
  if ((await succeeds(stat(lockDirectory), 'ENOENT')) && (await readdir(lockDirectory)).length > 0) return
  const prepared = join(path, `${PREPARED_LOCK_DIRECTORY}${randomBytes(6).toString('hex')}`)
  await mkdir(prepared, { mode: 0o700 })
  await writeFile(join(prepared, '0'), '')
  await syncDirectory(prepared)
  if (!(await succeeds(rename(prepared, lockDirectory), 'ENOTEMPTY', 'EEXIST'))) await rm(prepared, { recursive: true })
  await syncDirectory(path)
}

async function generations(lockDirectory: string): Promise<number[]> {
  return (await readdir(lockDirectory)).filter((name) => /^\d+$/.test(name)).map(Number)
}

/**
 * Removes the generations up to `highest`, the lowest first, and the leftovers of processes that died while they
 * started.
 */
async function removeLower(lockDirectory: string, highest: number): Promise<void> {
  const lower = (await generations(lockDirectory)).filter((generation) => generation <= highest).sort((a, b) => a - b)
  for (const generation of lower) await succeeds(unlink(join(lockDirectory, `${generation}`)), 'ENOENT')
  for (const name of await readdir(lockDirectory)) {
    if (name.startsWith(STARTING)) await succeeds(unlink(join(lockDirectory, name)), 'ENOENT')
  }
}

/**
 * Whether a process listens on a socket file; a file that is not a socket is dead. Rejects if that cannot be checked,
 * for instance without permission to connect.
 */
function holderOf(path: string): Promise<'alive' | 'dead' | 'gone'> {
  return new Promise((done, failed) => {
    const socket = connect(path)
    socket.on('connect', () => {
      socket.destroy()
      done('alive')
    })
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNREFUSED' || error.code === 'ENOTSOCK') done('dead')
      else if (error.code === 'ENOENT' && process.versions.bun !== undefined) failed(new EpaxosError(...NOT_ON_BUN))
      else if (error.code === 'ENOENT') done('gone')
      // The holder did not accept the connection: its queue was full, or it has only just stopped.
      else if (error.code === 'EAGAIN' || error.code === 'ECONNRESET') done('alive')
      else failed(error)
    })
  })
}

/** Listens without keeping the process alive. */
function listen(path: string): Promise<Server> {
  return new Promise((done, failed) => {
    const server = createServer((socket) => socket.destroy())
    server.once('error', failed)
    server.listen({ path, exclusive: true }, () => {
      server.unref()
      // A connection that cannot be accepted because file descriptors ran out does not concern the holder.
      server.on('error', () => {})
      done(server)
    })
  })
}

/**
 * Calls `use` with a path to the directory that is short enough for sockets: its own path, or a temporary alias. On
 * Linux the alias is the path of an open descriptor, because a service may have no writable place for a symlink.
 */
async function withShortPath<T>(lockDirectory: string, use: (lockDirectory: string) => Promise<T>): Promise<T> {
  const longest = join(lockDirectory, `${STARTING}${'0'.repeat(12)}`)
  if (Buffer.byteLength(longest) <= MAX_SOCKET_PATH_BYTES) return use(lockDirectory)
  if (existsSync(DESCRIPTORS)) {
    const handle = await open(lockDirectory)
    return await use(join(DESCRIPTORS, `${handle.fd}`)).finally(() => handle.close())
  }
  const temporary = await mkdtemp(join(tmpdir(), 'epaxos-'))
  try {
    const short = join(temporary, 'l')
    await symlink(lockDirectory, short)
    return await use(short)
  } finally {
    await rm(temporary, { recursive: true })
  }
}

/** True if the operation succeeds, false if it fails with one of the codes. */
async function succeeds(operation: Promise<unknown>, ...codes: string[]): Promise<boolean> {
  try {
    await operation
    return true
  } catch (error) {
    if (codes.includes((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}
