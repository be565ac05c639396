import { abortedBy, firstAborted, including, NO_SIGNALS, onAbort, type Signals } from '../../consensus/base/abort.ts'
import { assertNames, built } from '../../consensus/execution/arguments.ts'
import { closingOnReturn, type Watch } from '../../consensus/execution/watch.ts'
import { hexOf } from '../../core/base/bytes.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { utf8 } from '../../store/encoding/calls.ts'
import { type Bytes, valueBytes } from '../../store/encoding/commands.ts'
import { type Platform, systemPlatform } from '../connection/platform.ts'
import { Ephemeral, type EphemeralOptions } from './ephemeral.ts'
import { type Claim, Elapsed, Lease, type LeaseKeys, type LeaseStore, leaseKeys, MAX_TTL_MS } from './lease.ts'
import { Waiter } from './waiter.ts'

export type { Lease } from './lease.ts'

export interface LockOptions {
  /**
   * The TTL of the lock in ms: the longest that others wait if this process dies or pauses. From 1,000 to 86,400,000;
   * default 10,000. The lock is renewed every fifth of its TTL.
   */
  readonly ttlMs?: number
  /** Rejects with code `held` after waiting this many ms; 0 does not wait. By default there is no limit. */
  readonly waitMs?: number
  /** Cancels the wait: the call rejects with code `aborted`. It does not release a lock that was acquired. */
  readonly signal?: AbortSignal | undefined
  /**
   * No other client acquires the lock for this many ms after acquisition, even if it is released sooner or this process
   * dies. With `waitMs: 0`, a short job that starts on several machines at about the same time runs once. Default 0.
   */
  readonly minHoldMs?: number
}

export interface ElectOptions extends Omit<LockOptions, 'minHoldMs'> {
  /** A value that `leaders()` reports for this leader, such as its address. */
  readonly value?: string
}

/** The current leader of an election, and its term. */
export interface Leader {
  readonly term: number
  /** See {@link ElectOptions}. */
  readonly value: string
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

const LOCK_OPTIONS = ['ttlMs', 'waitMs', 'signal']

const DEFAULT_TTL_MS = 10_000
const MIN_TTL_MS = 1000
/** The maximum delay of a timer. */
const MAX_WAIT_MS = 2 ** 31 - 1

/** The length of a holder's random id, in characters. */
const ID_LENGTH = 24

/** The locks, leaderships and ephemeral keys of one client. */
export class Leases {
  readonly #store: LeaseStore
  readonly #platform: Platform
  readonly #held = new Set<Lease | Ephemeral>()
  readonly #waiters = new Set<Waiter>()

  constructor(store: LeaseStore, platform: Platform = systemPlatform) {
    this.#store = store
    this.#platform = platform
  }

  async lock(name: string, options: LockOptions, signals = NO_SIGNALS): Promise<Lease> {
    built(() => assertNames('a lock', options, ['minHoldMs', ...LOCK_OPTIONS]))
    return this.#take(leaseKeys('locks', name), name, options, signals, '', Lease)
  }

  async elect(name: string, options: ElectOptions, signals = NO_SIGNALS): Promise<Leadership> {
    built(() => assertNames('a candidate', options, ['value', ...LOCK_OPTIONS]))
    return this.#take(leaseKeys('leaders', name), name, options, signals, options.value ?? '', Leadership)
  }

