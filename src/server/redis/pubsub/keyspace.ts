import type { Runtime } from '../../../consensus/base/runtime.ts'
import type { Account } from '../../../consensus/flow/memory-budget.ts'
import type { Requests } from '../../../consensus/node/base/requests.ts'
import { latin1 } from '../../../core/base/bytes.ts'
import { databaseOf, hasRedisName } from '../../../store/encoding/databases.ts'
import { localKeys } from '../../../store/requests.ts'
import { type Channels, OWN } from './channels.ts'
import type { Deliveries } from './deliveries.ts'

/** The memory limit for the events that wait. Beyond it, they are dropped and their subscribers disconnected. */
const MAX_WAITING_BYTES = 32 << 20

/** The memory of an event that waits, without its key. */
const EVENT_BYTES = 48

/**
 * Publishes keyspace notifications to this replica's clients, as Redis does: the event on `__keyspace@N__:KEY`, and the
 * key on `__keyevent@N__:EVENT`. They need no setting, and are active while such a channel has subscribers. They cover
 * writes made through any replica, because every replica executes them.
 */
export class KeyspaceEvents {
  readonly #replica: Requests
  readonly #runtime: Runtime
  readonly #channels: Channels
  readonly #deliveries: Deliveries
  readonly #flush: () => void
  readonly #memory: Account
  /** Each event, followed by its stored key in Latin-1. One command may have more than a turn can publish. */
  readonly #waiting: string[] = []
  #next = 0
  #bytes = 0
  #stop: (() => void) | undefined
  #isClosed = false
  #isBusy = false

  /** @param flush calls {@link refresh}, and sends the output */
  constructor(replica: Requests, runtime: Runtime, channels: Channels, deliveries: Deliveries, flush: () => void) {
    this.#replica = replica
    this.#runtime = runtime
    this.#channels = channels
    this.#deliveries = deliveries
    this.#flush = flush
    this.#memory = replica.budget.open()
  }

  /**
   * Publishes the waiting events, and listens to the store while there are subscribers. Call it after
   * `Deliveries.deliver`, and before the reply to a subscription is sent.
   */
  refresh(): void {
    if (this.#bytes > 0 && !this.#isBusy) this.#publishWaiting()
    if (this.#channels.hasKeyspaceSubscribers && !this.#isClosed) {
      this.#stop ??= localKeys(this.#replica)?.onKeyEvent((event, key) => this.#add(event, key))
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

  #add(event: string, key: Uint8Array): void {
    if (!hasRedisName(key, 0, key.length)) return
    if (!this.#deliveries.isLive || this.#bytes > MAX_WAITING_BYTES) {
      // The next subscribers must not get the rest of these events, with a gap behind it.
      this.#next = this.#waiting.length
      return this.#deliveries.dropped('keyspace')
    }
    this.#waiting.push(event, latin1(key))
    this.#bytes += EVENT_BYTES + key.length
  }

  #publishWaiting(): void {
    const waiting = this.#waiting
    // Sending may let a connection continue, which ends with another refresh.
    this.#isBusy = true
    while (this.#next < waiting.length && this.#channels.hasKeyspaceSubscribers && this.#channels.hasTime) {
      const [event, key] = [waiting[this.#next++] as string, waiting[this.#next++] as string]
      this.#bytes -= EVENT_BYTES + key.length
      this.#publish(event, Buffer.from(key, 'latin1'))
    }
    if (this.#next === waiting.length || !this.#channels.hasKeyspaceSubscribers) waiting.length = this.#bytes = 0
    else waiting.splice(0, this.#next)
    this.#next = 0
    this.#memory.hold(this.#bytes)
    this.#isBusy = this.#bytes > 0
    if (!this.#isBusy) return
    this.#runtime.soon(() => {
      this.#isBusy = false
      this.#flush()
    })
  }

  #publish(event: string, stored: Buffer): void {
    const [database, shown] = databaseOf(stored)
    const key = stored.subarray(stored.length - shown.length)
    const publish = (channel: Buffer, payload: Buffer) =>
      this.#channels.publish({ kind: 'channels', channel, payload, about: stored, from: OWN })
    publish(Buffer.concat([Buffer.from(`__keyspace@${database}__:`), key]), Buffer.from(event))
    publish(Buffer.from(`__keyevent@${database}__:${event}`), key)
  }
}
