import type { LoopClock } from '../base/clock.ts'

/** The longest wait of a turn, however long the ones before it took. */
const MAX_WAIT_MS = 50

/** While connections wait to be accepted, they get this multiple of the time that heavy connections take. */
const DEBT_FACTOR = 2
const MAX_DEBT_MS = 1000

/**
 * Lets a saturated replica accept connections. Its turns would otherwise fill each iteration of the event loop, in
 * which a port accepts only one connection, and a health check would wait for many seconds behind a crowd. So while
 * each iteration accepts a connection, turns wait, for at most as long as the last ones took with all that followed.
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
 * The time that the scheduler's slices owe to the connections that wait to be accepted. It is elapsed time, not work,
 * because a port spends much of it on a large reply after the response.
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

  /** Skips the time until now, in which no slice was due. */
  resume(nowMs: number): void {
    this.#countedMs = nowMs
  }

  /** Notes that the current iteration works for heavy connections. */
  incur(): void {
    this.#wasHeavy = true
  }

  /** Returns whether time is owed. Call it once per iteration, for as long as a slice is due. */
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
