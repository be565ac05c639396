/**
 * This detector simulates seed after seed until one fails. Prints what it found as JSON; exits with 1
 * if it found something, with 0 if the time ended first.
 */
import { parseArgs } from 'node:util'
import { REFUSAL_MS } from '../../../../src/consensus/node/clients/time/time-hold.ts'
import { referenceEngine, wasmEngine } from '../../../support/clusters/engine-makers.ts'
import type { ScenarioName } from '../../simulator/applications/applications.ts'
import { withSmallLimits } from '../../simulator/faults/limits.ts'
import { acrossRegions } from '../../simulator/faults/regions.ts'
import { strandedWrite } from '../../simulator/faults/stranded.ts'
import { drawOptions, type Options, withRelay } from '../../simulator/options.ts'
import {
  ATOMIC_READS,
  BOUNDED_READS,
  MIRRORS,
  publishing,
  running,
  TIMERS,
  WATCH_AND_LEARNER,
} from '../../simulator/scenarios/applications.ts'
import { FAST_CLOCK, LONG_STRINGS } from '../../simulator/scenarios/clients.ts'
import { LOADS } from '../../simulator/scenarios/loads.ts'
import { MIXED_BINARIES } from '../../simulator/scenarios/membership.ts'
import { isolate } from '../../simulator/scenarios/scenario.ts'
import { DEMANDING } from '../../simulator/scenarios/storage.ts'
import { STREAMS } from '../../simulator/scenarios/streams.ts'
import { Simulation, type SimulationOutcome } from '../../simulator/simulation.ts'
import {
  withAbsences,
  withApplications,
  withChanges,
  withClocksApart,
  withoutFaults,
  withSlews,
  withStrings,
  withTwoBinaries,
} from '../../simulator/variants.ts'
import type { Variant } from '../mutant.ts'

/** The length of each safety phase: many short ones. */
const DURATION_MS = 2000

/** Null if the seed draws no applications on the key-value store. */
function withScenario(name: ScenarioName): (options: Options) => Options | null {
  return (drawn) => {
    const { applications, ...options } = withChanges(withApplications(withStrings({ ...drawn, machine: 'kv' })))
    return applications === undefined ? null : { ...options, applications: { ...applications, scenarios: [name] } }
  }
}

const VARIANTS: Record<Variant | 'drawn', (options: Options) => Options | null> = {
  drawn: (options) => options,
  absences: withAbsences,
  relay: withRelay,
  slews: (options) => withSlews(withManyLocks(options)),
  'no faults': (options) => withChanges(withManyLocks(options)),
  strings: withStrings,
  changes: (options) => withChanges(withStrings(options)),
  'two binaries': (options) => withTwoBinaries(withChanges({ ...options, machine: 'list' })),
  'clocks apart': (options) => withClocksApart({ ...options, machine: 'kv' }),
  streams: withScenario('streams'),
  writes: withScenario('writes'),
  reads: withLostCommits,
  atomic: ({ seed }) => ({ ...ATOMIC_READS.options, seed }),
  bounded: ({ seed }) => ({ ...BOUNDED_READS.options, seed }),
  mirrors: ({ seed }) => ({ ...MIRRORS.options, seed }),
  timers: ({ seed }) => ({ ...TIMERS.options, seed }),
  transactions: withScenario('transactions'),
  queues: withScenario('queues'),
  pops: withScenario('pops'),
  leases: withScenario('leases'),
  waiters: (drawn) => withScenario('waiters')({ ...drawn, durationMs: 5 * DURATION_MS }),
  messages: ({ seed }) => publishing(seed),
  local: withScenario('local'),
  followers: withScenario('followers'),
  'local across regions': (drawn) => {
    const options = drawn.replicas === 3 ? withScenario('local')(drawn) : null
    return options && acrossRegions({ ...options, durationMs: 3 * DURATION_MS })
  },
  'stale members': withStaleMembers,
  'unnoticed cut': withUnnoticedCut,
  'no time': withoutTime,
  limits: (options) => withSmallLimits(withStrings({ ...options, machine: 'kv' })),
  regions: (options) => (options.replicas < 3 || options.replicas > 5 ? null : acrossRegions(options)),
  demanding: withRetriedCaptures,
  stranded: strandedWrite,
  json: (drawn) => {
    const options = withApplications({ ...drawn, machine: 'list' })
    return options.machine === 'json' ? withChanges(options) : null
  },
}

