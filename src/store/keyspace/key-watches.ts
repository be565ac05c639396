import { fromLatin1, latin1 } from '../../consensus/execution/bytes.ts'

/** A key with the tag that a stat returned: the condition `unchanged`. */
export interface WatchedKey {
  readonly key: Uint8Array
  readonly unchanged: Uint8Array
}

/** Keys that a client has read, and intends to change only if no other client changes them first. */
export class KeyWatch {
  /** True if at least one key has changed on this replica, even if it was changed back. */
  hasChanged = false
  /** The keys as Latin-1 strings. */
  readonly keys: readonly string[]
  /** Called on each change. The callback must neither change the store nor throw. */
  readonly onChange: (() => void) | null

  constructor(keys: readonly Uint8Array[], onChange: (() => void) | null = null) {
    this.keys = keys.map((key) => latin1(key))
    this.onChange = onChange
  }
}

export class KeyWatches {
  readonly byKey = new Map<string, Set<KeyWatch>>()

  /** Notifies the watch of changes until {@link remove} is called. */
  add(watch: KeyWatch): void {
    for (const key of watch.keys) {
      const watches = this.byKey.get(key)
      if (watches === undefined) this.byKey.set(key, new Set([watch]))
      else watches.add(watch)
    }
  }

  remove(watch: KeyWatch): void {
    for (const key of watch.keys) {
      const watches = this.byKey.get(key)
      if (watches?.delete(watch) && watches.size === 0) this.byKey.delete(key)
    }
  }

  /**
   * Reports that a key, given as a Latin-1 string, was written or removed.
   *
   * @param isQuiet only the consumer groups of a stream have changed, which does not count for `hasChanged`
   */
  changed(key: string, isQuiet = false): void {
    for (const watch of this.byKey.get(key) ?? []) {
      if (!isQuiet) watch.hasChanged = true
      watch.onChange?.()
    }
  }

  /** Reports that the keyspace is being cleared: each watched key for which `has` is true counts as changed. */
  cleared(has: (key: Uint8Array) => boolean): void {
    for (const key of this.byKey.keys()) if (has(fromLatin1(key))) this.changed(key)
  }
}
