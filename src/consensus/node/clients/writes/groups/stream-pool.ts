import { LARGE_BATCH_BYTES } from '../../../../../core/protocol/messages.ts'
import { MAX_TRANSFER_MS } from '../../../../../core/protocol/timing.ts'
import { onlyStatus, Status } from '../../../../execution/results.ts'
import { type GroupResponse, type Respond, type Stream, whenSettled } from '../../../base/requests.ts'

/**
 * Each stream (see {@link StreamPool}) occupies a session on every replica. If streams took more than this share of the
 * limit on sessions, the sessions of clients would be closed to make room.
 */
const SESSION_SHARE = 1 / 4

/** Once this many streams rest (see {@link StreamPool}), the oldest is lent again before its rest has ended. */
export const MAX_RESTING = 256

/**
 * Lends streams to clients while they have groups (requests) in flight, and then reuses them. A stream orders groups by
 * numbering their commands, and its replicated state is called a chain.
 *
 * All groups of a stream interfere, so its next client would wait at every member that has yet to receive a large group
 * of the previous client. So after a large group, a stream rests: it is not lent for a while.
 */
export class StreamPool {
  readonly #newChain: () => number
  readonly #now: () => number
  readonly #maxSessions: () => number
  readonly #idle: Stream[] = []
  /** The streams that have carried a large group, oldest first. */
  readonly #resting: { readonly stream: Stream; readonly untilMs: number }[] = []
  /** The chains of the borrowed streams that carry a large group. */
  readonly #largeChains = new Set<number>()
  #size = 0

  /** @param maxSessions returns the limit on the sessions of the cluster, divided by its members */
  constructor(newChain: () => number, now: () => number, maxSessions: () => number) {
    this.#newChain = newChain
    this.#now = now
    this.#maxSessions = maxSessions
  }

  /** Returns null if too many streams are in use. */
  open(): Stream | null {
    if (this.#idle.length > 0) return this.#idle.pop() as Stream
    const [oldest] = this.#resting
    const mayGrow = this.#size < SESSION_SHARE * this.#maxSessions() && this.#resting.length < MAX_RESTING
    if (!mayGrow || (oldest !== undefined && oldest.untilMs <= this.#now()))
      return this.#resting.shift()?.stream ?? null
    this.#size++
    return new PooledStream(this.#newChain, this.#release)
  }

  /** Notes the size of a group that is submitted in a stream. */
  carries(chain: number, bytes: number): void {
    if (bytes > LARGE_BATCH_BYTES) this.#largeChains.add(chain)
  }

  readonly #release = (stream: Stream, chain: number): void => {
    if (this.#largeChains.delete(chain)) this.#resting.push({ stream, untilMs: this.#now() + MAX_TRANSFER_MS })
    else this.#idle.push(stream)
  }
}

class PooledStream implements Stream {
  readonly #newChain: () => number
  readonly #release: (stream: Stream, chain: number) => void
  #chain: number
  /** The last command number that was assigned, and the last one that later groups need not wait for. */
  #last = 0
  #abandoned = 0
  #unsettled = 0
  #isClosing = false
  /** The chain was closed to free memory for sessions, so none of its groups will run. */
  #hasExpired = false

  constructor(newChain: () => number, release: (stream: Stream, chain: number) => void) {
    this.#newChain = newChain
    this.#release = release
    this.#chain = newChain()
  }

  add(count: number, respond: Respond): ReturnType<Stream['add']> {
    const place = { chain: this.#chain, number: this.#last + 1, after: this.#abandoned }
    this.#last += count
    this.#unsettled++
    const onResponse = (response: GroupResponse) => {
      // A group that waits for no earlier one is deferred (not run) only if its chain was closed, or if the replica has
      // stopped serving its clients. In the second case, a new chain does no harm.
      if (response.outcome === 'done' && place.number === place.after + 1) {
        this.#hasExpired = onlyStatus(response.results) === Status.deferred
      }
      // If a refused group is the last, the next group reuses its numbers. A gap would keep that group from running.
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
    this.#release(this, this.#chain)
    this.abandon()
  }
}
