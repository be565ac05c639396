import { createHmac } from 'node:crypto'
import { encodeHashKey } from '../../../execution/groups.ts'
import { LAGGING, type NotReady } from '../../base/not-ready.ts'
import type { Respond } from '../../base/requests.ts'
import type { MemberParts, PartOptions, TurnPart } from '../../base/turn-part.ts'
import type { Proposals } from '../writes/proposals.ts'
import { ReadOfAll } from './freshness.ts'

/**
 * In a new cluster, one member proposes the random key of the machine's hash tables. To avoid conflicts, each member
 * waits this much longer than the member with the previous id before it proposes a key.
 */
const HASH_KEY_STAGGER_MS = 100

/** How long the readiness check may take while the replica is presumed ready. */
const PRESUMED_CHECK_MS = 1000

interface ReadinessParts extends MemberParts {
  readonly options: PartOptions & {
    /** Until when the replica may serve clients without having passed the check, in ms; minus infinity for never. */
    readonly presumedReadyUntilMs: number
  }
  /** The member is suspended while its disk is full. */
  readonly state: { readonly isSuspended: boolean }
  readonly lag: { readonly isLagging: boolean }
  readonly proposals: Pick<Proposals, 'submitEmpty' | 'submitAlone'>
  /** Called each time the readiness check succeeds. */
  onCaughtUp(): void
}

/**
 * Decides whether a replica may serve clients. It must be connected to a quorum, and its own instances from before the
 * restart must be committed. Then it does a quorum read of all keys, so that all acknowledged writes have executed
 * here, and a trial write, which needs its journal and a quorum. Neither is a barrier, a command that interferes with
 * all others, because a barrier would stall the whole cluster while this replica has a slow disk or a slow network.
 *
 * In a new cluster, the trial write carries the random key of the machine's hash tables, and is a barrier. So a ready
 * replica has executed the key, and every command that it proposes follows the key on all replicas.
 *
 * A replica that was ready in the previous epoch (membership), and has executed that epoch to its end, has missed no
 * write. It is presumed ready as soon as it has a quorum, while the check runs.
 */
export class Readiness implements TurnPart {
  readonly #member: ReadinessParts
  /** The slot of this replica's last own instance from before the restart, according to its journal. */
  #slot = 0
  #stage: 'begins' | 'reads' | 'waits' | 'writes' | 'done' = 'begins'
  /** When this replica stops waiting for another member to propose the hash key, in ms. */
  #drawMs = 0
  #read: ReadOfAll | null = null
  #presumedUntilMs: number

  constructor(member: ReadinessParts) {
    this.#member = member
    this.#presumedUntilMs = member.options.presumedReadyUntilMs
  }

  /** Whether the check has succeeded since the last {@link restart}. */
  get hasPassed(): boolean {
    return this.#stage === 'done'
  }

  /** Called after the journal has been replayed. */
  begin(): void {
    this.#slot = this.#member.core.slot
  }

  /** Called when the replica must catch up again: it has fallen behind, or its state differs from that of its peers. */
  restart(): void {
    this.abandon()
    this.#stage = 'begins'
    this.#presumedUntilMs = Number.NEGATIVE_INFINITY
  }

  /** Cancels the quorum read, so that the check starts again. Call it when earlier responses of peers are outdated. */
  abandon(): void {
    if (this.#stage !== 'reads' && this.#stage !== 'waits') return
    if (this.#read !== null) this.#read.wanted = false
    this.#read = null
    this.#stage = 'begins'
  }

  /** Why the replica is not ready; null if it is ready. */
  get reason(): NotReady | null {
    const { core, lag } = this.#member
    if (core.isDiskHung) return { kind: 'disk hung', text: 'the disk is unresponsive' }
    if (!core.hasQuorum) return { kind: 'no quorum', text: 'no quorum of replicas is connected' }
    if (this.#stage === 'done' || this.#member.options.clock.now() < this.#presumedUntilMs) return null
    if (!this.#decided) return { kind: 'recovering', text: 'recovering commands from before the restart' }
    return lag.isLagging ? LAGGING : { kind: 'catching up', text: 'catching up' }
  }

  get dueMs(): number {
    return this.#stage === 'done' && this.reason === null ? Number.POSITIVE_INFINITY : 0
  }

  /** Starts the readiness check once its preconditions hold. */
  poll(): void {
    const { core, executor, state, lag } = this.#member
    const { clock } = this.#member.options
    if (this.#stage === 'waits') this.#write()
    if (this.#stage !== 'begins' || state.isSuspended || executor.paused || core.isOutvoted) return
    if (lag.isLagging || !core.bootstrapped) return
    if (core.isDiskHung || !core.hasQuorum || !this.#decided) return
    this.#stage = 'reads'
    this.#presumedUntilMs = Math.min(this.#presumedUntilMs, clock.now() + PRESUMED_CHECK_MS)
    this.#read = new ReadOfAll(() => {
      this.#read = null
      this.#stage = 'waits'
      this.#drawMs = clock.now() + core.id * HASH_KEY_STAGGER_MS
      this.#write()
    })
    core.read([this.#read])
    this.#member.arm()
  }

  #write(): void {
    const { core, proposals } = this.#member
    const { machine, clock, startNonce } = this.#member.options
    const needsKey = machine.keyspace?.hashing.hasKey === false
    if (needsKey && clock.now() < this.#drawMs) return
    this.#stage = 'writes'
    const respond: Respond = ({ outcome }) => {
      if (this.#stage === 'writes') this.#stage = outcome === 'done' && core.confirmState() ? 'done' : 'begins'
      if (this.#stage === 'done') this.#member.onCaughtUp()
    }
    if (!needsKey) return proposals.submitEmpty(0, respond)
    // No client can guess these bytes.
    const bytes = createHmac('sha256', startNonce).update('hash key').digest()
    proposals.submitAlone(encodeHashKey(bytes.readUInt32LE(0), bytes.readUInt32LE(4)), respond)
  }

  get #decided(): boolean {
    const { core } = this.#member
    return (core.committed[core.id] as number) >= this.#slot
  }
}
