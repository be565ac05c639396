import type { CoreStatus } from '../../core/protocol/handle.ts'
import type { LoopClock } from '../base/clock.ts'

const MAX_DELAY_MS = 500

/** The event loop is saturated if it was idle for less than half of a period of at least this length. */
const PERIOD_MS = 100

/** A measured saturation expires after this time, because a suspended or stopped member measures nothing new. */
const VALID_MS = 2000

/** Detects that a member's journal or execution does not keep up. Delays in the network do not count. */
export class Backpressure {
  /**
   * The number of the journal write whose sync is being timed, and when that timing began; and how many messages of
   * peers had been dropped for overload at the last check.
   */
  #number = 0
  #journalMs = 0
  #deferred = 0
  /** When execution last had nothing left to do, and until when the journal counts as behind, in ms. */
  #executedMs = 0
  #untilMs = 0

  /** Returns whether the member is behind. Call it at short intervals while instances are open. */
  check(
    core: Pick<CoreStatus, 'durableNumber' | 'nextNumber' | 'counts'>,
    isExecuting: boolean,
    nowMs: number,
  ): boolean {
    if (core.durableNumber >= this.#number) [this.#number, this.#journalMs] = [core.nextNumber - 1, nowMs]
    if (nowMs - this.#journalMs > MAX_DELAY_MS || core.counts.deferred > this.#deferred)
      this.#untilMs = nowMs + 2 * MAX_DELAY_MS
    this.#deferred = core.counts.deferred
    if (!isExecuting) this.#executedMs = nowMs
    return nowMs < this.#untilMs || nowMs - this.#executedMs > MAX_DELAY_MS
  }
}

/**
 * Gives replication priority over clients. Peers do not slow down for a member outside their quorum, and a member that
 * falls far behind must disconnect all its clients. So while it is behind and its event loop is saturated, time is
 * scarce, and the scheduler holds back the connections that cause much work.
 */
export class Scarcity {
  readonly #clock: LoopClock
  /** The start of the current period, and the idle time until then; null unless the member is behind. */
  #period: { readonly startMs: number; readonly idleMs: number } | null = null
  #untilMs = 0

  constructor(clock: LoopClock) {
    this.#clock = clock
  }

  /** Whether the member is behind, and its event loop is saturated. */
  get isScarce(): boolean {
    return this.#untilMs > 0 && this.#clock.now() < this.#untilMs
  }

  /** Call this at short intervals while the member is behind, and once afterwards. */
  update(isBehind: boolean): void {
    const [clock, last] = [this.#clock, this.#period]
    if (isBehind && last !== null && clock.now() < last.startMs + PERIOD_MS) return
    const next = isBehind && clock.idle !== undefined ? { startMs: clock.now(), idleMs: clock.idle() } : null
    const isScarce = last !== null && next !== null && 2 * (next.idleMs - last.idleMs) < next.startMs - last.startMs
    this.#period = next
    this.#untilMs = isScarce ? next.startMs + VALID_MS : 0
  }
}
