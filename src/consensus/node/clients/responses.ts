import type { Budget } from '../../execution/batch-execution.ts'
import type { Entry } from './entry.ts'

interface Executed {
  readonly entry: Entry
  readonly results: Uint8Array
}

/** The executed groups that await their response. They get it in slices: a large result takes long to encode. */
export class Responses {
  /** Whether {@link run} has work to do. */
  pending = false
  /** The executed groups, and the index of the first one without a response. */
  readonly #executed: Executed[] = []
  #next = 0

  add(entry: Entry, results: Uint8Array): void {
    entry.deadlineMs = Number.POSITIVE_INFINITY
    this.#executed.push({ entry, results })
    this.pending = true
  }

  /** Responds until the budget is spent. */
  run(budget: Budget): void {
    while (this.#next < this.#executed.length && !budget.spent) {
      const { entry, results } = this.#executed[this.#next] as Executed
      if (entry.late !== null) for (const listener of entry.late.splice(0)) listener(results)
      const respond = entry.waiters.shift()
      if (entry.waiters.length === 0) this.#next++
      if (respond === undefined) continue
      respond({ outcome: 'done', results })
      budget.spend(results.length)
    }
    this.pending = this.#next < this.#executed.length
    if (this.pending) return
    this.#executed.length = 0
    this.#next = 0
  }

  *entries(): Generator<Entry> {
    for (let at = this.#next; at < this.#executed.length; at++) yield (this.#executed[at] as Executed).entry
  }
}
