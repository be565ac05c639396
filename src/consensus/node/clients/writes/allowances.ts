import type { GroupAllowance } from '../../../execution/allowance.ts'
import { ReusedAllowance } from '../../../execution/group-allowance.ts'
import type { PreparedGroup } from '../../../execution/prepare-group.ts'
import type { MaxAllowances } from '../../base/max-allowances.ts'
import type { Entry } from './entry.ts'
import { type GrowthGrants, UNLIMITED_GRANT } from './memory-limit.ts'

/** The grants of a replica without a memory limit. */
const UNLIMITED_GROWTH: GrowthGrants = { grant: () => UNLIMITED_GRANT, release: () => {} }

/** The growth that a group of this size asks for at first. Ordinary commands and the scripts of queues need less. */
function usualGrowth(bytes: number, commands: number): number {
  return (16 << 10) + 4 * bytes + 512 * commands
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

  /**
   * Returns the allowance for the next attempt of an entry, which has this size. Returns null if the attempt must wait
   * for room, which a first one never does.
   */
  of(entry: Entry, { count, writeCommands }: PreparedGroup, bytes: number): GroupAllowance | null {
    const { requester, remainder, stream } = entry
    if (writeCommands > 0) {
      const wanted = usualGrowth(bytes, count) + (remainder?.extraGrowth ?? 0)
      entry.grant = this.#grants.grant(wanted, remainder?.neededGrowth ?? 0, requester, stream?.likelyGrowth)
      if (entry.grant === null && remainder !== null) return null
    }
    const { work, memory, reply } = this.#max.of(requester)
    const resultBytes = remainder?.results.bytes ?? 0
    const allowance = this.#allowance
    allowance.work = work
    allowance.memory = memory
    allowance.reply = reply - resultBytes
    allowance.isReplyFinal = resultBytes === 0
    allowance.growth = entry.grant?.bytes ?? 0
    allowance.room = entry.grant?.room ?? Number.POSITIVE_INFINITY
    allowance.stream = entry.place
    return allowance
  }

  /** Ends the current attempt of an entry, which has caused this net growth. */
  release(entry: Entry, growth: number): void {
    const { grant, requester } = entry
    entry.grant = null
    if (grant !== null) this.#grants.release(grant, growth, requester)
  }
}
