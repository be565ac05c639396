import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { EpaxosError, ErrorCode } from '../errors.ts'
import {
  type ClusterVersion,
  clusterVersionOf,
  clusterVersionText,
  isSameClusterVersion,
  MIN_CLUSTER_VERSION,
  maxClusterVersion,
  OLDEST_MEMBER_FORMAT,
  RELEASES,
  type StoredVersions,
  supports,
  versionsOf,
} from '../protocol/cluster-version.ts'
import { type DiskJournal, FileJournal } from './file-journal.ts'
import { makeDirectory, syncDirectory, UNFINISHED, writeAtomically } from './files.ts'
import { DEFAULT_JOURNAL, type JournalKind } from './journal.ts'
import { DATA_FILE, LmdbJournal } from './lmdb.ts'
import { DirectoryLock, LOCK_FOLDER, PREPARED_LOCK_FOLDER } from './lock.ts'
import { hasSegments } from './segment.ts'
import { DiskSpace, type Kept, whyNoSpace } from './space.ts'

const IDENTITY_FILE = 'identity.json'
/** The id of an owner that is no member yet. */
export const JOINER = -1

export const JOURNAL = 'journal'
export const CHECKPOINTS = 'checkpoints'
/** The journal of a directory that has no identity yet. */
const NEW_JOURNAL = '.new-journal'

/** A file in a directory that is being restored. With it no replica starts there, and a restore may begin again. */
const RESTORING = 'restoring'

const REMOVE = { recursive: true, force: true } as const

/** The owner of the data in a directory, with what a program must know to open it. */
export interface Owner extends StoredVersions {
  /** The cluster's name. */
  readonly cluster: string
  /** The replica, counted from 0; negative for one that was started to join. */
  readonly id: number
  /** How many replicas the cluster has. */
  readonly replicas: number
  /** The state is that of another state machine than the key-value store, which would read it as its own. */
  readonly otherMachine?: boolean
  /** Of a founder: where the members listened at its last start, `HOST:PORT`; absent where no start has said it. */
  readonly addresses?: readonly string[]
}

export interface IdentityFile extends Owner {
  /** 16 random bytes, in hexadecimal. */
  readonly incarnation: string
  /** The digest of the backup that the directory was made from, hexadecimal; absent if it began empty. */
  readonly origin?: string
  /** Of epoch 0, if the directory needs a later program by now. */
  readonly level?: ClusterVersion
}

/**
 * The directory that holds all that one replica keeps: its identity, its lock (lock.ts) and its journal.
 *
 * The directory's incarnation is drawn when it is made and never again: a replica whose identity or journal is lost
 * must not vote under its old name (protocol.md §9), so a directory that has one without the other is refused. The two
 * come into being together: the journal is made under another name, the identity is written, the journal gets its name;
 * whatever moment a crash comes at, the next start finishes it or begins again.
 */
export class DataDirectory {
  /** 16 random bytes, made with the directory. */
  readonly incarnation: Uint8Array
  readonly path: string
  /** See {@link IdentityFile}; null if it began empty. */
  readonly origin: string | null
  /** Whose it is, as far as its checkpoints do not say more: the members may have changed since. */
  owner: IdentityFile
  readonly #lock: DirectoryLock

  private constructor(path: string, identity: IdentityFile, lock: DirectoryLock) {
    const { incarnation, origin } = identity
    this.path = path
    this.owner = identity
    this.incarnation = Buffer.from(incarnation, 'hex')
    this.origin = origin ?? null
    this.#lock = lock
  }

  /**
   * Opens and locks the directory, or makes it, readable by this user only. One that is there keeps its {@link owner}
   * and its journal.
   *
   * @param owner with the highest level that this program knows
   * @param journal of a new directory
   * @throws EpaxosError `locked` while a process uses it; `foreign_directory` where it belongs to another cluster or
   *   format, or is not ours at all; `corrupt` where its journal is gone; `storage` where it cannot be read or written
   */
  static async open(directory: string, owner: Owner, journal = DEFAULT_JOURNAL): Promise<DataDirectory> {
    const path = resolve(directory)
    let lock: DirectoryLock | null = null
    try {
      makeDirectory(path)
      await refuseForeign(path)
      lock = await DirectoryLock.acquire(path)
      const identity = (await readIdentity(path)) ?? (await create(path, owner, journal))
      compare(path, identity, owner)
      await finishCreation(path)
      return new DataDirectory(path, identity, lock)
    } catch (error) {
      await lock?.release()
      throw unusable(path, error)
    }
  }

