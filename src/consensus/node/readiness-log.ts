import type { Logger } from './logger.ts'

/** Logs why a replica is not ready, one line for each reason, and when it is ready. */
export class ReadinessLog {
  readonly #logger: Logger
  /** The last one; null if the replica was ready. */
  #last: string | null = ''
  #wasReady = false

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** Looks at the present reason; null if the replica is ready. */
  update(reason: string | null): void {
    // What has changed in a reason may only be the progress.
    const kind = reason?.replaceAll(/\d+/g, '') ?? null
    if (kind === this.#last) return
    this.#last = kind
    const message = reason === null ? 'ready' : `not ready: ${reason}`
    if (this.#wasReady) this.#logger.warn({}, message)
    else this.#logger.info({}, message)
    this.#wasReady ||= reason === null
  }
}
