import type { CoreStatus } from '../../../core/protocol/handle.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import { TTL_TICKS } from '../../execution/age.ts'
import { encodeSweep, encodeTick } from '../../execution/groups.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import {
  isCrowded,
  isFull,
  isGenerationDue,
  isOverfull,
  limitsWithin,
  SESSION_KINDS,
  SESSION_LIMITS,
  type SessionLimits,
  type SessionUsage,
} from '../../execution/sweep.ts'
import type { ClusterShares } from '../base/shares.ts'
import type { MemberParts, TurnPart } from '../base/turn-part.ts'
import type { WriteLimits } from '../limits/write-limits.ts'
import type { Proposals } from './writes/proposals.ts'

export interface SweeperParts extends Pick<MemberParts, 'notReady'> {
  readonly options: {
    readonly identity: { readonly members: Pick<Membership, 'epoch' | 'isReadOnly' | 'clusterVersion'> }
    /** The smallest share of memory for sessions among the members. */
    readonly shares: Pick<ClusterShares, 'sessionBytes'>
    /** The minimum time for which a session is retained after its last use. */
    readonly sessionTtlMs: number
  }
  readonly core: Pick<CoreStatus, 'id'>
  readonly sessions: SessionRegistry
  readonly proposals: Pick<Proposals, 'submitAlone'>
  /** The sweeper sets these flags for the kinds of sessions that are over capacity. */
  readonly limits: Pick<WriteLimits, 'areFull' | 'areCrowded'>
}

/**
 * A client session retains results, so that a retried request is not applied twice. A sweep is a command that begins a
 * new generation, and frees what the sessions of older generations hold. Each sweep interferes with all commands, so
 * sweeps are at least this far apart unless the sessions are nearly out of space (full).
 */
const GENERATION_MS = 5000

/** Whether the sessions of one kind need a sweep. A replica names `opened` sessions, and a client `chosen` ones. */
class SweepTrigger {
  /** The minimum usage since the last sweep. */
  #min: SessionUsage = { bytes: 0, numbers: 0, sessions: 0 }
  /** Whether the last sweep left the sessions full; and whether the last two did, so that sweeping early is futile. */
  #stayedFull = false
  #isFutile = false

  /** @param wasFull whether the sessions were full afterwards; commands after the sweep may have refilled them */
  swept(kept: SessionUsage, wasFull: boolean): void {
    this.#isFutile = wasFull && this.#stayedFull
    this.#stayedFull = wasFull
    this.#min = kept
  }

  /** @param isLate at least {@link GENERATION_MS} have passed since the last sweep */
  isDue(kept: SessionLimits, limits: SessionLimits, isLate: boolean): boolean {
    this.#min = {
      bytes: Math.min(this.#min.bytes, kept.bytes),
      numbers: Math.min(this.#min.numbers, kept.numbers),
      sessions: Math.min(this.#min.sessions, kept.sessions),
    }
    // Writes are refused until the next sweep, which always frees results and request numbers.
    if (isOverfull(kept, limits)) return true
    if (isLate) return isGenerationDue(kept, limits, this.#min) || isFull(kept, limits)
    return !this.#isFutile && isFull(kept, limits)
  }
}

/**
 * Proposes sweeps of the session registry when they are due. Each replica checks its own registry and proposes a sweep
 * of the current generation; if several do, only the first to execute has an effect.
 *
 * Sessions age by a replicated clock that counts in ticks. Each member proposes a claim that the current tick has
 * elapsed, when its own clock says so.
 */
export class Sweeper implements TurnPart {
  readonly #member: SweeperParts
  #sweeping = false
  #claiming = false
  readonly #triggers = { opened: new SweepTrigger(), chosen: new SweepTrigger() }
  #generation = 0
  #sweptMs = Number.NEGATIVE_INFINITY
  #ticks = -1
  #tickMs = 0

  constructor(member: SweeperParts) {
    this.#member = member
    this.#limitHeldResults()
  }

  poll(nowMs: number): void {
    this.#updateLimits()
    const { identity } = this.#member.options
    // A read-only cluster evicts no session: a retry of its request would later be applied a second time.
    if (this.#member.notReady !== null || identity.members.isReadOnly) return
    this.#sweepIfDue(nowMs)
    this.#claimIfElapsed(nowMs)
  }

  get #shareBytes(): number {
    return this.#member.options.shares.sessionBytes
  }

  get #sessionLimits(): SessionLimits {
    return limitsWithin(this.#shareBytes, this.#member.sessions.limits)
  }

  #limitHeldResults(): void {
    this.#member.sessions.maxHeldBytes = limitsWithin(this.#shareBytes, SESSION_LIMITS).bytes
  }

  #updateLimits(): void {
    this.#limitHeldResults()
    const { sessions, limits } = this.#member
    const sessionLimits = this.#sessionLimits
    for (const kind of SESSION_KINDS) {
      const kept = sessions.keptBy(kind)
      limits.areFull[kind] = isOverfull(kept, sessionLimits)
      limits.areCrowded[kind] = isCrowded(kept, sessionLimits)
    }
  }

  #sweepIfDue(nowMs: number): void {
    const { sessions, proposals } = this.#member
    const { generation } = sessions
    const limits = this.#sessionLimits
    if (generation !== this.#generation) {
      for (const kind of SESSION_KINDS) {
        const kept = sessions.keptBy(kind)
        this.#triggers[kind].swept(kept, this.#sweptMs > 0 && isFull(kept, limits))
      }
      this.#generation = generation
      this.#sweptMs = nowMs
    }
    const isLate = nowMs - this.#sweptMs >= GENERATION_MS
    const due = SESSION_KINDS.filter((kind) => this.#triggers[kind].isDue(sessions.keptBy(kind), limits, isLate))
    if (this.#sweeping || due.length === 0) return
    this.#sweeping = true
    proposals.submitAlone(encodeSweep(generation, Number.isFinite(this.#shareBytes) ? this.#shareBytes : 0), () => {
      this.#sweeping = false
      // The freed capacity is available immediately.
      this.#updateLimits()
    })
  }

  /**
   * Proposes the claim that the current tick has elapsed. The tick is timed from when the command that began it
   * executed here, or from the start of this process.
   */
  #claimIfElapsed(nowMs: number): void {
    const { sessions, core, proposals } = this.#member
    const { identity, sessionTtlMs } = this.#member.options
    const { epoch, clusterVersion } = identity.members
    const { ticks } = sessions
    if (ticks !== this.#ticks) {
      this.#ticks = ticks
      this.#tickMs = nowMs
    }
    if (this.#claiming || nowMs - this.#tickMs < sessionTtlMs / TTL_TICKS) return
    // From this format on, an expired session that its client has named is kept, so its requests never apply again.
    const keepsNames = clusterVersion.format >= 17
    if (!sessions.canAge(keepsNames) || sessions.hasClaimed(core.id, epoch)) return
    this.#claiming = true
    proposals.submitAlone(encodeTick(ticks, epoch, keepsNames), () => {
      this.#claiming = false
    })
  }
}
