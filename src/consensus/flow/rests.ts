import type { LoopClock } from '../base/clock.ts'

/** The work that a task causes ends within this many iterations of the event loop, which are therefore timed. */
const EFFECT_ITERATIONS = 4

/** A rest is a time in which no task runs. A rest follows any timed iteration that takes this long. */
const LONG_MS = 50
const MAX_REST_MS = 1000

/**
 * Tasks that may make an iteration of the event loop long, such as the start of a large reply. A write needs a dozen
 * iterations, and would be slow if all were long. So the tasks after a long iteration wait twice as long as it took.
 */
export class RestingTasks {
  readonly #clock: LoopClock
  readonly #onDue: () => void
  readonly #tasks = new Set<() => void>()
  #isResting = false

  /** @param onDue called when {@link run} may have something to do */
  constructor(clock: LoopClock, onDue: () => void) {
    this.#clock = clock
    this.#onDue = onDue
  }

  add(task: () => void): void {
    this.#tasks.add(task)
    if (!this.#isResting) this.#onDue()
  }

  /** Runs the tasks, except during a rest. Returns whether any has run. */
  run(): boolean {
    if (this.#tasks.size === 0 || this.#isResting) return false
    this.#rest(EFFECT_ITERATIONS)
    for (const task of [...this.#tasks]) if (this.#tasks.delete(task)) task()
    return true
  }

  #rest(iterations: number, startMs = this.#clock.now()): void {
    this.#isResting = iterations > 0
    if (!this.#isResting) return this.#onDue()
    this.#clock.soon(() => {
      const tookMs = this.#clock.now() - startMs
      if (tookMs < LONG_MS) this.#rest(iterations - 1)
      else this.#clock.after(Math.min(2 * tookMs, MAX_REST_MS), () => this.#rest(0))
    })
  }
}
