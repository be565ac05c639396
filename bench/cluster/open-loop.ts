/** Decides which fixed rates a cluster sustains. All rates are commands per second, summed over the replicas. */
import type { Row } from '../harness/result.ts'

/** The fixed rate of the default run. */
export const FIXED_RATE = 1000

/** A series of rising rates starts here, and doubles. */
export const LOWEST_RATE = 125

/** The share of the offered commands that must complete; some are always in flight when a run ends. */
const MIN_COMPLETED = 0.95

/** Commands are queueing if their median latency is more than this multiple of that at the lowest rate. */
const MAX_SLOWDOWN = 3

/** Whether the cluster completed the commands as fast as they were offered, and none failed. */
export function keptUp(rate: number, { commandsPerSecond, failed }: Row): boolean {
  return Number(commandsPerSecond) >= MIN_COMPLETED * rate && failed === 0
}

/**
 * Returns half of the highest rate at which the cluster keeps up without queueing, or half of the lowest rate if there
 * is none. Throughput alone does not show an overload: a replica that falls behind keeps up by forming larger batches.
 */
export async function findHalfLoad(measure: (rate: number) => Promise<Row>): Promise<number> {
  let highest = LOWEST_RATE
  let limitMs: number | undefined
  for (let rate = LOWEST_RATE; ; rate *= 2) {
    const figures = await measure(rate)
    limitMs ??= MAX_SLOWDOWN * Number(figures.p50Ms)
    if (!keptUp(rate, figures) || Number(figures.p50Ms) > limitMs) return highest / 2
    highest = rate
  }
}
