import { closeSync, openSync, readFileSync } from 'node:fs'
import { devNull } from 'node:os'

/** The limits of this process (`ulimit`). Infinity if there is no limit, or if the system does not say. */

/** With a lower limit, peers that connect at the same time would evict each other. */
const MIN_UNAUTHENTICATED = 8

/** No replica starts with fewer file descriptors. Running out of them at startup causes misleading errors. */
export const MIN_DESCRIPTORS = 128

/** The maximum number of open files and sockets. Finding it needs a free descriptor. */
export function descriptorLimit(): number {
  return procLimit('Max open files') ?? descriptorsOfShell()
}

/**
 * How many descriptors unauthenticated connections on one port may use, at most `wanted`. This keeps descriptors
 * available for peers and files.
 */
export function descriptorsForUnauthenticated(wanted: number, limit = descriptorLimit()): number {
  return Math.min(wanted, Math.max(MIN_UNAUTHENTICATED, Math.floor(limit / 8)))
}

/** Whether the process, or the system, has no descriptor left at this moment. Takes some microseconds. */
export function descriptorsAreOut(): boolean {
  try {
    closeSync(openSync(devNull, 'r'))
    return false
  } catch (error) {
    return isOutOfDescriptors(error)
  }
}

/** Whether an error says that the process, or the system, has no descriptor left. */
export function isOutOfDescriptors(error: unknown): boolean {
  return ['EMFILE', 'ENFILE'].includes((error as NodeJS.ErrnoException).code ?? '')
}

/** How many bytes of address space the process may still map. */
export function freeAddressSpace(): number {
  const limit = procLimit('Max address space')
  if (limit === null || limit === Number.POSITIVE_INFINITY) return Number.POSITIVE_INFINITY
  const [, used] = /^VmSize:\s+(\d+) kB$/m.exec(readProc('status')) ?? []
  return limit - Number(used ?? 0) * 1024
}

/** The soft limit of this name on Linux; null on other systems. */
function procLimit(name: string): number | null {
  const line = readProc('limits')
    .split('\n')
    .find((line) => line.startsWith(name))
  const [soft] = line?.slice(name.length).trim().split(/\s+/) ?? []
  if (soft === undefined) return null
  return soft === 'unlimited' ? Number.POSITIVE_INFINITY : Number(soft)
}

/** Empty if the file does not exist, as on all systems except Linux. */
function readProc(file: string): string {
  try {
    return readFileSync(`/proc/self/${file}`, 'utf8')
  } catch {
    return ''
  }
}

let limitOfShell: number | undefined

/** Asks a shell, once. Node's diagnostic report has the limit too, but blocks on a reverse lookup for each socket. */
function descriptorsOfShell(): number {
  if (process.platform === 'win32') return Number.POSITIVE_INFINITY
  try {
    const { execSync } = process.getBuiltinModule('node:child_process')
    limitOfShell ??= Number(execSync('ulimit -n')) || Number.POSITIVE_INFINITY
  } catch {
    // The process may not start others, or has no descriptor left.
  }
  return limitOfShell ?? Number.POSITIVE_INFINITY
}
