import type { Clock } from '../../../base/clock.ts'
import { withMargin } from '../../../base/staleness.ts'
import type { Logger } from '../../base/logger.ts'

/** Clocks that differ by more than this disagree, and a larger jump of the {@link AgreedTime} is not trusted. */
export const TOLERANCE_MS = 200

/**
 * The maximum error of the agreed time relative to the median of all clocks. So two members differ by at most twice
 * this. Locks with a TTL rely on a difference of at most 200 ms, which leaves 40 ms for measurement errors.
 */
const MAX_ERROR_MS = 80

/**
 * Clocks that are not being corrected drift apart by at most this fraction of the time: 500 ppm each. A time daemon may
 * move a clock faster (chrony slews it by up to 8.3 %), so {@link Baseline} measures such movement.
 */
const DRIFT = 0.001

/** The fastest slew that the error bounds allow for, as a fraction of the time. */
const MAX_SLEW = 0.1

/** A measurement of a peer's clock is ignored once it is older than this. */
const FRESH_MS = 1000

/** After a clock jump, the clocks must agree for this long, so that all measurements from before it have expired. */
const SETTLE_MS = 1500

/**
 * A heartbeat's timestamp is uncertain by half its round trip, unless that round trip is as short as earlier ones. So a
 * peer's clock is used only after several round trips, or after a short one.
 */
const ENOUGH_TRIPS = 3
const SHORT_TRIP_MS = 20

/** A clock offset that has moved by less than this may be a measurement error: a busy replica reads its clock late. */
const NOISE_MS = 20

/** The interval between measurements while no heartbeats arrive. */
const MEASURE_MS = 50

/** An unknown time is logged only after this delay, because it is normal at startup. */
const LOG_AFTER_MS = 1000

/**
 * A heartbeat whose round trip exceeds this is ignored. Its timestamp is wrong by half the difference between the two
 * one-way delays, which cannot be measured, and which could then exceed {@link TOLERANCE_MS}.
 */
const MAX_TRIP_MS = 2 * TOLERANCE_MS

/** A peer is distant if all its round trips exceed {@link MAX_TRIP_MS} for this long. After a silence, a few may. */
const DISTANT_AFTER_MS = 2000

const NO_TIME = 'no agreed time (median of member clocks); cannot set TTLs or expire keys'
const TOO_FEW = 'too few members are reachable'
const TOO_FAR = `the round trip to a majority of the members exceeds ${MAX_TRIP_MS} ms`

/** The clocks of a peer, as offsets in ms from the local monotonic clock. */
interface ClockSample {
  wallMs: number
  /** The peer's monotonic clock; null after a disconnect or reconnect, because the peer may be a new process. */
  ownMs: number | null
  atMs: number
  tripMs: number
  /** The number of round trips since the link came up. */
  trips: number
  /** The shortest recent round trip. */
  shortestMs: number
  /** The sample is not used before this time, in ms. */
  usableMs: number
  /** Whether the sample has been compared with the peer's {@link Baseline}. */
  isAccounted: boolean
}

/**
 * Detects that a wall clock is being set or slewed. It keeps the clock's offset from the local monotonic clock, and
 * follows only drift and the movements that it has reported. Comparing each measurement with the previous one would
 * mistake a steady slew for noise, however far it gets.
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
    // The drift that a long silence permits would hide a recent slew, so at most {@link FRESH_MS} of it counts.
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
 * The time on which the members agree: the median of their wall clocks, so one wrong clock out of three has no effect.
 * It advances with the monotonic clock, and heartbeats keep remeasuring it.
 *
 * Setting a TTL and expiring a key both rely on it. So the agreed time is unknown:
 * - while too few members are reachable;
 * - while their clocks are so far apart that another member, which reaches other peers, may compute a different time;
 * - after a measurement contradicts the previous time: then a clock has jumped, possibly the local monotonic one.
 *
 * One object serves all consecutive epochs that have the same members.
 */
