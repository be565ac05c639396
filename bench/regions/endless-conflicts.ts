import { loadEngine } from '../../src/core/engine/load.ts'
import { Epaxos } from '../../src/tools/planner/epaxos.ts'
import { World } from '../../src/tools/planner/world.ts'
import { percentiles, type Row } from '../harness/result.ts'

/** The mean interval between writes at each site, in an open loop. */
const GAP_MS = 10
const FLUSH_MS = 0.5
const WARM_UP_SECONDS = 2

/**
 * All sites continuously write one key. Measures the time until each write has executed, per second. A site has at most
 * `bound` unexecuted instances of its own (null for no bound); commands that arrive in the meantime are batched into
 * the next one (protocol.md §6, Bounded components).
 */
export async function endlessConflicts(
  roundTripMs: readonly (readonly number[])[],
  bound: number | null,
  seconds: number,
): Promise<Row[]> {
  const replicas = roundTripMs.length
  const world = new World({ roundTripMs, flushMs: FLUSH_MS })
  const epaxos = new Epaxos(world, await Promise.all(roundTripMs.map(() => loadEngine({ replicas }))))
  const tookMs: number[][] = Array.from({ length: WARM_UP_SECONDS + seconds }, () => [])
  const sites = roundTripMs.map(() => ({ running: 0, gathered: [] as number[] }))
  const propose = (site: number) => {
    const state = sites[site] as (typeof sites)[number]
    if (state.gathered.length === 0 || state.running === (bound ?? Number.POSITIVE_INFINITY)) return
    const batch = state.gathered
    state.gathered = []
    state.running++
    const executed = () => {
      state.running--
      for (const arrivedMs of batch) tookMs[Math.floor(world.nowMs / 1000)]?.push(world.nowMs - arrivedMs)
      propose(site)
    }
    epaxos.write(site, { key: 0, committed: () => {}, executed })
  }
  const arrive = (site: number) => {
    sites[site]?.gathered.push(world.nowMs)
    propose(site)
    world.after(-Math.log(world.random()) * GAP_MS, () => arrive(site))
  }
  for (const site of sites.keys()) world.after(world.longestMs + GAP_MS * world.random(), () => arrive(site))
  world.run(1000 * (WARM_UP_SECONDS + seconds) - 1)
  return tookMs.slice(WARM_UP_SECONDS).map((all, i) => {
    const { p50Ms = null, p99Ms = null } = percentiles(all)
    return {
      sites: replicas,
      bound,
      seconds: i + 1,
      executed: all.length,
      medianMs: p50Ms,
      p99Ms,
    }
  })
}
