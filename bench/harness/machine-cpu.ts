import { cpus } from 'node:os'

export interface CpuSample {
  readonly atMs: number
  /** How long the average core has been busy. */
  readonly busyMs: number
}

/** Counts busy time instead of idle time, because on Linux the latter omits waits for the disk. */
export function cpuSample(): CpuSample {
  const cores = cpus()
  const totalMs = cores.reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0)
  return { atMs: performance.now(), busyMs: totalMs / cores.length }
}

/** Returns the use of all cores by all processes between two samples, or null if the system reports none. */
export function cpuPercent(first: CpuSample, last: CpuSample): number | null {
  const share = (last.busyMs - first.busyMs) / (last.atMs - first.atMs)
  return share > 0 ? Math.min(100, Math.round(100 * share)) : null
}
