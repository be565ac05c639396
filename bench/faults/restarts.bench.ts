/**
 * Measures how long a killed replica takes to serve clients again while its cluster is under load: three processes with
 * fsync handle `BENCH_RATE` puts per second (5,000) over `BENCH_KEYS` keys (100,000). After half a minute they are
 * killed and restarted in turn, `BENCH_RESTARTS` times (12), at random times between two checkpoints.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { startReplicas } from '../harness/replicas.ts'
import { SteadyLoad } from '../harness/steady-load.ts'

const RATE = Number(process.env.BENCH_RATE ?? 5000)
const KEYS = Number(process.env.BENCH_KEYS ?? 100_000)
const RESTARTS = Number(process.env.BENCH_RESTARTS ?? 12)

const subject = await startReplicas()
const { urls } = subject
try {
  const loads = urls.map((url) => new SteadyLoad(url, RATE / urls.length, { keys: KEYS }))
  await pause(30_000)
  const took: number[] = []
  for (let i = 0; i < RESTARTS; i++) {
    await pause(4000 + Math.random() * 6000)
    await subject.kill(i % urls.length)
    took.push(Math.round(await subject.start(i % urls.length)))
  }
  console.log(`${RATE} puts a second over ${KEYS} keys; ms until ready: ${took.sort((a, b) => a - b).join(' ')}`)
  await Promise.all(loads.map((load) => load.stop()))
} finally {
  await subject.end()
}
process.exit(0)
