import type { Chain, GroupResponse, Requester } from '../../consensus/node/requests.ts'
import type { StoreRequests } from '../../store/requests.ts'
import type { PlanGroup } from './group.ts'

/** The limits on the groups that one connection has behind its first one. */
const MAX_GROUPS = 256
const MAX_BYTES = 1 << 20

type Respond = (response: GroupResponse | null) => void

interface Successor {
  /** The response, if it has arrived before the connection asked for it. */
  response: GroupResponse | null
  respond: Respond | null
}

/**
 * The groups that a connection has submitted behind the one whose replies come next. Across regions, callers that share
 * a connection would otherwise wait for each other's round trips. The groups form a {@link Chain}, so each takes effect
 * only after the one before it has completed.
 */
export class Successors {
  readonly #replica: StoreRequests
  /** The groups in order. The last one may be waiting to be submitted. */
  readonly #groups: PlanGroup[] = []
  #bytes = 0
  readonly #submitted = new Map<PlanGroup, Successor>()
  /** The chain, and its last group; null if no more groups may join. */
  #tail: { readonly chain: Chain; readonly group: PlanGroup } | null = null

  constructor(replica: StoreRequests) {
    this.#replica = replica
  }

  get isEmpty(): boolean {
    return this.#groups.length === 0
  }

  /** Whether {@link add} may be called. */
  get hasRoom(): boolean {
    return this.#tail?.chain.isOpen === true && this.#groups.length < MAX_GROUPS && this.#bytes < MAX_BYTES
  }

  /** Adds the next group of the connection, and submits it unless it must wait for all replies before it. */
  add(group: PlanGroup, requester: Requester): void {
    const tail = this.#tail
    this.#groups.push(group)
    this.#bytes += group.bytes
    if (tail === null || !group.mayFollow(tail.group)) this.#tail = null
    else if (!group.isReady) {
      const successor: Successor = { response: null, respond: null }
      this.#submitted.set(group, successor)
      tail.group.hasSuccessor = true
      this.#link(tail.chain, group, requester, (response) => {
        if (successor.respond !== null) return successor.respond(response)
        successor.response =
          response?.outcome === 'done' ? { ...response, results: response.results.slice() } : response
      })
    }
  }

  /** Removes and returns the first group; null if there is none. */
  shift(): PlanGroup | null {
    const group = this.#groups.shift() ?? null
    this.#bytes -= group?.bytes ?? 0
    return group
  }

  /** Like `PlanGroup.submit`, for the group whose replies come next. It may have been submitted already. */
  submit(group: PlanGroup, requester: Requester, respond: Respond): void {
    const successor = this.#submitted.get(group)
    if (successor !== undefined) {
      this.#submitted.delete(group)
      if (successor.response === null) successor.respond = respond
      else respond(successor.response)
      return
    }
    const chain = group.mayLead && group.writes ? this.#replica.openChain() : null
    this.#tail = null
    if (chain === null) group.submit(this.#replica, requester, respond)
    else this.#link(chain, group, requester, respond)
  }

  #link(chain: Chain, group: PlanGroup, requester: Requester, respond: Respond): void {
    const link = chain.add(requester, respond)
    this.#tail = group.mayLead ? { chain, group } : null
    group.submit(this.#replica, link.requester, link.respond as Respond)
  }

  /** Removes and returns all groups, because the one before them has not completed. None of them will take effect. */
  takeAll(): PlanGroup[] {
    this.#submitted.clear()
    this.#tail = null
    this.#bytes = 0
    return this.#groups.splice(0)
  }
}
