import type { LoopClock } from '../base/clock.ts'
import type { CommandLimits } from '../execution/allowance.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { Flow, GIVE_UP_MS } from './flow.ts'
import { less } from './miscounts.ts'
import { type PipelineRoom, Scheduler } from './scheduler.ts'
import { Uploads, type WriteRoom } from './uploads.ts'

/** The memory of an idle connection: its socket, its streams and the objects of its port (its protocol's server). */
export const CONNECTION_BYTES = 8 << 10

/** The additional memory of a connection with TLS: the state and the buffers of OpenSSL. */
export const TLS_BYTES = 48 << 10

/** An account is one client's part of the budget. Up to this size it is small, and never waits behind a large one. */
export const SMALL_ACCOUNT_BYTES = 96 << 10

/**
 * The interval between checks for stalled reservations. A stall is measured in checks and not in time, so that a pause
 * of the event loop for a long command does not count as one.
 */
const CHECK_MS = 500

export type BudgetMetrics = Pick<Metrics, Extract<keyof Metrics, `budget${string}`>>

export interface MemoryBudgetOptions {
  /** The bytes for all clients together. A value below three times `maxReplyBytes` is raised to that. */
  readonly clientBudgetBytes: number
  /** The size up to which a reply or request is small; 64 KiB by default. The simulator lowers it. */
  readonly smallBytes?: number
  readonly commandLimits: Pick<CommandLimits, 'maxReplyBytes'>
  /** A reservation that has waited this long is stalled. */
  readonly requestTimeoutMs: number
  readonly clock: LoopClock
}

export interface WriteQueue {
  readonly pipelineRoom: PipelineRoom
  readonly writeRoom: WriteRoom
}

/** For a replica that proposes no writes itself, such as a follower: no queue of writes limits its clients. */
export const NO_QUEUE: WriteQueue = {
  pipelineRoom: { work: Number.POSITIVE_INFINITY, roundTripMs: 0, syncMs: 0 },
  writeRoom: { bytes: Number.POSITIVE_INFINITY, flightMs: 0 },
}

export interface BudgetClient {
  /** What the idle connection needs beyond {@link CONNECTION_BYTES}, such as {@link TLS_BYTES}. */
  readonly extraBytes: number
  /** Returns the bytes of its account that only the client can free, by reading, sending or leaving. */
  pinnedBytes(): number
  /** Drops the connection and its buffers. It may be called within {@link Account.take} of any account. */
  disconnect(): void
}

/** The memory for a large reply, until the server of the client's protocol takes the reply. */
export interface Room {
  readonly isWaiting: boolean
  /** Releases the memory, or stops waiting for it. Idempotent. */
  close(): void
}

interface Reservation {
  readonly account: Account
  readonly queue: Set<Reservation>
  bytes: number
  onGranted: () => void
  /** Whether it was already waiting when `MemoryBudget` last looked for stalled reservations. */
  isOld?: true
}

/** What one client holds of the budget, beyond its idle connection. After {@link close}, calls have no effect. */
export class Account {
  /** The bytes that it has taken or reserved, and not released. */
  bytes = 0
  isClosed = false
  /**
   * Whether the client has ended its input or is gone. It may have moved to another replica, so its requests are
   * refused during a change of membership, instead of waiting.
   */
  hasEnded = false
  /** Whether the client ended its input long after its last request. It has then given up, not just half-closed. */
  hasEndedLate = false
  /**
   * Whether the client has ended its input after a long wait, and may have written at another replica since. Its
   * requests that have not been proposed are then dropped.
   */
  hasLeft = false
  /** Null for an account of the replica itself, which cannot be disconnected, and after {@link close}. */
  client: BudgetClient | null
  /**
   * Only for {@link MemoryBudget}: the waiting reservation of {@link reserve}, and the waiting reservations for
   * replies. Only the first of `replies` is in the budget's queue, so that accounts take turns.
   */
  wanted: Reservation | null = null
  readonly replies: Set<Reservation> = new Set()
  /** Only for {@link MemoryBudget}: the client's lowest `pinnedBytes` since the last search for stalls. */
  stuckBytes = 0
  readonly flow: Flow
  readonly #budget: MemoryBudget

  constructor(budget: MemoryBudget, client: BudgetClient | null) {
    this.#budget = budget
    this.client = client
    this.flow = new Flow(budget.scheduler)
  }

