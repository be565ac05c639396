import type { Clock } from '../../base/clock.ts'
import type { Account } from '../../flow/memory-budget.ts'
import type { Listeners } from '../base/listeners.ts'
import type { NotReady } from '../base/not-ready.ts'
import { OUTAGE_SILENCE_MS, type Resume } from '../base/requests.ts'

/** Requests wait until a change of epoch (of membership) has lasted this long, or half the request timeout if less. */
const MAX_WAIT_MS = 1000

/** How often the waiters are checked for an expired limit or a client that has left, in ms. */
const CHECK_MS = 10

const TOO_LATE: NotReady = { kind: 'changing', text: 'the request could not wait for a membership change' }

interface ChangeWaitOptions {
  readonly node: { readonly notReady: NotReady | null; readonly role: { readonly kind: string } }
  readonly listeners: Pick<Listeners, 'turn' | 'outage'>
  readonly clock: Clock
  readonly requestTimeoutMs: number
}

interface Waiter {
  readonly resume: Resume
  readonly account: Account | undefined
  untilMs: number
}

/**
 * Lets clients wait for a change of epoch, and resumes them in the order of their arrival. The time limit counts from
 * the start of the change, not from the arrival of a request. So if the cluster does not recover from the change, later
 * requests are refused at once.
 *
 * The wait counts towards the timeout of a request. A client that ends its input meanwhile is refused, even after a
 * half-close, because it may have failed over.
 */
export class ChangeWait {
  /**
   * Whether the requests in flight are being handed over to the next epoch. No later request may overtake them.
   *
   * During the handover, these requests fail only by their timeout, even if the replica loses its quorum.
   */
  isCarrying = false
  /** When the last change began, in ms; minus infinity after {@link OUTAGE_SILENCE_MS}, or after {@link end}. */
  sinceMs: number = Number.NEGATIVE_INFINITY
  readonly #options: ChangeWaitOptions
  #limitMs: number
  #waiters: Waiter[] = []
  #isWakeDue = false
  /** The functions that cancel what {@link wait} has started: its timer, and its listener on the main loop. */
  #stops: (() => void)[] = []

  constructor(options: ChangeWaitOptions) {
    this.#options = options
    this.#limitMs = Math.min(MAX_WAIT_MS, options.requestTimeoutMs / 2)
    options.listeners.outage.add(() => this.end())
  }

  /**
   * Starts the time in which requests wait. Call it when an epoch ends in which the replica has served, or when a ready
   * replica begins to repair its files. At a replica that `isRemoved` from the cluster, requests do not wait.
   */
  begin(isRemoved: boolean): void {
    if (isRemoved) this.#limitMs = 0
    this.sinceMs = this.#options.clock.now()
  }

  /** Refuses all waiters, and lets no other client wait for this change. */
  end(): void {
    this.sinceMs = Number.NEGATIVE_INFINITY
    for (const waiter of this.#waiters) waiter.untilMs = Number.NEGATIVE_INFINITY
    this.#wakeSoon()
  }

  /**
   * Whether the replica is not ready only because of a recent change, so that its clients should wait rather than fail
   * over. That ends after {@link OUTAGE_SILENCE_MS}, when the clients may have failed over anyway.
   */
  get isChanging(): boolean {
    if (this.sinceMs === Number.NEGATIVE_INFINITY) return false
    const { node, clock } = this.#options
    if (clock.now() - this.sinceMs >= OUTAGE_SILENCE_MS) this.sinceMs = Number.NEGATIVE_INFINITY
    else if (node.role.kind === 'member') return this.isCarrying || node.notReady !== null
    return false
  }

  /** Whether a new request of this client must {@link wait}: for the change, or behind those that have waited. */
  holds(account?: Account): boolean {
    if (!this.isChanging && this.#waiters.length === 0) return false
    return account?.hasEnded !== true && this.#options.clock.now() < this.sinceMs + this.#limitMs
  }

  /**
   * Calls `resume` once, later: with null when the change is over, or with the reason for a refusal if the replica is
   * not ready then, the change has lasted `limitMs`, or the client has left.
   */
  wait(resume: Resume, account?: Account, limitMs = this.#limitMs): void {
    this.#waiters.push({ resume, account, untilMs: this.sinceMs + limitMs })
    if (this.#stops.length > 0) return
    const { clock, listeners } = this.#options
    this.#stops = [clock.every(CHECK_MS, this.#wakeSoon), listeners.turn.add(() => this.isChanging || this.#wakeSoon())]
  }

  /** Resumes the waiters only after the pending I/O, so that the servers know which clients have just left. */
  readonly #wakeSoon = (): void => {
    if (this.#isWakeDue || this.#waiters.length === 0) return
    this.#isWakeDue = true
    this.#options.clock.soon(() => this.#wake())
  }

  #wake(): void {
    const { node, clock, listeners } = this.#options
    const [waiters, nowMs, { isChanging }] = [this.#waiters, clock.now(), this]
    this.#waiters = []
    this.#isWakeDue = false
    for (const waiter of waiters) {
      const { resume, account, untilMs } = waiter
      if (nowMs >= untilMs || account?.hasEnded === true) resume(node.notReady ?? TOO_LATE)
      else if (isChanging) this.#waiters.push(waiter)
      else resume(node.notReady)
    }
    if (this.#waiters.length === 0) for (const stop of this.#stops.splice(0)) stop()
    // This flushes the responses. Usually the member's main loop does that, but it does not run between two epochs.
    listeners.turn.emit()
  }
}
