/// <reference lib="esnext.disposable" preserve="true" />

import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { built } from '../consensus/execution/arguments.ts'
import type { Watch } from '../consensus/execution/watch.ts'
import type { Runtime, Timer } from '../consensus/runtime.ts'
import type { TransactionResponse } from '../store/calls.ts'
import type { Transaction } from '../store/commands.ts'

/**
 * How much time has passed since it was made; rather too much than too little. The monotonic clock stands still while
 * some machines sleep, and the wall clock may be set back: the one that has come further counts.
 */
export class Elapsed {
  readonly #runtime: Runtime
  readonly #monotonicMs: number
  readonly #wallMs: number

  constructor(runtime: Runtime) {
    this.#runtime = runtime
    this.#monotonicMs = runtime.now()
    this.#wallMs = runtime.wall()
  }

  get ms(): number {
    return Math.max(this.#runtime.now() - this.#monotonicMs, this.#runtime.wall() - this.#wallMs)
  }
}

/** How the keys of a lock, a job or a limit begin. Throws an `EpaxosError` with code `bad_command`. */
export function keyOf(kind: 'locks' | 'leaders' | 'limits', name: string): string {
  if (typeof name === 'string') return `${kind}/${name}`
  throw new EpaxosError(ErrorCode.badCommand, `the name of a lock, a job or a limit is a string, not ${typeof name}`)
}

/** What locks need of a client. */
export interface LeaseStore {
  get(key: string): Promise<string | null>
  ttl(key: string): Promise<number | null>
  transaction(transaction: Transaction): Promise<TransactionResponse>
  watch(prefix: string): Watch
}

/** The replicas may end a lifetime so much early, because their clocks differ. */
const EARLY_MS = 200

/**
 * The lease assumes that the clock of this client is slower than the agreed time by at most this fraction. A clock that
 * is slewed faster than that breaks the assumption, and the client cannot detect it (docs/consistency.md, Locks).
 */
const DRIFT = 0.001

/** The keys of a lock, or of a leadership. Their last part says what they are, so no two names share a key. */
export function leaseKeys(kind: 'locks' | 'leaders', name: string) {
  const prefix = `${built(() => keyOf(kind, name))}/`
  return {
    /** Who has it; there is no such key while it is free. */
    holder: `${prefix}holder`,
    /** The last fencing token. It stays for ever. */
    token: `${prefix}token`,
    /** Who came last among those that wait. */
    last: `${prefix}last`,
    /** Is there while this one waits; the value is who came before him, or nothing. */
    waiting: (id: string) => `${prefix}${id}`,
  }
}

export type LeaseKeys = ReturnType<typeof leaseKeys>

/** Who wants a lock. */
export interface Claim {
  readonly store: LeaseStore
  readonly runtime: Runtime
  /** Of the lock, for people. */
  readonly name: string
  readonly keys: LeaseKeys
  readonly id: string
  /** Of the key that says who has it, which expires unless it is renewed. */
  readonly value: string
  readonly ttlMs: number
  /** Others cannot get the lock for so long after it was taken, even if it is released; 0 for no minimum. */
  readonly minHoldMs: number
}

export interface Got {
  readonly token: number
  /** Since before the request was sent. */
  readonly since: Elapsed
}

/**
 * A lock that this client has got. It is renewed all the time until it is released. If that does not succeed in time,
 * or this process stands still for too long, the lock is lost, and somebody else may get it.
 */
export class Lease {
  readonly name: string
  /**
   * The fencing token: greater than that of everybody who had this lock before. Send it along with what you change
   * elsewhere, and have the other side refuse a smaller one than it has seen.
   */
  readonly token: number
  /**
   * Aborts when the lock is lost, with an `EpaxosError` of code `lost`. `aborted` looks at the clock, so it is right
   * also when this process has just woken up.
   */
  readonly signal: AbortSignal
  readonly #claim: Claim
  readonly #ended: (lease: Lease) => void
  readonly #loss = new AbortController()
  /** The time since the lock was taken; null if it arrived already expired, so that nothing has run under it. */
  readonly #age: Elapsed | null
  #since: Elapsed
  #released: Promise<void> | null = null
  #renewal: Timer
  #expiry: Timer

