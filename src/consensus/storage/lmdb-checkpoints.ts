import { type BigIntStats, existsSync, statSync } from 'node:fs'
import { readdir, rename, rm } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { RootDatabase } from 'lmdb'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { freeAddressSpace } from '../system/limits.ts'
import type { NumberedRecord, RecordFile, RecordFiles } from './checkpoint-format.ts'
import { CheckpointInDoubt, FileCheckpoints } from './checkpoint-store.ts'
import type { CheckpointOrigin, CheckpointStore } from './checkpoints.ts'
import { checkDataFile, recoverDataFile } from './datafile.ts'
import {
  checkAddressSpace,
  committed,
  loadLmdb,
  openEnvironment,
  owned,
  prepareSpace,
  reasonOf,
  storageError,
} from './environment.ts'
import { exists, makeDirectory, statOfSame, syncDirectory } from './files.ts'
import { PENDING_UPGRADE_FILE } from './pending-upgrade.ts'

/** The name prefix of an incomplete checkpoint. */
const UNFINISHED = '.unfinished-'

/**
 * Opens the checkpoints in `directory`, and creates it if it does not exist. Each checkpoint is a separate LMDB
 * environment in its own subdirectory, so the journal writer never waits for it, and removing the subdirectory frees
 * its space at once. A subdirectory is renamed to its number only when the checkpoint is complete.
 *
 * The caller holds the lock of the data directory (lock.ts).
 *
 * @throws EpaxosError `storage` if it cannot be read or created, or `unsupported_platform` if lmdb does not load
 */
export async function openCheckpoints(directory: string): Promise<CheckpointStore> {
  const path = resolve(directory)
  try {
    await loadLmdb()
    makeDirectory(path)
    const names = await readdir(path)
    const unfinished = names.filter((name) => name.startsWith(UNFINISHED) && name !== PENDING_UPGRADE_FILE)
    await Promise.all(unfinished.map((name) => rm(join(path, name), { recursive: true })))
    // A process may have been killed after renaming a checkpoint but before the rename was durable.
    await syncDirectory(path)
    await syncDirectory(dirname(path))
    return new FileCheckpoints(new CheckpointDirectories(path, names), path)
  } catch (error) {
    throw storageError(`failed to open the checkpoints in ${path}`, error)
  }
}

function nameOf({ sender, number }: CheckpointOrigin): string {
  return `received-${sender}-${number}`
}

/** Returns null if the name is not that of a received checkpoint. */
function originOf(name: string): CheckpointOrigin | null {
  const [, sender, number] = /^received-(\d+)-(\d+)$/.exec(name) ?? []
  return sender === undefined ? null : { sender: Number(sender), number: Number(number) }
}

class CheckpointDirectories implements RecordFiles {
  readonly #path: string
  readonly #complete: Set<number>
  /** These count as complete only beside a later checkpoint, so that they are removed like other old ones. */
  readonly #inDoubt: number[] = []
  /** The data file of the unfinished checkpoint. */
  #created: BigIntStats | undefined
  received: CheckpointOrigin | null

  constructor(path: string, names: readonly string[]) {
    this.#path = path
    this.#complete = new Set(names.filter((name) => /^[1-9]\d*$/.test(name)).map(Number))
    this.received = names.map(originOf).find((origin) => origin !== null) ?? null
  }

  get complete(): readonly number[] {
    return [...this.#complete].sort((a, b) => a - b)
  }

  create(number: number): RecordFile {
    return this.#open(`${UNFINISHED}${number}`, 'created')
  }

  open(number: number): RecordFile {
    return this.#open(`${number}`, 'opened')
  }

  openReceived(origin: CheckpointOrigin): RecordFile {
    this.received = origin
    return this.#open(nameOf(origin), 'received')
  }

  #open(name: string, purpose: 'created' | 'opened' | 'received'): RecordFile {
    const path = join(this.#path, name)
    const dataFile = join(path, 'data.mdb')
    let file: Environment | undefined
    try {
      if (purpose !== 'opened') makeDirectory(path)
      const prepare = purpose === 'opened' ? checkDataFile : recoverDataFile
      if (exists(dataFile)) prepare('checkpoint', dataFile)
      else if (purpose === 'opened') throw new EpaxosError(ErrorCode.corrupt, `${dataFile} is missing`)
      file = new Environment(path)
      if (purpose === 'created') this.#created = statSync(dataFile, { bigint: true })
      return file
    } catch (error) {
      void file?.close()
      throw storageError(`checkpoint ${path} cannot be ${purpose}`, error)
    }
  }

  async markComplete(number: number): Promise<void> {
    let isIntact = false
    try {
      await syncDirectory(this.#unfinished(number))
      await statOfSame(join(this.#unfinished(number), 'data.mdb'), this.#created as BigIntStats)
      isIntact = true
      await rename(this.#unfinished(number), this.#finished(number))
      await syncDirectory(this.#path)
      for (const named of [...this.#inDoubt.splice(0), number]) this.#complete.add(named)
    } catch (error) {
      const failure = storageError(`failed to finish checkpoint ${this.#finished(number)}`, error)
      if (!isIntact || existsSync(this.#unfinished(number))) throw failure
      this.#inDoubt.push(number)
      throw new CheckpointInDoubt(failure.code, failure.message, { cause: error })
    }
  }

  async remove(number: number): Promise<void> {
    const path = this.#complete.delete(number) ? this.#finished(number) : this.#unfinished(number)
    await rm(path, { recursive: true }).catch(() => {})
  }

  async removeReceived(): Promise<void> {
    const origin = this.received
    this.received = null
    if (origin !== null) await rm(join(this.#path, nameOf(origin)), { recursive: true }).catch(() => {})
  }

  #unfinished(number: number): string {
    return join(this.#path, `${UNFINISHED}${number}`)
  }

  #finished(number: number): string {
    return join(this.#path, `${number}`)
  }
}

class Environment implements RecordFile {
  readonly #path: string
  readonly #records: RootDatabase<Uint8Array, number>
  #closing: Promise<void> | null = null

  constructor(path: string) {
    checkAddressSpace('a checkpoint', freeAddressSpace())
    this.#path = path
    this.#records = openEnvironment(path)
  }

  async write(records: readonly NumberedRecord[]): Promise<void> {
    try {
      prepareSpace(
        this.#path,
        records.reduce((sum, { record }) => sum + record.length, 0),
      )
      // All writes of one turn form one transaction.
      const writes = records.map(({ key, record }) => this.#records.put(key, record))
      await committed(this.#records, writes)
    } catch (error) {
      throw storageError(`failed to write checkpoint ${this.#path}`, await reasonOf(error))
    }
  }

  read(key: number): Uint8Array | null {
    // Closing the environment unmaps LMDB's memory, so no read may follow.
    if (this.#closing !== null) throw new EpaxosError(ErrorCode.closed, `checkpoint ${this.#path} is closed`)
    try {
      const record = this.#records.get(key)
      return record ? owned(record) : null
    } catch (error) {
      throw storageError(`failed to read checkpoint ${this.#path}`, error)
    }
  }

  get last(): number {
    for (const key of this.#records.getKeys({ reverse: true, limit: 1 })) return key
    return -1
  }

  close(): Promise<void> {
    this.#closing ??= this.#records.close()
    return this.#closing
  }
}
