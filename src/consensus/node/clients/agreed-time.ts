import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'

/** Clocks that differ by more do not agree; and a time that jumps by more is not believed. */
export const TOLERANCE_MS = 200

/**
 * The time differs from the median of all clocks by no more while it is known. So two members differ by twice that; the
 * rest up to 200 ms, on which locks rely, is for what is measured inexactly.
 */
const MOST_WRONG_MS = 80

/**
 * Clocks that are not being corrected drift apart by at most this fraction of the time: 500 ppm each. Whatever they
 * move beyond that is measured (see {@link Baseline}): chrony slews a clock by up to 8.3 %.
 */
const DRIFT = 0.001

/** The fastest slew that the error bounds allow for, as a fraction of the time. */
const MAX_SLEW = 0.1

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

/** A clock offset that has moved by less than this may be a measurement error: a busy replica reads its clock late. */
const NOISE_MS = 20

/** Between two measurements while nothing is heard. */
const MEASURE_MS = 50

/** The log says that the time is not known when that has lasted for so long: at a start it is usual. */
const TOLD_AFTER_MS = 1000

const TOO_FEW = 'too few members are heard'

/** The clocks of a peer, as ms that they are ahead of the monotonic clock here. */
interface Heard {
  wallMs: number
  /** Null after the link has gone or come back: the peer may be another process. */
  ownMs: number | null
  atMs: number
  tripMs: number
  /** Since there is a link. */
  trips: number
  /** The shortest round trip lately. */
  shortestMs: number
}

/**
 * The offset of a wall clock from the monotonic clock here, as far as its movement has been accounted for. Comparing
 * each measurement with the previous one would take a steady slew for noise, however far it gets.
 */
class Baseline {
  #offsetMs: number | null = null
  #atMs = 0

  /**
   * Takes a measurement. Returns by how many ms the offset has moved beyond {@link DRIFT}, once that is more than
   * noise, and otherwise 0. Returns infinity for the first measurement: nothing is known about the time before it.
   */
  moved(offsetMs: number, nowMs: number): number {
    const differenceMs = this.#offsetMs === null ? Number.POSITIVE_INFINITY : offsetMs - this.#offsetMs
    // The allowance of a long silence would hide a recent slew.
    const driftMs = DRIFT * Math.min(Math.max(nowMs - this.#atMs, 0), FRESH_MS)
    const excessMs = Math.max(Math.abs(differenceMs) - driftMs, 0)
    const isNoise = excessMs <= NOISE_MS
    this.#offsetMs = isNoise ? offsetMs - Math.sign(differenceMs) * excessMs : offsetMs
    this.#atMs = nowMs
    return isNoise ? 0 : excessMs
  }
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
 *
 * One instance serves all consecutive epochs that have the same members.
 */
export class AgreedTime {
  /** Until this time of the monotonic clock, in ms, the last measurement holds; minus infinity if it failed. */
  knownUntilMs = Number.NEGATIVE_INFINITY
  readonly #options: AgreedTimeOptions
  /** By row. */
  readonly #heard: (Heard | null)[]
  /** By row. They outlast {@link abandon}: a clock also moves while it is not heard. */
  readonly #baselines: readonly Baseline[]
  readonly #ownBaseline = new Baseline()
  /** How far it is ahead of the monotonic clock; null if it was never known, or contradicted. */
  #aheadMs: number | null = null
  /** What it may become after a contradiction, and since when the clocks agree about that. */
  #next: { readonly aheadMs: number; readonly sinceMs: number } | null = null
  #wasContradicted = false
  /** It is as exact as if it had been the median of all clocks then, and they had run apart since. */
  #exactMs = Number.NEGATIVE_INFINITY
  /** When a clock was last seen to move beyond {@link DRIFT}. */
  #movedAtMs = Number.NEGATIVE_INFINITY
  /** How wrong the oldest measurement in use may have become, if it is the clock here that has moved since. */
  #staleMs = 0
  /** Why the time was not known at the last measurement; null if it was known. */
  #reason: string | null = TOO_FEW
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
    this.#baselines = this.#heard.map(() => new Baseline())
  }

  /** In ms since 1970, a whole number; null if it is not known. */
  now(): number | null {
    const nowMs = this.#options.clock.now()
    this.#compareOwn(nowMs)
    if (Math.abs(nowMs - this.#measuredMs) > MEASURE_MS) this.#measure(nowMs)
    return this.#reason === null ? Math.floor(nowMs + (this.#aheadMs as number)) : null
  }

  /** Whether the time is unknown only because too few members have been heard, as after a start. */
  get isBeingMeasured(): boolean {
    return this.now() === null && this.#reason === TOO_FEW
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
    const heard = withMore(this.#heard[row] ?? null, said)
    this.#heard[row] = heard
    if (counts(heard, nowMs)) this.#account(this.#baselines[row] as Baseline, heard.wallMs, nowMs)
    this.#measure(nowMs)
  }

  /** The link to a peer has gone. */
  lost(row: number): void {
    this.knownUntilMs = Number.NEGATIVE_INFINITY
    const before = this.#heard[row] ?? null
    if (before !== null) this.#heard[row] = { ...before, ownMs: null, trips: 0, shortestMs: Number.POSITIVE_INFINITY }
  }

  /**
   * The link to a peer is up, perhaps to another process with another monotonic clock. {@link lost} is not enough:
   * the last heartbeats of the old process arrive on a connection of their own, and may be read after it.
   */
  linked(row: number): void {
    const before = this.#heard[row] ?? null
    if (before !== null) before.ownMs = null
  }

  /** What was heard before does not count any more. */
  abandon(): void {
    this.#heard.fill(null)
    this.#measuredMs = this.knownUntilMs = Number.NEGATIVE_INFINITY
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

  /** A clock that was set or slewed, here or at a peer, may have moved the median away from the time by as much. */
  #account(baseline: Baseline, offsetMs: number, nowMs: number): void {
    const movedMs = baseline.moved(offsetMs, nowMs)
    if (movedMs === 0) return
    this.#exactMs -= movedMs / DRIFT
    this.#movedAtMs = nowMs
  }

  #measure(nowMs: number): void {
    this.#measuredMs = nowMs
    this.#account(this.#ownBaseline, this.#ownMs as number, nowMs)
    const why = this.#whyUnknown(nowMs)
    this.#reason = why
    const { logger } = this.#options
    if (why === null) {
      if (this.#isTold) logger.info({ offMs: this.numbers.timeOffMs }, 'the time is known again')
      this.#unknownMs = Number.POSITIVE_INFINITY
      this.#isTold = false
      return
    }
    this.knownUntilMs = Number.NEGATIVE_INFINITY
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
    const oldestMs = heardMs.at(-1) ?? nowMs
    this.knownUntilMs = oldestMs + FRESH_MS
    this.#staleMs = oldestMs < this.#movedAtMs ? MAX_SLEW * (nowMs - oldestMs) : 0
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
    const wrongMs = Math.max(aheadMs - leastMs, mostMs - aheadMs) + this.#staleMs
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
