import { freshSeed } from './random.ts'

/**
 * What a test run covered. Volumes are summed by name and printed at the end, so that a run that tested nothing shows.
 */
declare global {
  /** Global to the process, because a test file and its runner are separate bundles (scripts/typescript.mjs). */
  var EPAXOS_VOLUMES: Map<string, number> | undefined
}
globalThis.EPAXOS_VOLUMES ??= new Map()
const volumes = globalThis.EPAXOS_VOLUMES

export function volume(name: string, count: number): void {
  volumes.set(name, (volumes.get(name) ?? 0) + count)
}

/** Scales randomized tests and tests with many cases: 1 is the default for every change, and `.ci/run` sets more. */
const VOLUME = Number(process.env.EPAXOS_VOLUME ?? 1)

/** How many rounds a test does that has `count` at volume 1. */
export function rounds(count: number): number {
  return Math.ceil(count * VOLUME)
}

/**
 * Up to volume 1, returns an evenly spread sample of the cases that differs between runs; above 1, all cases. The
 * number of skipped cases is reported with the volumes.
 */
export function some<T>(name: string, cases: readonly T[], count: number): readonly T[] {
  if (VOLUME > 1 || count >= cases.length) return cases
  volume(`left out, until EPAXOS_VOLUME is above 1: ${name}`, cases.length - count)
  const first = freshSeed() % cases.length
  return cases.filter((_, at) => ((at + first) * count) % cases.length < count)
}

/** Returns all volumes, by name. */
export function allVolumes(): [string, number][] {
  return [...volumes].sort(([a], [b]) => (a < b ? -1 : 1))
}
