/**
 * Measures how a recovering replica affects commands. One of three is killed, the others execute `BENCH_COMMANDS`
 * commands (1,000,000), and it restarts under load. It is killed once more while it catches up. Prints the throughput
 * and CPU time per command of the two others before, during and after the catch-up.
 *
 * Each of them has `BENCH_OUTSTANDING` commands in flight (500), which saturates two cores, so the third replica takes
 * CPU time from them. `BENCH_RATE` sets a fixed number of puts per second instead, over 100,000 keys.
 */

import { setTimeout as pause } from 'node:timers/promises'
import { CommandMaker, Lane, Latencies } from '../../src/cli/bench/load.ts'
import { cpuMicros } from '../../src/cli/bench/run.ts'
import { Connection } from '../../src/client/connection/connection.ts'
import { sized } from '../harness/part.ts'
import { startReplicas } from '../harness/replicas.ts'
import { SteadyLoad } from '../harness/steady-load.ts'
import { printFigures } from '../harness/table.ts'

const COMMANDS = Number(process.env.BENCH_COMMANDS ?? sized(1_000_000, 10_000))
const OUTSTANDING = Number(process.env.BENCH_OUTSTANDING ?? 500)
const RATE = Number(process.env.BENCH_RATE ?? 0)
const KEYS = 100_000
const MEASURED_MS = sized(5000, 500)
const POLL_MS = 20
const SILENCE_MS = 300_000
const VICTIM = 2

/** A load on one replica. */
interface Load {
  readonly done: () => number
  readonly stop: () => unknown
}

interface Rate {
  readonly perSecond: number
  /** The CPU time per command of the two surviving replicas, in microseconds. */
  readonly cpuPerCommand: number
}

const subject = await startReplicas()
try {
  const others = subject.urls.filter((_, id) => id !== VICTIM)
  const loads = await Promise.all(others.map(RATE > 0 ? steady : closedLoop))
  const done = () => loads.reduce((sum, load) => sum + load.done(), 0)
  await pause(MEASURED_MS)
  await subject.kill(VICTIM)
  const away = done()
  while (done() < away + COMMANDS) await pause(POLL_MS)
  const before = await rate(done, pause(MEASURED_MS))
  const firstMs = await interrupted()
  const startedAt = performance.now()
  const during = await rate(done, subject.start(VICTIM))
  const catchUpMs = performance.now() - startedAt
  const after = await rate(done, pause(MEASURED_MS))
  await Promise.all(loads.map((load) => load.stop()))
  printFigures({
    'commands while it was down': done() - away,
    'commands/s with two replicas': Math.round(before.perSecond),
    'killed while it caught up, ms after its start': Math.round(firstMs),
    'restart until ready, ms': Math.round(catchUpMs),
    'commands/s while it catches up': Math.round(during.perSecond),
    'of before, %': Math.round((100 * during.perSecond) / before.perSecond),
    'commands/s with three replicas': Math.round(after.perSecond),
    'CPU of the others, us per command: before, while it catches up, after': [before, during, after]
      .map(({ cpuPerCommand }) => cpuPerCommand.toFixed(1))
      .join(', '),
  })
} finally {
  await subject.end()
}
process.exit(0)

async function closedLoop(url: string, at: number): Promise<Load> {
  const connection = await Connection.open(url, { silenceMs: SILENCE_MS })
  const maker = new CommandMaker({ keySize: 8, valueSize: 100, conflicts: 0, lane: at, lanes: 2 })
  const lane = new Lane({ connection, maker, latencies: new Latencies(), session: `catch-up-${at}` })
  lane.start(OUTSTANDING)
  return { done: () => lane.counts.done, stop: () => lane.stop() }
}

async function steady(url: string): Promise<Load> {
  const load = new SteadyLoad(url, RATE / 2, { keys: KEYS })
  return { done: () => load.done, stop: () => load.stop() }
}

async function rate(done: () => number, until: Promise<unknown>): Promise<Rate> {
  const pids = subject.pids().filter((_, id) => id !== VICTIM)
  const [from, startedAt, cpu] = [done(), performance.now(), cpuMicros(pids)]
  await until
  const count = done() - from
  return {
    perSecond: (count * 1000) / (performance.now() - startedAt),
    cpuPerCommand: (cpuMicros(pids) - cpu) / count,
  }
}

/** Kills the replica half a second after it starts listening; returns the ms since its start. */
async function interrupted(): Promise<number> {
  const startedAt = performance.now()
  // This run never becomes ready.
  subject.start(VICTIM).catch(() => {})
  while (!(await isListening(subject.urls[VICTIM] as string))) await pause(POLL_MS)
  await pause(500)
  await subject.kill(VICTIM)
  return performance.now() - startedAt
}

async function isListening(url: string): Promise<boolean> {
  return fetch(`${url}/livez`).then(
    () => true,
    () => false,
  )
}
