import type { Footprint } from '../../../engine/footprint.ts'
import type { FullBatch } from './batching.ts'
import { allKeysOf, KeyCounts } from './key-counts.ts'
import { SharedKeys } from './shared-keys.ts'

/** A key is contended from this score on. The score of a key stays between 0 and {@link MAX_SCORE}. */
const CONTENDED_SCORE = 5
const MAX_SCORE = 12

/** How long a key stays contended after the last evidence, and how long it stays tracked. */
const CONTENDED_MS = 3000
const TRACKED_MS = 5000

const MAX_TRACKED_KEYS = 4096

/**
 * Until many keys are shared, a write makes its key shared only if it was committed after this fraction of the own
 * flight. A busy replica overestimates commit times, so an earlier one may be another site's previous turn.
 */
const CLEAR_OVERLAP = 1 / 3

/** When an own batch was sent, and when it executed. */
interface Flight {
  readonly sentMs: number
  readonly endedMs: number
}

interface TrackedKey {
  readonly hash: number
  /** Rises with each own batch that was concurrent with another replica's write, and falls with each other one. */
  score: number
  /** When another replica's write of the key was last committed, in ms. */
  foreignMs: number
  /** The own writes in the instance that is executing. Its other writes of the key are those of other replicas. */
  ownWrites: number
  /** The flight of the last own batch, while no concurrent write is known; otherwise null. */
  lone: Flight | null
  trackedUntilMs: number
  contendedUntilMs: number
}

/**
 * Finds the keys that several sites write concurrently. A batch is concurrent with another replica's write if that
 * write was committed while the batch was in flight. That does not depend on where the two are proposed, so it also
 * shows when contention has ended. It does not hold for sites that use a key in turn, or for the first copies of this
 * replica's own forwarded writes.
 */
export class Contention {
  /** Whether any key is tracked. If not, no method but {@link track} and {@link add} needs to be called. */
  isTracking = false
  /** The contended keys. */
  keys = new KeyCounts()
  /** The keys that have had a concurrent write, contended or not. They stay tracked. */
  readonly shared = new SharedKeys()
  readonly #tracked = new Map<number, TrackedKey>()
  #hasChanged = false

  /**
   * Tracks the keys that a new batch writes and has to wait for. Returns the tracked keys that it writes, because they
   * are likely to conflict again. Keys are the lower lanes of their hashes.
   */
  track({ batch: { footprint }, chainKeys }: FullBatch, blocked: ReadonlySet<number>, nowMs: number): number[] {
    const tracked: number[] = []
    const [start, end] = allKeysOf(footprint).written
    for (let at = start; at < end; at += 2) {
      const key = footprint[at] as number
      if (this.#tracked.has(key)) tracked.push(key)
      // A chain passes to another client, whose writes must not be held because of this one.
      else if (blocked.has(key) && !chainKeys?.includes(key)) this.add(key, nowMs)
    }
    return tracked
  }

  /** Tracks a key that has had a conflict, unless too many keys are tracked. */
  add(key: number, nowMs: number): void {
    if (this.#tracked.has(key) || this.#tracked.size >= MAX_TRACKED_KEYS) return
    const trackedUntilMs = nowMs + TRACKED_MS
    this.#tracked.set(key, {
      hash: key,
      score: 0,
      foreignMs: 0,
      ownWrites: 0,
      lone: null,
      trackedUntilMs,
      contendedUntilMs: 0,
    })
    this.isTracking = true
  }

  /** Called when a batch of this replica's clients has executed, before {@link executed} for its instance. */
  executedOwn(footprint: Footprint, sentMs: number, nowMs: number): void {
    for (const key of this.#writtenBy(footprint)) {
      if (key.ownWrites++ > 0) continue
      this.shared.writtenHere(key.hash, nowMs)
      if (key.lone !== null) key.score = Math.max(0, key.score - 1)
      key.lone = { sentMs, endedMs: nowMs }
      if (key.foreignMs > sentMs) this.#countConcurrent(key, key.lone, key.foreignMs)
    }
  }

  #countConcurrent(key: TrackedKey, { sentMs, endedMs }: Flight, committedMs: number): void {
    const isClear = committedMs - sentMs > CLEAR_OVERLAP * (endedMs - sentMs)
    if (isClear || this.shared.areMany) this.shared.add(key.hash, endedMs)
    key.lone = null
    key.score = Math.min(key.score + 1, MAX_SCORE)
    key.trackedUntilMs = endedMs + TRACKED_MS
    if (key.score < CONTENDED_SCORE) return
    this.#hasChanged ||= key.contendedUntilMs === 0
    key.contendedUntilMs = endedMs + CONTENDED_MS
  }

  /** Called when any instance has executed, with an estimate of when its coordinator committed it. */
  executed(footprint: Footprint, committedMs: number): void {
    for (const key of this.#writtenBy(footprint)) {
      if (key.ownWrites > 0) {
        key.ownWrites--
        continue
      }
      const { lone } = key
      this.shared.writtenElsewhere(key.hash, committedMs)
      key.foreignMs = Math.max(key.foreignMs, committedMs)
      // Within a component, a concurrent write may execute after the own one.
      if (lone !== null && lone.sentMs < committedMs && committedMs < lone.endedMs)
        this.#countConcurrent(key, lone, committedMs)
    }
  }

  /** Ends what has timed out, and updates {@link keys}. */
  poll(nowMs: number): void {
    this.shared.poll(nowMs)
    for (const [hash, key] of this.#tracked) {
      if (key.contendedUntilMs > 0 && nowMs >= key.contendedUntilMs) {
        key.contendedUntilMs = 0
        this.#hasChanged = true
      }
      if (nowMs >= key.trackedUntilMs && !this.shared.has(hash)) this.#tracked.delete(hash)
    }
    this.isTracking = this.#tracked.size > 0
    if (!this.#hasChanged) return
    this.#hasChanged = false
    this.keys = new KeyCounts([...this.#tracked].filter(([, key]) => key.contendedUntilMs > 0).map(([hash]) => hash))
  }

  /** Returns the tracked keys that the batch writes, once for each write. */
  #writtenBy(footprint: Footprint): TrackedKey[] {
    const keys: TrackedKey[] = []
    const [start, end] = allKeysOf(footprint).written
    for (let at = start; at < end; at += 2) {
      const key = this.#tracked.get(footprint[at] as number)
      if (key !== undefined) keys.push(key)
    }
    return keys
  }
}
