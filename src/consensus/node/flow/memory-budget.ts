/** The memory that clients make a replica hold. `docs/memory.md` describes it for operators. */
import { COMMAND_LIMITS, type CommandLimits } from '../../execution/allowance.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { Clock } from '../base/clock.ts'
import { SpareTime } from './scheduler.ts'

/** The memory of an idle connection: its socket, its streams and the objects of its port. */
export const CONNECTION_BYTES = 8 << 10

/** The additional memory of a connection with TLS: the state and the buffers of OpenSSL. */
export const TLS_BYTES = 48 << 10

/** The default of {@link MemoryBudget.smallBytes}. */
const SMALL_BYTES = 64 << 10

/** A holder of at most this many bytes is small: it never waits behind a larger one. */
export const SMALL_HOLDER_BYTES = 96 << 10

/** The interval at which holders are checked for progress, while any of them waits. */
const CHECK_MS = 500

/** A holder makes progress each time it has transferred or released this many bytes. */
const PROGRESS_BYTES = 64 << 10

/** After a large reply that took at least the minimum, the next one waits twice as long, up to the maximum. */
const MIN_REST_MS = 10
const MAX_REST_MS = 1000

/** A granted reply is built within this many iterations of the event loop, unless it goes through the log. */
const BUILD_ITERATIONS = 8

export type BudgetMetrics = Pick<Metrics, Extract<keyof Metrics, `budget${string}`>>

export interface MemoryBudgetOptions {
  /** The bytes for all clients together; by default 1 GiB. The limit is at least three times the largest reply. */
  readonly clientBudgetBytes?: number
  /** See {@link MemoryBudget.smallBytes}. The simulator lowers it, so that its small commands wait too. */
  readonly smallBytes?: number
  /** `COMMAND_LIMITS` by default. */
  readonly commandLimits?: Pick<CommandLimits, 'maxReplyBytes'>
  /** A holder may wait this long for the replica, so it counts as stalled only after that. */
  readonly requestTimeoutMs: number
  readonly clock: Pick<Clock, 'now' | 'idle' | 'soon' | 'after'>
}

/** What one connection, or one part of the replica, holds of the budget. After {@link close}, calls have no effect. */
export interface Holder {
  /** The bytes that it has taken or reserved, and not released. */
  readonly bytes: number
  /** Whether a reservation is waiting for room. */
  readonly isWaiting: boolean
  /**
   * Reserves more bytes, before they are read or allocated. Returns false if there is no room: the reservation then
   * waits, and `onGranted` is called in a later turn, when the bytes have been added. It must not throw. A holder has
   * one waiting reservation at most; a further call replaces it, and keeps its place.
   */
  reserve(bytes: number, onGranted: () => void): boolean
  /** Like {@link reserve}, for one reply of the largest size. */
  reserveReply(onGranted: () => void): boolean
  /** Withdraws the waiting reservation, if there is one. */
  cancel(): void
  /**
   * Adds bytes that are in memory already. It never waits. If the connections then hold more than the limit, the
   * largest are disconnected before it returns, possibly this one.
   */
  take(bytes: number): void
  release(bytes: number): void
  /** Reports bytes that the client has sent or read, so that a slow client does not count as stalled. */
  transferred(bytes: number): void
  /** Releases everything. Idempotent. */
  close(): void
}

/** What an {@link Account} passes on to its budget. */
interface Ledger {
  /** @param bytes null for one reply of the largest size */
  reserve(account: Account, bytes: number | null, onGranted: () => void): boolean
  cancel(account: Account): void
  take(account: Account, bytes: number): void
  release(account: Account, bytes: number): void
  close(account: Account): void
}

const NOTHING = () => {}