  get isWaiting(): boolean {
    return this.wanted !== null || this.#budget.uploads.waiting.has(this)
  }

  /**
   * Reserves more bytes, before they are read or allocated. Returns false if there is no room: the reservation then
   * waits, and `onGranted` is called in a later turn, when the bytes have been added. `onGranted` must not throw. A
   * further call replaces the waiting reservation, and keeps its place.
   *
   * @param bodyBytes the size of the request that the bytes are for, if any. Call {@link uploaded} at its end.
   */
  reserve(bytes: number, onGranted: () => void, bodyBytes = 0): boolean {
    return !this.isClosed && this.#budget.reserve(this, bytes, onGranted, bodyBytes)
  }

  uploaded(): void {
    this.#budget.uploads.end(this)
    // Releasing nothing still updates `stuckBytes`, which is at its lowest between two requests.
    this.release(0)
  }

  cancel(): void {
    this.#budget.cancel(this)
  }

  /**
   * Adds bytes that are in memory already. It never waits. If the connections then hold more than the limit, the
   * largest are disconnected before it returns, possibly this account's.
   */
  take(bytes: number): void {
    if (!this.isClosed) this.#budget.take(this, bytes)
  }

  release(bytes: number): void {
    if (!this.isClosed) this.#budget.release(this, this.bytes - less(this.bytes, bytes, 'bytes of an account'))
  }

  /** Takes or releases as much as it needs to hold this many bytes. */
  hold(bytes: number): void {
    if (bytes > this.bytes) this.take(bytes - this.bytes)
    else this.release(this.bytes - bytes)
  }

  /** Notes that the client has ended its input or is gone, this many ms after its last input was read. Idempotent. */
  end(idleMs: number): void {
    if (this.hasEnded) return
    this.hasEnded = true
    this.hasEndedLate = idleMs >= GIVE_UP_MS
    this.hasLeft = this.#budget.hasStalled(idleMs)
  }

  /** Releases everything. Idempotent. */
  close(): void {
    this.end(0)
    if (!this.isClosed) this.#budget.close(this)
  }
}

/**
 * One budget for the requests, replies and connections of all ports, which use it through their {@link Account}s. The
 * limit, less one reply of the largest size, is divided into eight parts. Ordinary reservations may fill only four, the
 * shared ones. The rest is kept so that something can always progress:
 *
 * - One account at a time may overdraw the shared parts, to complete its request. So partial requests cannot deadlock.
 * - One reply of the largest size may be built until six parts are in use.
 * - Small accounts, such as those of health checks, may use the budget up to its limit.
 *
 * Execution never waits for the budget. If reservations stall, the clients that pin the most memory, by not reading or
 * not sending, are disconnected.
 *
 * A client that sends and reads promptly pins nothing between two requests, so it stays. Once per request timeout,
 * disconnections free about three parts. So for every three parts that stalled uploads (large requests) have reserved,
 * a later large write waits one or two request timeouts. Small writes do not wait for them.
 *
 * Disconnecting a client does not free a {@link Room}, so a request must not keep a room while it waits for other
 * memory of this budget. The queues of proposals and reads have their own limits, because a request stays in them after
 * its connection has closed. The socket buffers of the kernel are not counted.
 */
export class MemoryBudget {
  readonly scheduler: Scheduler
  readonly uploads: Uploads
  readonly limitBytes: number
  readonly maxReplyBytes: number
  /** A reply of up to this size needs no reservation, and such a request need not be admitted by {@link uploads}. */
  readonly smallBytes: number
  /** Whether input that was read this many ms ago may have waited through a stall of the event loop. */
  readonly hasStalled: (withinMs: number) => boolean
  readonly #clock: LoopClock
  readonly #partBytes: number
  readonly #stalledChecks: number
  readonly #accounts = new Set<Account>()
  /** The account for requests that belong to no client, and for the rooms of large replies. */
  readonly #own: Account
  /** The waiting reservations of each kind, in order of arrival. */
  readonly #small = new Set<Reservation>()
  readonly #large = new Set<Reservation>()
  readonly #replies = new Set<Reservation>()
  /** The queues and accounts that have had a waiting reservation granted in the current period of {@link #check}. */
  readonly #moving = new Set<Set<Reservation> | Account>()
  #usedBytes = 0
  /** The memory that all connections would hold if they were idle; and that plus the bytes of their accounts. */
  #idleBytes = 0
  #connectionBytes = 0
  /**
   * The one account that may exceed the shared parts, and its excess in bytes. It loses that right once it has released
   * half of the excess.
   */
  #overdrawer: Account | null = null
  #overdrawnBytes = 0
  #repaidBytes = 0
  #waiting = 0
  #isGrantDue = false
  #isChecking = false
  #waits = 0
  #disconnections = 0

