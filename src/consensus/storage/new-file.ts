import { randomBytes } from 'node:crypto'
import { type FileHandle, link, lstat, open, rename, unlink } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { sync, syncDirectory, UNFINISHED } from './files.ts'
import { whyNoSpace } from './space.ts'

/** File systems without hard links return one of these codes. */
const NO_LINKS = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS'])

/**
 * A file that gets its final name only once it is completely written and synced. It never replaces an existing file. A
 * killed process leaves behind a temporary file whose name starts with {@link UNFINISHED}.
 */
export class NewFile {
  readonly path: string
  readonly unfinished: string
  readonly #handle: FileHandle

  private constructor(path: string, unfinished: string, handle: FileHandle) {
    this.path = path
    this.unfinished = unfinished
    this.#handle = handle
  }

  /** @throws EpaxosError `exists`, `storage`, or `disk_full` */
  static async create(name: string): Promise<NewFile> {
    const path = resolve(name)
    const unfinished = join(dirname(path), `${UNFINISHED}${basename(path)}-${randomBytes(6).toString('hex')}`)
    return await storing(path, async () => {
      await refuseExisting(path)
      return new NewFile(path, unfinished, await open(unfinished, 'wx', 0o600))
    })
  }

  async write(bytes: Uint8Array): Promise<void> {
    await storing(this.path, () => this.#handle.writeFile(bytes))
  }

  /**
   * Syncs the file and gives it its final name. `check` may read it under its temporary name, and throws to prevent
   * that.
   *
   * @throws EpaxosError what `check` throws, `exists`, `storage`, or `disk_full`: abandon it then
   */
  async finish(check: (unfinished: string) => Promise<void> = async () => {}): Promise<void> {
    await storing(this.path, () => sync(this.#handle))
    await this.#handle.close()
    await check(this.unfinished)
    await storing(this.path, async () => {
      try {
        await link(this.unfinished, this.path)
        await unlink(this.unfinished)
      } catch (error) {
        if (!NO_LINKS.has((error as NodeJS.ErrnoException).code ?? '')) throw error
        await refuseExisting(this.path)
        await rename(this.unfinished, this.path)
      }
      await syncDirectory(dirname(this.path))
    })
  }

  /** Removes what was written. Never rejects. */
  async abandon(): Promise<void> {
    await this.#handle.close().catch(() => {})
    await unlink(this.unfinished).catch(() => {})
  }
}

async function refuseExisting(path: string): Promise<void> {
  const isFree = await lstat(path).then(
    () => false,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return true
      throw error
    },
  )
  if (!isFree) throw exists(path)
}

function exists(path: string): EpaxosError {
  return new EpaxosError(ErrorCode.exists, `${path} already exists and was not overwritten`)
}

/** Runs the operation, converting file system errors to `EpaxosError`. */
async function storing<T>(path: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (error instanceof EpaxosError) throw error
    const { code, message } = error as NodeJS.ErrnoException
    if (code === 'EEXIST') throw exists(path)
    const noSpace = whyNoSpace(error)
    const kind = noSpace === null ? ErrorCode.storage : ErrorCode.diskFull
    // Strip the system call from the message, because it names the temporary file.
    const why = noSpace ?? message.replace(/, \w+ '.*$/s, '')
    throw new EpaxosError(kind, `failed to write ${path}: ${why}`, { cause: error })
  }
}
