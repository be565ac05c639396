import { WIDE_AREA_MS } from '../../core/protocol/peers.ts'
import type { Protocol, World } from './world.ts'

/** The site's round trip to the nearest majority, in ms. */
function floorMs({ roundTripMs, sites }: World, site: number): number {
  const others = (roundTripMs[site] as readonly number[]).filter((_, to) => to !== site)
  return others.sort((a, b) => a - b)[Math.floor(sites / 2) - 1] as number
}

/**
 * Returns the site that the writes of a contended key are forwarded to: the one with the smallest sum, over all sites,
 * of the round trip to it and its own round trip to the nearest majority. Returns null if no write is forwarded.
 *
 * @param writers the sites that clients write to
 */
export function forwardingTarget(world: World, writers: readonly number[]): number | null {
  const costs = world.roundTripMs.map((trips, site) =>
    trips.reduce((sum, ms, to) => sum + (to === site ? 0 : ms) + floorMs(world, site), 0),
  )
  const best = costs.indexOf(Math.min(...costs))
  // The writes of one replica never conflict with each other.
  const isContended = new Set(writers).size > 1
  return isContended && writers.some((site) => forwards(world, site, best)) ? best : null
}

function forwards(world: World, site: number, target: number): boolean {
  return site !== target && floorMs(world, site) >= WIDE_AREA_MS
}

/**
 * Models sustained contention for `key`: its writes are proposed at `target`, and the forwarding site responds when the
 * commit reaches it. Writes of other keys are proposed where they arrive.
 */
export function forwarding(world: World, protocol: Protocol, key: number, target: number): Protocol {
  return {
    write(site, write) {
      if (write.key !== key || !forwards(world, site, target)) return protocol.write(site, write)
      const committed = () => world.send(target, site, write.committed)
      const executed = () => world.send(target, site, write.executed)
      world.send(site, target, () => protocol.write(target, { key, committed, executed }))
    },
  }
}