  constructor(claim: Claim, { token, since }: Got, ended: (lease: Lease) => void) {
    this.name = claim.name
    this.token = token
    this.#claim = claim
    this.#ended = ended
    this.#since = since
    this.#age = this.leftMs > 0 ? new Elapsed(claim.runtime) : null
    this.signal = watchful(this.#loss.signal, () => this.#look())
    this.#expiry = this.#untilExpiry()
    this.#renewal = claim.runtime.after(claim.ttlMs / 3, () => this.#renew())
  }

  /** Whether this client certainly has the lock at this moment. */
  get held(): boolean {
    this.#look()
    return this.#released === null
  }

  /**
   * Gives the lock back, if it is not lost. Should no replica answer, its lifetime ends it. It does not wait for the
   * minimum hold time: the replicas keep the lock for the rest of that.
   */
  release(): Promise<void> {
    this.#released ??= this.#end()
    return this.#released
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /**
   * For how many more ms this client certainly has the lock if no renewal succeeds any more; 0 or less once it is lost.
   */
  get leftMs(): number {
    // By the clock here: the lifetime began after the request was sent.
    const { ttlMs } = this.#claim
    return ttlMs * (1 - DRIFT) - EARLY_MS - this.#since.ms
  }

  /** What remains of the minimum hold time; 0 or less once that is over. */
  get #minHoldLeftMs(): number {
    return this.#age === null ? 0 : Math.ceil(this.#claim.minHoldMs - this.#age.ms)
  }

  /** A timer may fire a little early. Then some time is left, and it is set again. */
  #untilExpiry(): Timer {
    return this.#claim.runtime.after(this.leftMs, () => {
      if (this.held) this.#expiry = this.#untilExpiry()
    })
  }

  #look(): void {
    if (this.#released === null && this.leftMs <= 0) this.lose('was not renewed in time')
  }

  /** For the client: gives the lock back although somebody may still work under it, who learns it by the signal. */
  lose(why: string): void {
    // Others need not wait until its lifetime is over.
    void this.release()
    this.#loss.abort(new EpaxosError(ErrorCode.lost, `${this.name} ${why}`))
  }

  async #renew(): Promise<void> {
    const { store, runtime, keys, value, ttlMs } = this.#claim
    const key = keys.holder
    const since = new Elapsed(runtime)
    // The next one does not wait for the answer, which may never come.
    this.#renewal = runtime.after(ttlMs / 3, () => this.#renew())
    try {
      const { succeeded } = await store.transaction({
        if: [{ key, equals: value }],
        then: [{ put: key, value, ttlMs: Math.max(ttlMs, this.#minHoldLeftMs) }],
      })
      // An answer that comes too late gives nothing back.
      if (!this.held) return
      if (!succeeded) return this.lose('was taken away')
      if (since.ms > this.#since.ms) return
      this.#since = since
      this.#expiry.cancel()
      this.#expiry = this.#untilExpiry()
    } catch {
      if (!this.held) return
      this.#renewal.cancel()
      this.#renewal = runtime.after(ttlMs / 20, () => this.#renew())
    }
  }

  async #end(): Promise<void> {
    this.#renewal.cancel()
    this.#expiry.cancel()
    this.#ended(this)
    const { store, keys, value } = this.#claim
    const key = keys.holder
    const ttlMs = this.#minHoldLeftMs
    if (ttlMs <= 0) return await free(store, key, value)
    // The key gets another value, so that a renewal that is still in flight does not extend it.
    const released = { put: key, value: 'released', ttlMs }
    await store.transaction({ if: [{ key, equals: value }], then: [released] }).catch(() => {})
  }
}

/** Deletes the key if it has this value, as well as that can be done: it expires anyway. */
export async function free(store: LeaseStore, key: string, value: string): Promise<void> {
  await store.transaction({ if: [{ key, equals: value }], then: [{ delete: key }] }).catch(() => {})
}

/** The same signal; whoever asks whether it is aborted has `look` called before. */
function watchful(signal: AbortSignal, look: () => void): AbortSignal {
  const { get } = Object.getOwnPropertyDescriptor(AbortSignal.prototype, 'aborted') as { get(): boolean }
  Object.defineProperty(signal, 'aborted', {
    get() {
      look()
      return get.call(signal)
    },
  })
  Object.defineProperty(signal, 'throwIfAborted', {
    value() {
      look()
      AbortSignal.prototype.throwIfAborted.call(signal)
    },
  })
  return signal
}
