import {
  type Abortable,
  abortedBy,
  firstAborted,
  including,
  NO_SIGNALS,
  onAbort,
  type Signals,
} from '../../consensus/base/abort.ts'
import { assertNumber } from '../../consensus/base/input.ts'
import { aging, countingSuspensions } from '../../consensus/base/staleness.ts'
import { assertNames, built } from '../../consensus/execution/arguments.ts'
import { closingOnReturn, type Watch, type WatchOptions } from '../../consensus/execution/watch.ts'
import { hexOf } from '../../core/base/bytes.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { utf8 } from '../../store/encoding/calls.ts'
import { type Bytes, valueBytes } from '../../store/encoding/commands.ts'
import { MAX_TIMER_MS, type Platform, systemPlatform } from '../connection/platform.ts'
import { clientClosed, retrying } from '../connection/retries.ts'
import { Ephemeral, type EphemeralOptions } from './ephemeral.ts'
import { type Claim, Elapsed, Lease, type LeaseKeys, type LeaseStore, leaseKeys, MAX_TTL_MS } from './lease.ts'
import { Waiter, type WaiterEvents } from './waiter.ts'

export type { Lease } from './lease.ts'

export interface LockOptions {
  /**
   * The TTL of the lock in ms: the longest that others wait if this process dies or pauses. From 1,000 to 86,400,000;
   * default 10,000. The lock is renewed every fifth of its TTL.
   */
  readonly ttlMs?: number
  /**
   * Rejects with code `held` after waiting this many ms; 0 does not wait. By default there is no limit, even in an
   * outage. The first request always has its whole timeout. If none succeeds in time, the call rejects with the
   * last error.
   */
  readonly waitMs?: number
  /** Cancels the wait: the call rejects with code `aborted`. It does not release a lock that was acquired. */
  readonly signal?: AbortSignal | undefined
  /**
   * No other client acquires the lock for this many ms after acquisition, even if it is released sooner or this process
   * dies. With `waitMs: 0`, a short job that starts on several machines at about the same time runs once. Default 0.
   */
  readonly minHoldMs?: number
  /** Called with the error of each request that the wait repeats, as in an outage. If it throws, the wait ends. */
  readonly onRetry?: (error: CommandError) => void
}

export interface ElectOptions extends Omit<LockOptions, 'minHoldMs'> {
  /** A value that `leaders()` reports for this leader, such as its address. */
  readonly value?: string
}

/** The current leader of an election, and its term. */
export interface Leader {
  readonly term: number
  /** The `value` that the leader has passed to `elect`; empty for none. */
  readonly value: string
}

export interface LeadersOptions extends Abortable {
  /** Keeps {@link Leaders.ageMs} within this many ms, as for a watch. */
  readonly maxAgeMs?: number
}

/** The successive leaders of an election; null while there is none. */
export interface Leaders extends AsyncGenerator<Leader | null, void, undefined> {
  /**
   * The last value that was yielded reflects every change of the leader that happened more than this many ms ago. It is
   * `Infinity` before the first value, and grows while the client is cut off or the iteration does not continue.
   */
  readonly ageMs: number
}

/** The leadership of an election: a lock whose fencing token is the term. */
export class Leadership extends Lease {
  /** The fencing token: greater than the term of every earlier leader. */
  get term(): number {
    return this.token
  }

  /** Steps down, so that another candidate can lead. */
  resign(): Promise<void> {
    return this.release()
  }
}

const LOCK_OPTIONS = ['ttlMs', 'waitMs', 'signal', 'onRetry']

const DEFAULT_TTL_MS = 10_000
const MIN_TTL_MS = 1000

/** A closing client gives each release at least this long, even if the key may have expired already. */
const CLOSING_MS = 500

/** The length of a holder's random id, in characters. */
const ID_LENGTH = 24

/** The locks, leaderships and ephemeral keys of one client. */
export class Leases {
  readonly #client: LeaseStore
  readonly #platform: Platform
  readonly #held = new Set<Lease | Ephemeral>()
  readonly #waiters = new Set<Waiter>()
  /** The releases in flight. Each resolves when it has a response, or when its keys have expired anyway. */
  readonly #cleanups = new Set<Promise<void>>()
  readonly #cleanedUp = new AbortController()
  #isClosed = false

