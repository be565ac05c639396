import type { Logger } from './base/logger.ts'

/** Logs readiness changes: one line for each new reason why the replica is not ready, and one when it is ready. */
export class ReadinessLog {
  readonly #logger: Logger
  /** The last reason, without its digits; null if the replica was ready. */
  #last: string | null = ''
  #wasReady = false

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** Logs the current reason if it has changed; null means that the replica is ready. */
  update(reason: string | null): void {
    // Reasons that differ only in their numbers report the progress of the same condition.
    const kind = reason?.replaceAll(/\d+/g, '') ?? null
    if (kind === this.#last) return
    this.#last = kind
    const message = reason === null ? 'ready' : `not ready: ${reason}`
    if (this.#wasReady) this.#logger.warn({}, message)
    else this.#logger.info({}, message)
    this.#wasReady ||= reason === null
  }
}
