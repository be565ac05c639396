import { randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import type { Span } from '../comparisons/drivers/server.ts'
import type { Cluster, Connection } from './systems.ts'

export const VALUE = 'v'.repeat(100)

/** A client waits for up to this long between two requests, so that the clients do not run in lockstep. */
const PAUSE_MS = 50

/** A slow member runs and is stopped in turn, for this long. */
export const SLOW = { runsMs: 20, stoppedMs: 300 }

/** The interval between writes at each site around a failure. It is the resolution of the measured pause. */
export const INTERVAL_MS = 20

/** The time for which the writes run before a member is frozen. */
const LEAD_MS = 1000

export const APART = Symbol('apart')

/** The clients of one site, each with one request in flight. */
export interface Load {
  readonly clients: number
  /** The clients are spread over this many connections. */
  readonly connections: number
  /** Sends one request; no other client uses `ownKey`. It resolves with {@link APART} to be measured apart. */
  request(connection: Connection, ownKey: string): Promise<unknown>
}

/** Returns the latencies of all requests at the site, in ms, and how many of those requests failed. */
export async function latenciesAt(cluster: Cluster, site: number, load: Load, { warmup, seconds }: Span) {
  const connections = await Promise.all(Array.from({ length: load.connections }, () => cluster.connect(site)))
  const beginMs = performance.now() + 1000 * warmup
  const endMs = beginMs + 1000 * seconds
  const [latencies, apart]: [number[], number[]] = [[], []]
  let failed = 0
  const loop = async (_: unknown, client: number) => {
    const connection = connections[client % connections.length] as Connection
    const ownKey = randomUUID()
    // The first write also opens a session.
    await connection.put(ownKey, VALUE)
    for (let sentMs = 0; sentMs < endMs;) {
      await pause(PAUSE_MS * Math.random())
      sentMs = performance.now()
      const [result] = await Promise.allSettled([load.request(connection, ownKey)])
      if (sentMs < beginMs) continue
      const list = result.status === 'fulfilled' && result.value === APART ? apart : latencies
      list.push(performance.now() - sentMs)
      if (result.status === 'rejected') failed++
    }
  }
  try {
    await Promise.all(Array.from({ length: load.clients }, loop))
  } finally {
    await Promise.all(connections.map((connection) => connection.close()))
  }
  return { latencies, apart, failed }
}

/** Starves the member at the site of CPU time until `work` has settled. */
export async function whileSlow(cluster: Cluster, site: number, work: () => Promise<void>): Promise<void> {
  let isOver = false
  const starve = async () => {
    while (!isOver) {
      cluster.signal(site, 'SIGSTOP')
      await pause(SLOW.stoppedMs)
      cluster.signal(site, 'SIGCONT')
      await pause(SLOW.runsMs)
    }
  }
  const starving = starve()
  try {
    await work()
  } finally {
    isOver = true
    await starving
  }
}

/**
 * Freezes the member at the site `frozen` for `seconds`, while the `others` write new keys in an open loop: a write
 * that hangs does not hold back later ones. Returns the longest time in which one of those sites acknowledged no write,
 * in ms, and the number of writes that failed.
 */
export async function pauseWhileFrozen(cluster: Cluster, frozen: number, others: readonly number[], seconds: number) {
  const writers = await Promise.all(others.map((site) => cluster.connect(site)))
  const acknowledged = writers.map((): number[] => [])
  const writes: Promise<unknown>[] = []
  let failed = 0
  const timer = setInterval(() => {
    for (const [i, writer] of writers.entries()) {
      const write = writer.put(randomUUID(), VALUE).then(() => acknowledged[i]?.push(performance.now()))
      writes.push(write.catch(() => failed++))
    }
  }, INTERVAL_MS)
  await pause(LEAD_MS)
  const beginMs = performance.now()
  cluster.signal(frozen, 'SIGSTOP')
  await pause(1000 * seconds)
  const endMs = performance.now()
  clearInterval(timer)
  cluster.signal(frozen, 'SIGCONT')
  await Promise.all(writes)
  await Promise.all(writers.map((writer) => writer.close()))
  return { pauseMs: Math.max(...acknowledged.map((times) => longestGap(times, beginMs, endMs))), failed }
}

/** Returns the longest part of the interval that contains none of the ascending `times`. */
export function longestGap(times: readonly number[], begin: number, end: number): number {
  const bounds = [begin, ...times.filter((time) => time > begin && time < end), end]
  return Math.max(...bounds.slice(1).map((time, i) => time - (bounds[i] as number)))
}
