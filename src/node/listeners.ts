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
export function someMs(): number {
  return Math.round(PATIENCE_MS + Math.random() * SPREAD_MS)
}

/** Those who ask for nothing and only listen. While the replica is not ready they hear nothing: others hear more. */
export class Listeners {
  readonly #replica: Pick<Requests, 'notReady'>
  readonly #open = new Map<object, Listener>()
  #readyMs = 0
  #timer: NodeJS.Timeout | undefined

  constructor(replica: Pick<Requests, 'notReady'>) {
    this.#replica = replica
  }

  /** Now: the replica is ready. */
  get canHear(): boolean {
    return this.#replica.notReady === null
  }

  /** @param end called once, unless the listener is deleted before */
  add(listener: object, end: () => void): void {
    if (this.#open.has(listener)) return
    this.#open.set(listener, { sinceMs: performance.now(), patienceMs: someMs(), end })
    this.#timer ??= setInterval(() => this.#look(), LOOK_MS)
  }

  delete(listener: object): void {
    this.#open.delete(listener)
    if (this.#open.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #look(): void {
    const nowMs = performance.now()
    if (this.canHear) this.#readyMs = nowMs
    if (nowMs - this.#readyMs < PATIENCE_MS) return
    for (const [listener, { sinceMs, patienceMs, end }] of this.#open) {
      if (nowMs - Math.max(sinceMs, this.#readyMs) < patienceMs) continue
      this.delete(listener)
      end()
    }
  }
}
