/**
 * Measures the CPU usage of each of three idle replicas, in percent of a core. Needs Linux. `BENCH_PROGRAM` selects
 * another build to compare with.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { startReplicas } from './replicas.ts'

/** JIT compilation and startup work take a few seconds. */
const SETTLE_MS = 10_000
const SPAN_MS = 30_000

const replicas = await startReplicas()
try {
  await pause(SETTLE_MS)
  const pids = replicas.pids()
  const before = pids.map(cpuMs)
  const startedAt = performance.now()
  await pause(SPAN_MS)
  const spanMs = performance.now() - startedAt
  const shares = pids.map((pid, id) => `${((100 * (cpuMs(pid) - (before[id] as number))) / spanMs).toFixed(2)} %`)
  console.log(`CPU of an idle replica, of one core: ${shares.join(', ')}`)
} finally {
  await replicas.end()
}
process.exit(0)

/** Returns the CPU time of all live threads. */
function cpuMs(pid: number): number {
  const folder = `/proc/${pid}/task`
  const times = readdirSync(folder).map((task) =>
    Number(readFileSync(`${folder}/${task}/schedstat`, 'utf8').split(' ')[0]),
  )
  return times.reduce((sum, ns) => sum + ns / 1e6, 0)
}
