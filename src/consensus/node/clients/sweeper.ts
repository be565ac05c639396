import { TTL_TICKS } from '../../execution/age.ts'
import { encodeSweep, encodeTick } from '../../execution/groups.ts'
import type { SessionTable } from '../../execution/sessions.ts'
import {
  isCrowded,
  isFull,
  isGenerationDue,
  isOverfull,
  SESSION_KINDS,
  type SessionLimits,
  type SessionUsage,
} from '../../execution/sweep.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import type { Proposals } from './proposals.ts'
import type { UpdateLimits } from './update-limits.ts'

export interface SweeperOptions extends Pick<PartOptions, 'notReady'> {
  readonly sessions: SessionTable
  readonly core: Pick<PartOptions['core'], 'id'>
  readonly identity: { readonly members: Pick<PartOptions['identity']['members'], 'epoch' | 'isReadOnly'> }
  /** How long a session is remembered after its last use, at least. */
  readonly lifetimeMs: number
  readonly proposals: Pick<Proposals, 'submitAlone'>
  /** Hear for which sessions there is no room. */
  readonly limits: Pick<UpdateLimits, 'areFull' | 'areCrowded'>
}

/** The time between sweeps that only end a generation: each makes all commands wait for each other once. */
const GENERATION_MS = 5000

/** Whether the sessions of one kind need a sweep. */
class Need {
  /** The minimum that was kept since the last sweep. */
  #least: SessionUsage = { bytes: 0, numbers: 0, sessions: 0 }
  /** They were full after the last sweep, and after the one before, too: sweeps make no room. */
  #stayedFull = false
  #inVain = false

  /** @param wasFull what executed behind the sweep may have filled it again */
  swept(kept: SessionUsage, wasFull: boolean): void {
    this.#inVain = wasFull && this.#stayedFull
    this.#stayedFull = wasFull
    this.#least = kept
  }

  /** @param isLate the last sweep was some time ago */
  isDue(kept: SessionLimits, limits: SessionLimits, isLate: boolean): boolean {
    this.#least = {
      bytes: Math.min(this.#least.bytes, kept.bytes),
      numbers: Math.min(this.#least.numbers, kept.numbers),
      sessions: Math.min(this.#least.sessions, kept.sessions),
    }
    if (isLate) return isGenerationDue(kept, limits, this.#least) || isFull(kept, limits)
    return !this.#inVain && isFull(kept, limits)
  }
}

/**
 * Proposes sweeps of the sessions in time (sessions.ts). Each replica looks at its own table and proposes a sweep of
 * the current generation; if several do, only the first to execute has an effect. Each member also claims that the
 * present tick of the sessions' clock is over, when its own clock says so (age.ts).
 */
export class Sweeper implements TurnPart {
  readonly #options: SweeperOptions
  #sweeping = false
  #claiming = false
  readonly #needs = { opened: new Need(), chosen: new Need() }
  #generation = 0
  #sweptMs = Number.NEGATIVE_INFINITY
  #ticks = -1
  #tickMs = 0

  constructor(options: SweeperOptions) {
    this.#options = options
  }

  poll(nowMs: number): void {
    this.#tellFull()
    const { notReady, identity } = this.#options
    // A repetition of a request whose session is forgotten would be done once more.
    if (notReady() !== null || identity.members.isReadOnly) return
    this.#sweepIfDue(nowMs)
    this.#claimIfOver(nowMs)
  }

  #tellFull(): void {
    const { sessions, limits } = this.#options
    for (const kind of SESSION_KINDS) {
      const kept = sessions.keptBy(kind)
      limits.areFull[kind] = isOverfull(kept, sessions.limits)
      limits.areCrowded[kind] = isCrowded(kept, sessions.limits)
    }
  }

  #sweepIfDue(nowMs: number): void {
    const { sessions, proposals } = this.#options
    const { generation, limits } = sessions
    if (generation !== this.#generation) {
      for (const kind of SESSION_KINDS) {
        const kept = sessions.keptBy(kind)
        this.#needs[kind].swept(kept, this.#sweptMs > 0 && isFull(kept, limits))
      }
      this.#generation = generation
      this.#sweptMs = nowMs
    }
    const isLate = nowMs - this.#sweptMs >= GENERATION_MS
    const due = SESSION_KINDS.filter((kind) => this.#needs[kind].isDue(sessions.keptBy(kind), limits, isLate))
    if (this.#sweeping || due.length === 0) return
    this.#sweeping = true
    proposals.submitAlone(encodeSweep(generation), () => {
      this.#sweeping = false
      // There is room at once.
      this.#tellFull()
    })
  }

  /** The tick is measured from the execution of its beginning, or from the start of this process. */
  #claimIfOver(nowMs: number): void {
    const { sessions, core, identity, lifetimeMs, proposals } = this.#options
    const { epoch } = identity.members
    const { ticks } = sessions
    if (ticks !== this.#ticks) {
      this.#ticks = ticks
      this.#tickMs = nowMs
    }
    if (this.#claiming || nowMs - this.#tickMs < lifetimeMs / TTL_TICKS) return
    // Without sessions nothing has an age.
    if (sessions.size === 0 || sessions.hasClaimed(core.id, epoch)) return
    this.#claiming = true
    proposals.submitAlone(encodeTick(ticks, epoch), () => {
      this.#claiming = false
    })
  }
}
