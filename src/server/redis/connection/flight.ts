import type { GroupResponse } from '../../../consensus/node/base/requests.ts'
import { transientBuffer } from '../../../core/base/bytes.ts'
import type { PutBacks } from '../blocking/put-backs.ts'
import type { PlanGroup } from '../planning/group.ts'

/** A group of a connection, from its submission until its replies are written. */
export class Flight {
  readonly group: PlanGroup
  /** Whether the group was submitted as a quorum read. */
  isQuorumRead = false
  /** Undefined until the response arrives; null if the group did not go to the replica. */
  response: GroupResponse | null | undefined = undefined
  /** The final response, if the first one was unknown and the group writes. */
  late: GroupResponse | undefined = undefined
  /** The size of its results, and until they arrive an estimate, which only limits the depth of the pipeline. */
  resultBytes = 0
  expectedBytes = 0
  /** The group has no effect, and its plans are pending again. */
  isRecalled = false
  /** The group was refused, and its plans become pending again without replies. */
  isRetried = false

  constructor(group: PlanGroup) {
    this.group = group
  }

  /** Undefined while the group may still execute. */
  get finalResponse(): GroupResponse | null | undefined {
    return this.response?.outcome === 'unknown' ? this.late : this.response
  }
}

/** Returns a response that stays valid after its callback has returned. */
export function retained(response: GroupResponse): GroupResponse {
  if (response.outcome !== 'done') return response
  const results = transientBuffer(response.results.length).subarray(0, response.results.length)
  results.set(response.results)
  return { ...response, results }
}

/**
 * The pops whose results a client never gets. They are put back together, when all have ended: an element that returned
 * earlier would be taken by a later pop, or would end up behind that one's element.
 */
export class UndeliveredPops {
  readonly #putBacks: PutBacks
  readonly #flights: Flight[] = []

  constructor(putBacks: PutBacks) {
    this.#putBacks = putBacks
  }

  /** Takes flights in their order. Responses that arrive later must be {@link retained}. */
  add(flight: Flight): void {
    if (!flight.group.hasPops) return
    flight.response &&= retained(flight.response)
    this.#flights.push(flight)
    this.#putBacks.expect(flight.group)
  }

  /** Call this whenever a flight may have ended. */
  putBackIfEnded(): void {
    if (this.#flights.some(({ finalResponse }) => finalResponse === undefined)) return
    for (const { group, finalResponse } of this.#flights.splice(0)) {
      this.#putBacks.ended(group)
      if (finalResponse?.outcome === 'done') group.putBack(finalResponse.results, this.#putBacks)
    }
  }
}