  /** @param view a view of the client with the signals that abort the call */
  async ephemeral(key: string, given: Bytes, options: EphemeralOptions, view: LeaseStore): Promise<Ephemeral> {
    built(() => assertNames('an ephemeral key', options, ['ttlMs', 'onRestored']))
    const { ttlMs = DEFAULT_TTL_MS, onRestored = () => {} } = options
    checkMs('ttlMs', ttlMs, MIN_TTL_MS, MAX_TTL_MS)
    checkType('key', key, 'string')
    checkType('onRestored', onRestored, 'function')
    const value = built(() => new Uint8Array(valueBytes(given)))
    const [store, runtime, keys] = [this.#store, this.#platform, leaseKeys('locks', `${key}/ephemeral`)]
    const registration = { store, runtime, key, value, keys, id: this.#newId(), ttlMs, onRestored }
    const entry: Ephemeral = new Ephemeral(registration, () => this.#held.delete(entry))
    this.#held.add(entry)
    try {
      await entry.start(view)
    } catch (error) {
      // The key may have been put.
      void entry.release()
      throw error
    }
    return entry
  }

  /** @param store a view of the client with the signals that end the iteration */
  leaders(name: string, store: LeaseStore): AsyncGenerator<Leader | null, void, undefined> {
    const keys = leaseKeys('leaders', name)
    const watch = store.watchLazily(keys.holder)
    return closingOnReturn(watch, this.#leaders(keys, watch, store))
  }

  async *#leaders(keys: LeaseKeys, watch: Watch, store: LeaseStore): AsyncGenerator<Leader | null, void, undefined> {
    let [last, lastTerm]: [string | null, number] = [null, -1]
    try {
      for await (const { changes } of watch.batches()) {
        // Skip the leader's periodic renewals.
        const isSame = changes.every(({ type, value }) => type === 'put' && value === last)
        if (isSame && lastTerm >= 0) continue
        const { results } = await store.transaction({ then: [{ get: keys.holder }, { get: keys.token }] })
        const [holder, token] = (results as { value: Uint8Array | null }[]).map(({ value }) => value && utf8(value))
        last = holder ?? null
        const term = last === null ? 0 : Number(token)
        if (term === lastTerm) continue
        lastTerm = term
        yield last === null ? null : { term, value: last.slice(ID_LENGTH) }
      }
    } catch (error) {
      if (!(error instanceof CommandError && error.code === ErrorCode.aborted)) throw error
    }
  }

  /** Cancels all waiters and releases all locks and keys, without waiting for the responses. */
  close(): void {
    for (const waiter of this.#waiters) {
      waiter.close(new CommandError(ErrorCode.closed, 'refused', 'the client is closed'))
    }
    for (const lease of this.#held) lease.lose('was released: the client is closed')
  }

  #newId(): string {
    return hexOf(this.#platform.randomBytes(ID_LENGTH / 2))
  }

  async #take<Kind extends Lease>(
    keys: LeaseKeys,
    name: string,
    { ttlMs = DEFAULT_TTL_MS, waitMs, signal, minHoldMs = 0 }: LockOptions,
    others: Signals,
    shown: string,
    Kind: new (...args: ConstructorParameters<typeof Lease>) => Kind,
  ): Promise<Kind> {
    checkMs('ttlMs', ttlMs, MIN_TTL_MS, MAX_TTL_MS)
    if (waitMs !== undefined) checkMs('waitMs', waitMs, 0, MAX_WAIT_MS)
    checkMs('minHoldMs', minHoldMs, 0, MAX_WAIT_MS)
    const signals = signal === undefined ? others : including(others, signal)
    const aborted = firstAborted(signals)
    if (aborted !== undefined) throw abortedBy(aborted, 'refused')
    // The waiter may be dead: `leaders()` must not name it, and it must not hold for longer than its TTL.
    const acceptsHandover = Kind === Lease && minHoldMs === 0
    const [store, runtime] = [this.#store, this.#platform]
    const called = new Elapsed(runtime)
    let waiter: Waiter
    return new Promise((resolve, reject) => {
      // The call rejects at once. The waiter leaves the queue as soon as a replica responds.
      const stopListening = onAbort(signals, (signal) => {
        const error = abortedBy(signal, 'refused')
        stopListening()
        waiter.giveUp(error)
        reject(error)
      })
      const acquire = async () => {
        try {
          for (let leftMs = waitMs; ; leftMs &&= Math.max((waitMs as number) - called.ms, 0)) {
            const id = this.#newId()
            const value = `${id}${shown}`
            const claim: Claim = { store, runtime, name, keys, id, value, ttlMs, minHoldMs, acceptsHandover }
            this.#waiters.delete(waiter)
            waiter = new Waiter(claim)
            this.#waiters.add(waiter)
            const acquired = await waiter.take(leftMs)
            // No await follows, so from here on only the lease can release the lock.
            waiter.throwIfGivenUp()
            if (acquired === null) continue
            const lease = new Kind(claim, acquired, (ended) => this.#held.delete(ended))
            this.#held.add(lease)
            return lease
          }
        } finally {
          this.#waiters.delete(waiter)
          stopListening()
        }
      }
      acquire().then(resolve, reject)
    })
  }
}

function checkType(field: string, value: unknown, type: string): void {
  if (typeof value === type) return
  throw new CommandError(ErrorCode.badCommand, 'refused', `invalid ${field}: must be a ${type}, got ${typeof value}`)
}

function checkMs(field: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return
  const message = `invalid ${field}: must be an integer from ${min} to ${max}, got ${value}`
  throw new CommandError(ErrorCode.badCommand, 'refused', message)
}