  /**
   * Makes a directory that begins with a checkpoint: that of a new member, which is restored from a backup. `fill`
   * writes the checkpoint into the store at the path that it gets. Until all of it is done, no replica starts on the
   * directory, because it would begin empty; after a failure or a crash this is called again.
   *
   * @param origin the digest of the backup
   * @param bytes about what `fill` writes
   * @throws EpaxosError `exists` if the directory is not empty, what `fill` throws, `locked`, `storage`, or `disk_full`
   */
  static async restore(
    directory: string,
    owner: Owner,
    origin: string,
    bytes: number,
    fill: (checkpoints: string) => Promise<void>,
    journal = DEFAULT_JOURNAL,
  ): Promise<void> {
    const path = resolve(directory)
    let lock: DirectoryLock | null = null
    try {
      makeDirectory(path)
      await refuseUsed(path)
      // LMDB calls a full disk an error of input and output.
      const free = await (await DiskSpace.of(path)).free()
      if (free < bytes) throw full(path, `${bytes} bytes are needed, and ${free} are free`)
      lock = await DirectoryLock.acquire(path)
      await writeAtomically(join(path, RESTORING), '')
      for (const name of [IDENTITY_FILE, JOURNAL, CHECKPOINTS]) await rm(join(path, name), REMOVE)
      await fill(join(path, CHECKPOINTS))
      await create(path, owner, journal, origin)
      await finishCreation(path)
      await rm(join(path, RESTORING))
      await syncDirectory(path)
    } catch (error) {
      throw unusable(path, error)
    } finally {
      await lock?.release()
    }
  }

  /**
   * From now on, also after a crash, it is that of this owner. Throws an `EpaxosError`: `storage` or `disk_full`.
   *
   * @param isNew nothing was ever written into it: perhaps an earlier program made it, and this one begins
   */
  async belongTo(owner: Owner, isNew: boolean): Promise<void> {
    const { id, replicas, addresses = [] } = owner
    const { id: before, replicas: size, addresses: known = [] } = this.owner
    const level = isNew ? firstLevel(owner) : this.level
    const isSame = id === before && replicas === size && isSameClusterVersion(level, this.level)
    if (isSame && addresses.join() === known.join()) return
    await this.#write({ ...this.owner, id, replicas, addresses, ...versionsOf(level) })
  }

  /** Throws an `EpaxosError`, `foreign_directory`, if this program takes no part in epochs of the level any more. */
  assertReads({ format }: ClusterVersion): void {
    refuseOld(this.path, format)
  }

  /** Of epoch 0. */
  get foundingLevel(): ClusterVersion {
    return this.owner.level ?? this.level
  }

  /** What a program must know. */
  get level(): ClusterVersion {
    return clusterVersionOf(this.owner)
  }

  /**
   * From now on, also after a crash, no program opens it that does not know the level. Throws an `EpaxosError`:
   * `storage` or `disk_full`.
   *
   * @param joins it becomes that of a member: what it needed to found a cluster does not count any more
   */
  async raise(level: ClusterVersion, joins = false): Promise<void> {
    const needed = joins ? level : maxClusterVersion([this.level, level])
    if (isSameClusterVersion(needed, this.level)) return
    await this.#write({ ...this.owner, ...versionsOf(needed), level: this.foundingLevel })
  }

  async #write(identity: IdentityFile): Promise<void> {
    try {
      await writeIdentity(this.path, identity)
      this.owner = identity
    } catch (error) {
      throw unusable(this.path, error)
    }
  }

  get journalPath(): string {
    return join(this.path, JOURNAL)
  }

  /** Throws an `EpaxosError`: `corrupt`, `storage`, or `resources`. */
  openJournal(): Promise<DiskJournal> {
    return openJournal(this.journalPath)
  }

  /** The path for `openCheckpoints`. */
  get checkpointsPath(): string {
    return join(this.path, CHECKPOINTS)
  }

  /** What must stay in it as long as its journal and the checkpoints are open. */
  keptWith(journal: DiskJournal): Kept {
    const others = [join(this.path, IDENTITY_FILE), this.checkpointsPath]
    return { open: () => journal.file, noSpace: () => journal.noSpace, others }
  }

  /** Lets other processes use the directory. Close the journal first. */
  async close(): Promise<void> {
    await this.#lock.release()
  }
}

