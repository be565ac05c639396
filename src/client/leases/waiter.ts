import type { Timer } from '../../consensus/base/runtime.ts'
import type { Watch } from '../../consensus/execution/watch.ts'
import { latin1 } from '../../core/base/bytes.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { type OperationResult, type TransactionResponse, utf8 } from '../../store/encoding/calls.ts'
import type { Operation } from '../../store/encoding/commands.ts'
import { MAX_TIMER_MS } from '../connection/platform.ts'
import { clientClosed, isRejection, isTransient, retrying } from '../connection/retries.ts'
import { type Acquisition, type Claim, dequeuing, Elapsed, free, freeing, MAX_TTL_MS, taking } from './lease.ts'
import { RENEWALS } from './renewals.ts'

/** The minimum interval between two checks of an expiring key. */
const MIN_CHECK_MS = 100

/** The first check of a key's TTL comes after this time, so that a short wait needs no quorum read. */
const FIRST_CHECK_MS = 500

/** If the lock is free, even a waiter with a short `waitMs` gives the others this long to record their predecessors. */
const PLACING_MS = 1000

/** The predecessor of a waiter that finds no key `last`, although others may be waiting. No waiter has this id. */
const UNKNOWN = '?'

/** Listing this many keys of a lock finds a waiter if there is one, unless another lock's keys share the prefix. */
const PROBE_KEYS = 8

/** What a waiter tells the call that it serves. */
export interface WaiterEvents {
  /** The wait was cancelled. This comes at once, while a request may still be in flight. */
  ended(reason: unknown): void
  /** The waiter has begun to remove its keys. The promise resolves when that has succeeded or failed. */
  left(cleanup: Promise<void>): void
  onRetry(error: CommandError): void
}

/**
 * Waits for a lock in a FIFO queue. Each waiter watches its predecessor, and only the first watches the holder. A queue
 * entry expires like a lock unless its owner renews it.
 *
 * A free lock takes one transaction, which increments the token and puts the holder, or else joins the queue. A waiter
 * that leaves deletes its entry, and its successor follows the predecessor named there. Where that chain breaks, the
 * successor lists the queue, and finds its predecessor by the tickets, which number the waiters as they join. It puts
 * that off until the lock is free, so that waiters that give up one after the other do not each list all the others.
 *
 * In a handover, the holder's release takes the lock for its successor in the same commit. That requires that the
 * holder has seen the successor's request for it. Otherwise the successor takes the lock with a second commit. The
 * waiter learns of the release from a watch or a local read, which contact no other replica. A stale result cannot
 * break mutual exclusion: either a transaction checks the holder again, or the waiter counts the lock's TTL from the
 * request that joined the queue, which precedes the release. It must not count from a renewal of its queue entry,
 * because the release may have got its timestamp before that renewal, and execute after it.
 */
export class Waiter {
  readonly #options: Claim
  readonly #events: WaiterEvents
  readonly #mine: string
  /** Whether the first request has completed. Only then is the predecessor known. */
  #hasResponse = false
  /** The id of the latest predecessor; empty if the queue was empty. */
  #ahead = ''
  #ticket = 0
  /** Whether every waiter ahead is known to be gone. */
  #isFirst = false
  /** The key with which this waiter asks its predecessor for a handover; null if there is none. */
  #request: string | null = null
  /** Whether a renewal found the queue entry gone: it has expired, or a handover that is not seen yet deleted it. */
  #isDequeued = false
  #watch: Watch | null = null
  /** Null unless this waiter is in the queue, and has not acquired the lock. */
  #stopRenewals: (() => void) | null = null
  /** Whether this waiter has removed its keys. */
  #hasLeft = false
  /** Aborts when the wait is cancelled. */
  readonly #end = new AbortController()

  constructor(options: Claim, events: WaiterEvents) {
    this.#events = events
    this.#options = options
    this.#mine = options.keys.waiting(options.id)
  }

