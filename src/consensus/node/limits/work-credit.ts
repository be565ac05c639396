import type { Clock } from '../../base/clock.ts'
import type { Overrun } from '../../execution/allowance.ts'
import type { Logger } from '../base/logger.ts'

/** The time in which a replica earns the full credit, and the default time for which `close` denies it. */
const REFILL_MS = 5 * 60_000

/**
 * A write that fails even with the credit may be an endless loop, and its client is likely to send it again. So no
 * credit is granted for this long afterwards.
 */
const FAILURE_MS = 25 * 60_000

const LOG_INTERVAL_MS = 10_000

/**
 * Decides whether this replica lets a write exceed the limit on the work of one command. The excess is paid from a
 * credit that refills over time. So an occasional long script can run, such as one that empties a large queue, but long
 * pauses stay rare. Every replica deducts each such write from its own credit, whichever replica has granted it.
 *
 * The credit outlives epochs, and is not replicated: the write carries the decision, so all replicas execute it alike.
 */
export class WorkCredit {
  readonly #clock: Pick<Clock, 'now'>
  readonly #logger: Logger
  /** The time in ms at which the credit, which refills steadily, passes zero. It is full {@link REFILL_MS} later. */
  #positiveFromMs = Number.NEGATIVE_INFINITY
  #closedUntilMs: number
  /** When each message was last logged, in ms. */
  readonly #loggedMs = new Map<string, number>()

  constructor(clock: Pick<Clock, 'now'>, logger: Logger, isEnabled: boolean) {
    this.#clock = clock
    this.#logger = logger
    this.#closedUntilMs = isEnabled ? 0 : Number.POSITIVE_INFINITY
  }

  /** The time until a write can get the credit, in ms; 0 if it can now. */
  get waitMs(): number {
    return Math.max(Math.max(this.#positiveFromMs, this.#closedUntilMs) - this.#clock.now(), 0)
  }

  /** Logs an executed write, and deducts the share of the credit that it used. The debt is at most one full credit. */
  record({ work, creditShare, exceeded }: Overrun, describe: () => string): void {
    const nowMs = this.#clock.now()
    const positiveFromMs = Math.max(this.#positiveFromMs, nowMs - REFILL_MS) + creditShare * REFILL_MS
    this.#positiveFromMs = Math.min(positiveFromMs, nowMs + REFILL_MS)
    if (creditShare > 0 && exceeded !== null) this.close(FAILURE_MS)
    const message = exceeded === null ? 'write used the work credit' : `write refused: it exceeds the ${exceeded} limit`
    if (nowMs < (this.#loggedMs.get(message) ?? Number.NEGATIVE_INFINITY) + LOG_INTERVAL_MS) return
    this.#loggedMs.set(message, nowMs)
    const fields = { command: describe(), workMs: Math.round(work / 1e6), creditInMs: Math.round(this.waitMs) }
    this.#logger.warn(fields, message)
  }

  /** Grants no credit for this many ms from now. An earlier call that denies the credit for longer still holds. */
  close(ms = REFILL_MS): void {
    this.#closedUntilMs = Math.max(this.#closedUntilMs, this.#clock.now() + ms)
  }
}
