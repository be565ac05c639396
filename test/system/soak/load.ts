import { setTimeout as pause } from 'node:timers/promises'
import { Violation } from '../chaos/round.ts'

/** Waits for the next turn of an activity, and counts the last as done. Yields numbers that never repeat. */
export type Turns = AsyncIterable<number>

export interface Activity {
  readonly name: string
  /** The pause before each turn. A busy machine lowers the rate, and no work piles up. */
  readonly pauseMs: number
  /**
   * Connects, and acts once in each turn. It throws a {@link Violation} for a wrong result. After any other error it is
   * started again, because a replica that stalls closes its connections and refuses requests.
   */
  readonly run: (turns: Turns) => Promise<void>
}

interface Tally {
  done: number
  failed: number
  error?: unknown
  /** The number of the next turn. */
  next: number
}

/** An activity works if it completes more than so many turns for each that fails, as one does in a stall. */
const TURNS_PER_FAILURE = 4

/** The distance between the first numbers of two activities, which name their keys after them. */
const TURNS_APART = 1_000_000

/** Runs activities side by side. */
export class Load {
  /** The wrong results so far. */
  readonly violations: string[] = []
  readonly #tallies = new Map<string, Tally>()
  readonly #running: Promise<unknown>
  #isOver = false

  constructor(activities: readonly Activity[]) {
    this.#running = Promise.all(activities.map((activity, index) => this.#repeat(activity, index)))
  }

  /** Ends a period. Returns its totals, and describes the activities that have not worked in it. */
  takeTally(): { done: number; failed: number; broken: string[] } {
    const total = { done: 0, failed: 0, broken: [] as string[] }
    for (const [name, tally] of this.#tallies) {
      const { done, failed, error } = tally
      total.done += done
      total.failed += failed
      if (done <= TURNS_PER_FAILURE * failed) total.broken.push(`${name}: ${done} done, ${failed} failed: ${error}`)
      tally.done = tally.failed = 0
    }
    return total
  }

  async stop(): Promise<void> {
    this.#isOver = true
    await this.#running
  }

  async #repeat({ name, pauseMs, run }: Activity, index: number): Promise<void> {
    const tally: Tally = { done: 0, failed: 0, next: index * TURNS_APART }
    this.#tallies.set(name, tally)
    while (!this.#isOver) {
      await run(this.#turns(pauseMs, tally)).catch(async (error: unknown) => {
        if (error instanceof Violation) this.violations.push(`${name}: ${error.message}`)
        if (tally.failed++ === 0)
          console.log(`${name} has failed: ${String(error).replaceAll(/\s+/g, ' ').slice(0, 400)}`)
        tally.error = error
        await pause(1000)
      })
    }
  }

  async *#turns(pauseMs: number, tally: Tally): Turns {
    while (!this.#isOver) {
      await pause(pauseMs)
      yield tally.next++
      tally.done++
    }
  }
}
