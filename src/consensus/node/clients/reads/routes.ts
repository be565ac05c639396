import { EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import type { Vector } from '../../../../core/engine/engine.ts'
import { FootprintBuilder } from '../../../../core/engine/footprint.ts'
import { GROUP_HEADER_BYTES } from '../../../execution/groups.ts'
import type { StateMachine } from '../../../execution/machine.ts'
import { prepareGroup } from '../../../execution/prepare-group.ts'
import { MAX_LOCAL_AGE_MS, type ReadMode, type Requester, type Respond, refusalBy } from '../../base/requests.ts'
import type { Expiries } from '../time/expiries.ts'
import type { ListingExpiries } from '../time/listing-expiries.ts'
import type { Proposals } from '../writes/proposals.ts'
import { probedLate, type ReadGroup } from './read-groups.ts'
import { Reads, type ReadsOptions } from './reads.ts'
import { StaleReads, type StaleReadsOptions } from './stale-reads.ts'

export interface ReadRoutesOptions extends Omit<ReadsOptions & StaleReadsOptions, 'seesDue' | 'toLog' | 'holds'> {
  readonly expiries: Pick<Expiries, 'before' | 'mayBeDue' | 'seesDue'>
  readonly listings: ListingExpiries
  readonly proposals: Pick<Proposals, 'submit'>
  /** See `Requests.ageMs`. */
  readonly ageMs: () => number | null
  /** How far the agreed time of this replica may be behind, in ms. */
  readonly lagMs: () => number
  /** Decodes a read token. Instances that are missing here arrive without being requested, or the read times out. */
  readonly upTo: (token: string) => Vector
  /** On a follower, which has no `core`: sends a group to a member. */
  readonly forward?: (group: Uint8Array, mode: ReadMode, respond: Respond, requester: Requester) => void
}

/**
 * Chooses how a member or a follower serves an admitted group. It takes the first way that the mode allows:
 *
 * 1. **Local:** at once from the state (`StaleReads`), or once that has reached a token (`Reads`).
 * 2. **Quorum:** after a probe of the peers (`Reads`). A follower leaves this way and the next to its source.
 * 3. **Log:** as a write, behind the expiries of its due keys (`Proposals`).
 *
 * A read that has waited goes to the log after all if a key has become due, or if it fails the check for several keys.
 * A view that finds a due key does so as another command (repeats.ts). A port adds only the order of its connection.
 */
export class ReadRoutes {
  readonly reads: Reads
  readonly staleReads: StaleReads
  readonly #options: ReadRoutesOptions

  constructor(options: ReadRoutesOptions) {
    const { expiries, listings } = options
    const parts = { ...options, seesDue: expiries.seesDue.bind(expiries), toLog: this.#toLog.bind(this) }
    this.#options = options
    this.reads = new Reads({ ...parts, holds: listings.holds.bind(listings) })
    this.staleReads = new StaleReads(parts)
  }

  /**
   * Throws an `EpaxosError` if the group is refused at once; otherwise `respond` is called once.
   *
   * @param nowMs when the group arrived: its timeout counts from then
   */
  submit(group: Uint8Array, mode: ReadMode, respond: Respond, min: string, nowMs: number, requester: Requester): void {
    const { machine, expiries, proposals, forward, upTo, lagMs, requestTimeoutMs } = this.#options
    if (mode === 'min') {
      if (this.reads.submit(group, nowMs, upTo(min), respond, false, requester)) return
      throw new EpaxosError(ErrorCode.badCommand, 'invalid min read: a command must write no key, and read 1 to 512')
    }
    if (mode === 'stale' || (mode === 'local' && this.#isFresh && !expiries.mayBeDue(group, undefined, lagMs())))
      return this.staleReads.submit(group, respond, requester, mode === 'stale')
    const { sinceMs = nowMs } = requester
    const mayProbe = mode !== 'log' && forward === undefined && expiries.before(group) === null
    if (mayProbe && this.reads.submit(group, sinceMs, null, respond, mode !== 'linearizable', requester)) return
    if (requester.onlyReads && prepareGroup(Uint8Array.from(group), machine, new FootprintBuilder(), null).writeCommands)
      throw new EpaxosError(ErrorCode.badCommand, 'a query must not write: propose this command instead')
    if (forward !== undefined) return forward(group, mode, respond, requester)
    const origin = requester.isRepeat === true ? 'carried' : 'client'
    proposals.submit(group, nowMs, respond, requester, sinceMs + requestTimeoutMs, origin)
  }

  /** Like {@link submit}, for a group that {@link startsWithQuery}. */
  query(group: Uint8Array, mode: ReadMode, respond: Respond, min: string, requester: Requester): void {
    const { listings, forward, upTo } = this.#options
    if (mode === 'log')
      throw new EpaxosError(ErrorCode.badCommand, 'invalid consistency for a query: queries cannot go through the log')
    if (mode === 'min') return this.reads.query(group, upTo(min), respond, requester)
    if (mode === 'stale' || (mode === 'local' && this.#isFresh)) return this.reads.query(group, mode, respond, requester)
    if (forward === undefined) return this.reads.query(group, 'linearizable', respond, requester)
    listings.forgetScans()
    forward(group, 'linearizable', respond, requester)
  }

  get #isFresh(): boolean {
    return (this.#options.ageMs() ?? Number.POSITIVE_INFINITY) <= MAX_LOCAL_AGE_MS
  }

  /** Proposes a group that has waited to be read outside the log. It keeps its deadline. */
  #toLog({ bytes, sinceMs, respond, requester }: ReadGroup): void {
    const { proposals, clock, requestTimeoutMs, arm } = this.#options
    try {
      proposals.submit(bytes, clock.now(), probedLate(respond), requester, sinceMs + requestTimeoutMs)
      arm()
    } catch (error) {
      respond(refusalBy(error))
    }
  }
}

/** Whether the group starts with a query. If so, it must contain only queries. */
export function startsWithQuery(group: Uint8Array, { keyspace }: Pick<StateMachine, 'keyspace'>): boolean {
  return keyspace?.queries.has(group, GROUP_HEADER_BYTES + (group[5] as number) + 4) === true
}
