import type { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'

/** A command that contains this key is long. */
export const SLOW_KEY = 'slow-key'

/** A store whose commands on {@link SLOW_KEY} are long, and take as much time as the test chooses. */
export class SlowStore extends KeyValueStore {
  readonly #work: number
  readonly #block: () => void

  /**
   * @param workMs the work that a long command reports
   * @param block takes the time of a long command
   */
  constructor(workMs: number, block: () => void) {
    super()
    this.#work = workMs * 1e6
    this.#block = block
  }

  override isShort(bytes: Uint8Array, start: number, end: number): boolean {
    return !Buffer.from(bytes.subarray(start, end)).includes(SLOW_KEY) && super.isShort(bytes, start, end)
  }

  override apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    if (Buffer.from(bytes.subarray(start, end)).includes(SLOW_KEY)) {
      if (result.allowance.work < this.#work) return result.exceed('work', this.#work)
      this.#block()
      result.addWork(this.#work)
    }
    super.apply(bytes, start, end, result)
  }
}
