/**
 * The coordinator of a group puts the expiries of its due entries before it, but knows only its own state. Commands
 * that it has not executed yet may be ordered before the group: they may create an entry that is due already, or expire
 * some of the entries that share an expiry time. So it adds its time to the group. Before the first command, every
 * replica advances that time to the expiries that have overtaken the group, and checks that no named entry is due. If
 * one is, the group halts, and the coordinator resends it as a write of those entries. That attempt expires them.
 *
 * The groups behind it in its stream are resent in the same way: otherwise a pipeline with short TTLs would advance by
 * one TTL per round trip. The time advances by at most a request timeout, after which the client has an error anyway.
 */

import type { FootprintBuilder } from '../../core/engine/footprint.ts'
import type { ExpiryCheck, Halt } from './allowance.ts'
import { GroupReader } from './group-reader.ts'
import { MAX_GROUP_KEYS } from './groups.ts'
import type { ExpiryChecks, MachineExpiries } from './machine.ts'

const FAILED: Halt = { reason: 'expiry', needed: 0 }

const reader = new GroupReader()

/** Whether a command of the valid group at `at` would see an entry that is due at `timeMs`. */
export function seesDue(checks: ExpiryChecks, bytes: Uint8Array, at: number, timeMs: number): boolean {
  reader.reopen(bytes, at)
  while (reader.next()) if (checks.hasDue(bytes, reader.commandStart, reader.commandEnd, timeMs)) return true
  return false
}

/** The latest expiry time that has taken effect before the commands of a valid group that see several entries. */
function expiredBefore(checks: ExpiryChecks, bytes: Uint8Array, at: number): number {
  let timeMs = 0
  reader.reopen(bytes, at)
  while (reader.next()) timeMs = Math.max(timeMs, checks.expiredBefore(bytes, reader.commandStart, reader.commandEnd))
  return timeMs
}

/** Adds to the footprint of the valid group at `at` what its check needs. */
export function declareCheck(
  checks: ExpiryChecks,
  bytes: Uint8Array,
  at: number,
  { leadMs, expires }: ExpiryCheck,
  keys: FootprintBuilder,
): void {
  if (leadMs > 0) keys.readNamespace(checks.namespace, 0, checks.namespace.length)
  if (!expires) return
  const mark = keys.mark()
  reader.reopen(bytes, at)
  while (reader.next()) checks.declareWrites(bytes, reader.commandStart, reader.commandEnd, keys)
  if (keys.keys <= MAX_GROUP_KEYS) return
  keys.rewind(mark)
  keys.everything()
}

/** Sets the times of the group at `at`. Returns its halt if the check fails; otherwise null. */
export function runCheck(expiries: MachineExpiries, bytes: Uint8Array, at: number, check: ExpiryCheck): Halt | null {
  const { passedMs, leadMs, isRepeated } = check
  const checks = expiries.checks as ExpiryChecks
  const stampedMs = isRepeated ? 0 : passedMs
  // The latest and the earliest expiry time differ between replicas. They only save lookups that would find nothing.
  const expiredMs = leadMs > 0 && checks.expiredUntilMs > stampedMs ? expiredBefore(checks, bytes, at) : 0
  const overtakenMs = expiredMs > stampedMs ? Math.min(expiredMs, passedMs + leadMs) : 0
  const timeMs = Math.max(passedMs, overtakenMs)
  checks.times.passedMs = timeMs
  checks.times.overtakenMs = overtakenMs
  if (expiries.nextMs > timeMs) return null
  if (!check.expires) return seesDue(checks, bytes, at, timeMs) ? FAILED : null
  reader.reopen(bytes, at)
  while (reader.next()) checks.expire(bytes, reader.commandStart, reader.commandEnd, timeMs)
  return null
}
