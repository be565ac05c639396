import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import type { PlanGroup } from '../planning/group.ts'

/** A refused group is retried at this interval, until the connection has had no successful write for this long. */
const RETRY_MS = 100
const MAX_RETRY_MS = 5000

/** A refused group of this much work may be the start of a long pipeline, of which only a few packets have arrived. */
const START_WORK = 4 << 10

/** After a refusal, groups start again with this much work, and each successful one raises that by as much. */
const STEP_WORK = 32 << 10

/**
 * Retries the writes of a pipeline that the replica has refused for overload, because Redis clients do not. The
 * scheduler knows nothing of throttled writes or a full journal, so it cannot prevent all refusals.
 */
export class Retries {
  /** Whether no group may be submitted until `resume` is called. */
  isPaused = false
  /** Whether the connection was heavy, and whether it had to wait, since all its commands last had their replies. */
  isPipeline = false
  hasWaited = false
  /** The client has ended its input, and may have left. So no wait is repeated. */
  hasEnded = false
  /** Whether a write was refused recently, so that {@link limit} and {@link succeeded} must be called. */
  hasRefusals = false
  readonly #runtime: Runtime
  readonly #resume: () => void
  #timer: Timer | null = null
  /** The first refusal since the last successful write, or null; and the last refusal. Both are in ms. */
  #firstMs: number | null = null
  #lastMs = 0
  #maxWork = 0

  constructor(runtime: Runtime, resume: () => void) {
    this.#runtime = runtime
    this.#resume = resume
  }

  /** Keeps a new group small, and its reads apart from writes that would probably be refused. */
  limit(group: PlanGroup): void {
    this.hasRefusals = this.#runtime.now() - this.#lastMs < MAX_RETRY_MS
    if (!this.hasRefusals) return
    group.maxWork = Math.min(group.maxWork, this.#maxWork)
    group.separatesReads = this.#firstMs !== null
  }

  /** Notes that a group with writes was refused, and returns whether it is to be retried. */
  refused({ work, isMixed }: PlanGroup): boolean {
    const nowMs = this.#runtime.now()
    if (!this.hasRefusals || this.#firstMs === null) this.#firstMs = nowMs
    this.hasRefusals = true
    this.#lastMs = nowMs
    this.#maxWork = STEP_WORK
    this.isPipeline ||= work >= START_WORK
    if (this.hasEnded) return false
    // The reads of a group must not fail with its writes, so it is submitted again at once, in parts.
    if (!this.isPipeline || nowMs - this.#firstMs >= MAX_RETRY_MS) return isMixed
    this.cancel()
    this.isPaused = this.hasWaited = true
    const end = () => {
      this.isPaused = false
      this.#resume()
    }
    this.#timer = this.#runtime.after(RETRY_MS, end).unref()
    return true
  }

  succeeded(): void {
    this.#firstMs = null
    this.#maxWork += STEP_WORK
  }

  cancel(): void {
    this.#timer?.cancel()
  }
}
