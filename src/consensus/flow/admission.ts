import { less } from './miscounts.ts'

/** Queued work below this never causes a refusal. Work is the bytes of commands, plus a fixed amount per command. */
const FREE_WORK = 4 << 20

/** The limit on proposed but unexecuted work: its initial, minimum and maximum value. */
const INITIAL_LIMIT = 8 << 20
const MIN_LIMIT = 1 << 20
const MAX_LIMIT = 64 << 20

/**
 * Work is estimated from the size of commands. If their results are n times as large, the limit on work may fall n
 * times as far in one step, and down to {@link MIN_LIMIT} / n. This is the largest n.
 */
const MAX_UNDERESTIMATE = 32

/** A flight is the time from the proposal of a batch to its execution. Averages give the latest this weight. */
const FLIGHT_WEIGHT = 0.25

/** A flight shorter than this fraction of the target flight time raises the limit. One above the target lowers it. */
const GROWS_BELOW = 0.75

/** The fraction of the limit that long pipelines may fill. It exceeds half, or the limit would never grow. */
const PIPELINE_SHARE = 0.75

/** Returns whether the peers have memory for another batch. `isIdle` says that this `Admission` has none in flight. */
export type Gate = (isIdle: boolean) => boolean

/**
 * Admission control: how much work a replica has in flight, and when it refuses more. Commands wait in two places: in
 * the queue before they are proposed, and in flight until they have executed. A proposed command executes even if its
 * client has given up, so only a short flight time keeps the work useful: the limit on work in flight adapts to the
 * flight time that it causes. Queued commands are refused if they would wait too long.
 *
 * Once admitted, all writes of a burst must execute, but its reads are skipped when no client waits for them any more.
 * A client may wait for up to ten request timeouts, because only a tenth of the time in which a long command executes
 * counts towards a timeout.
 */
export class Admission {
  /** A command that has been queued for this long is refused instead of proposed, so it is certainly not applied. */
  readonly queueTimeoutMs: number
  /** New commands are refused while the oldest one has been queued for this long, or a new one would be. */
  readonly maxWaitMs: number
  readonly #flightMs: number
  readonly #gate: Gate
  #limit = INITIAL_LIMIT
  #running = 0
  #averageFlightMs = 0
  #averageWork = 0
  #averageResultBytes = 0
  #minFlightMs = Number.POSITIVE_INFINITY
  #loweredMs = Number.NEGATIVE_INFINITY

  /** @param requestTimeoutMs the time after which the outcome of a command is reported as unknown */
  constructor(requestTimeoutMs: number, gate: Gate = () => true) {
    this.#gate = gate
    this.queueTimeoutMs = requestTimeoutMs / 2
    this.maxWaitMs = requestTimeoutMs / 4
    this.#flightMs = requestTimeoutMs / 8
  }

  get load(): { readonly work: number; readonly limit: number; readonly flightMs: number } {
    return { work: this.#running, limit: this.#limit, flightMs: this.#averageFlightMs }
  }

  /**
   * The work at which a batch must be closed. It is finite only while the limit is below {@link MIN_LIMIT}, because a
   * batch of the usual size would then far exceed the limit.
   */
  get maxBatchWork(): number {
    return this.#limit < MIN_LIMIT ? this.#limit : Number.POSITIVE_INFINITY
  }

  /** The work that long pipelines may still queue, given `waitingWork`. Part of the limit stays for short requests. */
  pipelineRoom(waitingWork: number): number {
    return Math.min(PIPELINE_SHARE * this.#limit - this.#running, FREE_WORK) - waitingWork
  }

  /** Whether one more batch may be proposed. `work` is the part of the work in flight that is exempt from the limit. */
  isOpen(work = 0): boolean {
    const running = this.#running - work
    return running < this.#limit && this.#gate(running === 0)
  }

  /** Whether a new command must be refused. `oldestMs` is when the oldest queued command arrived, or else `nowMs`. */
  refuses(waitingWork: number, oldestMs: number, nowMs: number): boolean {
    if (nowMs - oldestMs > this.maxWaitMs) return true
    if (waitingWork <= FREE_WORK) return false
    return (waitingWork / this.#limit) * this.#averageFlightMs > this.maxWaitMs
  }

  proposed(work: number): void {
    this.#running += work
  }

  /** Notes that a batch will not execute here, as when it became a no-op. Its flight says nothing about the load. */
  rejected(work: number): void {
    this.#running = less(this.#running, work, 'units of work in flight')
  }

  executed(work: number, proposedMs: number, nowMs: number, resultBytes = 0): void {
    const flightMs = nowMs - proposedMs
    const wasBusy = this.#running >= this.#limit / 2
    this.#running = less(this.#running, work, 'units of work in flight')
    this.#averageFlightMs += FLIGHT_WEIGHT * (flightMs - this.#averageFlightMs)
    this.#averageWork += FLIGHT_WEIGHT * (work - this.#averageWork)
    this.#averageResultBytes += FLIGHT_WEIGHT * (resultBytes - this.#averageResultBytes)
    this.#minFlightMs = Math.min(this.#minFlightMs, flightMs)
    if (flightMs > this.#targetMs) this.#lower(flightMs, proposedMs, nowMs)
    else if (wasBusy && flightMs < GROWS_BELOW * this.#targetMs) this.#limit = Math.min(MAX_LIMIT, this.#limit + work)
    this.#limit = Math.max(this.#limit, MIN_LIMIT / this.#underestimate)
  }

  get #underestimate(): number {
    return Math.min(Math.max(this.#averageResultBytes / (this.#averageWork + 1), 1), MAX_UNDERESTIMATE)
  }

  /** The target flight time. It is higher for replicas that are far apart, where even the shortest flight is long. */
  get #targetMs(): number {
    return Math.min(Math.max(this.#flightMs, 2 * this.#minFlightMs), 2 * this.#flightMs)
  }

  /** Lowers the limit, but only once for all batches that were proposed under the same limit. */
  #lower(flightMs: number, proposedMs: number, nowMs: number): void {
    if (proposedMs < this.#loweredMs) return
    this.#loweredMs = nowMs
    this.#limit *= Math.max(0.5 / this.#underestimate, this.#targetMs / flightMs)
  }
}
