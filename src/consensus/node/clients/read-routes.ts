import { readU32 } from '../../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Vector } from '../../../core/engine/engine.ts'
import { FootprintBuilder } from '../../../core/engine/footprint.ts'
import type { Budget } from '../../execution/batch-execution.ts'
import { GROUP_COUNT_AT, GROUP_HEADER_BYTES } from '../../execution/groups.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { prepareGroup } from '../../execution/prepare-group.ts'
import {
  MAX_LOCAL_AGE_MS,
  type NamedMode,
  notReadyRefusal,
  type Requester,
  type Respond,
  refusalBy,
} from '../base/requests.ts'
import type { Freshness } from './reads/freshness.ts'
import { probedLate, type ReadGroup } from './reads/read-groups.ts'
import type { ReadsParts } from './reads/reads.ts'
import { Reads } from './reads/reads.ts'
import type { StaleReadsParts } from './reads/stale-reads.ts'
import { StaleReads } from './reads/stale-reads.ts'
import type { Expiries } from './time/expiries.ts'
import type { ListingExpiries } from './time/listing-expiries.ts'
import { asksForTime } from './time/time-hold.ts'
import type { Proposals } from './writes/proposals.ts'

export interface ReadRoutesParts extends ReadsParts, StaleReadsParts {
  readonly expiries: Pick<
    Expiries,
    'stampTime' | 'before' | 'mayBeDue' | 'mayAnyBeDue' | 'seesDue' | 'latestMs' | 'dueIn'
  >
  readonly listings: ListingExpiries
  readonly proposals: Pick<Proposals, 'submit'>
  readonly freshness: Pick<Freshness, 'ageMs' | 'ask' | 'want'>
  /** Decodes a read token into the slots to await. The read does not fetch missing instances, and may time out. */
  slotsOf(token: string): Vector
  /** On a follower, which has no `core`: sends a group, the commands of one request, to a member. */
  readonly forward?: (group: Uint8Array, mode: NamedMode, respond: Respond, requester: Requester) => void
}

/**
 * Chooses how a member or a follower serves an admitted group. A key is due if its expiry time has passed, but no
 * command has removed it yet. The group takes the first way that its mode allows:
 * - **Local:** at once from the state, or once it has the writes that a read token names. If the mode bounds the
 *   staleness, the state must be within that bound, and no key of the group may be due.
 * - **Quorum:** after asking the peers for the latest writes. For Quorum and Log, a follower forwards to a member.
 * - **Log:** as a write, behind the commands that expire its due keys.
 *
 * A read that has waited goes to the log after all if a key has become due, or if it reads several keys of which one
 * was written meanwhile.
 */
export class ReadRoutes {
  readonly reads: Reads
  readonly staleReads: StaleReads
  readonly #member: ReadRoutesParts

