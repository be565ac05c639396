/** Real memory cgroups for the replicas of a flood. They are children of the cgroup of this process. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'

export class Cgroup {
  readonly #folder: string

  /** Returns null if this process may not limit the memory of a child cgroup. */
  static create(name: string, limitBytes: number): Cgroup | null {
    const groups = existsSync('/proc/self/cgroup') ? readFileSync('/proc/self/cgroup', 'utf8') : ''
    const v1 = /^\d+:memory:(.*)$/m.exec(groups)?.[1]
    const v2 = /^0::(.*)$/m.exec(groups)?.[1]
    if (v1 === undefined && v2 === undefined) return null
    const folder = `/sys/fs/cgroup${v1 === undefined ? v2 : `/memory${v1}`}/${name}`
    // Opening with `r+` never creates a file, so a folder that is not a cgroup fails too.
    const set = (file: string, value: number) => writeFileSync(`${folder}/${file}`, `${value}`, { flag: 'r+' })
    try {
      mkdirSync(folder)
      set(v1 === undefined ? 'memory.max' : 'memory.limit_in_bytes', limitBytes)
      const swap = v1 === undefined ? 'memory.swap.max' : 'memory.swappiness'
      if (existsSync(`${folder}/${swap}`)) set(swap, 0)
      return new Cgroup(folder)
    } catch {
      if (existsSync(folder)) rmdirSync(folder)
      return null
    }
  }

  private constructor(folder: string) {
    this.#folder = folder
  }

  /** The words before a command line that run it in this cgroup, as the same process. */
  get prefix(): string[] {
    return ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.#folder]
  }

  /** Its processes must have ended. */
  remove(): void {
    rmdirSync(this.#folder)
  }
}

/** The resident anonymous memory of a process, which the kernel cannot reclaim without swap; 0 if it has ended. */
export function anonymousBytes(pid: number): number {
  try {
    return 1024 * Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0)
  } catch {
    return 0
  }
}
