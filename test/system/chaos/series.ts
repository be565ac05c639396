import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { Random } from '../../support/random.ts'
import { isAvailable } from '../../support/requirements.ts'
import { ChangingCluster } from '../live/changing-cluster.ts'
import { LiveCluster } from '../live/cluster.ts'
import { FAULTS } from './faults.ts'
import { playGrowth } from './growth.ts'
import { Links } from './links.ts'
import { playRound, type Round, Violation } from './round.ts'

export interface GrowthSeriesOptions {
  readonly seed: number
  /** Where the histories are written. */
  readonly folder: string
  /** Whether there is time for another round. */
  readonly goOn: (rounds: number) => boolean
  readonly log: (line: string) => void
}

export interface SeriesOptions extends GrowthSeriesOptions {
  /** The faults of each round; random if absent. */
  readonly faults?: readonly string[]
  readonly replicas?: number
  /** The `--server` and `--journal` of all replicas; drawn for each cluster if absent. */
  readonly server?: string | undefined
  readonly journal?: string | undefined
}

export interface Summary {
  rounds: number
  operations: number
  unknown: number
  refused: number
  increments: number
  longestMs: number
  /** The number of injected faults, by name. */
  readonly faults: Map<string, number>
}

/** The journal of a cluster is never truncated: after this many rounds a fresh cluster starts. */
const ROUNDS_PER_CLUSTER = 6

/** The maximum client latency during membership changes, if nothing else runs on the machine. */
const LONGEST_MS = 3000

/** Runs rounds on one cluster after another. Throws a `Violation` at the first violated guarantee. */
export async function runSeries(options: SeriesOptions): Promise<Summary> {
  const { seed, goOn } = options
  const random = new Random(seed)
  const summary = emptySummary()
  while (goOn(summary.rounds)) await playOnOneCluster(options, random, summary)
  return summary
}

/** Like {@link runSeries}, with membership changes and a fresh cluster for each round. */
export async function runGrowthSeries({ seed, folder, goOn, log }: GrowthSeriesOptions): Promise<Summary> {
  const random = new Random(seed)
  const summary = emptySummary()
  while (goOn(summary.rounds)) {
    const name = `r${summary.rounds}`
    await ChangingCluster.use(async (cluster) => {
      const round = await playGrowth(cluster, { random, name, folder, log, waves: 5 })
      add(summary, round, [])
      log(`${name}: ${describe(round)}`)
      if (round.longestMs > LONGEST_MS) throw new Violation(`a client waited for ${round.longestMs.toFixed(0)} ms`)
    })
  }
  return summary
}

function emptySummary(): Summary {
  return {
    rounds: 0,
    operations: 0,
    unknown: 0,
    refused: 0,
    increments: 0,
    longestMs: 0,
    faults: new Map(),
  }
}

async function playOnOneCluster(options: SeriesOptions, random: Random, summary: Summary): Promise<void> {
  const replicas = options.replicas ?? random.pick([3, 3, 3, 5])
  const engines = Array.from({ length: replicas }, () => random.pick(['wasm', 'wasm', 'wasm', 'reference'] as const))
  const server = options.server ?? random.pick(['node', isAvailable('uWebSockets.js') ? 'uws' : 'node'])
  const flags = ['--server', server, '--journal', options.journal ?? random.pick(JOURNAL_KINDS)]
  const links = new Links()
  options.log(`${replicas} replicas, engines ${engines.join(' ')}, ${flags.join(' ')}`)
  try {
    await LiveCluster.use(
      { replicas, followers: 1, engines, flags, via: links.via, keepOnFailure: true },
      async (cluster) => {
        for (let n = 0; n < ROUNDS_PER_CLUSTER && options.goOn(summary.rounds); n++) {
          const faults = options.faults ?? drawFaults(random)
          const name = `r${summary.rounds}`
          const round = await playRound({ cluster, links, random }, { name, faults, folder: options.folder })
          add(summary, round, faults)
          options.log(`${name}: ${describe(round)}; ${faults.join(' ')}`)
        }
      },
    )
  } finally {
    await links.close()
  }
}

function drawFaults(random: Random): string[] {
  return Array.from({ length: 1 + random.below(3) }, () => random.pick(Object.keys(FAULTS)))
}

function add(summary: Summary, round: Round, faults: readonly string[]): void {
  summary.rounds++
  for (const name of ['operations', 'unknown', 'refused', 'increments'] as const) summary[name] += round[name]
  summary.longestMs = Math.max(summary.longestMs, round.longestMs)
  for (const fault of faults) summary.faults.set(fault, (summary.faults.get(fault) ?? 0) + 1)
}

export function describe({ operations, unknown, refused, increments, longestMs }: Round): string {
  const outcomes = `${operations} operations (${unknown} unknown), ${refused} refused, ${increments} increments`
  return `${outcomes}, longest wait ${longestMs.toFixed(0)} ms`
}
