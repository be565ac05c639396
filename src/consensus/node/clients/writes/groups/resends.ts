import { ErrorCode } from '../../../../../core/base/errors.ts'
import type { Halt, StreamPlace } from '../../../../execution/allowance.ts'
import type { PreparedGroup } from '../../../../execution/prepare-group.ts'
import { Status } from '../../../../execution/results.ts'
import type { SessionRegistry } from '../../../../execution/sessions.ts'
import { streamName } from '../../../../execution/streams.ts'
import { GIVE_UP_MS } from '../../../../flow/flow.ts'
import { less } from '../../../../flow/miscounts.ts'
import { type GroupResponse, refusalBy } from '../../../base/requests.ts'
import type { PartOptions } from '../../../base/turn-part.ts'
import { type Entry, OpenStream } from './entry.ts'
import { Remainder } from './remainder.ts'
import type { WorkShares } from './work-shares.ts'

const TIMED_OUT = { outcome: 'refused', code: ErrorCode.busy, message: 'timed out waiting to be resent' } as const

/** A group (request) may wait for this many request timeouts until it is allowed the execution time that it needs. */
const SHARE_TIMEOUTS = 10

export interface ResendsParts {
  readonly options: Pick<PartOptions, 'requestTimeoutMs' | 'maxAllowances' | 'memoryBudget'>
  readonly sessions: Pick<SessionRegistry, 'isUsed'>
}

interface ResendsOptions {
  readonly workShares: Pick<WorkShares, 'admits'>
  /** The refusal if the rest of a group would overwrite a newer write; `open` if that write has yet to execute. */
  newerWrite(entry: Entry): GroupResponse | 'open' | null
  /** Queues an attempt. Returns false if it must wait for room, and throws an `EpaxosError` if it is refused. */
  attempt(entry: Entry, group: Uint8Array): boolean
  /** Gives the clients of an entry their final response. */
  settle(entry: Entry, response: GroupResponse): void
}

/**
 * Resends what is left of a group that has halted, because its allowance of resources ran out, and the groups behind it
 * in the ordered stream of its client. It merges the results of all attempts. A group that waits here is parked. The
 * replicas enforce a stream's order when they execute it; this class only avoids attempts that would be out of order.
 *
 * A group of which some commands have executed is never refused. If it cannot go on, its clients get the results so
 * far, and the status `deferred` for the rest.
 *
 * Each attempt that makes progress restarts the request timeout. If an attempt in flight times out, the outcome of the
 * whole group is unknown, and nothing more is resent.
 */
export class Resends {
  /** The number of halts, by reason. */
  readonly counts = { work: 0, reply: 0, growth: 0, order: 0, expiry: 0 }
  /** The size of the groups that wait for an attempt. */
  parkedBytes = 0
  readonly #member: ResendsParts
  readonly #options: ResendsOptions
  readonly #streams = new Map<string, OpenStream>()
  /** The streams that may have parked groups. Those that wait for execution time (work) take turns in this order. */
  readonly #stalled = new Set<OpenStream>()
  /** The writes that ran out of work before any of their commands executed, roughly in order of arrival. */
  readonly #unserved = new Set<Entry>()

  constructor(member: ResendsParts, options: ResendsOptions) {
    this.#member = member
    this.#options = options
  }

  get hasWork(): boolean {
    return this.#stalled.size > 0
  }

