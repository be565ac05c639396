import { ChunkWriter } from '../../../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import { isRange } from '../../../../core/engine/footprint.ts'
import { ProtocolError } from '../../../../core/protocol/assert.ts'
import { contains, type Executed, has, type SlotRange, united } from '../../../../core/protocol/executed.ts'
import type { CoreStatus } from '../../../../core/protocol/handle.ts'
import { decodeWatchToken, encodeWatchToken, LONG_KEY_MARK, type WatchPosition } from '../../../codec/token.ts'
import type { Executor } from '../../../execution/executor.ts'
import type { ChangeGap, ChangeListener, Watchable } from '../../../execution/machine.ts'
import { ResultWriter, Status } from '../../../execution/results.ts'
import { refusalOf } from '../../../execution/user-code.ts'
import { CHECK_AGE_MS, ChangeType, decodeWatch, FROM_NOW, FROM_PRESENT, putType } from '../../../execution/watch.ts'
import type { Room } from '../../../flow/memory-budget.ts'
import type { GroupResponse, Respond } from '../../base/requests.ts'
import type { MemberParts, PartOptions, TurnPart } from '../../base/turn-part.ts'
import type { Freshness } from '../reads/freshness.ts'
import { ChangeLog, copyChanges, type Span } from './change-log.ts'
import { PrefixIndex } from './prefix-index.ts'

/** The size limit of the change log ("the log" below). At 50,000 small writes per second, it covers a few seconds. */
const LOG_BYTES = 32 << 20

const MAX_WATCHES = 10_000

/** After this time a request gets a response even without changes, so that the client knows that the watch is alive. */
const PROGRESS_MS = 5000

/**
 * A request with a staleness bound gets a response after this share of the bound, within the two limits below. The
 * client's view of the keys may age by two such waits, so the replica's state must be fresher by that much.
 */
const WAIT_SHARE = 1 / 16
const MIN_WAIT_MS = 20
const MAX_WAIT_MS = 1000

/** A response ends after the instance or key that makes it longer than this. */
const RESPONSE_BYTES = 256 << 10

/** The log bytes scanned at a time for one client. This takes a few ms if no key has its prefix. */
const SCAN_BYTES = 2 << 20

/** What each instance counts towards {@link SCAN_BYTES}, in addition to the size of its changes. */
const BLOCK_WORK = 256

/**
 * The longest accepted token, which is a client's position in the changes. A long key at its end does not count.
 * Replicas issue far shorter ones; a longer token could name so many ranges of slots that it is slow to check.
 */
const MAX_TOKEN_LENGTH = 8192

/** The time for watches in each turn, which is one pass of the replica's main loop. */
const SLICE_MS = 5

/** Changes are retained for this long after the last request, because its client may fail over from another replica. */
const KEEP_MS = 600_000

/** While a client is watching, {@link WATCHED} is broadcast at this interval, so that peers retain changes too. */
const BROADCAST_MS = 10_000
export const WATCHED: Uint8Array = Uint8Array.of(0x57)

/**
 * A starting replica retains changes for this long, in case a peer broadcasts that a client is watching. It spans
 * several broadcasts, because some may be lost.
 */
const START_MS = 3 * BROADCAST_MS

/** A position, and the epoch that it refers to. The client has seen all earlier epochs. */
interface Cursor extends WatchPosition {
  readonly span: Span
}

export interface WatchRequest {
  readonly prefix: Uint8Array
  readonly token: string
  readonly respond: Respond
  readonly arrivedMs: number
  /** The time from which {@link PROGRESS_MS} counts. */
  sinceMs: number
  /** The staleness bound: the client wants responses so often that its view is never older than this. */
  readonly maxAgeMs: number | undefined
  /** Null until the token was looked up in the log. It is not updated while the request is in `Watches.#asleep`. */
  cursor: Cursor | null
  /** Whether its response was too large for what was left of the memory budget. */
  lacksRoom: boolean
}

export interface WatchesParts extends Pick<MemberParts, 'arm'> {
  readonly options: Pick<PartOptions, 'machine' | 'clock' | 'random' | 'memoryBudget'> & {
    /** Tells the other members that a client is watching. They call {@link Watches.keep}. A follower has none. */
    readonly notices?: { broadcast(bytes: Uint8Array): void }
    readonly logBytes?: number
  }
  readonly core: Pick<CoreStatus, 'executed'>
  readonly executor: Pick<Executor, 'unfinished'>
  readonly freshness: Pick<Freshness, 'ageMs' | 'freshMs' | 'want' | 'hurry'>
  readonly epoch: number
  /** Null until the cluster is bootstrapped. */
  readonly clusterId: string | null
}

