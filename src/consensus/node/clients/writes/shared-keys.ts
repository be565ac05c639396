import type { Footprint } from '../../../engine/footprint.ts'
import { hasAny, type Range } from './key-counts.ts'

/** If conflicts are spread over more keys than this, forwarding one more of them prevents very few. */
const MAX_KEYS = 128

/** See {@link SharedKeys.areMany}. */
const MANY_KEYS = 8

/** Keys are added while less than the first fraction of the groups is forwarded, and removed above the second. */
const ADDING_SHARE = 0.36
const MAX_SHARE = 0.42

/** The number of groups over which that fraction is averaged. */
const SHARE_GROUPS = 256

/** The average lags behind, so this many groups must pass between two removals. */
const SETTLING_GROUPS = 64

/** A key is removed after this many own batches without a concurrent write, or without any write of another site. */
const MAX_LONE_BATCHES = 32
const MAX_CONSECUTIVE_BATCHES = 8

/** A key is removed if this site, or all others, have not written it for this long. */
const IDLE_MS = 30_000

interface SharedKey {
  /** The own batches since the last concurrent write. */
  loneBatches: number
  /** The own batches since the last write of another site. */
  consecutiveBatches: number
  /** When another site last wrote the key, in ms. */
  foreignMs: number
  /** When this site last wrote the key, in ms. */
  ownMs: number
}

/**
 * The keys that several sites write, and that have had a concurrent write. Under a skewed load each of them conflicts
 * too rarely to be contended, but together they decide the tail latency. Forwarding makes most of their writes slower,
 * so the set is limited to what leaves the median latency unchanged. Keys are the lower lanes of their hashes.
 */
export class SharedKeys {
  readonly #keys = new Map<number, SharedKey>()
  /** The moving average of the fraction of groups that are forwarded, for whatever reason. */
  #share = 0
  /** The number of groups since keys were last removed because of that fraction. */
  #groups = 0

  /** Whether so many keys are shared that the next conflict is likely to be on yet another one. */
  get areMany(): boolean {
    return this.#keys.size >= MANY_KEYS
  }

  get isEmpty(): boolean {
    return this.#keys.size === 0
  }

  has(hash: number): boolean {
    return this.#keys.has(hash)
  }

  hasAny(footprint: Footprint, range: Range): boolean {
    return hasAny(this.#keys, footprint, range)
  }

  /** Called when an own write of the key was concurrent with another site's. */
  add(hash: number, nowMs: number): void {
    const key = this.#keys.get(hash)
    if (key !== undefined) key.loneBatches = 0
    else if (this.#keys.size < MAX_KEYS && this.#share < ADDING_SHARE) {
      this.#keys.set(hash, { loneBatches: 0, consecutiveBatches: 0, foreignMs: nowMs, ownMs: nowMs })
    }
  }

  writtenHere(hash: number, nowMs: number): void {
    const key = this.#keys.get(hash)
    if (key === undefined) return
    key.ownMs = nowMs
    key.loneBatches++
    key.consecutiveBatches++
    if (key.loneBatches > MAX_LONE_BATCHES || key.consecutiveBatches > MAX_CONSECUTIVE_BATCHES) this.#keys.delete(hash)
  }

  writtenElsewhere(hash: number, atMs: number): void {
    const key = this.#keys.get(hash)
    if (key === undefined) return
    key.consecutiveBatches = 0
    key.foreignMs = atMs
  }

  /** Called with the number of groups in a new batch, and how many of them are forwarded. */
  routed(groups: number, forwarded: number): void {
    this.#share += (forwarded - groups * this.#share) / Math.max(groups, SHARE_GROUPS)
    this.#groups += groups
  }

  /** Removes the idle keys, and the least recently written ones if too much is forwarded. */
  poll(nowMs: number): void {
    for (const [hash, { foreignMs, ownMs }] of this.#keys) {
      if (nowMs - Math.min(foreignMs, ownMs) > IDLE_MS) this.#keys.delete(hash)
    }
    if (this.#share <= MAX_SHARE || this.#groups < SETTLING_GROUPS) return
    this.#groups = 0
    const excess = Math.ceil(this.#keys.size * (1 - ADDING_SHARE / this.#share))
    const byAge = [...this.#keys].sort(([, a], [, b]) => a.foreignMs - b.foreignMs)
    for (const [hash] of byAge.slice(0, excess)) this.#keys.delete(hash)
  }
}
