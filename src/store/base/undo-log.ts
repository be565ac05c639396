import { Arena } from './spans.ts'

/** A change that an attempt has made. */
export interface Change {
  /** Reverts the change. All later changes have been reverted before. */
  rollBack(): void
  /** Makes the change final, after the outermost attempt has ended. Changes are committed in their order. */
  commit(): void
}

/** After an attempt with more changes, the log gives up its memory. */
const KEPT_CHANGES = 1024

/**
 * The changes of the current attempts, which may be nested. An attempt that changes nothing allocates nothing. The
 * keyspaces of a store and the trees of their collections share one log.
 */
export class UndoLog {
  /** Holds the bytes that changes have removed, until the outermost attempt ends. */
  readonly arena: Arena = new Arena()
  /** The number of changes in the log, which is also the position of the next one. */
  length = 0
  /** Whether changes must be logged. Only the log changes it. */
  isOpen = false
  #changes: (Change | null)[] = []
  /** The position at which each open attempt began, the outermost first. */
  readonly #starts: number[] = []
  #depth = 0

  /** Begins an attempt. Call {@link end} exactly once for it, in a `finally` block. */
  begin(): void {
    this.#starts[this.#depth++] = this.length
    this.isOpen = true
  }

  add(change: Change): void {
    this.#changes[this.length++] = change
  }

  /** Ends the innermost attempt, and rolls its changes back unless it is done. */
  end(isDone: boolean): void {
    const start = this.#starts[--this.#depth] as number
    this.isOpen = this.#depth > 0
    if (!isDone) while (this.length > start) this.#take(--this.length).rollBack()
    if (this.isOpen) return
    const { length } = this
    this.length = 0
    for (let at = 0; at < length; at++) this.#take(at).commit()
    if (this.#changes.length > KEPT_CHANGES) this.#changes = []
    this.arena.clear()
  }

  /** Whether the change at one position can only be rolled back together with the change at a later one. */
  areInseparable(first: number, second: number): boolean {
    for (let depth = 1; depth < this.#depth; depth++) {
      const start = this.#starts[depth] as number
      if (first < start && start <= second) return false
    }
    return true
  }

  #take(at: number): Change {
    const change = this.#changes[at] as Change
    this.#changes[at] = null
    return change
  }
}
