import { fromLatin1, latin1 } from '../../core/base/bytes.ts'
import { ChunkReader, hex, type Lanes, lanesOf } from '../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { assert } from '../../core/protocol/assert.ts'
import { SessionClock, type SessionClockState, TTL_TICKS } from './age.ts'
import { MAX_SESSION_ID_BYTES } from './groups.ts'
import type { IncrementalRestore } from './machine.ts'
import { shared } from './result-buffer.ts'
import { HASHED_BYTES, MARKERS, mix, OmittedResult, Session, SessionTotals } from './session.ts'
import { MARKER_LENGTH, OMITTED_LENGTH, type SessionRegistryTotals, SessionSnapshot } from './session-snapshot.ts'
import {
  kindOf,
  limitsWithin,
  memoryOf,
  SESSION_LIMITS,
  type SessionKind,
  type SessionLimits,
  type SweepResult,
  sweepSessions,
} from './sweep.ts'

/** The names that expired at the end of a tick, because they were unused for the session TTL. */
export interface ExpiredSessions {
  readonly sessions: readonly string[]
  readonly tombstones: readonly string[]
}

/** Sessions that are read in one step, if they are small. */
const SESSIONS_PER_STEP = 64

/**
 * The sessions of all clients (architecture.md, Sessions). The registry is replicated state: only execution changes it,
 * and it is equal on all replicas that have executed the same writes of each session.
 *
 * Only a command expires a session. A duplicate of one of its requests may still be in flight then, in an instance that
 * executes later, and must not be applied again. Sessions of the client library are opened by a command that assigns a
 * unique name, so an assigned name that is not in the registry has expired. A session with a client-chosen name opens
 * with its first write, so its expiry leaves a tombstone of about a hundred bytes, even if it was never open. Sessions
 * and tombstones that are unused for the session TTL, by the replicated clock (age.ts), are removed. From format 17
 * on, a session with a chosen name keeps its highest request number instead, until a sweep needs its room: otherwise a
 * late retry would look like the first write of a new session.
 *
 * Sessions do not interfere with each other, so replicas execute the writes of two sessions in different orders, and
 * the total usage may differ between replicas at any moment. A limit on the total can therefore be enforced only by a
 * command that interferes with all others, a {@link sweep}: every replica has executed the same commands before it.
 * Sweeps divide the log into generations.
 *
 * The age of a session counts from the end of the tick in which it was last used. If the members have different TTLs,
 * that of the majority which claims first applies.
 */
export class SessionRegistry {
  readonly limits: SessionLimits
  #sessions = new Map<string, Session>()
  /** The names of closed sessions, with the generation in which each was closed; the oldest come first. */
  #tombstones = new Map<string, number>()
  /** How many of the sessions have a name that a client chose. */
  #named = 0
  #totals = { opened: new SessionTotals(), chosen: new SessionTotals() }
  /** The number of executed sweeps plus the number of completed ticks. */
  generation = 0
  #age = new SessionClock()
  /** The snapshot that is being written. */
  #snapshot: SessionSnapshot | null = null
  #snapshotNumber = 0

  /** @param limits the same at all replicas; a sweep may carry lower ones */
  constructor(limits: SessionLimits = SESSION_LIMITS) {
    this.limits = limits
  }

  /** Sessions that are open, and the tombstones of those that expired. */
  get size(): number {
    return this.#sessions.size + this.#tombstones.size
  }