  /** @param queue returns the queue of writes of the current epoch */
  constructor(
    options: MemoryBudgetOptions,
    queue: () => WriteQueue = () => NO_QUEUE,
    hasStalled = (_withinMs: number): boolean => false,
  ) {
    const { clientBudgetBytes, clock } = options
    const { maxReplyBytes } = options.commandLimits
    this.#clock = clock
    this.hasStalled = hasStalled
    this.scheduler = new Scheduler(clock, () => queue().pipelineRoom)
    this.uploads = new Uploads(clock, () => queue().writeRoom)
    this.#own = this.open()
    this.smallBytes = options.smallBytes ?? 64 << 10
    this.maxReplyBytes = maxReplyBytes
    this.limitBytes = Math.max(clientBudgetBytes, 3 * maxReplyBytes)
    this.#partBytes = Math.floor((this.limitBytes - maxReplyBytes) / 8)
    this.#stalledChecks = Math.ceil(options.requestTimeoutMs / CHECK_MS)
  }

  /** Whether the shared parts are used up, or anything waits for memory. A port should then not read ahead. */
  get isSpent(): boolean {
    return this.#usedBytes > 4 * this.#partBytes || this.#waiting > 0
  }

  /** Whether half of the shared parts are free, so that a port may buffer input only to form larger groups. */
  get hasSpareRoom(): boolean {
    return this.#usedBytes <= 2 * this.#partBytes
  }

  /**
   * Whether a reply of any size may be built now, if its bytes are taken before anything else runs. Otherwise one of
   * more than {@link smallBytes} needs {@link reserveReply}.
   */
  get hasReplyRoom(): boolean {
    return this.#replies.size === 0 && this.#fitsReply && !this.scheduler.scarcity.isScarce
  }

  /** Whether another connection fits. Idle connections must leave some of the shared parts for requests. */
  get hasConnectionRoom(): boolean {
    return this.#idleBytes < 3.5 * this.#partBytes
  }

  get metrics(): BudgetMetrics {
    return {
      budgetUsedBytes: this.#usedBytes,
      budgetLimitBytes: this.limitBytes,
      budgetWaiting: this.#waiting + this.uploads.waiting.size + this.scheduler.waiting,
      budgetWaits: this.#waits,
      budgetDisconnections: this.#disconnections,
    }
  }

  open(client: BudgetClient | null = null): Account {
    const account = new Account(this, client)
    this.#accounts.add(account)
    if (client !== null) this.#addIdle(CONNECTION_BYTES + client.extraBytes)
    return account
  }

  /** Counts a reply that is in memory already. */
  holdReply(bytes: number): Room {
    let heldBytes = bytes
    this.#own.take(bytes)
    const close = () => {
      this.#own.release(heldBytes)
      heldBytes = 0
    }
    return { isWaiting: false, close }
  }

