import type { ChainStep, GroupAllowance } from '../../../execution/allowance.ts'
import { ReusedAllowance } from '../../../execution/group-allowance.ts'
import type { PreparedGroup } from '../../../execution/prepare-group.ts'
import type { MaxAllowances } from '../../base/max-allowances.ts'
import type { Requester } from '../../base/requests.ts'
import type { Remainder } from './remainder.ts'

/** The growth that one attempt to execute a group may cause. */
export interface Grant {
  readonly bytes: number
  /** Whether there is no more room. A write that needs more then fails with `memory_full`, and is not resent. */
  readonly isFinal: boolean
}

/** Decides how much the groups that this replica accepts may grow the state. */
export interface GrowthGrants {
  /**
   * Reserves growth for an attempt to execute a group that writes. Returns null if the attempt should wait until
   * another one has ended. A first attempt does not wait: it gets no growth, and is resent if it needs some.
   *
   * @param wanted the bytes with which the attempt will probably not halt
   * @param needed the bytes without which it will halt at once; 0 if that is unknown
   */
  grant(wanted: number, needed: number, requester: Requester): Grant | null
  /**
   * Called once for each grant, when its attempt has executed or never will here.
   *
   * @param growth the net growth that the attempt caused, which is negative if it freed memory
   */
  release(grant: Grant, growth: number, requester: Requester): void
}

const EVERYTHING: Grant = { bytes: Number.POSITIVE_INFINITY, isFinal: true }

/** The grants of a replica without a memory limit. */
const UNLIMITED_GROWTH: GrowthGrants = { grant: () => EVERYTHING, release: () => {} }

/** The growth that a group of this size asks for at first. Ordinary commands and the scripts of queues need less. */
function usualGrowth(bytes: number, commands: number): number {
  return (16 << 10) + 4 * bytes + 512 * commands
}

/** A group in flight, as far as its allowance depends on it. */
interface Allowed {
  grant: Grant | null
  isShort: boolean
  readonly requester: Requester
  readonly remainder: Remainder | null
}

/** Chooses the allowance of each attempt to execute a group. A result is valid until the next call. */
export class AttemptAllowances {
  readonly #max: MaxAllowances
  readonly #grants: GrowthGrants
  readonly #allowance = new ReusedAllowance()

  constructor(max: MaxAllowances, grants = UNLIMITED_GROWTH) {
    this.#max = max
    this.#grants = grants
  }

  /** Returns the allowance for a new group of this size. */
  first(entry: Allowed, { count, writeCommands }: PreparedGroup, bytes: number): GroupAllowance {
    if (writeCommands > 0) this.#reserve(entry, usualGrowth(bytes, count), 0)
    return this.#of(entry, 0, false, entry.requester.step)
  }

  /** Returns the allowance for a resent group of this size, or null if the attempt must wait for room. */
  next(
    entry: Allowed,
    { count, writeCommands }: PreparedGroup,
    bytes: number,
    overtakes: boolean,
  ): GroupAllowance | null {
    const { extraGrowth, neededGrowth, results } = entry.remainder as Remainder
    if (writeCommands > 0) {
      this.#reserve(entry, usualGrowth(bytes, count) + extraGrowth, neededGrowth)
      if (entry.grant === null) return null
    }
    return this.#of(entry, results.bytes, overtakes, undefined)
  }

  #reserve(entry: Allowed, wanted: number, needed: number): void {
    const grant = this.#grants.grant(wanted, needed, entry.requester)
    entry.grant = grant
    entry.isShort = grant === null || (!grant.isFinal && grant.bytes < wanted)
  }

  /** Ends the current attempt of an entry, which has caused this net growth. */
  release(entry: Allowed, growth: number): void {
    const { grant, requester } = entry
    entry.grant = null
    if (grant !== null) this.#grants.release(grant, growth, requester)
  }

  /** @param resultBytes what earlier attempts have put into the response */
  #of(
    { requester, grant }: Allowed,
    resultBytes: number,
    overtakes: boolean,
    step: ChainStep | undefined,
  ): GroupAllowance {
    const { work, memory, reply } = this.#max.of(requester)
    const allowance = this.#allowance
    allowance.work = work
    allowance.memory = memory
    allowance.reply = reply - resultBytes
    allowance.isReplyFinal = resultBytes === 0
    allowance.growth = grant?.bytes ?? 0
    allowance.isGrowthFinal = grant?.isFinal ?? false
    allowance.overtakes = overtakes
    allowance.step = step
    return allowance
  }
}
