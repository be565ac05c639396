import { fromLatin1, latin1 } from '../consensus/execution/bytes.ts'

/** A key and the tag that a look gave: the condition `unchanged`. */
export interface WatchedKey {
  readonly key: Uint8Array
  readonly unchanged: Uint8Array
}

/** Some keys that somebody has read, and will change only if nobody else does before. */
export class KeyWatch {
  /** At least one of them has changed at this replica, perhaps back to what it was. */
  hasChanged = false
  /** Each with one character per byte. */
  readonly keys: readonly string[]
  /** Called with each change. It must neither change the store nor throw. */
  readonly told: (() => void) | null

  constructor(keys: readonly Uint8Array[], told: (() => void) | null = null) {
    this.keys = keys.map((key) => latin1(key))
    this.told = told
  }
}

export class KeyWatches {
  readonly byKey = new Map<string, Set<KeyWatch>>()

  /** From now on it hears of changes, until {@link end}. */
  begin(watch: KeyWatch): void {
    for (const key of watch.keys) {
      const watches = this.byKey.get(key)
      if (watches === undefined) this.byKey.set(key, new Set([watch]))
      else watches.add(watch)
    }
  }

  end(watch: KeyWatch): void {
    for (const key of watch.keys) {
      const watches = this.byKey.get(key)
      if (watches?.delete(watch) && watches.size === 0) this.byKey.delete(key)
    }
  }

  /**
   * The key, with one character per byte, has been written or removed.
   * @param isQuiet only the consumer groups of a stream have changed, which does not count for `hasChanged`
   */
  changed(key: string, isQuiet = false): void {
    for (const watch of this.byKey.get(key) ?? []) {
      if (!isQuiet) watch.hasChanged = true
      watch.told?.()
    }
  }

  /** All keys go, of which the table has some. */
  cleared(has: (key: Uint8Array) => boolean): void {
    for (const key of this.byKey.keys()) if (has(fromLatin1(key))) this.changed(key)
  }
}