/** Lasts longer than the 10 s after which a failed checkpoint is tried again. */
function withRetriedCaptures({ seed }: Options): Options {
  return { ...DEMANDING.options, seed, durationMs: 12_000 }
}

/** Pipelined reads wait for commits that are lost, and nothing else happens. */
function withLostCommits(drawn: Options): Options | null {
  const options = withApplications(withStrings({ ...drawn, machine: 'kv' }))
  if (options.applications === undefined || options.replicas !== 3) return null
  const network = { ...withoutFaults(options).network, distanceMs: 1, jitterMs: 1, lostCommit: 0.4, split: true }
  const applications = { ...options.applications, scenarios: ['reads'] as const, delayMs: 0.1 }
  return { ...options, network, applications, faults: [] }
}

/** Most commits are lost, so a local read often misses an acknowledged write. */
function withStaleMembers({ seed }: Options): Options {
  return running(
    { scenarios: ['local'], redis: 4, library: 0, thinkMs: 10, delayMs: 0.1 },
    { seed, durationMs: 5 * DURATION_MS, network: { lostCommit: 0.7, split: true } },
  )
}

/** A member that is cut off stays ready for longer than the staleness bound of local reads. */
function withUnnoticedCut({ seed }: Options): Options {
  const options = running(
    { scenarios: ['local'], redis: 12, library: 0 },
    { durationMs: 4000, requestTimeoutMs: 300, faults: [isolate(1000, 0, 2900)] },
  )
  return { ...options, seed, timing: { ...options.timing, suspectMs: 3000 } }
}

/** One member is cut off and the other two clocks differ, for so long that commands run without the agreed time. */
function withoutTime(drawn: Options): Options | null {
  const options = withApplications(withoutFaults(withStrings({ ...drawn, machine: 'kv' })))
  if (options.applications === undefined || options.replicas !== 3) return null
  const forMs = REFUSAL_MS + DURATION_MS
  return {
    ...options,
    durationMs: 1000 + forMs,
    applications: { ...options.applications, library: 1, scenarios: ['transactions'] },
    faults: [
      { atMs: 1000, kind: 'partition', side: [2], how: 'silent', forMs },
      { atMs: 1000, kind: 'wrongClock', replica: 0, offMs: 5000, forMs },
    ],
  }
}

/** Many clients of locks and TTLs, clocks that are right, and no faults. */
function withManyLocks(options: Options): Options {
  const strings = { clients: 20, thinkMs: 50, wallOffMs: [] }
  const clients = { ...options.clients, operations: 1 }
  const clockRates = options.clockRates.map(() => 1)
  return withoutFaults({ ...options, machine: 'kv', durationMs: 3 * DURATION_MS, clients, strings, clockRates })
}

const { values } = parseArgs({
  options: {
    engine: { type: 'string' },
    replicas: { type: 'string' },
    variant: { type: 'string' },
    scenario: { type: 'string' },
    minutes: { type: 'string', default: '1' },
  },
})

const SCENARIOS = {
  ...STREAMS,
  ...LOADS,
  fastClock: FAST_CLOCK,
  longStrings: LONG_STRINGS,
  mixedBinaries: MIXED_BINARIES,
  watchAndLearner: WATCH_AND_LEARNER,
}

function optionsOf(seed: number): Options | null {
  if (values.scenario !== undefined) return { ...SCENARIOS[values.scenario as keyof typeof SCENARIOS].options, seed }
  return VARIANTS[(values.variant as Variant | undefined) ?? 'drawn'](drawOptions(seed, DURATION_MS))
}

async function main(): Promise<void> {
  const engine = values.engine === 'reference' ? referenceEngine : wasmEngine
  const end = performance.now() + Number(values.minutes) * 60_000
  let seeds = 0
  let outcome: SimulationOutcome | null = null
  for (let seed = 1; performance.now() < end && outcome?.failure == null; seed++) {
    const options = optionsOf(seed)
    if (options === null) continue
    // Half of them change no members.
    if (['changes', 'two binaries'].includes(values.variant ?? '') && options.changes === undefined) continue
    if (values.replicas !== undefined && options.replicas !== Number(values.replicas)) continue
    seeds++
    outcome = await new Simulation(options, engine).run()
  }
  const failure = outcome?.failure ?? null
  const verdict = failure === null ? 'no violation' : (failure.message.split('\n')[0] as string)
  console.log(JSON.stringify({ verdict, effort: `${seeds} seeds (${outcome?.options.seed})` }))
  process.exitCode = failure === null ? 0 : 1
}

await main()
