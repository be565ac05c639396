/** The experiments with conflicts on the sites of the paper, beyond those for which it gives figures. */
import type { Engine, Vector } from '../../src/core/engine/engine.ts'
import { loadEngine } from '../../src/core/engine/load.ts'
import { Epaxos, type EpaxosOptions } from '../../src/tools/planner/epaxos.ts'
import { measure } from '../../src/tools/planner/load.ts'
import { World } from '../../src/tools/planner/world.ts'
import { KEYS, runWorkload } from '../../test/support/sites/conflicts.ts'
import { median, type Row, round } from '../harness/result.ts'
import { CLIENTS, type Experiment } from './paper-latencies.ts'

/** The writes per second of each site with forwarding: about as many as its ten clients send without it. */
const SITE_RATE = 40
const WARM_UP_MS = 5000

const medianOf = (values: readonly number[] = []) => round(median(values) ?? 0)

async function run({ roundTripMs }: Experiment, conflicts: number, isSmoke: boolean, options: EpaxosOptions) {
  const world = new World({ roundTripMs, flushMs: 0 })
  const engines = await Promise.all(roundTripMs.map(() => loadEngine({ replicas: roundTripMs.length })))
  const waits = engines.map((engine, site) => traceWaits(engine, site, world))
  const locations = roundTripMs.map((_, site) => ({ site, roundTripToSiteMs: 0 }))
  const latencies = measure(world, new Epaxos(world, engines, options), {
    locations,
    clients: isSmoke ? 1 : CLIENTS,
    conflicts,
  })
  return latencies.map((latency, site) => ({ ...latency, dependenciesMs: waits[site]?.() }))
}

/**
 * Traces the engine of a site. The returned function gives, for each of its own instances, the time from the proposal
 * until the site knew the decisions of that instance and of every instance in its dependency vector.
 */
function traceWaits(engine: Engine, site: number, world: World): () => number[] {
  const committedMs = Array.from({ length: engine.replicas }, (): number[] => [])
  const proposedMs: number[] = []
  const decided = new Map<number, Vector>()
  const [dependencies, commit] = [engine.dependencies.bind(engine), engine.commit.bind(engine)]
  engine.dependencies = (row, slot, footprint) => {
    if (row === site) proposedMs[slot] ??= world.nowMs
    return dependencies(row, slot, footprint)
  }
  engine.commit = (row, slot, deps) => {
    ;(committedMs[row] as number[])[slot] ??= world.nowMs
    if (row === site && deps !== null) decided.set(slot, deps.with(site, slot))
    commit(row, slot, deps)
  }
  return () =>
    [...decided].map(([slot, deps]) => {
      const times = deps.flatMap((last, row) => committedMs[row]?.slice(0, last + 1) ?? [])
      return Math.max(...times) - (proposedMs[slot] as number)
    })
}

/** The time until a write is decided, if every proposal is thrifty and if none is. */
export async function thriftyRows(experiment: Experiment, isSmoke: boolean): Promise<Row[]> {
  const rows: Row[] = []
  for (const conflicts of [2, 25, 100]) {
    const thrifty = await run(experiment, conflicts, isSmoke, { isThrifty: () => true })
    const plain = await run(experiment, conflicts, isSmoke, { isThrifty: () => false })
    for (const [at, site] of experiment.sites.entries()) {
      rows.push({
        what: `${experiment.sites.length} sites, ${conflicts} % conflict`,
        site,
        thriftyMedianMs: thrifty[at]?.committed.median ?? null,
        thriftyP99Ms: thrifty[at]?.committed.p99 ?? null,
        plainMedianMs: plain[at]?.committed.median ?? null,
        plainP99Ms: plain[at]?.committed.p99 ?? null,
      })
    }
  }
  return rows
}

/** What a write waits for if all conflict, and how long it takes on whole replicas, which forward such writes. */
export async function allConflicting(experiment: Experiment, isSmoke: boolean): Promise<Row[]> {
  const { sites, roundTripMs } = experiment
  const traced = await run(experiment, 100, isSmoke, {})
  const [rate, warmUpMs] = [SITE_RATE * sites.length, isSmoke ? 0 : WARM_UP_MS]
  const forwarded = (
    await runWorkload(roundTripMs, { keys: KEYS.hot100, rate, durationMs: 2 * warmUpMs + 500, seed: 1 })
  )(warmUpMs)
  return traced.map(({ committed, acknowledged, dependenciesMs }, at) => ({
    sites: sites.length,
    site: sites[at] as string,
    decidedMs: committed.median,
    dependenciesMs: medianOf(dependenciesMs),
    executedMs: acknowledged.median,
    forwardingMs: medianOf(forwarded[at]?.ms),
  }))
}
