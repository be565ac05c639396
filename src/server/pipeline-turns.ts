import type { Runtime } from '../consensus/base/runtime.ts'
import type { SpareTime } from '../consensus/node/flow/scheduler.ts'
import { accepts } from '../consensus/system/accepts.ts'

/** After running pipelined requests for this long, a port leaves the others to the next iteration of the event loop. */
const SLICE_MS = 10

/**
 * Lets the connections of a port take turns with their pipelined requests. A refusal needs no I/O, so a crowd would
 * otherwise run all its requests in one iteration of the event loop, in which no peer is heard and nothing executes.
 */
export class PipelineTurns {
  readonly #runtime: Pick<Runtime, 'now' | 'soon'>
  readonly #spareTime: Pick<SpareTime, 'run'>
  readonly #waiting = new Set<() => void>()
  /** The time that connections have taken without waiting, since the last slice. */
  #spentMs = 0
  #isScheduled = false
  #isInSlice = false
  /** The number of accepted connections when the slice was scheduled. */
  #accepted = 0

  constructor(runtime: Pick<Runtime, 'now' | 'soon'>, spareTime: Pick<SpareTime, 'run'>) {
    this.#runtime = runtime
    this.#spareTime = spareTime
  }

  /** Whether a connection may run its pipeline now. It must then {@link spend} the time. */
  get isOpen(): boolean {
    return this.#isInSlice || !this.#isScheduled
  }

  spend(ms: number): void {
    this.#spentMs += ms
    if (this.#spentMs >= SLICE_MS) this.#schedule()
  }

  /** Calls `run` later, after those that were added before it. */
  add(run: () => void): void {
    this.#waiting.add(run)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#accepted = accepts.count
    this.#runtime.soon(() => this.#spareTime.run(() => this.#runSlice()))
  }

  #runSlice(): void {
    // A port accepts one connection per iteration, so iterations must be short while connections wait.
    const endMs = accepts.count === this.#accepted ? this.#runtime.now() + SLICE_MS : 0
    let left = this.#waiting.size
    this.#isInSlice = true
    for (const run of this.#waiting) {
      this.#waiting.delete(run)
      run()
      if (--left === 0 || this.#runtime.now() >= endMs) break
    }
    this.#isInSlice = this.#isScheduled = false
    this.#spentMs = 0
    if (this.#waiting.size > 0) this.#schedule()
  }
}
