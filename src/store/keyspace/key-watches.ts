import { fromLatin1, latin1 } from '../../core/base/bytes.ts'

/** A key with the tag that a stat returned: the condition `unchanged`. */
export interface WatchedKey {
  readonly key: Uint8Array
  readonly unchanged: Uint8Array
}

/** A key that a client has read, and intends to change only if no other client changes it first. */
export class KeyWatch {
  /** True if the key has changed on this replica, even if it was changed back. */
  hasChanged = false
  /** The key as a Latin-1 string. */
  readonly key: string
  /** Called on each change. The callback must neither change the store nor throw. */
  readonly onChange: (() => void) | null

  constructor(key: Uint8Array, onChange: (() => void) | null = null) {
    this.key = latin1(key)
    this.onChange = onChange
  }
}

type ByKey = Map<string, Set<KeyWatch>>

/**
 * The watches of a keyspace. Notifying them is not metered, so the cost of a change must not grow with the number of
 * clients: a watch without a callback is visited once per key, and all blocked clients of a key share one callback.
 */
export class KeyWatches {
  /** The watches of each Redis client that has sent `WATCH`, by a random id that its commands carry. */
  readonly byClient = new Map<number, KeyWatch[]>()
  /** The watches without a callback. A key leaves this map with its first change, because they stay marked. */
  readonly #unmarked: ByKey = new Map()
  readonly #withCallback: ByKey = new Map()

  /** The number of keys whose changes must be reported. A key with both kinds of watches counts twice. */
  get size(): number {
    return this.#unmarked.size + this.#withCallback.size
  }

  /** Notifies the watch of changes until {@link remove} is called. */
  add(watch: KeyWatch): void {
    const byKey = this.#mapOf(watch)
    const watches = byKey.get(watch.key)
    if (watches === undefined) byKey.set(watch.key, new Set([watch]))
    else watches.add(watch)
  }

  /** Watches one more key for a client, if this replica has one with that id. */
  extend(id: number, key: Uint8Array): void {
    const watches = this.byClient.get(id)
    if (watches === undefined) return
    const watch = new KeyWatch(key)
    watches.push(watch)
    this.add(watch)
  }

  remove(watch: KeyWatch): void {
    const byKey = this.#mapOf(watch)
    const watches = byKey.get(watch.key)
    if (watches?.delete(watch) && watches.size === 0) byKey.delete(watch.key)
  }

  #mapOf({ onChange }: KeyWatch): ByKey {
    return onChange === null ? this.#unmarked : this.#withCallback
  }

  /**
   * Reports that a key, given as a Latin-1 string, was written or removed.
   *
   * @param isQuiet only the consumer groups of a stream have changed, which does not count for `hasChanged`
   */
  changed(key: string, isQuiet = false): void {
    for (const watch of this.#withCallback.get(key) ?? []) {
      if (!isQuiet) watch.hasChanged = true
      watch.onChange?.()
    }
    if (isQuiet) return
    for (const watch of this.#unmarked.get(key) ?? []) watch.hasChanged = true
    this.#unmarked.delete(key)
  }

  /** Reports that the keyspace is being cleared: each watched key for which `has` is true counts as changed. */
  cleared(has: (key: Uint8Array) => boolean): void {
    for (const byKey of [this.#withCallback, this.#unmarked]) {
      for (const key of byKey.keys()) if (has(fromLatin1(key))) this.changed(key)
    }
  }
}
