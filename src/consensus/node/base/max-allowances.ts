import { type Allowance, type CommandLimits, NO_LIMITS } from '../../execution/allowance.ts'
import { type ExceededCounts, MAX_GROUP_RESULT_BYTES, noneExceeded } from '../../execution/results.ts'

/** The most that a command may use at this replica, and how often commands have needed more. It outlives epochs. */
export class MaxAllowances {
  readonly exceeded: ExceededCounts = noneExceeded()
  /** The limits that apply now. Only {@link set} changes them. */
  limits: CommandLimits
  readonly #configured: CommandLimits
  #large = NO_LIMITS
  #standard = NO_LIMITS

  constructor(limits: CommandLimits) {
    this.limits = this.#configured = limits
    this.#update()
  }

  /** Changes a limit until the replica restarts, or with null restores the configured one. */
  set(name: 'maxCommandWorkMs' | 'maxCommandMemoryBytes', value: number | null): void {
    this.limits = { ...this.limits, [name]: value ?? this.#configured[name] }
    this.#update()
  }

  /** Returns the work, memory and reply size that one command of a client may use. It does not limit state growth. */
  of({ acceptsLargeReplies }: { readonly acceptsLargeReplies: boolean }): Allowance {
    return acceptsLargeReplies ? this.#large : this.#standard
  }

  #update(): void {
    const { maxCommandWorkMs, maxCommandMemoryBytes, maxReplyBytes } = this.limits
    this.#large = { ...NO_LIMITS, work: 1e6 * maxCommandWorkMs, memory: maxCommandMemoryBytes, reply: maxReplyBytes }
    this.#standard = { ...this.#large, reply: Math.min(maxReplyBytes, MAX_GROUP_RESULT_BYTES) }
  }
}
