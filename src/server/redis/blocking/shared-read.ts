import type { Runtime } from '../../../consensus/base/runtime.ts'
import { encodeGroup } from '../../../consensus/execution/groups.ts'
import type { GroupResponse, Requests } from '../../../consensus/node/base/requests.ts'
import { sizesCommand } from '../../../store/encoding/queries.ts'

/**
 * The minimum interval between two reads: thousands of idle workers would otherwise cause one per ms. Redis checks
 * timeouts at the same interval.
 */
const INTERVAL_MS = 100

/**
 * Brings every acknowledged write into the local state, for many waiters at once. It is a linearizable read of all
 * keys, because a read of one key would cover only that key.
 */
export class SharedRead<Waiter> {
  /** Those whose read has not ended. A waiter that is deleted gets no response. */
  readonly waiters: Set<Waiter> = new Set()
  readonly #replica: Pick<Requests, 'read'>
  readonly #runtime: Runtime
  readonly #respond: (waiter: Waiter, response: GroupResponse) => void
  #isDue = false
  #startedMs = Number.NEGATIVE_INFINITY

  constructor(
    replica: Pick<Requests, 'read'>,
    runtime: Runtime,
    respond: (waiter: Waiter, response: GroupResponse) => void,
  ) {
    this.#replica = replica
    this.#runtime = runtime
    this.#respond = respond
  }

  /** Responds to the waiter after a read that starts later than this call. */
  add(waiter: Waiter): void {
    this.waiters.add(waiter)
    if (this.#isDue) return
    this.#isDue = true
    this.#runtime.after(Math.max(0, this.#startedMs + INTERVAL_MS - this.#runtime.now()), () => this.#read())
  }

  #read(): void {
    this.#isDue = false
    const waiters = [...this.waiters]
    if (waiters.length === 0) return
    this.#startedMs = this.#runtime.now()
    this.#replica.read(encodeGroup([sizesCommand()]), 'linearizable', (response) => {
      for (const waiter of waiters) if (this.waiters.delete(waiter)) this.#respond(waiter, response)
    })
  }
}
