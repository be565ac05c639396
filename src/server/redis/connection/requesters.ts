import type { Requester } from '../../../consensus/node/base/requests.ts'
import type { RedisSession } from '../state/session.ts'

/** A connection counts as new for this long. */
const NEW_MS = 1000

/**
 * Gives Redis connections their credit on the reserve above the memory limit, from which queue workers make their small
 * writes while the cluster is full. Each connection has its own, except that all new connections share one: otherwise a
 * producer that connects once per job would get a fresh credit each time. The shared credit is renewed when no new
 * connection has sent anything for a while.
 */
export class Requesters {
  readonly #own = new WeakMap<object, Requester>()
  #shared = withCredit()
  /** When a new connection last sent something, by the clock of the port. */
  #sharedMs = Number.NEGATIVE_INFINITY

  /** Returns the requester for the next group of a connection. */
  of(session: Pick<RedisSession, 'sinceMs' | 'lastMs'>): Requester {
    const { sinceMs, lastMs } = session
    if (lastMs - sinceMs < NEW_MS) {
      if (lastMs - this.#sharedMs >= NEW_MS) this.#shared = withCredit()
      this.#sharedMs = Math.max(this.#sharedMs, lastMs)
      return this.#shared
    }
    let own = this.#own.get(session)
    if (own === undefined) {
      own = withCredit()
      this.#own.set(session, own)
    }
    return own
  }
}

function withCredit(): Requester {
  return { acceptsLargeReplies: true, credit: { owedBytes: 0 } }
}
