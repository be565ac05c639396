import type { Timer } from '../consensus/base/runtime.ts'
import type { Watch } from '../consensus/execution/watch.ts'
import { CommandError, ErrorCode } from '../core/base/errors.ts'
import { type OperationResult, utf8 } from '../store/encoding/calls.ts'
import type { Operation } from '../store/encoding/commands.ts'
import { type Acquisition, type Claim, Elapsed, free } from './lease.ts'

/** The minimum interval between two checks of an expiring key. */
const MIN_CHECK_MS = 100

/** The maximum delay of a timer. */
const MAX_TIMER_MS = 2 ** 31 - 1

/**
 * Waits for a lock in a FIFO queue. Each waiter watches its predecessor, and only the first watches the holder. A queue
 * entry expires like a lock unless its owner renews it.
 *
 * A free lock takes one transaction, which increments the token and puts the holder, or else joins the queue. A waiter
 * that leaves deletes its entry, and its successor follows the predecessor named there.
 *
 * A handover takes two round trips to a quorum: the release and the acquisition. The waiter learns of the release from
 * a watch or a `min` read, which contact no other replica. A stale result cannot break mutual exclusion, because the
 * acquisition checks the holder again. But if a waiter gives up right after a failover, the next one can overtake the
 * queue.
 */
export class Waiter {
  readonly #options: Claim
  readonly #mine: string
  /** Whether the first request has completed. Only then is the predecessor known. */
  #hasResponse = false
  /** The id of the predecessor; empty if none is known. */
  #ahead = ''
  #watch: Watch | null = null
  /** Whether this waiter has removed its keys. */
  #hasLeft = false
  /** Why the wait was cancelled. The reason can be any value. */
  #end: { readonly reason: unknown } | null = null

  constructor(options: Claim) {
    this.#options = options
    this.#mine = options.keys.waiting(options.id)
  }