  /** Cancels the wait: {@link take} rejects with the reason. Releases the lock if it was just acquired. */
  giveUp(reason: unknown): void {
    if (this.#end.signal.aborted) return
    this.#end.abort(reason)
    this.#events.ended(reason)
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
    this.#end.signal.throwIfAborted()
  }

  /**
   * Acquires the lock immediately if it is free and has no waiters, however long the response takes. Otherwise waits in
   * the queue. Resolves with null if its queue entry has expired. The caller must then queue again, or later waiters
   * would pass it over for ever. That needs a new id, because the successor may still wait for the old id. It also
   * resolves with null after a transient failure of the first request, once the cluster responds again.
   *
   * @param waitMs rejects with code `held` this long after the call; 0 for no waiting, undefined for no limit
   */
  async take(waitMs: number | undefined): Promise<Acquisition | null> {
    const { store, runtime, keys, id, value, ttlMs, acceptsHandover } = this.#options
    const mayWait = waitMs !== 0
    let limit: Timer | undefined
    const since = new Elapsed(runtime)
    const limitWait = (minMs: number, why?: unknown) => {
      if (waitMs === undefined) return
      limit = runtime.after(Math.max(waitMs - since.ms, minMs), () => this.giveUp(why ?? this.#held))
    }
    try {
      const state = [keys.last, keys.tickets, keys.holder]
      const joining = [this.#stay(keys.last, id), this.#stay(this.#mine, ''), { increment: keys.tickets }]
      const response = store.transaction({
        if: state.map((key) => ({ key, absent: true as const })),
        then: this.#taking,
        else: [...state.map((get) => ({ get })), ...(mayWait ? joining : [])],
      })
      if (mayWait) this.#renewTickets()
      const { succeeded, results } = await response
      this.#hasResponse = true
      if (succeeded) return this.#acquired({ token: numberOf(results[0]), since, next: '' })
      const [last, tickets, holder] = state.map((_, at) => textOf(results[at])) as [string, string, string]
      // The key `tickets` may outlast waiters that died or left together, so alone it does not prove that anyone waits.
      const mayBeFree = last === '' && holder === '' && tickets !== ''
      if (!mayWait) {
        if (mayBeFree && (await this.#clearTickets(tickets))) return null
        this.#hasLeft = true
        throw this.#held
      }
      this.#ticket = numberOf(results.at(-1))
      this.#ahead = last || (tickets && UNKNOWN)
      this.#isFirst = this.#ahead === ''
      if (last !== '' && acceptsHandover) this.#request = keys.next(last)
      if (!this.#isFirst) this.#renewEntry(this.#request === null ? [] : [this.#stay(this.#request, `${id} ${ttlMs}`)])
      this.throwIfGivenUp()
      this.#stopRenewals = runtime.every(ttlMs / 3, () => this.#renew())
      if (mayBeFree) {
        const queue = await this.#list()
        limitWait(PLACING_MS)
        this.#isFirst = (await this.#findAhead(queue)) === '' && !this.#isDequeued
        limit?.cancel()
      }
      let acquisition = mayBeFree && this.#isFirst ? await this.#takeNext(null) : null
      limitWait(0)
      for (let wasDequeued = false; acquisition === null && !wasDequeued;) {
        const mayHold = await this.#awaitTurn()
        wasDequeued = mayHold && this.#isDequeued
        acquisition = await this.#retrying(() => this.#takeNext(mayHold ? since : null))
      }
      if (acquisition !== null) return this.#acquired(acquisition)
      this.#leave()
      return null
    } catch (error) {
      this.#stopRenewals?.()
      limit?.cancel()
      this.#leave()
      this.throwIfGivenUp()
      if (!isTransient(error) || since.ms >= (waitMs ?? Number.POSITIVE_INFINITY)) throw error
      limitWait(0, error)
      this.#events.onRetry(error as CommandError)
      // The failed request may have queued this waiter, or taken the lock. A new waiter would wait behind either.
      const cleanup = [{ then: dequeuing(keys, id) }, freeing(keys.holder, value)]
      await this.#retrying(() => Promise.all(cleanup.map((each) => store.transaction(each))))
      return null
    } finally {
      limit?.cancel()
      this.#stopRenewals?.()
      this.#stopRenewals = null
    }
  }

  #retrying<Result>(attempt: () => Promise<Result>): Promise<Result> {
    return retrying(this.#options.runtime, [this.#end.signal], attempt, this.#events.onRetry)
  }

  /** A request that the wait does not depend on may fail, unless its error shows that no later one can succeed. */
  readonly #failed = (error: unknown): void => {
    if (isRejection(error) && this.#stopRenewals !== null) this.giveUp(error)
  }

  /** Waits until the lock may have been handed over (true), or is free while this waiter is the first (false). */
  async #awaitTurn(): Promise<boolean> {
    const { keys, value } = this.#options
    for (;;) {
      const named = this.#isFirst ? '' : await this.#gone(keys.waiting(this.#ahead))
      const holder = await this.#gone(keys.holder, (holder) => {
        // A predecessor that holds the lock had no waiter ahead of it.
        this.#isFirst ||= holder.startsWith(this.#ahead)
        return holder === value || (!this.#isFirst && named !== '')
      })
      if (holder === value || this.#isDequeued) return true
      if (this.#isFirst) return false
      const ahead = named || (await this.#findAhead(await this.#retrying(() => this.#list())))
      if (this.#isDequeued) return true
      this.#isFirst = ahead === ''
      if (this.#isFirst) continue
      this.#ahead = ahead
      // Record the new predecessor at once, so that the chain does not break if this waiter leaves too.
      this.#renewEntry([])
    }
  }

  /**
   * Takes the lock, or confirms a handover. Resolves with null if another client has the lock.
   *
   * @param joined null unless the lock may have been handed over; then the time since the request that joined the queue
   */
  async #takeNext(joined: Elapsed | null): Promise<Acquisition | null> {
    const { store, runtime, keys, id, value, ttlMs } = this.#options
    const key = keys.holder
    const state = [key, keys.token, keys.next(id), keys.last]
    const isRecent = () => joined !== null && joined.ms < ttlMs / RENEWALS
    let since = joined as Elapsed
    let seen = isRecent() ? (await store.peek(state)).results : null
    // The TTL of a handed-over lock counts from `joined`. After a long wait little is left, so the lock is renewed.
    if (seen === null || textOf(seen[0]) !== value || !isRecent()) {
      this.throwIfGivenUp()
      since = new Elapsed(runtime)
      const taking = joined === null ? this.#taking : [{ put: key, value, ttlMs: this.#holderTtlMs }]
      const { succeeded, results } = await store.transaction({
        if: [joined === null ? { key, absent: true } : { key, equals: value }],
        then: [...taking, ...dequeuing(keys, id), ...this.#withdrawing, ...state.map((get) => ({ get }))],
      })
      if (!succeeded) return null
      seen = results.slice(-state.length)
    }
    this.#isFirst = true
    if (textOf(seen[3]) === id) this.#endQueue().catch(() => {})
    return { token: Number(textOf(seen[1])), since, next: textOf(seen[2]) }
  }

  /** Resolves with the id of the nearest waiter ahead, by its ticket; empty if there is none. */
  async #findAhead(tickets: Map<string, number>): Promise<string> {
    const { keys, id } = this.#options
    const listed = [...tickets.keys()].filter((other) => other !== id)
    // A waiter without a ticket has joined an empty queue, or is about to record its ticket.
    for (;;) {
      const unplaced = listed.find((other) => tickets.get(other) === 0)
      if (unplaced === undefined || this.#isDequeued) break
      await this.#gone(keys.waiting(unplaced), (ahead) => ahead !== '')
      tickets = await this.#retrying(() => this.#list())
    }
    const ticketOf = (other: string) => tickets.get(other) ?? this.#ticket
    return listed.filter((other) => ticketOf(other) < this.#ticket).sort((a, b) => ticketOf(b) - ticketOf(a))[0] ?? ''
  }

  /**
   * Lists the tickets of the waiters by id. It includes every waiter that joined before this one and still waits. The
   * ticket is 0 if the waiter has recorded no predecessor.
   */
  async #list(): Promise<Map<string, number>> {
    const { keys } = this.#options
    // In reverse order, a waiter's ticket is read after its entry. So if the ticket is missing, the waiter has left.
    const values = new Map<string, string>()
    for await (const [name, value] of this.#entries()) values.set(name, value)
    const tickets = new Map<string, number>()
    for (const [id, ahead] of values) {
      const ticket = Number(values.get(keys.ticket(id).slice(keys.waiting('').length)) ?? 0)
      if (isId(id) && (ticket > 0 || ahead === '')) tickets.set(id, ticket)
    }
    return tickets
  }

  /** Yields the keys of the lock without their prefix, in reverse order, each with its value. */
  async *#entries(paging: { readonly limit?: number } = {}): AsyncGenerator<[name: string, value: string]> {
    const { store, keys } = this.#options
    const prefix = keys.waiting('')
    const { length } = new TextEncoder().encode(prefix)
    for await (const { entries } of store.entryPages({ prefix, reverse: true, consistency: 'min', ...paging }))
      for (const { key, value } of entries) yield [latin1(key, length, key.length), latin1(value)]
  }

  /** Deletes a count of tickets that has outlasted its waiters. Resolves with false if one still waits. */
  async #clearTickets(count: string): Promise<boolean> {
    const { store, keys } = this.#options
    for await (const [name] of this.#entries({ limit: PROBE_KEYS })) if (isId(name)) return false
    const isUnchanged = [
      { key: keys.tickets, equals: count },
      { key: keys.last, absent: true as const },
    ]
    await store.transaction({ if: isUnchanged, then: [{ delete: keys.tickets }] })
    return true
  }

  #acquired(acquisition: Acquisition): Acquisition {
    const { store, keys, value } = this.#options
    if (this.#end.signal.aborted) void free(store, keys.holder, value)
    this.throwIfGivenUp()
    return acquisition
  }

  get #held(): CommandError {
    return new CommandError(ErrorCode.held, 'refused', `${this.#options.name} is held by another client`)
  }

  get #holderTtlMs(): number {
    return Math.max(this.#options.ttlMs, this.#options.minHoldMs)
  }

  get #taking(): Operation[] {
    return taking(this.#options.keys, this.#options.value, this.#holderTtlMs)
  }

  get #withdrawing(): Operation[] {
    return this.#request === null ? [] : [{ delete: this.#request }]
  }

  #stay(key: string, value: string): Operation {
    return { put: key, value, ttlMs: this.#options.ttlMs }
  }

  /** Renews this waiter's keys. A transient failure needs no retry, since the next renewal follows soon. */
  #renew(): void {
    const { store, keys, id } = this.#options
    // Withdraw the request for a handover: after so long a wait, the lock would need a renewal before its use anyway.
    this.#renewEntry(this.#withdrawing)
    this.#renewTickets()
    store.transaction({ if: [{ key: keys.last, equals: id }], then: [this.#stay(keys.last, id)] }).catch(() => {})
  }

  /** Renews the queue entry, and records the predecessor and the ticket, unless the queue was empty. */
  #renewEntry(more: readonly Operation[]): void {
    const { store, keys, id } = this.#options
    const key = this.#mine
    const ticket = this.#ahead === '' ? [] : [this.#stay(keys.ticket(id), `${this.#ticket}`)]
    const then = [this.#stay(key, this.#ahead), ...ticket, ...more]
    const renewed = ({ succeeded }: TransactionResponse) => {
      if (succeeded) return
      this.#isDequeued = true
      this.#watch?.close()
    }
    store.transaction({ if: [{ key, present: true }], then }).then(renewed, this.#failed)
  }

  /** The key `tickets` must outlast every queue entry, whatever the TTLs of the other waiters are. */
  #renewTickets(): void {
    const { store, keys } = this.#options
    store.expire(keys.tickets, MAX_TTL_MS).catch(() => {})
  }

  /** Deletes the end of the queue if that is this waiter, and the count of tickets if no other waiter is left. */
  async #endQueue(): Promise<void> {
    const { store, keys, id } = this.#options
    const isFirst = this.#isFirst
    const then = [{ delete: keys.last }, isFirst ? { delete: keys.tickets } : { get: keys.tickets }]
    const { succeeded, results } = await store.transaction({ if: [{ key: keys.last, equals: id }], then })
    if (succeeded && !isFirst) await this.#clearTickets(textOf(results[1]))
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
    this.#endQueue().catch(() => {})
    store.transaction({ then: [...dequeuing(keys, id), ...this.#withdrawing] }).catch(() => {})
    // An acquisition or a handover may be in flight, or may have succeeded unnoticed.
    this.#events.left(free(store, keys.holder, value))
  }

  /**
   * Waits until there is no such key, or its value is `enough`, and resolves with the last value that was seen; empty
   * for none. This wait delays every handover, so it relies on a watch and local reads. Quorum reads are only a
   * fallback.
   */
  async #gone(key: string, enough = (_value: string) => false): Promise<string> {
    this.throwIfGivenUp()
    if (this.#isDequeued) return ''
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
          if (enough(value)) return value
        }
        // This read sees the transaction that queued this waiter, so an entry ahead of it that is absent has left.
        const now = await this.#retrying(() => store.get(key, { consistency: 'min' }))
        if (now === null) return value
        if (enough(now)) return now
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
    if (isGone || this.#isDequeued) return value
    throw clientClosed()
  }
}

/**
 * Reads the key's TTL from a quorum: soon, and whenever the key is due to expire, which expires it immediately even if
 * many other keys are due. Calls `onGone` if there is no such key. Returns a function that stops the checks.
 */
function checkUntilGone({ store, runtime }: Claim, key: string, onGone: () => void): () => void {
  let isStopped = false
  const check = async () => {
    const leftMs = await store.ttl(key).catch(() => MIN_CHECK_MS)
    if (isStopped) return
    if (leftMs === null) return onGone()
    timer = runtime.after(Math.min(Math.max(leftMs, MIN_CHECK_MS), MAX_TIMER_MS), check)
  }
  let timer = runtime.after(FIRST_CHECK_MS, check)
  return () => {
    isStopped = true
    timer.cancel()
  }
}

function isId(name: string): boolean {
  return /^[0-9a-f]{24}$/.test(name)
}

function numberOf(increment: OperationResult | undefined): number {
  return (increment as { number: number }).number
}

/** The value of a get as a string; empty if there is none. */
function textOf(result: OperationResult | undefined): string {
  const { value } = result as { value: Uint8Array | null }
  return value === null ? '' : utf8(value)
}
