import type { Requester, Requests } from '../../../consensus/node/base/requests.ts'
import type { PlanGroup } from '../planning/group.ts'
import type { Flight } from './flight.ts'

/**
 * The messages that had arrived directly behind the open writes of a connection when it broke. They announce those
 * writes, so they are published if all of them are applied.
 */
export class LastMessages {
  readonly #group: PlanGroup
  readonly #writes: readonly Flight[]
  readonly #requester: Requester

  constructor(group: PlanGroup, flights: readonly Flight[], requester: Requester) {
    this.#group = group
    this.#writes = flights.filter(({ group }) => group.writes)
    this.#requester = requester
  }

  /** Sends or drops the messages, and returns true, unless a write may still execute. */
  settle(replica: Requests): boolean {
    if (this.#writes.some(({ finalResponse }) => finalResponse === undefined)) return false
    const isApplied = ({ group, finalResponse }: Flight) =>
      finalResponse?.outcome === 'done' && group.isApplied(finalResponse.results)
    if (this.#writes.every(isApplied)) this.#group.submit(replica, this.#requester, () => {})
    return true
  }
}