/** A holder, with the fields that only the budget uses. */
class Account implements Holder {
  bytes = 0
  /** Null for a holder that releases its bytes by itself. */
  readonly disconnect: (() => void) | null
  /** The memory of the idle connection beyond {@link CONNECTION_BYTES}. It does not make the holder large. */
  extraBytes = 0
  /** The queue in which its reservation waits, the size of that, and its callback. */
  queue: Queue | null = null
  wanted = 0
  onGranted = NOTHING
  /** The bytes transferred or released since its last progress, and the checks since then. */
  moved = 0
  idleChecks = 0
  /** Null once it is closed. */
  #ledger: Ledger | null

  constructor(ledger: Ledger, disconnect: (() => void) | null) {
    this.#ledger = ledger
    this.disconnect = disconnect
  }

  get isWaiting(): boolean {
    return this.queue !== null
  }

  reserve(bytes: number, onGranted: () => void): boolean {
    return this.#ledger?.reserve(this, bytes, onGranted) ?? false
  }

  reserveReply(onGranted: () => void): boolean {
    return this.#ledger?.reserve(this, null, onGranted) ?? false
  }

  cancel(): void {
    this.#ledger?.cancel(this)
  }

  take(bytes: number): void {
    this.#ledger?.take(this, bytes)
  }

  release(bytes: number): void {
    this.#ledger?.release(this, bytes)
  }

  transferred(bytes: number): void {
    this.moved += bytes
  }

  close(): void {
    this.#ledger?.close(this)
    this.#ledger = null
  }
}

/** Waiting reservations of one kind, in arrival order. */
class Queue {
  readonly accounts = new Set<Account>()
  /** The checks since a reservation was last granted. */
  idleChecks = 0

  get first(): Account | undefined {
    return this.accounts.size === 0 ? undefined : this.accounts.values().next().value
  }
}

/**
 * One budget for the requests, replies and connections of all ports. Ordinary reservations may fill only its shared
 * part. The rest is kept so that something can always progress:
 *
 * - One holder at a time may overdraw the shared part, to complete its request. So half-read requests cannot deadlock.
 * - One reply of the largest size may be built until one and a half times the shared part is in use.
 * - Small holders, such as health checks, may use the budget up to its limit.
 *
 * Execution never waits for the budget. If a reservation waits and nothing progresses, the largest holder is dropped.
 */
