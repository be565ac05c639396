import { EpaxosError } from '../../../../core/base/errors.ts'
import { encodeGroup } from '../../../execution/groups.ts'
import type { Respond } from '../../base/requests.ts'
import type { PartOptions } from '../../base/turn-part.ts'
import type { ReadGroup } from '../reads/read-groups.ts'
import type { DueRoundsParts } from './due-rounds.ts'
import type { Expiries } from './expiries.ts'
import type { TimeHold } from './time-hold.ts'

/** The pause after which a query looks again, in ms, if the keys past their TTL could not be removed. */
const RETRY_MS = 10

/**
 * The first step of a scan also expires keys that only its later steps would show, and waits for that at most this many
 * times. One wait is not enough, because it may be spent on the expiries that another query has proposed.
 */
const WAITS_AHEAD = 2

/** What a group, the queries of one request, keeps between its waits. */
interface Held {
  /** The cluster's agreed time up to which its keys must be expired, in ms. It is fixed, so that the waits end. */
  readonly timeMs: number
  readonly waits: number
  /** The number of keys that the machine had expired when the last wait began. */
  readonly expiredCount: number
}

interface ListingExpiriesParts extends Pick<DueRoundsParts, 'proposals' | 'notReady' | 'arm'> {
  readonly options: Pick<PartOptions, 'machine' | 'clock'>
  readonly expiries: Pick<Expiries, 'passedAt' | 'latestMs'>
  /** Says whether a query must wait for the agreed time to be known. Only a member has it, not a follower. */
  readonly timeHold?: Pick<TimeHold, 'awaitsTime'>
}

/**
 * Keeps queries that list keys, such as the steps of a scan, from showing keys that were due (past their expiry time)
 * when the listing began. Simply omitting such a key would be wrong, because a write in flight may extend its TTL. So a
 * query waits while its due keys are read through the log, which expires them first.
 *
 * In a busy cache, each step of a scan would find keys that have just become due, and take a round trip. So the later
 * steps use the time at which the latest scan began, and the first step expires the keys that they would find.
 */
export class ListingExpiries {
  readonly #member: ListingExpiriesParts
  readonly #held = new WeakMap<ReadGroup, Held>()
  /** No scan that may continue on the local state has begun after this agreed time, in ms. */
  #scanMs = Number.POSITIVE_INFINITY
  /** The functions that resume the groups which wait for the expiries in flight; null if none are in flight. */
  #waiting: (() => void)[] | null = null

  constructor(member: ListingExpiriesParts) {
    this.#member = member
  }

  /** Forgets when the latest scan began. Call it if a scan may begin unnoticed, as when another replica serves it. */
  forgetScans(): void {
    this.#scanMs = Number.POSITIVE_INFINITY
  }

  /** Whether the prepared query `group.bytes[start, end)` has to wait. If so, `resume` is called once, later. */
  holds(group: ReadGroup, start: number, end: number, resume: () => void): boolean {
    const { expiries, timeHold } = this.#member
    const { machine, clock } = this.#member.options
    const listings = machine.timestamps?.expiries?.checks?.listings
    if (listings === undefined) return false
    const cursor = listings.cursorOf(group.bytes, start)
    const continues = group.isLocal && cursor !== null && cursor > 0
    const passedMs = expiries.passedAt(clock.now())
    if (passedMs === Number.NEGATIVE_INFINITY) {
      if (cursor !== null && !continues) this.forgetScans()
      const due = listings.readsOfDue(group.bytes, start, end, expiries.latestMs(clock.wall()), false)
      if (due.length === 0 || timeHold?.awaitsTime(clock.now()) !== true) return false
      clock.after(RETRY_MS, resume)
      return true
    }
    // The clocks may have been set back.
    this.#scanMs = Math.min(this.#scanMs, passedMs)
    const { expiredCount } = listings
    const held = this.#held.get(group) ?? {
      timeMs: continues ? this.#scanMs : expiries.passedAt(group.sinceMs),
      waits: 0,
      expiredCount,
    }
    const timeMs = Math.min(held.timeMs, passedMs)
    const reads = listings.readsOfDue(group.bytes, start, end, timeMs, cursor === 0 && held.waits < WAITS_AHEAD)
    if (reads.length === 0) {
      if (cursor !== null) this.#scanMs = Math.max(this.#scanMs, timeMs)
      return false
    }
    // A mass expiry can take longer than the request timeout, which therefore counts from the last progress.
    if (expiredCount !== held.expiredCount) group.sinceMs = clock.now()
    this.#held.set(group, { timeMs, waits: held.waits + 1, expiredCount })
    if (this.#waiting === null) this.#propose(reads, resume)
    else this.#waiting.push(resume)
    return true
  }

  #propose(reads: readonly Uint8Array[], resume: () => void): void {
    const { proposals } = this.#member
    const { clock } = this.#member.options
    const waiting: (() => void)[] = []
    this.#waiting = waiting
    const finish = () => {
      this.#waiting = null
      // The group that has proposed these expiries resumes last, so a query with very many due keys starves no other.
      for (const one of [...waiting, resume]) one()
    }
    if (this.#member.notReady !== null) return clock.after(RETRY_MS, finish)
    const respond: Respond = ({ outcome }) => (outcome === 'done' ? finish() : clock.after(RETRY_MS, finish))
    try {
      proposals.submit(encodeGroup(reads), clock.now(), respond, undefined, undefined, 'listing')
      this.#member.arm()
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      clock.after(RETRY_MS, finish)
    }
  }
}
