import { fromLatin1 } from '../../core/base/bytes.ts'
import { ChunkWriter } from '../../core/base/chunks.ts'
import type { SessionClockState } from './age.ts'
import { markerOf, OmittedResult, type Session } from './session.ts'

/** The number of small sessions that are visited in one step. */
const SESSIONS_PER_STEP = 32

/** The length that stands for the first of the `MARKERS`. The others have the lengths below it. */
export const MARKER_LENGTH = 0xffff_ffff

/** The length that stands for an `OmittedResult`. Its real length and its hashed bytes follow. */
export const OMITTED_LENGTH = 0xffff_0000

/** The totals of a session registry at the start of a snapshot. */
export interface SessionRegistryTotals {
  readonly generation: number
  /** Sessions that are open, and tombstones. */
  readonly size: number
  readonly tombstones: number
  /** The hash of the registry, two lanes. */
  readonly lo: number
  readonly hi: number
  readonly age: SessionClockState
}

/** A session as it was, or the generation of a tombstone. Results never change, so they are not copied. */
export type SessionCopy = {
  readonly id: string
  readonly session:
    | {
        readonly usedIn: number
        readonly acknowledged: number
        readonly entries: readonly (readonly [number, Uint8Array])[]
      }
    | number
}

/**
 * A point-in-time snapshot of a session registry, written while the registry keeps changing (copy on write): a session
 * that is about to change before it has been written is copied first.
 *
 * Format: `u64 generation, u32 size, u32 lo, u32 hi`; for the clock `u64 ticks, u64 epoch, u32 claims, u8 count` and a
 * `u64` start generation per tick; and per session `u8 length, name`, then `u8 0, u64 generation` for a tombstone, or
 * `u8 1, u64 used in, u64 acknowledged, u32 count` and per request `u64 number, u32 length, result`. Sessions are in
 * registry order, with the copied ones interspersed.
 */
export class SessionSnapshot {
  /** Iterated once. A step may give an empty chunk. */
  readonly chunks: Iterable<Uint8Array>
  readonly #number: number
  readonly #released: () => void
  /** The sessions that are copied and not yet written. */
  #copies: SessionCopy[] = []
  /** The number of tombstones at the start. They are written (`#written`) and removed (`#gone`) oldest first. */
  readonly #tombstones: number
  #written = 0
  #gone = 0
  #open = true

  /** @param number must differ from the number of the previous snapshot */
  constructor(
    number: number,
    totals: SessionRegistryTotals,
    sessions: Iterable<readonly [string, Session]>,
    tombstones: Iterable<readonly [string, number]>,
    released: () => void,
  ) {
    this.#number = number
    this.#tombstones = totals.tombstones
    this.#released = released
    this.chunks = this.#walk(totals, sessions, tombstones)
  }

  /** Call this before the session is changed or closed. */
  save(id: string, session: Session): void {
    if (session.snapshotNumber === this.#number) return
    session.snapshotNumber = this.#number
    this.#copies.push(copyOf(id, session))
  }

  /** Call this when the oldest tombstone of the registry is removed. */
  tombstoneRemoved(id: string, generation: number): void {
    const index = this.#gone++
    if (index < this.#written || index >= this.#tombstones) return
    this.#copies.push({ id, session: generation })
    this.#written++
  }

  release(): void {
    this.#open = false
    this.#copies = []
    this.#released()
  }

  *#walk(
    totals: SessionRegistryTotals,
    sessions: Iterable<readonly [string, Session]>,
    tombstones: Iterable<readonly [string, number]>,
  ): Iterable<Uint8Array> {
    const out = new ChunkWriter()
    writeTotals(totals, out)
    let seen = 0
    for (const [id, session] of sessions) {
      this.save(id, session)
      yield* this.#writeCopies(out)
      if (++seen % SESSIONS_PER_STEP === 0) yield out.take()
      if (!this.#open) return
    }
    for (const [id, generation] of tombstones) {
      if (this.#written >= this.#tombstones) break
      this.#written++
      this.#copies.push({ id, session: generation })
      yield* this.#writeCopies(out)
      if (++seen % SESSIONS_PER_STEP === 0) yield out.take()
      if (!this.#open) return
    }
    yield* this.#writeCopies(out)
    if (out.length > 0) yield out.take()
    this.release()
  }

  *#writeCopies(out: ChunkWriter): Iterable<Uint8Array> {
    for (let copy = this.#copies.pop(); copy !== undefined; copy = this.#copies.pop()) yield* writeSession(copy, out)
  }
}

function copyOf(id: string, session: Session | number): SessionCopy {
  if (typeof session === 'number') return { id, session }
  const { usedIn, acknowledged } = session
  return { id, session: { usedIn, acknowledged, entries: [...session.entries()] } }
}

function writeTotals({ generation, size, lo, hi, age }: SessionRegistryTotals, out: ChunkWriter): void {
  out.u64(generation)
  out.u32(size)
  out.u32(lo)
  out.u32(hi)
  out.u64(age.ticks)
  out.u64(age.epoch)
  out.u32(age.claims)
  out.u8(age.begins.length)
  for (const generation of age.begins) out.u64(generation)
}

function* writeSession({ id, session }: SessionCopy, out: ChunkWriter): Iterable<Uint8Array> {
  out.u8(id.length)
  out.bytes(fromLatin1(id))
  out.u8(typeof session === 'number' ? 0 : 1)
  if (typeof session === 'number') out.u64(session)
  else {
    out.u64(session.usedIn)
    out.u64(session.acknowledged)
    out.u32(session.entries.length)
    for (const [number, result] of session.entries) {
      out.u64(number)
      const marker = markerOf(result)
      if (result instanceof OmittedResult) {
        out.u32(OMITTED_LENGTH)
        out.u32(result.fullLength)
      } else out.u32(marker < 0 ? result.length : MARKER_LENGTH - marker)
      out.bytes(result)
      if (out.full) yield out.take()
    }
  }
  if (out.full) yield out.take()
}
