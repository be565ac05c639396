import { type Runtime, systemRuntime, type Timer } from '../runtime.ts'
import type { Requests } from './requests.ts'

/** Who hears nothing cannot tell whether there is nothing to hear: after this time without a quorum it is sent away. */
const PATIENCE_MS = 3000

/** Up to so much longer, so that not all come back at one moment. */
const SPREAD_MS = 3000

const LOOK_MS = 250

interface Listener {
  readonly sinceMs: number
  readonly patienceMs: number
  readonly end: () => void
}

/** When somebody is to look for a replica again, in ms from now: at random, as many others do the same. */
export function someMs(runtime: Runtime = systemRuntime): number {
  return Math.round(PATIENCE_MS + runtime.random() * SPREAD_MS)
}

/** Those who ask for nothing and only listen. While the replica is not ready they hear nothing: others hear more. */
export class Listeners {
  readonly #replica: Pick<Requests, 'notReady'>
  readonly #runtime: Runtime
  readonly #open = new Map<object, Listener>()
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
  add(listener: object, end: () => void): void {
    if (this.#open.has(listener)) return
    this.#open.set(listener, { sinceMs: this.#runtime.now(), patienceMs: someMs(this.#runtime), end })
    this.#timer ??= this.#runtime.every(LOOK_MS, () => this.#look())
  }

  delete(listener: object): void {
    this.#open.delete(listener)
    if (this.#open.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #look(): void {
    const nowMs = this.#runtime.now()
    if (this.canHear) this.#readyMs = nowMs
    if (nowMs - this.#readyMs < PATIENCE_MS) return
    for (const [listener, { sinceMs, patienceMs, end }] of this.#open) {
      if (nowMs - Math.max(sinceMs, this.#readyMs) < patienceMs) continue
      this.delete(listener)
      end()
    }
  }
}
