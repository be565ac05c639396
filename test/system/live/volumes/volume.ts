import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { statfsSync } from 'node:fs'

export const MIB = 2 ** 20

export type FileSystem = 'tmpfs' | 'ext4' | 'xfs'

/** A file system in a mount namespace of its own. It outlives a replica, and never the test. */
export class Volume {
  readonly #fileSystem: FileSystem
  readonly #path: string
  readonly #holder: ChildProcess

  static async mount(fileSystem: FileSystem, path: string, bytes: number): Promise<Volume> {
    const user = fileSystem === 'tmpfs' ? ['--user', '--map-root-user'] : []
    const holder = spawn('unshare', [...user, '--mount', 'sh', '-c', 'echo && exec cat'])
    await once(holder.stdout, 'data')
    const volume = new Volume(fileSystem, path, holder)
    const mount =
      fileSystem === 'tmpfs'
        ? 'mount -t tmpfs -o size=$1 none "$0"'
        : `truncate -s $1 "$0.img" && mkfs.${fileSystem} -q "$0.img" && mount -o loop "$0.img" "$0"`
    volume.#run(`mkdir "$0" && ${mount} && rm -rf "$0/lost+found"`, bytes)
    return volume
  }

  private constructor(fileSystem: FileSystem, path: string, holder: ChildProcess) {
    this.#fileSystem = fileSystem
    this.#path = path
    this.#holder = holder
  }

  /** The prefix of a command line that sees the volume. */
  get prefix(): [string, ...string[]] {
    const user = this.#fileSystem === 'tmpfs' ? ['--user', '--preserve-credentials'] : []
    return ['nsenter', '--target', `${this.#holder.pid}`, ...user, '--mount']
  }

  get freeBytes(): number {
    const { bavail, bsize } = statfsSync(`/proc/${this.#holder.pid}/root${this.#path}`)
    return bavail * bsize
  }

  /** Enlarges a volume with XFS while it is mounted. */
  enlarge(bytes: number): void {
    this.#run('truncate -s $1 "$0.img" && losetup -c $(findmnt -no SOURCE "$0") && xfs_growfs "$0"', bytes)
  }

  unmount(): void {
    this.#holder.kill()
  }

  /** Runs a shell script with the path as `$0`, and `bytes` as `$1`. */
  #run(script: string, bytes: number): void {
    const [program, ...args] = this.prefix
    execFileSync(program, [...args, 'sh', '-c', script, this.#path, `${bytes}`], { stdio: 'pipe' })
  }
}
