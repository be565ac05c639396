import type { Runtime } from '../../consensus/base/runtime.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

/** Ends the ownership of a lock or an ephemeral key exactly once, by a release or a loss, and aborts its signal. */
export class Ownership {
  readonly #runtime: Runtime
  readonly #name: string
  readonly #free: () => Promise<void>
  readonly #ended: (cleanup: Promise<void>) => void
  readonly #controller = new AbortController()
  /** What a release waits for; null until the ownership has ended. */
  #released: Promise<void> | null = null

  /**
   * @param free stops the renewals and deletes the keys; it never rejects
   * @param ended receives a promise that resolves when `free` does, or when the keys have expired anyway
   */
  constructor(runtime: Runtime, name: string, free: () => Promise<void>, ended: (cleanup: Promise<void>) => void) {
    this.#runtime = runtime
    this.#name = name
    this.#free = free
    this.#ended = ended
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  get isMine(): boolean {
    return this.#released === null
  }

  /** @param leftMs the longest that this waits for a response, because the keys then expire without one */
  release(leftMs: number): Promise<void> {
    if (this.#released === null) {
      this.#released = this.#cleanUp(leftMs)
      // The deletion is sent only after this call, so the application learns of the release before any other client.
      this.#controller.abort(new EpaxosError(ErrorCode.released, `${this.#name} was released`))
    }
    return this.#released
  }

  /** Reports a loss. Deletes the keys so that others need not wait for the TTL, but `release` does not await that. */
  lose(why: string, leftMs: number, cause: Error | null = null): void {
    if (this.#released !== null) return
    this.#released = Promise.resolve()
    void this.#cleanUp(leftMs)
    const message = `${this.#name} ${why}${cause === null ? '' : `: ${cause.message}`}`
    this.#controller.abort(new EpaxosError(ErrorCode.lost, message, cause === null ? {} : { cause }))
  }

  #cleanUp(leftMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const limit = this.#runtime.after(leftMs, resolve)
    void this.#free().then(() => {
      limit.cancel()
      resolve()
    })
    this.#ended(promise)
    return promise
  }
}
