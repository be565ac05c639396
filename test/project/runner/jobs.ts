import { tierOf } from './selection.ts'

/** The files of the slow and campaign tiers run on real time, and their clusters compete for one disk. */
const MAX_SLOW_JOBS = 3

/** A container may see all cores of its host, but have only a small part of its memory. */
const BYTES_PER_JOB = 512 * 2 ** 20

/** Returns how many of these test files run at a time. It may exceed the cores, because many files wait for timers. */
export function jobsFor(files: readonly string[], cores: number, memoryBytes: number): number {
  const areFast = files.every((file) => tierOf(file) === 'fast')
  return Math.min(cores + 1, areFast ? Math.ceil(memoryBytes / BYTES_PER_JOB) : MAX_SLOW_JOBS)
}