  get parked(): Entry[] {
    return [...this.#stalled].flatMap(({ entries }) => entries.filter(({ isParked }) => isParked))
  }

  /** Adds a new group of this size to its stream. Returns true if it may be queued now; otherwise {@link hold} it. */
  admit(entry: Entry, place: StreamPlace, group: PreparedGroup, bytes: number): boolean {
    const name = streamName(place, group.session)
    const stream = this.#streams.get(name) ?? new OpenStream(name)
    const { entries } = stream
    if (entries.length === 0) this.#streams.set(name, stream)
    stream.acknowledged = Math.max(stream.acknowledged, place === 'session' ? group.acknowledged : place.after)
    stream.credit.arrived(bytes)
    entry.stream = stream
    entry.first = place === 'session' ? group.first : place.number
    entry.end = entry.first + group.count
    let at = entries.length
    while (at > 0 && (entries[at - 1] as Entry).first > entry.first) at--
    entries.splice(at, 0, entry)
    if (at > stream.sent || !this.#hasPredecessor(stream, at)) return false
    stream.sent++
    return true
  }

  /** Parks a group that may not be queued now. It must be validated, and have its timestamps. */
  hold(entry: Entry, group: Uint8Array): void {
    entry.stream ??= streamOfOne(entry, group.length)
    entry.remainder = new Remainder(group)
    this.#park(entry)
  }

  /** Called when the first attempt of a group, which has this size, has executed to its end. */
  completed(entry: Entry, bytes: number): void {
    entry.stream?.credit.completed(bytes)
    this.#remove(entry, true)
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
    entry.remainder ??= new Remainder(new Uint8Array(group))
    entry.stream ??= streamOfOne(entry, group.length)
    const { remainder, stream } = entry
    const bytes = remainder.advance(results, growth, halt)
    stream.credit.completed(bytes)
    if (entry.completed > 0) this.#unserved.delete(entry)
    else if (halt?.reason === 'work' && entry.arrivedMs !== null) this.#unserved.add(entry)
    if (halt?.reason === 'machine') return this.#finish(entry, Status.refused)
    if (halt?.reason === 'closed') return this.#finish(entry, Status.deferred)
    if (halt !== undefined) this.counts[halt.reason]++
    stream.isBlind ||= halt?.reason === 'expiry'
    if (halt?.reason === 'growth') stream.likelyGrowth = remainder.extraGrowth
    if (bytes > 0 || (isFirst && halt?.reason !== 'order')) {
      stream.progressMs = nowMs
      stream.isOverdue = false
      stream.deadlineMs = nowMs + this.#member.options.requestTimeoutMs
    }
    if (remainder.count === 0) this.#finish(entry, Status.deferred, halt === undefined)
    else if (this.#isResponseFull(entry, halt)) this.#finish(entry, Status.deferred)
    else this.#park(entry)
  }

  /** Ends a group that will not go on here, with the response that it gets if none of it has executed. */
  giveUp(entry: Entry, response: GroupResponse): void {
    if (entry.completed > 0 && response.outcome === 'refused') return this.#finish(entry, Status.deferred)
    this.#remove(entry, false)
    this.#options.settle(entry, response)
  }

  /** Ends a parked group with its results so far, and leaves the rest to its clients. */
  defer(entry: Entry): void {
    this.#finish(entry, Status.deferred)
  }

  /** Queues the attempts that can run. */
  turn(): void {
    for (const stream of this.#stalled) {
      while (stream.entries[stream.sent]?.isParked === true && this.#resend(stream));
      if (stream.sent === stream.entries.length) this.#stalled.delete(stream)
    }
  }

  /** Ends the waiting groups that are past their deadline. None is in flight, so no outcome is unknown. */
  poll(nowMs: number): void {
    const { requestTimeoutMs } = this.#member.options
    for (const entry of this.parked) {
      const stream = entry.stream as OpenStream
      // A wait for reply memory does not time out: the memory budget ends it by disconnecting the clients that hold it.
      if (entry.room?.isWaiting === true) stream.deadlineMs = nowMs + requestTimeoutMs
      entry.deadlineMs = Math.max(entry.deadlineMs, stream.deadlineMs)
      const next = stream.entries[stream.sent] ?? entry
      if (!this.#hasTurn(next) && nowMs < stream.progressMs + (SHARE_TIMEOUTS - 1) * requestTimeoutMs) {
        entry.deadlineMs = Math.max(entry.deadlineMs, nowMs + requestTimeoutMs)
        stream.isOverdue = stream.deadlineMs <= nowMs
      }
      if (entry.deadlineMs <= nowMs) this.giveUp(entry, TIMED_OUT)
    }
  }

  /** Postpones the timeouts of the parked groups by `ms`, during which long commands have blocked the event loop. */
  discount(ms: number): void {
    for (const stream of this.#stalled) stream.deadlineMs += ms
  }

  /** Removes and returns the entries that wait for an attempt, because the epoch has ended. */
  takeParked(): Entry[] {
    const { parked } = this
    this.#stalled.clear()
    this.#streams.clear()
    this.#unserved.clear()
    this.parkedBytes = 0
    return parked
  }

  /**
   * Resends or ends the first group that is not sent. Returns false if it must wait: because the stream has resent too
   * many bytes, for memory, or for its turn to use much work.
   */
  #resend(stream: OpenStream): boolean {
    const entry = stream.entries[stream.sent] as Entry
    // Once the clients are gone, or have been told that the outcome is unknown, nothing obliges the replica to go on.
    const { signal, account } = entry.requester
    // A client that has closed its side of the connection after a long wait may have written at another replica since.
    if (account?.hasEnded === true && (account.hasEndedLate || stream.isOverdue)) account.hasLeft = true
    const isGone = signal?.aborted || (account?.isClosed && entry.remainder?.lacksReplyRoom)
    if (entry.isAbandoned || isGone === true) this.giveUp(entry, TIMED_OUT)
    else if (!this.#hasPredecessor(stream, stream.sent)) this.#finish(entry, Status.deferred)
    else {
      try {
        return this.#attempt(stream, entry)
      } catch (error) {
        this.giveUp(entry, refusalBy(error))
      }
    }
    return true
  }

  #attempt(stream: OpenStream, entry: Entry): boolean {
    const remainder = entry.remainder as Remainder
    if (!this.#hasTurn(entry)) return false
    const newer = this.#options.newerWrite(entry)
    if (newer === 'open') return false
    if (newer !== null) {
      this.giveUp(entry, newer)
      return true
    }
    const paid = Math.max(remainder.countWithin(stream.credit.bytes), stream.sent === 0 ? 1 : 0)
    // A command that takes a job from a queue may use memory that is reserved for such commands. It is sent alone, so
    // that the commands behind it cannot spend that memory.
    const count = remainder.isMove ? Math.min(paid, 1) : paid
    if (count === 0 || entry.room?.isWaiting === true) return false
    const group = remainder.next(count, entry.requester.stream === 'session' ? stream.acknowledged : 0)
    if (!this.#options.attempt(entry, group)) return false
    stream.credit.spend(group.length - remainder.headerBytes)
    this.#unpark(entry)
    entry.deadlineMs = Math.max(entry.deadlineMs, stream.deadlineMs)
    if (count === remainder.count) stream.sent++
    return true
  }

  /**
   * Whether a group may now get the work that it needs. A write that needs the maximum also waits for much older writes
   * that have halted: if it went first, they would be refused for overwriting a newer write.
   */
  #hasTurn(entry: Entry): boolean {
    if (!this.#options.workShares.admits(entry)) return false
    const [oldest] = this.#unserved
    if (!entry.isExpensive || entry.arrivedMs === null || oldest === undefined) return true
    return entry.arrivedMs <= (oldest.arrivedMs as number) + GIVE_UP_MS
  }

  /** Whether the predecessor of a group's next command has run, is abandoned, or is in the previous group. */
  #hasPredecessor({ name, entries, acknowledged }: OpenStream, at: number): boolean {
    const { first, completed } = entries[at] as Entry
    const previous = first + completed - 1
    if (name === null || previous <= acknowledged) return true
    return (at > 0 && previous < (entries[at - 1] as Entry).end) || this.#member.sessions.isUsed(name, previous)
  }

  /**
   * Whether the group must end with its results so far, because the next result may not fit into the same response.
   * Some reads fail instead of halting if they lack room, so no attempt gets less than half of the limit on replies.
   */
  #isResponseFull({ remainder, requester }: Entry, halt: Halt | undefined): boolean {
    const { bytes } = (remainder as Remainder).results
    const needed = halt?.reason === 'reply' ? halt.needed : 0
    const { smallBytes, hasReplyRoom } = this.#member.options.memoryBudget
    // While memory is short, large results go to the client at once. Parked here, their memory could not be freed.
    if (bytes > smallBytes && !hasReplyRoom) return true
    return bytes > 0 && bytes + Math.max(needed, bytes) >= this.#member.options.maxAllowances.of(requester).reply
  }

  /** @param rest the status of the commands without a result */
  #finish(entry: Entry, rest: Status, isComplete = false): void {
    this.#remove(entry, isComplete)
    this.#options.settle(entry, { outcome: 'done', results: (entry.remainder as Remainder).finish(rest) })
  }

  /** @param isComplete whether all commands of the group have run, so that the later attempts in its stream can run */
  #remove(entry: Entry, isComplete: boolean): void {
    const { stream } = entry
    if (stream === null) return
    this.#unserved.delete(entry)
    if (entry.isParked) this.#unpark(entry)
    const at = stream.entries.indexOf(entry)
    if (at === 0) stream.entries.shift()
    else stream.entries.splice(at, 1)
    if (at < stream.sent) stream.sent = isComplete ? stream.sent - 1 : at
    if (stream.entries.length === 0 && stream.name !== null) this.#streams.delete(stream.name)
  }

  #park(entry: Entry): void {
    const stream = entry.stream as OpenStream
    entry.isParked = true
    entry.isOverdue = false
    this.parkedBytes += (entry.remainder as Remainder).bytes
    const at = stream.entries.lastIndexOf(entry, stream.sent)
    if (at >= 0) stream.sent = at
    // Later groups cannot use their reply memory before `entry` has run, and `entry` may need that memory.
    if ((entry.remainder as Remainder).lacksReplyRoom) {
      for (const other of stream.entries) if (other.isParked && other.first > entry.first) other.releaseRoom()
    }
    // A stream that has just had an attempt with the maximum work goes behind the others.
    if (at === 0 && entry.isExpensive) this.#stalled.delete(stream)
    this.#stalled.add(stream)
  }

  #unpark(entry: Entry): void {
    entry.isParked = false
    this.parkedBytes = less(this.parkedBytes, (entry.remainder as Remainder).bytes, 'parked bytes')
  }
}

function streamOfOne(entry: Entry, bytes: number): OpenStream {
  const stream = new OpenStream(null)
  stream.entries.push(entry)
  stream.credit.arrived(bytes)
  return stream
}
