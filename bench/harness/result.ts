import { execFileSync, type StdioOptions, spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { availableParallelism, cpus, release, totalmem, type } from 'node:os'
import { join } from 'node:path'
import { quantile } from '../../src/tools/planner/quantile.ts'

export const ROOT = join(import.meta.dirname, '../..')

/** Where the results of the last full run are kept: one file per part. */
export const RESULTS = join(ROOT, 'bench', 'results')

/** The etcd of `.ci/install campaign`, which is newer than Debian 12's, or else the one on `PATH`. */
export const ETCD = [join(ROOT, '.ci/tools/bin/etcd')].find(existsSync) ?? 'etcd'

/** The parts from which the documents take their figures. */
export const HEADLINE = ['regions', 'zones', 'loopback', 'jobs', 'density', 'traffic'] as const

/** A measurement: the parameters, then the results. Column names include the units. */
export type Row = Readonly<Record<string, string | number | null>>

export type Tables = Readonly<Record<string, readonly Row[]>>

/** What one part of the benchmarks has measured. */
export interface PartResult {
  readonly part: string
  readonly command: string
  /** `brief` has fewer and shorter cases. `smoke` shows that the part works; its figures mean nothing. */
  readonly size: 'full' | 'brief' | 'smoke'
  readonly startedAt: string
  readonly seconds: number
  readonly machine: Readonly<{ cpu: string; cores: number; memoryGiB: number; system: string }>
  readonly versions: Readonly<{ epaxos: string; commit: string; node: string; etcd?: string | undefined }>
  readonly tables: Tables
  /** Notes that explain the figures. */
  readonly notes: readonly string[]
}

/** Reads the results in a directory; there are none if it does not exist. */
export function savedResults(folder = RESULTS): PartResult[] {
  const files = existsSync(folder) ? readdirSync(folder).filter((file) => file.endsWith('.json')) : []
  return files.map((file) => JSON.parse(readFileSync(join(folder, file), 'utf8')) as PartResult)
}

export function machine(): PartResult['machine'] {
  return {
    cpu: cpus()[0]?.model.trim() || process.arch,
    cores: availableParallelism(),
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    system: `${type()} ${release().split('.').slice(0, 2).join('.')}`,
  }
}

export function versions(): PartResult['versions'] {
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
  const etcd = /Version: (\S+)/.exec(`${spawnSync(ETCD, ['--version']).stdout}`)?.[1]
  return { epaxos: version, commit: process.env.BENCH_COMMIT ?? commit(), node: process.versions.node, etcd }
}

/** Returns the current commit, or an empty string outside a git clone. */
function commit(): string {
  try {
    const stdio: StdioOptions = ['ignore', 'pipe', 'ignore']
    return execFileSync('git', ['rev-parse', '--short', 'HEAD'], { cwd: ROOT, encoding: 'utf8', stdio }).trim()
  } catch {
    return ''
  }
}

export function round(value: number, digits = 3): number {
  return Number(value.toPrecision(digits))
}

/** Returns the median, or null if there are no values. */
export function median(values: readonly number[]): number | null {
  return values.length === 0 ? null : quantile(values, 0.5)
}

/** Returns the median and the 99th percentile of latencies in ms; both are null if there are none. */
export function percentiles(latencies: readonly number[]): Row {
  const at = (part: number) => (latencies.length === 0 ? null : round(quantile(latencies, part)))
  return { p50Ms: at(0.5), p99Ms: at(0.99) }
}

/** Collects the rows of several runs, and reports the median of each result by parameters. */
export class MedianRows {
  readonly #runs = new Map<string, { readonly about: Row; readonly figures: Row[] }>()

  add(about: Row, figures: Row): void {
    const key = JSON.stringify(about)
    const runs = this.#runs.get(key) ?? { about, figures: [] }
    this.#runs.set(key, runs)
    runs.figures.push(figures)
  }

  get rows(): Row[] {
    return [...this.#runs.values()].map(({ about, figures }) => {
      const middle = (name: string) =>
        median(figures.flatMap((row) => (Number.isFinite(row[name]) ? [Number(row[name])] : [])))
      const names = Object.keys(figures[0] ?? {}).map((name) => [name, middle(name)] as const)
      return {
        ...about,
        ...Object.fromEntries(names.map(([name, value]) => [name, value === null ? null : round(value)])),
      }
    })
  }
}
