import type { Lanes } from '../../core/base/chunks.ts'
import { RESOURCES } from './allowance.ts'
import { NOTHING, Status } from './results.ts'

/**
 * How far a request number may be beyond the acknowledged one, and how many bytes of results are kept before the
 * session accepts no more requests. A client that never acknowledges is refused here, at the same request at every
 * replica, instead of filling their memory.
 */
export const MAX_REQUEST_WINDOW = 1 << 20
export const MAX_KEPT_BYTES = 64 << 20

/** The cost of a kept result beside its bytes: the objects that hold it. Shorter results than two bytes are shared. */
export const RESULT_COST_BYTES = 320

/** While the rings of a set of sessions have at most this many slots, none shrinks, so a pipeline can reuse its own. */
const SPARE_SLOTS = 1 << 14

/** Stands for the result of a request that was executed but whose result is not kept. */
export const GONE: Uint8Array = new Uint8Array(0)

/** Marks a number that was used without an effect, as by a read in a stream. A duplicate runs again. */
export const NO_EFFECT: Uint8Array = new Uint8Array(0)

/** Stand for the results of requests that failed with the status `exceeded`, in the order of `RESOURCES`. */
export const EXCEEDED: readonly Uint8Array[] = RESOURCES.map(() => new Uint8Array(0))

/** Everything that a session stores instead of a result. The order is part of the snapshot format. */
export const MARKERS: readonly Uint8Array[] = [GONE, NO_EFFECT, ...EXCEEDED]

/** Returns the index in {@link MARKERS}, or -1 for a result. */
export function markerOf(result: Uint8Array): number {
  return result.length > 0 ? -1 : MARKERS.indexOf(result)
}

/**
 * The number of bytes of a result that are hashed. The cost must not grow with the results, whose effect the hash of
 * the state machine covers.
 */
export const HASHED_BYTES = 16

/** A result up to this size is never omitted. Admission control bounds how many of those are in flight. */
const MAX_SMALL_BYTES = 1024

/**
 * Stands for a result that this replica had no memory for: the bytes that are hashed, and its length. Writes that were
 * admitted before the registry was full may return any amount before the next sweep. The replicated state counts and
 * hashes this like the result itself, but a retry at this replica gets the status `gone`.
 */
export class OmittedResult extends Uint8Array {
  readonly fullLength: number

  constructor(beginning: Uint8Array, fullLength: number) {
    super(HASHED_BYTES)
    this.set(beginning.subarray(0, HASHED_BYTES))
    this.fullLength = fullLength
  }
}

function lengthOf(result: Uint8Array): number {
  return result.length === HASHED_BYTES && result instanceof OmittedResult ? result.fullLength : result.length
}

const FIRST_CAPACITY = 4

/** The combined usage and hash of a set of sessions. Each session keeps its own share up to date. */
export class SessionTotals {
  sessions = 0
  /** The bytes of kept results, including the fixed cost of each. */
  bytes = 0
  /** Remembered request numbers, with or without kept results. */
  numbers = 0
  /** The capacity of all rings. It depends on their history, so it is not replicated. */
  slots = 0
  /** The part of {@link bytes} that is not in memory, and the memory above which results are omitted; both local. */
  omittedBytes = 0
  maxHeldBytes = Number.POSITIVE_INFINITY
  lo = 0
  hi = 0

  addHash(lo: number, hi: number): void {
    this.lo = (this.lo + lo) | 0
    this.hi = (this.hi + hi) | 0
  }
}

/**
 * The executed requests of one session above `acknowledged`, with their results. A set, not a highest number: outside
 * a stream, a request that became a no-op is proposed again and executes after its successors.
 *
 * Nearly always the set is a dense window, kept in a ring. What lies far beyond the window is kept in a map, so that
 * memory follows the number of requests, never the gaps between them.
 */
