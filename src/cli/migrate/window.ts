/** The total size of the keys in flight. Many large replies in one pipeline would time out. */
export const MAX_BYTES = 2 << 20

const MIN_KEYS = 100
const BATCH_KEYS = 1000
const MAX_KEYS = 2000

/**
 * A TTL is copied as a duration, so it grows by the time that its write waits. A write that takes this much longer than
 * the fastest one shrinks the window, and any other write widens it.
 */
const MAX_WAIT_MS = 100

/** The work on one key, and the size of that key. */
export type Task = Readonly<{ bytes: number; run: () => Promise<void> }>

/** Limits the number and the size of the keys that are handled concurrently. It has one caller at a time. */
export class Window {
  /** No task starts after this is aborted. */
  readonly signal: AbortSignal
  /** The options of `SCAN` for one batch. */
  readonly scanOptions: readonly string[]
  readonly #isGentle: boolean
  #maxKeys = BATCH_KEYS
  #minWriteMs = Number.POSITIVE_INFINITY
  #keys = 0
  #bytes = 0
  #failure: Error | null = null
  #wake = () => {}

  /** @param isGentle whether batches are short and do not overlap, so that other clients wait less */
  constructor(signal: AbortSignal, isGentle: boolean) {
    this.signal = signal
    this.scanOptions = ['COUNT', String(isGentle ? MIN_KEYS : BATCH_KEYS)]
    this.#isGentle = isGentle
  }

  /** Adapts the number of keys to the time that a write has taken. */
  observe(writeMs: number): void {
    this.#minWriteMs = Math.min(this.#minWriteMs, writeMs)
    const step = writeMs > this.#minWriteMs + MAX_WAIT_MS ? -1 : 1
    this.#maxKeys = Math.max(MIN_KEYS, Math.min(this.#maxKeys + step, MAX_KEYS))
  }

  /**
   * Starts each task of a batch as soon as it fits. One that exceeds the window runs alone. Resolves when the next
   * batch may follow, and rejects if a task has rejected.
   */
  async add(batch: readonly Task[]): Promise<void> {
    for (const task of batch) {
      while (this.#keys > 0 && (this.#keys >= this.#maxKeys || this.#bytes + task.bytes > MAX_BYTES)) {
        await (this.#isGentle ? this.drain() : this.#next())
      }
      if (this.#failure !== null) throw this.#failure
      if (!this.signal.aborted) void this.#run(task)
    }
    if (this.#isGentle) await this.drain()
  }

  /** Resolves when no key is in flight. Rejects as soon as a task has rejected. */
  async drain(): Promise<void> {
    while (this.#keys > 0 && this.#failure === null) await this.#next()
    if (this.#failure !== null) throw this.#failure
  }

  #next(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }

  async #run({ bytes, run }: Task): Promise<void> {
    this.#keys++
    this.#bytes += bytes
    await run().catch((error: Error) => {
      this.#failure ??= error
    })
    this.#keys--
    this.#bytes -= bytes
    this.#wake()
  }
}
