import { OUTAGE_SILENCE_MS } from '../../../core/protocol/timing.ts'
import { UNLIMITED } from '../../execution/batch-execution.ts'
import { ReadOfAll } from '../clients/reads/readiness.ts'
import type { LongCommands } from './long-commands.ts'
import type { MemberParts } from './member-parts.ts'

/** A longer gap between two turns, apart from long work, means that the process was paused, as by SIGSTOP. */
export const STALL_MS = 1000

/**
 * Handles the gaps between the activities of a member (protocol.md §8, Outages):
 *
 * - A gap above `OUTAGE_SILENCE_MS` is an outage, whatever its cause, because a proxy may have moved the clients.
 * - After a shorter one, connections stay open and requests go on. But during a pause, the peers may have accepted a
 *   copy of this data directory instead (§9). So nothing more executes until a quorum has responded to a new probe.
 */
export class Pauses {
  readonly #member: MemberParts
  readonly #longCommands: LongCommands
  /** How far the wall clock was ahead at the last activity, in ms. A suspension may stop only the monotonic clock. */
  #aheadMs = Number.POSITIVE_INFINITY
  /** The probe that execution waits for; null if there is none. */
  #check: { readonly read: ReadOfAll; readonly probe: number } | null = null
  /** The sum of the pauses since a quorum last responded, in ms. Clients were not served between them either. */
  #earlierMs = 0

  constructor(member: MemberParts, longCommands: LongCommands) {
    this.#member = member
    this.#longCommands = longCommands
  }

  /** Whether the current gap is an outage, which {@link notice} has yet to begin. */
  isOutage(nowMs: number): boolean {
    const suspendedMs = Math.max(0, this.#member.options.clock.wall() - nowMs - this.#aheadMs)
    return this.#earlierMs + nowMs - this.#longCommands.awakeMs + suspendedMs > OUTAGE_SILENCE_MS
  }

  /** Called before each activity. Returns whether an outage has begun; queued frames are then ignored. */
  notice(nowMs: number): boolean {
    const [member, longCommands] = [this.#member, this.#longCommands]
    const aheadMs = member.options.clock.wall() - nowMs
    const suspendedMs = aheadMs > this.#aheadMs ? aheadMs - this.#aheadMs : 0
    if ((nowMs < longCommands.quietUntilMs && suspendedMs <= STALL_MS) || !member.isRunning) {
      longCommands.awakeMs = nowMs
      this.#aheadMs = aheadMs
      return false
    }
    const gapMs = this.#earlierMs + nowMs - longCommands.awakeMs + suspendedMs
    const isOutage = gapMs > OUTAGE_SILENCE_MS
    if (isOutage) this.#beginOutage(gapMs)
    this.#aheadMs = aheadMs
    const pausedMs = longCommands.wake(nowMs)
    if (pausedMs + suspendedMs > STALL_MS) {
      this.#probe(nowMs)
      if (!isOutage) this.#continueAfter(gapMs, pausedMs)
    }
    return isOutage
  }

  /** The member stays unready throughout, so that the input which follows a response is not accepted. */
  #beginOutage(gapMs: number): void {
    const member = this.#member
    const { executor, proposals, options } = member
    const { identity, transport, logger, workCredit } = options
    logger.warn({ stalledMs: Math.round(gapMs) }, 'process was paused or busy; disconnecting clients and peers')
    // A proxy may have cut off the reply to a write on credit. Its client would resend it, and cause the next outage.
    workCredit.close()
    try {
      // A client that gets no response to its long command would resend it for ever.
      if (executor.unfinished !== null && !member.suspended) executor.run(UNLIMITED, 1)
      proposals.respondToExecuted()
    } catch (error) {
      return member.fail(error as Error)
    }
    member.giveUpClients('the replica was paused or busy during the request')
    for (const { id } of identity.members.members) if (id !== identity.id) transport.drop(id)
    this.#earlierMs = 0
  }

  #continueAfter(gapMs: number, pausedMs: number): void {
    this.#member.options.logger.warn({ stalledMs: Math.round(gapMs - this.#earlierMs) }, 'process pause detected')
    this.#earlierMs = this.#check === null ? 0 : gapMs
    this.#longCommands.discountPause(pausedMs)
  }

  /** A peer that has accepted a copy has closed its links to this process, and so does not respond. */
  #probe(nowMs: number): void {
    const { core, executor, time } = this.#member
    time.abandon()
    if (!core.bootstrapped) return
    if (this.#check !== null) this.#check.read.wanted = false
    const read = new ReadOfAll(() => {})
    core.advance(nowMs)
    core.read([read])
    this.#check = { read, probe: core.reads.number }
    executor.waitsForQuorum = true
    this.#member.arm()
  }

  /** Resumes execution if a quorum has responded. Call it in each turn while `Executor.waitsForQuorum` is set. */
  resumeIfConfirmed(): void {
    const { core, executor } = this.#member
    if (this.#check === null || core.reads.probes.has(this.#check.probe)) return
    this.#check = null
    this.#earlierMs = 0
    executor.waitsForQuorum = false
  }
}
