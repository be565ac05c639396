import type { Port } from './planning/call.ts'
import { SWITCHED } from './pubsub/channels.ts'
import { partsOf } from './resp/address.ts'
import type { RedisSession } from './state/session.ts'

/**
 * Publishes Sentinel's `+switch-master` when a replica is down, drains, or stops accepting writes while others accept
 * them, so that its clients fail over.
 */
export class MasterSwitches {
  readonly #port: Port
  /** The ids of the replicas that accepted writes at the last check; null while there are no subscribers. */
  #up: ReadonlySet<number> | null = null

  constructor(port: Port) {
    this.#port = port
  }

  /** Call this after each turn of the replica, in which links may have changed, and after client input. */
  refresh(): void {
    const { channels, replica } = this.#port
    if (!channels.hasSwitchSubscribers) {
      this.#up = null
      return
    }
    // Check again later: during a membership change, no replica is ready for a moment.
    if (replica.notReady !== null) return
    const { others, master } = this.#port
    const masters = new Set(replica.forWrites.filter((id) => id === replica.id || others.includes(id)))
    for (const id of this.#up ?? []) if (!masters.has(id) && master !== null) this.#publishSwitch(id, master)
    this.#up = masters
  }

  /** @param from the id of the replica that clients should leave; `to` is that of another one */
  #publishSwitch(from: number, to: number): void {
    const { masterName, channels } = this.#port
    const message = (session: RedisSession) => {
      const words = [from, to].flatMap((id) => partsOf(this.#port.addressOf(id, session)))
      return Buffer.from([masterName, ...words].join(' '))
    }
    channels.publish('channels', Buffer.from(SWITCHED), message, null)
  }
}
