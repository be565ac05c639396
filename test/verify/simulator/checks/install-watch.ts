import type { Counters } from '../counters.ts'

/** Counts the cases in which the senders of checkpoints are down, and the receivers must continue without them. */
export class InstallWatch {
  readonly #counters: Counters
  /** By receiver: the sender of the last checkpoint that it installed. */
  readonly #senders = new Map<number, number>()
  readonly #down = new Set<number>()

  constructor(counters: Counters) {
    this.#counters = counters
  }

  installed(by: number, from: number): void {
    this.#senders.set(by, from)
  }

  started(id: number): void {
    this.#down.delete(id)
  }

  ended(id: number): void {
    this.#down.add(id)
    const gone = new Set<number>()
    for (const [by, from] of this.#senders) if (!this.#down.has(by) && this.#down.has(from)) gone.add(from)
    if (gone.size > 1 && gone.has(id)) this.#counters.add('two senders crashed after installs')
  }
}
