/**
 * Measures multi-process clusters under the load of `epaxos bench`: `npm run bench -- cluster`. Each case differs from
 * the base case in one parameter, and has three loads: one command in flight per replica, half load at a fixed rate,
 * and saturation. The cases alternate, so that drift in the machine's speed affects all equally; the results are
 * medians. Then the rate of two cases doubles in steps. Finally, every write conflicts with the previous ones, at half
 * load: latency must not grow over time. `--brief` runs the base case once, in three closed loops and at a fixed rate.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { Latencies } from '../../src/cli/bench/load.ts'
import { type Run, runPart, type Step } from '../harness/part.ts'
import type { LoadResult } from '../harness/replicas.ts'
import { type Row, round, type Tables } from '../harness/result.ts'
import { SteadyLoad } from '../harness/steady-load.ts'
import { cellText } from '../harness/table.ts'
import { BASE, CASES, durations, figuresOf, type Load, type LoadFlags, SATURATION, withCluster } from './cases.ts'
import { FIXED_RATE, findHalfLoad, LOWEST_RATE } from './open-loop.ts'

const RUNS = 3
const START_SECONDS = 2
/** The number of rates that a search for half load, and a series up to saturation, are expected to take. */
const PLANNED_RATES = { search: 5, series: 10 }

/** The duration of the sustained conflicts, and of each reported interval, in seconds. */
const ENDLESS_SECONDS = 10
const PART_SECONDS = 0.25

await runPart('cluster', (run) => (run.brief ? measureBase(run) : measureAll(run)), [
  'The base case has three replica processes with fsync, and puts of 8 bytes without conflicts.',
  'The replicas and the load generator share this machine. Machine CPU is the use of all its cores.',
  'A closed loop keeps a number of commands in flight. A fixed rate does not wait for responses.',
])

async function measureBase({ smoke }: Run): Promise<Tables> {
  const { span, warmSeconds } = durations(smoke)
  const durableWrites: Row[] = []
  await withCluster('base', warmSeconds, async (load) => {
    const measure = async (name: string, flags: LoadFlags): Promise<Row> => {
      const result = await load({ ...span, ...flags })
      const { commandsPerSecond, p50Ms, p99Ms, machineCpuPercent, failed } = figuresOf([result])
      const batchSize = Math.round(result.commands / Math.max(result.fast + result.slow, 1))
      return { load: name, commandsPerSecond, p50Ms, p99Ms, machineCpuPercent, batchSize, failed }
    }
    // At this rate, three coordinators start more instances than two slow cores can process.
    const fixed = await measure(`${cellText(FIXED_RATE)}/s through one replica`, { rate: FIXED_RATE, coordinators: 1 })
    for (const outstanding of [1, 100, SATURATION]) {
      durableWrites.push(await measure(`${cellText(outstanding)} in flight per replica`, { outstanding }))
    }
    durableWrites.push(fixed)
  })
  return { durableWrites }
}

async function measureAll({ smoke, steps }: Run): Promise<Tables> {
  const { span, warmSeconds } = durations(smoke)
  const names = smoke ? ['base'] : Object.keys(CASES)
  const results = new Map<string, LoadResult[]>()
  // All runs of a case use the half load that its first run has found.
  const halfLoads = new Map<string, number>()
  const halfLoadOf = async (name: string, load: Load) => {
    const half = halfLoads.get(name) ?? (await findHalfLoad(async (rate) => figuresOf([await load({ ...span, rate })])))
    halfLoads.set(name, half)
    return half
  }
  const [rates, conflicts]: [Row[], Row[]] = [[], []]
  const planned = (loads: number) => START_SECONDS + 3 * warmSeconds + loads * (span.warmup + span.seconds + 0.5)
  const all: Step[] = Array.from({ length: smoke ? 1 : RUNS }, (_, run) =>
    names.map((name) => ({
      name: `${name}, run ${run + 1}`,
      seconds: planned(3 + (run === 0 ? PLANNED_RATES.search : 0)),
      run: () =>
        withCluster(name, warmSeconds, async (load) => {
          const rate = await halfLoadOf(name, load)
          const loads = {
            '1 in flight': { outstanding: 1 },
            'half load': { rate },
            saturation: { outstanding: SATURATION },
          }
          for (const [kind, flags] of Object.entries(loads)) {
            const key = `${name}/${kind}`
            results.set(key, [...(results.get(key) ?? []), await load({ ...span, ...flags })])
          }
        }),
    })),
  ).flat()
  if (!smoke) {
    for (const name of ['base', 'memory']) {
      const run = () =>
        withCluster(name, warmSeconds, async (load) => {
          const peak = Number(figuresOf(results.get(`${name}/saturation`) ?? []).commandsPerSecond)
          for (let rate = LOWEST_RATE; rate <= peak; rate *= 2) {
            rates.push({ case: name, offeredPerSecond: rate, ...figuresOf([await load({ ...span, rate })]) })
          }
        })
      all.push({ name: `${name}, rising rate`, seconds: planned(PLANNED_RATES.series), run })
    }
  }
  const endless = () =>
    withCluster('100 % conflicts', warmSeconds, async (load, urls) => {
      const rate = await halfLoadOf('100 % conflicts', load)
      conflicts.push(...(await overTime(urls, rate, smoke ? 1 : ENDLESS_SECONDS)))
    })
  all.push({ name: 'sustained conflicts', seconds: planned(0) + ENDLESS_SECONDS, run: endless })
  await steps(all)
  const cases = [...results].map(([key, runs]) => {
    const [name = '', load = ''] = key.split('/')
    return { case: name, ...BASE, ...CASES[name], load, ...figuresOf(runs) }
  })
  return { cases, rates, conflicts }
}

/** Measures the latency of puts to one key at a fixed rate, per interval. */
async function overTime(urls: readonly string[], perSecond: number, seconds: number): Promise<Row[]> {
  const latencies = new Latencies()
  const loads = urls.map((url) => new SteadyLoad(url, perSecond / urls.length, { keys: 1, valueBytes: 8, latencies }))
  await pause(1000)
  latencies.clear()
  const rows: Row[] = []
  const startedAt = performance.now()
  for (let part = 1; part * PART_SECONDS <= seconds; part++) {
    await pause(startedAt + part * PART_SECONDS * 1000 - performance.now())
    const ms = (share: number) => (latencies.total === 0 ? null : round(latencies.quantile(share) / 1000))
    const donePerSecond = round(latencies.total / PART_SECONDS)
    rows.push({ seconds: part * PART_SECONDS, donePerSecond, p50Ms: ms(0.5), p99Ms: ms(0.99) })
    latencies.clear()
  }
  await Promise.all(loads.map((load) => load.stop()))
  return rows
}
