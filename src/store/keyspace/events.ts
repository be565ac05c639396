import type { UndoLog } from '../base/undo-log.ts'

/** The name of a keyspace event, as in Redis; null for none. */
export type KeyEvent = string | null

/** Gets a committed event and its stored key, which is valid only during the call. It must not throw. */
export type KeyEventListener = (event: string, key: Uint8Array) => void

/**
 * Passes the keyspace events of commands to the listeners, and exists only while there are some. Those differ between
 * replicas, so nothing here is metered, and no caller may charge for an argument. Each event belongs to a change that
 * was charged with its key.
 */
export class KeyEvents {
  readonly listeners: Set<KeyEventListener> = new Set()
  readonly #undo: UndoLog
  #declared: KeyEvent = null

  constructor(undo: UndoLog) {
    this.#undo = undo
  }

  /** Sets the default event for the changes of the running command. Every command that writes begins with that. */
  declare(event: KeyEvent): void {
    this.#declared = event
  }

  /** Reports an event of the key `bytes[start, end)`: within an attempt, when the outermost one commits. */
  report(bytes: Uint8Array, event: KeyEvent = this.#declared, start = 0, end: number = bytes.length): void {
    if (event === null) return
    const undo = this.#undo
    const key = undo.isOpen ? undo.arena.copy(bytes, start, end) : { bytes, start, end }
    const commit = () => {
      for (const listener of this.listeners) listener(event, key.bytes.subarray(key.start, key.end))
    }
    if (undo.isOpen) undo.add({ rollBack: () => {}, commit })
    else commit()
  }
}
