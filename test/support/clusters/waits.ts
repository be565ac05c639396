/**
 * The longest that one call may take in a test, whatever fails in the meantime. The documented bound is 3 s. This limit
 * is higher because other tests share the cores; `npm run chaos -- --members`, which runs alone, checks the 3 s.
 */
export const LONGEST_CALL_MS = 10_000

/** The shortest time of ten runs, in ms: what else runs on the machine slows some of them, not all. */
export function quickestMs(run: () => void): number {
  const times = Array.from({ length: 10 }, () => {
    const before = performance.now()
    run()
    return performance.now() - before
  })
  return Math.min(...times)
}
