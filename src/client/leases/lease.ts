/// <reference lib="esnext.disposable" preserve="true" />

import type { Runtime, Timer } from '../../consensus/base/runtime.ts'
import { DRIFT } from '../../consensus/base/staleness.ts'
import { built } from '../../consensus/execution/arguments.ts'
import type { Watch, WatchOptions } from '../../consensus/execution/watch.ts'
import { type CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { TransactionResponse } from '../../store/encoding/calls.ts'
import type { Condition, Operation, Transaction } from '../../store/encoding/commands.ts'
import type { EntriesPage, KeysOptions, ReadOptions } from '../calls/reads.ts'
import { Ownership } from './ownership.ts'
import { keepRenewing } from './renewals.ts'

/**
 * A stopwatch that errs on the high side. The monotonic clock stops while some machines sleep, and the wall clock may
 * be set back, so it uses whichever has advanced further.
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

/** The key prefix of a lock, election or rate limit. Throws an `EpaxosError` with code `bad_command`. */
export function keyOf(kind: 'locks' | 'leaders' | 'limits', name: string): string {
  if (typeof name === 'string') return `${kind}/${name}`
  throw new EpaxosError(ErrorCode.badCommand, `invalid name: must be a string, got ${typeof name}`)
}

/** The part of the client that locks and ephemeral keys use. */
export interface LeaseStore {
  get(key: string, options: ReadOptions): Promise<string | null>
  ttl(key: string): Promise<number | null>
  execute(command: Uint8Array): Promise<Uint8Array>
  expire(key: string, ttlMs: number): Promise<boolean>
  entryPages(options: KeysOptions): AsyncIterable<EntriesPage>
  transaction(transaction: Transaction): Promise<TransactionResponse>
  /** Reads the keys at one moment from one replica, which has at least all that this client has written or read. */
  peek(keys: readonly string[]): Promise<TransactionResponse>
  /** A watch that starts only when it is iterated. A normal watch would delay this client's renewals as it starts. */
  watchLazily(prefix: string, options?: WatchOptions): Watch
  withSignal(signal: AbortSignal): LeaseStore
  /** Why the replicas turn this client away right now; null if they do not. */
  rejection(): EpaxosError | null
}

/** A key may expire this much early, because the replicas' clocks differ. */
const EARLY_MS = 200

export const MAX_TTL_MS = 86_400_000

/** The keys of a lock or election. The last segment names the role of the key, so no two names share a key. */
export function leaseKeys(kind: 'locks' | 'leaders', name: string) {
  const prefix = `${built(() => keyOf(kind, name))}/`
  return {
    /** The current holder. The key does not exist while the lock is free. */
    holder: `${prefix}holder`,
    /** The last fencing token. While there is no holder, a replica may delete it; later tokens are still higher. */
    token: `${prefix}token`,
    /** The id of the last waiter in the queue. */
    last: `${prefix}last`,
    /** Exists while this client waits. The value is the id of its predecessor, or empty. */
    waiting: (id: string) => `${prefix}${id}`,
    /** Counts the waiters that have joined. It exists at least while one of them waits. */
    tickets: `${prefix}tickets`,
    /** The count of `tickets` when this waiter joined. `#` replaces a character, so the key is as long as `waiting`. */
    ticket: (id: string) => `${prefix}#${id.slice(1)}`,
    /** The id and TTL of the waiter behind `id`, if it wants a handover: the release by `id` takes the lock for it. */
    next: (id: string) => `${prefix}>${id.slice(1)}`,
  }
}

export type LeaseKeys = ReturnType<typeof leaseKeys>

/** One attempt to acquire a lock. */
export interface Claim {
  readonly store: LeaseStore
  readonly runtime: Runtime
  /** The name of the lock, for messages. */
  readonly name: string
  readonly keys: LeaseKeys
  readonly id: string
  /** The value of the holder key, which expires unless it is renewed. */
  readonly value: string
  readonly ttlMs: number
  /** The minimum time for which others are excluded after acquisition, even if the lock is released; 0 for none. */
  readonly minHoldMs: number
  /** Whether the previous holder may take the lock for this claim. The value must then be the id. */
  readonly acceptsHandover: boolean
}

export interface Acquisition {
  readonly token: number
  /** A stopwatch that was started no later than the TTL of the holder key began to run. */
  readonly since: Elapsed
  /** `ID TTL` of the waiter that had asked for a handover when this client took the lock; empty if none had. */
  readonly next: string
}

/** The operations that make a client the holder. The first result is its token. */
export function taking(keys: LeaseKeys, value: string, ttlMs: number): Operation[] {
  return [{ increment: keys.token }, { put: keys.holder, value, ttlMs }]
}

/** The operations that remove a waiter from the queue. */
export function dequeuing(keys: LeaseKeys, id: string): Operation[] {
  return [{ delete: keys.waiting(id) }, { delete: keys.ticket(id) }]
}

/**
 * A lock held by this client. It is renewed in the background until it is released. If renewal does not succeed in
 * time, or this process pauses for too long, the lock is lost and another client may acquire it.
 */
export class Lease {
  readonly name: string
  /**
   * The fencing token: greater than that of every earlier holder. Send it with your requests to the protected resource,
   * and have the resource reject any token lower than the highest it has seen.
   */
  readonly token: number
  /**
   * The conditions under which this lease still holds, for the `if` of a transaction. They fail once the lock has
   * expired or was released, even if no other client has acquired it.
   */
  readonly fence: readonly Condition[]
  /**
   * Aborts when the lock is no longer this client's. The reason is an `EpaxosError`: with code `released` as soon as
   * {@link release} is called, and otherwise `lost`, whose `cause` says why renewals have failed, if that is known.
   * Reading `aborted` checks the clock, so it is accurate even right after a process pause.
   */
  readonly signal: AbortSignal
  readonly #claim: Claim
  readonly #next: string
  readonly #ownership: Ownership
  /** The time since the lock was taken; null if it arrived already expired, so that nothing has run under it. */
  readonly #age: Elapsed | null
  #since: Elapsed
  /** Why the latest renewal has failed; null after one has succeeded. */
  #failure: CommandError | null = null
  readonly #stopRenewals: () => void
  #expiry: Timer

  constructor(claim: Claim, { token, since, next }: Acquisition, ended: (cleanup: Promise<void>) => void) {
    this.name = claim.name
    this.token = token
    this.#claim = claim
    this.fence = [{ key: claim.keys.holder, equals: claim.value }]
    this.#ownership = new Ownership(claim.runtime, claim.name, () => this.#end(), ended)
    this.#since = since
    this.#next = next
    this.#age = this.leftMs > 0 ? new Elapsed(claim.runtime) : null
    this.signal = withAbortCheck(this.#ownership.signal, () => this.#checkExpiry())
    this.#expiry = this.#untilExpiry()
    this.#stopRenewals = keepRenewing(
      claim.runtime,
      claim.ttlMs,
      since.ms,
      () => this.#renew(),
      (error) => {
        this.#failure = error
      },
    )
  }

  /** Whether this client certainly holds the lock right now. */
  get held(): boolean {
    this.#checkExpiry()
    return this.#ownership.isMine
  }

  /**
   * Releases the lock, unless it is already lost. If no replica responds, the lock expires after its TTL, and this
   * resolves by then. Does not wait for the minimum hold time: the replicas keep the lock for the remainder.
   */
  release(): Promise<void> {
    this.#checkExpiry()
    return this.#ownership.release(this.leftMs)
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** How many more ms the lock is certainly held without another renewal; 0 or less once it is lost. */
  get leftMs(): number {
    // Measured on the local clock, which may be slower than the cluster's. The TTL started after the request was sent.
    const { ttlMs } = this.#claim
    return ttlMs * (1 - DRIFT) - EARLY_MS - this.#since.ms
  }

  /** The remaining minimum hold time; 0 or less once it has passed. */
  get #minHoldLeftMs(): number {
    return this.#age === null ? 0 : Math.ceil(this.#claim.minHoldMs - this.#age.ms)
  }

  /** A timer may fire early, and is then rescheduled. */
  #untilExpiry(): Timer {
    return this.#claim.runtime.after(this.leftMs, () => {
      if (this.held) this.#expiry = this.#untilExpiry()
    })
  }

  #checkExpiry(): void {
    if (!this.#ownership.isMine || this.leftMs > 0) return
    // A renewal may still be waiting for a connection, and so not have failed yet.
    this.#ownership.lose('was not renewed in time', 0, this.#claim.store.rejection() ?? this.#failure)
  }

  /** @internal Releases the lock as lost, because the application may still be using it. */
  lose(why: string): void {
    this.#ownership.lose(why, this.leftMs)
  }

  async #renew(): Promise<void> {
    const { store, runtime, keys, value, ttlMs } = this.#claim
    const key = keys.holder
    const since = new Elapsed(runtime)
    const { succeeded } = await store.transaction({
      if: [{ key, equals: value }],
      then: [{ put: key, value, ttlMs: Math.max(ttlMs, this.#minHoldLeftMs) }],
    })
    // A late response does not revive a lost lock.
    if (!this.held) return
    if (!succeeded) return this.lose('was revoked')
    if (since.ms > this.#since.ms) return
    this.#since = since
    this.#expiry.cancel()
    this.#expiry = this.#untilExpiry()
  }

  async #end(): Promise<void> {
    this.#stopRenewals()
    this.#expiry.cancel()
    const { store, keys, value } = this.#claim
    const key = keys.holder
    const ttlMs = this.#minHoldLeftMs
    // Calls of one event-loop turn share a round trip, so a handover that fails does not delay the deletion.
    if (ttlMs <= 0) return void (await Promise.all([this.#handOver(), free(store, key, value)]))
    // The key gets another value, so that a renewal that is still in flight does not extend it.
    const released = { put: key, value: 'released', ttlMs }
    await store.transaction({ if: [{ key, equals: value }], then: [released] }).catch(() => {})
  }

  /** Takes the lock for the next waiter, if it still waits right behind this holder and accepts a handover. */
  async #handOver(): Promise<void> {
    if (this.#next === '') return
    const { store, keys, id, value } = this.#claim
    const [next, ttlMs] = this.#next.split(' ') as [string, string]
    const handover = {
      if: [
        { key: keys.holder, equals: value },
        { key: keys.waiting(next), equals: id },
        { key: keys.next(id), equals: this.#next },
      ],
      then: [...taking(keys, next, Number(ttlMs)), ...dequeuing(keys, next), { delete: keys.next(id) }],
    }
    await store.transaction(handover).catch(() => {})
  }
}

/** The transaction that deletes the key if it has this value. */
export function freeing(key: string, value: string): Transaction {
  return { if: [{ key, equals: value }], then: [{ delete: key }] }
}

/** Best effort: the key expires anyway. */
export async function free(store: LeaseStore, key: string, value: string): Promise<void> {
  await store.transaction(freeing(key, value)).catch(() => {})
}

/** Patches the signal so that `checkExpiry` runs before every check of whether it is aborted. */
function withAbortCheck(signal: AbortSignal, checkExpiry: () => void): AbortSignal {
  const { get } = Object.getOwnPropertyDescriptor(AbortSignal.prototype, 'aborted') as { get(): boolean }
  Object.defineProperty(signal, 'aborted', {
    get() {
      checkExpiry()
      return get.call(signal)
    },
  })
  Object.defineProperty(signal, 'throwIfAborted', {
    value() {
      checkExpiry()
      AbortSignal.prototype.throwIfAborted.call(signal)
    },
  })
  return signal
}
