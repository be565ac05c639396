import type { Counters } from './counters.ts'

/** Notices when those that gave the state of the cluster to others are gone, and the others must go on alone. */
export class InstallWatch {
  readonly #counters: Counters
  /** Who gave its checkpoint to whom, the last time; by the receiver. */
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
    if (gone.size > 1 && gone.has(id)) this.#counters.add('two givers crashed after installs')
  }
}
