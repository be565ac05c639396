/**
 * The duration of full forwarding, in which the other members forward all their writes to one member. It prevents all
 * conflicts, so only its end can show whether it is still needed.
 */
const DURATION_MS = 30_000

/** Full forwarding starts after this many consecutive periods in which it would have been faster. */
const PERIODS = 2
const PERIOD_MS = 1000

/** A period does not count if it ends within this time after this member was unsteady (see `update`). */
const AFTERMATH_MS = 2500

/** A period with fewer commands is too small a sample. */
const MIN_COMMANDS = 32

/**
 * Decides at the target, the member to which writes of conflicting keys are forwarded, when the others forward all
 * their writes. That pays if commands wait longer for their dependencies, in sum, than forwarding would delay them.
 *
 * The target decides for all. A member that decided for itself would keep its own writes fast, while their conflicts
 * delay the others.
 */
export class FullForwarding {
  untilMs = 0
  /** Whether the current period has had a conflict. If not, waits have another cause, such as packet loss. */
  hasConflict = false
  #commands = 0
  #gainMs = 0
  #periodEndMs = 0
  #gainfulPeriods = 0
  #steadyFromMs = 0

  /** Counts executed commands. Full forwarding would have saved each of them `gainMs`, which may be negative. */
  count(commands: number, gainMs: number): void {
    this.#commands += commands
    this.#gainMs += commands * gainMs
  }

  /** @param isSteady whether this member is the target and sees no fault, which would cause conflicts of its own */
  update(isSteady: boolean, nowMs: number): void {
    if (!isSteady) this.#steadyFromMs = nowMs + AFTERMATH_MS
    if (nowMs < this.#periodEndMs) return
    const isSample = nowMs >= Math.max(this.#steadyFromMs, this.untilMs) && this.#commands >= MIN_COMMANDS
    this.#gainfulPeriods = isSample && this.hasConflict && this.#gainMs > 0 ? this.#gainfulPeriods + 1 : 0
    if (this.#gainfulPeriods === PERIODS) this.untilMs = nowMs + DURATION_MS
    this.#periodEndMs = nowMs + PERIOD_MS
    this.#commands = this.#gainMs = 0
    this.hasConflict = false
  }
}
