import { CommandError, ErrorCode } from '../consensus/errors.ts'
import type { Watch } from '../consensus/execution/watch.ts'
import type { Timer } from '../consensus/runtime.ts'
import { type OperationResult, utf8 } from '../store/calls.ts'
import type { Operation } from '../store/commands.ts'
import { type Claim, Elapsed, free, type Got } from './lease.ts'

/** The time between two looks at a key whose time is over, at least. */
const LOOK_MS = 100

/** Timers take no longer time. */
const MOST_TIMER_MS = 2 ** 31 - 1

/**
 * Waits for a lock. Those who wait stand in line: each watches the one before him, and only the first one watches the
 * holder. A place in the line expires like a lock, if its owner does not renew it.
 */
export class Waiter {
  readonly #options: Claim
  readonly #mine: string
  /** The first request is answered: only from then on it is known who is before this one. */
  #isAnswered = false
  /** Who is before this one; empty for nobody, as far as is known. */
  #ahead = ''
  #watch: Watch | null = null
  /** Nothing of it is left at the replicas. */
  #hasLeft = false
  /** Why it was given up; anything may be a reason. */
  #end: { readonly reason: unknown } | null = null

  constructor(options: Claim) {
    this.#options = options
    this.#mine = options.keys.waiting(options.id)
  }

  /** Ends the waiting: {@link take} rejects with the reason. Gives back what it may have got. */
  giveUp(reason: unknown): void {
    if (this.#end !== null) return
    this.#end = { reason }
    // Otherwise take() leaves, when it knows whom those behind must follow.
    if (this.#isAnswered) this.#leave()
    this.#watch?.close()
  }

  /** The same for a client that is being closed: it sends nothing later, so it leaves as well as it can. */
  close(reason: unknown): void {
    this.giveUp(reason)
    this.#leave()
  }

  /** Throws the reason if it was given up: also since the lock was taken, before the caller learnt that. */
  throwIfGivenUp(): void {
    if (this.#end !== null) throw this.#end.reason
  }

  /**
   * Takes the lock at once if it is free and nobody waits, however long the answer takes. Otherwise waits in line.
   *
   * @param waitMs since the call; then it rejects with code `held`. 0 for no waiting, undefined for no limit
   */
  async take(waitMs: number | undefined): Promise<Got> {
    const { store, runtime, keys, id, ttlMs } = this.#options
    const mayWait = waitMs !== 0
    let renewal: Timer | undefined
    let limit: Timer | undefined
    try {
      const since = new Elapsed(runtime)
      const { succeeded, results } = await store.transaction({
        if: [keys.holder, keys.last].map((key) => ({ key, absent: true as const })),
        then: this.#taking,
        else: mayWait ? [{ get: keys.last }, this.#stay(keys.last, id), this.#stay(this.#mine, '')] : [],
      })
      this.#isAnswered = true
      if (succeeded) return this.#got(results, since)
      if (!mayWait) {
        this.#hasLeft = true
        throw this.#held
      }
      this.#ahead = textOf(results[0])
      if (this.#ahead !== '') this.#renew()
      this.throwIfGivenUp()
      renewal = runtime.every(ttlMs / 3, () => this.#renew())
      if (waitMs !== undefined) limit = runtime.after(Math.max(waitMs - since.ms, 0), () => this.giveUp(this.#held))
      while (this.#ahead !== '') this.#ahead = await this.#gone(keys.waiting(this.#ahead))
      return await this.#takeNext()
    } catch (error) {
      this.#leave()
      throw error
    } finally {
      limit?.cancel()
      renewal?.cancel()
    }
  }

  async #takeNext(): Promise<Got> {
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
      return this.#got(results, since)
    }
  }

  #got(results: readonly OperationResult[], since: Elapsed): Got {
    if (this.#end !== null) {
      const { store, keys, value } = this.#options
      void free(store, keys.holder, value)
      throw this.#end.reason
    }
    return { token: (results[0] as { number: number }).number, since }
  }

  get #held(): CommandError {
    return new CommandError(ErrorCode.held, 'refused', `somebody else has ${this.#options.name}`)
  }

  get #taking(): Operation[] {
    const { keys, value, ttlMs, minHoldMs } = this.#options
    return [{ increment: keys.token }, { put: keys.holder, value, ttlMs: Math.max(ttlMs, minHoldMs) }]
  }

  #stay(key: string, value: string): Operation {
    return { put: key, value, ttlMs: this.#options.ttlMs }
  }

  /** Keeps the place in the line. What fails is tried again soon. */
  #renew(): void {
    const { store, keys, id } = this.#options
    const ahead = this.#ahead
    for (const [key, value] of [
      [this.#mine, ahead],
      [keys.last, id],
    ] as const) {
      const condition = key === this.#mine ? { key, present: true as const } : { key, equals: value }
      store.transaction({ if: [condition], then: [this.#stay(key, value)] }).catch(() => {})
    }
  }

  /** Those behind go on with whoever is before this one. */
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
    // It may be taken at this moment, or was, and the answer is lost.
    void free(store, keys.holder, value)
  }

  /** Waits until there is no such key, and resolves with the last value that was seen; empty for none. */
  async #gone(key: string): Promise<string> {
    this.throwIfGivenUp()
    const { store } = this.#options
    const watch = store.watch(key)
    this.#watch = watch
    const stopLooking = endInTime(this.#options, key)
    const { length } = new TextEncoder().encode(key)
    let value = ''
    try {
      // The first answer says from when on nothing is missed. An empty one comes every few seconds.
      for await (const { changes } of watch.batches()) {
        for (const { type, keyBytes, valueBytes } of changes) {
          // All keys here begin with this one.
          if (keyBytes.length !== length) continue
          if (type === 'delete') return value
          value = utf8(valueBytes)
        }
        const now = await store.get(key)
        if (now === null) return value
        value = now
      }
    } finally {
      stopLooking()
      watch.close()
    }
    this.throwIfGivenUp()
    throw new CommandError(ErrorCode.closed, 'refused', 'the client is closed')
  }
}

/**
 * Looks at the key when its time is over: that ends it at once, also if many others end at this moment. Returns how to
 * stop that.
 */
function endInTime({ store, runtime }: Claim, key: string): () => void {
  let timer: Timer | undefined
  let isOver = false
  const look = async () => {
    const leftMs = await store.ttl(key).catch(() => LOOK_MS)
    if (leftMs === null || isOver) return
    timer = runtime.after(Math.min(Math.max(leftMs, LOOK_MS), MOST_TIMER_MS), look)
  }
  void look()
  return () => {
    isOver = true
    timer?.cancel()
  }
}

/** Of a get; empty if there is no value. */
function textOf(result: OperationResult | undefined): string {
  const { value } = result as { value: Uint8Array | null }
  return value === null ? '' : utf8(value)
}
