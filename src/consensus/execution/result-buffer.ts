import { copyBytes, transientBuffer, writeU32 } from '../../core/base/bytes.ts'
import { isRange } from '../../core/engine/footprint.ts'
import { type Allowance, type Excess, NO_LIMITS, RESOURCES, type Resource } from './allowance.ts'

/** The empty result. */
export const NOTHING: Uint8Array = new Uint8Array(0)

/** The budget of a result that no client is waiting for. */
export const NOT_WANTED = -1

const encoder = new TextEncoder()

/**
 * The buffer to which a state machine appends the result of a command. The caller sets a size limit with {@link begin}.
 * A result that exceeds the limit is dropped, so a machine need not check it; one whose results are expensive to build
 * should check {@link budget} first.
 *
 * The buffer is valid only during the call of `apply`. It holds the results of other commands too, so its methods throw
 * a `RangeError` for arguments that would corrupt those.
 */
export class ResultBuffer {
  #start = 0
  /** The offset at which the result must end; -1 once the result is dropped. */
  #limit = -1
  /** The value of `#limit` when the result was started. */
  #firstLimit = -1
  /** Bytes of the result that were dropped. */
  #dropped = 0

  /** The bytes that may still be written; {@link NOT_WANTED} if no client waits for the result or it was dropped. */
  get budget(): number {
    return this.#limit < 0 ? NOT_WANTED : this.#limit - this.end
  }

  /** The length of the result so far, in bytes. */
  get length(): number {
    return this.end - this.#start
  }

  /** The bytes written so far, including dropped ones. Unlike {@link length}, it does not depend on the budget. */
  get written(): number {
    return this.end - this.#start + this.#dropped
  }

