import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'
import type { TurnPart } from '../turn-part.ts'

/** Clocks that differ by more do not agree; and a time that jumps by more is not believed. */
export const TOLERANCE_MS = 200

/**
 * The time differs from the median of all clocks by no more while it is known. So two members differ by twice that; the
 * rest up to 200 ms, on which locks rely, is for what is measured inexactly.
 */
const MOST_WRONG_MS = 80

/** Two clocks run apart by this part of the time at most: NTP makes each up to 500 ppm faster or slower. */
const DRIFT = 0.001

/** What was measured longer ago does not count. */
const FRESH_MS = 1000

/** After a contradiction the clocks must agree for so long: longer than anything counts that was heard before. */
const SETTLE_MS = 1500

/**
 * What a heartbeat says is as uncertain as half of its round trip, unless that takes as long as others. So the clock of
 * a peer counts after some round trips, or after a short one.
 */
const ENOUGH_TRIPS = 3
const SHORT_TRIP_MS = 20

/** A busy replica reads its clock so much too late, beside the time that a heartbeat takes. */
const NOISE_MS = 20

/** Between two measurements while nothing is heard. */
const MEASURE_MS = 50

/** The log says that the time is not known when that has lasted for so long: at a start it is usual. */
const TOLD_AFTER_MS = 1000

const TOO_FEW = 'too few members are heard'

/** The clocks of a peer, as ms that they are ahead of the monotonic clock here. */
interface Heard {
  wallMs: number
  /** Null since the link has gone: when it comes back, the peer may be another process. */
  ownMs: number | null
  atMs: number
  tripMs: number
  /** Since there is a link. */
  trips: number
  /** The shortest round trip lately. */
  shortestMs: number
}

export interface AgreedTimeOptions {
  readonly clock: Pick<Clock, 'now' | 'wall'>
  readonly logger: Logger
  readonly members: number
}

/**
 * The time on which the members agree: the median of their wall clocks, so a wrong one among three changes nothing. It
 * goes on with the monotonic clock, and heartbeats measure it again and again.
 *
 * Whoever gives a key a deadline, or says that one has passed, relies on it. So it is not known while too few members
 * are heard; while the clocks of these are so far apart that the time of another member, which hears others, may be a
 * different one; or when a measurement contradicts the time that was known before: then some clock has jumped, perhaps
 * the monotonic one here.
 */
export class AgreedTime implements TurnPart {
  readonly #options: AgreedTimeOptions
  /** By row. */
  readonly #heard: (Heard | null)[]
  /** How far it is ahead of the monotonic clock; null if it was never known, or contradicted. */
  #aheadMs: number | null = null
  /** What it may become after a contradiction, and since when the clocks agree about that. */
  #next: { readonly aheadMs: number; readonly sinceMs: number } | null = null
  #wasContradicted = false
  /** It is as exact as if it had been the median of all clocks then, and they had run apart since. */
  #exactMs = Number.NEGATIVE_INFINITY
  #isKnown = false
  #measuredMs = Number.NEGATIVE_INFINITY
  /** How far the own wall clock is ahead of the monotonic one. */
  #ownMs: number | null = null
  /** A majority, with this member, was heard since then. */
  #confirmedMs = Number.NEGATIVE_INFINITY
  /** Since when it is not known; and whether the log says so. */
  #unknownMs = Number.POSITIVE_INFINITY
  #isTold = false

  constructor(options: AgreedTimeOptions) {
    this.#options = options
    this.#heard = Array.from({ length: options.members }, () => null)
  }

