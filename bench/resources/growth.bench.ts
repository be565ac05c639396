/**
 * Checks whether the memory and disk usage of real replicas plateau: three processes with fsync handle `BENCH_RATE`
 * puts per second (5,000) over `BENCH_KEYS` keys (100,000) for `BENCH_MINUTES` minutes (10). Prints each replica's
 * usage every minute. In the middle of each minute one of them is killed and restarted.
 */

import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { sized } from '../harness/part.ts'
import { startReplicas } from '../harness/replicas.ts'
import { SteadyLoad } from '../harness/steady-load.ts'

const RATE = Number(process.env.BENCH_RATE ?? 5000)
const KEYS = Number(process.env.BENCH_KEYS ?? 100_000)
const MINUTES = Number(process.env.BENCH_MINUTES ?? sized(10, 1))
const HALF_MINUTE_MS = sized(30_000, 1000)
const MIB = 2 ** 20

const subject = await startReplicas()
const { urls } = subject
try {
  const loads = urls.map((url) => new SteadyLoad(url, RATE / urls.length, { keys: KEYS }))
  const sum = (of: 'done' | 'failed') => loads.reduce((total, load) => total + load[of], 0)
  console.log('minute  puts done  others  | per replica: memory MiB / disk MiB | restart until ready, ms')
  for (let minute = 1; minute <= MINUTES; minute++) {
    await pause(HALF_MINUTE_MS)
    const id = minute % urls.length
    await subject.kill(id)
    const restartMs = await subject.start(id)
    await pause(Math.max(0, HALF_MINUTE_MS - restartMs))
    const sizes = subject.pids().map((pid, at) => `${memoryOf(pid)} / ${sizeOf(join(subject.folder, `${at}`))}`)
    console.log(`${minute}  ${sum('done')}  ${sum('failed')}  | ${sizes.join('  ')} | ${Math.round(restartMs)}`)
  }
  await Promise.all(loads.map((load) => load.stop()))
} finally {
  await subject.end()
}
process.exit(0)

function memoryOf(pid: number): number {
  const [, kib = '0'] = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? []
  return Math.round((Number(kib) * 1024) / MIB)
}

/** Returns the allocated size of the files in MiB; LMDB's files are sparse. */
function sizeOf(folder: string): number {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
  const bytes = files.reduce((sum, { parentPath, name }) => sum + 512 * statSync(join(parentPath, name)).blocks, 0)
  return Math.round(bytes / MIB)
}