export class Session {
  acknowledged = 0
  /** Requests that are remembered. */
  size = 0
  /** The number of kept results that are not shared, and the bytes of all kept results. */
  #kept = 0
  #bytes = 0
  #omittedBytes = 0
  /** The cached argument and result of {@link #bytesUpTo}. Adding or trimming a request resets it to 0. */
  #addedUpTo = 0
  #addedBytes = 0
  /** Request `acknowledged + 1 + i` is at `(head + i) & (capacity - 1)`, or in `#far`. */
  #ring: (Uint8Array | null)[] = new Array(FIRST_CAPACITY).fill(null)
  #head = 0
  #far: Map<number, Uint8Array> | null = null
  #usedIn: number
  readonly #totals: SessionTotals
  readonly #salt: Lanes
  /** What this session adds to the hash of the registry. */
  #lo = 0
  #hi = 0

  /** The number of the last snapshot that contains this session, or that started before the session was opened. */
  snapshotNumber = 0

  /** The kept result that {@link classify} found. */
  kept: Uint8Array = NOTHING

  /**
   * @param totals the totals to which the session contributes until {@link leave}
   * @param salt a hash of the session's name
   * @param usedIn the current generation of the registry
   */
  constructor(totals = new SessionTotals(), salt: Lanes = { lo: 0, hi: 0 }, usedIn = 0) {
    this.#totals = totals
    this.#salt = salt
    this.#usedIn = usedIn
    totals.sessions++
    totals.slots += FIRST_CAPACITY
    this.#hashHeader(1)
  }

  /** The memory cost of the kept results, in bytes. */
  get cost(): number {
    return this.#bytes + RESULT_COST_BYTES * this.#kept
  }

  /** The generation of the registry in which it was last used. */
  get usedIn(): number {
    return this.#usedIn
  }

