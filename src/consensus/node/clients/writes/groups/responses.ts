import type { ErrorCode } from '../../../../../core/base/errors.ts'
import type { Budget } from '../../../../execution/batch-execution.ts'
import type { MemoryBudget } from '../../../../flow/memory-budget.ts'
import type { GroupResponse, Respond } from '../../../base/requests.ts'
import type { Entry } from './entry.ts'

interface Executed {
  readonly entry: Entry
  readonly results: Uint8Array
}

/** The clients that wait for groups (requests) in the log: joins their retries, and responds within a time budget. */
export class Responses {
  /** Whether executed groups are waiting for their response, so that {@link run} has work to do. */
  pending = false
  /** The unfinished entries that a retry can join, by their session and request numbers. */
  readonly joinable = new Map<string, Entry>()
  /** The executed groups, and the index of the first one without a response. */
  readonly #executed: (Executed | null)[] = []
  #next = 0
  readonly #memory: MemoryBudget

  constructor(memory: MemoryBudget) {
    this.#memory = memory
  }

  /** The entries that have executed, and wait for {@link run}. */
  get entries(): Entry[] {
    return this.#executed.slice(this.#next).map((executed) => (executed as Executed).entry)
  }

  /** Ends an entry with its results. They are not copied, so the caller must not reuse their buffer. */
  done(entry: Entry, results: Uint8Array): void {
    if (entry.key !== null) this.joinable.delete(entry.key)
    entry.deadlineMs = Number.POSITIVE_INFINITY
    entry.releaseRoom()
    if (results.length > this.#memory.smallBytes) entry.room = this.#memory.holdReply(results.length)
    this.#executed.push({ entry, results })
    this.pending = true
  }

  /** Ends an entry. A response without results is sent immediately. */
  settle(entry: Entry, response: GroupResponse): void {
    if (response.outcome === 'done') return this.done(entry, response.results)
    if (entry.key !== null) this.joinable.delete(entry.key)
    entry.releaseRoom()
    entry.settleLate(response)
    entry.respondAll(response)
  }

  /** Responds to executed groups until the budget is spent: a large result takes long to encode. */
  run(budget: Budget): void {
    while (this.#next < this.#executed.length && !budget.spent) {
      const { entry, results } = this.#executed[this.#next] as Executed
      if (entry.late !== null) entry.settleLate({ outcome: 'done', results })
      const respond = entry.waiters.shift()
      if (entry.waiters.length === 0) {
        entry.releaseRoom()
        this.#executed[this.#next++] = null
      }
      if (respond === undefined) continue
      respond({ outcome: 'done', results })
      budget.spend(results.length)
    }
    this.pending = this.#next < this.#executed.length
    if (this.pending) return
    this.#executed.length = 0
    this.#next = 0
  }
}

/** Tells the clients of an entry that its outcome is unknown. The group may still execute. */
export function reportUnknown(entry: Entry, code: ErrorCode, message: string): void {
  const onSettled = (listener: Respond) => {
    entry.late ??= []
    entry.late.push(listener)
  }
  entry.respondAll({ outcome: 'unknown', code, message, onSettled })
}
