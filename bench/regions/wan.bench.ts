/**
 * Compares the wide-area latencies in the EPaxos paper (SOSP'13) with those of this implementation on simulated
 * links: `npm run bench -- wan`. Also reports the results of `epaxos plan` for clients on three continents, and write
 * latency under sustained conflicts.
 */
import { cloudTable } from '../../src/cli/tools/plan.ts'
import { WINDOW } from '../../src/consensus/node/clients/writes/batches/pacer.ts'
import { type LatencySummary, planOf, type SitePlan } from '../../src/tools/planner/plan.ts'
import { positionsOf } from '../../src/tools/planner/regions.ts'
import { type Run, runPart } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'
import { endlessConflicts } from './endless-conflicts.ts'
import { allConflicting, thriftyRows } from './paper-conflicts.ts'
import { EXPERIMENTS, repeat } from './paper-latencies.ts'

/** The regions and clients for `epaxos plan aws --clients …`. */
const AWS = cloudTable('aws')
const CLIENTS = ['us-east-1', 'eu-west-1', 'ap-northeast-1']
const FLUSH_MS = 0.5

const NOTES = [
  'The paper does not name all round trips between its five sites. Some follow from its medians, so these agree by ' +
    'construction: Multi-Paxos in Oregon and Japan, and EPaxos without conflicts in Oregon, Japan and Ireland.',
  'Links do not vary here, so without conflicts the 99th percentile is the median.',
  'With three sites the paper asks only one other replica, so responses cannot disagree. This implementation ' +
    'asks all replicas, and needs responses that match the proposal; otherwise a second round trip follows.',
  'A coordinator waits for more distant responses while they may save the second round trip. "Hasty" is the same ' +
    'implementation without that wait.',
  'Execution waits until all conflicting writes before it are decided, so each of these delays counts again there.',
  'Waits: with all writes in conflict, the median time until a write is decided, until its replica knows the ' +
    'decisions of all its direct dependencies, and until it executes. Forwarding runs whole replicas, at a fixed rate.',
  'Sustained conflicts: each site bounds its own unexecuted instances. Without the bound, each new instance ' +
    'could delay all earlier ones, indefinitely.',
]

await runPart('wan', measure, NOTES)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const tables = EXPERIMENTS.map((): Row[] => [])
  const [writes, choices, endless]: [Row[], Row[], Row[]] = [[], [], []]
  const best = (smoke ? [3] : [3, 5]).map((replicas) => ({
    name: `the best ${replicas} regions`,
    seconds: 5,
    run: async () => {
      const plan = await planOf(replicas, {
        table: AWS,
        clients: positionsOf(AWS, CLIENTS),
        by: 'mean',
        flushMs: FLUSH_MS,
      })
      writes.push(...writesOf(plan))
      choices.push(...choicesOf(plan))
    },
  }))
  const conflicts = EXPERIMENTS.flatMap(({ roundTripMs }) =>
    [WINDOW, null].map((bound) => ({
      name: `${roundTripMs.length} sites, sustained conflicts`,
      seconds: 2,
      run: async () => void endless.push(...(await endlessConflicts(roundTripMs, bound, smoke ? 1 : 10))),
    })),
  )
  const [thrifty, waits]: [Row[], Row[]] = [[], []]
  const variants = EXPERIMENTS.map((experiment) => ({
    name: `${experiment.sites.length} sites, thrifty and forwarding`,
    seconds: 10,
    run: async () => {
      thrifty.push(...(await thriftyRows(experiment, smoke)))
      waits.push(...(await allConflicting(experiment, smoke)))
    },
  }))
  await steps([
    ...variants,
    ...best,
    ...conflicts,
    ...EXPERIMENTS.flatMap((experiment, i) =>
      experiment.series.map((series) => ({
        name: `${experiment.sites.length} sites, ${series.what}`,
        seconds: 0.5,
        run: async () => {
          const { here, hasty } = await repeat(experiment, series, smoke ? 1 : undefined)
          for (const [k, site] of experiment.sites.entries()) {
            tables[i]?.push({
              what: series.what,
              site,
              paperMs: series.paper[k] as string,
              medianMs: here[k]?.median ?? null,
              p99Ms: here[k]?.p99 ?? null,
              hastyMedianMs: hasty?.[k]?.median ?? null,
              hastyP99Ms: hasty?.[k]?.p99 ?? null,
            })
          }
        },
      })),
    ),
  ])
  const inPaper = EXPERIMENTS.map(({ sites }, i) => [`sites${sites.length}`, tables[i] as Row[]])
  return { ...Object.fromEntries(inPaper), thrifty, waits, writes, choices, endless }
}

/** Returns each client's latency, by the share of writes that conflict. */
function writesOf({ sites, clients }: SitePlan): Row[] {
  return clients.flatMap(({ region, writes }) =>
    writes.map(({ conflicts, committed, acknowledged }) => ({
      sites: sites.join(', '),
      from: region,
      conflictsPercent: conflicts,
      decidedMs: round(committed.median),
      acknowledgedMs: round(acknowledged.median),
      acknowledgedP99Ms: round(acknowledged.p99),
    })),
  )
}

/** Writes without conflicts, with and without a leader, and while a replica is down. */
function choicesOf(plan: SitePlan): Row[] {
  const sites = plan.sites.join(', ')
  const row = (choice: string, { mean, worst }: LatencySummary) => ({
    sites,
    choice,
    meanMs: round(mean),
    worstMs: round(worst),
  })
  return [
    row('no leader', plan),
    ...plan.down.map((one) => row(`no leader, ${one.region} is down`, one)),
    ...plan.leaders.map((one) => row(`a leader in ${one.region} (Multi-Paxos)`, one)),
    row('rotating leaders (Mencius)', plan.mencius),
  ]
}
