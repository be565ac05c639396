/** The clusters and loads of the parts `cluster` and `curves`. Each differs from the base in one parameter. */
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../../src/consensus/storage/journal.ts'
import { WARM_SECONDS } from '../harness/part.ts'
import { type LoadResult, loadOn, startReplicas } from '../harness/replicas.ts'
import { median, round } from '../harness/result.ts'
import { FIXED_RATE } from './open-loop.ts'

interface Case {
  readonly replicas: number
  readonly durability: 'fsync' | 'memory'
  readonly journal: JournalKind
  readonly conflictsPercent: number
  readonly zipf: number
  readonly valueBytes: number
  readonly readsPercent: number
}

export const BASE: Case = {
  replicas: 3,
  durability: 'fsync',
  journal: DEFAULT_JOURNAL,
  conflictsPercent: 0,
  zipf: 0,
  valueBytes: 8,
  readsPercent: 0,
}

const OTHER_JOURNALS = JOURNAL_KINDS.filter((kind) => kind !== DEFAULT_JOURNAL)

export const CASES: Readonly<Record<string, Partial<Case>>> = {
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

/** The commands in flight at each replica that saturate a cluster. */
export const SATURATION = 1000

/** How long one load lasts, in seconds. */
interface Span {
  readonly warmup: number
  readonly seconds: number
}

export function durations(smoke: boolean): { span: Span; warmSeconds: number } {
  if (smoke) return { span: { warmup: 0.2, seconds: 0.6 }, warmSeconds: 0.1 }
  return { span: { warmup: 1, seconds: 3 }, warmSeconds: WARM_SECONDS }
}

export interface LoadFlags {
  /** Commands in flight per replica, in a closed loop. */
  readonly outstanding?: number
  /** Commands per second in total, in an open loop. */
  readonly rate?: number
  /** The number of replicas that receive commands; all by default. */
  readonly coordinators?: number
}

export type Load = (flags: Span & LoadFlags) => Promise<LoadResult>

/**
 * Warms up the cluster with large batches and then with small ones. Node.js compiles different code for small batches:
 * five replicas on two cores had ten times the latency in the first seconds.
 */
export async function withCluster(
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

/** Medians over the runs. The latencies are those of the writes, if there are any. */
export function figuresOf(runs: readonly LoadResult[]) {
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
