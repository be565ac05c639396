import { decodeWatchToken, encodeWatchToken, type WatchPlace } from '../../codec/token.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { ChunkWriter } from '../../execution/chunks.ts'
import type { Executor } from '../../execution/executor.ts'
import type { ChangeListener } from '../../execution/machine.ts'
import { refusalOf } from '../../execution/machine.ts'
import { ResultWriter, Status } from '../../execution/results.ts'
import { ChangeType, decodeWatch, FROM_NOW, FROM_PRESENT } from '../../execution/watch.ts'
import { ProtocolError } from '../../protocol/assert.ts'
import type { Core } from '../../protocol/core.ts'
import { contains, type Executed, has, type SlotRange, united } from '../../protocol/executed.ts'
import type { Respond } from '../requests.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import { ChangeLog, copyChanges } from './change-log.ts'

/** The log of changes, at most. At 50,000 small writes a second that is some seconds. */
const LOG_BYTES = 32 << 20

/** Questions that wait for changes, at most. */
const MAX_WATCHES = 10_000

/** After this time a question is answered although nothing has changed: then its client knows that it was heard. */
const ANSWER_MS = 5000

/** An answer ends behind the instance, or the key, with which it is longer than this. */
const ANSWER_BYTES = 256 << 10

/** How much of the log is read at once for one client: some milliseconds, where no key has its prefix. */
const LOOK_BYTES = 2 << 20

/** What an instance costs there, beside its changes. */
const BLOCK_WORK = 256

/** A replica makes tokens of a fraction of that. A longer one would make each instance expensive. */
const MAX_TOKEN_LENGTH = 8192

/** How much of a turn watches take. */
const SLICE_MS = 5

/** Changes are kept for so long after the last question: its client may come from another replica. */
const KEEP_MS = 600_000

/** For so long after that, the other replicas hear again and again that somebody watches, by this notice. */
const TELL_MS = 10_000
export const WATCHED: Uint8Array = Uint8Array.of(0x57)

/** A replica that starts keeps changes for so long, in case that somebody watches: a few notices may be lost. */
const START_MS = 3 * TELL_MS

interface Waiting {
  readonly prefix: Uint8Array
  readonly token: string
  readonly respond: Respond
  readonly sinceMs: number
  /** Moves on while there is nothing to say. Null until the token was looked up in the log. */
  place: WatchPlace | null
}

export interface WatchesOptions extends Pick<PartOptions, 'machine' | 'clock' | 'arm'> {
  readonly core: Pick<Core, 'executed'>
  readonly executor: Pick<Executor, 'unfinished'>
  readonly random: () => number
  readonly epoch: number
  readonly clusterId: () => string
  /** Tells the other members that somebody watches: they call {@link Watches.keep}. */
  readonly tell: () => void
  /** What the log takes, at most; {@link LOG_BYTES} by default. */
  readonly logBytes?: number
}

/**
 * Answers those who watch keys (execution/watch.ts) from the last changes at this replica. Replicas execute independent
 * writes in different orders, so a token names exactly the instances whose changes were seen: what has executed here
 * and is not among them comes next. If some of that has left the log, the client gets all keys that there are. For that
 * the state must have everything that the client has seen: no key goes back to an earlier value.
 *
 * Nothing is kept unless somebody watches, or may do so: right after a start.
 */
export class Watches implements TurnPart {
  readonly #options: WatchesOptions
  #log: ChangeLog | null = null
  /** Of the log, in tokens. */
  #name = ''
  readonly #waiting = new Set<Waiting>()
  /** What has executed here, as of a position in the log. */
  #now: { readonly position: number; readonly executed: Executed } | null = null
  /** Up to which position all have looked. */
  #lookedAt = -1
  dueMs = Number.POSITIVE_INFINITY
  /** Until then changes are kept, although nobody asks here. */
  #keptMs = Number.NEGATIVE_INFINITY
  #lastAskedMs = Number.NEGATIVE_INFINITY
  #toldMs = Number.NEGATIVE_INFINITY
  /** The log begins behind the present instance. */
  #isWanted = false
  /** Who listened to the machine before. */
  #others: ChangeListener | null = null
  readonly #out = new ChunkWriter()
  readonly #results = new ResultWriter()

  constructor(options: WatchesOptions) {
    this.#options = options
  }

  /** Whether somebody has watched lately: turns look for what they are to be told. */
  get hasWork(): boolean {
    return this.#log !== null
  }

