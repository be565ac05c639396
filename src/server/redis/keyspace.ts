import { type Change, Watch } from '../../consensus/execution/watch.ts'
import { askReplica } from '../../consensus/node/local-calls.ts'
import type { Logger } from '../../consensus/node/logger.ts'
import type { Runtime } from '../../consensus/runtime.ts'
import { databaseOf } from '../../store/databases.ts'
import type { StoreRequests } from '../../store/requests.ts'
import type { Channels } from './channels.ts'

/** After an error events begin again after this time. */
const AGAIN_MS = 1000

/**
 * Tells the clients of this replica what happens to keys, as Redis does: on `__keyspace@N__:KEY` the event, and on
 * `__keyevent@N__:EVENT` the key. It needs no setting: it is on while somebody listens to such a channel. The changes
 * are those of all replicas. Each is `set`, `del` or `expired`, whatever command made it.
 */
export class KeyspaceEvents {
  readonly #replica: StoreRequests
  readonly #channels: Channels
  readonly #flush: () => void
  readonly #logger: Logger
  readonly #runtime: Runtime
  #watch: Watch | null = null
  #isOver = false

  /** @param flush sends what was published */
  constructor(replica: StoreRequests, channels: Channels, flush: () => void, logger: Logger, runtime: Runtime) {
    this.#replica = replica
    this.#channels = channels
    this.#flush = flush
    this.#logger = logger
    this.#runtime = runtime
  }

  /** Begins or ends, if the first has come or the last has gone. */
  look(): void {
    if (this.#isOver || this.#channels.listensToKeys === (this.#watch !== null)) return
    if (this.#watch !== null) return this.#stop()
    const watch = new Watch(new Uint8Array(0), {}, askReplica(this.#replica))
    this.#watch = watch
    this.#publish(watch).catch((error) => {
      this.#logger.warn({ error: error.message }, 'failed to watch keys for keyspace notifications; retrying')
      const retry = () => {
        if (this.#watch !== watch) return
        this.#watch = null
        this.look()
      }
      this.#runtime.after(AGAIN_MS, retry).unref()
    })
  }

  /** For ever, although some still listen: their connections end a moment later. */
  close(): void {
    this.#isOver = true
    this.#stop()
  }

  #stop(): void {
    this.#watch?.close()
    this.#watch = null
  }

  async #publish(watch: Watch): Promise<void> {
    // Keys that are there after a gap are no events.
    let isEvent = true
    for await (const { changes } of watch.batches()) {
      for (const change of changes) {
        if (change.type === 'compacted') isEvent = false
        else if (change.type === 'current') isEvent = true
        else if (isEvent) this.#tell(change)
      }
      this.#flush()
    }
  }

  #tell({ type, expired, keyBytes }: Change): void {
    const [database, shown] = databaseOf(keyBytes)
    const key = Buffer.from(shown)
    const event = type === 'put' ? 'set' : expired ? 'expired' : 'del'
    this.#channels.publish(
      'channels',
      Buffer.concat([Buffer.from(`__keyspace@${database}__:`), key]),
      Buffer.from(event),
      keyBytes,
    )
    this.#channels.publish('channels', Buffer.from(`__keyevent@${database}__:${event}`), key, keyBytes)
  }
}
