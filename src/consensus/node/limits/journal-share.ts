import type { Vector } from '../../../core/engine/engine.ts'
import type { MemberInfo } from '../../../core/protocol/membership.ts'
import { Refuses } from '../../../core/protocol/messages.ts'
import type { Journal } from '../../storage/journal.ts'
import type { MemberParts, PartOptions } from '../base/turn-part.ts'
import type { MemoryLimit } from './memory-limit.ts'
import type { WriteLimits } from './write-limits.ts'

/**
 * The backlog is the part of the journal that is kept for lagging members. Once it takes the fraction `THROTTLED` of
 * the journal's share of the disk, large writes are throttled. From `OVERDUE` on, a new epoch discards the backlog,
 * even if that aborts a state transfer.
 */
const THROTTLED = 3 / 4
const OVERDUE = 7 / 8

/** While throttled, a member accepts large writes at a rate of this fraction of the journal's share per second. */
const THROTTLED_RATE = 1 / 256

/** A member is behind in time if it has not executed what this replica had executed this long ago. */
const BEHIND_MS = 1000

export interface JournalShareParts extends MemberParts {
  readonly options: PartOptions & {
    readonly memoryLimit: Pick<MemoryLimit, 'undersized'>
    readonly listener: {
      /** Sends executed batches to a learner, which needs the journal from entry `oldestValue` on; null without one. */
      readonly feed: { readonly oldestValue: number } | null
      /** Called at each poll while the backlog must be discarded, although that aborts a state transfer. */
      onOverdue(): void
    }
  }
  readonly limits: Pick<WriteLimits, 'isJournalFull' | 'isNeededPeerFull' | 'journalCreditBytes'>
}

/**
 * Keeps the journals of all members within their shares of their disks. A larger journal could take the space of the
 * checkpoint without which it cannot be trimmed. Each member journals the writes of all, so this replica compares its
 * own journal with the shares of the others.
 *
 * While a majority is healthy, only the shares of its members throttle or stop writes. A healthy member is up, not
 * behind in time, and has a disk that is large enough for the data. The other members are protected by a rollover to a
 * new epoch, after which they journal nothing until they have fetched a checkpoint.
 *
 * A member whose disk is too small for the data is undersized. It may have no space for a checkpoint, and then cannot
 * trim its journal when the others do. So while the quorum needs that member, its share does not grow with the state as
 * other shares do, and all members refuse writes whenever it does.
 *
 * The quorum needs it if no majority is up without it, even counting members that are behind. A heartbeat does not say
 * why a member refuses writes, so all writes also stop if that member merely drains its clients before a shutdown.
 */
export class JournalShare {
  /** The indexes of the members that are {@link BEHIND_MS} behind. A count of instances would ignore their size. */
  behindInTime: readonly number[] = []
  isThrottled = false
  readonly #member: JournalShareParts
  readonly #journal: Journal
  #sample: { readonly executed: Vector; readonly ms: number } = { executed: [], ms: Number.NEGATIVE_INFINITY }
  #polledMs = 0
  /** The smallest share among the undersized members that the quorum needs. */
  #neededBytes = Number.POSITIVE_INFINITY

  constructor(member: JournalShareParts, journal: Journal) {
    this.#member = member
    this.#journal = journal
  }

  /** The lowest journal value that a learner still needs; infinity if there is none. */
  get neededByLearner(): number {
    return this.#member.options.listener.feed?.oldestValue ?? Number.POSITIVE_INFINITY
  }

  /** The smallest share among all members, in bytes. */
  smallestBytes(checkpointBytes: number): number {
    return this.#bytesOf(this.#member.options.shares.journalMib, checkpointBytes)
  }

  /**
   * Updates {@link behindInTime}. It is called after each trim of the journal, so that a member that has caught up
   * limits writes again only when the journal that was kept for it is gone.
   */
  findBehindInTime(nowMs: number): void {
    const { executed, ms } = this.#sample
    if (nowMs < ms + BEHIND_MS) return
    const { core } = this.#member
    const behind = core.peers.others.filter((peer) =>
      executed.some((slot, row) => slot > (peer.executed[row] as number)),
    )
    this.behindInTime = behind.map(({ id }) => id)
    this.#sample = { executed: core.executed.vector, ms: nowMs }
  }

