import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { WIDE_AREA_MS } from '../../core/protocol/peers.ts'
import { quorums } from '../../core/protocol/quorums.ts'
import type { RegionTable } from './regions.ts'

/** What the placement minimizes: the mean latency over client locations, or the worst. */
export type Criterion = 'mean' | 'worst'

/** Placements within this factor are tied, and are ranked by their latency with one replica down. */
const EQUAL = 1.01

/** The network, the clients and the disks that replicas are placed for. */
export interface Environment {
  readonly table: RegionTable
  /** Where clients are: positions in the table. */
  readonly clients: readonly number[]
  /** The latency of a durable disk write; 0 for durability `memory`. */
  readonly flushMs: number
}

/**
 * The lower bound on each client's latency: one round trip to a replica, plus one from there to the nearest fast quorum
 * of running replicas (protocol.md §1) and two disk writes, or to the nearest wide quorum and one disk write (§9).
 * The slow path counts instead where it is clearly sooner (§3).
 * Sites and clients are positions in the table; the result identifies the fastest replica by its index in `sites`.
 */
export function lowerBounds(
  { table: { roundTripMs }, clients, flushMs }: Environment,
  sites: readonly number[],
  down: number | null = null,
) {
  const { fast, slow, wide } = quorums(sites.length)
  const quorumMs = sites.map((site, i) => {
    if (i === down) return Number.POSITIVE_INFINITY
    const trips = sites.flatMap((to, j) => (j === i || j === down ? [] : [roundTripMs[site]?.[to] as number]))
    trips.sort((a, b) => a - b)
    const tripMs = (quorum: number) => trips[quorum - 2] ?? Number.POSITIVE_INFINITY
    const slowPathMs = 2 * (tripMs(slow) + flushMs)
    if (tripMs(fast) >= slowPathMs + WIDE_AREA_MS) return slowPathMs
    return Math.min(tripMs(fast) + 2 * flushMs, tripMs(wide) + flushMs)
  })
  return clients.map((client) => {
    const totals = sites.map((site, i) => (roundTripMs[client]?.[site] as number) + (quorumMs[i] as number))
    const ms = Math.min(...totals)
    return { site: totals.indexOf(ms), ms }
  })
}

export function judge(by: Criterion, latencies: readonly number[]): number {
  if (by === 'worst') return Math.max(...latencies)
  return latencies.reduce((sum, ms) => sum + ms, 0) / latencies.length
}

interface Search extends Environment {
  readonly replicas: number
  readonly by: Criterion
}

/**
 * The best placements for these clients, best first. It is a local search: starting from each region, it repeatedly
 * makes the single move that helps most. Throws an `EpaxosError` with code `configuration` if the table has too few
 * regions.
 */
export function bestSites(search: Search, count: number): number[][] {
  const { table, replicas, by } = search
  const { length } = table.regions
  if (length < replicas) {
    const why = `${replicas} replicas need ${replicas} regions, but the table has ${length}`
    throw new EpaxosError(ErrorCode.configuration, why)
  }
  const costOf = (sites: readonly number[], down: number | null = null) => {
    const latencies = lowerBounds(search, sites, down).map(({ ms }) => ms)
    // The mean breaks ties, so that the search progresses while the worst latency is unchanged.
    return judge(by, latencies) + judge('mean', latencies) / 1000
  }
  const known = new Map<string, { readonly sites: number[]; readonly ms: number }>()
  const judged = (sites: number[]) => {
    const key = sites.sort((a, b) => a - b).join()
    const choice = known.get(key) ?? { sites, ms: costOf(sites) }
    known.set(key, choice)
    return choice
  }
  for (let first = 0; first < length; first++) {
    let best = judged(Array.from({ length: replicas }, (_, i) => (first + i) % length))
    for (let last = null as typeof best | null; last !== best;) {
      last = best
      for (const moved of last.sites) {
        for (let to = 0; to < length; to++) {
          if (last.sites.includes(to)) continue
          const choice = judged([...last.sites.filter((site) => site !== moved), to])
          if (choice.ms < best.ms) best = choice
        }
      }
    }
  }
  const all = [...known.values()].sort((a, b) => a.ms - b.ms)
  const best = (all[0]?.ms as number) * EQUAL
  const withOneDown = (sites: readonly number[]) => sites.map((_, down) => costOf(sites, down))
  const equal = all.filter(({ ms }) => ms <= best).map(({ sites }) => ({ sites, ms: judge(by, withOneDown(sites)) }))
  equal.sort((a, b) => a.ms - b.ms)
  return [...equal, ...all.slice(equal.length)].slice(0, count).map(({ sites }) => sites)
}
