import { accepts } from '../../consensus/system/accepts.ts'

/** After running pipelined requests for this long, a port leaves the others to the next iteration of the event loop. */
const SLICE_MS = 5

/**
 * Lets the connections of a port take turns with their pipelined requests. A refusal needs no I/O, so a crowd would
 * otherwise run all its requests in one iteration of the event loop, in which no peer is heard and nothing executes.
 */
export class PipelineTurns {
  readonly #waiting = new Set<() => void>()
  #isScheduled = false
  #accepted = accepts.count

  /** Calls `run` later, after those that were added before it. */
  add(run: () => void): void {
    this.#waiting.add(run)
    if (!this.#isScheduled) setImmediate(this.#runSlice)
    this.#isScheduled = true
  }

  readonly #runSlice = (): void => {
    // A port accepts one connection per iteration, so iterations must be short while connections wait.
    const endMs = accepts.count === this.#accepted ? performance.now() + SLICE_MS : 0
    this.#accepted = accepts.count
    for (const run of this.#waiting) {
      this.#waiting.delete(run)
      run()
      if (performance.now() >= endMs) break
    }
    this.#isScheduled = this.#waiting.size > 0
    if (this.#isScheduled) setImmediate(this.#runSlice)
  }
}
