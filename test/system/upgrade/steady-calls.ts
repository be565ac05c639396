import type { EpaxosError } from '../../../src/core/base/errors.ts'

/** Limits the calls in flight, so that a busy machine does not make them time out. */
const MAX_IN_FLIGHT = 200

/** Makes a library call every few ms without waiting for the previous ones, and records the calls that fail. */
export class SteadyCalls {
  /** The code and message of each call that failed. */
  readonly failures: string[] = []
  done = 0
  readonly #inFlight = new Set<Promise<void>>()
  readonly #timer: NodeJS.Timeout

  /** @param calls are made in turn */
  constructor(calls: readonly (() => Promise<unknown>)[]) {
    let count = 0
    this.#timer = setInterval(() => {
      if (this.#inFlight.size < MAX_IN_FLIGHT) this.#track(calls[count++ % calls.length] as () => Promise<unknown>)
    }, 2)
  }

  /** Makes no more calls, and resolves when those in flight have ended. */
  async stop(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#inFlight)
  }

  #track(call: () => Promise<unknown>): void {
    const ended: Promise<void> = call()
      .then(
        () => void this.done++,
        ({ code, message }: EpaxosError) => void this.failures.push(`${code}: ${message}`),
      )
      .finally(() => this.#inFlight.delete(ended))
    this.#inFlight.add(ended)
  }
}