export class MemoryBudget {
  /** The time for the bulk work of all clients. While it is scarce, large replies take turns as if memory were. */
  readonly spareTime: SpareTime
  readonly limitBytes: number
  readonly maxReplyBytes: number
  /** A reply of up to this size needs no reservation. */
  readonly smallBytes: number
  /** How long a port lets a request wait for room, if it can still refuse it. Stalled holders are dropped sooner. */
  readonly maxWaitMs: number
  readonly #clock: MemoryBudgetOptions['clock']
  readonly #sharedBytes: number
  /** The room for the holder that overdraws the shared part. At least as much is kept for small holders. */
  readonly #overdraftBytes: number
  /** The number of checks without progress after which a holder or a queue is stalled. */
  readonly #stalledChecks: number
  readonly #accounts = new Set<Account>()
  readonly #small = new Queue()
  readonly #large = new Queue()
  readonly #replies = new Queue()
  readonly #queues = [this.#small, this.#replies, this.#large]
  readonly #ledger: Ledger = {
    reserve: (account, bytes, onGranted) => {
      if (bytes === null) return this.#reserve(account, this.#replies, this.maxReplyBytes, onGranted)
      const queue = account.bytes + bytes <= SMALL_HOLDER_BYTES ? this.#small : this.#large
      return this.#reserve(account, queue, bytes, onGranted)
    },
    cancel: (account) => this.#cancel(account),
    take: (account, bytes) => this.#take(account, bytes),
    release: (account, bytes) => this.#release(account, bytes),
    close: (account) => this.#close(account),
  }
  #usedBytes = 0
  /** The holders that can be disconnected: the bytes that they hold when they are idle, and all their bytes. */
  #idleBytes = 0
  #connectionBytes = 0
  /** The holder that overdraws the shared part, until it has released half of that, and by how much. */
  #overdrawer: Account | null = null
  #overdrawnBytes = 0
  #repaidBytes = 0
  /** The large reservations that were granted in this turn of the event loop, in bytes. */
  #turnBytes = 0
  #waiting = 0
  #isGrantDue = false
  /** Whether the waiting replies leave the event loop to other work. */
  #isResting = false
  #isCheckDue = false
  #waits = 0
  #disconnections = 0

  constructor(options: MemoryBudgetOptions) {
    const { clientBudgetBytes = 1 << 30, commandLimits: { maxReplyBytes } = COMMAND_LIMITS, requestTimeoutMs } = options
    this.#clock = options.clock
    this.spareTime = new SpareTime(options.clock)
    this.smallBytes = options.smallBytes ?? SMALL_BYTES
    this.maxReplyBytes = maxReplyBytes
    this.limitBytes = Math.max(clientBudgetBytes, 3 * maxReplyBytes)
    this.#overdraftBytes = Math.floor((this.limitBytes - maxReplyBytes) / 8)
    this.#sharedBytes = 4 * this.#overdraftBytes
    this.maxWaitMs = 5 * Math.max(requestTimeoutMs, 2 * CHECK_MS)
    this.#stalledChecks = Math.ceil(requestTimeoutMs / CHECK_MS) + 1
  }

  /** Whether the shared part is used up, or a reservation waits. A port should then read ahead of no client. */
  get isSpent(): boolean {
    return this.#usedBytes > this.#sharedBytes || this.#waiting > 0
  }

  /** Whether half of the shared part is free, so that a port may buffer input only to form larger groups. */
  get hasSpareRoom(): boolean {
    return 2 * this.#usedBytes <= this.#sharedBytes
  }

  /**
   * Whether a reply of any size may be built now, if its bytes are taken before anything else runs. Otherwise one of
   * more than {@link smallBytes} needs {@link Holder.reserveReply}.
   */
  get hasReplyRoom(): boolean {
    return this.#replies.accounts.size === 0 && this.#fitsReply && !this.spareTime.isScarce
  }

  /** Whether another connection fits. Idle connections must leave a part of the budget for requests. */
  get hasConnectionRoom(): boolean {
    return this.#idleBytes < this.#sharedBytes - this.#overdraftBytes / 2
  }

  get metrics(): BudgetMetrics {
    return {
      budgetUsedBytes: this.#usedBytes,
      budgetLimitBytes: this.limitBytes,
      budgetWaiting: this.#waiting,
      budgetWaits: this.#waits,
      budgetDisconnections: this.#disconnections,
    }
  }

  /**
   * Adds a holder. That of a connection starts with {@link CONNECTION_BYTES}.
   *
   * @param disconnect drops the connection and its buffers, after the budget has closed the holder. It may be called
   * within {@link Holder.take} of any holder, and must not throw. Null if the holder is not a connection.
   * @param extraBytes what the idle connection needs beyond that, such as {@link TLS_BYTES}
   */
  open(disconnect: (() => void) | null = null, extraBytes = 0): Holder {
    const account = new Account(this.#ledger, disconnect)
    this.#accounts.add(account)
    if (disconnect === null) return account
    account.extraBytes = extraBytes
    this.#countIdle(account, 1)
    this.#add(account, CONNECTION_BYTES)
    return account
  }

  #countIdle({ extraBytes }: Account, sign: 1 | -1): void {
    this.#idleBytes += sign * (CONNECTION_BYTES + extraBytes)
    this.#usedBytes += sign * extraBytes
    this.#connectionBytes += sign * extraBytes
  }

  #add(account: Account, bytes: number): void {
    // The time for which a holder was idle does not count against a large reply that it gets afterwards.
    if (account.bytes <= SMALL_HOLDER_BYTES && account.bytes + bytes > SMALL_HOLDER_BYTES) account.idleChecks = 0
    account.bytes += bytes
    this.#usedBytes += bytes
    if (account.disconnect !== null) this.#connectionBytes += bytes
  }

  #take(account: Account, bytes: number): void {
    this.#add(account, bytes)
    while (this.#connectionBytes > this.limitBytes) this.#disconnect(this.#largest(() => true) as Account)
  }

  #release(account: Account, bytes: number): void {
    if (bytes === 0 || account.bytes === 0) return
    this.#add(account, -Math.min(bytes, account.bytes))
    account.moved += bytes
    if (this.#overdrawer === account) {
      this.#repaidBytes += bytes
      if (2 * this.#repaidBytes >= this.#overdrawnBytes) this.#overdrawer = null
    }
    this.#grantSoon()
  }

  #close(account: Account): void {
    this.#accounts.delete(account)
    if (account.disconnect !== null) this.#countIdle(account, -1)
    this.#cancel(account)
    this.#release(account, account.bytes)
  }

  #reserve(account: Account, queue: Queue, bytes: number, onGranted: () => void): boolean {
    if (account.queue !== queue) this.#cancel(account)
    const isNext = (queue.first ?? account) === account || (queue === this.#large && this.#overdrawer === account)
    const takesTurns = queue === this.#replies && this.spareTime.isScarce
    if (isNext && !takesTurns && this.#admit(account, queue, bytes)) return true
    account.wanted = bytes
    account.onGranted = onGranted
    if (account.queue !== null) return false
    if (queue.accounts.size === 0) queue.idleChecks = 0
    account.queue = queue
    queue.accounts.add(account)
    this.#waiting++
    this.#waits++
    if (takesTurns) this.#grantSoon()
    this.#checkLater()
    return false
  }

  #cancel(account: Account): void {
    if (account.queue === null) return
    account.queue.accounts.delete(account)
    account.queue = null
    account.onGranted = NOTHING
    this.#waiting--
    this.#grantSoon()
  }

  get #fitsReply(): boolean {
    // A request that has overdrawn the shared part must not keep its own reply from being built.
    const overdrawnBytes = this.#overdrawer === null ? 0 : Math.min(this.#overdrawnBytes, this.#overdraftBytes)
    return this.#usedBytes - overdrawnBytes <= this.#sharedBytes + 2 * this.#overdraftBytes
  }

  #fits(account: Account, queue: Queue, bytes: number): boolean {
    if (queue === this.#replies) return this.#fitsReply
    const usedBytes = this.#usedBytes + bytes
    if (queue === this.#small) return usedBytes <= this.limitBytes
    // A refused request releases its bytes at once. Without this bound, one turn could read from every client in full.
    if (this.#turnBytes > this.#sharedBytes) return false
    if (usedBytes <= this.#sharedBytes) return true
    if (usedBytes > this.limitBytes - this.#overdraftBytes) return false
    return (this.#overdrawer ?? account) === account
  }

  /** Grants a reservation if it fits. */
  #admit(account: Account, queue: Queue, bytes: number): boolean {
    if (!this.#fits(account, queue, bytes)) return false
    this.#cancel(account)
    this.#add(account, bytes)
    queue.idleChecks = account.idleChecks = 0
    if (queue !== this.#large) return true
    this.#countInTurn(bytes)
    if (this.#usedBytes <= this.#sharedBytes) return true
    if (this.#overdrawer !== account) this.#overdrawnBytes = this.#repaidBytes = 0
    this.#overdrawnBytes += bytes
    this.#overdrawer = account
    return true
  }

  #countInTurn(bytes: number): void {
    if (this.#turnBytes === 0) {
      this.#clock.soon(() => {
        this.#turnBytes = 0
        this.#grantSoon()
      })
    }
    this.#turnBytes += bytes
  }

  #grantSoon(): void {
    if (this.#waiting === 0 || this.#isGrantDue) return
    this.#isGrantDue = true
    this.#clock.soon(() => {
      this.#isGrantDue = false
      this.#grant(this.#small)
      this.#grantReply()
      this.#grant(this.#large)
    })
  }

  /** Grants the reservations that wait in a queue now, in order, as far as they fit. */
  #grant(queue: Queue): void {
    for (let left = queue.accounts.size; left > 0; left--) if (this.#grantNext(queue) === null) return
  }

  /** Returns the holder whose reservation was granted; null if none fits. */
  #grantNext(queue: Queue): Account | null {
    const account = this.#nextOf(queue)
    if (account === undefined) return null
    const { wanted, onGranted } = account
    this.#admit(account, queue, wanted)
    onGranted()
    return account
  }

  /**
   * Waiting replies get about a third of the time. One may take hundreds of ms to build, and a write needs a dozen
   * iterations of the event loop. With a reply in each, writes would time out, and the replica would fall behind.
   */
  #grantReply(): void {
    const clock = this.#clock
    const startMs = clock.now()
    const account = this.#isResting ? null : this.#grantNext(this.#replies)
    if (account === null) return
    this.#isResting = true
    const resume = () =>
      this.spareTime.run(() => {
        this.#isResting = false
        this.#grantReply()
      })
    let iterations = 0
    const restWhenBuilt = () => {
      if (account.bytes >= this.maxReplyBytes && ++iterations < BUILD_ITERATIONS) return clock.soon(restWhenBuilt)
      const tookMs = clock.now() - startMs
      if (tookMs < MIN_REST_MS) resume()
      else clock.after(Math.min(2 * tookMs, MAX_REST_MS), resume)
    }
    clock.soon(restWhenBuilt)
  }

  /** The holder whose reservation can be granted next. One that overdraws goes first: the others wait for it. */
  #nextOf(queue: Queue): Account | undefined {
    const fits = (account?: Account | null) => account?.queue === queue && this.#fits(account, queue, account.wanted)
    return [this.#overdrawer, queue.first].find(fits) ?? undefined
  }

  #checkLater(): void {
    if (this.#isCheckDue) return
    this.#isCheckDue = true
    this.#clock.after(CHECK_MS, () => {
      this.#isCheckDue = false
      this.#check()
      if (this.#waiting > 0) this.#checkLater()
    })
  }

  /** Stalls are counted in checks and not in time, so that a long command or a pause of the process is not one. */
  #check(): void {
    for (const account of this.#accounts) {
      const hasProgressed = account.moved >= PROGRESS_BYTES || this.#waiting === 0
      account.idleChecks = hasProgressed ? 0 : account.idleChecks + 1
      if (hasProgressed) account.moved = 0
    }
    for (const queue of this.#queues) {
      if (++queue.idleChecks < this.#stalledChecks) continue
      while (queue.accounts.size > 0 && this.#nextOf(queue) === undefined) {
        const obstacle = this.#obstacle()
        if (obstacle === undefined) return
        this.#disconnect(obstacle)
      }
    }
  }

  /**
   * The connection to drop for a stalled queue. One that waits for the budget itself, or is small, is dropped only if
   * no large holder is left that may still release its bytes.
   */
  #obstacle(): Account | undefined {
    const isStalled = ({ idleChecks, bytes }: Account) => idleChecks >= this.#stalledChecks && bytes > CONNECTION_BYTES
    const isActive = ({ bytes, queue }: Account) => bytes > SMALL_HOLDER_BYTES && queue === null
    const silent = this.#largest((account) => isStalled(account) && isActive(account))
    return silent ?? ([...this.#accounts].some(isActive) ? undefined : this.#largest(isStalled))
  }

  #largest(isCandidate: (account: Account) => boolean): Account | undefined {
    let largest: Account | undefined
    for (const account of this.#accounts) {
      if (account.disconnect === null || account.bytes <= (largest?.bytes ?? 0)) continue
      if (isCandidate(account)) largest = account
    }
    return largest
  }

  #disconnect(account: Account): void {
    this.#disconnections++
    account.close()
    account.disconnect?.()
  }
}
