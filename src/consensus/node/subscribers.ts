import { type Runtime, systemRuntime } from '../base/runtime.ts'
import type { Requests } from './base/requests.ts'

/**
 * A subscriber cannot tell an idle cluster from a partitioned replica, so it is disconnected after the replica has been
 * not ready for this long.
 */
const NOT_READY_TIMEOUT_MS = 3000

/** The maximum random extra delay, so that subscribers do not all reconnect at once. */
const JITTER_MS = 3000

const CHECK_MS = 250

interface Subscriber {
  readonly sinceMs: number
  readonly timeoutMs: number
  readonly end: () => void
}

/** Returns a delay in ms before a client should reconnect, with jitter because many clients do the same. */
export function jitteredDelayMs(runtime: Runtime = systemRuntime): number {
  return Math.round(NOT_READY_TIMEOUT_MS + runtime.random() * JITTER_MS)
}

/**
 * Tracks connections that send no requests and only receive events. They receive nothing while the replica is not
 * ready, so they are closed after a timeout and can move to another replica.
 */
export class Subscribers {
  readonly #replica: Pick<Requests, 'notReady'>
  readonly #runtime: Runtime
  readonly #open = new Map<object, Subscriber>()
  #readyMs = 0
  #stopChecks: (() => void) | undefined

  constructor(replica: Pick<Requests, 'notReady'>, runtime: Runtime = systemRuntime) {
    this.#replica = replica
    this.#runtime = runtime
  }

  /** Whether subscribers receive events now, which requires a ready replica. */
  get canReceive(): boolean {
    return this.#replica.notReady === null
  }

  /** @param end called once on timeout, unless the subscriber is deleted first */
  add(subscriber: object, end: () => void): void {
    if (this.#open.has(subscriber)) return
    this.#open.set(subscriber, { sinceMs: this.#runtime.now(), timeoutMs: jitteredDelayMs(this.#runtime), end })
    this.#stopChecks ??= this.#runtime.every(CHECK_MS, () => this.#check())
  }

  delete(subscriber: object): void {
    this.#open.delete(subscriber)
    if (this.#open.size > 0) return
    this.#stopChecks?.()
    this.#stopChecks = undefined
  }

  #check(): void {
    const nowMs = this.#runtime.now()
    if (this.canReceive) this.#readyMs = nowMs
    if (nowMs - this.#readyMs < NOT_READY_TIMEOUT_MS) return
    for (const [subscriber, { sinceMs, timeoutMs, end }] of this.#open) {
      if (nowMs - Math.max(sinceMs, this.#readyMs) < timeoutMs) continue
      this.delete(subscriber)
      end()
    }
  }
}
