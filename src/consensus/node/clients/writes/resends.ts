import { EpaxosError, ErrorCode } from '../../../base/errors.ts'
import type { Halt } from '../../../execution/allowance.ts'
import { Status } from '../../../execution/results.ts'
import { kindOf } from '../../../execution/sweep.ts'
import type { MaxAllowances } from '../../base/max-allowances.ts'
import { type GroupResponse, type Requester, refusalBy } from '../../base/requests.ts'
import type { Entry } from './batch-queue.ts'
import { Remainder } from './remainder.ts'

/** The pause between the attempts of a group that waits for a halted write which this replica does not have. */
const BLOCKED_RETRY_MS = 50

const TIMED_OUT = { outcome: 'refused', code: ErrorCode.busy, message: 'timed out waiting to be resent' } as const

/** A session, a requester that keeps its order without one, or else the group alone. */
type LaneKey = string | Requester | Entry

function laneKeyOf(session: string, entry: Entry): LaneKey {
  return session || (entry.requester.keepsOrder === true ? entry.requester : entry)
}

/** Whether no later group of the client may be in flight with this attempt: it may halt, and has no session. */
export function mustBeLast(session: string, { isShort, requester }: Entry): boolean {
  return isShort && session === '' && requester.keepsOrder === true
}

/** The position of a group in its lane: its request number, or without a session the order of its arrival. */
function rankOf({ remainder, arrival }: Entry): number {
  return remainder?.session ? remainder.number : arrival
}

/** The halted and held groups of one {@link LaneKey}. */
class Lane {
  /** The groups that wait for their next attempt, by {@link rankOf}. */
  readonly parked: Entry[] = []
  /** The number of attempts in flight. */
  running = 0
  /**
   * How many groups may be resent together. It doubles with each round and returns to 1 with each halt, so that the
   * groups behind one that halts again are not journaled over and over.
   */
  width = 1
  /** The highest number that the client has acknowledged. */
  acknowledged = 0
  /** Since when the first group has waited for a write that is not in this lane, in ms; null if it has not. */
  blockedSinceMs: number | null = null
  retryMs = 0
  /** No group of the lane times out before this time, in ms, because the first one has made progress. */
  deadlineMs = 0
}

export interface ResendsOptions {
  readonly requestTimeoutMs: number
  readonly maxAllowances: MaxAllowances
  /**
   * Queues an attempt. Returns false if it must wait for growth, and throws an `EpaxosError` if it is refused.
   * @param overtakes see `GroupAllowance.overtakes`
   */
  attempt(entry: Entry, group: Uint8Array, overtakes: boolean): boolean
  /** Responds to the clients of an entry. */
  settle(entry: Entry, response: GroupResponse): void
}

/**
 * Resends what is left of halted groups, and merges the results of all attempts. Replicated state keeps the order of a
 * session (protocol.md §8); the lanes here only avoid attempts that would halt.
 *
 * A group of which some commands have executed is never refused. If it cannot go on, its clients get the results so
 * far, and the status `deferred` for the rest.
 */
export class Resends {
  /** The number of halts, by reason. */
  readonly counts = { work: 0, reply: 0, growth: 0, order: 0 }
  /** Whether no group is halted or held. */
  isEmpty = true
  /** The size of the groups that wait for an attempt. */
  parkedBytes = 0
  readonly #options: ResendsOptions
  readonly #lanes = new Map<LaneKey, Lane>()

  constructor(options: ResendsOptions) {
    this.#options = options
  }