  constructor(store: LeaseStore, platform: Platform = systemPlatform) {
    this.#client = store
    this.#platform = platform
  }

  async lock(name: string, options: LockOptions, signals = NO_SIGNALS): Promise<Lease> {
    built(() => assertNames('a lock', options, ['minHoldMs', ...LOCK_OPTIONS]))
    return this.#take(leaseKeys('locks', name), name, options, signals, '', Lease)
  }

  async elect(name: string, options: ElectOptions, signals = NO_SIGNALS): Promise<Leadership> {
    built(() => assertNames('a candidate', options, ['value', ...LOCK_OPTIONS]))
    const value = options.value ?? ''
    checkType('value', value, 'string')
    return this.#take(leaseKeys('leaders', name), name, options, signals, value, Leadership)
  }

  async ephemeral(key: string, given: Bytes, options: EphemeralOptions, signals: Signals): Promise<Ephemeral> {
    built(() => assertNames('an ephemeral key', options, ['ttlMs', 'onRestored', 'onError']))
    const { ttlMs = DEFAULT_TTL_MS, onRestored = () => {}, onError = () => {} } = options
    checkMs('ttlMs', ttlMs, MIN_TTL_MS, MAX_TTL_MS)
    checkType('key', key, 'string')
    checkType('onRestored', onRestored, 'function')
    checkType('onError', onError, 'function')
    const value = built(() => new Uint8Array(valueBytes(given)))
    const [store, runtime, keys] = [this.#storeFor(signals), this.#platform, leaseKeys('locks', `${key}/ephemeral`)]
    const registration = { store, runtime, key, value, keys, id: this.#newId(), ttlMs, onRestored, onError }
    const entry: Ephemeral = new Ephemeral(registration, (cleanup) => this.#ended(entry, cleanup))
    this.#held.add(entry)
    await entry.start(signals)
    return entry
  }

  /** @param store a view of the client with the signals that end the iteration */
  leaders(name: string, store: LeaseStore, options: WatchOptions = {}): Leaders {
    const keys = leaseKeys('leaders', name)
    const watch = store.watchLazily(keys.holder, options)
    const lastRead = { ageMs: () => Number.POSITIVE_INFINITY }
    const leaders = closingOnReturn(watch, this.#leaders(keys, watch, store, lastRead))
    return Object.defineProperty(leaders, 'ageMs', { get: () => Math.min(watch.ageMs, lastRead.ageMs()) }) as Leaders
  }

  async *#leaders(
    keys: LeaseKeys,
    watch: Watch,
    store: LeaseStore,
    lastRead: { ageMs: () => number },
  ): AsyncGenerator<Leader | null, void, undefined> {
    let [last, lastTerm]: [string | null, number] = [null, -1]
    const [view, now] = [store.withSignal(watch.signal), countingSuspensions(this.#platform)]
    const read = () => view.transaction({ then: [{ get: keys.holder }, { get: keys.token }] })
    try {
      for await (const { changes } of watch.batches()) {
        // Skip the leader's periodic renewals.
        const isSame = changes.every(({ type, value }) => type === 'put' && value === last)
        if (isSame && lastTerm >= 0) continue
        const sentMs = now()
        const { results } = await retrying(this.#platform, [watch.signal], read)
        lastRead.ageMs = aging(now, sentMs)
        const [holder, token] = (results as { value: Uint8Array | null }[]).map(({ value }) => value && utf8(value))
        last = holder ?? null
        const term = last === null ? 0 : Number(token)
        if (term === lastTerm) continue
        lastTerm = term
        yield last === null ? null : { term, value: last.slice(ID_LENGTH) }
      }
    } catch (error) {
      if (error !== watch.signal.reason) throw error
    }
  }

  /**
   * Cancels all waiters and releases all locks and keys, without waiting for the responses. Once those have arrived, or
   * can no longer matter, it aborts the other requests, so that the client does not wait for a cluster that is gone.
   */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const waiter of this.#waiters) waiter.close(clientClosed())
    for (const lease of this.#held) lease.lose('was released: the client is closed')
    const abort = () => void Promise.all(this.#cleanups).then(() => this.#cleanedUp.abort())
    this.#platform.after(CLOSING_MS, abort).unref()
  }

  /** The store of a new wait or key. Throws a `CommandError` if its call is aborted, or the client is closed. */
  #storeFor(signals: Signals): LeaseStore {
    const aborted = firstAborted(signals)
    if (aborted !== undefined) throw abortedBy(aborted, 'refused')
    if (this.#isClosed) throw clientClosed()
    return this.#client.withSignal(this.#cleanedUp.signal)
  }

  #ended(lease: Lease | Ephemeral | null, cleanup: Promise<void>): void {
    if (lease !== null) this.#held.delete(lease)
    this.#cleanups.add(cleanup)
    void cleanup.then(() => this.#cleanups.delete(cleanup))
  }

  #newId(): string {
    return hexOf(this.#platform.randomBytes(ID_LENGTH / 2))
  }

  async #take<Kind extends Lease>(
    keys: LeaseKeys,
    name: string,
    { ttlMs = DEFAULT_TTL_MS, waitMs, signal, minHoldMs = 0, onRetry = () => {} }: LockOptions,
    others: Signals,
    shown: string,
    Kind: new (...args: ConstructorParameters<typeof Lease>) => Kind,
  ): Promise<Kind> {
    checkMs('ttlMs', ttlMs, MIN_TTL_MS, MAX_TTL_MS)
    if (waitMs !== undefined) checkMs('waitMs', waitMs, 0, MAX_TIMER_MS)
    checkMs('minHoldMs', minHoldMs, 0, MAX_TIMER_MS)
    checkType('onRetry', onRetry, 'function')
    const signals = signal === undefined ? others : including(others, signal)
    const [store, runtime] = [this.#storeFor(signals), this.#platform]
    // In a handover, the holder's release takes the lock for the next waiter, which may have died. A dead waiter must
    // neither become the leader, nor block the lock for a minimum hold time.
    const acceptsHandover = Kind === Lease && minHoldMs === 0
    const called = new Elapsed(runtime)
    const leftMs = () => (waitMs === undefined ? undefined : Math.max(waitMs - called.ms, 0))
    const { promise, resolve, reject } = Promise.withResolvers<Kind>()
    const events: WaiterEvents = { ended: reject, left: (cleanup) => this.#ended(null, cleanup), onRetry }
    let waiter: Waiter
    const stopListening = onAbort(signals, (signal) => waiter.giveUp(abortedBy(signal, 'refused')))
    const acquire = async () => {
      for (let [limitMs, wasLate] = [waitMs, false]; ; limitMs = leftMs()) {
        const id = this.#newId()
        const value = `${id}${shown}`
        const claim: Claim = { store, runtime, name, keys, id, value, ttlMs, minHoldMs, acceptsHandover }
        this.#waiters.delete(waiter)
        waiter = new Waiter(claim, events)
        this.#waiters.add(waiter)
        const acquired = await waiter.take(limitMs)
        // No await follows, so a cancellation cannot come between this check and the creation of the lease.
        waiter.throwIfGivenUp()
        if (acquired === null) continue
        const lease: Kind = new Kind(claim, acquired, (cleanup) => this.#ended(lease, cleanup))
        this.#held.add(lease)
        if (lease.held) {
          this.#waiters.delete(waiter)
          stopListening()
          return resolve(lease)
        }
        // The lease expired before its response arrived, as in a failover. Even with `waitMs: 0`, try once more.
        if (wasLate && leftMs() === 0)
          throw new CommandError(ErrorCode.timeout, 'refused', `${name} expired before it was acquired`)
        wasLate = true
      }
    }
    // A waiter that was given up leaves the queue when its first request ends, or when the client closes.
    void acquire()
      .catch(reject)
      .then(() => this.#waiters.delete(waiter))
    return promise.finally(stopListening)
  }
}

function checkType(field: string, value: unknown, type: string): void {
  if (typeof value === type) return
  throw new CommandError(ErrorCode.badCommand, 'refused', `invalid ${field}: must be a ${type}, got ${typeof value}`)
}

function checkMs(field: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return
  built(() => assertNumber(field, value))
  const message = `invalid ${field}: must be an integer from ${min} to ${max}, got ${value}`
  throw new CommandError(ErrorCode.badCommand, 'refused', message)
}
