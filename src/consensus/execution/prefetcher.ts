import { GroupReader } from './group-reader.ts'
import type { StateMachine } from './machine.ts'

/** The prefetch window, in commands: more than a CPU can load in parallel, and few enough to stay in its cache. */
const WINDOW = 128

/**
 * Runs ahead of the execution of a batch, and lets the machine prefetch for the next commands, one window at a time.
 */
export class Prefetcher {
  readonly #machine: StateMachine
  readonly #ranges = new Int32Array(2 * WINDOW)
  readonly #group = new GroupReader()
  #bytes: Uint8Array = new Uint8Array(0)
  /** Commands of the window that are not applied yet. */
  #left = 0

  constructor(machine: StateMachine) {
    this.#machine = machine
  }

  /** @param bytes groups that have all been validated */
  begin(bytes: Uint8Array): void {
    this.#bytes = bytes
    this.#left = this.#machine.keyspace === undefined ? Number.POSITIVE_INFINITY : 0
    if (bytes.length > 0) this.#group.reopen(bytes, 0)
  }

  /** Call this before each command, whether it is then applied or not. */
  step(): void {
    if (this.#left === 0) this.#load()
    this.#left--
  }

  #load(): void {
    const group = this.#group
    let count = group.collect(this.#ranges, 0, WINDOW)
    while (count < WINDOW && group.end < this.#bytes.length) {
      group.reopen(this.#bytes, group.end)
      count = group.collect(this.#ranges, count, WINDOW)
    }
    this.#left = count
    if (count > 1) this.#machine.keyspace?.prefetch(this.#bytes, this.#ranges, count)
  }
}
