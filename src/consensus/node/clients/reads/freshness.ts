import { countingSuspensions, WantedAge, withMargin } from '../../../base/staleness.ts'
import type { MemberParts, PartOptions, TurnPart } from '../../base/turn-part.ts'
import type { OwnedRead } from './read-groups.ts'

/**
 * A check is a quorum read that shows how fresh the state is. Checks start `IDLE_MS` apart by default, and `ASKED_MS`
 * apart while the age of the state is being requested. A read with a staleness bound can shorten the interval to
 * `MIN_INTERVAL_MS`.
 */
const IDLE_MS = 900
const ASKED_MS = 100
const MIN_INTERVAL_MS = 20

/**
 * The slack of a staleness bound is the bound less the duration of a check. This many checks start within the slack, so
 * that one slow check does not break the bound.
 */
const CHECKS_PER_SLACK = 4

/** The most checks that run at once while reads have a staleness bound. Otherwise only one does. */
const MAX_CHECKS = 32

/**
 * A quorum read of all keys. When it finishes, every write acknowledged before it started has executed here.
 *
 * This is a class so that all instances share one shape. An object literal with a getter has a new shape each time, so
 * V8 would deoptimize the caller of {@link finished}: the replica's whole main loop.
 */
export class ReadOfAll implements OwnedRead {
  readonly lo = 0
  readonly hi = 0
  readonly namespace = null
  readonly everything = true
  wanted = true
  readonly #ended: () => void

  constructor(ended: () => void) {
    this.#ended = ended
  }

  finished(): void {
    if (!this.wanted) return
    this.wanted = false
    this.#ended()
  }
}

interface FreshnessParts extends MemberParts {
  readonly options: PartOptions & {
    /** Told of each check that ends while reads have a staleness bound. */
    readonly followers: { confirmed(): void }
  }
}

/**
 * Bounds the staleness of this replica. The replica periodically does a quorum read of all keys: when that finishes,
 * its state contains every write acknowledged anywhere before the read started. A check costs two small messages per
 * peer.
 */
export class Freshness implements TurnPart {
  /** Unless the age is being requested, a check waits for the next heartbeats, and is sent together with them. */
  dueMs: number | undefined
  readonly #member: FreshnessParts
  readonly #elapsed: () => number
  /** When the latest completed check started, on the local clock and on {@link #elapsed}; null before the first one. */
  #fresh: { readonly localMs: number; readonly elapsedMs: number } | null = null
  #begunMs = Number.NEGATIVE_INFINITY
  #nextMs = Number.NEGATIVE_INFINITY
  #tookMs = 0
  readonly #running = new Set<ReadOfAll>()
  readonly #wanted = new WantedAge()
  #asked = false
  #isHurried = false

  constructor(member: FreshnessParts) {
    this.#member = member
    this.#elapsed = countingSuspensions(member.options.clock)
  }

  /**
   * The local state may lack the writes that were acknowledged in the last `ageMs` ms; null before the first check. It
   * includes suspensions of the host, and a margin for the error of its clock.
   */
  get ageMs(): number | null {
    return this.#fresh === null ? null : withMargin(this.#elapsed() - this.#fresh.elapsedMs)
  }

  /** The local time from which {@link ageMs} counts. */
  get freshMs(): number | null {
    return this.#fresh?.localMs ?? null
  }

  /** Makes the next check come soon, because a client or a follower wants to know the age. */
  ask(): void {
    if (this.#asked) return
    this.#asked = true
    this.#plan(this.#member.options.clock.now())
  }

  /** Makes the checks frequent enough to keep the age below `maxAgeMs`, for a while. */
  want(maxAgeMs: number): void {
    const nowMs = this.#member.options.clock.now()
    if (!this.#wanted.add(maxAgeMs, nowMs)) return
    this.#plan(nowMs)
    this.#member.arm()
  }

  /** Makes the next check begin as early as {@link MIN_INTERVAL_MS} allows. */
  hurry(): void {
    this.#isHurried = true
    this.#plan(this.#member.options.clock.now())
    this.#member.arm()
  }

  /** Sets the time of the next check. Returns whether reads have a staleness bound. */
  #plan(nowMs: number): boolean {
    const maxAgeMs = this.#isHurried ? 0 : this.#wanted.at(nowMs)
    const isWanted = maxAgeMs < Number.POSITIVE_INFINITY
    const neededMs = isWanted ? (maxAgeMs - withMargin(this.#tookMs)) / CHECKS_PER_SLACK : IDLE_MS
    const intervalMs = Math.min(Math.max(neededMs, MIN_INTERVAL_MS), this.#asked ? ASKED_MS : IDLE_MS)
    const mayStart = this.#running.size < (isWanted ? MAX_CHECKS : 1)
    this.#nextMs = mayStart ? this.#begunMs + intervalMs : Number.POSITIVE_INFINITY
    this.dueMs = this.#asked || isWanted ? this.#nextMs : undefined
    return isWanted
  }

  turn(nowMs: number): void {
    if (nowMs < this.#nextMs) return
    const { core } = this.#member
    const { clock, followers } = this.#member.options
    if (!core.bootstrapped || (this.dueMs === undefined && core.lastHeartbeatMs < this.#nextMs)) return
    const begun = { localMs: nowMs, elapsedMs: this.#elapsed() }
    const check: ReadOfAll = new ReadOfAll(() => {
      const endedMs = clock.now()
      this.#running.delete(check)
      this.#tookMs = endedMs - nowMs
      if (this.#fresh === null || this.#fresh.localMs < nowMs) this.#fresh = begun
      if (this.#plan(endedMs)) followers.confirmed()
    })
    this.#begunMs = nowMs
    this.#asked = false
    this.#isHurried = false
    this.#running.add(check)
    this.#plan(nowMs)
    core.read([check])
  }

  /** Cancels the running checks. Call it when earlier responses of peers are outdated. */
  abandon(): void {
    for (const check of this.#running) check.wanted = false
    this.#running.clear()
    this.#plan(this.#member.options.clock.now())
  }
}
