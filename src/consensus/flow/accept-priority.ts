import type { LoopClock } from '../base/clock.ts'

/** The longest time that a turn waits while connections are accepted, however long the turns before it took. */
const MAX_WAIT_MS = 50

/** While connections wait to be accepted, accepting them gets this multiple of the time spent on heavy connections. */
const DEBT_FACTOR = 2
const MAX_DEBT_MS = 1000

/**
 * Lets a saturated replica accept connections. A port accepts only one connection per iteration of the event loop. If
 * the turns of the replica filled each iteration, a health check would wait for many seconds behind a crowd. So while
 * each iteration accepts a connection, turns wait, for at most as long as the last iteration with a turn took.
 */
export class AcceptPriority {
  /** Whether no turn may run in this iteration. */
  isWaiting = false
  readonly #clock: Pick<LoopClock, 'now' | 'accepted'>
  #accepted = 0
  /** When the first turn since the last {@link update} began, in ms; null if there was none. */
  #busySinceMs: number | null = null
  #untilMs = 0

  constructor(clock: Pick<LoopClock, 'now' | 'accepted'>) {
    this.#clock = clock
  }

  /** Updates {@link isWaiting}. Call it once per iteration, for as long as a turn is due. */
  update(): void {
    const accepted = this.#clock.accepted?.() ?? 0
    if (accepted === this.#accepted) this.isWaiting = false
    else {
      const nowMs = this.#clock.now()
      if (!this.isWaiting) this.#untilMs = nowMs + Math.min(nowMs - (this.#busySinceMs ?? nowMs), MAX_WAIT_MS)
      this.isWaiting = nowMs < this.#untilMs
    }
    this.#accepted = accepted
    this.#busySinceMs = null
  }

  /** Notes a turn that began at this time. */
  turned(startMs: number): void {
    this.#busySinceMs ??= startMs
  }
}

/**
 * Does for the scheduler what {@link AcceptPriority} does for turns: time spent on heavy connections, which are those
 * with much work, is owed to accepting new ones, and the scheduler serves no heavy connection until it is repaid. The
 * debt is elapsed time, not estimated work, because a port spends much time on a large reply after the response.
 */
export class AcceptDebt {
  readonly #clock: Pick<LoopClock, 'accepted'>
  #accepted: number | undefined
  #owedMs = 0
  #countedMs = 0
  #wasHeavy = false

  constructor(clock: Pick<LoopClock, 'accepted'>) {
    this.#clock = clock
  }

  /** Call this when the scheduler has work again. The idle time until now neither adds to the debt nor repays it. */
  resume(nowMs: number): void {
    this.#countedMs = nowMs
  }

  /** Notes that the current iteration works for heavy connections. */
  incur(): void {
    this.#wasHeavy = true
  }

  /** Returns whether time is owed. Call it once per iteration, for as long as the scheduler has work. */
  update(nowMs: number): boolean {
    const accepted = this.#clock.accepted?.()
    const owedMs = this.#owedMs + (nowMs - this.#countedMs) * (this.#wasHeavy ? DEBT_FACTOR : -1)
    this.#owedMs = accepted === this.#accepted ? 0 : Math.min(Math.max(owedMs, 0), MAX_DEBT_MS)
    this.#accepted = accepted
    this.#countedMs = nowMs
    this.#wasHeavy = false
    return this.#owedMs > 0
  }
}
