/**
 * Simulates whole clusters of the shipped code on virtual time; a seed determines everything:
 *
 *     npm run simulate -- --seed N [--minutes M] [--seeds COUNT] [--engine wasm|reference|both] [--absences] [--shrink]
 *     npm run simulate -- --seeds COUNT --only KIND[,…]
 *     npm run simulate -- --options '{…}'
 *
 * `--minutes` is the virtual length of the safety phase. `--seeds` runs a series over COUNT seeds from N on, which
 * prints the trace hash of each, so that two series show whether a change of the code has changed its behaviour. It
 * also lists the rare paths that it missed. With `--absences` members are down for long, and must fetch checkpoints.
 * `--shrink` minimizes the first failure. `--options` runs exactly these options. Without them, some runs also have
 * clients that use TTLs and scripts (`withStrings`), or applications on the Redis port and the client library
 * (`withApplications`), and half of them have membership changes (`withChanges`). Some have small allowances and a
 * small memory limit (`withLimits`), some have tiny shares of memory (`withShares`), and some span regions
 * (`withRegions`). Half of the runs of the list machine get a demanding one (`withDemands`). A few runs are replaced
 * by one in which only the journal orders two writes (`withStrandedWrite`). Most runs with TTLs and scripts also have
 * long keys and paged strings (`withLongStrings`). Every run is also replayed on `proof/order.model`.
 *
 * `--only` keeps the seeds that draw two binaries (`upgrades`), clients of `collections`, any `applications`, those on
 * the key-value store (`redis`), those on a `jsonMachine` (`json`), small `limits`, tiny `shares`, `regions`, a
 * `demanding` machine, `long` keys and strings, `followers`, or the `waiters` of a lock.
 */
import { parseArgs } from 'node:util'
import { ENDS } from '../../core/protocol/explore/steps.ts'
import { type EngineMaker, engineMakers, referenceEngine, wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../support/random.ts'
import { counterOf } from '../proof/conformance/order/conform.ts'
import { checkCost } from './cost/cost.ts'
import { checkDrawnDegradation } from './cost/degraded.ts'
import { checkLargeValues, drawLargeValues } from './cost/large-values.ts'
import { checkOutage, drawOutage } from './failover/failover.ts'
import { checkLongRequest, drawLongRequest } from './failover/resending-client.ts'
import { withLimits, withShares } from './faults/limits.ts'
import { withRegions } from './faults/regions.ts'
import { withStrandedWrite } from './faults/stranded.ts'
import { drawOptions, type Options } from './options.ts'
import { countersText, failureText, outcomeLine } from './report.ts'
import { SCENARIOS } from './scenarios/list.ts'
import { runWith, Series } from './series.ts'
import { Shrinker } from './shrink.ts'
import type { SimulationOutcome } from './simulation.ts'
import {
  withAbsences,
  withApplications,
  withChanges,
  withDemands,
  withLongStrings,
  withStrings,
  withUpgrades,
} from './variants.ts'
import { checkWeakMember, drawWeakMember } from './volumes/weak-member.ts'

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string', default: '1' },
    minutes: { type: 'string' },
    engine: { type: 'string', default: 'wasm' },
    absences: { type: 'boolean', default: false },
    shrink: { type: 'boolean', default: false },
    options: { type: 'string' },
    only: { type: 'string' },
  },
})

const ENGINES: Readonly<Record<string, readonly EngineMaker[]>> = {
  wasm: [wasmEngine],
  reference: [referenceEngine],
  both: engineMakers,
}

/** `--only` takes one of these, or several with commas between them. */
const ONLY: Readonly<Record<string, (options: Options) => boolean>> = {
  messages: ({ applications }) => applications?.scenarios.includes('messages') === true,
  followers: ({ applications }) => applications?.scenarios.includes('followers') === true,
  waiters: ({ applications }) => applications?.scenarios.includes('waiters') === true,
  upgrades: ({ upgrades }) => upgrades !== undefined,
  skips: ({ upgrades }) => upgrades?.fromFormat !== undefined,
  collections: ({ strings }) => strings !== undefined,
  long: ({ strings }) => strings?.longKeyBytes !== undefined,
  applications: ({ applications }) => applications !== undefined,
  redis: ({ applications, machine }) => applications !== undefined && machine === 'kv',
  limits: ({ limits }) => limits !== undefined,
  shares: ({ shares }) => shares !== undefined,
  regions: ({ isAcrossRegions }) => isAcrossRegions === true,
  json: ({ machine }) => machine === 'json',
  demanding: ({ demands }) => demands !== undefined,
}

/** Applied in this order. */
const VARIANTS = [
  withStrings,
  withApplications,
  withChanges,
  withUpgrades,
  withLimits,
  withRegions,
  withDemands,
  withShares,
  withLongStrings,
  withStrandedWrite,
  (options: Options): Options => ({ ...options, conforms: true }),
]

/**
 * Most runs reach these paths. If this many seeds all miss one, the simulator is broken. A missed rare path is only
 * reported. Only the core must reach each end of a recovery (test/core/protocol/recovery-ends.test.ts).
 */
const COMMON_PATHS = [
  ...['operations completed', 'fast', 'slow', 'recovered', 'restarts', 'checkpoints taken'],
  ...['serve', 'restart'].map(counterOf),
]
const MANY_SEEDS = 50