  set usedIn(generation: number) {
    if (generation === this.#usedIn) return
    this.#hashHeader(-1)
    this.#usedIn = generation
    this.#hashHeader(1)
  }

  /**
   * Decides what to do with request `number`, sent by a client that had acknowledged everything up to `acknowledged`:
   * `applied` (apply it, then call {@link enter}), `kept`, `exceeded`, `gone`, `expired` or `refused`.
   */
  classify(number: number, acknowledged: number): Status {
    if (number <= this.acknowledged) return Status.expired
    const found = this.#find(number)
    if (found === GONE) return Status.gone
    if (found !== undefined && found !== NO_EFFECT) {
      this.kept = found
      if (found instanceof OmittedResult) return Status.gone
      return markerOf(found) < 0 ? Status.kept : Status.exceeded
    }
    if (number - Math.max(acknowledged, this.acknowledged) > MAX_REQUEST_WINDOW) return Status.refused
    const full = this.#bytes >= MAX_KEPT_BYTES && this.#bytes - this.#bytesUpTo(acknowledged) >= MAX_KEPT_BYTES
    return full ? Status.refused : Status.applied
  }

  /** Whether request `number` will never be applied again, because it was applied or acknowledged. */
  isFinal(number: number): boolean {
    return number <= this.acknowledged || (this.#find(number) ?? NO_EFFECT) !== NO_EFFECT
  }

  /** Whether request `number` has run or was acknowledged, so that its successor in a stream may run. */
  isUsed(number: number): boolean {
    return number <= this.acknowledged || this.#find(number) !== undefined
  }

  #remove(number: number, result: Uint8Array): void {
    if (this.#far?.delete(number) !== true) this.#ring[this.#ringIndex(number - this.acknowledged - 1)] = null
    this.#tally(number, result, -1)
  }

  /** Like {@link enter}, for a request from a snapshot. Returns false if no valid snapshot can contain it. */
  restore(number: number, result: Uint8Array): boolean {
    const offset = number - this.acknowledged - 1
    if (offset < 0 || offset >= MAX_REQUEST_WINDOW || this.#find(number) !== undefined) return false
    this.enter(number, result)
    return true
  }

  /** Records that request `number` was applied. Instead of a result, it takes one of the {@link MARKERS}. */
  enter(number: number, result: Uint8Array): void {
    const offset = number - this.acknowledged - 1
    if (offset < 0) return
    const totals = this.#totals
    const isOmitted = result.length > MAX_SMALL_BYTES && totals.bytes - totals.omittedBytes > totals.maxHeldBytes
    if (isOmitted) return this.enter(number, new OmittedResult(result, result.length))
    if (this.#find(number) === NO_EFFECT) this.#remove(number, NO_EFFECT)
    this.#addedUpTo = 0
    if (offset >= this.#ring.length && offset < 4 * (this.size + FIRST_CAPACITY)) this.#grow(offset + 1)
    if (offset < this.#ring.length) this.#ring[this.#ringIndex(offset)] = result
    else {
      this.#far ??= new Map()
      this.#far.set(number, result)
    }
    this.#tally(number, result, 1)
  }

  /** The client no longer needs any result up to `upTo`, and sends none of these requests again. */
  trim(upTo: number): void {
    const steps = upTo - this.acknowledged
    if (steps <= 0) return
    this.#addedUpTo = 0
    this.#hashHeader(-1)
    for (let i = 1; i <= steps && i <= this.#ring.length; i++) {
      const result = this.#ring[this.#head] as Uint8Array | null
      if (result !== null) {
        this.#ring[this.#head] = null
        this.#tally(this.acknowledged + i, result, -1)
      }
      this.#head = (this.#head + 1) & (this.#ring.length - 1)
    }
    if (this.#far !== null) this.#trimFar(this.#far, upTo)
    this.acknowledged = upTo
    this.#hashHeader(1)
    if (this.#ring.length > 8 * this.size + FIRST_CAPACITY && this.#totals.slots > SPARE_SLOTS) this.#shrink()
  }

  /** Drops the results, but remembers that their requests were executed. */
  dropResults(): void {
    this.#addedUpTo = 0
    for (let i = 0; i < this.#ring.length; i++) {
      const result = this.#ring[this.#ringIndex(i)] as Uint8Array | null
      if (result === null || markerOf(result) >= 0) continue
      this.#ring[this.#ringIndex(i)] = GONE
      this.#exchange(this.acknowledged + 1 + i, result)
    }
    for (const [number, result] of this.#far ?? []) {
      if (markerOf(result) >= 0) continue
      this.#far?.set(number, GONE)
      this.#exchange(number, result)
    }
  }

  /** Treats every request up to the highest executed one as acknowledged, so that none of them is ever applied. */
  cut(): void {
    let highest = this.acknowledged
    for (const [number] of this.entries()) highest = number
    this.trim(highest)
  }

  /** Removes the session from the totals of its registry. */
  leave(): void {
    this.#totals.sessions--
    this.#totals.slots -= this.#ring.length
    this.#totals.bytes -= this.cost
    this.#totals.omittedBytes -= this.#omittedBytes
    this.#totals.numbers -= this.size
    this.#totals.addHash(-this.#lo, -this.#hi)
  }

  /** Requests and results, ascending. */
  *entries(): Iterable<readonly [number, Uint8Array]> {
    const far = [...(this.#far ?? [])].sort(([a], [b]) => a - b)
    let next = 0
    for (let i = 0; i < this.#ring.length; i++) {
      const number = this.acknowledged + 1 + i
      while (next < far.length && far[next]![0] < number) yield far[next++]!
      const result = this.#ring[this.#ringIndex(i)] as Uint8Array | null
      if (result !== null) yield [number, result]
    }
    yield* far.slice(next)
  }

  /** Iterates over the numbers to remove or over the map, whichever is shorter. */
  #trimFar(far: Map<number, Uint8Array>, upTo: number): void {
    const isShort = upTo - this.acknowledged < far.size
    const numbers = isShort ? numbersFrom(this.acknowledged + 1, upTo) : far.keys()
    for (const number of numbers) {
      const result = number <= upTo ? far.get(number) : undefined
      if (result === undefined) continue
      far.delete(number)
      this.#tally(number, result, -1)
    }
    if (far.size === 0) this.#far = null
  }

  #find(number: number): Uint8Array | undefined {
    const offset = number - this.acknowledged - 1
    const near = offset < this.#ring.length ? this.#ring[this.#ringIndex(offset)] : null
    return near ?? this.#far?.get(number)
  }

  /**
   * Bytes of the results that are removed when the client has acknowledged this far: added up once for the requests of
   * a group.
   */
  #bytesUpTo(acknowledged: number): number {
    if (acknowledged <= this.acknowledged) return 0
    if (acknowledged === this.#addedUpTo) return this.#addedBytes
    let bytes = 0
    const near = Math.min(acknowledged - this.acknowledged, this.#ring.length)
    for (let offset = 0; offset < near; offset++) bytes += lengthOf(this.#ring[this.#ringIndex(offset)] ?? GONE)
    for (const [number, result] of this.#far ?? []) if (number <= acknowledged) bytes += lengthOf(result)
    this.#addedUpTo = acknowledged
    this.#addedBytes = bytes
    return bytes
  }

  /** Adds (`sign` 1) or removes (-1) a request in the counters and the hash. */
  #tally(number: number, result: Uint8Array, sign: 1 | -1): void {
    const totals = this.#totals
    this.size += sign
    totals.numbers += sign
    const marker = markerOf(result)
    if (marker < 0) {
      const length = lengthOf(result)
      const objects = length > 1 ? sign : 0
      this.#kept += objects
      this.#bytes += sign * length
      totals.bytes += objects * RESULT_COST_BYTES + sign * length
      this.#omittedBytes += sign * (length - result.length)
      totals.omittedBytes += sign * (length - result.length)
    }
    const content = marker >= 0 ? ~marker : contentOf(result)
    this.#addHash(sign * mix(this.#salt.lo, number, content), sign * mix(this.#salt.hi, number, content))
  }

  #exchange(number: number, result: Uint8Array): void {
    this.#tally(number, result, -1)
    this.#tally(number, GONE, 1)
  }

  #hashHeader(sign: 1 | -1): void {
    const { lo, hi } = this.#salt
    this.#addHash(sign * mix(lo, this.acknowledged, ~this.#usedIn), sign * mix(hi, this.acknowledged, ~this.#usedIn))
  }

  #addHash(lo: number, hi: number): void {
    this.#lo = (this.#lo + lo) | 0
    this.#hi = (this.#hi + hi) | 0
    this.#totals.addHash(lo, hi)
  }

  #ringIndex(offset: number): number {
    return (this.#head + offset) & (this.#ring.length - 1)
  }

  #grow(minCapacity: number): void {
    const old = this.#ring
    let capacity = old.length
    while (capacity < minCapacity) capacity *= 2
    const ring: (Uint8Array | null)[] = new Array(capacity).fill(null)
    for (let i = 0; i < old.length; i++) ring[i] = old[this.#ringIndex(i)] as Uint8Array | null
    this.#replaceRing(ring)
  }

  /** Makes the ring as small as its requests allow. Those that lie beyond it move to the map. */
  #shrink(): void {
    let capacity = FIRST_CAPACITY
    while (capacity < 2 * this.size) capacity *= 2
    const ring: (Uint8Array | null)[] = new Array(capacity).fill(null)
    for (let i = 0; i < this.#ring.length && this.size > 0; i++) {
      const result = this.#ring[this.#ringIndex(i)] as Uint8Array | null
      if (i < capacity) ring[i] = result
      else if (result !== null) {
        this.#far ??= new Map()
        this.#far.set(this.acknowledged + 1 + i, result)
      }
    }
    this.#replaceRing(ring)
  }

  #replaceRing(ring: (Uint8Array | null)[]): void {
    this.#totals.slots += ring.length - this.#ring.length
    this.#ring = ring
    this.#head = 0
  }
}

function* numbersFrom(first: number, last: number): Iterable<number> {
  for (let number = first; number <= last; number++) yield number
}

/** A hash of the length of a result and of its first bytes, a 32-bit integer that is not negative. */
function contentOf(result: Uint8Array): number {
  const length = lengthOf(result)
  let h = 0x811c9dc5 ^ length
  for (let i = 0; i < length && i < HASHED_BYTES; i++) h = Math.imul(h ^ (result[i] as number), 0x01000193)
  return h >>> 1
}

/** Mixes a salt, an integer up to 2⁵³ and 32 bits. The sum of such values does not depend on their order. */
export function mix(salt: number, number: number, bits: number): number {
  let h = Math.imul(salt ^ (number | 0), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 15) ^ Math.floor(number / 0x1_0000_0000), 0xc2b2ae35)
  h = Math.imul(h ^ (h >>> 13) ^ bits, 0x9e3779b1)
  return h ^ (h >>> 16)
}
