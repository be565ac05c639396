import type { CoreStatus } from '../../../core/protocol/handle.ts'
import { OUTAGE_MS, OUTAGE_SILENCE_MS } from '../../../core/protocol/timing.ts'
import type { TurnPart } from '../base/turn-part.ts'
import type { Proposals } from '../clients/writes/proposals.ts'

const CUT_OFF = 'the replica was cut off from its peers or its disk during the request'

interface CutOffOptions {
  readonly core: CoreStatus
  readonly proposals: Pick<Proposals, 'proposer' | 'abandonRemote'>
  /** Whether the epoch is ending, so that its peers leave. */
  readonly isEnding: () => boolean
  /** See `Requests.onOutage`. */
  readonly onOutage: () => void
}

/** Withdraws the writes of a member that is cut off from every quorum, or from its disk (protocol.md §8, Outages). */
export class CutOff implements TurnPart {
  readonly #options: CutOffOptions
  /** Since when the member has been unable to commit, in ms; infinity while it is able to. */
  #sinceMs = Number.POSITIVE_INFINITY
  /** An epoch that has had no quorum yet is still starting, and its requests wait for their timeouts. */
  #state: 'starting' | 'serving' | 'cut off' = 'starting'

  constructor(options: CutOffOptions) {
    this.#options = options
  }

  poll(nowMs: number): void {
    const { core, proposals, isEnding, onOutage } = this.#options
    if (isEnding()) return
    const mayCommit = core.hasQuorum && !core.isDiskHung
    this.#sinceMs = mayCommit ? Number.POSITIVE_INFINITY : Math.min(this.#sinceMs, nowMs)
    const isHeard = core.peers.countHeard(nowMs - OUTAGE_SILENCE_MS) >= core.quorums.slow
    if (isHeard && mayCommit) this.#state = 'serving'
    if (isHeard && nowMs - this.#sinceMs < OUTAGE_MS) return
    proposals.proposer.withdraw()
    if (this.#state === 'starting') return
    if (this.#state === 'serving') onOutage()
    this.#state = 'cut off'
    proposals.abandonRemote(CUT_OFF)
  }

  discount(ms: number): void {
    this.#sinceMs += ms
  }
}