export class AgreedTime {
  /** The last measurement is valid until this monotonic time, in ms; minus infinity if it failed. */
  knownUntilMs = Number.NEGATIVE_INFINITY
  readonly #options: AgreedTimeOptions
  /** The latest clock sample of each peer, by row. */
  readonly #heard: (ClockSample | null)[]
  /** The baseline of each peer, by row. Baselines outlast {@link abandon}, because an unreachable clock also moves. */
  readonly #baselines: readonly Baseline[]
  /** When the first and the last of a peer's consecutive round trips above {@link MAX_TRIP_MS} ended, by row. */
  readonly #longTrips = new Map<number, { readonly firstMs: number; readonly lastMs: number }>()
  readonly #ownBaseline = new Baseline()
  /** The offset of the agreed time from the monotonic clock; null if it was never known, or was contradicted. */
  #aheadMs: number | null = null
  /** The candidate offset after a contradiction, and since when the clocks have agreed on it. */
  #next: { readonly aheadMs: number; readonly sinceMs: number } | null = null
  #wasContradicted = false
  /** Encodes the error bound of the agreed time: at the monotonic time t, that bound is `DRIFT * (t - #exactMs)`. */
  #exactMs = Number.NEGATIVE_INFINITY
  /** When a clock was last seen to move beyond {@link DRIFT}. */
  #movedAtMs = Number.NEGATIVE_INFINITY
  /** How far a slew of the local clock may have distorted the oldest sample in use; 0 if no clock has moved since. */
  #staleMs = 0
  /** Why the time was not known at the last measurement; null if it was known. */
  #reason: string | null = TOO_FEW
  #measuredMs = Number.NEGATIVE_INFINITY
  /** The offset of the local wall clock from the monotonic clock. */
  #ownMs: number | null = null
  /** A majority, including this member, has been heard from since this time. */
  #confirmedMs = Number.NEGATIVE_INFINITY
  /** Since when the time has been unknown, and whether that was logged. */
  #unknownMs = Number.POSITIVE_INFINITY
  #isLogged = false
  /** The last measurement that succeeded: when it was, and its {@link #aheadMs} and {@link #ownMs}. */
  readonly #last = { atMs: Number.NEGATIVE_INFINITY, aheadMs: 0, ownMs: 0 }

  constructor(options: AgreedTimeOptions) {
    this.#options = options
    this.#heard = Array.from({ length: options.members }, () => null)
    this.#baselines = this.#heard.map(() => new Baseline())
  }