  /**
   * Reserves room for one reply of the largest size. If it has to wait, `onGranted` is called in a later turn. Accounts
   * take turns. The room is not counted in the client's account, so it does not get the client disconnected. A closed
   * account gets an empty room at once.
   */
  reserveReply(onGranted: () => void, account: Account = this.#own): Room {
    const hold = () => this.holdReply(account.isClosed ? 0 : this.maxReplyBytes)
    if (this.hasReplyRoom || account.isClosed) return hold()
    const grant = () => {
      Object.assign(room, hold())
      onGranted()
    }
    const reservation = { account, queue: this.#replies, bytes: 0, onGranted: grant }
    const room = { isWaiting: true, close: () => this.#dequeue(reservation) }
    if (account.replies.add(reservation).size === 1) this.#replies.add(reservation)
    this.#waiting++
    this.#beginWait()
    return room
  }

  /** This and the next four methods implement those of {@link Account}. */
  reserve(account: Account, bytes: number, onGranted: () => void, bodyBytes: number): boolean {
    // The overdrawer bypasses `uploads`, because the uploads ahead of it may be waiting for the memory that it holds.
    if (bodyBytes > this.smallBytes && account !== this.#overdrawer) {
      const { isWaiting } = account
      if (!this.uploads.admit(account, bodyBytes, () => account.reserve(bytes, onGranted, bodyBytes) && onGranted())) {
        if (account.wanted !== null) this.#dequeue(account.wanted)
        if (!isWaiting) this.#beginWait()
        return false
      }
    } else if (bytes > 0) this.uploads.waiting.delete(account)
    if (bytes <= 0) return true
    const queue = account.bytes + bytes <= SMALL_ACCOUNT_BYTES ? this.#small : this.#large
    if (account.wanted?.queue !== queue) this.cancel(account)
    const reservation = Object.assign(account.wanted ?? { account, queue }, { bytes, onGranted })
    const [first = reservation] = queue
    if ((first === reservation || account === this.#overdrawer) && this.#admit(reservation)) return true
    if (account.wanted !== null) return false
    account.wanted = reservation
    queue.add(reservation)
    this.#waiting++
    this.#beginWait()
    return false
  }

  cancel(account: Account): void {
    this.uploads.waiting.delete(account)
    if (account.wanted !== null) this.#dequeue(account.wanted)
  }

  take(account: Account, bytes: number): void {
    this.#add(account, bytes)
    if (account.client === null) return
    while (this.#connectionBytes > this.limitBytes) {
      const clients = [...this.#accounts].filter(({ client }) => client !== null)
      this.#disconnect(clients.reduce((largest, other) => (other.bytes > largest.bytes ? other : largest)))
    }
  }

  release(account: Account, bytes: number): void {
    this.#add(account, -bytes)
    if (this.#overdrawer === account) {
      this.#repaidBytes += bytes
      if (2 * this.#repaidBytes >= this.#overdrawnBytes) this.#overdrawer = null
    }
    if (bytes > 0) this.#grantSoon()
  }

  close(account: Account): void {
    account.isClosed = true
    this.#accounts.delete(account)
    if (account.client !== null) this.#addIdle(-CONNECTION_BYTES - account.client.extraBytes)
    this.cancel(account)
    this.uploads.end(account)
    account.flow.cancel()
    this.release(account, account.bytes)
    // Whatever still refers to the account must not retain the buffers that are no longer counted.
    account.client = null
    const dismiss = () => {
      while (this.#grant(account.replies));
    }
    if (account.replies.size > 0) this.#clock.soon(dismiss)
  }

  #addIdle(bytes: number): void {
    this.#idleBytes += bytes
    this.#usedBytes += bytes
    this.#connectionBytes += bytes
  }

  #add(account: Account, bytes: number): void {
    account.bytes += bytes
    this.#usedBytes += bytes
    if (account.client !== null) this.#connectionBytes += bytes
    if (account.stuckBytes > 0) account.stuckBytes = Math.min(account.stuckBytes, pinnedBytesOf(account))
  }

  #beginWait(): void {
    this.#waits++
    this.#grantSoon()
    if (!this.#isChecking) this.#clock.after(CHECK_MS, () => this.#check(0))
    this.#isChecking = true
  }

  #dequeue(reservation: Reservation): void {
    const { account, queue } = reservation
    if (account.wanted === reservation) account.wanted = null
    else if (!account.replies.delete(reservation)) return
    queue.delete(reservation)
    const [next] = account.replies
    if (next !== undefined) this.#replies.add(next)
    this.#waiting--
    this.#grantSoon()
  }

  get #fitsReply(): boolean {
    // A request that has overdrawn the shared parts must not keep its own reply from being built.
    const overdrawnBytes = this.#overdrawer === null ? 0 : Math.min(this.#overdrawnBytes, this.#partBytes)
    return this.#usedBytes - overdrawnBytes <= 6 * this.#partBytes
  }

  /** Whether the memory is mostly that of the waiting clients themselves, so that only a grant can free any. */
  get #isHeldByWaiters(): boolean {
    let otherBytes = this.#usedBytes - this.#idleBytes
    for (const account of this.#accounts) {
      // An account that waits for the scheduler counts too: the work in flight ahead of it may be waiting for memory.
      const isWaiting = account.isWaiting || account.replies.size > 0 || account.flow.isWaiting
      if (isWaiting && account !== this.#own) otherBytes -= account.bytes - pinnedBytesOf(account)
    }
    return otherBytes <= 2 * this.#partBytes
  }

  #fits({ account, queue, bytes }: Reservation): boolean {
    const usedBytes = this.#usedBytes + bytes
    if (queue === this.#replies) return account.isClosed || this.#fitsReply || this.#isHeldByWaiters
    if (queue === this.#small) return usedBytes <= this.limitBytes || this.#isHeldByWaiters
    if (usedBytes <= 4 * this.#partBytes) return true
    if ((this.#overdrawer ?? account) !== account) return false
    return usedBytes <= this.limitBytes - this.#partBytes || this.#isHeldByWaiters
  }

  /** Adds the bytes of a reservation to its account, if they fit. */
  #admit(reservation: Reservation): boolean {
    if (!this.#fits(reservation)) return false
    const { account, queue, bytes } = reservation
    if (queue.has(reservation)) this.#moving.add(queue).add(account)
    this.#dequeue(reservation)
    this.#add(account, bytes)
    if (queue !== this.#large || this.#usedBytes <= 4 * this.#partBytes) return true
    if (this.#overdrawer !== account) this.#overdrawnBytes = this.#repaidBytes = 0
    this.#overdrawnBytes += bytes
    this.#overdrawer = account
    return true
  }

  #grantSoon(): void {
    if (this.#isGrantDue || this.#waiting + this.uploads.waiting.size === 0) return
    this.#isGrantDue = true
    this.#clock.soon(() => {
      this.#isGrantDue = false
      // The other accounts wait for the overdrawer's memory, so the overdrawer goes first.
      this.#grant([this.#overdrawer?.wanted ?? undefined])
      for (const queue of [this.#small, this.#large])
        for (let left = queue.size; left > 0 && this.#grant(queue);) left--
      this.uploads.advance()
      if (this.#replies.size > 0) this.scheduler.first.add(this.#grantReply)
    })
  }

  /** A large reply may take hundreds of ms to build, so the scheduler runs this at most once per loop iteration. */
  readonly #grantReply = (): void => void this.#grant(this.#replies)

  #grant([first]: Iterable<Reservation | undefined>): boolean {
    if (first === undefined || !this.#admit(first)) return false
    first.onGranted()
    return true
  }

  /** Watches for a stall in consecutive periods of the request timeout, for as long as anything waits. */
  #check(count: number): void {
    this.#isChecking = this.#waiting + this.uploads.waiting.size > 0
    if (count % this.#stalledChecks === 0 || !this.#isChecking) {
      const queues = [this.#small, this.#large, this.#replies]
      const stalled = queues.filter(([first]) => first?.isOld === true && !this.#fits(first))
      if (stalled.length > 0) this.#evict(stalled.every((queue) => this.#moving.has(queue)))
      for (const queue of queues) for (const reservation of queue) reservation.isOld = true
      for (const account of this.#accounts) account.stuckBytes = this.#waiting > 0 ? pinnedBytesOf(account) : 0
      this.#moving.clear()
    }
    this.#grantSoon()
    if (this.#isChecking) this.#clock.after(CHECK_MS, () => this.#check(count + 1))
  }

  /**
   * Disconnects the clients that have pinned the most throughout the period, until the rest pin at most one part. The
   * overdrawer is disconnected too, unless it pins little.
   *
   * @param areMoving whether each stalled queue has had a reservation granted in the period. Clients that wait or have
   *   had a grant are then spared, because they may be about to complete their requests.
   */
  #evict(areMoving: boolean): void {
    for (const account of this.#accounts) this.#add(account, 0)
    const isSpared = (account: Account) => areMoving && (account.isWaiting || this.#moving.has(account))
    const stuck = [...this.#accounts].filter((account) => account.stuckBytes > 0 && !isSpared(account))
    let excessBytes = stuck.reduce((sum, { stuckBytes }) => sum + stuckBytes, -this.#partBytes)
    for (const account of stuck.sort((a, b) => b.stuckBytes - a.stuckBytes)) {
      const isEvicted = excessBytes > 0 || (account === this.#overdrawer && account.stuckBytes > this.smallBytes)
      excessBytes -= account.stuckBytes
      if (isEvicted && !account.isClosed) this.#disconnect(account)
    }
  }

  #disconnect(account: Account): void {
    this.#disconnections++
    const { client } = account
    account.close()
    client?.disconnect()
  }
}

function pinnedBytesOf({ client, bytes }: Account): number {
  return Math.min(client?.pinnedBytes() ?? 0, bytes)
}
