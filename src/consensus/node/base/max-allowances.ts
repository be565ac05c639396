import { type Allowance, COMMAND_LIMITS, NO_LIMITS } from '../../execution/allowance.ts'
import { type ExceededCounts, MAX_GROUP_RESULT_BYTES, noneExceeded } from '../../execution/results.ts'

/** The most that a command may use at this replica, and how often commands have needed more. It outlives epochs. */
export class MaxAllowances {
  readonly exceeded: ExceededCounts = noneExceeded()
  readonly #configuredWorkMs: number
  #large: Allowance
  #standard: Allowance

  constructor({ maxCommandWorkMs, maxCommandMemoryBytes, maxReplyBytes } = COMMAND_LIMITS) {
    this.#configuredWorkMs = maxCommandWorkMs
    this.#large = { ...NO_LIMITS, work: 1e6 * maxCommandWorkMs, memory: maxCommandMemoryBytes, reply: maxReplyBytes }
    this.#standard = { ...this.#large, reply: Math.min(maxReplyBytes, MAX_GROUP_RESULT_BYTES) }
  }

  /** The work limit, in ms. */
  get workMs(): number {
    return this.#large.work / 1e6
  }

  /** Changes the work limit until the replica restarts, or with null restores the configured one. */
  setWorkMs(ms: number | null): void {
    const work = 1e6 * (ms ?? this.#configuredWorkMs)
    this.#large = { ...this.#large, work }
    this.#standard = { ...this.#standard, work }
  }

  /** Returns the maximum for the commands of a client. It does not limit growth. */
  of({ acceptsLargeReplies }: { readonly acceptsLargeReplies: boolean }): Allowance {
    return acceptsLargeReplies ? this.#large : this.#standard
  }
}
