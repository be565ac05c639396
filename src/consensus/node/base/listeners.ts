import type { Announcement } from '../../transport/transport.ts'
import type { BroadcastListener, LossListener } from './requests.ts'

/** The subscriptions of the servers and the library to a replica's events (`ReplicaEvents`). They outlive epochs. */
export class Listeners {
  readonly turn = new Topic()
  readonly outage = new Topic<[isCutOff: boolean]>()
  readonly notice = new Topic<Parameters<BroadcastListener>>()
  readonly noticeLoss = new Topic<Parameters<LossListener>>()
  /** A peer has connected. */
  readonly link = new Topic<[peer: number, announcement: Announcement]>()
}

class Topic<Arguments extends unknown[] = []> {
  readonly #listeners = new Set<(...args: Arguments) => void>()

  /** Returns a function that unsubscribes. */
  add(listener: (...args: Arguments) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  emit(...args: Arguments): void {
    for (const listener of this.#listeners) listener(...args)
  }
}
