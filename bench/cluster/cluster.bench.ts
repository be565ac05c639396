/**
 * Measures multi-process clusters under the load of `epaxos bench`: `npm run bench -- cluster`. Each case differs from
 * the base case in one parameter, and has three loads: one command in flight per replica, half load at a fixed rate,
 * and saturation. The cases alternate, so that drift in the machine's speed affects all equally; the results are
 * medians. Then the rate of two cases doubles in steps. Finally, every write conflicts with the previous ones, at half
 * load: latency must not grow over time. `--brief` runs the base case once, in three closed loops and at a fixed rate.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { Latencies } from '../../src/cli/bench/load.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../../src/consensus/storage/journal.ts'
import { type Run, runPart, type Step, WARM_SECONDS } from '../harness/part.ts'
import { type LoadResult, loadOn, startReplicas } from '../harness/replicas.ts'
import { median, type Row, round, type Tables } from '../harness/result.ts'
import { SteadyLoad } from '../harness/steady-load.ts'
import { cellText } from '../harness/table.ts'
import { FIXED_RATE, findHalfLoad, LOWEST_RATE } from './open-loop.ts'

interface Case {
  readonly replicas: number
  readonly durability: 'fsync' | 'memory'
  readonly journal: JournalKind
  readonly conflictsPercent: number
  readonly zipf: number
  readonly valueBytes: number
  readonly readsPercent: number
}

const BASE: Case = {
  replicas: 3,
  durability: 'fsync',
  journal: DEFAULT_JOURNAL,
  conflictsPercent: 0,
  zipf: 0,
  valueBytes: 8,
  readsPercent: 0,
}

const OTHER_JOURNALS = JOURNAL_KINDS.filter((kind) => kind !== DEFAULT_JOURNAL)

const CASES: Readonly<Record<string, Partial<Case>>> = {
  base: {},
  memory: { durability: 'memory' },
  ...Object.fromEntries(OTHER_JOURNALS.map((journal) => [`journal ${journal}`, { journal }])),
  '5 replicas': { replicas: 5 },
  '7 replicas': { replicas: 7 },
  '2 % conflicts': { conflictsPercent: 2 },
  '25 % conflicts': { conflictsPercent: 25 },
  '100 % conflicts': { conflictsPercent: 100 },
  'Zipf 0.99': { zipf: 0.99 },
  'values of 1 KB': { valueBytes: 1024 },
  'half reads': { readsPercent: 50 },
  'reads only': { readsPercent: 100 },
}

const RUNS = 3
const SATURATION = 1000
const START_SECONDS = 2
/** The number of rates that a search for half load, and a series up to saturation, are expected to take. */
const PLANNED_RATES = { search: 5, series: 10 }

/** The duration of the sustained conflicts, and of each reported interval, in seconds. */
const ENDLESS_SECONDS = 10
const PART_SECONDS = 0.25

/** How long one load lasts, in seconds. */
interface Span {
  readonly warmup: number
  readonly seconds: number
}

await runPart('cluster', (run) => (run.brief ? measureBase(run) : measureAll(run)), [
  'The base case has three replica processes with fsync, and puts of 8 bytes without conflicts.',
  'The replicas and the load generator share this machine. Machine CPU is the use of all its cores.',
  'A closed loop keeps a number of commands in flight. A fixed rate does not wait for responses.',
])

function durations(smoke: boolean): { span: Span; warmSeconds: number } {
  if (smoke) return { span: { warmup: 0.2, seconds: 0.6 }, warmSeconds: 0.1 }
  return { span: { warmup: 1, seconds: 3 }, warmSeconds: WARM_SECONDS }
}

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

interface LoadFlags {
  /** Commands in flight per replica, in a closed loop. */
  readonly outstanding?: number
  /** Commands per second in total, in an open loop. */
  readonly rate?: number
  /** The number of replicas that receive commands; all by default. */
  readonly coordinators?: number
}

type Load = (flags: Span & LoadFlags) => Promise<LoadResult>

/**
 * Warms up the cluster with large batches and then with small ones. Node.js compiles different code for small batches:
 * five replicas on two cores had ten times the latency in the first seconds.
 */
async function withCluster(
  name: string,
  warmSeconds: number,
  body: (load: Load, urls: readonly string[]) => Promise<void>,
): Promise<void> {
  const { replicas, durability, journal, ...shape } = { ...BASE, ...CASES[name] }
  const { conflictsPercent: conflicts, zipf, valueBytes, readsPercent: reads } = shape
  const subject = await startReplicas({ durability, journal, requestTimeoutMs: 10_000 }, { replicas })
  try {
    const load: Load = ({ rate = 0, coordinators = replicas, ...flags }) =>
      loadOn(
        { ...subject, urls: subject.urls.slice(0, coordinators) },
        { conflicts, zipf, 'value-size': valueBytes, reads, rate: Math.ceil(rate / coordinators), ...flags },
      )
    await load({ warmup: 0, seconds: warmSeconds, outstanding: SATURATION })
    await load({ warmup: 0, seconds: 2 * warmSeconds, rate: FIXED_RATE })
    await body(load, subject.urls)
  } finally {
    await subject.end()
  }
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

/** Medians over the runs. The latencies are those of the writes, if there are any. */
function figuresOf(runs: readonly LoadResult[]) {
  const of = (figure: (result: LoadResult) => number | null | undefined) => {
    const middle = median(runs.flatMap((result) => figure(result) ?? []))
    return middle === null ? null : round(middle)
  }
  return {
    commandsPerSecond: of((r) => r.commandsPerSecond),
    p50Ms: of((r) => r.latencyMs.p50),
    p90Ms: of((r) => r.latencyMs.p90),
    p99Ms: of((r) => r.latencyMs.p99),
    p999Ms: of((r) => r.latencyMs.p999),
    p9999Ms: of((r) => r.latencyMs.p9999),
    maxMs: of((r) => r.latencyMs.max),
    readsP50Ms: of((r) => r.reads?.latencyMs.p50),
    readsP99Ms: of((r) => r.reads?.latencyMs.p99),
    cpuMicrosPerCommand: of((r) => r.cpuMicrosPerCommand),
    machineCpuPercent: of((r) => r.machineCpuPercent),
    fastPathRatio: of((r) => r.fastPathRatio),
    failed: of((r) => r.refused + r.unknown),
  }
}
