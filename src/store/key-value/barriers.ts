import { definitionAt } from '../commands/decoding.ts'
import { Code } from '../encoding/commands.ts'
import { dataCommand } from '../encoding/data-command.ts'

/** The cheapest command that interferes with all others. */
const BARRIER_NAME = 'dbsize'

export function barrierCommand(): Uint8Array {
  return dataCommand(BARRIER_NAME, [], [], 2, true)
}

/**
 * Shows the local state where a {@link barrierCommand} executes. Elsewhere, a replica may have a write without one on
 * another key that was acknowledged before it. At a barrier, all replicas have the same writes, and lack no such one.
 */
export class Barriers {
  /** By their clients. Each is called once, before the next barrier, and must neither change the store nor throw. */
  readonly observers = new Map<object, () => void>()

  /** Called before the command at `bytes[start]` is applied, if there are observers. */
  reach(bytes: Uint8Array, start: number): void {
    if (bytes[start] !== Code.data || definitionAt(bytes, start)?.name !== BARRIER_NAME) return
    for (const observe of this.observers.values()) observe()
    this.observers.clear()
  }
}