  /** The entries that wait for an attempt. */
  get parked(): Entry[] {
    return [...this.#lanes.values()].flatMap(({ parked }) => parked)
  }

  /** Whether a new group should be held, because it would halt behind an earlier one, or overtake it. */
  mustHold(session: string, entry: Entry): boolean {
    const lane = this.#lanes.get(laneKeyOf(session, entry))
    return lane !== undefined && (lane.parked.length > 0 || lane.width <= 2)
  }

  /** Holds a new group, which is validated and stamped, until the earlier ones of its lane have been resent. */
  hold(entry: Entry, group: Uint8Array): void {
    entry.remainder = new Remainder(group)
    const lane = this.#park(entry)
    if (lane.parked[0] === entry) lane.retryMs = 0
  }

  /**
   * Called when an attempt has executed that halted, or that was not the first.
   *
   * @param group the group of the attempt, which is copied if it is needed
   */
  executed(
    entry: Entry,
    group: Uint8Array,
    results: Uint8Array,
    { growth, halt }: { readonly growth: number; readonly halt: Halt | undefined },
    nowMs: number,
  ): void {
    const isFirst = entry.remainder === null
    const remainder = entry.remainder ?? new Remainder(new Uint8Array(group))
    entry.remainder = remainder
    const lane = this.#laneOf(entry)
    if (!isFirst) lane.running--
    const hasAdvanced = remainder.advance(results, growth, halt)
    if (halt?.reason === 'machine') return this.#finish(entry, Status.refused)
    if (halt !== undefined && halt.reason !== 'chain') {
      this.counts[halt.reason]++
      lane.width = 1
    }
    if (halt?.reason !== 'order') lane.blockedSinceMs = null
    if (hasAdvanced || (isFirst && halt?.reason !== 'order')) lane.deadlineMs = nowMs + this.#options.requestTimeoutMs
    if (remainder.isDone || this.#isResponseFull(entry, halt)) return this.#finish(entry, Status.deferred)
    this.#park(entry)
    if (halt?.reason !== 'order' || lane.running > 0 || lane.parked[0] !== entry) return
    lane.blockedSinceMs ??= nowMs
    lane.retryMs = nowMs + BLOCKED_RETRY_MS
  }

  /** Called when an attempt after the first will not execute here, with the response that a first one would get. */
  lost(entry: Entry, response: GroupResponse): void {
    this.#laneOf(entry).running--
    this.#giveUp(entry, response)
  }

  /** Queues the attempts that are due. */
  turn(nowMs: number): void {
    for (const [key, lane] of this.#lanes) {
      if (lane.running === 0 && nowMs >= lane.retryMs) this.#resend(lane, nowMs)
      if (lane.running === 0 && lane.parked.length === 0) this.#lanes.delete(key)
    }
    this.isEmpty = this.#lanes.size === 0
  }

  /** Ends the waiting groups that are past their deadline. No attempt of theirs is in flight, so none is unknown. */
  poll(nowMs: number): void {
    for (const entry of this.parked) {
      const lane = this.#laneOf(entry)
      entry.deadlineMs = Math.max(entry.deadlineMs, lane.deadlineMs)
      if (entry.deadlineMs > nowMs) continue
      this.#unpark(lane, entry)
      this.#giveUp(entry, TIMED_OUT)
    }
  }

  /** See `TurnPart.discount`. */
  discount(ms: number): void {
    for (const lane of this.#lanes.values()) {
      lane.deadlineMs += ms
      if (lane.blockedSinceMs !== null) lane.blockedSinceMs += ms
    }
  }

  /** Removes and returns the entries that wait for an attempt, because the epoch has ended. */
  takeParked(): Entry[] {
    const { parked } = this
    this.#lanes.clear()
    this.isEmpty = true
    this.parkedBytes = 0
    return parked
  }

  #resend(lane: Lane, nowMs: number): void {
    for (let entry = lane.parked[0]; entry !== undefined && lane.running < lane.width; entry = lane.parked[0]) {
      const remainder = entry.remainder as Remainder
      try {
        // Once the clients have been told that the outcome is unknown, nothing obliges the replica to go on.
        if (entry.waiters.length === 0) throw new EpaxosError(ErrorCode.busy, TIMED_OUT.message)
        const overtakes = this.#mayOvertake(lane, remainder, nowMs)
        if (!this.#options.attempt(entry, remainder.next(lane.acknowledged), overtakes)) break
      } catch (error) {
        this.#unpark(lane, entry)
        this.#giveUp(entry, refusalBy(error))
        continue
      }
      this.#unpark(lane, entry)
      entry.deadlineMs = Math.max(entry.deadlineMs, lane.deadlineMs)
      lane.running++
      if (mustBeLast(remainder.session, entry)) lane.width = 1
      if (!remainder.isLastAttempt) break
    }
    if (lane.running > 0) lane.width *= 2
  }

  /**
   * The client library resends or acknowledges every request, so its sessions never stay blocked. A client that names
   * its own session may do neither. Its halted writes count as abandoned when later ones have waited for a while.
   */
  #mayOvertake({ blockedSinceMs, running }: Lane, { session }: Remainder, nowMs: number): boolean {
    if (blockedSinceMs === null || running > 0 || kindOf(session) === 'opened') return false
    return nowMs - blockedSinceMs >= this.#options.requestTimeoutMs / 2
  }

  /**
   * Whether the client must take the results so far first, because the next one may not fit beside them. A read cannot
   * halt to ask for room, so every attempt gets at least half of the largest response.
   */
  #isResponseFull({ remainder, requester }: Entry, halt: Halt | undefined): boolean {
    const { bytes } = (remainder as Remainder).results
    const needed = halt?.reason === 'reply' ? halt.needed : 0
    return bytes > 0 && bytes + Math.max(needed, bytes) >= this.#options.maxAllowances.of(requester).reply
  }

  #giveUp(entry: Entry, response: GroupResponse): void {
    const isPartlyDone = (entry.remainder as Remainder).results.count > 0
    if (isPartlyDone && response.outcome === 'refused') this.#finish(entry, Status.deferred)
    else this.#options.settle(entry, response)
  }

  #finish(entry: Entry, rest: Status): void {
    this.#options.settle(entry, { outcome: 'done', results: (entry.remainder as Remainder).finish(rest) })
  }

  #laneOf(entry: Entry): Lane {
    const key = laneKeyOf((entry.remainder as Remainder).session, entry)
    const lane = this.#lanes.get(key) ?? new Lane()
    this.#lanes.set(key, lane)
    this.isEmpty = false
    return lane
  }

  #park(entry: Entry): Lane {
    const { acknowledged, bytes } = entry.remainder as Remainder
    const lane = this.#laneOf(entry)
    let at = lane.parked.length
    while (at > 0 && rankOf(lane.parked[at - 1] as Entry) > rankOf(entry)) at--
    lane.parked.splice(at, 0, entry)
    lane.acknowledged = Math.max(lane.acknowledged, acknowledged)
    this.parkedBytes += bytes
    return lane
  }

  #unpark({ parked }: Lane, entry: Entry): void {
    parked.splice(parked.indexOf(entry), 1)
    this.parkedBytes -= (entry.remainder as Remainder).bytes
  }
}
