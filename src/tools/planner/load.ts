import { quantile } from './quantile.ts'
import type { Protocol, World } from './world.ts'

/** Each client waits for up to this long between two writes. */
const PAUSE_MS = 50

/** The warm-up in round trips of the longest link: until replicas know their links and clients are desynchronized. */
const WARM_UP_TRIPS = 3
const MEASURED_TRIPS = 12

/** Added durations for replicas that are close together, since heartbeats are sent every 100 ms. */
const WARM_UP_MS = 600
const MEASURED_MS = 1500

/** The key that all conflicting writes share. */
export const CONTENDED_KEY = 0

/** A client location: the replica that it uses, and the round-trip time to it. */
export interface ClientLocation {
  readonly site: number
  readonly roundTripToSiteMs: number
}

export type Latency = ReturnType<typeof latency>
export type Latencies = ReturnType<typeof measure>[number]

export interface Load {
  readonly locations: readonly ClientLocation[]
  /** The number of clients per location. Each has one write in flight. */
  readonly clients: number
  /** The percentage of the writes that all write one key; the others conflict with none. */
  readonly conflicts: number
}

/** Measures the latencies at each location under a closed-loop write load. */
export function measure(world: World, protocol: Protocol, { locations, clients, conflicts }: Load) {
  const longestMs = Math.max(world.longestMs, ...locations.map(({ roundTripToSiteMs }) => roundTripToSiteMs))
  // From seven replicas on, the choice of path needs the distances, which take eight idle heartbeats to measure.
  const beginMs = (world.sites < 7 ? 1 : 3) * WARM_UP_MS + WARM_UP_TRIPS * longestMs
  const samples = locations.map(() => ({ committed: [] as number[], acknowledged: [] as number[] }))
  let keys = 0
  const write = (location: number) => {
    const { site, roundTripToSiteMs } = locations[location] as ClientLocation
    const sentMs = world.nowMs
    const note = (what: 'committed' | 'acknowledged') => {
      if (world.nowMs >= beginMs) samples[location]?.[what].push(world.nowMs + roundTripToSiteMs / 2 - sentMs)
    }
    const key = 100 * world.random() < conflicts ? CONTENDED_KEY : ++keys
    const executed = () => {
      note('acknowledged')
      world.after(roundTripToSiteMs / 2 + PAUSE_MS * world.random(), () => write(location))
    }
    world.after(roundTripToSiteMs / 2, () =>
      protocol.write(site, { key, committed: () => note('committed'), executed }),
    )
  }
  for (const location of locations.keys()) {
    for (let client = 0; client < clients; client++) world.after(beginMs * world.random(), () => write(location))
  }
  world.run(beginMs + MEASURED_MS + MEASURED_TRIPS * longestMs)
  return samples.map(({ committed, acknowledged }) => ({
    /** Until the replica knows that the write is committed. */
    committed: latency(committed),
    /** Until the write has executed, which is when it is acknowledged. */
    acknowledged: latency(acknowledged),
  }))
}

/** In ms. */
function latency(samples: number[]) {
  const at = (part: number) => Math.round(10 * quantile(samples, part)) / 10
  return { median: at(0.5), p99: at(0.99) }
}