  /** In ms since 1970, a whole number; null if it is not known. */
  now(): number | null {
    const nowMs = this.#options.clock.now()
    this.#compareOwn(nowMs)
    if (Math.abs(nowMs - this.#measuredMs) > MEASURE_MS) this.#measure(nowMs)
    return this.#isKnown ? Math.floor(nowMs + (this.#aheadMs as number)) : null
  }

  /**
   * Deadlines up to here have passed for sure; minus infinity if the time is not known. If the monotonic clock here
   * jumps forward, this does not follow before a majority says so.
   */
  passed(): number {
    const timeMs = this.now()
    if (timeMs === null) return Number.NEGATIVE_INFINITY
    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS)
  }

  get numbers(): { readonly timeKnown: number; readonly timeOffMs: number } {
    const timeMs = this.now()
    const timeOffMs = timeMs === null ? 0 : Math.round(this.#options.clock.wall() - timeMs)
    return { timeKnown: timeMs === null ? 0 : 1, timeOffMs }
  }

  /** See `WallClocks.heard`. */
  heard(row: number, wallMs: number, ownMs: number, roundTripMs: number): void {
    // Nobody knows how much of a long way is that of the heartbeat.
    if (roundTripMs > 2 * TOLERANCE_MS) return
    const nowMs = this.#options.clock.now()
    this.#compareOwn(nowMs)
    const before = this.#heard[row] ?? null
    const said = { wallMs: wallMs - nowMs, ownMs: ownMs - nowMs, atMs: nowMs, tripMs: roundTripMs }
    const driftMs = before === null ? 0 : DRIFT * (nowMs - before.atMs)
    if (Math.abs(said.ownMs - (before?.ownMs ?? said.ownMs)) - driftMs > TOLERANCE_MS + roundTripMs / 2) {
      // One of the two monotonic clocks has stood still, or jumped: perhaps this one, as when a virtual machine sleeps.
      this.abandon()
      this.#contradict()
    }
    // A wall clock was set, or all clocks of a machine have stood still: the median may be another one by as much.
    const jumpMs = before === null ? 0 : Math.abs(said.wallMs - before.wallMs) - driftMs
    const noiseMs = NOISE_MS + (roundTripMs + (before?.tripMs ?? 0)) / 2
    if (jumpMs > noiseMs) this.#exactMs -= jumpMs / DRIFT
    this.#heard[row] = withMore(this.#heard[row] ?? null, said)
    this.#measure(nowMs)
  }

  /** The link to a peer has gone. */
  lost(row: number): void {
    const before = this.#heard[row] ?? null
    if (before !== null) this.#heard[row] = { ...before, ownMs: null, trips: 0, shortestMs: Number.POSITIVE_INFINITY }
  }

  /** What was heard before does not count any more. */
  abandon(): void {
    this.#heard.fill(null)
    this.#measuredMs = Number.NEGATIVE_INFINITY
  }

  /** If the own clocks part, somebody has set one, or the machine has slept, and the monotonic clock with it. */
  #compareOwn(nowMs: number): void {
    const ownMs = this.#options.clock.wall() - nowMs
    if (Math.abs(ownMs - (this.#ownMs ?? ownMs)) > TOLERANCE_MS) {
      this.abandon()
      this.#contradict()
    }
    this.#ownMs = ownMs
  }

  #measure(nowMs: number): void {
    this.#measuredMs = nowMs
    const why = this.#whyUnknown(nowMs)
    this.#isKnown = why === null
    const { logger } = this.#options
    if (why === null) {
      if (this.#isTold) logger.info({ offMs: this.numbers.timeOffMs }, 'the time is known again')
      this.#unknownMs = Number.POSITIVE_INFINITY
      this.#isTold = false
      return
    }
    this.#unknownMs = Math.min(this.#unknownMs, nowMs)
    // Without a majority the replica is not ready, and says that already.
    if (this.#isTold || why === TOO_FEW || nowMs - this.#unknownMs < TOLD_AFTER_MS) return
    this.#isTold = true
    logger.warn({ reason: why }, 'the time is not known: no key gets a deadline here, and none expires')
  }

  #whyUnknown(nowMs: number): string | null {
    const { clock, members } = this.#options
    const heard = this.#heard.filter((one) => one !== null && counts(one, nowMs)) as Heard[]
    const wallsMs = [clock.wall() - nowMs, ...heard.map(({ wallMs }) => wallMs)].sort((a, b) => a - b)
    // An even number of clocks has two in the middle, and either may be the wrong one.
    const [lower, upper] = [Math.floor((members - 1) / 2), Math.floor(members / 2)]
    const silent = members - wallsMs.length
    // The median of all members is one of those between: the silent ones may say anything.
    const [leastMs, mostMs] = [wallsMs[lower - silent], wallsMs[upper]]
    if (leastMs === undefined || mostMs === undefined) return TOO_FEW
    const heardMs = heard.map(({ atMs }) => atMs).sort((a, b) => b - a)
    this.#confirmedMs = heardMs[Math.floor(members / 2) - 1] ?? nowMs
    if (this.#aheadMs === null) return this.#settle(leastMs, mostMs, nowMs)
    const aheadMs = Math.min(Math.max(this.#aheadMs, leastMs), mostMs)
    if (Math.abs(aheadMs - this.#aheadMs) > TOLERANCE_MS) return this.#contradict()
    const isInexact = DRIFT * (nowMs - this.#exactMs) > MOST_WRONG_MS
    if (isInexact) return this.#settle(leastMs, mostMs, nowMs)
    this.#follow(aheadMs, leastMs, mostMs, nowMs)
    return null
  }

  #contradict(): string {
    this.#aheadMs = null
    this.#next = null
    this.#wasContradicted = true
    return 'a clock has jumped'
  }

  /** @param leastMs the median of all clocks is not before that, and not after `mostMs` */
  #follow(aheadMs: number, leastMs: number, mostMs: number, nowMs: number): void {
    const wrongMs = Math.max(aheadMs - leastMs, mostMs - aheadMs)
    this.#exactMs = Math.max(this.#exactMs, nowMs - wrongMs / DRIFT)
    this.#aheadMs = aheadMs
  }

  /** The time becomes known, at once at the start, and some time after a contradiction. */
  #settle(leastMs: number, mostMs: number, nowMs: number): string | null {
    const aheadMs = (leastMs + mostMs) / 2
    if (mostMs - leastMs > 2 * MOST_WRONG_MS) {
      this.#aheadMs = null
      this.#next = null
      return 'the clocks of the members that are heard differ'
    }
    if (this.#next === null || Math.abs(this.#next.aheadMs - aheadMs) > TOLERANCE_MS) {
      this.#next = { aheadMs, sinceMs: nowMs }
    }
    if (this.#wasContradicted && nowMs - this.#next.sinceMs < SETTLE_MS) return 'a clock has jumped'
    this.#exactMs = Number.NEGATIVE_INFINITY
    this.#follow(aheadMs, leastMs, mostMs, nowMs)
    this.#next = null
    this.#wasContradicted = false
    return null
  }
}

/** A way takes as long there as back; by as much as this trip took longer than others, one of the two may have. */
function withMore(before: Heard | null, said: Omit<Heard, 'trips' | 'shortestMs'>): Heard {
  if (before === null) return { ...said, trips: 1, shortestMs: said.tripMs }
  const shortestMs = Math.min(said.tripMs, before.shortestMs + DRIFT * (said.atMs - before.atMs))
  const wrongMs = (said.tripMs - shortestMs) / 2
  const wallMs = Math.min(Math.max(before.wallMs, said.wallMs - wrongMs), said.wallMs + wrongMs)
  return { ...said, wallMs, trips: before.trips + 1, shortestMs }
}

function counts({ atMs, trips, shortestMs }: Heard, nowMs: number): boolean {
  return nowMs - atMs <= FRESH_MS && (trips >= ENOUGH_TRIPS || shortestMs <= SHORT_TRIP_MS)
}
