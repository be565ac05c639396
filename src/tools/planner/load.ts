import type { Protocol, World } from './world.ts'

/** Each client waits for up to this long between two writes. */
const PAUSE_MS = 50

/** Round trips of the longest link: until the replicas know their links and the clients are out of step. */
const WARM_UP_TRIPS = 3
const MEASURED_TRIPS = 12

/** Besides, for replicas that are close to each other: their heartbeats come every 100 ms. */
const WARM_UP_MS = 600
const MEASURED_MS = 1500

/** Where clients are: which replica they use, and how far it is, there and back. */
export interface Place {
  readonly site: number
  readonly awayMs: number
}

export type Latency = ReturnType<typeof latency>
export type Latencies = ReturnType<typeof measure>[number]

export interface Load {
  readonly places: readonly Place[]
  /** At each place. Each has one write in flight. */
  readonly clients: number
  /** The percentage of the writes that all write one key; the others conflict with none. */
  readonly conflicts: number
}

/** The latencies at each place, for clients that write all the time. */
export function measure(world: World, protocol: Protocol, { places, clients, conflicts }: Load) {
  const longestMs = Math.max(world.longestMs, ...places.map(({ awayMs }) => awayMs))
  const beginMs = WARM_UP_MS + WARM_UP_TRIPS * longestMs
  const samples = places.map(() => ({ committed: [] as number[], answered: [] as number[] }))
  let keys = 0
  const write = (place: number) => {
    const { site, awayMs } = places[place] as Place
    const sentMs = world.nowMs
    const note = (what: 'committed' | 'answered') => {
      if (world.nowMs >= beginMs) samples[place]?.[what].push(world.nowMs + awayMs / 2 - sentMs)
    }
    const key = 100 * world.random() < conflicts ? 0 : ++keys
    const executed = () => {
      note('answered')
      world.after(awayMs / 2 + PAUSE_MS * world.random(), () => write(place))
    }
    world.after(awayMs / 2, () => protocol.write(site, { key, committed: () => note('committed'), executed }))
  }
  for (const place of places.keys()) {
    for (let client = 0; client < clients; client++) world.after(beginMs * world.random(), () => write(place))
  }
  world.run(beginMs + MEASURED_MS + MEASURED_TRIPS * longestMs)
  return samples.map(({ committed, answered }) => ({
    /** Until the replica knows that the write is decided. */
    committed: latency(committed),
    /** Until it has executed, which is when it is answered. */
    answered: latency(answered),
  }))
}

/** In ms. */
function latency(samples: number[]) {
  samples.sort((a, b) => a - b)
  const at = (part: number) => Math.round(10 * (samples[Math.floor(part * samples.length)] as number)) / 10
  return { median: at(0.5), p99: at(0.99) }
}
