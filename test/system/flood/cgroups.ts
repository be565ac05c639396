/**
 * Real cgroups for replicas. They are children of the cgroup of this process. With v2, that one must already delegate
 * the memory controller.
 */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'

/** The default period of a CPU quota. */
const PERIOD_US = 100_000

/** Values by file name. Only the first file must exist. */
type Settings = Readonly<Record<string, number>>

export class Cgroup {
  readonly #folder: string

  /** Returns null if this process may not limit the memory of a child cgroup. */
  static withMemory(name: string, limitBytes: number): Cgroup | null {
    const v1 = { 'memory.limit_in_bytes': limitBytes, 'memory.swappiness': 0 }
    return Cgroup.#create(name, 'memory', v1, { 'memory.max': limitBytes, 'memory.swap.max': 0 })
  }

  /** Returns null if this process may not set the CPU quota of a child cgroup. */
  static withCores(name: string, cores: number): Cgroup | null {
    const quotaUs = Math.round(cores * PERIOD_US)
    return Cgroup.#create(name, 'cpu', { 'cpu.cfs_quota_us': quotaUs }, { 'cpu.max': quotaUs })
  }

  static #create(name: string, controller: string, v1Settings: Settings, v2Settings: Settings): Cgroup | null {
    const groups = existsSync('/proc/self/cgroup') ? readFileSync('/proc/self/cgroup', 'utf8') : ''
    const v1 = new RegExp(`^\\d+:${controller}(?:,\\w+)?:(.*)$`, 'm').exec(groups)?.[1]
    const v2 = /^0::(.*)$/m.exec(groups)?.[1]
    if (v1 === undefined && v2 === undefined) return null
    const folder = `/sys/fs/cgroup${v1 === undefined ? v2 : `/${controller}${v1}`}/${name}`
    try {
      mkdirSync(folder)
      for (const [at, [file, value]] of Object.entries(v1 === undefined ? v2Settings : v1Settings).entries()) {
        // Opening with `r+` never creates a file, so a folder that is not a cgroup fails too.
        if (at === 0 || existsSync(`${folder}/${file}`)) writeFileSync(`${folder}/${file}`, `${value}`, { flag: 'r+' })
      }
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

  add(pid: number): void {
    writeFileSync(`${this.#folder}/cgroup.procs`, `${pid}`)
  }

  /** Moves a process back to the cgroup of this process. */
  release(pid: number): void {
    writeFileSync(`${this.#folder}/../cgroup.procs`, `${pid}`)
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
