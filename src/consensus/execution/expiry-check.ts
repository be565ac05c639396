/**
 * The coordinator of a group puts the expiries of its due entries before it, but knows only its own state. Commands
 * that it has not executed yet may be ordered before the group: they may create an entry that is due already, or expire
 * some of the entries that share an expiry time. So it adds its assumptions to the group, and every replica checks
 * them before the first command. If they fail, the group halts, and the coordinator resends it behind more expiries.
 */

import type { ExpiryCheck, Halt } from './allowance.ts'
import { GroupReader } from './group-reader.ts'
import type { ExpiryChecks, MachineExpiries } from './machine.ts'

const FAILED: Halt = { reason: 'expiry', needed: 0 }

const reader = new GroupReader()

/** Whether a command of the valid group at `at` would see an entry that is due at `timeMs`. */
export function seesDue(checks: ExpiryChecks, bytes: Uint8Array, at: number, timeMs: number): boolean {
  reader.reopen(bytes, at)
  while (reader.next()) if (checks.hasDue(bytes, reader.commandStart, reader.commandEnd, timeMs)) return true
  return false
}

/** The expiry times in `(afterMs, untilMs]` of the entries that the multi-key commands of a valid group name. */
function deadlinesOf(
  checks: ExpiryChecks,
  bytes: Uint8Array,
  at: number,
  afterMs: number,
  untilMs: number,
): number[][] {
  const all: number[][] = []
  reader.reopen(bytes, at)
  while (reader.next()) {
    const times = checks.deadlines(bytes, reader.commandStart, reader.commandEnd)
    if (times.length > 0) all.push(times.filter((timeMs) => timeMs > afterMs && timeMs <= untilMs))
  }
  return all
}

/** Returns the check for a valid group. It covers the expiry times up to `untilMs` that entries of a command share. */
export function checkFor(checks: ExpiryChecks, group: Uint8Array, passedMs: number, untilMs: number): ExpiryCheck {
  const all = deadlinesOf(checks, group, 0, passedMs, untilMs)
  let sharedMs = passedMs
  for (const times of all) {
    times.sort((a, b) => a - b)
    sharedMs = Math.max(sharedMs, times.findLast((timeMs, i) => timeMs === times[i - 1]) ?? 0)
  }
  return { passedMs, spanMs: sharedMs - passedMs, count: all.flat().filter((timeMs) => timeMs <= sharedMs).length }
}

/** Returns the halt of the group at `at` if its check fails; otherwise null. */
export function haltFor(expiries: MachineExpiries, bytes: Uint8Array, at: number, check: ExpiryCheck): Halt | null {
  const { passedMs, spanMs, count } = check
  const checks = expiries.checks as ExpiryChecks
  // The earliest expiry time differs between replicas. It only saves lookups that would find nothing.
  if (expiries.nextMs <= passedMs && seesDue(checks, bytes, at, passedMs)) return FAILED
  if (count === 0) return null
  const left = deadlinesOf(checks, bytes, at, passedMs, passedMs + spanMs).flat().length
  return left > 0 && left < count ? FAILED : null
}
