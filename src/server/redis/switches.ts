import { OUTAGE_SILENCE_MS } from '../../consensus/node/base/requests.ts'
import type { Port } from './planning/call.ts'
import { OWN, SWITCHED } from './pubsub/channels.ts'
import { partsOf } from './resp/address.ts'
import type { RedisSession } from './state/session.ts'

/**
 * Publishes Sentinel's `+switch-master` when a replica is down, drains, or stops accepting writes while others accept
 * them, so that its clients fail over. A replica that is down may only be paused, and would complete the writes that
 * its clients have abandoned. So its clients are moved only when the pause has become an outage.
 */
export class MasterSwitches {
  readonly #port: Port
  readonly #isSingle: boolean
  /** When each replica that clients may be using last accepted writes, in ms, by id. */
  readonly #acceptedMs = new Map<number, number>()

  constructor(port: Port, isSingle: boolean) {
    this.#port = port
    this.#isSingle = isSingle
  }

  /** With `RedisOptions.singleMaster`, the lowest id of a replica that clients need not leave; otherwise null. */
  get singleMaster(): number | null {
    return this.#isSingle && this.#acceptedMs.size > 0 ? Math.min(...this.#acceptedMs.keys()) : null
  }

  /** Call this after each turn of the replica, in which links may have changed, and after client input. */
  refresh(): void {
    const { channels, replica, runtime } = this.#port
    if (!channels.hasSwitchSubscribers && !this.#isSingle) {
      if (this.#acceptedMs.size > 0) this.#acceptedMs.clear()
      return
    }
    // Check again later: during a membership change, no replica is ready for a moment.
    if (replica.notReady !== null) return
    const { others } = this.#port
    const nowMs = runtime.now()
    const masters = replica.forWrites.filter((id) => id === replica.id || others.includes(id))
    for (const id of masters) this.#acceptedMs.set(id, nowMs)
    for (const [id, acceptedMs] of this.#acceptedMs) {
      if (masters.includes(id)) continue
      const isDown = replica.members().members.some((member) => member.id === id && !member.up)
      if (isDown && nowMs - acceptedMs <= OUTAGE_SILENCE_MS) continue
      this.#acceptedMs.delete(id)
      const { master } = this.#port
      if (master !== null) this.#publishSwitch(id, master)
    }
  }

  /** @param from the id of the replica that clients should leave; `to` is that of another one */
  #publishSwitch(from: number, to: number): void {
    const { masterName, channels } = this.#port
    const message = (session: RedisSession) => {
      const words = [from, to].flatMap((id) => partsOf(this.#port.addressOf(id, session)))
      return Buffer.from([masterName, ...words].join(' '))
    }
    channels.publish({ kind: 'channels', channel: Buffer.from(SWITCHED), payload: message, about: null, from: OWN })
  }
}
