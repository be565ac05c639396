import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { GroupKind } from '../../execution/groups.ts'
import type { PreparedGroup } from '../../execution/prepare-group.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import { kindOf } from '../../execution/sweep.ts'

/** The message for a nearly full disk, in the log, in the status, and for refused writes. */
export const NEARLY_FULL = 'the disk is nearly full: writes are refused'

export const JOURNAL_FULL = 'the journal fills its share of the disk: writes wait for a checkpoint or a catch-up'

const NEEDED_PEER_FULL = 'the quorum needs a member that refuses writes, and whose disk is too small for the data'

/** Requests up to this size are accepted even when {@link WriteLimits.journalCreditBytes} is used up. */
const SMALL_BYTES = 4 << 10

/**
 * Refuses groups (the commands of one request) because of what they would change: any write in a read-only epoch, and
 * writes that need space on the disk, in the backlog for a lagging member, or in the session registry. The components
 * that monitor these resources set the fields. Read-only groups need no space, unless a session orders them: the
 * registry then records their request numbers.
 *
 * A write is refused because:
 * - the disk is nearly full (`member/space.ts`);
 * - the journal fills its share of the smallest disk (`journal-share.ts`);
 * - the backlog is far above its limit, or above its share of the memory (`backlog-limits.ts`);
 * - the session registry is full (`clients/session-sweeper.ts`).
 *
 * The limits on the size of the state and on the work of a command are not checked here, but when a group executes.
 */
export class WriteLimits {
  /** While the disk is nearly full, only read-only groups are accepted. */
  onlyReads = false
  /** While the journal exceeds its share of the smallest disk among the healthy members, writes must wait. */
  isJournalFull = false
  /**
   * Writes must also wait while the quorum needs a peer that refuses writes, and whose disk is too small for the data.
   * This replica does not announce that as its own refusal, or two such members would keep each other refusing.
   */
  isNeededPeerFull = false
  /**
   * The bytes of large groups that may still be accepted. It is finite only while the journal that is kept for lagging
   * members nearly fills its share of the disk. A group of any size is accepted while it is positive.
   */
  journalCreditBytes = Number.POSITIVE_INFINITY
  /** The largest write that is accepted. It is finite while the backlog exceeds its size limit or its memory share. */
  readonly maxWriteBytes = { backlog: Number.POSITIVE_INFINITY, memory: Number.POSITIVE_INFINITY }
  /**
   * While the sessions of a kind exceed their capacity, their writes are refused. The kinds are sessions whose name a
   * replica has assigned (`opened`), and those whose name a client has `chosen`.
   */
  readonly areFull = { opened: false, chosen: false }
  /** While there are too many session names of a kind, groups that would add one are refused. */
  readonly areCrowded = { opened: false, chosen: false }
  readonly #sessions: Pick<SessionRegistry, 'has' | 'areFinal'>
  readonly #isReadOnly: boolean

  constructor(sessions: Pick<SessionRegistry, 'has' | 'areFinal'>, isReadOnly: boolean) {
    this.#sessions = sessions
    this.#isReadOnly = isReadOnly
  }

  /**
   * Throws an `EpaxosError` if the group, which has this size, is refused.
   *
   * @param isDue whether the group only expires keys, and comes from no client
   * @param isInSessionStream whether a session orders the group, and so records even its reads
   */
  check(group: PreparedGroup, bytes: number, isDue = false, isInSessionStream = false): void {
    const isForCommands = group.kind === GroupKind.commands
    if (isForCommands && group.writeCommands === 0) {
      if (isInSessionStream) this.#checkSessions(group)
      return
    }
    if (!isForCommands || group.changes > 0) {
      if (this.#isReadOnly && !isDue) {
        if (this.#repeatsOnly(group)) return
        throw new EpaxosError(ErrorCode.readOnly, 'the cluster is read-only since its final backup')
      }
      if (this.onlyReads) throw new EpaxosError(ErrorCode.diskFull, NEARLY_FULL)
      if (this.isNeededPeerFull) throw new EpaxosError(ErrorCode.busy, NEEDED_PEER_FULL)
      if (this.isJournalFull) throw new EpaxosError(ErrorCode.busy, JOURNAL_FULL)
    }
    const lacksCredit = bytes > SMALL_BYTES && this.journalCreditBytes <= 0
    if (lacksCredit || bytes > this.maxWriteBytes.backlog || bytes > this.maxWriteBytes.memory) {
      const message = 'writes are throttled while a replica catches up or is down; retry shortly'
      throw new EpaxosError(ErrorCode.busy, message)
    }
    this.#checkSessions(group)
    // This limit is set only every few ms. Deducting each group makes many small ones count like a large one.
    this.maxWriteBytes.memory -= bytes
    if (bytes > SMALL_BYTES) this.journalCreditBytes -= bytes
  }

  #checkSessions(group: PreparedGroup): void {
    const { areCrowded, areFull } = this
    if (!(areCrowded.opened || areCrowded.chosen || areFull.opened || areFull.chosen)) return
    const kind = kindOf(group.session)
    if ((areCrowded[kind] && this.#addsName(group)) || (areFull[kind] && fillsSessions(group))) {
      throw new EpaxosError(ErrorCode.busy, 'the session registry is full; retry shortly')
    }
  }

  /** Whether the group may add a session name, open or closed. */
  #addsName({ kind, session }: PreparedGroup): boolean {
    return kind === GroupKind.open || (session !== '' && !this.#sessions.has(session))
  }

  /** Whether the group is a retry whose commands were all applied before, so that it only fetches their results. */
  #repeatsOnly({ kind, session, first, count }: PreparedGroup): boolean {
    return kind === GroupKind.commands && session !== '' && this.#sessions.areFinal(session, first, count)
  }
}

/** Whether the group may increase the size of the session registry. */
function fillsSessions({ kind, session }: PreparedGroup): boolean {
  return kind === GroupKind.open || (kind === GroupKind.commands && session !== '')
}