  /** Whether ticks have anything left to remove. See {@link tick} for the parameter. */
  canAge(keepsNames: boolean): boolean {
    return this.size > (keepsNames ? this.#named : 0) || this.#totals.chosen.numbers > 0
  }

  /** The current usage: the bytes of results, and the counts of request numbers, open sessions and tombstones. */
  get kept(): SessionLimits {
    const { opened, chosen } = this.#totals
    const [bytes, numbers] = [opened.bytes + chosen.bytes, opened.numbers + chosen.numbers]
    return { bytes, numbers, sessions: this.#sessions.size, tombstones: this.#tombstones.size }
  }

  /** Like {@link kept}, for one kind of session. */
  keptBy(kind: SessionKind): SessionLimits {
    const { bytes, numbers, sessions } = this.#totals[kind]
    return { bytes, numbers, sessions, tombstones: kind === 'chosen' ? this.#tombstones.size : 0 }
  }

  /** The memory of the whole registry at this replica, in bytes: an estimate that errs on the high side. */
  get memoryBytes(): number {
    const { opened, chosen } = this.#totals
    return memoryOf(this.kept) - opened.omittedBytes - chosen.omittedBytes
  }

  /** Sets the memory for the results of each kind, above which this replica omits large ones (`OmittedResult`). */
  set maxHeldBytes(bytes: number) {
    this.#totals.opened.maxHeldBytes = this.#totals.chosen.maxHeldBytes = bytes
  }

  /** The number of completed ticks of the session clock. */
  get ticks(): number {
    return this.#age.ticks
  }

  /** Whether the member has claimed that the current tick has ended. */
  hasClaimed(row: number, epoch: number): boolean {
    return this.#age.hasClaimed(row, epoch)
  }

  /** Whether the session `id` is open or has expired, so that a write in it adds no session. */
  has(id: string): boolean {
    return isOpenedName(id) || this.#sessions.has(id) || this.#tombstones.has(id)
  }

  /**
   * Whether none of the `count` requests from `first` on can still be applied: they were, or the session has expired.
   */
  areFinal(id: string, first: number, count: number): boolean {
    const session = this.#sessions.get(id)
    if (session === undefined) return isOpenedName(id) || this.#tombstones.has(id)
    for (let number = first; number < first + count; number++) if (!session.isFinal(number)) return false
    return true
  }

  /** See `Session.isUsed`. Asking does not count as a use of the session. */
  isUsed(id: string, number: number): boolean {
    return this.#sessions.get(id)?.isUsed(number) === true
  }

  /**
   * The session `id`, to read and change; null if it has expired. A session with a name that its client chose opens
   * with its first use. A session that was opened by a command and is not here has expired.
   */
  open(id: string): Session | null {
    const session = this.#sessions.get(id)
    if (session === undefined) return isOpenedName(id) || this.#tombstones.has(id) ? null : this.openNew(id)
    this.beforeChange(id, session)
    session.usedIn = this.generation
    return session
  }

  /** Opens the session `id`, unless it is here. */
  openNew(id: string): Session {
    const present = this.#sessions.get(id)
    if (present !== undefined) return present
    const session = new Session(this.#totals[kindOf(id)], saltOf(id), this.generation)
    session.snapshotNumber = this.#snapshotNumber
    this.#sessions.set(id, session)
    if (isChosenName(id)) this.#named++
    return session
  }

  /** From now on no request of the session is applied. */
  expire(id: string): void {
    if (this.#tombstones.has(id)) return
    const session = this.#sessions.get(id)
    if (session !== undefined) this.remove(id, session)
    if (!isOpenedName(id)) this.#addTombstone(id, this.generation)
  }

  /** Whether the session was unused for the TTL. */
  isAged(session: Session): boolean {
    return session.usedIn < this.#age.oldest
  }

  /** Unlike {@link expire}, it leaves no tombstone, so a chosen name counts as new. */
  remove(id: string, session: Session): void {
    this.beforeChange(id, session)
    session.leave()
    this.#sessions.delete(id)
    if (isChosenName(id)) this.#named--
  }

  /**
   * Ends `generation`, and frees space if usage is high (sweep.ts). Returns null if another sweep has already ended it.
   * Every replica must call this between the same writes.
   *
   * @param shareBytes the memory that the proposer of the sweep allows for sessions; 0 for no limit
   */
  sweep(generation: number, shareBytes = 0): SweepResult | null {
    if (generation !== this.generation) return null
    this.generation++
    return sweepSessions(this, shareBytes === 0 ? this.limits : limitsWithin(shareBytes, this.limits), this.#sessions)
  }

  /**
   * Records the claim of the member with this row in `epoch` that tick `tick` has ended (age.ts). If that completes a
   * majority, removes and returns everything that was unused for the session TTL; otherwise returns null. Every replica
   * must call this between the same writes.
   *
   * @param keepsNames a session that a client has named is only cut, so its requests are never applied again
   */
  tick(tick: number, row: number, epoch: number, majority: number, keepsNames = false): ExpiredSessions | null {
    if (!this.#age.claim(tick, row, epoch, majority, this.generation + 1)) return null
    this.generation++
    const aged = { sessions: [] as string[], tombstones: [] as string[] }
    const { oldest } = this.#age
    for (const [id, session] of this.#sessions) {
      if (!this.isAged(session)) continue
      const isKept = keepsNames && isChosenName(id)
      if (isKept && session.size === 0) continue
      if (isKept) {
        this.beforeChange(id, session)
        session.cut()
      } else this.remove(id, session)
      aged.sessions.push(id)
    }
    for (const [id, generation] of this.#tombstones) {
      if (generation >= oldest) break
      this.#tombstones.delete(id)
      this.#snapshot?.tombstoneRemoved(id, generation)
      this.#addTombstoneHash(id, generation, -1)
      aged.tombstones.push(id)
    }
    return aged
  }

  /** Discards the claims for the current tick, because they were made by the members of another cluster. */
  resetClaims(): void {
    this.#age.state = { ...this.#age.state, epoch: 0, claims: 0 }
  }

  /** A hash of the whole registry, equal for equal registries. It is kept up to date with every change. */
  hash(): string {
    const { lo, hi } = this.#totalHash
    const generation = this.generation
    return hex(hi ^ mix(1, generation, 0) ^ this.#age.hash(3)) + hex(lo ^ mix(2, generation, 0) ^ this.#age.hash(4))
  }

  /** Starts a snapshot of the registry (session-snapshot.ts). Only one may be open at a time. */
  capture(): SessionSnapshot {
    assert(this.#snapshot === null, 'only one session snapshot may be open at a time')
    this.#snapshotNumber++
    const snapshot = new SessionSnapshot(
      this.#snapshotNumber,
      this.#snapshotTotals,
      this.#sessions,
      this.#tombstones,
      () => {
        if (this.#snapshot === snapshot) this.#snapshot = null
      },
    )
    this.#snapshot = snapshot
    return snapshot
  }

  /** Call this before a session of the registry is changed, unless {@link open} has just returned it. */
  beforeChange(id: string, session: Session): void {
    if (this.#snapshot !== null) this.#snapshot.save(id, session)
  }

  /** Replaces the registry with a snapshot, incrementally. A step may throw an `EpaxosError` with code `corrupt`. */
  beginRestore(chunks: Iterable<Uint8Array>): IncrementalRestore {
    const restored = new SessionRegistry(this.limits)
    return { steps: restored.#fill(chunks), finish: () => this.#takeOver(restored) }
  }

  *#fill(chunks: Iterable<Uint8Array>): Iterable<void> {
    const source = new ChunkReader(chunks)
    this.generation = source.u64()
    const size = source.u32()
    const lo = source.u32() | 0
    const hi = source.u32() | 0
    this.#age.state = readClockState(source)
    const tombstones: [id: string, generation: number][] = []
    for (let left = size; left > 0; left--) {
      const id = latin1(source.bytes(source.u8()))
      if (this.#sessions.has(id))
        throw new EpaxosError(ErrorCode.corrupt, 'corrupt session snapshot: duplicate session')
      if (source.u8() === 1) readSession(source, this.openNew(id))
      else tombstones.push([id, source.u64()])
      if (left % SESSIONS_PER_STEP === 0) yield
    }
    source.end()
    for (const [id, generation] of tombstones.sort(([, a], [, b]) => a - b)) this.#addTombstone(id, generation)
    const hash = this.#totalHash
    if (this.size !== size || hash.lo !== lo || hash.hi !== hi) {
      throw new EpaxosError(ErrorCode.corrupt, 'corrupt session snapshot: size or hash mismatch')
    }
  }

  #takeOver(restored: SessionRegistry): void {
    this.#sessions = restored.#sessions
    this.#tombstones = restored.#tombstones
    this.#named = restored.#named
    this.#totals = restored.#totals
    this.generation = restored.generation
    this.#age = restored.#age
    // A snapshot that is still being read continues with the old registry.
    this.#snapshot = null
  }

  get #totalHash(): Lanes {
    const { opened, chosen } = this.#totals
    return { lo: (opened.lo + chosen.lo) | 0, hi: (opened.hi + chosen.hi) | 0 }
  }

  get #snapshotTotals(): SessionRegistryTotals {
    const { lo, hi } = this.#totalHash
    return {
      generation: this.generation,
      size: this.size,
      tombstones: this.#tombstones.size,
      lo,
      hi,
      age: this.#age.state,
    }
  }

  #addTombstone(id: string, generation: number): void {
    this.#tombstones.set(id, generation)
    this.#addTombstoneHash(id, generation, 1)
  }

  #addTombstoneHash(id: string, generation: number, sign: 1 | -1): void {
    const { lo, hi } = saltOf(id)
    this.#totals.chosen.addHash(sign * mix(lo, generation, 1), sign * mix(hi, generation, 1))
  }
}

/** Whether a replica assigned the name when the session was opened. */
function isOpenedName(id: string): boolean {
  return kindOf(id) === 'opened'
}

/** Whether a client chose the name. That of a chain is longer. */
function isChosenName(id: string): boolean {
  return !isOpenedName(id) && id.length <= MAX_SESSION_ID_BYTES
}

function saltOf(id: string): Lanes {
  return lanesOf([fromLatin1(id)])
}

/** Throws an `EpaxosError` with code `corrupt`. */
function readClockState(source: ChunkReader): SessionClockState {
  const [ticks, epoch, claims] = [source.u64(), source.u64(), source.u32()]
  const count = source.u8()
  if (count < 1 || count > TTL_TICKS + 1) {
    throw new EpaxosError(ErrorCode.corrupt, `corrupt session snapshot: invalid tick count ${count}`)
  }
  return { ticks, epoch, claims, begins: Array.from({ length: count }, () => source.u64()) }
}

function readResult(source: ChunkReader): Uint8Array {
  const length = source.u32()
  if (length !== OMITTED_LENGTH) return MARKERS[MARKER_LENGTH - length] ?? shared(source.bytes(length))
  const fullLength = source.u32()
  return new OmittedResult(source.view(HASHED_BYTES), fullLength)
}

function readSession(source: ChunkReader, session: Session): void {
  session.usedIn = source.u64()
  session.trim(source.u64())
  for (let left = source.u32(); left > 0; left--) {
    const number = source.u64()
    if (!session.restore(number, readResult(source))) {
      throw new EpaxosError(ErrorCode.corrupt, 'corrupt session snapshot: duplicate or out-of-range request number')
    }
  }
}
