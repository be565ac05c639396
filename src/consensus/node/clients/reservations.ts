import type { Requester } from '../requests.ts'
import type { Grant, GrowthGrants } from './allowances.ts'
import type { MemoryLimit } from './memory-limit.ts'

/** The reserve above the memory limit, as a fraction of the limit. */
const RESERVE = 1 / 8

/**
 * A client may owe this fraction of the reserve that is left. So any number of clients leave some for the next one. It
 * is less than one over the maximum number of members, all of which lend at the same time.
 */
const CREDIT = 1 / 16

const UNLIMITED: Grant = { bytes: Number.POSITIVE_INFINITY, isFinal: true }

/** The writes that need no growth pass, and the others are resent. */
const NOTHING_YET: Grant = { bytes: 0, isFinal: false }

/**
 * Enforces the memory limit at admission. The growth that an attempt may cause is reserved until it has executed. Each
 * of n members reserves at most 1/n of the free room, so together they stay below the limit without asking each other.
 * The exception is one write that needs more than that share and still fits: it runs while nothing else is reserved.
 */
export class Reservations implements GrowthGrants {
  readonly #limit: Pick<MemoryLimit, 'bytes' | 'freeBytes'>
  readonly #members: number
  #reservedBytes = 0
  /** A write waits for room. Until the earlier attempts have ended, nothing is reserved, or it could wait forever. */
  #isAwaited = false

  constructor(limit: Pick<MemoryLimit, 'bytes' | 'freeBytes'>, members: number) {
    this.#limit = limit
    this.#members = members
  }

  grant(wanted: number, needed: number, { credit }: Requester): Grant | null {
    const { freeBytes } = this.#limit
    if (freeBytes === Number.POSITIVE_INFINITY || credit === 'unlimited') return UNLIMITED
    if (this.#isAwaited) {
      if (needed === 0) return NOTHING_YET
      if (this.#reservedBytes > 0) return null
      this.#isAwaited = false
    }
    const owedBytes = credit === undefined ? null : Math.min(credit.owedBytes, Math.max(-freeBytes, 0))
    const room = this.#available(freeBytes, 1, owedBytes)
    const share = this.#available(freeBytes - this.#members * this.#reservedBytes, this.#members, owedBytes)
    const bytes = Math.min(wanted, share)
    if (needed <= share || needed > room) return this.#reserve(bytes, bytes >= room || needed > room)
    if (this.#reservedBytes === 0) return this.#reserve(needed, needed >= room)
    this.#isAwaited = true
    return null
  }

  release(grant: Grant, growth: number, { credit }: Requester): void {
    if (grant === UNLIMITED) return
    this.#reservedBytes -= grant.bytes
    if (typeof credit !== 'object') return
    // Only what is above the limit is owed.
    credit.owedBytes = Math.max(Math.min(credit.owedBytes + growth, -this.#limit.freeBytes), 0)
  }

  /**
   * Returns one of `parts` equal parts of the free bytes, plus what the client may borrow from the reserve.
   *
   * @param freeBytes negative if the reserve is in use
   * @param owedBytes null for a client without credit
   */
  #available(freeBytes: number, parts: number, owedBytes: number | null): number {
    const reserveBytes = RESERVE * this.#limit.bytes + Math.min(freeBytes, 0)
    const borrowed = owedBytes === null ? 0 : Math.max(CREDIT * reserveBytes - owedBytes, 0)
    return Math.floor(Math.max(freeBytes, 0) / parts + borrowed)
  }

  #reserve(bytes: number, isFinal: boolean): Grant {
    this.#reservedBytes += bytes
    return { bytes, isFinal }
  }
}
