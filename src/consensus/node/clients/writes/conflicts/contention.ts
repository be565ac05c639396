import type { Footprint } from '../../../../../core/engine/footprint.ts'
import { allKeysOf, hasAny, type KeyRanges } from '../../../../../core/engine/key-counts.ts'

/** How long a key stays contended after the last write by a client of another replica. */
const CONTENDED_MS = 3000

/** While this many keys are contended, conflicts on further keys are ignored. */
export const MAX_CONTENDED_KEYS = 4096

/** The shortest interval between two searches for expired keys. */
const EXPIRY_INTERVAL_MS = 100

interface ContendedKey {
  untilMs: number
  /** How many writes of the key in the executing instance are this site's own, and so do not postpone `untilMs`. */
  ownWrites: number
}

/**
 * The contended keys, as the lower 32 bits of their hashes. Writes of such keys are forwarded to one member, which
 * prevents conflicts. So a key is contended from its first conflict until no other site, which is a replica with its
 * clients, has written it for {@link CONTENDED_MS}.
 *
 * A conflict is a new batch that finds an unexecuted write of the key by another site, or an own instance to which
 * peers have added such a write as a dependency. This site's forwarded writes execute in another row, but do not count.
 * If this site has had to propose a forwarded batch itself, the batch may still conflict with its late copy.
 */
export class Contention {
  readonly #keys = new Map<number, ContendedKey>()
  #expiredMs = 0

  get size(): number {
    return this.#keys.size
  }

  /** Whether any of these keys is contended. */
  interferes(footprint: Footprint, { written, read }: KeyRanges): boolean {
    return hasAny(this.#keys, footprint, written) || hasAny(this.#keys, footprint, read)
  }

  /** Called when a write of the key has had a conflict. */
  add(key: number, nowMs: number): void {
    if (this.#keys.has(key) || this.size >= MAX_CONTENDED_KEYS) return
    this.#keys.set(key, { untilMs: nowMs + CONTENDED_MS, ownWrites: 0 })
  }

  /** Called when a batch of this replica's clients has executed, before {@link executed} for its instance. */
  executedOwn(footprint: Footprint): void {
    for (const key of this.#writtenBy(footprint)) key.ownWrites++
  }

  /** Called when any instance has executed. */
  executed(footprint: Footprint, nowMs: number): void {
    for (const key of this.#writtenBy(footprint)) {
      if (key.ownWrites > 0) key.ownWrites--
      else key.untilMs = nowMs + CONTENDED_MS
    }
  }

  expire(nowMs: number): void {
    if (nowMs - this.#expiredMs < EXPIRY_INTERVAL_MS) return
    this.#expiredMs = nowMs
    for (const [hash, { untilMs }] of this.#keys) if (nowMs >= untilMs) this.#keys.delete(hash)
  }

  /** Returns the contended keys that the batch writes, once for each write. */
  #writtenBy(footprint: Footprint): ContendedKey[] {
    const keys: ContendedKey[] = []
    const [start, end] = allKeysOf(footprint).written
    for (let at = start; at < end; at += 2) {
      const key = this.#keys.get(footprint[at] as number)
      if (key !== undefined) keys.push(key)
    }
    return keys
  }
}
