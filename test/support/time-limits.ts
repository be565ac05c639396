/**
 * Limits on elapsed and CPU time. They hold only on an idle machine, so they are enforced only with
 * `EPAXOS_TIME_LIMITS=1`. The campaign sets it, and runs the test files that import this module one at a time.
 * A limit in ms is a bound that timeouts give. A limit on speed is a ratio, such as a number of {@link references}.
 */
import * as assert from 'uvu/assert'
import { report } from './events.ts'
import { HANG_MS } from './until.ts'

/**
 * The longest that one call may take in a test, whatever fails in the meantime. The documented bound is 3 s, which
 * `npm run chaos -- --members` checks.
 */
export const LONGEST_CALL_MS = 10_000

export function enforcesTimeLimits(): boolean {
  return process.env.EPAXOS_TIME_LIMITS === '1'
}

/** Asserts that `ms` is below the limit, if limits are enforced. A broken measurement always fails. */
export function assertWithin(ms: number, limitMs: number, what: string): void {
  assert.ok(Number.isFinite(ms), `${what}: not measured, got ${ms}`)
  if (enforcesTimeLimits()) assert.ok(ms < limitMs, `${what}: ${ms.toFixed(1)} ms, limit ${limitMs.toFixed(1)} ms`)
}

/** Returns the timeout of a wait that has a time limit. Unless limits are enforced, it only detects a hang. */
export function timeoutFor(limitMs: number): number {
  return enforcesTimeLimits() ? limitMs : HANG_MS
}

function cpuMsOf(run: () => void): number {
  const before = process.cpuUsage()
  run()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1000
}

/** The shortest CPU time of ten runs, in ms: what else runs on the machine slows some of them, not all. */
export function quickestMs(run: () => void): number {
  return Math.min(...Array.from({ length: 10 }, () => cpuMsOf(run)))
}

/** Allocates, hashes and sorts, as the store does. It uses nothing of `src`, which therefore cannot slow it. */
export function referenceWork(): void {
  const entries = new Map<string, number>()
  for (let i = 0; i < 20_000; i++) entries.set(`key${(i * 7919) % 1_000_003}`, i)
  assert.is([...entries.keys()].sort().length, 20_000)
}

let referenceMs: number | undefined

/** Returns a limit on speed: the CPU time that `count` runs of {@link referenceWork} take on this machine. */
export function references(count: number): number {
  if (!enforcesTimeLimits()) return Number.POSITIVE_INFINITY
  referenceMs ??= quickestMs(referenceWork)
  return count * referenceMs
}

/**
 * Asserts that one long run takes less CPU time than `count` references, and prints its time. The speed of a machine
 * may drift, so the reference is the slower of two, measured directly before and after the run.
 *
 * @param fixedMs a run that passes, but takes this long, shows a slow machine: it is reported as a known failure
 */
export function assertRunsWithin(run: () => void, count: number, fixedMs: number, what: string): void {
  if (!enforcesTimeLimits()) return run()
  const beforeMs = quickestMs(referenceWork)
  const ms = cpuMsOf(run)
  const unitMs = Math.max(beforeMs, quickestMs(referenceWork))
  console.log(`${what}: ${ms.toFixed(0)} ms, ${(ms / unitMs).toFixed(0)} references`)
  assertWithin(ms, count * unitMs, what)
  if (ms >= fixedMs)
    report({ kind: 'known', text: `${what}: ${ms.toFixed(0)} ms on this machine, limit ${fixedMs} ms` })
}
