import { readFileSync } from 'node:fs'
import { isAvailable } from './requirements.ts'

/** Whether the process runs. A zombie does not; without /proc it cannot be told from a running process. */
export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0)
    if (!isAvailable('/proc')) return true
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    return !stat.slice(stat.lastIndexOf(')') + 2).startsWith('Z')
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/** The CPU time of all threads of a process so far, in ms. It needs /proc. */
export function cpuMs(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return 10 * (Number(fields[11]) + Number(fields[12]))
}