/** Checks, before anything is written, that a directory without an identity only holds files of ours. */
async function refuseForeign(path: string): Promise<void> {
  const names = await readdir(path)
  if (names.includes(RESTORING)) throw foreign(path, 'was not restored to the end: run epaxos restore again')
  if (names.includes(IDENTITY_FILE)) return
  const ours = (name: string) =>
    [LOCK_FOLDER, JOURNAL, NEW_JOURNAL, 'lost+found'].includes(name) ||
    name.startsWith(PREPARED_LOCK_FOLDER) ||
    name.startsWith(UNFINISHED)
  const other = names.find((name) => !ours(name))
  if (other !== undefined) throw foreign(path, `is not empty and not a replica's: it contains ${other}`)
}

/** Null if the directory has none. Throws an `EpaxosError` with code `foreign_directory` if it is damaged. */
export async function readIdentity(path: string): Promise<IdentityFile | null> {
  const file = join(path, IDENTITY_FILE)
  if (!(await exists(file))) return null
  const text = await readFile(file, 'utf8')
  let identity: Partial<Record<keyof IdentityFile, unknown>> | null
  try {
    identity = JSON.parse(text)
  } catch {
    identity = null
  }
  if (!isIdentity(identity)) throw foreign(path, `has a damaged ${IDENTITY_FILE}`)
  return identity
}

function isIdentity(value: Partial<Record<keyof IdentityFile, unknown>> | null): value is IdentityFile {
  return (
    typeof value === 'object' &&
    value !== null &&
    typeof value.cluster === 'string' &&
    Number.isSafeInteger(value.id) &&
    Number.isSafeInteger(value.replicas) &&
    Number.isSafeInteger(value.formatVersion) &&
    (value.machineVersion === undefined || Number.isSafeInteger(value.machineVersion)) &&
    (value.level === undefined || isLevel(value.level)) &&
    typeof value.incarnation === 'string' &&
    /^[0-9a-f]{32}$/.test(value.incarnation) &&
    (value.addresses === undefined || isAddresses(value.addresses, value.replicas)) &&
    (value.origin === undefined || (typeof value.origin === 'string' && /^[0-9a-f]{64}$/.test(value.origin)))
  )
}

function isLevel(value: unknown): boolean {
  const { format, machine } = (value ?? {}) as Partial<ClusterVersion>
  return Number.isSafeInteger(format) && Number.isSafeInteger(machine)
}

function isAddresses(value: unknown, replicas: unknown): boolean {
  return Array.isArray(value) && value.length === replicas && value.every((one) => typeof one === 'string')
}

/** Checks, before anything is written, that nobody has used the directory: at most, a restore was not finished. */
async function refuseUsed(path: string): Promise<void> {
  const isEmpty = (name: string) => [LOCK_FOLDER, 'lost+found'].includes(name) || name.startsWith(PREPARED_LOCK_FOLDER)
  const names = await readdir(path)
  const used = names.find((name) => !isEmpty(name))
  if (used === undefined || names.includes(RESTORING)) return
  throw new EpaxosError(ErrorCode.exists, `${path} is not empty: it contains ${used}; restore into a new directory`)
}

async function create(path: string, owner: Owner, kind: JournalKind, origin?: string): Promise<IdentityFile> {
  if (await exists(join(path, JOURNAL))) {
    throw foreign(path, `has a journal but no ${IDENTITY_FILE}: a replica that lost its identity must not vote again`)
  }
  const journal = join(path, NEW_JOURNAL)
  await rm(journal, REMOVE)
  await createJournal(journal, kind)
  const incarnation = randomBytes(16).toString('hex')
  const identity = {
    ...owner,
    ...versionsOf(firstLevel(owner)),
    incarnation,
    ...(origin === undefined ? {} : { origin }),
  }
  await writeIdentity(path, identity)
  return identity
}

