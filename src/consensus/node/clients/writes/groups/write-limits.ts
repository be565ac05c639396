import { EpaxosError, ErrorCode } from '../../../../../core/base/errors.ts'
import { GroupKind } from '../../../../execution/groups.ts'
import type { PreparedGroup } from '../../../../execution/prepare-group.ts'
import type { SessionRegistry } from '../../../../execution/sessions.ts'
import { kindOf } from '../../../../execution/sweep.ts'
import type { TurnPart } from '../../../base/turn-part.ts'

/** The message for a nearly full disk, in the log, in the status, and for refused writes. */
export const NEARLY_FULL = 'the disk is nearly full: writes are refused'

export const JOURNAL_FULL = 'the journal fills its share of the disk: writes wait for a checkpoint or a catch-up'

const NEEDED_PEER_FULL = 'the quorum needs a member that refuses writes, and whose disk is too small for the data'

/** Groups up to this size need no {@link WriteLimits.journalCreditBytes}. */
const SMALL_BYTES = 4 << 10

/**
 * Refuses groups because of what they would change: any write in a read-only epoch, and writes that need space on the
 * disk, in the backlog for a lagging member, or in the session registry. The components that monitor these resources
 * set the fields. Read-only groups need no space, except for their numbers in the stream of a session.
 */
export class WriteLimits {
  /** While the disk is nearly full, only read-only groups are accepted. */
  onlyReads = false
  /** While the journal exceeds its share of the smallest disk among the healthy members, writes must wait. */
  isJournalFull = false
  /**
   * Writes must also wait while an undersized peer that the quorum needs refuses them. Heartbeats do not report this as
   * a refusal, or two such members would keep each other refusing.
   */
  isNeededPeerFull = false
  /** Finite while a backlog nearly fills that share. A group of any size is accepted while some is left. */
  journalCreditBytes = Number.POSITIVE_INFINITY
  /**
   * While the backlog is far above its limit, or above its memory, groups larger than this many bytes are accepted only
   * if they are read-only.
   */
  readonly maxWriteBytes = { backlog: Number.POSITIVE_INFINITY, memory: Number.POSITIVE_INFINITY }
  /** While the sessions of a kind exceed their capacity, their writes are refused. */
  readonly areFull = { opened: false, chosen: false }
  /** While there are too many session names of a kind, groups that would add one are refused. */
  readonly areCrowded = { opened: false, chosen: false }
  readonly #sessions: Pick<SessionRegistry, 'has' | 'areFinal'>
  readonly #isReadOnly: boolean

  /** @param isReadOnly whether the epoch refuses writes */
  constructor(sessions: Pick<SessionRegistry, 'has' | 'areFinal'>, isReadOnly: boolean) {
    this.#sessions = sessions
    this.#isReadOnly = isReadOnly
  }

  /**
   * Throws an `EpaxosError` if the group, which has this size, is refused.
   *
   * @param isDue whether the group contains expiries instead of client commands
   * @param isInSessionStream whether its reads are recorded in its session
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
    // Many small groups between two checks of the memory count like a large one.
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

interface ThrottleOptions {
  /** The unit in which the backlog is allowed to grow; 0 for no limit. */
  readonly limitBytes: number
  /** The multiple of the limit that is never throttled; {@link FREE_LIMITS} by default. */
  readonly freeLimits?: number
  /** How long an excess is not throttled; {@link GRACE_MS} by default. */
  readonly graceMs?: number
  /** The size of the backlog that is retained for lagging members. */
  readonly backlogBytes: () => number
  /** Sets the size above which writes are refused as `busy`; infinite while writes are not throttled. */
  readonly accept: (maxBytes: number) => void
}

const FREE_LIMITS = 2

/** A brief excess is normal: if an epoch rollover is possible, it happens within a few seconds. */
const GRACE_MS = 5000

/** While throttled, the backlog may grow by one limit in this time, by the next in twice this time, and so on. */
const STEP_MS = 60_000

/**
 * A write is accepted if `SHARE` writes of its size fit in the allowed backlog plus 1/`PART` of the limit. So small
 * writes pass while large ones wait, and no client waits for long.
 */
const SHARE = 16
const PART = 8

/** The interval between checks. */
const CHECK_MS = 5

/**
 * Throttles writes while the backlog is far above its limit and no epoch rollover happens, because a member is
 * receiving a checkpoint (`rollover.ts`). The backlog grows ever more slowly, but writes never stop completely.
 */
export class Throttle implements TurnPart {
  readonly #options: ThrottleOptions
  /** The backlog size that is currently allowed. */
  #maxBytes = 0
  /** The time of the last check; null before the first one. */
  #checkedMs: number | null = null
  /** When the backlog was last within the free limits, and its size when throttling started. */
  #freeMs = 0
  #firstBytes = 0

  constructor(options: ThrottleOptions) {
    this.#options = options
  }

  turned(nowMs: number): void {
    const { limitBytes, freeLimits = FREE_LIMITS, graceMs = GRACE_MS, backlogBytes, accept } = this.#options
    const passedMs = nowMs - (this.#checkedMs ?? nowMs - CHECK_MS)
    if (limitBytes === 0 || passedMs < CHECK_MS) return
    if (this.#checkedMs === null) this.#freeMs = nowMs
    this.#checkedMs = nowMs
    const bytes = backlogBytes()
    const freeBytes = freeLimits * limitBytes
    if (bytes <= freeBytes) this.#freeMs = nowMs
    if (nowMs - this.#freeMs < graceMs) {
      this.#firstBytes = this.#maxBytes = Math.max(freeBytes, bytes)
      return accept(Number.POSITIVE_INFINITY)
    }
    const steps = (this.#maxBytes - this.#firstBytes) / limitBytes
    this.#maxBytes += (limitBytes * passedMs) / (STEP_MS * 2 ** steps)
    accept(Math.max(0, this.#maxBytes + limitBytes / PART - bytes) / SHARE)
  }
}
