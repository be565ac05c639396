/**
 * Compares the CPU time per write of a replica that serves idle watches with that of a replica without watches. Both
 * clusters get the same writes at the same time, so that a drift in the speed of the machine cancels out.
 * The mean includes the response that each watch gets every 5 s. The median leaves it out only if most writes overlap
 * with no response, so a run needs hundreds of writes. This needs Linux.
 */

import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { type Client, connect } from '../../src/client/index.ts'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { sized } from '../harness/part.ts'
import { type Replicas, startReplicas } from '../harness/replicas.ts'

/** With `MEMBERS=1`, a write is cheaper, and a busy machine disturbs less. */
const MEMBERS = Number(process.env.MEMBERS ?? 3)
const WATCHES = sized(5000, 50)
const RUNS = sized(5, 1)
const RUN_MS = sized(10_000, 500)

const clusters: Replicas[] = []
const clients: Client[] = []

const sum = (values: number[]) => values.reduce((a, b) => a + b, 0)
const median = (values: number[]) => quantile(values, 0.5)

/** The CPU time of all threads of a process, in ms. Unlike `stat`, `schedstat` is precise enough for one write. */
function preciseCpuMs(pid: number): number {
  const nanosOf = (thread: string) =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1'), 10)
  return sum(readdirSync(`/proc/${pid}/task`).map(nanosOf)) / 1e6
}

/** Returns the CPU ms of each write of one run, at the first replica of each cluster. */
async function measure(): Promise<{ watched: number[]; plain: number[] }> {
  const read = () => clusters.map(({ pids }) => preciseCpuMs(pids()[0] as number)) as [number, number]
  const watched: number[] = []
  const plain: number[] = []
  let before = read()
  for (const endMs = performance.now() + RUN_MS; performance.now() < endMs;) {
    await Promise.all(clients.map((client) => client.put(`key/${plain.length}/written`, 'value')))
    const after = read()
    watched.push(after[0] - before[0])
    plain.push(after[1] - before[1])
    before = after
  }
  return { watched, plain }
}

try {
  while (clusters.length < 2) clusters.push(await startReplicas({}, { replicas: MEMBERS }))
  for (const { urls } of clusters) clients.push(await connect(urls.slice(0, 1)))
  const watches = Array.from({ length: WATCHES }, (_, i) => (clients[0] as Client).watch(`key/${i}/idle`))
  for (const watch of watches) void watch[Symbol.asyncIterator]().next()
  while (watches.some(({ token }) => token === '')) await pause(100)
  // The first run warms up the replicas.
  await measure()
  for (let run = 0; run < RUNS; run++) {
    const { watched, plain } = await measure()
    const [medians, means] = [median, sum].map((of) => (of(watched) / of(plain)).toFixed(2))
    const base = `${plain.length} writes of ${median(plain).toFixed(2)} ms`
    console.log(`${base}: with ${WATCHES} watches, ${medians} times the median and ${means} times the mean`)
  }
} finally {
  await Promise.all(clients.map((client) => client.close()))
  await Promise.all(clusters.map((cluster) => cluster.end()))
}
