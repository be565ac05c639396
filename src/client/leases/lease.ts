/// <reference lib="esnext.disposable" preserve="true" />

import type { Runtime, Timer } from '../../consensus/base/runtime.ts'
import { built } from '../../consensus/execution/arguments.ts'
import type { Watch } from '../../consensus/execution/watch.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { TransactionResponse } from '../../store/encoding/calls.ts'
import type { Operation, Transaction } from '../../store/encoding/commands.ts'
import type { EntriesPage, KeysOptions, ReadOptions } from '../calls/reads.ts'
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
  /** Reads the keys at one moment, like a `min` read. */
  peek(keys: readonly string[]): Promise<TransactionResponse>
  /** Starts when it is iterated, so that no write waits for it, such as the renewal of another lock. */
  watchLazily(prefix: string): Watch
}

/** A key may expire this much early, because the replicas' clocks differ. */
const EARLY_MS = 200

/**
 * The lease assumes that the clock of this client is slower than the agreed time by at most this fraction: a time
 * daemon may slew it by 10 %, which the client cannot detect, and it drifts by 0.1 % (docs/consistency.md, Locks).
 */
const DRIFT = 0.101

/** One release in this many is no handover: a client of 0.7.0 whose entry has expired can only take a free lock. */
const FREED_EVERY = 16

export const MAX_TTL_MS = 86_400_000

/** The keys of a lock or election. The last segment names the role of the key, so no two names share a key. */
export function leaseKeys(kind: 'locks' | 'leaders', name: string) {
  const prefix = `${built(() => keyOf(kind, name))}/`
  return {
    /** The current holder. The key does not exist while the lock is free. */
    holder: `${prefix}holder`,
    /** The last fencing token. While there is no holder, a replica may fold it into the token floor. */
    token: `${prefix}token`,
    /** The id of the last waiter in the queue. */
    last: `${prefix}last`,
    /** Exists while this client waits. The value is the id of its predecessor, or empty. */
    waiting: (id: string) => `${prefix}${id}`,
    /** Counts the waiters that have joined. It exists at least while one of them waits. */
    tickets: `${prefix}tickets`,
    /** The count at which this waiter joined. No key is longer than an entry, so the id loses a character. */
    ticket: (id: string) => `${prefix}#${id.slice(1)}`,
    /** The id and the TTL of a waiter that accepts a handover from this client. */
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
  /** Started before the TTL of the holder key. */
  readonly since: Elapsed
  /** The value of this client's key `next` when it acquired the lock; empty for none. */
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
   * Aborts when the lock is lost, with an `EpaxosError` of code `lost`. Reading `aborted` checks the clock, so it is
   * accurate even right after a process pause.
   */
  readonly signal: AbortSignal
  readonly #claim: Claim
  readonly #ended: (lease: Lease) => void
  readonly #next: string
  readonly #loss = new AbortController()
  /** The time since the lock was taken; null if it arrived already expired, so that nothing has run under it. */
  readonly #age: Elapsed | null
  #since: Elapsed
  #released: Promise<void> | null = null
  readonly #stopRenewals: () => void
  #expiry: Timer

  constructor(claim: Claim, { token, since, next }: Acquisition, ended: (lease: Lease) => void) {
    this.name = claim.name
    this.token = token
    this.#claim = claim
    this.#ended = ended
    this.#since = since
    this.#next = next
    this.#age = this.leftMs > 0 ? new Elapsed(claim.runtime) : null
    this.signal = withAbortCheck(this.#loss.signal, () => this.#checkExpiry())
    this.#expiry = this.#untilExpiry()
    this.#stopRenewals = keepRenewing(claim.runtime, claim.ttlMs, since.ms, () => this.#renew())
  }

  /** Whether this client certainly holds the lock right now. */
  get held(): boolean {
    this.#checkExpiry()
    return this.#released === null
  }

  /**
   * Releases the lock, unless it is already lost. If no replica responds, the lock expires after its TTL. Does not wait
   * for the minimum hold time: the replicas keep the lock for the remainder.
   */
  release(): Promise<void> {
    this.#released ??= this.#end()
    return this.#released
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** How many more ms the lock is certainly held without another renewal; 0 or less once it is lost. */
  get leftMs(): number {
    // Measured on the local clock: the TTL started after the request was sent.
    const { ttlMs } = this.#claim
    return ttlMs * (1 - DRIFT) - EARLY_MS - this.#since.ms
  }

  /** The remaining minimum hold time; 0 or less once it has passed. */
  get #minHoldLeftMs(): number {
    return this.#age === null ? 0 : Math.ceil(this.#claim.minHoldMs - this.#age.ms)
  }

  /** Schedules the expiry check. A timer that fires early is rescheduled. */
  #untilExpiry(): Timer {
    return this.#claim.runtime.after(this.leftMs, () => {
      if (this.held) this.#expiry = this.#untilExpiry()
    })
  }

  #checkExpiry(): void {
    if (this.#released === null && this.leftMs <= 0) this.lose('was not renewed in time')
  }

  /** Internal: releases the lock and aborts {@link signal}, because the application may still be using it. */
  lose(why: string): void {
    // Release now, so that others need not wait for the TTL.
    void this.release()
    this.#loss.abort(new EpaxosError(ErrorCode.lost, `${this.name} ${why}`))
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
    this.#ended(this)
    const { store, keys, value } = this.#claim
    const key = keys.holder
    const ttlMs = this.#minHoldLeftMs
    // Both are sent as one group, so a handover that fails delays nothing.
    if (ttlMs <= 0) return void (await Promise.all([this.#handOver(), free(store, key, value)]))
    // The key gets another value, so that a renewal that is still in flight does not extend it.
    const released = { put: key, value: 'released', ttlMs }
    await store.transaction({ if: [{ key, equals: value }], then: [released] }).catch(() => {})
  }

  /** Takes the lock for the next waiter, if that still waits right behind this holder and accepts it. */
  async #handOver(): Promise<void> {
    if (this.#next === '' || this.token % FREED_EVERY === 0) return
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

/** Deletes the key if it has this value. Best effort: it expires anyway. */
export async function free(store: LeaseStore, key: string, value: string): Promise<void> {
  await store.transaction({ if: [{ key, equals: value }], then: [{ delete: key }] }).catch(() => {})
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
