import type { Runtime } from '../../../consensus/base/runtime.ts'
import { type Change, decodeWatch, encodeWatch, Watch } from '../../../consensus/execution/watch.ts'
import type { Logger } from '../../../consensus/node/base/logger.ts'
import type { Requests } from '../../../consensus/node/base/requests.ts'
import { askReplica } from '../../../consensus/node/local-calls.ts'
import { databaseOf } from '../../../store/encoding/databases.ts'
import { type Channels, OWN } from './channels.ts'

/** The delay before the watch is restarted after an error. */
const RETRY_MS = 1000

/**
 * Publishes keyspace notifications to this replica's clients, as Redis does: the event on `__keyspace@N__:KEY`, and the
 * key on `__keyevent@N__:EVENT`. They need no setting, and are active while such a channel has subscribers. They cover
 * writes made through any replica. Every event is `set`, `del` or `expired`, whichever command caused it.
 */
export class KeyspaceEvents {
  readonly #replica: Requests
  readonly #channels: Channels
  readonly #flush: () => void
  readonly #logger: Logger
  readonly #runtime: Runtime
  #watch: Watch | null = null
  #isClosed = false

  /** @param flush sends what was published */
  constructor(replica: Requests, channels: Channels, flush: () => void, logger: Logger, runtime: Runtime) {
    this.#replica = replica
    this.#channels = channels
    this.#flush = flush
    this.#logger = logger
    this.#runtime = runtime
  }

  /** Starts the watch for the first subscriber, and stops it after the last one has left. */
  refresh(): void {
    if (this.#isClosed || this.#channels.hasKeyspaceSubscribers === (this.#watch !== null)) return
    if (this.#watch !== null) return this.#stop()
    const ask = askReplica(this.#replica, this.#runtime)
    const watch = new Watch(new Uint8Array(0), {}, (group, isOpen) => {
      const { prefix, token } = decodeWatch(group)
      return ask(encodeWatch(prefix, token, true), isOpen)
    })
    this.#watch = watch
    this.#publish(watch).catch((error) => {
      this.#logger.warn({ error: error.message }, 'failed to watch keys for keyspace notifications; retrying')
      if (this.#watch === watch) this.#onLoss()
      const retry = () => {
        if (this.#watch !== watch) return
        this.#watch = null
        this.refresh()
      }
      this.#runtime.after(RETRY_MS, retry).unref()
    })
  }

  /** Stops for good, even if there are subscribers: their connections are about to close. */
  close(): void {
    this.#isClosed = true
    this.#stop()
  }

  #stop(): void {
    this.#watch?.close()
    this.#watch = null
  }

  async #publish(watch: Watch): Promise<void> {
    // The keys that the watch lists again after a compaction are not events.
    let isEvent = true
    for await (const { changes } of watch.batches()) {
      for (const change of changes) {
        // A gap is the flush of one database.
        if (change.type === 'compacted' && change.keyBytes.length > 0) this.#onLoss(databaseOf(change.keyBytes)[0])
        else if (change.type === 'compacted') {
          isEvent = false
          this.#onLoss()
        } else if (change.type === 'current') isEvent = true
        else if (isEvent) this.#publishChange(change)
      }
      this.#flush()
    }
  }

  /** @param database by default, events of any database are lost */
  #onLoss(database?: number): void {
    const clients = this.#channels.disconnect(database ?? 'keyspace')
    if (clients > 0) this.#logger.warn({ clients }, 'disconnected subscribers: keyspace notifications may be lost')
  }

  #publishChange({ type, expired, keyBytes }: Change): void {
    const [database, shown] = databaseOf(keyBytes)
    const key = Buffer.from(shown)
    const event = type === 'put' ? 'set' : expired ? 'expired' : 'del'
    const publish = (channel: Buffer, payload: Buffer) =>
      this.#channels.publish({ kind: 'channels', channel, payload, about: keyBytes, from: OWN })
    publish(Buffer.concat([Buffer.from(`__keyspace@${database}__:`), key]), Buffer.from(event))
    publish(Buffer.from(`__keyevent@${database}__:${event}`), key)
  }
}
