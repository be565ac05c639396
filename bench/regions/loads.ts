import { randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import type { Span } from '../comparisons/drivers/server.ts'
import type { Cluster, Writer } from './systems.ts'

/** Each writer has its own connection, and one write in flight. */
export const WRITERS_PER_SITE = 5

/** A writer waits for up to this long between two writes, so that the writers do not run in lockstep. */
const PAUSE_MS = 50

/** The interval between writes at each site around a failure. It is the resolution of the measured pause. */
export const INTERVAL_MS = 20

/** The time for which the writes run before a member is frozen. */
const LEAD_MS = 1000

/** Returns the latencies at the site, in ms. The writers use `key`, or each its own key if that is null. */
export async function latenciesAt(cluster: Cluster, site: number, key: string | null, { warmup, seconds }: Span) {
  const writers = await Promise.all(Array.from({ length: WRITERS_PER_SITE }, () => cluster.connect(site)))
  const beginMs = performance.now() + 1000 * warmup
  const endMs = beginMs + 1000 * seconds
  const latencies: number[] = []
  const loop = async (writer: Writer) => {
    const written = key ?? randomUUID()
    // The first write also opens a session.
    await writer.put(written)
    for (let sentMs = 0; sentMs < endMs; ) {
      await pause(PAUSE_MS * Math.random())
      sentMs = performance.now()
      await writer.put(written)
      if (sentMs >= beginMs) latencies.push(performance.now() - sentMs)
    }
  }
  try {
    await Promise.all(writers.map(loop))
  } finally {
    await Promise.all(writers.map((writer) => writer.close()))
  }
  return latencies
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
      const write = writer.put(randomUUID()).then(() => acknowledged[i]?.push(performance.now()))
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
