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
  /** How many of the executing writes of the key came from this replica's clients, and so do not postpone `untilMs`. */
  ownWrites: number
}

/**
 * The contended keys, as the lower 32 bits of their hashes. Their writes are forwarded to one member, which proposes
 * them all and so prevents conflicts. A key is therefore contended from its first conflict until no client of another
 * replica has written it for {@link CONTENDED_MS}.
 *
 * A key has a conflict if a write of it by this replica's clients depends on a concurrent write by the clients of
 * another replica. The caller detects conflicts, and reports them with {@link add}.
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
