import { closeSync, constants, openSync, readFileSync, unlinkSync, writeSync } from 'node:fs'
import { join } from 'node:path'

const NAME = 'attempts'

/** An instance whose execution has started, and has not finished. */
export interface UnfinishedInstance {
  readonly epoch: number
  /** The instance, as `row.slot`. */
  readonly instance: string
  /** How many processes ended while they executed it. One that is executing it right now counts too. */
  readonly attempts: number
  /** A description of the command that was executing; empty after the first attempt. */
  readonly command: string
}

/**
 * The file of a data directory that lists unfinished instances, as JSON in its first line. It is overwritten in place
 * and never synced: it must outlive a process, but not a power loss, and no guarantee depends on it.
 */
export class AttemptsFile {
  readonly #path: string
  #descriptor: number | null = null

  constructor(directory: string) {
    this.#path = join(directory, NAME)
  }

  /** Returns the unfinished instances of an epoch; none if the file is missing, unreadable or corrupt. */
  read(epoch: number): UnfinishedInstance[] {
    try {
      const [line = ''] = readFileSync(this.#path, 'utf8').split('\n', 1)
      const listed: Partial<UnfinishedInstance>[] = JSON.parse(line)
      return listed.filter(isComplete).filter((one) => one.epoch === epoch)
    } catch {
      return []
    }
  }

  /** Replaces the list with one system call. Throws the error of the file system. */
  write(instances: readonly UnfinishedInstance[]): void {
    this.#descriptor ??= openSync(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o600)
    writeSync(this.#descriptor, `${JSON.stringify(instances)}\n`, 0)
  }

  /** Closes the file, and removes it unless `keep` is true. Never throws. */
  close(keep: boolean): void {
    const descriptor = this.#descriptor
    this.#descriptor = null
    try {
      if (descriptor !== null) closeSync(descriptor)
      if (!keep) unlinkSync(this.#path)
    } catch {
      // The file does not exist, or the disk is read-only.
    }
  }
}

function isComplete(value: Partial<UnfinishedInstance>): value is UnfinishedInstance {
  return typeof value.instance === 'string' && Number.isSafeInteger(value.attempts) && typeof value.command === 'string'
}
