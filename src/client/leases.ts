import { CommandError, ErrorCode } from '../consensus/errors.ts'
import { assertNames, built } from '../consensus/execution/arguments.ts'
import { hexOf } from '../consensus/execution/bytes.ts'
import { closingOnReturn, type Watch } from '../consensus/execution/watch.ts'
import { utf8 } from '../store/calls.ts'
import { type Claim, Lease, type LeaseKeys, type LeaseStore, leaseKeys } from './lease.ts'
import { type Platform, systemPlatform } from './platform.ts'
import { Waiter } from './waiter.ts'

export type { Lease } from './lease.ts'

export interface LockOptions {
  /**
   * How long others wait at most if this process dies or stands still: 1,000 to 86,400,000, by default 10,000. The lock
   * is renewed three times as often.
   */
  readonly ttlMs?: number
  /** Rejects with code `held` if others have it for longer; with 0 it does not wait. By default there is no limit. */
  readonly waitMs?: number
  /** Ends the waiting: then the call rejects with its reason. */
  readonly signal?: AbortSignal
  /**
   * Nobody else gets the lock for so many ms after it was taken, even if it is released sooner or this process dies.
   * With `waitMs: 0`, a short job that starts on several machines at about the same time runs once. Default 0.
   */
  readonly minHoldMs?: number
}

export interface ElectOptions extends Omit<LockOptions, 'minHoldMs'> {
  /** What the others learn about the leader, for example its address. */
  readonly value?: string
}

/** Who leads, and since which term. */
export interface Leader {
  readonly term: number
  /** See {@link ElectOptions}. */
  readonly value: string
}

/** This client leads: it has a lock, whose token is the term. */
export class Leadership extends Lease {
  /** Greater than that of every leader before: the fencing token. */
  get term(): number {
    return this.token
  }

  /** Lets another one lead. */
  resign(): Promise<void> {
    return this.release()
  }
}

const LOCK_OPTIONS = ['ttlMs', 'waitMs', 'signal']

const LEAST_TTL_MS = 1000
const MOST_TTL_MS = 86_400_000
/** Timers take no longer time. */
const MOST_WAIT_MS = 2 ** 31 - 1

/** Characters of the random name that each holder has. */
const ID_LENGTH = 24

/** The locks and leaderships of one client. */
export class Leases {
  readonly #store: LeaseStore
  readonly #platform: Platform
  readonly #held = new Set<Lease>()
  readonly #waiters = new Set<Waiter>()

  constructor(store: LeaseStore, platform: Platform = systemPlatform) {
    this.#store = store
    this.#platform = platform
  }

  async lock(name: string, options: LockOptions): Promise<Lease> {
    built(() => assertNames('a lock', options, ['minHoldMs', ...LOCK_OPTIONS]))
    return this.#take(leaseKeys('locks', name), name, options, '', Lease)
  }

  async elect(name: string, options: ElectOptions): Promise<Leadership> {
    built(() => assertNames('a candidate', options, ['value', ...LOCK_OPTIONS]))
    return this.#take(leaseKeys('leaders', name), name, options, options.value ?? '', Leadership)
  }

  leaders(name: string, signal?: AbortSignal): AsyncGenerator<Leader | null, void, undefined> {
    const keys = leaseKeys('leaders', name)
    const watch = this.#store.watch(keys.holder)
    return closingOnReturn(watch, this.#leaders(keys, watch, signal))
  }

  async *#leaders(
    keys: LeaseKeys,
    watch: Watch,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Leader | null, void, undefined> {
    const end = () => watch.close()
    signal?.addEventListener('abort', end)
    if (signal?.aborted) end()
    let [last, lastTerm]: [string | null, number] = [null, -1]
    try {
      for await (const { changes } of watch.batches()) {
        // A leader renews its key all the time.
        const isSame = changes.every(({ type, valueBytes }) => type === 'put' && utf8(valueBytes) === last)
        if (isSame && lastTerm >= 0) continue
        const { results } = await this.#store.transaction({ then: [{ get: keys.holder }, { get: keys.token }] })
        const [holder, token] = (results as { value: Uint8Array | null }[]).map(({ value }) => value && utf8(value))
        last = holder ?? null
        const term = last === null ? 0 : Number(token)
        if (term === lastTerm) continue
        lastTerm = term
        yield last === null ? null : { term, value: last.slice(ID_LENGTH) }
      }
    } finally {
      signal?.removeEventListener('abort', end)
    }
  }

  /** Gives everything back, without waiting for the answers. */
  close(): void {
    for (const waiter of this.#waiters) {
      waiter.close(new CommandError(ErrorCode.closed, 'refused', 'the client is closed'))
    }
    for (const lease of this.#held) lease.lose('was given back: the client is closed')
  }

  async #take<Kind extends Lease>(
    keys: LeaseKeys,
    name: string,
    { ttlMs = 10_000, waitMs, signal, minHoldMs = 0 }: LockOptions,
    shown: string,
    Kind: new (...args: ConstructorParameters<typeof Lease>) => Kind,
  ): Promise<Kind> {
    checkMs('ttlMs', ttlMs, LEAST_TTL_MS, MOST_TTL_MS)
    if (waitMs !== undefined) checkMs('waitMs', waitMs, 0, MOST_WAIT_MS)
    checkMs('minHoldMs', minHoldMs, 0, MOST_WAIT_MS)
    signal?.throwIfAborted()
    const id = hexOf(this.#platform.randomBytes(ID_LENGTH / 2))
    const value = `${id}${shown}`
    const claim: Claim = { store: this.#store, runtime: this.#platform, name, keys, id, value, ttlMs, minHoldMs }
    const waiter = new Waiter(claim)
    const abort = () => waiter.giveUp(signal?.reason)
    signal?.addEventListener('abort', abort)
    this.#waiters.add(waiter)
    try {
      const got = await waiter.take(waitMs)
      // From here on nothing comes in between: only the lease itself can give the lock back.
      waiter.throwIfGivenUp()
      const lease = new Kind(claim, got, (ended) => this.#held.delete(ended))
      this.#held.add(lease)
      return lease
    } finally {
      this.#waiters.delete(waiter)
      signal?.removeEventListener('abort', abort)
    }
  }
}

function checkMs(field: string, value: number, least: number, most: number): void {
  if (Number.isInteger(value) && value >= least && value <= most) return
  const message = `${field} is a whole number from ${least} to ${most}, not ${value}`
  throw new CommandError(ErrorCode.badCommand, 'refused', message)
}