  u8(value: number): void {
    if (!this.#reserve(1)) return
    this.all[this.end++] = value
  }

  /** Appends an unsigned 32-bit integer, little-endian. */
  u32(value: number): void {
    if (!this.#reserve(4)) return
    writeU32(this.all, this.end, value)
    this.end += 4
  }

  /** Appends a copy of `source[start, end)`. Throws a `RangeError` if that is not a range of a `Uint8Array`. */
  bytes(source: Uint8Array, start = 0, end = source.length): void {
    if (!isRange(source, start, end)) throw notBytes(source, start, end)
    if (!this.#reserve(end - start)) return
    copyBytes(source, start, end, this.all, this.end)
    this.end += end - start
  }

  /** Appends text as UTF-8. */
  text(text: string): void {
    this.bytes(encoder.encode(text))
  }

  /** Replaces the `u32` that was written when {@link length} was `at`. Throws a `RangeError` if there is none. */
  patchU32(at: number, value: number): void {
    if (this.#limit < 0) return
    if (at >>> 0 !== at || at + 4 > this.length) throw invalid('offset', 'that of a u32 in the result', at)
    writeU32(this.all, this.#start + at, value)
  }

  /** Drops the result. Call it if the result would exceed the budget, or is expensive and not wanted. */
  drop(): void {
    this.#dropped += this.length
    this.#limit = -1
    this.end = this.#start
  }

  /** Discards what was written so far, and starts the result again with its original budget. */
  restart(): void {
    this.#limit = this.#firstLimit
    this.#dropped = 0
    this.end = this.#start
  }

  /**
   * Reports the work of the command, in ns. If the machine observes `allowance.work`, the amount must be the same on
   * all replicas, because the writes of a group share that allowance.
   */
  addWork(work: number): void {
    if (typeof work !== 'number' || !(work >= 0)) throw invalid('work', 'a number of 0 or more', work)
    this.work += work
  }

  /**
   * Signals that the command had no effect and that the client will send a replacement: the rest of the group is
   * refused. Only for commands that write; a read that calls this fails, and the rest of its group is still applied.
   *
   * @param isCostly whether the replacement will delay other commands: see the metric `undeclaredScripts`
   */
  halt(isCostly = true): void {
    this.isHalted = true
    this.isCostly = isCostly
  }

  /** Whether the command counts as a read: no other replica applies it, and it must not {@link halt}. */
  isRead = false

  /**
   * What the command may use. A machine that ignores it is not limited. One that observes `reply` must write the same
   * bytes whatever the {@link budget}, because {@link written} is drawn from the allowance of the group.
   */
  allowance: Allowance = NO_LIMITS

  /** The work limit in ns, whatever a trial or the work credit allows this attempt. It is only for diagnostics. */
  maxWork = NO_LIMITS.work

  /**
   * Signals that the command had no effect, because it needs at least `needed` units of a resource, which is more than
   * its {@link allowance}. The replica retries it with a larger allowance, or returns an error to its client.
   *
   * @param isMove the command takes an element from a queue, so a client with credit may use the whole reserve for it
   */
  exceed(resource: Resource, needed: number, isMove = false): void {
    if (!RESOURCES.includes(resource)) throw invalid('resource', `one of ${RESOURCES.join(', ')}`, resource)
    if (typeof needed !== 'number' || !(needed >= 0)) throw invalid('amount', 'a number of 0 or more', needed)
    this.excess = isMove ? { resource, needed, isMove } : { resource, needed }
  }

  /** @internal Whether a read may see entries that have expired, as a stale one may. */
  mayLag = true
  /** @internal If not, the time up to which entries may be due if that is after its stamp, in ms since 1970. */
  latestMs = 0

  /**
   * @internal Set by a read that has no result, because it has found expired entries that it does not name: the command
   * that the replica sends through the log in its place. See `KeyspaceSupport.repeatsReads`.
   */
  repeatAs: Uint8Array | null = null

  /** Whether this replica took the command, and is not replaying it. It is only for diagnostics. */
  isOwn = false

  /** Whether {@link profile} can reach a client of this replica. It differs between replicas. */
  acceptsProfile = false

  /** Diagnostics of the command for `Requester.profiles`. They are not replicated, and need not be deterministic. */
  profile: unknown = null

  // The members below are for the caller of the state machine.

  /** Reserves `size` bytes for the caller to fill in later. Until then their contents are undefined. */
  skip(size: number): void {
    if (this.#reserve(size)) this.end += size
  }

  /** Call this before each command. */
  allow(allowance: Allowance, isRead = false, maxWork = allowance.work): void {
    this.allowance = allowance
    this.isRead = isRead
    this.maxWork = maxWork
    this.work = 0
    this.isHalted = false
    this.excess = this.repeatAs = null
  }

  /** The total of {@link addWork}. */
  work = 0
  isHalted = false
  isCostly = false
  excess: Excess | null = null

  /** Starts a result of at most `budget` bytes, after the results that were written since {@link clear}. */
  begin(budget = Number.POSITIVE_INFINITY): void {
    this.#start = this.end
    this.#limit = this.#firstLimit = budget < 0 ? -1 : this.end + budget
    this.#dropped = 0
  }

  get fits(): boolean {
    return this.#limit >= 0
  }

  /** The buffer with all results since {@link clear}, from 0 to {@link end}. Valid until the next write. */
  all: Uint8Array = new Uint8Array(256)
  /** Only the buffer changes it. */
  end = 0

  /** Discards everything after `end`, and shrinks the buffer if it is larger than `capacity` bytes. */
  clear(end = 0, capacity = Number.POSITIVE_INFINITY): void {
    this.#start = this.end = end
    this.#limit = this.#firstLimit = -1
    if (this.all.length > capacity) this.all = this.all.slice(0, end)
  }

  /** Returns a copy of the current result. Short results share their arrays, so it must not be modified. */
  copy(): Uint8Array {
    const { length } = this
    if (length > 1) return this.all.slice(this.#start, this.end)
    return length === 0 ? NOTHING : (ONE_BYTE[this.all[this.#start] as number] as Uint8Array)
  }

  /** Reserves capacity for `size` more bytes. Returns false, and drops the result, if that exceeds the budget. */
  #reserve(size: number): boolean {
    const end = this.end + size
    if (end > this.#limit) {
      this.drop()
      this.#dropped += size
      return false
    }
    if (end > this.all.length) this.#grow(end)
    return true
  }

  #grow(minSize: number): void {
    const larger = transientBuffer(Math.max(2 * this.all.length, minSize))
    larger.set(this.all.subarray(0, this.end))
    this.all = larger
  }
}

function invalid(what: string, rule: string, given: unknown): RangeError {
  return new RangeError(`invalid ${what} in a result: must be ${rule}, got ${String(given)}`)
}

function notBytes(source: Uint8Array, start: number, end: number): RangeError {
  if (!isRange(source, 0, 0))
    return invalid('bytes', 'a Uint8Array', Object.prototype.toString.call(source).slice(8, -1))
  return invalid('range', `within ${source.length} bytes`, `${start} to ${end}`)
}

/**
 * Returns the result, or a shared array with the same contents if it has one byte: sessions keep very many of those.
 */
export function shared(result: Uint8Array): Uint8Array {
  return result.length === 1 ? (ONE_BYTE[result[0] as number] as Uint8Array) : result
}

const ONE_BYTE: readonly Uint8Array[] = Array.from({ length: 256 }, (_, byte) => Uint8Array.of(byte))
