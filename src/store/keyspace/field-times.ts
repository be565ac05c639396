// The expiry times of the fields of a hash, in its second and third tree.

import { entryOf } from '../tree/entries.ts'
import type { Collection } from './collection.ts'
import { expiredUntil, TIME_BYTES, timeAt, timeBytes } from './collection-root.ts'

const NOTHING = new Uint8Array(0)

/** One command removes at most this many expired fields, which takes some tens of ms. */
export const MAX_REMOVED = 2000

/** Expires the `due` earliest fields of a hash, at least one, and returns the expiry time of the last. */
export function expireFields(hash: Collection, due: number, purges = false): number {
  const byTime = hash.tree(2)
  const [beforeMs, untilMs] = [expiredUntil(hash), timeAt(byTime.at(due - 1).key)]
  setTimes(hash, Math.max(beforeMs, untilMs))
  // A hash without live fields is removed as a whole when it is saved.
  const removes = hash.count > 0 && (due <= MAX_REMOVED || purges)
  for (let left = removes ? Math.min(due, MAX_REMOVED) : 0; left > 0; left--) {
    removeField(hash, byTime.at(0).key.slice(TIME_BYTES))
  }
  if (removes || untilMs > beforeMs) hash.save(untilMs > beforeMs ? 'hexpired' : null)
  return untilMs
}

/** When a field expires, by its key in the first tree; 0 for never. */
export function fieldExpiry(hash: Collection, key: Uint8Array): number {
  const value = hash.tree(1).get(key)
  return value === null ? 0 : timeAt(value)
}

/** The latest time of the commands that gave a field its TTL, as `TtlStamps` encodes it; 0 if it has none. */
export function stampOf(hash: Collection, key: Uint8Array): number {
  const value = hash.tree(1).get(key)
  return value === null ? 0 : timeAt(value, TIME_BYTES)
}

/** Removes a field with its TTL; returns whether it was stored. */
export function removeField(hash: Collection, key: Uint8Array): boolean {
  if (hash.extra.length > 0) setFieldExpiry(hash, key, 0)
  return hash.elements.delete(key)
}

/**
 * @param expiresAt 0 for none
 * @param sentMs the time of the command, if it sets a TTL
 */
export function setFieldExpiry(hash: Collection, key: Uint8Array, expiresAt: number, sentMs = 0): void {
  const [byField, byTime] = [hash.tree(1), hash.tree(2)]
  const presentMs = fieldExpiry(hash, key)
  if (presentMs > 0) byTime.delete(afterTime(presentMs, key))
  else if (expiresAt === 0) return
  if (expiresAt === 0) byField.delete(key)
  else {
    byField.put(key, entryOf(key, afterTime(expiresAt, timeBytes(hash.stamps.renew(stampOf(hash, key), sentMs)))))
    const timed = afterTime(expiresAt, key)
    byTime.put(timed, entryOf(timed, NOTHING))
  }
  setTimes(hash, expiredUntil(hash))
}

/** Updates the earliest expiry time of a hash, and sets {@link expiredUntil} if a stored field expires by `untilMs`. */
function setTimes(hash: Collection, untilMs: number): void {
  const byTime = hash.tree(2)
  const nextMs = byTime.count === 0 ? 0 : timeAt(byTime.at(0).key)
  hash.extra = nextMs === 0 ? NOTHING : afterTime(nextMs, nextMs <= untilMs ? timeBytes(untilMs) : NOTHING)
}

function afterTime(timeMs: number, rest: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(TIME_BYTES + rest.length)
  bytes.set(timeBytes(timeMs))
  bytes.set(rest, TIME_BYTES)
  return bytes
}