/** A joiner takes the level of the cluster, which may be an older one. */
function firstLevel(owner: Owner): ClusterVersion {
  return owner.id === JOINER ? MIN_CLUSTER_VERSION : clusterVersionOf(owner)
}

async function writeIdentity(path: string, identity: IdentityFile): Promise<void> {
  await writeAtomically(join(path, IDENTITY_FILE), `${JSON.stringify(identity, null, 2)}\n`)
}

/** Gives the journal its name, unless it has it. */
async function finishCreation(path: string): Promise<void> {
  if (journalIn(join(path, JOURNAL)) !== null) return
  if (!(await exists(join(path, NEW_JOURNAL)))) {
    const message = `The journal of ${path} is gone: a replica that lost its votes must not vote again`
    throw new EpaxosError(ErrorCode.corrupt, message)
  }
  await rename(join(path, NEW_JOURNAL), join(path, JOURNAL))
  await syncDirectory(path)
}

function compare(path: string, identity: IdentityFile, owner: Owner): void {
  const [needed, known] = [clusterVersionOf(identity), clusterVersionOf(owner)]
  if (!supports(known, needed)) {
    throw foreign(
      path,
      `needs a newer version: one that knows ${clusterVersionText(needed)}, and this one has ${clusterVersionText(known)}`,
    )
  }
  refuseOld(path, identity.formatVersion)
  if (identity.cluster !== owner.cluster) {
    throw foreign(path, `belongs to cluster ${identity.cluster}, not ${owner.cluster}`)
  }
  if (Boolean(identity.otherMachine) !== Boolean(owner.otherMachine)) {
    throw foreign(path, `is that of ${identity.otherMachine ? 'another state machine' : 'a key-value store'}`)
  }
}

function refuseOld(path: string, format: number): void {
  if (format >= OLDEST_MEMBER_FORMAT) return
  const backup = 'make a backup with the version that wrote it, and restore that with this one'
  const between = `run version ${RELEASES[OLDEST_MEMBER_FORMAT]} first, and epaxos upgrade`
  const todo = `${RELEASES[format] === undefined ? backup : between} (docs/upgrade.md)`
  throw foreign(path, `has the old format ${format}, not ${OLDEST_MEMBER_FORMAT}: ${todo}`)
}

async function exists(path: string): Promise<boolean> {
  try {
    await stat(path)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw error
  }
}

function full(path: string, why: string): EpaxosError {
  return new EpaxosError(ErrorCode.diskFull, `The disk of ${path} is full: ${why}`)
}

function unusable(path: string, error: unknown): EpaxosError {
  if (error instanceof EpaxosError) return error
  const noSpace = whyNoSpace(error)
  if (noSpace !== null) return full(path, noSpace)
  const message = `The data directory ${path} cannot be used: ${(error as Error).message}`
  return new EpaxosError(ErrorCode.storage, message, { cause: error })
}

function foreign(path: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.foreignDirectory, `The data directory ${path} ${what}`)
}

const IMPLEMENTATIONS = { file: FileJournal, lmdb: LmdbJournal } as const

/** Which journal is in a folder; null if there is none. */
export function journalIn(path: string): JournalKind | null {
  if (!existsSync(path)) return null
  if (existsSync(join(path, DATA_FILE))) return 'lmdb'
  return hasSegments(path) ? 'file' : null
}

/** Makes an empty journal. Throws an `EpaxosError`: `storage` or `resources`. */
export async function createJournal(path: string, kind: JournalKind): Promise<void> {
  await (await IMPLEMENTATIONS[kind].open(path)).close()
}

/**
 * Opens the journal in a folder, whichever it is.
 *
 * @throws EpaxosError `corrupt`, `storage` if it cannot be read, or `resources` if it cannot be mapped
 */
export async function openJournal(path: string): Promise<DiskJournal> {
  const kind = journalIn(path)
  if (kind === null) throw new EpaxosError(ErrorCode.corrupt, `There is no journal in ${path}`)
  return await IMPLEMENTATIONS[kind].open(path)
}