  /** The agreed time as an integer in ms since 1970; null if it is unknown. */
  now(): number | null {
    const nowMs = this.#options.clock.now()
    this.#compareOwn(nowMs)
    if (Math.abs(nowMs - this.#measuredMs) > MEASURE_MS) this.#measure(nowMs)
    return this.#reason === null ? Math.floor(nowMs + (this.#aheadMs as number)) : null
  }

  /**
   * Like {@link now}, but while the time is unknown, an estimate that errs late: it allows for a slow clock and for
   * suspensions. So it can show that a key has not expired, but never that it has. Null if the time was never known.
   */
  latest(): number | null {
    const [timeMs, { atMs, aheadMs, ownMs }] = [this.now(), this.#last]
    if (timeMs !== null || atMs === Number.NEGATIVE_INFINITY) return timeMs
    const suspendedMs = Math.max((this.#ownMs as number) - ownMs, 0)
    const [nowMs, next] = [this.#options.clock.now(), this.#next]
    // Only the clocks of the peers show a pause that has stopped both local clocks, as that of a virtual machine does.
    const candidateMs = next === null ? 0 : next.sinceMs + next.aheadMs + withMargin(nowMs - next.sinceMs)
    return Math.ceil(Math.max(atMs + aheadMs + withMargin(nowMs - atMs + suspendedMs), candidateMs))
  }

  /** Whether the time is unknown only because too few clocks have been sampled, as after a start. */
  get isBeingMeasured(): boolean {
    return this.now() === null && this.#reason === TOO_FEW
  }

  /**
   * Expiry times up to the returned time have certainly passed; minus infinity if the time is unknown. If the local
   * monotonic clock jumps forward, the result does not follow until a majority confirms it.
   */
  passed(): number {
    const timeMs = this.now()
    if (timeMs === null) return Number.NEGATIVE_INFINITY
    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS)
  }

  /** The status warning while the time is unknown although a majority is reachable; otherwise none. */
  get warnings(): string[] {
    return this.now() === null && this.#isLogged && this.#reason !== TOO_FEW ? [`${NO_TIME}: ${this.#reason}`] : []
  }

  get metrics(): { readonly timeKnown: number; readonly clockOffsetMs: number } {
    const timeMs = this.now()
    const clockOffsetMs = timeMs === null ? 0 : Math.round(this.#options.clock.wall() - timeMs)
    return { timeKnown: timeMs === null ? 0 : 1, clockOffsetMs }
  }

  /**
   * Takes the clocks from a peer's heartbeat, as of its arrival and assuming that it took half the round trip: the
   * peer's wall clock, in ms since 1970, and its monotonic clock.
   */
  heard(row: number, wallMs: number, ownMs: number, roundTripMs: number): void {
    const nowMs = this.#options.clock.now()
    if (roundTripMs > MAX_TRIP_MS) return this.#heardLate(row, nowMs)
    this.#longTrips.delete(row)
    this.#compareOwn(nowMs)
    const before = this.#heard[row] ?? null
    const sample = { wallMs: wallMs - nowMs, ownMs: ownMs - nowMs, atMs: nowMs, tripMs: roundTripMs }
    const driftMs = before === null ? 0 : DRIFT * (nowMs - before.atMs)
    if (Math.abs(sample.ownMs - (before?.ownMs ?? sample.ownMs)) - driftMs > TOLERANCE_MS + roundTripMs / 2) {
      // One of the two monotonic clocks has paused or jumped: possibly the local one, as when a VM is suspended.
      this.abandon()
      this.#contradict()
    }
    this.#heard[row] = mergeSample(this.#heard[row] ?? null, sample)
    this.#measure(nowMs)
  }

  #heardLate(row: number, nowMs: number): void {
    const before = this.#longTrips.get(row)
    const firstMs = before !== undefined && nowMs - before.lastMs <= FRESH_MS ? before.firstMs : nowMs
    this.#longTrips.set(row, { firstMs, lastMs: nowMs })
    // The measurement logs the warning, even if no request asks for the time.
    if (nowMs - firstMs >= DISTANT_AFTER_MS) this.now()
  }

  #countDistant(nowMs: number): number {
    return [...this.#longTrips.values()].filter(
      ({ firstMs, lastMs }) => lastMs - firstMs >= DISTANT_AFTER_MS && nowMs - lastMs <= FRESH_MS,
    ).length
  }

  /** Called when the link to a peer goes down. */
  lost(row: number): void {
    this.knownUntilMs = Number.NEGATIVE_INFINITY
    const before = this.#heard[row] ?? null
    if (before !== null) this.#heard[row] = { ...before, ownMs: null, trips: 0, shortestMs: Number.POSITIVE_INFINITY }
  }

  /**
   * Called when the link to a peer comes up, possibly to a new process with another monotonic clock. {@link lost} is
   * not enough: the last heartbeats of the old process arrive on a separate connection, and may be read after it.
   */
  linked(row: number): void {
    const before = this.#heard[row] ?? null
    if (before !== null) before.ownMs = null
  }

  abandon(): void {
    this.#heard.fill(null)
    this.#measuredMs = this.knownUntilMs = Number.NEGATIVE_INFINITY
  }

  /** If the two local clocks diverge, the wall clock was set, or a suspension has stopped the monotonic clock. */
  #compareOwn(nowMs: number): void {
    const ownMs = this.#options.clock.wall() - nowMs
    const stepMs = ownMs - (this.#ownMs ?? ownMs)
    if (Math.abs(stepMs) > TOLERANCE_MS) {
      // `latest` takes a rise of `ownMs` for a suspension. A wall clock that is set back must not cancel that rise.
      this.#last.ownMs += Math.min(stepMs, 0)
      this.abandon()
      this.#contradict()
    }
    this.#ownMs = ownMs
  }

  /** A clock that was set or slewed, here or on a peer, may have moved the median by the same amount. */
  #account(baseline: Baseline, offsetMs: number, nowMs: number): void {
    const movedMs = baseline.moved(offsetMs, nowMs)
    if (movedMs === 0) return
    this.#exactMs -= movedMs / DRIFT
    this.#movedAtMs = nowMs
  }

  #measure(nowMs: number): void {
    this.#measuredMs = nowMs
    this.#account(this.#ownBaseline, this.#ownMs as number, nowMs)
    const why = this.#whyUnknown(this.#usableSamples(nowMs), nowMs)
    this.#reason = why
    const { logger } = this.#options
    if (why === null) {
      this.#last.atMs = nowMs
      this.#last.aheadMs = this.#aheadMs as number
      this.#last.ownMs = this.#ownMs as number
      if (this.#isLogged) logger.info({ offsetMs: this.metrics.clockOffsetMs }, 'agreed time is known again')
      this.#unknownMs = Number.POSITIVE_INFINITY
      this.#isLogged = false
      return
    }
    this.knownUntilMs = Number.NEGATIVE_INFINITY
    this.#unknownMs = Math.min(this.#unknownMs, nowMs)
    // Without a majority the replica is not ready, which is logged already.
    if (this.#isLogged || why === TOO_FEW || nowMs - this.#unknownMs < LOG_AFTER_MS) return
    this.#isLogged = true
    logger.warn({ reason: why }, NO_TIME)
  }

  /** Returns the usable samples. Each is compared with its baseline at its first use, maybe long after its arrival. */
  #usableSamples(nowMs: number): ClockSample[] {
    return this.#heard.filter((sample, row): sample is ClockSample => {
      if (sample === null || !isUsable(sample, nowMs)) return false
      if (!sample.isAccounted) this.#account(this.#baselines[row] as Baseline, sample.wallMs, nowMs)
      sample.isAccounted = true
      return true
    })
  }

  #whyUnknown(heard: readonly ClockSample[], nowMs: number): string | null {
    const { clock, members } = this.#options
    const wallsMs = [clock.wall() - nowMs, ...heard.map(({ wallMs }) => wallMs)].sort((a, b) => a - b)
    // An even number of clocks has two in the middle, and either may be the wrong one.
    const [lower, upper] = [Math.floor((members - 1) / 2), Math.floor(members / 2)]
    const silent = members - wallsMs.length
    // The median of all members lies between these bounds, whatever the clocks of the unreachable members show.
    const [minMs, maxMs] = [wallsMs[lower - silent], wallsMs[upper]]
    if (minMs === undefined || maxMs === undefined) {
      return wallsMs.length + this.#countDistant(nowMs) > upper ? TOO_FAR : TOO_FEW
    }
    const heardMs = heard.map(({ atMs }) => atMs).sort((a, b) => b - a)
    this.#confirmedMs = heardMs[Math.floor(members / 2) - 1] ?? nowMs
    const oldestMs = heardMs.at(-1) ?? nowMs
    this.knownUntilMs = oldestMs + FRESH_MS
    this.#staleMs = oldestMs < this.#movedAtMs ? MAX_SLEW * (nowMs - oldestMs) : 0
    if (this.#aheadMs === null) return this.#settle(minMs, maxMs, nowMs)
    const aheadMs = Math.min(Math.max(this.#aheadMs, minMs), maxMs)
    if (Math.abs(aheadMs - this.#aheadMs) > TOLERANCE_MS) return this.#contradict()
    const isInexact = DRIFT * (nowMs - this.#exactMs) > MAX_ERROR_MS
    if (isInexact) return this.#settle(minMs, maxMs, nowMs)
    this.#follow(aheadMs, minMs, maxMs, nowMs)
    return null
  }

  #contradict(): string {
    this.#aheadMs = null
    this.#next = null
    this.#wasContradicted = true
    return 'a clock has jumped'
  }

  /** @param minMs the lower bound of the median of all clocks; `maxMs` is the upper bound */
  #follow(aheadMs: number, minMs: number, maxMs: number, nowMs: number): void {
    const errorMs = Math.max(aheadMs - minMs, maxMs - aheadMs) + this.#staleMs
    this.#exactMs = Math.max(this.#exactMs, nowMs - errorMs / DRIFT)
    this.#aheadMs = aheadMs
  }

  /** Establishes the agreed time: immediately at startup, but only {@link SETTLE_MS} after a contradiction. */
  #settle(minMs: number, maxMs: number, nowMs: number): string | null {
    const aheadMs = (minMs + maxMs) / 2
    if (maxMs - minMs > 2 * MAX_ERROR_MS) {
      this.#aheadMs = null
      this.#next = null
      return 'clock skew between the reachable members is too large'
    }
    if (this.#next === null || Math.abs(this.#next.aheadMs - aheadMs) > TOLERANCE_MS) {
      this.#next = { aheadMs, sinceMs: nowMs }
    }
    if (this.#wasContradicted && nowMs - this.#next.sinceMs < SETTLE_MS) return 'a clock has jumped'
    this.#exactMs = Number.NEGATIVE_INFINITY
    this.#follow(aheadMs, minMs, maxMs, nowMs)
    this.#next = null
    this.#wasContradicted = false
    return null
  }
}

type Measurement = Pick<ClockSample, 'wallMs' | 'ownMs' | 'atMs' | 'tripMs'>

/**
 * Combines a peer's new sample with its previous one. The new offset is uncertain by half of what its round trip took
 * beyond the shortest one. Within that range, the offset closest to the previous one is kept.
 */
function mergeSample(before: ClockSample | null, sample: Measurement): ClockSample {
  const atOnce = Number.NEGATIVE_INFINITY
  if (before === null) return { ...sample, trips: 1, shortestMs: sample.tripMs, usableMs: atOnce, isAccounted: false }
  const shortestMs = Math.min(sample.tripMs, before.shortestMs + DRIFT * (sample.atMs - before.atMs))
  const errorMs = (sample.tripMs - shortestMs) / 2
  const wallMs = Math.min(Math.max(before.wallMs, sample.wallMs - errorMs), sample.wallMs + errorMs)
  // The first heartbeats after a silence may be imprecise: they were queued, or a slew distorts their round trip. They
  // would confirm the old offset whatever the clocks have done, so they count only if no precise one follows in time.
  const delayedMs = sample.atMs - before.atMs > FRESH_MS ? sample.atMs + FRESH_MS : before.usableMs
  const usableMs = errorMs <= NOISE_MS ? atOnce : delayedMs
  return { ...sample, wallMs, trips: before.trips + 1, shortestMs, usableMs, isAccounted: false }
}

function isUsable({ atMs, trips, shortestMs, usableMs }: ClockSample, nowMs: number): boolean {
  return nowMs >= usableMs && nowMs - atMs <= FRESH_MS && (trips >= ENOUGH_TRIPS || shortestMs <= SHORT_TRIP_MS)
}
