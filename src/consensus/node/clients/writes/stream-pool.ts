import { onlyStatus, Status } from '../../../execution/results.ts'
import { type GroupResponse, type Respond, type Stream, whenSettled } from '../../base/requests.ts'

/** Each stream occupies a session on every replica, so few are in use at a time. */
const MAX_BORROWED = 4096

/** Lends streams (protocol.md §8) to clients while they have groups in flight, and then reuses them. */
export class StreamPool {
  readonly #newChain: () => number
  readonly #idle: Stream[] = []
  #size = 0

  constructor(newChain: () => number) {
    this.#newChain = newChain
  }

  /** Returns null if too many streams are in use. */
  open(): Stream | null {
    if (this.#idle.length > 0 || this.#size === MAX_BORROWED) return this.#idle.pop() ?? null
    this.#size++
    return new PooledStream(this.#newChain, this.#idle)
  }
}

class PooledStream implements Stream {
  readonly #newChain: () => number
  readonly #idle: Stream[]
  #chain: number
  /** The last number that was assigned, and the last that was abandoned. */
  #last = 0
  #abandoned = 0
  #unsettled = 0
  #isClosing = false
  /** A sweep has closed the chain, so none of its groups will run. */
  #hasExpired = false

  constructor(newChain: () => number, idle: Stream[]) {
    this.#newChain = newChain
    this.#idle = idle
    this.#chain = newChain()
  }

  add(count: number, respond: Respond): ReturnType<Stream['add']> {
    const place = { chain: this.#chain, number: this.#last + 1, after: this.#abandoned }
    this.#last += count
    this.#unsettled++
    const onResponse = (response: GroupResponse) => {
      // A group without a predecessor is deferred for no other reason.
      if (response.outcome === 'done' && place.number === place.after + 1) {
        this.#hasExpired = onlyStatus(response.results) === Status.deferred
      }
      // If nothing follows a refused group yet, the next one takes its numbers, and need not be deferred.
      if (response.outcome === 'refused' && this.#last === place.number + count - 1) this.#last -= count
      whenSettled(response, () => {
        if (--this.#unsettled === 0 && this.#isClosing) this.close()
      })
      respond(response)
    }
    return { place, respond: onResponse }
  }

  abandon(): void {
    this.#abandoned = this.#last
    if (this.#hasExpired) this.#chain = this.#newChain()
    this.#hasExpired = false
  }

  close(): void {
    this.#isClosing = this.#unsettled > 0
    if (this.#isClosing) return
    this.abandon()
    this.#idle.push(this)
  }
}
