import { EpaxosError, ErrorCode } from '../../errors.ts'
import { GroupKind, type PreparedGroup } from '../../execution/groups.ts'
import type { SessionTable } from '../../execution/sessions.ts'
import { kindOf } from '../../execution/sweep.ts'
import type { TurnPart } from '../turn-part.ts'

/** What the log, a refused update and the status say then. */
export const NEARLY_FULL = 'the disk is nearly full: updates are refused'

/**
 * Which groups are refused because of what they would change: anything in a read-only epoch, or what needs room on the
 * disk, for a member that is away, or among the sessions. Whoever watches the room sets the fields. Groups that change
 * nothing always pass.
 */
export class UpdateLimits {
  /** While the disk is nearly full, only groups that change nothing are accepted. */
  onlyReads = false
  /** While much too much is kept for members that are away, larger groups are accepted only if they change nothing. */
  largestUpdate = Number.POSITIVE_INFINITY
  /** While sessions of a kind keep more than they may, no update of such a session is accepted. */
  readonly areFull = { opened: false, chosen: false }
  /** While there are too many names of sessions of a kind, nothing is accepted that adds one. */
  readonly areCrowded = { opened: false, chosen: false }
  readonly #sessions: Pick<SessionTable, 'has' | 'areFinal'>
  readonly #isReadOnly: boolean

  /** @param isReadOnly whether the epoch takes no writes */
  constructor(sessions: Pick<SessionTable, 'has' | 'areFinal'>, isReadOnly: boolean) {
    this.#sessions = sessions
    this.#isReadOnly = isReadOnly
  }

  /**
   * Throws an `EpaxosError` if the group of so many bytes is refused.
   *
   * @param isDue whether it ends what is due in the state, as keys with a lifetime
   */
  check(group: PreparedGroup, bytes: number, isDue = false): void {
    const isForCommands = group.kind === GroupKind.commands
    if (isForCommands && group.writeCommands === 0) return
    if (!isForCommands || group.changes > 0) {
      if (this.#isReadOnly && !isDue) {
        if (this.#repeatsOnly(group)) return
        throw new EpaxosError(ErrorCode.readOnly, 'the cluster takes no writes since its final backup')
      }
      if (this.onlyReads) throw new EpaxosError(ErrorCode.diskFull, NEARLY_FULL)
    }
    if (bytes > this.largestUpdate) {
      const message = 'too much is kept for a replica that is just coming back: again in a moment'
      throw new EpaxosError(ErrorCode.busy, message)
    }
    const kind = kindOf(group.session)
    if ((this.areCrowded[kind] && this.#addsName(group)) || (this.areFull[kind] && fillsSessions(group))) {
      throw new EpaxosError(ErrorCode.busy, 'all sessions together keep too much: again in a moment')
    }
  }

  /** Whether there may be one more name of a session afterwards, open or closed. */
  #addsName({ kind, session }: PreparedGroup): boolean {
    return kind === GroupKind.open || (session !== '' && !this.#sessions.has(session))
  }

  /** Whether all that the group would do was done before, and it asks for the results. */
  #repeatsOnly({ kind, session, first, count }: PreparedGroup): boolean {
    return kind === GroupKind.commands && session !== '' && this.#sessions.areFinal(session, first, count)
  }
}

/** Whether sessions may keep more afterwards. */
function fillsSessions({ kind, session }: PreparedGroup): boolean {
  return kind === GroupKind.open || (kind === GroupKind.commands && session !== '')
}

interface BrakeOptions {
  /** See `MemberOptions.backlogLimitBytes`. */
  readonly limitBytes: number
  /** What is kept for members that lack much; see `heldBytes`. */
  readonly heldBytes: () => number
  /** From now on updates of more than so many bytes are refused as `busy`; infinite while nothing is slowed. */
  readonly accept: (mostBytes: number) => void
}

const FREE_LIMITS = 2

/** More than that for a short time is nothing unusual: the epoch is renewed within some seconds, if it may be. */
const PATIENCE_MS = 5000

/** Beyond that, as much as the limit may be added in this time at first; then in twice the time, and so on. */
const STEP_MS = 60_000

/**
 * Updates are accepted while there is room for so many of their size, in this part of the limit beyond what may be kept
 * now. So those of small clients pass while large ones wait, and nobody waits for long.
 */
const SHARE = 16
const PART = 8

/** Between two looks. */
const LOOK_MS = 5

/**
 * Slows updates down while much more than the limit is kept for others, and no epoch is renewed because one of them is
 * just getting the state (`rollover.ts`). What is kept grows more and more slowly, and never stops: the cluster goes on.
 */
export class Brake implements TurnPart {
  readonly #options: BrakeOptions
  /** So much may be kept now. */
  #mostBytes = 0
  /** Null before the first look. */
  #lookedMs: number | null = null
  /** When there was less than {@link FREE_LIMITS}, for the last time, and what was kept when the patience ended. */
  #freeMs = 0
  #firstBytes = 0

  constructor(options: BrakeOptions) {
    this.#options = options
  }

  turned(nowMs: number): void {
    const { limitBytes, heldBytes, accept } = this.#options
    const passedMs = nowMs - (this.#lookedMs ?? nowMs - LOOK_MS)
    if (limitBytes === 0 || passedMs < LOOK_MS) return
    if (this.#lookedMs === null) this.#freeMs = nowMs
    this.#lookedMs = nowMs
    const bytes = heldBytes()
    const freeBytes = FREE_LIMITS * limitBytes
    if (bytes <= freeBytes) this.#freeMs = nowMs
    if (nowMs - this.#freeMs < PATIENCE_MS) {
      this.#firstBytes = this.#mostBytes = Math.max(freeBytes, bytes)
      return accept(Number.POSITIVE_INFINITY)
    }
    const steps = (this.#mostBytes - this.#firstBytes) / limitBytes
    this.#mostBytes += (limitBytes * passedMs) / (STEP_MS * 2 ** steps)
    accept(Math.max(0, this.#mostBytes + limitBytes / PART - bytes) / SHARE)
  }
}
