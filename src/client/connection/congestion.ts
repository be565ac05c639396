import type { Connection } from './connection.ts'

/** The lower bound of the in-flight limit at a busy replica. */
const MIN_IN_FLIGHT_BYTES = 64 << 10

/** Backoff after a `busy` refusal: exponential with jitter, reset by the next success. */
const FIRST_PAUSE_MS = 25
const MAX_PAUSE_MS = 800

/** After this many pauses in a row the client tries another replica. */
const MAX_PAUSES = 3

/**
 * Client-side congestion control. All replicas execute all commands, so if one is busy, the whole cluster is: failing
 * over or retrying immediately would only add load. One refusal therefore pauses all queued commands and halves the
 * in-flight limit; each success raises it again. After the pause, one group of commands is sent as a probe. The rest
 * follow after a success, or after another pause without a refusal.
 */
export class Congestion {
  readonly #maxBytes: number
  readonly #random: () => number
  /** How many bytes may be in flight. */
  limitBytes: number
  #pauses = 0
  #longestMs = 0
  #untilMs = 0
  #refusedMs = Number.NEGATIVE_INFINITY
  /** The next group is a probe, because nothing has been sent since the last refusal. */
  #mustProbe = false

  /** @param maxBytes the in-flight limit while the replica is not busy */
  constructor(maxBytes: number, random: () => number = Math.random) {
    this.#maxBytes = maxBytes
    this.limitBytes = maxBytes
    this.#random = random
  }

  /** Whether no request has succeeded since the last `busy` refusal. */
  get busy(): boolean {
    return this.#pauses > 0
  }

  /** The remaining pause in ms; 0 or less if there is none. */
  pauseMs(nowMs: number): number {
    return this.#untilMs - nowMs
  }

  sent(nowMs: number): void {
    if (!this.#mustProbe) return
    this.#mustProbe = false
    this.#untilMs = nowMs + this.#longestMs
  }

  /**
   * Records a `busy` refusal of a group sent at `sentMs`, with `outstandingBytes` in flight. Groups sent before the
   * previous refusal are ignored. Returns whether the client should try another replica.
   */
  refused(outstandingBytes: number, sentMs: number, nowMs: number): boolean {
    if (sentMs <= this.#refusedMs) return false
    this.#refusedMs = nowMs
    this.#mustProbe = true
    this.limitBytes = Math.max(MIN_IN_FLIGHT_BYTES, Math.min(this.limitBytes, outstandingBytes) / 2)
    this.#longestMs = Math.min(FIRST_PAUSE_MS * 2 ** this.#pauses, MAX_PAUSE_MS)
    this.#untilMs = nowMs + this.#longestMs * (0.5 + 0.5 * this.#random())
    this.#pauses++
    return this.#pauses % MAX_PAUSES === 0
  }

  done(bytes: number): void {
    this.#pauses = 0
    if (!this.#mustProbe) this.#untilMs = 0
    this.limitBytes = Math.min(this.#maxBytes, this.limitBytes + bytes)
  }
}

/** A replica counts each group as this many bytes more than it has, against its limit on requests in flight. */
const GROUP_OVERHEAD_BYTES = 256

/** The cost of the requests in flight on a connection, in bytes. */
export function costAt({
  outstandingBytes,
  outstanding,
}: Pick<Connection, 'outstanding' | 'outstandingBytes'>): number {
  return outstandingBytes + outstanding * GROUP_OVERHEAD_BYTES
}
