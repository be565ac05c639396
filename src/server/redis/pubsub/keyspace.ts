import type { Requests } from '../../../consensus/node/base/requests.ts'
import { databaseOf, hasRedisName } from '../../../store/encoding/databases.ts'
import { localKeys } from '../../../store/requests.ts'
import { type Channels, OWN } from './channels.ts'
import type { Deliveries } from './deliveries.ts'

/**
 * Publishes keyspace notifications to this replica's clients, as Redis does: the event on `__keyspace@N__:KEY`, and the
 * key on `__keyevent@N__:EVENT`. They need no setting, and are active while such a channel has subscribers. They cover
 * writes made through any replica, because every replica executes them.
 */
export class KeyspaceEvents {
  readonly #replica: Requests
  readonly #channels: Channels
  readonly #deliveries: Deliveries
  #stop: (() => void) | undefined
  #isClosed = false

  constructor(replica: Requests, channels: Channels, deliveries: Deliveries) {
    this.#replica = replica
    this.#channels = channels
    this.#deliveries = deliveries
  }

  /** Listens to the store while there are subscribers. Call it before the reply to a subscription is sent. */
  refresh(): void {
    if (this.#channels.hasKeyspaceSubscribers && !this.#isClosed) {
      this.#stop ??= localKeys(this.#replica)?.onKeyEvent((event, key) => this.#publish(event, key))
    } else {
      this.#stop?.()
      this.#stop = undefined
    }
  }

  /** Stops for good, even if there are subscribers: their connections are about to close. */
  close(): void {
    this.#isClosed = true
    this.refresh()
  }

  #publish(event: string, stored: Uint8Array): void {
    if (!hasRedisName(stored, 0, stored.length)) return
    const [database, key] = databaseOf(stored)
    const publish = (channel: Uint8Array, payload: Uint8Array) =>
      this.#deliveries.executed('keyspace', { kind: 'channels', channel, payload, about: stored, from: OWN })
    publish(Buffer.concat([Buffer.from(`__keyspace@${database}__:`), key]), Buffer.from(event))
    publish(Buffer.from(`__keyevent@${database}__:${event}`), key)
  }
}
