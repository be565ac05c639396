import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { statfsSync } from 'node:fs'

export const MIB = 2 ** 20

/** The shell commands that mount a file system of `$1` bytes at `$0`, and that enlarge it while it is mounted. */
const FILE_SYSTEMS = {
  tmpfs: { mount: 'mount -t tmpfs -o size=$1 none "$0"', enlarge: 'mount -o remount,size=$1 "$0"' },
  ext4: onLoopDevice('mkfs.ext4', 'resize2fs'),
  xfs: onLoopDevice('mkfs.xfs', 'xfs_growfs'),
}

export type FileSystem = keyof typeof FILE_SYSTEMS

function onLoopDevice(make: string, grow: string) {
  const resize = 'truncate -s $1 "$0.img"'
  return {
    mount: `${resize} && ${make} -q "$0.img" && mount -o loop "$0.img" "$0" && rm -rf "$0/lost+found"`,
    enlarge: `${resize} && device=$(findmnt -no SOURCE "$0") && losetup -c $device && ${grow} $device`,
  }
}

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
    volume.#run(`mkdir "$0" && ${FILE_SYSTEMS[fileSystem].mount}`, bytes)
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

  enlarge(bytes: number): void {
    this.#run(FILE_SYSTEMS[this.#fileSystem].enlarge, bytes)
  }

  unmount(): void {
    this.#holder.kill()
  }

  #run(script: string, bytes: number): void {
    const [program, ...args] = this.prefix
    execFileSync(program, [...args, 'sh', '-c', script, this.#path, `${bytes}`], { stdio: 'pipe' })
  }
}
