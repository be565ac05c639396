import { report } from './events.ts'
import { freshSeed } from './random.ts'

/** Reports what a test covered. The runner prints the sums by name, so that a run that tested nothing shows. */
export function volume(name: string, count: number): void {
  report({ kind: 'volume', name, count })
}

/** Scales randomized tests and tests with many cases. The gate runs at 1, and the campaign sets more. */
const VOLUME = Number(process.env.EPAXOS_VOLUME ?? 1)

/** How many rounds a test does that has `count` at volume 1. */
export function rounds(count: number): number {
  return Math.ceil(count * VOLUME)
}

/** Returns `few` up to volume 1, and `full` above it: the length of a loop that is too long for every run. */
export function reduced(full: number, few: number): number {
  return VOLUME > 1 ? full : few
}

/**
 * Up to volume 1, returns an evenly spread sample of the cases that depends on the seed; above 1, all cases. The
 * number of skipped cases is reported with the volumes.
 */
export function some<T>(name: string, cases: readonly T[], count: number): readonly T[] {
  if (VOLUME > 1 || count >= cases.length) return cases
  volume(`left out, until EPAXOS_VOLUME is above 1: ${name}`, cases.length - count)
  const first = freshSeed() % cases.length
  return cases.filter((_, at) => ((at + first) * count) % cases.length < count)
}
