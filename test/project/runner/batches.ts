/**
 * Divides test files into batches, each of which shares a process. Most files take less CPU time than it costs to load
 * and compile the code that they test. The batches depend only on the selection, so that a run can be repeated.
 */
import { type Tier, tierOf } from './selection.ts'

/** Larger batches would leave cores idle at the end of a run. */
const MAX_FILES: Readonly<Record<Tier, number>> = { fast: 40, slow: 8, campaign: 1 }

/**
 * A file runs alone if a comment in it says that it "needs its own process". So does one that measures memory, because
 * what earlier files have allocated would hide the growth that it looks for.
 */
const RUNS_ALONE = /\b(needs its own process|memoryUsage|resourceUsage|getHeapStatistics|support\/pools)\b/

/** Returns batches of files of one tier that are neighbours in `files`, since those test the same code. */
export function batchesOf(files: readonly string[], sourceOf: (file: string) => string): string[][] {
  const groups = Map.groupBy(files, (file) => (RUNS_ALONE.test(sourceOf(file)) ? file : tierOf(file)))
  return [...groups.values()].flatMap((group) => {
    const count = Math.ceil(group.length / MAX_FILES[tierOf(group[0] as string)])
    const startOf = (batch: number) => Math.floor((batch * group.length) / count)
    return Array.from({ length: count }, (_, batch) => group.slice(startOf(batch), startOf(batch + 1)))
  })
}
