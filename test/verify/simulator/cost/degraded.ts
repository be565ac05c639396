/** Bounds the latency of a contended key while a member is slow or a link fails, and after the fault has ended. */

import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { quantile } from '../../../../src/tools/planner/quantile.ts'
import { type PausableCluster, withPausableCluster } from '../../../consensus/node/pausable-cluster.ts'
import { assertCounted, Load } from '../../../support/sites/load.ts'
import { FIVE_SITES_MS } from '../../../support/sites/sites.ts'
import { Violation } from '../checks/violation.ts'
import { stream } from '../options.ts'

/** The median at the worst site may be this multiple of the latency on the best healthy route. */
const MAX_FACTOR = 1.25

const HEALTHY_MS = 3000
const MEASURED_MS = 6000

/**
 * The time that the members get to adapt. A link is known to flap only later, and then has a backoff. Latency is not
 * checked meanwhile.
 */
const ADAPTING_MS = 6000
const ADAPTING_TO_FLAPS_MS = 12_000
const BACKOFF_MS = 32_000

/** A slow process runs for this long between two stalls. */
const RUNNING_MS = 20

export type Degradation =
  /** Each sync takes `ms` longer, or the process stalls for `ms` again and again. */
  | { readonly kind: 'disk' | 'cpu'; readonly member: number; readonly ms: number }
  | { readonly kind: 'cut'; readonly member: number; readonly peer: number }
  /** The link is down for `ms`, and then up for as long. */
  | { readonly kind: 'flap'; readonly member: number; readonly peer: number; readonly ms: number }

/** Like {@link checkDegraded}, with a cluster and a fault that are drawn from the seed. */
export function checkDrawnDegradation(seed: number): Promise<void> {
  const random = stream(seed, 'degradation')
  const members = random.pick([3, 5])
  // The first member is the usual target.
  const member = random.chance(0.5) ? 0 : random.below(members)
  const peer = (member + 1 + random.below(members - 1)) % members
  const fault = random.pick<Degradation>([
    { kind: 'disk', member, ms: random.pick([200, 500]) },
    { kind: 'cpu', member, ms: random.pick([300, 600]) },
    { kind: 'cut', member, peer },
    { kind: 'flap', member, peer, ms: random.pick([1000, 2000]) },
  ])
  return checkDegraded(members, fault)
}

/** Writes one key at all sites. Throws if a write at a healthy site fails, or if the worst median is too high. */
export function checkDegraded(members: number, fault: Degradation): Promise<void> {
  const roundTripMs = FIVE_SITES_MS.slice(0, members)
  const all = [...roundTripMs.keys()]
  const others = all.filter((site) => site !== fault.member)
  const run = async (cluster: PausableCluster) => {
    const load = new Load(cluster)
    const write = (forMs: number) => {
      for (const site of all) load.stream(125, forMs, () => load.increment(site, 'hot'))
      return cluster.wait(forMs)
    }
    const check = async (when: string, sites: readonly number[], targets: readonly number[]) => {
      const fromMs = load.nowMs
      await write(MEASURED_MS + 2000)
      const medians = sites.map((one) => {
        const ms = load.latencies(
          ({ site, sentMs }) => site === one && sentMs > fromMs && sentMs < fromMs + MEASURED_MS,
        )
        return Math.round(quantile(ms, 0.5))
      })
      const bestMs = Math.min(...targets.map((target) => routeMs(target, sites, members)))
      if (Math.max(...medians) <= MAX_FACTOR * bestMs) return
      const what = `${members} members ${when} ${JSON.stringify(fault)}`
      throw new Violation('Cost', `a contended key takes ${medians.join(', ')} ms, but ${bestMs} are possible: ${what}`)
    }
    await write(HEALTHY_MS)
    const end = degrade(cluster, fault)
    await write(fault.kind === 'flap' ? ADAPTING_TO_FLAPS_MS : ADAPTING_MS)
    const targets = others.filter((site) => !('peer' in fault && site === fault.peer))
    await check('with', 'peer' in fault ? all : others, targets)
    end()
    if (fault.kind === 'flap') await cluster.wait(BACKOFF_MS)
    await write(ADAPTING_MS)
    await check('after', all, all)
    assertCounted(load, 'hot')
  }
  return withPausableCluster(() => new KeyValueMachine(), 2000, run, { roundTripMs })
}

/** Returns the latency at the farthest of the sites if they forward to the target, and only they vote. */
function routeMs(target: number, sites: readonly number[], members: number): number {
  const distances = sites.map((site) => FIVE_SITES_MS[target]?.[site] as number).sort((a, b) => a - b)
  return Math.max(...distances) + (distances[members >> 1] as number)
}

/** Starts the fault, and returns the function that ends it. */
export function degrade({ time, processes, network, addedSyncMs }: PausableCluster, fault: Degradation): () => void {
  const { member } = fault
  const set = (isFaulty: boolean): void => {
    if (fault.kind === 'disk') addedSyncMs[member] = isFaulty ? fault.ms : 0
    else if (!('peer' in fault)) processes[member]?.[isFaulty ? 'pause' : 'resume']()
    else if (isFaulty) {
      network.cut(member, fault.peer, 'silent')
      network.cut(fault.peer, member, 'silent')
    } else network.healAll()
  }
  let hasEnded = false
  const alternate = (isFaulty: boolean): void => {
    if (hasEnded) return
    set(isFaulty)
    if (fault.kind === 'disk' || fault.kind === 'cut') return
    time.after(fault.kind === 'cpu' && !isFaulty ? RUNNING_MS : fault.ms, () => alternate(!isFaulty))
  }
  alternate(true)
  return () => {
    hasEnded = true
    set(false)
  }
}
