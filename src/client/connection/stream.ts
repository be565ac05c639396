import { renumber } from '../../consensus/execution/groups.ts'
import type { Connection } from './connection.ts'
import { type PendingCommand, RequestGroup } from './group.ts'

/**
 * Numbers the groups of commands of one session, and decides which group is sent next. Replicas run them strictly in
 * the order of their numbers. So when a group returns without having run, those behind it cannot run either, and
 * sending resumes with that group.
 */
export class RequestStream {
  readonly session: string | Uint8Array
  /** The groups that still need a result, in call order. Each request tells the replica to skip all earlier numbers. */
  readonly groups: RequestGroup[] = []
  #next: number
  /** This many of the first groups are in flight on {@link #connection}, in order. */
  #sent = 0
  #connection: Connection | null = null
  #attempts = 0
  /** The numbers from here on are not known to the application, and no replica can have used them. */
  #unusedFrom: number

  /** @param session a name that the application has chosen, or the bytes of one that a replica has assigned */
  constructor(session: string | Uint8Array, first: number) {
    this.session = session
    this.#next = first
    this.#unusedFrom = typeof session === 'string' ? Number.POSITIVE_INFINITY : first
  }

  /** The numbers from the first unsettled one to the last one assigned. */
  get window(): number {
    return (this.groups.at(-1)?.end ?? 0) - (this.groups[0]?.first ?? 0)
  }

  /** Appends a group of new commands. */
  add(entries: readonly PendingCommand[]): RequestGroup {
    const group = new RequestGroup(entries, this.session, this.#next)
    this.#next = group.end
    this.groups.push(group)
    return group
  }

  /** Returns the group that may be sent now, if any. */
  peek(connection: Connection): RequestGroup | undefined {
    if (connection !== this.#connection) this.#sent = 0
    this.#connection = connection
    const group = this.groups[this.#sent]
    if (group === undefined || group.connection !== null) return undefined
    if (this.#sent === 0 || !group.isDeferred) return group
    // The replica returned the group unexecuted, because the preceding numbers had not run. Resend it only if
    // renumbering closes the gap after the previous group, or if the previous group was sent again.
    const { end, attempt } = this.groups[this.#sent - 1] as RequestGroup
    return (end < group.first ? end >= this.#unusedFrom : attempt > group.attempt) ? group : undefined
  }

  /** Prepares the group that {@link peek} has returned for sending. */
  take(group: RequestGroup): void {
    // Close the gap that a refused command has left. Otherwise this group would wait until the gap is acknowledged.
    const end = this.#sent === 0 ? 0 : (this.groups[this.#sent - 1] as RequestGroup).end
    if (end >= this.#unusedFrom) group.first = end
    if (++this.#sent === this.groups.length && group.end >= this.#unusedFrom) this.#next = group.end
    group.attempt = ++this.#attempts
    group.isDeferred = false
    renumber(group.bytes, group.first, (this.groups[0] as RequestGroup).first - 1)
  }

  /** Records that the numbers below `end` may have been used. */
  markUsed(end: number): void {
    this.#unusedFrom = Math.max(this.#unusedFrom, end)
  }

  /**
   * Replaces a group with those of its parts that must be sent again.
   *
   * @param hasRun whether the group has used all its numbers, so that the groups in flight behind it can run
   */
  replace(group: RequestGroup, parts: readonly RequestGroup[], hasRun = false): void {
    const { groups } = this
    const at = groups.indexOf(group)
    if (at === 0 && parts.length === 0) groups.shift()
    else groups.splice(at, 1, ...parts)
    if (at < this.#sent) this.#sent = hasRun && parts.length === 0 ? this.#sent - 1 : at
  }
}
