import type { GroupResponse, LateListener, Requester, Respond } from '../requests.ts'
import type { Grant } from './allowances.ts'
import type { Remainder } from './remainder.ts'

let arrivals = 0

/**
 * One group in flight, with the clients that wait for it. A retried request joins the first copy, even if that one was
 * reported as unknown in the meantime: a proposed group still executes.
 */
export class Entry {
  /** Increases with each new entry. */
  readonly arrival: number = arrivals++
  waiters: Respond[]
  /** The key by which a retry finds this entry; null without a session. */
  readonly key: string | null
  deadlineMs: number
  readonly requester: Requester
  /** Listeners of clients that received the outcome unknown. They do not keep the group alive. */
  late: LateListener[] | null = null
  /** The growth that is reserved for the current attempt. */
  grant: Grant | null = null
  /** Whether the current attempt has less growth than it asked for, so that it is likely to halt. */
  isShort = false
  /** What is left of the group, if it has halted or waits for one that has; otherwise null. */
  remainder: Remainder | null = null

  constructor(waiters: Respond[], key: string | null, deadlineMs: number, requester: Requester) {
    this.waiters = waiters
    this.key = key
    this.deadlineMs = deadlineMs
    this.requester = requester
  }

  respondAll(response: GroupResponse): void {
    const { waiters } = this
    this.waiters = []
    for (const respond of waiters) respond(response)
  }
}