  /** Cancels the wait: {@link take} rejects with the reason. Releases the lock if it was just acquired. */
  giveUp(reason: unknown): void {
    if (this.#end !== null) return
    this.#end = { reason }
    // Otherwise take() leaves the queue, once it knows the predecessor that its successors must follow.
    if (this.#hasResponse) this.#leave()
    this.#watch?.close()
  }

  /** Like {@link giveUp}, but leaves the queue immediately, because a closing client sends nothing later. */
  close(reason: unknown): void {
    this.giveUp(reason)
    this.#leave()
  }

  /** Throws the reason if the wait was cancelled, even after the lock was acquired but before the caller resumed. */
  throwIfGivenUp(): void {
    if (this.#end !== null) throw this.#end.reason
  }

  /**
   * Acquires the lock immediately if it is free and has no waiters, however long the response takes. Otherwise waits in
   * the queue.
   *
   * @param waitMs rejects with code `held` this long after the call; 0 for no waiting, undefined for no limit
   */
  async take(waitMs: number | undefined): Promise<Acquisition> {
    const { store, runtime, keys, id, ttlMs } = this.#options
    const mayWait = waitMs !== 0
    let stopRenewals: (() => void) | undefined
    let limit: Timer | undefined
    try {
      const since = new Elapsed(runtime)
      const { succeeded, results } = await store.transaction({
        if: [keys.holder, keys.last].map((key) => ({ key, absent: true as const })),
        then: this.#taking,
        else: mayWait ? [{ get: keys.last }, this.#stay(keys.last, id), this.#stay(this.#mine, '')] : [],
      })
      this.#hasResponse = true
      if (succeeded) return this.#acquired(results, since)
      if (!mayWait) {
        this.#hasLeft = true
        throw this.#held
      }
      this.#ahead = textOf(results[0])
      if (this.#ahead !== '') this.#renewEntry()
      this.throwIfGivenUp()
      stopRenewals = runtime.every(ttlMs / 3, () => this.#renew())
      if (waitMs !== undefined) limit = runtime.after(Math.max(waitMs - since.ms, 0), () => this.giveUp(this.#held))
      while (this.#ahead !== '') this.#ahead = await this.#gone(keys.waiting(this.#ahead))
      return await this.#takeNext()
    } catch (error) {
      this.#leave()
      throw error
    } finally {
      limit?.cancel()
      stopRenewals?.()
    }
  }

  async #takeNext(): Promise<Acquisition> {
    const { store, runtime, keys, id } = this.#options
    for (;;) {
      await this.#gone(keys.holder)
      const since = new Elapsed(runtime)
      const { succeeded, results } = await store.transaction({
        if: [{ key: keys.holder, absent: true }],
        then: [...this.#taking, { delete: this.#mine }, { get: keys.last }],
      })
      if (!succeeded) continue
      if (textOf(results.at(-1)) === id) void free(store, keys.last, id)
      return this.#acquired(results, since)
    }
  }

  #acquired(results: readonly OperationResult[], since: Elapsed): Acquisition {
    if (this.#end !== null) {
      const { store, keys, value } = this.#options
      void free(store, keys.holder, value)
      throw this.#end.reason
    }
    return { token: (results[0] as { number: number }).number, since }
  }

  get #held(): CommandError {
    return new CommandError(ErrorCode.held, 'refused', `${this.#options.name} is held by another client`)
  }

  get #taking(): Operation[] {
    const { keys, value, ttlMs, minHoldMs } = this.#options
    return [{ increment: keys.token }, { put: keys.holder, value, ttlMs: Math.max(ttlMs, minHoldMs) }]
  }

  #stay(key: string, value: string): Operation {
    return { put: key, value, ttlMs: this.#options.ttlMs }
  }

  /** Renews this waiter's keys. Failures are ignored, since the next renewal follows soon. */
  #renew(): void {
    const { store, keys, id } = this.#options
    this.#renewEntry()
    store.transaction({ if: [{ key: keys.last, equals: id }], then: [this.#stay(keys.last, id)] }).catch(() => {})
  }

  /** Renews the queue entry, and records the predecessor in it. */
  #renewEntry(): void {
    const key = this.#mine
    this.#options.store
      .transaction({ if: [{ key, present: true }], then: [this.#stay(key, this.#ahead)] })
      .catch(() => {})
  }

  /** Leaves the queue. The successor then follows this waiter's predecessor. */
  #leave(): void {
    if (this.#hasLeft) return
    this.#hasLeft = true
    const { store, keys, id, value } = this.#options
    const ahead = this.#ahead
    const isLast = { key: keys.last, equals: id }
    if (ahead !== '') {
      const isThere = { key: keys.waiting(ahead), present: true as const }
      store.transaction({ if: [isLast, isThere], then: [this.#stay(keys.last, ahead)] }).catch(() => {})
    }
    store.transaction({ if: [isLast], then: [{ delete: keys.last }] }).catch(() => {})
    store.transaction({ then: [{ delete: this.#mine }] }).catch(() => {})
    // An acquisition may be in flight, or may have succeeded with its response lost.
    void free(store, keys.holder, value)
  }

  /**
   * Waits until there is no such key, and resolves with the last value that was seen; empty for none. A handover passes
   * through here, so nothing that can report the deletion waits for a quorum read.
   */
  async #gone(key: string): Promise<string> {
    this.throwIfGivenUp()
    const { store } = this.#options
    const watch = store.watchLazily(key)
    this.#watch = watch
    const { length } = new TextEncoder().encode(key)
    let stopChecking: (() => void) | undefined
    let isGone = false
    let value = ''
    try {
      // No change is missed after the first batch. An empty batch arrives every few seconds.
      for await (const { changes } of watch.batches()) {
        for (const { type, keyBytes, valueBytes } of changes) {
          // The watch is by prefix, so skip longer keys.
          if (keyBytes.length !== length) continue
          if (type === 'delete') return value
          if (valueBytes !== null) value = utf8(valueBytes)
        }
        // This read sees the transaction that queued this waiter, so an entry ahead of it that is absent has left.
        const now = await store.get(key, { consistency: 'min' })
        if (now === null) return value
        value ||= now
        // The replica that was read may lag behind the one that is watched, and lack a deletion from before the watch.
        stopChecking ??= checkUntilGone(this.#options, key, () => {
          isGone = true
          watch.close()
        })
      }
    } finally {
      stopChecking?.()
      watch.close()
    }
    this.throwIfGivenUp()
    if (isGone) return value
    throw new CommandError(ErrorCode.closed, 'refused', 'the client is closed')
  }
}

/**
 * Reads the key's TTL from a quorum: now, and whenever the key is due to expire, which expires it immediately even if
 * many other keys are due. Calls `onGone` if there is no such key. Returns a function that stops the checks.
 */
function checkUntilGone({ store, runtime }: Claim, key: string, onGone: () => void): () => void {
  let timer: Timer | undefined
  let isStopped = false
  const check = async () => {
    const leftMs = await store.ttl(key).catch(() => MIN_CHECK_MS)
    if (isStopped) return
    if (leftMs === null) return onGone()
    timer = runtime.after(Math.min(Math.max(leftMs, MIN_CHECK_MS), MAX_TIMER_MS), check)
  }
  void check()
  return () => {
    isStopped = true
    timer?.cancel()
  }
}

/** The value of a get as a string; empty if there is none. */
function textOf(result: OperationResult | undefined): string {
  const { value } = result as { value: Uint8Array | null }
  return value === null ? '' : utf8(value)
}
