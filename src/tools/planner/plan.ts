import { loadEngine } from '../../core/engine/load.ts'
import { quorums } from '../../core/protocol/quorums.ts'
import { Epaxos } from './epaxos.ts'
import { forwarding, forwardingTarget } from './forwarding.ts'
import { CONTENDED_KEY, type Latencies, type Load, measure } from './load.ts'
import { mencius, multiPaxos } from './other-protocols.ts'
import { bestSites, type Criterion, type Environment, judge, lowerBounds } from './sites.ts'
import { type Protocol, World } from './world.ts'

/** Percentages of writes that conflict. */
export const CONFLICTS = [0, 2, 25, 100] as const

/** Writes in flight, from all clients, while some of them conflict. */
const IN_FLIGHT = 30

/** A member sends to its followers every 10 ms, so a write waits this long on average. */
const FOLLOWER_PACE_MS = 5

/** The number of alternative placements that are listed. */
const OTHERS = 3

export interface PlanOptions extends Environment {
  readonly by: Criterion
  /** Whether replicas forward the writes of a contended key. Default true. */
  readonly forwarding?: boolean
  /** The positions in the table of regions with a follower. None by default. */
  readonly followers?: readonly number[]
}

/** All times are client-observed, in ms. Writes are acknowledged after execution. */
export type SitePlan = Awaited<ReturnType<typeof planOf>>
export type LatencySummary = ReturnType<typeof summaryOf>

/**
 * Simulates a placement: the given positions in the table, or the best placement of that many replicas.
 *
 * The search ranks placements by a formula, and only the best ones are simulated. The tests check that both agree.
 */
export async function planOf(chosen: readonly number[] | number, options: PlanOptions) {
  const replicas = typeof chosen === 'number' ? chosen : chosen.length
  const best = bestSites({ ...options, replicas }, 1 + OTHERS)
  const sites = typeof chosen === 'number' ? (best[0] as number[]) : chosen
  const others = best.filter((choice) => !choice.every((site) => sites.includes(site))).slice(0, OTHERS)
  const { table, clients, by } = options
  const engines = await Promise.all(sites.map(() => loadEngine({ replicas: sites.length })))
  const epaxos = (world: World) => new Epaxos(world, engines)
  const nameOf = (position: number) => table.regions[position] as string
  const here = clusterAt(sites, options)
  const nearest = here.nearest()
  const target = options.forwarding === false ? null : forwardingTarget(here.newWorld(), nearest)
  const contended = (world: World) =>
    target === null ? epaxos(world) : forwarding(world, epaxos(world), CONTENDED_KEY, target)
  const runs = CONFLICTS.map((conflicts) => {
    const many = Math.max(1, Math.floor(IN_FLIGHT / clients.length))
    return here.run(contended, nearest, { clients: conflicts === 0 ? 1 : many, conflicts })
  })
  const leaders = sites.map((site, leader) => {
    const all = clients.map(() => leader)
    return { region: nameOf(site), ...here.summarize(multiPaxos, all) }
  })
  return {
    sites: sites.map(nameOf),
    mayFail: quorums(sites.length).crashes,
    ...summaryOf(runs[0] as Latencies[]),
    /** The region that proposes the writes of a contended key; null if they are not forwarded. */
    forwardsTo: target === null ? null : nameOf(sites[target] as number),
    /** Each client, with its fastest replica and its write latencies by {@link CONFLICTS}. */
    clients: clients.map((client, i) => ({
      region: nameOf(client),
      replica: nameOf(sites[nearest[i] as number] as number),
      writes: CONFLICTS.map((conflicts, k) => ({ conflicts, ...(runs[k]?.[i] as Latencies) })),
    })),
    /** Each follower, with the member through which it writes fastest, its lag, and a forwarded write, by formula. */
    followers: (options.followers ?? []).flatMap((follower) =>
      lowerBounds({ ...options, clients: [follower] }, sites).map(({ site, ms }) => ({
        region: nameOf(follower),
        source: nameOf(sites[site] as number),
        lagMs: (table.roundTripMs[follower]?.[sites[site] as number] as number) / 2 + FOLLOWER_PACE_MS,
        writeMs: ms + FOLLOWER_PACE_MS,
      })),
    ),
    /** While the replica in this region is down. */
    down: sites.map((site, down) => ({
      region: nameOf(site),
      ...here.summarize((world) => new Epaxos(world, engines, { down }), here.nearest(down)),
    })),
    /** If a leader in this region took all writes (Multi-Paxos); the best one first. */
    leaders: leaders.sort((a, b) => a[by] - b[by]),
    /** If the replicas took turns in leading (Mencius). */
    mencius: here.summarize(mencius, nearest),
    /** With the next best choices of sites. */
    others: others.map((choice) => {
      const there = clusterAt(choice, options)
      return { sites: choice.map(nameOf), ...there.summarize(epaxos, there.nearest()) }
    }),
  }
}

/** Replicas at these positions of the table, and the clients. */
function clusterAt(sites: readonly number[], environment: Environment) {
  const { table, clients, flushMs } = environment
  const tripMs = (from: number, to: number) => table.roundTripMs[from]?.[to] as number
  const newWorld = () => new World({ flushMs, roundTripMs: sites.map((from) => sites.map((to) => tripMs(from, to))) })
  /** The fastest replica for each client. */
  const nearest = (down: number | null = null) => lowerBounds(environment, sites, down).map(({ site }) => site)
  /** Runs a load in which each client writes to its entry of `replicas`. */
  const run = (make: (world: World) => Protocol, replicas: readonly number[], load: Omit<Load, 'locations'>) => {
    const world = newWorld()
    const roundTripToSiteMs = (site: number, client: number) => tripMs(clients[client] as number, sites[site] as number)
    return measure(world, make(world), {
      ...load,
      locations: replicas.map((site, i) => ({ site, roundTripToSiteMs: roundTripToSiteMs(site, i) })),
    })
  }
  /** Without conflicts, one client per location is enough. */
  const summarize = (make: (world: World) => Protocol, replicas: readonly number[]) => {
    return summaryOf(run(make, replicas, { clients: 1, conflicts: 0 }))
  }
  return { newWorld, nearest, run, summarize }
}

/** The median time of a write without conflicts: of each client, and over all of them. */
function summaryOf(latencies: readonly Latencies[]) {
  const medians = latencies.map((one) => one.acknowledged.median)
  return { medians, mean: Math.round(10 * judge('mean', medians)) / 10, worst: judge('worst', medians) }
}