  /**
   * Sets the limits of writes. Returns whether the journal is nearly full.
   *
   * @param owedFrom the first journal value that some member has not executed
   */
  poll(nowMs: number, checkpointBytes: number, owedFrom: number): boolean {
    const { core, limits } = this.#member
    const { identity, shares, memoryLimit, backlogLimitBytes, listener } = this.#member.options
    const journal = this.#journal
    const [creditBytes, passedMs] = [limits.journalCreditBytes, nowMs - this.#polledMs]
    this.#polledMs = nowMs
    limits.journalCreditBytes = Number.POSITIVE_INFINITY
    limits.isJournalFull = limits.isNeededPeerFull = this.isThrottled = false
    this.#neededBytes = Number.POSITIVE_INFINITY
    if (memoryLimit.undersized.length > 0) this.#protectNeeded()
    if (journal.bytes <= THROTTLED * this.smallestBytes(checkpointBytes)) return false

    const { members } = identity.members
    const up = this.#up
    const current = up.filter((member) => !this.behindInTime.includes(members.indexOf(member)))
    const healthy = current.filter(({ id }) => !memoryLimit.undersized.includes(id))
    const isMajority = healthy.length >= core.quorums.slow
    const shareOf = (some: readonly MemberInfo[]) =>
      this.#bytesOf(Math.min(...[identity, ...some].map(({ id }) => shares.journalMibOf(id))), checkpointBytes)
    const maxBytes = shareOf(isMajority ? healthy : up)
    limits.isJournalFull = journal.bytes > maxBytes

    const owedBytes = current.length < members.length ? journal.bytesFrom(owedFrom) : 0
    const learnerBytes = journal.bytesFrom(this.neededByLearner)
    this.isThrottled = Math.max(owedBytes, learnerBytes) > THROTTLED * maxBytes
    const rate = THROTTLED_RATE * maxBytes
    if (this.isThrottled) limits.journalCreditBytes = Math.min(creditBytes + (rate * passedMs) / 1000, rate)
    const owesTooMuch = backlogLimitBytes !== 0 && isMajority && owedBytes > OVERDUE * shareOf(up)
    if (owesTooMuch || learnerBytes > OVERDUE * maxBytes) listener.onOverdue()
    return journal.bytes > THROTTLED * maxBytes
  }

  get #up(): MemberInfo[] {
    const { core } = this.#member
    const { identity } = this.#member.options
    return identity.members.members.filter((_, row) => row === core.id || core.peers.alive(row))
  }

  /** Applies the shares and the refusals of the undersized members that complete a quorum. */
  #protectNeeded(): void {
    const { core, limits } = this.#member
    const { identity, shares, memoryLimit } = this.#member.options
    const up = this.#up
    const small = up.flatMap((member) => {
      const row = identity.members.members.indexOf(member)
      const refuses = row !== core.id && core.refuses(row) === Refuses.writes
      return memoryLimit.undersized.includes(member.id) ? { refuses, mib: shares.journalMibOf(member.id) } : []
    })
    // To complete the quorum, prefer members that accept writes, and among them those with the largest shares.
    small.sort((one, other) => Number(one.refuses) - Number(other.refuses) || other.mib - one.mib)
    const needed = small.slice(0, Math.max(core.quorums.slow - (up.length - small.length), 0))
    this.#neededBytes = Math.min(...needed.map(({ mib }) => mib)) * 2 ** 20
    limits.isNeededPeerFull = needed.some(({ refuses }) => refuses)
  }

  /**
   * Converts a share of the journal to bytes. A large state raises the share to 1.5 times its checkpoint, but not above
   * the share of an undersized member that the quorum needs.
   */
  #bytesOf(shareMib: number, checkpointBytes: number): number {
    return Math.min(Math.max(shareMib * 2 ** 20, 1.5 * checkpointBytes), this.#neededBytes)
  }
}
