import type { Chain, GroupResponse, Requester } from '../../../consensus/node/base/requests.ts'
import type { StoreRequests } from '../../../store/requests.ts'
import type { PlanGroup } from '../planning/group.ts'

/** The limits on the groups that one connection has behind its first one. */
const MAX_GROUPS = 256
const MAX_BYTES = 1 << 20

type Respond = (response: GroupResponse | null) => void

interface Successor {
  /** The response, if it has arrived before the connection asked for it. */
  response: GroupResponse | null
  respond: Respond | null
}

/** The end of a chain that more groups may join. */
interface Tail {
  readonly chain: Chain
  group: PlanGroup
  /** The number of groups that write, and have no response yet. */
  writes: number
  /** The groups that no write follows yet. */
  readonly unfollowed: PlanGroup[]
}

/**
 * The groups that a connection has submitted behind the one whose replies come next. Across regions, callers that share
 * a connection would otherwise wait for each other's round trips. The groups form a {@link Chain}, so each takes effect
 * only after the one before it has completed.
 */
export class Successors {
  /** The size of the commands and of the early responses that are held here. */
  heldBytes = 0
  readonly #replica: StoreRequests
  readonly #grown: () => void
  /** The groups in order. The last one may be waiting to be submitted. */
  readonly #groups: PlanGroup[] = []
  readonly #submitted = new Map<PlanGroup, Successor>()
  #tail: Tail | null = null

  /** @param grown called when {@link heldBytes} has grown by a response */
  constructor(replica: StoreRequests, grown: () => void) {
    this.#replica = replica
    this.#grown = grown
  }

  get isEmpty(): boolean {
    return this.#groups.length === 0
  }

  /** Whether {@link add} may be called. A chain ends with its last write, so that later reads bypass the log again. */
  get hasRoom(): boolean {
    return (this.#tail?.writes ?? 0) > 0 && this.#groups.length < MAX_GROUPS && this.heldBytes < MAX_BYTES
  }

  /** Adds the next group of the connection, and submits it unless it must wait for all replies before it. */
  add(group: PlanGroup, requester: Requester): void {
    const tail = this.#tail as Tail
    this.#groups.push(group)
    this.heldBytes += group.bytes
    if (!group.mayFollow(tail.group)) this.#tail = null
    else if (!group.isReady) {
      const successor: Successor = { response: null, respond: null }
      this.#submitted.set(group, successor)
      this.#addStep(tail, group, requester, (response) => {
        if (successor.respond !== null) return successor.respond(response)
        if (!this.#submitted.has(group)) return
        successor.response =
          response?.outcome === 'done' ? { ...response, results: response.results.slice() } : response
        this.heldBytes += resultBytes(successor)
        this.#grown()
      })
    }
  }

  /** Removes and returns the first group; null if there is none. */
  shift(): PlanGroup | null {
    const group = this.#groups.shift() ?? null
    this.heldBytes -= group?.bytes ?? 0
    return group
  }

  /** Like `PlanGroup.submit`, for the group whose replies come next. It may have been submitted already. */
  submit(group: PlanGroup, requester: Requester, respond: Respond): void {
    const successor = this.#forget(group)
    if (successor?.response === null) successor.respond = respond
    else if (successor !== undefined) respond(successor.response)
    else {
      const chain = this.isEmpty && group.mayLead && group.writes ? this.#replica.openChain() : null
      this.#tail = null
      if (chain === null) group.submit(this.#replica, requester, respond)
      else this.#addStep({ chain, group, writes: 0, unfollowed: [] }, group, requester, respond)
    }
  }

  #addStep(tail: Tail, group: PlanGroup, requester: Requester, respond: Respond): void {
    if (group.writes) {
      tail.writes++
      for (const earlier of tail.unfollowed.splice(0)) earlier.hasLaterWrite = true
    }
    tail.unfollowed.push(group)
    tail.group = group
    this.#tail = group.mayLead ? tail : null
    const step = tail.chain.add(requester, (response) => {
      if (group.writes) tail.writes--
      respond(response)
    })
    group.submit(this.#replica, step.requester, step.respond as Respond)
  }

  /**
   * Removes and returns the groups up to the last submitted one, because the group before them needs another attempt.
   * None of their writes will take effect.
   */
  takeSubmitted(): PlanGroup[] {
    const groups: PlanGroup[] = []
    while (this.#submitted.size > 0) {
      const group = this.shift() as PlanGroup
      this.#forget(group)
      groups.push(group)
    }
    this.#tail = null
    return groups
  }

  #forget(group: PlanGroup): Successor | undefined {
    const successor = this.#submitted.get(group)
    this.#submitted.delete(group)
    if (successor !== undefined) this.heldBytes -= resultBytes(successor)
    return successor
  }
}

function resultBytes({ response }: Successor): number {
  return response?.outcome === 'done' ? response.results.length : 0
}
