/**
 * Compares single-key quorum reads with reads through the log and with writes, on three replicas with disks and one
 * session. The cases alternate, so that drift in the machine's speed affects all equally. The result is the median of
 * the runs. Fails if the quorum reads wrote to a journal or created an instance. `BENCH_RUNS` is the number of runs
 * (3), and `BENCH_SECONDS` the duration of each (3).
 */

import { setTimeout as pause } from 'node:timers/promises'
import { CommandMaker, Lane, Latencies } from '../../src/cli/bench/load.ts'
import { Connection } from '../../src/client/connection/connection.ts'
import type { Consistency } from '../../src/consensus/codec/client-messages.ts'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { sized } from '../harness/part.ts'
import { startReplicas } from '../harness/replicas.ts'
import { printTable } from '../harness/table.ts'

const RUNS = Number(process.env.BENCH_RUNS ?? sized(3, 1))
const SECONDS = Number(process.env.BENCH_SECONDS ?? sized(3, 0.3))
const WARM_UP_SECONDS = 0.5
/** Writes before the first read, so that most keys are there. */
const FILL_SECONDS = sized(10, 0.5)
/** Records that nothing waits for are written later. */
const REST_MS = 500
const MAX_RESTS = 20
/** A slow replica must not be treated as down. */
const SILENCE_MS = 60_000

interface Measured {
  readonly perSecond: number
  readonly p50: number
  readonly p99: number
}

interface Case {
  readonly outstanding: number
  readonly name: 'writes' | 'reads, log' | 'reads, quorum'
  readonly measured: Measured[]
}

const { urls, end } = await startReplicas()
try {
  await measure(1000, 'writes', FILL_SECONDS)
  const names = ['writes', 'reads, log', 'reads, quorum'] as const
  const cases = [1, 1000].flatMap((outstanding) => names.map((name): Case => ({ outstanding, name, measured: [] })))
  for (let run = 0; run < RUNS; run++) {
    for (const { outstanding, name, measured } of cases) measured.push(await measure(outstanding, name, SECONDS))
  }
  printTable(
    cases.map(({ outstanding, name, measured }) => ({
      outstanding: `3 × ${outstanding}`,
      name,
      'commands/s': Math.round(median(measured, 'perSecond')),
      'p50 ms': median(measured, 'p50'),
      'p99 ms': median(measured, 'p99'),
      'median / that of a write': ratio(cases, outstanding, name, 'writes', 'p50'),
      'commands/s / those through the log': ratio(cases, outstanding, name, 'reads, log', 'perSecond'),
    })),
  )
} finally {
  await end()
}

async function measure(outstanding: number, name: Case['name'], seconds: number): Promise<Measured> {
  const latencies = new Latencies()
  const reads = name !== 'writes'
  const consistency: Consistency = name === 'reads, quorum' ? 'linearizable' : 'log'
  const lanes = await Promise.all(
    urls.map(async (url, lane) => {
      const connection = await Connection.open(url, { silenceMs: SILENCE_MS })
      const maker = new CommandMaker({ keySize: 8, valueSize: 8, conflicts: 0, lane, lanes: urls.length, reads })
      return new Lane({ connection, maker, latencies, session: null, consistency })
    }),
  )
  const before = await tracesAtRest()
  for (const lane of lanes) lane.start(outstanding)
  await pause(WARM_UP_SECONDS * 1000)
  latencies.clear()
  const startedAt = performance.now()
  await pause(seconds * 1000)
  const perSecond = (latencies.total / (performance.now() - startedAt)) * 1000
  const isDone = lanes.every(({ counts }) => counts.refused + counts.unknown === 0)
  for (const lane of lanes) lane.stop()
  const [p50, p99] = [0.5, 0.99].map((part) => latencies.quantile(part) / 1000) as [number, number]
  if (!isDone) throw new Error(`${name}: some commands failed`)
  const after = await traces()
  if (consistency === 'linearizable' && after !== before)
    throw new Error(`quorum reads created an instance or wrote to a journal: ${before} became ${after}`)
  return { perSecond, p50, p99 }
}

/** Waits for the commands that the previous case left in flight, and for their records. */
async function tracesAtRest(): Promise<string> {
  for (let rests = 0; rests < MAX_RESTS; rests++) {
    const before = await traces()
    await pause(REST_MS)
    if ((await traces()) === before) return before
  }
  throw new Error('idle replicas keep creating instances or writing to their journals')
}

/** Sums the executed instances and journal appends of all replicas. */
async function traces(): Promise<string> {
  const texts = await Promise.all(urls.map(async (url) => (await fetch(`${url}/metrics`)).text()))
  const counts = texts.map((text) => text.match(/^epaxos_(executed_instances|journal_appends)_total .*/gm) ?? [])
  if (counts.some(({ length }) => length !== 2))
    throw new Error('metrics for executed instances and journal appends not found')
  return JSON.stringify(counts)
}

function median(measured: readonly Measured[], what: keyof Measured): number {
  const values = measured.map((one) => one[what])
  return Number(quantile(values, 0.5).toFixed(3))
}

function ratio(
  cases: readonly Case[],
  outstanding: number,
  name: Case['name'],
  to: Case['name'],
  what: keyof Measured,
): number {
  const [its, other] = [name, to].map((wanted) => {
    const found = cases.find((one) => one.outstanding === outstanding && one.name === wanted)
    return median(found?.measured ?? [], what)
  }) as [number, number]
  return Number((its / other).toFixed(2))
}
