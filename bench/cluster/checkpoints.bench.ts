/**
 * Measures how checkpoints affect commands, with puts at a fixed rate against a single replica with fsync: latency
 * during and between checkpoints, the longest turn of the event loop, and the restart time. `BENCH_KEYS` is the number
 * of keys (100,000), `BENCH_RATE` the puts per second (2,000), and `BENCH_CHECKPOINTS` the number of checkpoints to
 * wait for (3).
 */

import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { Connection } from '../../src/client/connection/connection.ts'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import { putCommand } from '../../src/store/encoding/commands.ts'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { sized } from '../harness/part.ts'
import { printFigures } from '../harness/table.ts'

const KEYS = Number(process.env.BENCH_KEYS ?? sized(100_000, 1000))
const RATE = Number(process.env.BENCH_RATE ?? 2000)
const CHECKPOINTS = Number(process.env.BENCH_CHECKPOINTS ?? sized(3, 1))
const VALUE_BYTES = 100
/** Longer values in the puts that are measured, so that the next checkpoint is soon due. */
const NEW_VALUE_BYTES = 1000
const FILL_GROUP = 500
const TICK_MS = 2
const SILENCE_MS = 300_000

interface Message {
  readonly kind: 'ready' | 'checkpoint' | 'turns'
  readonly at: number
  readonly ms: number
  readonly bytes: number
  readonly longestMs: number
  readonly longestRunMs: number
  readonly cpuMs: number
}

const folder = mkdtempSync(join(tmpdir(), 'epaxos-bench-'))
const ports = await freePortRange(2)
const checkpoints: Message[] = []
let child = await start()
try {
  await fill()
  await turns()
  const before = checkpoints.length
  const samples = await paced(before + CHECKPOINTS)
  const { longestMs, longestRunMs } = await turns()
  const measured = checkpoints.slice(before)
  const within = ({ at }: Sample) => measured.some((c) => at >= c.at - c.ms && at <= c.at)
  const during = samples.filter(within)
  const without = samples.filter((sample) => !within(sample))
  printFigures({
    keys: KEYS,
    'puts per second': RATE,
    checkpoints: measured.length,
    'MiB of a checkpoint': round((measured.at(-1)?.bytes ?? 0) / 2 ** 20),
    'ms to write one': measured.map(({ ms }) => ms).join(', '),
    'p50 / p99 / p99.9 ms without': quantiles(without),
    'p50 / p99 / p99.9 ms while one is written': quantiles(during),
    'p99 ratio': round(latencyAt(during, 0.99) / latencyAt(without, 0.99)),
    'longest turn, ms': round(longestMs),
    'excluding waits for a core': round(longestRunMs),
    'restart until ready, ms': await restart(),
  })
} finally {
  child.process.kill('SIGKILL')
  rmSync(folder, { recursive: true, force: true })
}
process.exit(0)

interface Sample {
  readonly at: number
  readonly ms: number
}

async function start(): Promise<{ process: ChildProcess; ready: string }> {
  const script = join(import.meta.dirname, 'checkpoints-replica.ts')
  const args = [join(folder, 'data'), `${ports}`, `${ports + 1}`]
  const process = fork(script, args)
  process.on('message', (message: Message) => {
    if (message.kind === 'checkpoint') checkpoints.push(message)
  })
  for (;;) {
    const [message] = (await once(process, 'message')) as [Message]
    if (message.kind === 'ready')
      return { process, ready: `${Math.round(message.ms)} (CPU: ${Math.round(message.cpuMs)})` }
  }
}

async function restart(): Promise<string> {
  const ended = once(child.process, 'exit')
  child.process.kill('SIGKILL')
  await ended
  child = await start()
  return child.ready
}

async function turns(): Promise<Message> {
  child.process.send('turns')
  for (;;) {
    const [message] = (await once(child.process, 'message')) as [Message]
    if (message.kind === 'turns') return message
  }
}

function connect(): Promise<Connection> {
  return Connection.open(`ws://127.0.0.1:${ports + 1}`, { silenceMs: SILENCE_MS })
}

async function fill(): Promise<void> {
  const connection = await connect()
  const value = new Uint8Array(VALUE_BYTES)
  for (let first = 0; first < KEYS;) {
    const turn: Promise<void>[] = []
    for (let i = 0; i < 4 && first < KEYS; i++, first += FILL_GROUP) {
      const commands = Array.from({ length: FILL_GROUP }, (_, k) => putCommand(`key ${first + k}`, value))
      turn.push(new Promise((done) => connection.send(encodeGroup(commands), () => done())))
    }
    await Promise.all(turn)
  }
  connection.close()
}

/** Puts at the fixed rate until there are `enough` checkpoints. */
async function paced(enough: number): Promise<Sample[]> {
  const connection = await connect()
  const samples: Sample[] = []
  const value = new Uint8Array(NEW_VALUE_BYTES)
  const startedAt = performance.now()
  for (let sent = 0; checkpoints.length < enough; await pause(TICK_MS)) {
    const due = Math.floor(((performance.now() - startedAt) / 1000) * RATE)
    for (; sent < due; sent++) {
      const sentAt = performance.now()
      const key = `key ${Math.floor(Math.random() * KEYS)}`
      connection.send(encodeGroup([putCommand(key, value)]), () => {
        samples.push({ at: Date.now(), ms: performance.now() - sentAt })
      })
    }
  }
  await pause(1000)
  connection.close()
  return samples
}

function latencyAt(samples: readonly Sample[], q: number): number {
  const latencies = samples.map(({ ms }) => ms)
  return quantile(latencies, q)
}

function quantiles(samples: readonly Sample[]): string {
  return [0.5, 0.99, 0.999].map((q) => round(latencyAt(samples, q))).join(' / ')
}

function round(value: number): number {
  return Math.round(value * 100) / 100
}
