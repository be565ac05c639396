import type { ExpiryCheck, GroupAllowance, Halt } from '../../../../execution/allowance.ts'
import { ReusedAllowance } from '../../../../execution/group-allowance.ts'
import type { PreparedGroup } from '../../../../execution/prepare-group.ts'
import type { MemberParts, PartOptions } from '../../../base/turn-part.ts'
import type { GrowthGrants } from '../../../limits/memory-limit.ts'
import type { WorkCredit } from '../../../limits/work-credit.ts'
import type { Entry } from './entry.ts'
import { WorkShares } from './work-shares.ts'

export interface AllowancesParts extends Pick<MemberParts, 'arm'> {
  readonly options: Pick<PartOptions, 'maxAllowances' | 'memoryBudget'> & {
    readonly workCredit: Pick<WorkCredit, 'waitMs'>
  }
  readonly grants: GrowthGrants
}

/** The bytes that a group (request) first asks to add to the state. Usual commands and job scripts need less. */
function usualGrowth(bytes: number, commands: number): number {
  return (16 << 10) + 4 * bytes + 512 * commands
}

/**
 * Chooses the allowance of each attempt to execute a group: the execution time (work), memory, reply size and growth of
 * the state that it may use. If one of them runs out, the group halts. The returned object is reused by the next call.
 */
export class AttemptAllowances {
  readonly workShares = new WorkShares()
  readonly #member: AllowancesParts
  readonly #allowance = new ReusedAllowance()

  constructor(member: AllowancesParts) {
    this.#member = member
  }

  /**
   * Returns the allowance for the next attempt of an entry, whose group has this size. Returns null if the attempt must
   * wait for memory, which a first attempt never does.
   */
  of(entry: Entry, group: PreparedGroup, bytes: number, check: ExpiryCheck | null = null): GroupAllowance | null {
    const { count, writeCommands } = group
    const { requester, remainder, stream } = entry
    if (remainder?.lacksReplyRoom === true && entry.room === null) {
      entry.room = this.#member.options.memoryBudget.reserveReply(() => this.#member.arm(), requester.account)
      if (entry.room.isWaiting) return null
    }
    if (writeCommands > 0) {
      const wanted = usualGrowth(bytes, count) + (remainder?.extraGrowth ?? 0)
      const needed = remainder?.neededGrowth ?? 0
      entry.grant = this.#member.grants.grant(wanted, needed, requester, stream?.likelyGrowth, remainder?.isMove)
      if (entry.grant === null && remainder !== null) return null
    }
    const { work, memory, reply } = this.#member.options.maxAllowances.of(requester)
    const resultBytes = remainder?.results.bytes ?? 0
    const allowance = this.#allowance
    allowance.work = this.workShares.reserve(entry, group, bytes, work)
    allowance.isTrial = !entry.isExpensive
    allowance.hasWorkCredit = !allowance.isTrial && this.#member.options.workCredit.waitMs === 0
    allowance.memory = memory
    allowance.reply = reply - resultBytes
    allowance.isReplyFinal = resultBytes === 0
    // Only the writes of the built-in store halt and are resent if their reply exceeds a reduced limit. A read, or a
    // command of another state machine, would lose its result.
    if (writeCommands === count && requester.acceptsLargeReplies && entry.room === null) this.#limitReply()
    allowance.growth = entry.grant?.bytes ?? 0
    allowance.room = entry.grant?.room ?? Number.POSITIVE_INFINITY
    allowance.hasMoveRoom = entry.grant?.hasMoveRoom === true
    allowance.stream = entry.place
    allowance.check = check
    return allowance
  }

  /**
   * Allows only a small reply while the memory budget has no room for a large one. The allowance is part of the batch,
   * so all replicas halt the group at the same command. The rest is resent once memory for the reply is reserved.
   */
  #limitReply(): void {
    const { hasReplyRoom, smallBytes } = this.#member.options.memoryBudget
    if (hasReplyRoom || this.#allowance.reply <= smallBytes) return
    this.#allowance.reply = smallBytes
    this.#allowance.isReplyFinal = false
  }

  /** Ends the current attempt of an entry, which has caused this net growth, and may have halted. */
  release(entry: Entry, growth: number, halt?: Halt): void {
    const { grant, requester } = entry
    this.workShares.release(entry, halt)
    entry.grant = null
    entry.releaseRoom()
    if (grant !== null) this.#member.grants.release(grant, growth, requester)
  }
}
