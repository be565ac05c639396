// Finds and expires the keys and hash fields whose expiry time has passed.

import { meter } from '../base/meter.ts'
import { Collection } from './collection.ts'
import { expiredUntil, timeAt } from './collection-root.ts'
import { nextFieldExpiry } from './collection-storage.ts'
import { expireFields } from './field-times.ts'
import type { Keyspace } from './keyspace.ts'

/** The earliest expiry time of any key or field, without the reserved keys; infinity if there is none. */
export function nextDeadline({ records, collections }: Keyspace): number {
  return Math.min(records.expiries.nextMs, collections.nextExpiryMs)
}

/**
 * When a key or the next of its fields expires, in ms since 1970; infinity for never, or if the key does not exist.
 * Replicas skip this lookup while nothing in their own state is due, so it is not metered.
 */
export function deadlineOf(keys: Keyspace, key: Uint8Array): number {
  const keyspace = keys.keyspaceFor(key)
  return meter.unmetered(() => {
    const record = keyspace.find(key, 0, key.length)
    const keyMs = keyspace.records.expiresAt(record) || Number.POSITIVE_INFINITY
    if (nextFieldExpiry(keyspace.records, record) === 0) return keyMs
    const hash = Collection.of(keyspace, key, record)
    // The fields that have expired may still be stored.
    const [byTime, expired] = [hash.tree(2), hash.fieldsDueAt(expiredUntil(hash))]
    return expired < byTime.count ? Math.min(keyMs, timeAt(byTime.at(expired).key)) : keyMs
  })
}

/** Notes that an expiry time has taken effect. A client can expire its own keys early, which must affect no others. */
export function noteExpiry({ expiryTimes }: Keyspace, timeMs: number): void {
  if (timeMs <= expiryTimes.passedMs) expiryTimes.expiringMs = Math.max(expiryTimes.expiringMs, timeMs)
}

/** Unwinds a command that has found a due key, and may not expire it because no other replica applies the command. */
export class KeyIsDue extends Error {}

/** Expires a key, or else its fields, as far as they are due at `timeMs`. Returns whether the key itself was due. */
export function expireDue(keys: Keyspace, key: Uint8Array, timeMs: number): boolean {
  const keyspace = keys.keyspaceFor(key)
  const record = keyspace.find(key, 0, key.length)
  const [keyMs, fieldsMs] = [keyspace.records.expiresAt(record), nextFieldExpiry(keyspace.records, record)]
  if (keyMs > 0 && keyMs <= timeMs) {
    noteExpiry(keys, keyMs)
    return keyspace.remove(key, 0, key.length, 'expired')
  }
  if (fieldsMs === 0 || fieldsMs > timeMs) return false
  keyspace.preserve(record)
  const hash = Collection.of(keyspace, key, record)
  noteExpiry(keys, expireFields(hash, hash.fieldsDueAt(timeMs)))
  return false
}

/** The time of a command with this stamp, both in ms since 1970, or 0 for none. See `ExpiryTimes.overtakenMs`. */
export function commandTime({ expiryTimes }: Keyspace, stampMs: number): number {
  return stampMs > 0 && stampMs < expiryTimes.overtakenMs ? expiryTimes.overtakenMs : stampMs
}

/** The time by which a command that was stamped at `nowMs` expires keys. It never reaches a TTL that it sets itself. */
export function accessTime(keyspace: Keyspace, nowMs: number): number {
  return Math.min(keyspace.expiryTimes.passedMs, commandTime(keyspace, nowMs))
}

/** Whether the key of a record is due at `timeMs`. */
export function isKeyDue({ records }: Keyspace, record: number, timeMs: number): boolean {
  const keyMs = records.expiresAt(record)
  return keyMs > 0 && keyMs <= timeMs
}

/**
 * Expires a key that a script, a scan or a pattern of `SORT` is about to access. The command's footprint must write it.
 *
 * @param nowMs the stamp of the command; 0 for none
 * @param isRead only this replica applies the command: a {@link KeyIsDue} is thrown instead
 */
export function expireAtAccess(keyspace: Keyspace, key: Uint8Array, nowMs: number, isRead: boolean): void {
  if (!keyspace.format.expiresAtAccess) return
  // Outside the log, a read has only its stamp: `ExpiryTimes.passedMs` is that of an earlier group.
  const ownMs = isRead && keyspace.format.hasReadingScripts ? commandTime(keyspace, nowMs) : accessTime(keyspace, nowMs)
  // A read need not be deterministic, so it also notices the keys whose expiry time has taken effect for others.
  const timeMs = Math.max(ownMs, isRead && nowMs > 0 ? keyspace.expired.latestUs / 1000 : 0)
  if (nextDeadline(keyspace) > timeMs || deadlineOf(keyspace, key) > timeMs) return
  if (isRead) throw new KeyIsDue()
  expireDue(keyspace, key, timeMs)
}