/**
 * Serves watch requests, which are long polls, from the recent changes on this replica. Replicas execute independent
 * writes in different orders, so a token names exactly the instances whose changes the client has seen: the other
 * instances that have executed here come next. If some of those were evicted from the log, the client receives all
 * current keys instead. For that, the state must contain everything that the client has seen, so that no key reverts to
 * an earlier value.
 *
 * A token of one epoch (membership) implies that the client has seen all changes of earlier epochs. A replica that
 * executes an epoch to its end keeps its log, and issues that epoch's tokens until the client has its changes.
 *
 * Changes are retained only while a client is watching, or might be, as right after a start.
 *
 * To start a watch, a client asks for the current position, and holds back its later writes until the response. No
 * replica can have executed those writes yet, so the watch sees them whichever replica supplies the position.
 */
export class Watches implements TurnPart {
  readonly #member: WatchesParts
  #log: ChangeLog | null = null
  /** The log as it was at the end of the epoch, if this replica has closed the epoch itself. */
  #closedLog: ChangeLog | null = null
  /** The random name that identifies the current log in tokens. */
  #name = ''
  /** All requests, oldest first. Each is either awake, so that turns check it, or in {@link #asleep}. */
  readonly #waiting = new Set<WatchRequest>()
  readonly #awake = new Set<WatchRequest>()
  /** The requests that had seen exactly what had executed here, and that no change has matched since. */
  readonly #asleep = new PrefixIndex<WatchRequest>()
  /**
   * The requests with the bound {@link CHECK_AGE_MS}, oldest first. They wait until the state is known to have every
   * write that was acknowledged before they arrived.
   */
  readonly #checking = new Set<WatchRequest>()
  /** The instances that have executed here, cached for one log position. */
  #now: { readonly position: number; readonly executed: Executed } | null = null
  /** The log position up to which all waiting requests have been checked. */
  #checkedAt = -1
  dueMs = Number.POSITIVE_INFINITY
  /** Changes are retained until this time, even without local watch requests. */
  #keptMs = Number.NEGATIVE_INFINITY
  #lastAskedMs = Number.NEGATIVE_INFINITY
  #broadcastMs = Number.NEGATIVE_INFINITY
  /** The log should start after the instance that is executing. */
  #isWanted = false
  /** The change listener that the state machine had before this class installed its own. It still gets each change. */
  #others: ChangeListener | null = null
  /** The reservation for the next large response, while the memory budget is short. */
  #room: Room | null = null
  readonly #out = new ChunkWriter()
  readonly #results = new ResultWriter()

  constructor(member: WatchesParts) {
    this.#member = member
  }