  /** Takes a question; `respond` is called exactly once. Throws an `EpaxosError` for one that is refused. */
  submit(group: Uint8Array, respond: Respond): void {
    const { machine, clock, arm } = this.#options
    const { prefix, token } = decodeWatch(group)
    if (token.length > MAX_TOKEN_LENGTH) throw new EpaxosError(ErrorCode.malformed, 'not a token of a watch')
    if (this.#waiting.size === MAX_WATCHES) throw new EpaxosError(ErrorCode.busy, 'too many clients watch')
    if (machine.changed === undefined) {
      throw new EpaxosError(ErrorCode.badCommand, 'this state machine does not say what changes')
    }
    this.keep()
    const nowMs = clock.now()
    this.#lastAskedMs = nowMs
    this.#waiting.add({ prefix, token, respond, sinceMs: nowMs, place: null })
    this.dueMs = nowMs
    arm()
  }

  /**
   * The replica has its checkpoint, and replays its journal next. So the log begins with the checkpoint: those who come
   * from another replica have seen what is in there.
   */
  starts(): void {
    this.keep(Number.POSITIVE_INFINITY)
  }

  /** Somebody watches, here or at another replica, or may do so: changes are kept from now on. */
  keep(forMs = KEEP_MS): void {
    const { machine, executor, clock } = this.#options
    this.#keptMs = Math.max(this.#keptMs, clock.now() + forMs)
    if (machine.changed === undefined) return
    // In the middle of an instance it would lack the changes that came before.
    if (this.#log === null && executor.unfinished === null) this.#begin()
    this.#isWanted = this.#log === null
  }

  /** The instance has executed: what the machine has told since the one before belongs to it. */
  executed(row: number, slot: number): void {
    if (this.#log === null) {
      if (this.#isWanted) this.keep(0)
      return
    }
    const isWhole = this.#log.executed(row, slot)
    if (!isWhole || this.#options.machine.changed !== this.#listener) this.restart()
  }

  /** The state was replaced, or changes are missing: whoever watches gets all keys. */
  restart(): void {
    if (this.#log === null) return
    this.#end()
    this.#begin()
  }

  turned(nowMs: number): void {
    const log = this.#log
    if (log === null) return
    // The first turn after a start.
    if (this.#keptMs === Number.POSITIVE_INFINITY) this.#keptMs = nowMs + START_MS
    if (this.#waiting.size === 0 && nowMs > this.#keptMs) return this.#end()
    // Also while its client is away: a replica that has restarted meanwhile does not know of it.
    if (nowMs - this.#toldMs > TELL_MS && nowMs - this.#lastAskedMs < KEEP_MS) {
      this.#toldMs = nowMs
      this.#options.tell()
    }
    if (log.end === this.#lookedAt && nowMs < this.dueMs) return
    const { clock } = this.#options
    const endMs = clock.now() + SLICE_MS
    const isNews = log.end !== this.#lookedAt
    this.#lookedAt = log.end
    this.dueMs = Number.POSITIVE_INFINITY
    for (const waiting of [...this.#waiting]) {
      const { place, sinceMs } = waiting
      const isIdle = !isNews && place !== null && place.after === null
      if (isIdle && nowMs - sinceMs < ANSWER_MS) continue
      // The others come first in the next turn.
      this.#waiting.delete(waiting)
      if (!this.#look(waiting, log, nowMs, endMs)) this.#waiting.add(waiting)
      if (clock.now() >= endMs) return this.#comeBack()
    }
    for (const { sinceMs } of this.#waiting) this.dueMs = Math.min(this.dueMs, sinceMs + ANSWER_MS)
  }

  abandon(code: ErrorCode, message: string): void {
    // Otherwise the process was only stopped for a while: the log has no gap.
    if (code === ErrorCode.closed) this.#end()
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    this.dueMs = Number.POSITIVE_INFINITY
    for (const { respond } of waiting) respond({ outcome: 'refused', code: ErrorCode.notReady, message })
  }

  readonly #listener: ChangeListener = (bytes, start, end, value = NOTHING, from = 0, to = 0, hasExpired = false) => {
    this.#others?.(bytes, start, end, value, from, to, hasExpired)
    this.#log?.changed(bytes, start, end, value, from, to, hasExpired)
  }

  #begin(): void {
    const { machine, core, random } = this.#options
    this.#others = machine.changed ?? null
    machine.changed = this.#listener
    this.#name = Math.floor(random() * 2 ** 32)
      .toString(16)
      .padStart(8, '0')
    this.#now = null
    this.#lookedAt = -1
    this.#log = new ChangeLog(core.executed, this.#options.logBytes ?? LOG_BYTES)
  }

  #end(): void {
    const { machine } = this.#options
    if (machine.changed === this.#listener) machine.changed = this.#others
    this.#log = null
  }

  /** Where the log goes on behind the token. Throws an `EpaxosError` for a wrong one. */
  #placeOf(token: string, log: ChangeLog): WatchPlace {
    const now = this.#executedAt(log)
    const end = { seen: now, log: this.#name, position: log.end, after: null }
    if (token === FROM_NOW) return end
    if (token === FROM_PRESENT) return { ...end, after: NOTHING }
    const { epoch, clusterId } = this.#options
    const given = decodeWatchToken(token, { epoch, clusterId: clusterId() }, now.prefix.length)
    if (given === null) return this.#allKeys(now, log)
    if (this.#isIn(given, log)) return given
    if (contains(given.seen, log.gone.runs)) return { ...given, log: this.#name, position: log.first }
    return this.#allKeys(given.seen, log)
  }

  #isIn({ log: name, position }: WatchPlace, log: ChangeLog): boolean {
    return name === this.#name && position >= log.first && position <= log.end
  }

  /**
   * The log lacks something that the client has not seen: it gets all keys that there are. So what has executed here
   * counts as seen.
   */
  #allKeys(seen: Executed, log: ChangeLog): WatchPlace {
    this.#writeMark(ChangeType.compacted)
    return { seen: united(seen, this.#executedAt(log)), log: this.#name, position: log.end, after: NOTHING }
  }

  /** What has executed here: the log has ended there. */
  #executedAt(log: ChangeLog): Executed {
    if (this.#now?.position !== log.end) this.#now = { position: log.end, executed: this.#options.core.executed.runs }
    return this.#now.executed
  }

  /** Returns whether the client was answered. */
  #look(waiting: Waiting, log: ChangeLog, nowMs: number, endMs: number): boolean {
    const { prefix, token, sinceMs, respond } = waiting
    const refuse = ({ code, message }: EpaxosError) => {
      respond({ outcome: 'refused', code, message })
      return true
    }
    try {
      waiting.place ??= this.#placeOf(token, log)
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      return refuse(error)
    }
    if (!this.#isIn(waiting.place, log)) waiting.place = this.#allKeys(waiting.place.seen, log)
    // What has happened already is told first.
    if (this.#out.length === 0) waiting.place = this.#readOn(prefix, waiting.place, log)
    try {
      if (waiting.place.after !== null) waiting.place = this.#readKeys(prefix, waiting.place, log, endMs)
    } catch (cause) {
      if (cause instanceof ProtocolError) throw cause
      this.#out.take()
      return refuse(refusalOf(cause))
    }
    // The client learns at once from where on it sees everything.
    if (this.#out.length === 0 && nowMs - sinceMs < ANSWER_MS && token !== FROM_NOW) return false
    this.#answer(waiting.place, respond)
    return true
  }

  /** Reads the log from a place on; returns how far it came. */
  #readOn(prefix: Uint8Array, place: WatchPlace, log: ChangeLog): WatchPlace {
    if (place.position === log.end) return place
    const { seen } = place
    const read: SlotRange[] = []
    let { position } = place
    let left = LOOK_BYTES
    for (; position < log.end && left > 0 && this.#out.length < ANSWER_BYTES; position++) {
      const { row, slot, changes } = log.at(position)
      left -= BLOCK_WORK + changes.length
      // The client has seen it at another replica.
      if (has(seen, row, slot)) continue
      read.push({ row, first: slot, count: 1 })
      copyChanges(changes, prefix, this.#out, this.#options.machine.queries)
    }
    if (position < log.end) this.#comeBack()
    const now = this.#executedAt(log)
    const isAll = position === log.end && contains(now, seen)
    return { ...place, position, seen: isAll ? now : united(seen, { prefix: now.prefix.map(() => 0), runs: read }) }
  }

  /** The next keys that there are, if the state has all that the client has seen, and nothing by halves. */
  #readKeys(prefix: Uint8Array, place: WatchPlace, log: ChangeLog, endMs: number): WatchPlace {
    const { machine, executor, clock } = this.#options
    const isNow = place.position === log.end && contains(this.#executedAt(log), place.seen)
    if (!isNow || executor.unfinished !== null || this.#out.length >= ANSWER_BYTES) return place
    const { queries } = machine
    const steps = queries?.order() ?? []
    for (const _ of steps) {
      if (clock.now() < endMs) continue
      this.#comeBack()
      return place
    }
    let last = place.after as Uint8Array
    const isEnd = queries?.each(prefix, last, (bytes, start, end, value, valueStart, valueEnd) => {
      last = bytes.slice(start, end)
      this.#writeChange(ChangeType.put, last, value.subarray(valueStart, valueEnd))
      return this.#out.length < ANSWER_BYTES
    })
    if (isEnd === false) return { ...place, after: last }
    this.#writeMark(ChangeType.current)
    return { ...place, after: null }
  }

  /** There is more to do, also if nothing happens. */
  #comeBack(): void {
    this.#lookedAt = -1
    this.#options.arm()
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

  #answer(place: WatchPlace, respond: Respond): void {
    const { epoch, clusterId } = this.#options
    const token = encodeWatchToken({ epoch, clusterId: clusterId() }, place)
    const results = this.#results
    results.beginGroup()
    const result = results.begin()
    result.u32(token.length)
    result.text(token)
    result.bytes(this.#out.take())
    results.end(Status.applied)
    results.endGroup()
    respond({ outcome: 'done', results: results.take() })
  }
}

const NOTHING = new Uint8Array(0)