/** A seed that is a multiple of this also checks the cost of pipelines, and in turn that of large values or a fault. */
const COST_EVERY = 10

/** A seed that is a multiple of this also checks a failover, and the reply to a long command. */
const FAILOVER_EVERY = 4

/** A seed that is a multiple of this also checks a cluster on drawn volumes, with a weak member. */
const VOLUMES_EVERY = 15

const engines = ENGINES[values.engine]
const filters = values.only?.split(',').map((name) => ONLY[name]) ?? []
const isWanted = filters.includes(undefined) ? undefined : (options: Options) => filters.every((one) => one?.(options))
const seed = values.seed === undefined ? freshSeed() : Number(values.seed)
const seeds = Number(values.seeds)
const withAbsencesIfAsked = (options: Options) => (values.absences ? withAbsences(options) : options)
const altered = (options: Options) => VARIANTS.reduce((drawn, variant) => variant(drawn), withAbsencesIfAsked(options))
const minutes = values.minutes === undefined ? undefined : Number(values.minutes)
if (
  engines === undefined ||
  isWanted === undefined ||
  !Number.isSafeInteger(seed) ||
  !(seeds >= 1) ||
  (minutes !== undefined && !(minutes > 0))
) {
  console.error('usage: npm run simulate -- --seed N [--minutes M] [--seeds COUNT] [--engine wasm|reference|both]')
  process.exit(2)
}
if (values.options === undefined) await series(engines, isWanted)
else await one(await runWith(JSON.parse(values.options) as Options, engines), engines)

async function one(outcome: SimulationOutcome, engines: readonly EngineMaker[]): Promise<void> {
  console.log(`options: ${JSON.stringify(outcome.options)}`)
  console.log(countersText(outcome.counters))
  console.log(outcomeLine(outcome))
  await failed(outcome, engines)
}

async function series(engines: readonly EngineMaker[], isWanted: (options: Options) => boolean): Promise<void> {
  const durationMs = minutes === undefined ? undefined : minutes * 60_000
  const series = new Series(engines, durationMs, altered)
  const cpu = process.cpuUsage()
  const startedAt = performance.now()
  let at = seed
  let otherFailures = 0
  for (; series.runs < seeds; at++) {
    if (!isWanted(altered(drawOptions(at, durationMs)))) continue
    if (at % COST_EVERY === 0 && !(await passes(at, checkCosts(at)))) otherFailures++
    if (at % FAILOVER_EVERY === 0 && !(await passes(at, checkOutages(at)))) otherFailures++
    if (at % VOLUMES_EVERY === 0 && !(await passes(at, checkWeakMember(drawWeakMember(at))))) otherFailures++
    const outcome = await series.run(at)
    if (seeds === 1) return one(outcome, engines)
    console.log(outcomeLine(outcome))
    if (series.failures.length === 1) await failed(outcome, engines)
  }
  const { user, system } = process.cpuUsage(cpu)
  const virtualS = series.virtualMs / 1000
  console.log(countersText(series.counters))
  console.log(
    `seeds ${seed} to ${at - 1}: ${virtualS.toFixed(0)} s of virtual time, ${series.events} events, ` +
      `${(virtualS / ((user + system) / 1e6)).toFixed(1)} virtual seconds per CPU second, ` +
      `${(series.runs / ((performance.now() - startedAt) / 60_000)).toFixed(0)} seeds a minute`,
  )
  const { failures } = series
  const isMissed = (path: string) => series.counters.get(path) === 0
  const rare = [...ENDS, ...SCENARIOS.flatMap(({ reaches }) => reaches)].filter(isMissed)
  if (rare.length > 0) console.log(`rare paths that these seeds did not reach: ${rare.join(', ')}`)
  const missed = seeds >= MANY_SEEDS && minutes === undefined ? COMMON_PATHS.filter(isMissed) : []
  if (missed.length > 0) console.log(`common paths that were never reached: ${missed.join(', ')}`)
  console.log(`${series.runs - failures.length} passed, ${failures.length} failed`)
  if (otherFailures > 0) console.log(`${otherFailures} failed the check of cost, of failover or of volumes`)
  if (failures.length > 0 || missed.length > 0) process.exitCode = 1
}

async function checkCosts(seed: number): Promise<void> {
  await checkCost(seed)
  await (seed % (2 * COST_EVERY) === 0 ? checkLargeValues(drawLargeValues(seed)) : checkDrawnDegradation(seed))
}

async function checkOutages(seed: number): Promise<void> {
  await checkOutage(drawOutage(seed))
  await checkLongRequest(drawLongRequest(seed))
}

async function passes(seed: number, check: Promise<unknown>): Promise<boolean> {
  try {
    await check
    return true
  } catch (error) {
    console.log(`seed ${seed}: ${(error as Error).message}`)
    process.exitCode = 1
    return false
  }
}

async function failed(outcome: SimulationOutcome, engines: readonly EngineMaker[]): Promise<void> {
  if (outcome.failure === null) return
  process.exitCode = 1
  console.log(failureText(outcome))
  if (!values.shrink) return
  const { outcome: shortest, runs } = await new Shrinker(outcome, engines[0] as EngineMaker).run()
  console.log(`\nshrunk in ${runs} runs to ${shortest.events} events and ${shortest.options.faults.length} faults:`)
  console.log(failureText(shortest))
}
