import { type Runtime, systemRuntime, type Timer } from '../runtime.ts'
import type { Requests } from './requests.ts'

/** Who hears nothing cannot tell whether there is nothing to hear: after this time without a quorum it is sent away. */
const NOT_READY_TIMEOUT_MS = 3000

/** Up to so much longer, so that not all come back at one moment. */
const JITTER_MS = 3000

const CHECK_MS = 250

interface Subscriber {
  readonly sinceMs: number
  readonly timeoutMs: number
  readonly end: () => void
}

/** When somebody is to look for a replica again, in ms from now: at random, as many others do the same. */
export function jitteredDelayMs(runtime: Runtime = systemRuntime): number {
  return Math.round(NOT_READY_TIMEOUT_MS + runtime.random() * JITTER_MS)
}

/** Those who ask for nothing and only listen. While the replica is not ready they hear nothing: others hear more. */
export class Subscribers {
  readonly #replica: Pick<Requests, 'notReady'>
  readonly #runtime: Runtime
  readonly #open = new Map<object, Subscriber>()
  #readyMs = 0
  #timer: Timer | undefined

  constructor(replica: Pick<Requests, 'notReady'>, runtime: Runtime = systemRuntime) {
    this.#replica = replica
    this.#runtime = runtime
  }

  /** Now: the replica is ready. */
  get canHear(): boolean {
    return this.#replica.notReady === null
  }

  /** @param end called once, unless the listener is deleted before */
  add(subscriber: object, end: () => void): void {
    if (this.#open.has(subscriber)) return
    this.#open.set(subscriber, { sinceMs: this.#runtime.now(), timeoutMs: jitteredDelayMs(this.#runtime), end })
    this.#timer ??= this.#runtime.every(CHECK_MS, () => this.#check())
  }

  delete(subscriber: object): void {
    this.#open.delete(subscriber)
    if (this.#open.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #check(): void {
    const nowMs = this.#runtime.now()
    if (this.canHear) this.#readyMs = nowMs
    if (nowMs - this.#readyMs < NOT_READY_TIMEOUT_MS) return
    for (const [subscriber, { sinceMs, timeoutMs, end }] of this.#open) {
      if (nowMs - Math.max(sinceMs, this.#readyMs) < timeoutMs) continue
      this.delete(subscriber)
      end()
    }
  }
}