  /** @param staleBudget the budget for stale reads in each pass of the main loop */
  constructor(member: ReadRoutesParts, staleBudget: Budget) {
    this.#member = member
    this.reads = new Reads(member, (group) => this.#toLog(group))
    // A group with a staleness bound is admitted even by a replica that is not ready, but cannot go to the log there.
    this.staleReads = new StaleReads(member, staleBudget, (group) => {
      const reason = member.notReady
      if (reason === null) this.#toLog(group)
      else group.respond(notReadyRefusal(reason))
    })
  }

  /**
   * Throws an `EpaxosError` if the group is refused at once; otherwise `respond` is called once.
   *
   * @param nowMs when the group arrived: its timeout counts from then, unless the requester names an earlier time
   */
  submit(group: Uint8Array, mode: NamedMode, respond: Respond, min: string, nowMs: number, requester: Requester): void {
    const { expiries, proposals, forward } = this.#member
    const { machine, requestTimeoutMs } = this.#member.options
    if (mode === 'min') {
      if (this.reads.submit(group, nowMs, this.#member.slotsOf(min), respond, false, requester)) return
      assertOnlyReads(group, machine)
      throw new EpaxosError(ErrorCode.badCommand, 'invalid min read: a command must read 1 to 512 keys')
    }
    if (mode === 'stale' || (mode === 'local' && this.#isFresh && !expiries.mayBeDue(group)))
      return this.staleReads.submit(group, respond, requester, mode === 'stale')
    const { sinceMs = nowMs } = requester
    const mayProbe = mode !== 'log' && forward === undefined && expiries.before(group) === null
    if (mayProbe && this.reads.submit(group, sinceMs, null, respond, mode !== 'linearizable', requester)) return
    if (requester.onlyReads === true) assertOnlyReads(group, machine)
    if (forward !== undefined) return forward(group, mode, respond, requester)
    const origin = requester.isRepeat === true ? 'carried' : 'client'
    proposals.submit(group, nowMs, respond, requester, sinceMs + requestTimeoutMs, origin)
  }

  /** Like {@link submit}, for a group that {@link startsWithQuery}. */
  query(group: Uint8Array, mode: NamedMode, respond: Respond, min: string, requester: Requester): void {
    const { listings, forward } = this.#member
    if (mode === 'log')
      throw new EpaxosError(ErrorCode.badCommand, 'invalid consistency for a query: queries cannot go through the log')
    if (mode === 'min') return this.reads.query(group, this.#member.slotsOf(min), respond, requester)
    if (mode === 'stale' || (mode === 'local' && this.#isFresh))
      return this.reads.query(group, mode, respond, requester)
    if (forward === undefined) return this.reads.query(group, 'linearizable', respond, requester)
    listings.forgetScans()
    forward(group, 'linearizable', respond, requester)
  }

  /**
   * Serves a group with a staleness bound from the local state, which must be readable, or refuses it. Returns false if
   * it does neither: the caller then admits the group without its bound.
   */
  submitWithin(group: Uint8Array, maxAgeMs: number, respond: Respond, requester: Requester): boolean {
    const { freshness, expiries } = this.#member
    const { machine } = this.#member.options
    freshness.want(maxAgeMs)
    if (!this.#isWithin(maxAgeMs)) return false
    try {
      if (startsWithQuery(group, machine)) {
        if (expiries.mayAnyBeDue()) return false
        this.reads.query(group, 'local', respond, requester)
        this.#member.arm()
        return true
      }
      const isReady = this.#member.notReady === null
      // The group may need the cluster's agreed time while that time is unknown. A ready replica then makes it a
      // linearizable read, which waits for the time.
      if (isReady && expiries.stampTime() === null && asksForTime(group, machine)) return false
      // Among several reads, only those of due keys are left out, and the client sends them again. But a single read or
      // an ordered pipeline is declined as a whole: its later reads would have to wait for the due key anyway.
      const isWhole = readU32(group, GROUP_COUNT_AT) === 1 || (isReady && requester.isOrdered === true)
      if (isWhole && expiries.mayBeDue(group)) return false
      this.staleReads.submit(group, respond, requester, false)
    } catch (error) {
      respond(refusalBy(error))
    }
    return true
  }

  get #isFresh(): boolean {
    this.#member.freshness.ask()
    return this.#isWithin(MAX_LOCAL_AGE_MS)
  }

  #isWithin(maxAgeMs: number): boolean {
    return (this.#member.freshness.ageMs ?? Number.POSITIVE_INFINITY) <= maxAgeMs
  }

  /** Proposes a waiting group that cannot be read outside the log after all. The group keeps its deadline. */
  #toLog({ bytes, sinceMs, respond, requester }: ReadGroup): void {
    const { proposals } = this.#member
    const { clock, requestTimeoutMs } = this.#member.options
    try {
      proposals.submit(bytes, clock.now(), probedLate(respond), requester, sinceMs + requestTimeoutMs)
      this.#member.arm()
    } catch (error) {
      respond(refusalBy(error))
    }
  }
}

function assertOnlyReads(group: Uint8Array, machine: StateMachine): void {
  if (prepareGroup(Uint8Array.from(group), machine, new FootprintBuilder(), null).writeCommands > 0)
    throw new EpaxosError(ErrorCode.badCommand, 'a query must not write: send this command with call or propose')
}

/** Whether the group starts with a query, such as a listing or a scan. If so, it must contain only queries. */
export function startsWithQuery(group: Uint8Array, { keyspace }: Pick<StateMachine, 'keyspace'>): boolean {
  return keyspace?.queries.has(group, GROUP_HEADER_BYTES + (group[5] as number) + 4) === true
}
