import { type Allowance, COMMAND_LIMITS, NO_LIMITS } from '../../execution/allowance.ts'
import { type ExceededCounts, MAX_GROUP_RESULT_BYTES, noneExceeded } from '../../execution/results.ts'
import type { Requester } from './requests.ts'

/** The most that a command may use at this replica, and how often commands have needed more. */
export class MaxAllowances {
  readonly exceeded: ExceededCounts = noneExceeded()
  readonly #large: Allowance
  readonly #standard: Allowance

  constructor({ maxCommandWorkMs, maxCommandMemoryBytes, maxReplyBytes } = COMMAND_LIMITS) {
    this.#large = { ...NO_LIMITS, work: 1e6 * maxCommandWorkMs, memory: maxCommandMemoryBytes, reply: maxReplyBytes }
    this.#standard = { ...this.#large, reply: Math.min(maxReplyBytes, MAX_GROUP_RESULT_BYTES) }
  }

  /** Returns the maximum for the commands of a client. It does not limit growth. */
  of({ acceptsLargeReplies }: Requester): Allowance {
    return acceptsLargeReplies ? this.#large : this.#standard
  }
}