  /** The machine's support for watches. If it has none, no request is accepted and no log is started. */
  get #keys(): Watchable {
    return this.#member.options.machine.watches as Watchable
  }

  /** Whether a client has watched recently, so that turns must check for changes to send. */
  get hasWork(): boolean {
    return this.#log !== null
  }

  /** Accepts a watch request; `respond` is called exactly once. Throws an `EpaxosError` if the request is refused. */
  submit(group: Uint8Array, respond: Respond, maxAgeMs?: number): void {
    const { clock } = this.#member.options
    const { prefix, token } = decodeWatch(group)
    const [position = ''] = token.split(LONG_KEY_MARK, 1)
    if (position.length > MAX_TOKEN_LENGTH) throw new EpaxosError(ErrorCode.malformed, 'invalid watch token')
    if (this.#waiting.size >= MAX_WATCHES) throw new EpaxosError(ErrorCode.busy, 'too many concurrent watches')
    if (this.#member.options.machine.watches === undefined) {
      throw new EpaxosError(ErrorCode.badCommand, 'this state machine does not support watches')
    }
    this.keep()
    const nowMs = clock.now()
    this.#lastAskedMs = nowMs
    this.#add({ prefix, token, respond, arrivedMs: nowMs, sinceMs: nowMs, maxAgeMs, cursor: null, lacksRoom: false })
    this.dueMs = nowMs
    this.#member.arm()
  }

  #add(waiting: WatchRequest): void {
    this.#waiting.add(waiting)
    this.#awake.add(waiting)
    const { maxAgeMs } = waiting
    if (maxAgeMs === undefined) return
    const { freshness } = this.#member
    const { clock } = this.#member.options
    if (maxAgeMs === CHECK_AGE_MS) {
      this.#checking.add(waiting)
      return freshness.hurry()
    }
    freshness.want((1 - 2 * WAIT_SHARE) * maxAgeMs)
    clock.after(Math.min(Math.max(WAIT_SHARE * maxAgeMs, MIN_WAIT_MS), MAX_WAIT_MS), () => this.#endWait(waiting))
  }

  /** Makes a request get its response even without changes. */
  #endWait(waiting: WatchRequest): void {
    this.#checking.delete(waiting)
    if (!this.#waiting.has(waiting)) return
    waiting.sinceMs -= PROGRESS_MS
    this.#wake(waiting)
    this.#reschedule()
  }

  /** Whether the state has every write that was acknowledged before the request arrived. */
  #isFreshFor({ arrivedMs }: WatchRequest): boolean {
    return (this.#member.freshness.freshMs ?? Number.NEGATIVE_INFINITY) >= arrivedMs
  }

  /**
   * Called after the checkpoint is loaded and before the journal is replayed. So the log starts at the checkpoint,
   * whose contents the clients that fail over from another replica have already seen.
   */
  starts(): void {
    if (this.#log === null) this.keep(Number.POSITIVE_INFINITY)
  }

  /** Called when this replica has closed the epoch. Removes and returns the requests, for {@link takeOver}. */
  handOver(): WatchRequest[] {
    this.#closedLog = this.#log
    return this.#takeRequests()
  }

  /** Continues the log of the previous epoch, whose state the machine still has. Call this before {@link starts}. */
  continueFrom(previous: Watches): void {
    if (previous.#closedLog === null) return
    this.#name = previous.#name
    this.#keptMs = previous.#keptMs
    this.#lastAskedMs = previous.#lastAskedMs
    this.#record(previous.#closedLog)
  }

  /** Resumes the previous epoch's requests from their cursors. The log may no longer reach back to their tokens. */
  takeOver(requests: readonly WatchRequest[]): void {
    for (const waiting of requests) {
      this.keep()
      this.#add(waiting)
    }
    this.#reschedule()
  }

  /** Retains changes from now on, because a client is watching, or might be, here or on another replica. */
  keep(forMs = KEEP_MS): void {
    const { executor } = this.#member
    const { machine, clock } = this.#member.options
    this.#keptMs = Math.max(this.#keptMs, clock.now() + forMs)
    if (machine.watches === undefined) return
    // A log that started in the middle of an instance would lack its earlier changes.
    if (this.#log === null && executor.unfinished === null) this.#begin()
    this.#isWanted = this.#log === null
  }

  /** Called when an instance has executed. All changes reported since the previous instance belong to it. */
  executed(row: number, slot: number): void {
    if (this.#log === null) {
      if (this.#isWanted) this.keep(0)
      return
    }
    this.#log.executed(row, slot)
    if (this.#keys.changed !== this.#listener) this.restart()
  }

  /** Starts a new log, because the state was replaced or changes are missing. All watchers then receive all keys. */
  restart(): void {
    if (this.#log === null) return
    this.#waiting.forEach(this.#wake)
    this.#begin()
  }

  turned(nowMs: number): void {
    const log = this.#log
    if (log === null) return
    // `starts` has left the time unlimited, so that `START_MS` counts from the first turn, after the replay.
    if (this.#keptMs === Number.POSITIVE_INFINITY) this.#keptMs = nowMs + START_MS
    if (this.#waiting.size === 0 && nowMs > this.#keptMs) return this.#end()
    // Broadcast even while the client is disconnected: a replica that has restarted meanwhile does not know of it.
    if (nowMs - this.#broadcastMs > BROADCAST_MS && nowMs - this.#lastAskedMs < KEEP_MS) {
      this.#broadcastMs = nowMs
      this.#member.options.notices?.broadcast(WATCHED)
    }
    for (const waiting of this.#checking) {
      if (!this.#isFreshFor(waiting)) break
      this.#endWait(waiting)
    }
    if (log.end === this.#checkedAt && nowMs < this.dueMs) return
    const { clock } = this.#member.options
    const endMs = clock.now() + SLICE_MS
    const isNews = log.end !== this.#checkedAt
    this.#checkedAt = log.end
    this.dueMs = Number.POSITIVE_INFINITY
    for (const waiting of this.#waiting) {
      if (nowMs - waiting.sinceMs < PROGRESS_MS) break
      this.#wake(waiting)
    }
    for (const waiting of [...this.#awake]) {
      const { cursor, sinceMs } = waiting
      const isIdle = !isNews && cursor !== null && cursor.after === null
      if ((isIdle && nowMs - sinceMs < PROGRESS_MS) || this.#awaitsRoom(waiting)) continue
      const response = this.#check(waiting, log, nowMs, endMs)
      // A request that stays awake moves to the end, so that the others come first in the next turn.
      this.#awake.delete(waiting)
      if (response !== null) {
        this.#waiting.delete(waiting)
        this.#checking.delete(waiting)
        waiting.respond(response)
      } else if (this.#canSleep(waiting, log)) this.#asleep.add(waiting)
      else this.#awake.add(waiting)
      if (clock.now() >= endMs) return this.#reschedule()
    }
    if (this.#room?.isWaiting === false) this.#releaseRoom()
    for (const waiting of this.#waiting) {
      if (this.#awaitsRoom(waiting)) continue
      this.dueMs = Math.min(this.dueMs, waiting.sinceMs + PROGRESS_MS)
      break
    }
  }

  #canSleep({ prefix, cursor, lacksRoom }: WatchRequest, log: ChangeLog): boolean {
    if (lacksRoom || cursor?.position !== log.end || cursor.after !== null) return false
    return contains(this.#executedAt(log), cursor.seen) && !log.isChanging(prefix)
  }

  /**
   * Makes turns check a request again. No change has matched it while it was asleep, so it skips to the end of the log,
   * and does not need what was evicted meanwhile.
   */
  readonly #wake = (waiting: WatchRequest): void => {
    if (this.#awake.has(waiting)) return
    this.#asleep.delete(waiting)
    this.#awake.add(waiting)
    waiting.cursor = this.#cursorOf(FROM_NOW, this.#log as ChangeLog)
  }

  #awaitsRoom({ lacksRoom }: WatchRequest): boolean {
    return lacksRoom && this.#room?.isWaiting === true
  }

  /** Whether the buffered response may be sent. If not, there will be another turn when the memory budget has room. */
  #claimRoom(): boolean {
    const { memoryBudget } = this.#member.options
    if (this.#out.length <= memoryBudget.smallBytes) return true
    this.#room ??= memoryBudget.reserveReply(() => this.#reschedule())
    if (this.#room.isWaiting) return false
    this.#releaseRoom()
    return true
  }

  #releaseRoom(): void {
    this.#room?.close()
    this.#room = null
  }

  abandon(code: ErrorCode, message: string): void {
    const waiting = this.#takeRequests()
    // With any other code, this replica goes on from the same state, so the log stays valid.
    if (code === ErrorCode.closed) this.#end()
    refuseWatches(waiting, message)
  }

  #takeRequests(): WatchRequest[] {
    this.#waiting.forEach(this.#wake)
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    this.#awake.clear()
    this.#checking.clear()
    this.#releaseRoom()
    this.dueMs = Number.POSITIVE_INFINITY
    return waiting
  }

  readonly #onChange: ChangeListener = (bytes, start, end, value, from = 0, valueEnd, hasExpired, omitted) => {
    const to = valueEnd ?? value?.length ?? 0
    this.#others?.(bytes, start, end, value, from, to, hasExpired, omitted)
    // A state machine in plain JavaScript may pass invalid ranges. Removing the listener makes `executed` restart the
    // log. Watchers then get all current keys, instead of a wrong change.
    if (isRange(bytes, start, end) && (value === null || isRange(value, from, to))) {
      if (value !== null) this.#log?.add(putType(omitted), bytes, start, end, value, from, to)
      else this.#log?.add(hasExpired ? ChangeType.expired : ChangeType.delete, bytes, start, end, NOTHING, 0, 0)
      if (this.#waiting.size > this.#awake.size) this.#asleep.match(bytes, start, end, this.#wake)
    } else this.#keys.changed = this.#others
  }

  readonly #listener: ChangeListener = Object.assign(this.#onChange, {
    onGap: (gap: ChangeGap) => {
      this.#others?.onGap?.(gap)
      this.#log?.addGap(gap)
      for (const waiting of this.#waiting) if (gap.affects(waiting.prefix)) this.#wake(waiting)
    },
  })

  #begin(): void {
    const { random, logBytes = LOG_BYTES } = this.#member.options
    this.#end()
    this.#name = Math.floor(random() * 2 ** 32)
      .toString(16)
      .padStart(8, '0')
    this.#record(new ChangeLog(logBytes))
  }

  #record(log: ChangeLog): void {
    this.#others = this.#keys.changed
    this.#keys.changed = this.#listener
    this.#now = null
    this.#checkedAt = -1
    log.enter(this.#member.epoch, this.#member.core.executed)
    this.#log = log
  }

  #end(): void {
    if (this.#log !== null && this.#keys.changed === this.#listener) this.#keys.changed = this.#others
    this.#log = null
  }

  /** Returns the log cursor for a token. Throws an `EpaxosError` for an invalid token. */
  #cursorOf(token: string, log: ChangeLog): Cursor {
    const now = this.#executedAt(log)
    const end = { seen: now, log: this.#name, position: log.end, after: null, span: log.spans[0] as Span }
    if (token === FROM_NOW) return end
    if (token === FROM_PRESENT) return { ...end, after: NOTHING }
    const clusterId = this.#member.clusterId ?? ''
    for (const span of log.spans) {
      const position = decodeWatchToken(token, { epoch: span.epoch, clusterId }, span.evicted.vector.length)
      if (position === null) continue
      const given = { ...position, span }
      if (this.#isIn(given, log)) return given
      if (!contains(given.seen, span.evicted.runs)) return this.#allKeys(given, log)
      return { ...given, log: this.#name, position: Math.max(log.first, span.start) }
    }
    return this.#allKeys(end, log)
  }

  #isIn({ log: name, position, span }: Cursor, log: ChangeLog): boolean {
    const isInSpan = position >= span.start && position <= (span.next?.start ?? log.end)
    return name === this.#name && position >= log.first && isInSpan
  }

  /**
   * Switches a client to a listing of all current keys, because the log lacks changes that it has not seen. Everything
   * that has executed here then counts as seen.
   */
  #allKeys({ seen, span }: Cursor, log: ChangeLog): Cursor {
    this.#writeMark(ChangeType.compacted)
    const all = this.#cursorOf(FROM_PRESENT, log)
    // The state contains all instances of earlier epochs.
    return span.epoch < all.span.epoch ? all : { ...all, seen: united(seen, all.seen) }
  }

  /** The instances that have executed here, up to the end of the log. */
  #executedAt(log: ChangeLog): Executed {
    if (this.#now?.position !== log.end) this.#now = { position: log.end, executed: this.#member.core.executed.runs }
    return this.#now.executed
  }

  /** Checks a waiting request, and returns its response, or null if it has to wait longer. */
  #check(waiting: WatchRequest, log: ChangeLog, nowMs: number, endMs: number): GroupResponse | null {
    const { prefix, token, sinceMs, cursor } = waiting
    const refuse = ({ code, message }: EpaxosError): GroupResponse => ({ outcome: 'refused', code, message })
    try {
      waiting.cursor ??= this.#cursorOf(token, log)
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      return refuse(error)
    }
    if (!this.#isIn(waiting.cursor, log)) waiting.cursor = this.#allKeys(waiting.cursor, log)
    try {
      // Output that is already buffered is sent first.
      if (this.#out.length === 0) waiting.cursor = this.#readOn(waiting, waiting.cursor, log)
      if (waiting.cursor.after !== null) waiting.cursor = this.#readKeys(prefix, waiting.cursor, log, endMs)
    } catch (cause) {
      if (cause instanceof ProtocolError) throw cause
      this.#out.take()
      return refuse(refusalOf(cause))
    }
    // A watch from now responds immediately, so that the client has a token from which it misses nothing.
    if (this.#out.length === 0 && nowMs - sinceMs < PROGRESS_MS && token !== FROM_NOW) return null
    waiting.lacksRoom = !this.#claimRoom()
    if (waiting.lacksRoom) {
      this.#out.take()
      waiting.cursor = cursor
      return null
    }
    return this.#response(waiting, waiting.cursor, log)
  }

  /** Reads the log from a cursor, and returns the new cursor. At the end of the log, that is in the current epoch. */
  #readOn(request: WatchRequest, cursor: Cursor, log: ChangeLog, left = SCAN_BYTES): Cursor {
    const { prefix } = request
    const { seen } = cursor
    const { next } = cursor.span
    if (cursor.position === log.end && next === null) return cursor
    const end = next?.start ?? log.end
    const read: SlotRange[] = []
    let { position } = cursor
    for (; position < end && left > 0 && this.#out.length < RESPONSE_BYTES; position++) {
      const block = log.at(position)
      const { row, slot, changes, gaps } = block
      left -= BLOCK_WORK + changes.length
      // The client has seen this instance on another replica.
      if (has(seen, row, slot)) continue
      if (gaps.some((gap) => gap.affects(prefix))) return this.#allKeys(cursor, log)
      read.push({ row, first: slot, count: 1 })
      if (!copyChanges(block, prefix, this.#out, this.#keys)) return this.#allKeys(cursor, log)
    }
    if (position === next?.start)
      return this.#readOn(request, { ...cursor, position, span: next, seen: next.evicted.runs }, log, left)
    if (position < log.end) this.#reschedule()
    const now = this.#executedAt(log)
    const isAll = position === log.end && contains(now, seen)
    return { ...cursor, position, seen: isAll ? now : united(seen, { prefix: seen.prefix.map(() => 0), runs: read }) }
  }

  /** Lists the next current keys, if the state has all that the client has seen and no instance is partly executed. */
  #readKeys(prefix: Uint8Array, cursor: Cursor, log: ChangeLog, endMs: number): Cursor {
    const { executor } = this.#member
    const { clock } = this.#member.options
    const isNow = cursor.position === log.end && contains(this.#executedAt(log), cursor.seen)
    if (!isNow || executor.unfinished !== null || this.#out.length >= RESPONSE_BYTES) return cursor
    for (const _ of this.#keys.order(prefix) ?? []) {
      if (clock.now() < endMs) continue
      this.#reschedule()
      return cursor
    }
    let last = cursor.after as Uint8Array
    const isEnd = this.#keys.each(prefix, last, (bytes, start, end, value, valueStart, valueEnd, omitted) => {
      last = Uint8Array.from(bytes.subarray(start, end))
      this.#writeChange(putType(omitted), last, value.subarray(valueStart, valueEnd))
      return this.#out.length < RESPONSE_BYTES
    })
    if (!isEnd) return { ...cursor, after: last }
    this.#writeMark(ChangeType.current)
    return { ...cursor, after: null }
  }

  /** Schedules another turn, because work remains even without new changes. */
  #reschedule(): void {
    this.#checkedAt = -1
    this.#member.arm()
  }

  #writeMark(type: ChangeType): void {
    this.#writeChange(type, NOTHING, NOTHING)
  }

  #writeChange(type: ChangeType, key: Uint8Array, value: Uint8Array): void {
    const out = this.#out
    out.u8(type)
    out.u32(key.length)
    out.u32(value.length)
    out.bytes(key)
    out.bytes(value)
  }

  #response(request: WatchRequest, cursor: Cursor, log: ChangeLog): GroupResponse {
    const token = encodeWatchToken({ epoch: cursor.span.epoch, clusterId: this.#member.clusterId ?? '' }, cursor)
    const results = this.#results
    results.beginGroup()
    const result = results.begin()
    result.u32(token.length)
    result.text(token)
    result.bytes(this.#out.take())
    results.end(Status.applied)
    results.endGroup()
    const isComplete = cursor.position === log.end && cursor.after === null
    // The client counts the state's age from when it sent the request, so a state that was current then has age 0.
    const ageMs = this.#isFreshFor(request) ? 0 : this.#member.freshness.ageMs
    return { outcome: 'done', results: results.take(), ageMs: isComplete ? ageMs : null }
  }
}

/** Refuses requests with `not_ready`, the code after which every client repeats its request. */
export function refuseWatches(requests: readonly WatchRequest[], message: string): void {
  for (const { respond } of requests) respond({ outcome: 'refused', code: ErrorCode.notReady, message })
}

const NOTHING = new Uint8Array(0)
