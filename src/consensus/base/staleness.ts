// What replicas, followers and clients need to bound the age of a state (docs/consistency.md, Bounded staleness).

import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { abortedBy, firstAborted, onAbort, type Signals } from './abort.ts'
import type { Clock } from './clock.ts'
import { notANumber } from './input.ts'
import type { Runtime } from './runtime.ts'

/** A time daemon may slew a clock by 10 %, which no process can detect, and a clock drifts by 0.1 %. */
export const DRIFT = 0.101

/** The two clocks of a process may differ by this much between two readings, because the wall clock is rounded. */
const ROUNDING_MS = 2

/** The largest bound: a day. */
export const MAX_AGE_MS = 86_400_000

/** A bound counts as wanted for this long after the last read that had it. */
const WANTED_MS = 10_000

/** Converts between a duration on a clock and a real one. In both directions, the result errs on the high side. */
export function withMargin(ms: number): number {
  return (ms + 2 * ROUNDING_MS) / (1 - DRIFT)
}

/**
 * Returns a monotonic clock, in ms, that also advances while the machine is suspended. It sees a suspension on the wall
 * clock, so it takes a step forward of that clock for one too.
 */
export function countingSuspensions(clock: Pick<Clock, 'now' | 'wall'>): () => number {
  let [offsetMs, suspendedMs] = [clock.wall() - clock.now(), 0]
  return () => {
    const nowMs = clock.now()
    const stepMs = clock.wall() - nowMs - offsetMs
    if (Math.abs(stepMs) > ROUNDING_MS) {
      offsetMs += stepMs
      suspendedMs += Math.max(stepMs, 0)
    }
    return nowMs + suspendedMs
  }
}

/** Returns a function for the age in ms of something that was `ageMs` old when the clock `now` read `atMs`. */
export function aging(now: () => number, atMs: number, ageMs = 0): () => number {
  return () => withMargin(now() - atMs) + ageMs
}

/** The smallest bound that recent reads have had. All times are in ms. */
export class WantedAge {
  #maxAgeMs = Number.POSITIVE_INFINITY
  #untilMs = 0

  /** Infinity if there was none. */
  at(nowMs: number): number {
    return nowMs < this.#untilMs ? this.#maxAgeMs : Number.POSITIVE_INFINITY
  }

  /** Notes the bound of a read, and returns whether it is smaller than all recent ones. */
  add(maxAgeMs: number, nowMs: number): boolean {
    const smallestMs = this.at(nowMs)
    if (maxAgeMs > smallestMs) return false
    this.#maxAgeMs = maxAgeMs
    this.#untilMs = nowMs + WANTED_MS
    return maxAgeMs < smallestMs
  }
}

/** Throws a `CommandError` with code `bad_command` unless this is a valid bound, and the only choice of consistency. */
export function assertMaxAge(
  maxAgeMs: number,
  { consistency, token }: { consistency?: unknown; token?: unknown } = {},
) {
  const invalid = (why: string) => new CommandError(ErrorCode.badCommand, 'refused', `invalid maxAgeMs: ${why}`)
  if (typeof maxAgeMs !== 'number')
    throw new CommandError(ErrorCode.badCommand, 'refused', notANumber('maxAgeMs', maxAgeMs))
  if (!Number.isInteger(maxAgeMs) || maxAgeMs < 0 || maxAgeMs > MAX_AGE_MS)
    throw invalid(`must be an integer from 0 to ${MAX_AGE_MS}, got ${maxAgeMs}`)
  if (consistency !== undefined || token !== undefined) throw invalid('cannot be combined with consistency or token')
}

/**
 * Resolves when at least this bound has passed, even on a fast clock. Rejects like {@link assertMaxAge}, or with code
 * `aborted`.
 */
export async function settle(runtime: Pick<Runtime, 'after'>, maxAgeMs: number, signals: Signals): Promise<void> {
  assertMaxAge(maxAgeMs)
  if (firstAborted(signals) === undefined) {
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = runtime.after(Math.ceil(withMargin(maxAgeMs)), resolve)
    const stopListening = onAbort(signals, () => resolve())
    await promise
    timer.cancel()
    stopListening()
  }
  const aborted = firstAborted(signals)
  if (aborted !== undefined) throw abortedBy(aborted, 'refused')
}
