import { readU32, writeU32 } from '../../core/base/bytes.ts'
import { asError, CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { Slab } from '../../core/base/slab.ts'
import { ProtocolError } from '../../core/protocol/assert.ts'
import { type Allowance, NO_LIMITS, RESOURCES, type Resource } from './allowance.ts'
import type { StateMachine } from './machine.ts'
import { NOTHING, ResultBuffer } from './result-buffer.ts'
import { callApply } from './user-code.ts'

export { NOTHING }

/**
 * The results of an instance, group by group in the order of its batch: `u32 size` (including this word), `u32 count`,
 * and per command `u8 status, u32 length, bytes`. Little-endian, no padding. A client gets the bytes of its group.
 */
export const Status = {
  /** Applied by this execution. The result comes from the machine. */
  applied: 0,
  /** Applied by an earlier execution of the same request, whose result this is. */
  kept: 1,
  /**
   * The request was already acknowledged, or its session has expired. This execution had no effect, but an earlier one
   * may have. There is no result.
   */
  expired: 2,
  /**
   * The request number is too far beyond the acknowledged one, or the session keeps too many bytes of results. This
   * execution had no effect, but a duplicate may still be applied. There is no result.
   */
  refused: 3,
  /** Applied, but the results of the group exceed the limit on a reply. Retry the request alone. */
  omitted: 4,
  /**
   * Applied, but the results of the instance exceed {@link MAX_INSTANCE_RESULT_BYTES}. Retry the request. Also used for
   * a read that took longer than the others of its group, would have been out of order in it, or has found an expired
   * entry.
   */
  crowded: 5,
  /** Applied by an earlier execution of the same request, whose result is no longer kept. There is no result. */
  gone: 6,
  /** A read failed in the state machine. The result is the reason, as text. */
  failed: 7,
  /**
   * Not applied, because the command alone needs more than its limit, or the cluster has no room for it. No duplicate
   * of the request will be applied. The result is `u8 resource` (its index in `RESOURCES`) and `u32 limit`.
   */
  exceeded: 8,
  /**
   * Not executed, like all later commands of the group: its response is full, an earlier command of its stream is
   * missing, or the replica could not go on. Send them again, with the same request numbers. There is no result.
   */
  deferred: 9,
} as const
export type Status = (typeof Status)[keyof typeof Status]

/** The limit on a reply, and on the results of a group, unless the client accepts more (`Requester`). */
export const MAX_GROUP_RESULT_BYTES = 8 << 20

/**
 * The limit on the results of an instance, beyond which reads return only small ones. Its writes have a separate limit
 * of the same size (group-allowance.ts), so that reads cannot crowd them out.
 */
export const MAX_INSTANCE_RESULT_BYTES = 64 << 20

/**
 * Results up to this size are never omitted, so a client learns the result of a write however much the other commands
 * have read.
 */
export const SMALL_RESULT_BYTES = 64

/** Why a read fails for which the machine calls `ResultBuffer.halt`. */
export const NO_HALT = 'only a command that writes may halt its group'

/** The maximum length of the reason for a failed read, in characters. */
const MAX_REASON_LENGTH = 200

const GROUP_HEADER_BYTES = 8
const RESULT_HEADER_BYTES = 5

/** The number of commands that failed with the status `exceeded`, by resource. */
export type ExceededCounts = Record<Resource, number>

export function noneExceeded(): ExceededCounts {
  return { work: 0, memory: 0, reply: 0, growth: 0 }
}

const slab = new Slab()

/** Collects the results of one instance at a time, in a reused buffer. */
export class ResultWriter {
  /** The `ResultBuffer.profile` of the commands of the current group, by index; null while there is none. */
  profiles: unknown[] | null = null
  /** Whether a read of the current group has failed its trial. */
  hasFailedTrial = false
  /** The status of the last result that did not fit into the current group, or into the instance; null for none. */
  missing: typeof Status.omitted | typeof Status.crowded | null = null
  #isCrowded = false
  readonly #out = new ResultBuffer()
  #groupStart = 0
  #resultStart = 0
  #count = 0
  #maxGroupBytes = MAX_GROUP_RESULT_BYTES
  readonly #exceeded: ExceededCounts

  constructor(exceeded = noneExceeded()) {
    this.#exceeded = exceeded
    this.#out.acceptsProfile = this.#out.isOwn = true
  }

  /**
   * @param maxBytes the limit on the results of the group; the results of writes may exceed it
   * @param profiles the array to use for {@link profiles}
   * @param mayLag see `ResultBuffer.mayLag`, also for `latestMs`
   */
  beginGroup(maxBytes = MAX_GROUP_RESULT_BYTES, profiles: unknown[] | null = null, mayLag = false, latestMs = 0): void {
    const out = this.#out
    out.mayLag = mayLag
    out.latestMs = latestMs
    this.profiles = profiles
    this.#maxGroupBytes = maxBytes
    out.begin()
    this.#groupStart = out.end
    out.skip(GROUP_HEADER_BYTES)
    out.clear(out.end)
    this.#count = 0
    this.hasFailedTrial = false
    this.missing = this.#isCrowded ? Status.crowded : null
  }

  /** Changes the limit that {@link beginGroup} has set. */
  limitGroup(maxBytes: number): void {
    this.#maxGroupBytes = maxBytes
  }

  /** Returns the buffer for the next result, limited to `budget` bytes. Then call {@link end} or {@link cancel}. */
  begin(budget = this.budget): ResultBuffer {
    const out = this.#out
    this.#resultStart = out.end
    out.begin()
    out.skip(RESULT_HEADER_BYTES)
    out.begin(budget)
    return out
  }

  /** Finishes the result. Returns its length, or 0 if it did not fit and is reported as `omitted` or `crowded`. */
  end(status: Status): number {
    const out = this.#out
    const { length, fits } = out
    if (out.profile !== null) this.#takeProfile()
    if (!fits) {
      out.clear(this.#resultStart)
      this.#addMissing()
      return 0
    }
    out.all[this.#resultStart] = status
    writeU32(out.all, this.#resultStart + 1, length)
    // A machine that has kept the buffer must not write between two results.
    out.clear(out.end)
    this.#count++
    return length
  }

  /** Discards the result that {@link begin} has started. */
  cancel(): void {
    if (this.#out.profile !== null) this.#takeProfile()
    this.#out.clear(this.#resultStart)
  }

  #takeProfile(): void {
    this.profiles ??= []
    this.profiles[this.#count] = this.#out.profile
    this.#out.profile = null
  }

  /**
   * Applies the read-only command `bytes[start, end)`. Returns its cost, in bytes that could have been copied in the
   * same time. The other replicas skip reads, so a failure must affect only this command: it can neither halt its group
   * nor stop the replica, unless an invariant is violated.
   *
   * @param reservedBytes a result of this size fits, however large the other results are
   * @param trial a smaller allowance: a read that exceeds it gets no result, and sets {@link hasFailedTrial}
   */
  read(
    machine: Pick<StateMachine, 'apply'>,
    bytes: Uint8Array,
    start: number,
    end: number,
    allowance: Allowance = NO_LIMITS,
    reservedBytes = 0,
    trial: Allowance | null = null,
  ): number {
    const maxBytes = Math.max(this.budget, reservedBytes)
    const out = this.begin(trial === null ? maxBytes : Math.min(maxBytes, trial.reply))
    const { budget } = out
    out.allow(trial ?? allowance, true, allowance.work)
    let work = 0
    try {
      callApply(machine, bytes, start, end, out)
      // The cost is at least the bytes of the result, including dropped ones up to the budget.
      work = Math.max(Math.min(out.written, budget), out.work)
      const lacking = out.excess?.resource
      if (out.repeatAs !== null) {
        this.cancel()
        // `withRepeats` takes the command out again. It repeats only a read that is alone in its group.
        this.#add(Status.crowded, this.#count === 0 ? out.repeatAs : NOTHING)
      } else if (trial !== null && (lacking === undefined ? !out.fits : trial[lacking] < allowance[lacking])) {
        this.cancel()
        this.hasFailedTrial = true
      } else if (out.excess === null && !out.isHalted) this.end(Status.applied)
      else {
        this.cancel()
        if (out.excess === null) this.fail(NO_HALT)
        else this.exceed(out.excess.resource, allowance)
      }
    } catch (error) {
      this.cancel()
      this.fail(error)
    }
    return work
  }

  /** Adds the result of a command that needs more of a resource than the allowance has. */
  exceed(resource: Resource, allowance: Allowance): void {
    this.#exceeded[resource]++
    const result = Uint8Array.of(RESOURCES.indexOf(resource), 0, 0, 0, 0)
    writeU32(result, 1, resource === 'work' ? allowance.work / 1000 : allowance[resource])
    this.#add(Status.exceeded, result)
  }

  /** Adds the result of a read that failed with `error`. Rethrows the error if it is an invariant violation. */
  fail(error: unknown): void {
    if (error instanceof ProtocolError) throw error
    const why = asError(error).message
    this.add(Status.failed, new TextEncoder().encode(why.slice(0, MAX_REASON_LENGTH)))
  }

  /** Adds an existing result, if it has at most `budget` bytes. */
  add(status: Status, result: Uint8Array, budget = this.budget): void {
    if (result.length <= budget) this.#add(status, result)
    else this.#addMissing()
  }

  endGroup(): void {
    const { all, end } = this.#out
    writeU32(all, this.#groupStart, end - this.#groupStart)
    writeU32(all, this.#groupStart + 4, this.#count)
  }

  /** Returns the results of all groups since the last call, in an array that the caller owns. */
  take(): Uint8Array {
    const { all, end } = this.#out
    // A buffer that is too large to reuse is handed over instead of copied: copying 64 MiB would take too long.
    const results = all.length > MAX_GROUP_RESULT_BYTES ? all.subarray(0, end) : slab.copy(all.subarray(0, end))
    this.#out.clear(0, MAX_GROUP_RESULT_BYTES)
    this.#isCrowded = false
    return results
  }

  /** The size of the largest result of a read that still fits. */
  get budget(): number {
    return Math.max(Math.min(this.#groupBudget, this.#instanceBudget), SMALL_RESULT_BYTES)
  }

  get #groupBudget(): number {
    return this.#maxGroupBytes - (this.#out.end - this.#groupStart - GROUP_HEADER_BYTES)
  }

  get #instanceBudget(): number {
    return Math.max(MAX_INSTANCE_RESULT_BYTES, this.#maxGroupBytes + GROUP_HEADER_BYTES) - this.#out.end
  }

  /** Reports that a result did not fit. */
  #addMissing(): void {
    const isCrowded = this.#groupBudget > this.#instanceBudget
    this.#isCrowded ||= isCrowded
    this.missing = isCrowded ? Status.crowded : Status.omitted
    this.#add(this.missing, NOTHING)
  }

  #add(status: Status, result: Uint8Array): void {
    const out = this.#out
    out.begin()
    out.u8(status)
    out.u32(result.length)
    out.bytes(result)
    out.clear(out.end)
    this.#count++
  }
}

/** Returns the end offset of the group of results that starts at `start`. */
export function groupEnd(results: Uint8Array, start: number): number {
  return start + readU32(results, start)
}

/** The results of one group, collected from several attempts to execute it. */
export class MergedResults {
  /** The number of results so far, and their size. */
  count = 0
  bytes = 0
  readonly #parts: Uint8Array[] = []
  /** The results of an attempt that has executed the whole group. They need no copy. */
  #whole: Uint8Array | null = null

  /**
   * Adds the results of an attempt, up to the first one that is `deferred`. Returns how many they are.
   *
   * @param total the number of commands of the whole group
   */
  append(results: Uint8Array, total: number): number {
    let [at, count] = [GROUP_HEADER_BYTES, 0]
    for (; at < results.length && results[at] !== Status.deferred; count++) {
      at += RESULT_HEADER_BYTES + readU32(results, at + 1)
    }
    if (count === total) this.#whole = results
    else if (count > 0) this.#parts.push(results.slice(GROUP_HEADER_BYTES, at))
    this.count += count
    this.bytes += at - GROUP_HEADER_BYTES
    return count
  }

  /** Returns the results of a group of `count` commands. Those without a result get the status `rest`. */
  finish(count: number, rest: Status): Uint8Array {
    if (this.#whole !== null) return this.#whole
    const all = new Uint8Array(GROUP_HEADER_BYTES + this.bytes + RESULT_HEADER_BYTES * (count - this.count))
    writeU32(all, 0, all.length)
    writeU32(all, 4, count)
    let at = GROUP_HEADER_BYTES
    for (const part of this.#parts) {
      all.set(part, at)
      at += part.length
    }
    for (; at < all.length; at += RESULT_HEADER_BYTES) all[at] = rest
    return all
  }
}

/** Reads the results of one group, as a client gets them. */
export class ResultReader {
  readonly count: number
  /** The status of the result that {@link next} found, and its bytes as a view. */
  status: Status = Status.applied
  result: Uint8Array = NOTHING
  readonly #bytes: Uint8Array
  #at = GROUP_HEADER_BYTES

  /** Throws an {@link EpaxosError} with code `malformed` unless `bytes` is exactly one group of results. */
  constructor(bytes: Uint8Array) {
    const count = bytes.length < GROUP_HEADER_BYTES ? -1 : readU32(bytes, 4)
    let at = GROUP_HEADER_BYTES
    for (let i = 0; i < count && at <= bytes.length; i++) {
      if ((bytes[at] as number) > Status.deferred) throw malformed()
      at +=
        at + RESULT_HEADER_BYTES <= bytes.length
          ? RESULT_HEADER_BYTES + readU32(bytes, at + 1)
          : Number.POSITIVE_INFINITY
    }
    if (count < 0 || at !== bytes.length || readU32(bytes, 0) !== bytes.length) throw malformed()
    this.count = count
    this.#bytes = bytes
  }

  /** Advances to the next result. Returns false after the last one. */
  next(): boolean {
    const at = this.#at
    if (at === this.#bytes.length) return false
    this.status = this.#bytes[at] as Status
    this.#at = at + RESULT_HEADER_BYTES + readU32(this.#bytes, at + 1)
    this.result = this.#bytes.subarray(at + RESULT_HEADER_BYTES, this.#at)
    return true
  }
}

export function onlyStatus(results: Uint8Array): Status {
  const reader = new ResultReader(results)
  reader.next()
  return reader.status
}

/**
 * Returns the result of the only command of a group, as a view. If it has none, throws the error from {@link errorOf}.
 *
 * @param onlyReads whether the command is read-only
 */
export function onlyResult(results: Uint8Array, onlyReads = false): Uint8Array {
  const reader = new ResultReader(results)
  reader.next()
  const error = errorOf(reader.status, { onlyReads, result: reader.result })
  if (error !== null) throw error
  return reader.result
}

/** The circumstances in which a command without a result was executed. */
interface Execution {
  /** The command is read-only, so it is safe to retry. */
  readonly onlyReads?: boolean
  /** The request was sent only once, so there is no other execution. */
  readonly once?: boolean
  /** The bytes that accompany the status. */
  readonly result?: Uint8Array
}

/**
 * Returns the error for a command that was executed without a result, or null if it has one. Even if this execution had
 * no effect, an earlier or later execution of the same request may have one (architecture.md, Sessions).
 */
export function errorOf(
  status: Status,
  { onlyReads = false, once = false, result = NOTHING }: Execution = {},
): CommandError | null {
  if (status === Status.applied || status === Status.kept) return null
  if (status === Status.exceeded) return exceededError(result)
  const elsewhere = once || onlyReads ? 'refused' : 'unknown'
  const here = onlyReads ? 'refused' : 'unknown'
  const gone = 'the request was already applied, and its result is no longer retained'
  const expired = 'the request was already acknowledged, or its session is closed: it may have been applied earlier'
  const refused = 'too many unacknowledged requests or results in the session: a duplicate may still be applied'
  const failed = `read-only command failed in the state machine: ${new TextDecoder().decode(result)}`
  const errors: Record<typeof status, readonly [ErrorCode, 'refused' | 'unknown', string]> = {
    [Status.expired]: [ErrorCode.sessionExpired, elsewhere, expired],
    [Status.refused]: [ErrorCode.busy, elsewhere, refused],
    [Status.gone]: [ErrorCode.resultGone, 'unknown', gone],
    [Status.failed]: [ErrorCode.badCommand, 'refused', failed],
    [Status.omitted]: [ErrorCode.tooLarge, here, 'the result is too large'],
    [Status.crowded]: [ErrorCode.busy, here, 'the results of the batch are too large, or its keys keep expiring'],
    [Status.deferred]: [ErrorCode.busy, elsewhere, 'the command was not executed with those before it: retry'],
  }
  return new CommandError(...errors[status])
}

/** @param result the bytes that accompany the status `exceeded` */
function exceededError(result: Uint8Array): CommandError {
  const resource = RESOURCES[result[0] as number] ?? 'work'
  const limit = readU32(result, 1)
  return excessError(resource, resource === 'work' ? 1000 * limit : limit)
}

/** Returns the error for a command that needs more than `limit` of a resource, in the units of `Allowance`. */
export function excessError(resource: Resource, limit: number): CommandError {
  if (resource === 'growth') return new CommandError(ErrorCode.memoryFull, 'refused', NO_ROOM)
  const isPortLimit = limit === MAX_GROUP_RESULT_BYTES
  const see = (setting: string) => `see --${setting}, or CONFIG SET ${setting}`
  const what = {
    work: `it needs more than ${limit / 1e6} ms of work (${see('max-command-work-ms')})`,
    memory: `it needs more than ${limit} bytes of memory (${see('max-command-memory-bytes')})`,
    reply: `its reply exceeds ${limit} bytes (${isPortLimit ? 'the limit of this port' : 'see --max-reply-bytes'})`,
  }[resource]
  return new CommandError(ErrorCode.tooLarge, 'refused', `command too large: ${what}; this attempt changed nothing`)
}

const NO_ROOM =
  'the write would exceed the memory limit of the cluster (see --memory-limit-bytes); this attempt changed nothing'

function malformed(): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, 'malformed response: failed to decode the command results')
}
