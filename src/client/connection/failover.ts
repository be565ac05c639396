import type { Timer } from '../../consensus/base/runtime.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { Connection, type ConnectionOptions, ping } from './connection.ts'
import type { Platform } from './platform.ts'
import type { ReplicaUrls } from './urls.ts'

/** Backoff between rounds of failed connection attempts: exponential with jitter. */
const FIRST_PAUSE_MS = 25
const MAX_PAUSE_MS = 400
/** The maximum backoff while no request is waiting. */
const MAX_IDLE_PAUSE_MS = 5000
/**
 * The backoff while most replicas reject the user's password; a minority may merely lag. Replicas throttle addresses
 * that send wrong passwords, so more attempts would lock out other clients there that have the new password.
 */
const REFUSED_PAUSE_MS = 60_000
/** The minimum time before each failback: an attempt to return to the first URL, which the client prefers. */
const FAILBACK_MS = 10_000
/** Leaving the first URL within this time of a failback is a relapse, which delays the next failback further. */
const RELAPSE_MS = 60_000
const RELAPSE_FACTOR = 4
const MAX_FAILBACK_MS = 300_000

/** Errors of the first connection that are more informative than `unreachable`. */
const SPECIFIC_ERRORS: readonly ErrorCode[] = ['unauthorized', 'configuration', 'foreign_cluster', 'not_ready']

export interface FailoverOptions extends ConnectionOptions {
  /** Whether the client learns the URLs of replicas from other replicas. */
  readonly learn: boolean
  /** How long the client tries, in ms, before it concludes that its credentials or its cluster have been replaced. */
  readonly requestTimeoutMs: number
}

export interface FailoverHandlers {
  /** Whether any request is pending. */
  wanted(): boolean
  /** Called when `current` has been connected. */
  up(): void
  /** Called when the current replica is not ready, so that its pending requests will be slow. */
  notReady(connection: Connection): void
  /**
   * Called when waiting for a connection would not help, for one of two reasons:
   * - `unauthorized`: for a whole request timeout, most replicas have rejected the credentials, or all given URLs have
   *   while no other was reachable.
   * - `foreign_cluster`: no URL leads to this cluster, and all given URLs lead to another. After the timeout, one known
   *   URL that leads to another cluster is enough.
   */
  rejected(why: EpaxosError): void
}

/**
 * Maintains a connection to one replica, and fails over to the least recently tried one. It stays connected while idle,
 * to learn of membership changes. All connections go to one cluster: the first one reached, unless the caller names
 * one. It fails back to the first URL when that replica is ready.
 */
export class Failover {
  readonly #urls: ReplicaUrls
  readonly #options: ConnectionOptions
  readonly #learns: boolean
  readonly #timeoutMs: number
  readonly #platform: Platform
  readonly #handlers: FailoverHandlers
  /** The cluster that all connections must lead to; empty until one is known. */
  clusterId: string
  current: Connection | null = null
  /** Connections that are no longer used but still have pending requests. */
  readonly #retired = new Set<Connection>()
  #order: string[]
  /** The attempts that have failed since the last successful connection. */
  #failures = 0
  /** When each replica has last rejected the credentials since that connection. */
  readonly #refusedMs = new Map<string, number>()
  /** Null unless the cluster rejects the credentials. It is final once it has done so again after `finalMs`. */
  #refusal: { readonly error: EpaxosError; readonly finalMs: number; isFinal: boolean } | null = null
  /** The number of attempts to connect since the last successful request. */
  #tries = 0
  #dialling = false
  /** Whether the current backoff began while no request was waiting, so that a new request ends it. */
  #idles = false
  #closed = false
  #wake: () => void = () => {}
  #failback: Timer | undefined
  /**
   * The minimum time from a failover to the first attempt to fail back. Later attempts need not wait as long, because
   * one that fails disturbs no request.
   */
  #failbackMs = FAILBACK_MS
  /** When `current` was connected, and whether that was a failback. */
  #since = { ms: 0, isFailback: false }
  /** Whether the cluster of the latest connection runs a custom state machine instead of the key-value store. */
  otherMachine = false
  lastError: EpaxosError | null = null

  constructor(
    urls: ReplicaUrls,
    { learn, requestTimeoutMs, ...options }: FailoverOptions,
    platform: Platform,
    handlers: FailoverHandlers,
  ) {
    this.#urls = urls
    this.#options = options
    this.#learns = learn
    this.#timeoutMs = requestTimeoutMs
    this.#platform = platform
    this.#handlers = handlers
    this.clusterId = options.clusterId ?? ''
    this.#order = this.#urls.all
  }

  /**
   * Opens the first connection: tries each replica once. Rejects with an `EpaxosError`: `unreachable`, or what a
   * replica reported (`unauthorized`, `foreign_cluster`, `not_ready`), or `configuration` if the secret cannot be used
   * here.
   */
  async open(): Promise<void> {
    const reasons: EpaxosError[] = []
    for (const url of this.#order) {
      if (await this.#try(url)) return
      reasons.push(this.lastError as EpaxosError)
    }
    const specific = reasons.find(({ code }) => SPECIFIC_ERRORS.includes(code))
    if (specific !== undefined) throw specific
    throw new EpaxosError(ErrorCode.unreachable, reasons.map(({ message }) => message).join('; '))
  }

  /** Signals that a request is waiting for a connection. */
  want(): void {
    if (this.#refusal?.isFinal) this.#handlers.rejected(this.#refusal.error)
    else if (this.#idles) this.#wake()
    else this.#dial()
  }

  /** Why the replicas turn this client away right now, even if that may still pass; null if they do not. */
  get rejection(): EpaxosError | null {
    return this.#refusal?.error ?? (this.#urls.allForeign ? foreignCluster() : null)
  }

  /** Call this after a successful request. */
  resetBackoff(): void {
    this.#tries = 0
  }

  /** Fails over from a replica that refuses or is slow. Its pending requests may still complete. */
  avoid(connection: Connection): void {
    if (connection !== this.current) return
    this.#retire(connection)
    this.#dial()
  }

  close(): void {
    this.#closed = true
    this.#wake()
    this.current?.close()
    for (const connection of [...this.#retired]) connection.close()
  }

  #retire(connection: Connection): void {
    this.#leave(connection.url)
    this.#retired.add(connection)
    connection.closeWhenIdle()
  }

  #leave(url: string): void {
    this.#failback?.cancel()
    this.current = null
    this.#putLast(url)
    if (url !== this.#urls.all[0]) return
    if (this.#platform.now() - this.#since.ms >= RELAPSE_MS) this.#failbackMs = FAILBACK_MS
    else if (this.#since.isFailback) this.#failbackMs = Math.min(RELAPSE_FACTOR * this.#failbackMs, MAX_FAILBACK_MS)
  }

  #putLast(url: string): void {
    this.#order = this.#urls.refreshed([...this.#order.filter((each) => each !== url), url])
  }

  #dial(): void {
    if (this.current === null && !this.#dialling && !this.#closed) void this.#dialUntilConnected()
  }

  async #dialUntilConnected(): Promise<void> {
    this.#dialling = true
    const endMs = this.#platform.now() + this.#timeoutMs
    for (let tried = 1; this.current === null && !this.#closed; tried++) {
      await this.#pause()
      if (this.#closed) break
      const url = this.#order[0] as string
      await this.#try(url)
      this.#putLast(url)
      const isReplaced = this.#urls.allForeign || (this.#urls.hasMetForeign && this.#platform.now() >= endMs)
      if (this.current === null && tried >= this.#order.length && isReplaced) this.#handlers.rejected(foreignCluster())
      else if (this.#refusal?.isFinal) this.#handlers.rejected(this.#refusal.error)
      // The cluster may return during the long pauses of an idle client, so a new request tries every URL again.
      if (!this.#handlers.wanted() && !this.#urls.allForeign) tried = 0
    }
    this.#dialling = false
    if (this.current !== null) this.#handlers.up()
  }

  async #try(url: string): Promise<boolean> {
    this.#tries++
    try {
      const connection = await this.#connect(url)
      if (this.#closed) connection.close()
      else this.#use(connection)
      return true
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.lastError = error
      this.#failures++
      if (error.code === ErrorCode.unauthorized || this.#isThrottled(url, error)) this.#onRefused(url, error)
      this.#urls.tried(url, error.code === ErrorCode.foreignCluster)
      return false
    }
  }

  /**
   * After a few wrong passwords from this address, a replica delays logins beyond the timeout of a handshake, and then
   * refuses them as `busy`. It exempts a password that it has accepted from here, so this one is most likely wrong.
   */
  #isThrottled(url: string, { code }: EpaxosError): boolean {
    if (this.#options.user === undefined) return false
    return code === ErrorCode.busy || (code === ErrorCode.timeout && this.#refusedMs.has(url))
  }

  #onRefused(url: string, { message }: EpaxosError): void {
    const nowMs = this.#platform.now()
    this.#refusedMs.set(url, nowMs)
    if (!this.#isRefusedSince(Number.NEGATIVE_INFINITY)) return
    const error = new EpaxosError(ErrorCode.unauthorized, message)
    this.#refusal ??= { error, finalMs: nowMs + this.#timeoutMs, isFinal: false }
    const { finalMs } = this.#refusal
    // Each replica has its own secrets, but it asks a quorum before it rejects a password.
    this.#refusal.isFinal ||= this.#options.user === undefined ? this.#isRefusedSince(finalMs) : nowMs >= finalMs
  }

  /** The given URLs suffice once all others have failed, because those may be hidden behind a proxy. */
  #isRefusedSince(sinceMs: number): boolean {
    const refusing = [...this.#refusedMs].filter(([, ms]) => ms >= sinceMs).map(([url]) => url)
    if (refusing.length > this.#order.length / 2) return true
    return this.#failures >= this.#order.length && this.#urls.given.every((url) => refusing.includes(url))
  }

  async #connect(url: string): Promise<Connection> {
    const connection = await Connection.open(url, { ...this.#options, clusterId: this.clusterId }, this.#platform)
    this.#urls.reached()
    return connection
  }

  #use(connection: Connection, isFailback = false): void {
    this.current = connection
    this.#failures = 0
    this.#refusedMs.clear()
    this.#refusal = null
    this.#since = { ms: this.#platform.now(), isFailback }
    this.clusterId = connection.clusterId
    this.otherMachine = connection.otherMachine
    connection.onUrls = () => {
      this.#learn(connection)
      if (connection.leaving) this.avoid(connection)
    }
    connection.onNotReady = () => this.#handlers.notReady(connection)
    connection.onClose = () => {
      this.#retired.delete(connection)
      if (connection !== this.current) return
      this.#leave(connection.url)
      this.#dial()
    }
    connection.onUrls()
    this.#scheduleFailback(connection, this.#failbackMs)
  }

  /** The delay is random, so that the clients of a restarted replica do not all return at once. */
  #scheduleFailback(from: Connection, minMs = FAILBACK_MS): void {
    const url = this.#urls.all[0] as string
    if (from !== this.current || from.url === url) return
    const delayMs = minMs * (1 + this.#platform.random())
    this.#failback = this.#platform.after(delayMs, () => void this.#failBack(from, url)).unref()
  }

  /**
   * Replaces the connection `from` if the replica at `url` is ready. Pending requests complete where they are.
   *
   * The ping does not reveal that a ready replica is busy, refuses writes or is shutting down, or that its path drops
   * large messages. The client then fails over again, which is a relapse.
   */
  async #failBack(from: Connection, url: string): Promise<void> {
    try {
      const connection = await this.#connect(url)
      ping(connection, ({ outcome }) => {
        if (outcome !== 'done' || from !== this.current) {
          connection.close()
          return this.#scheduleFailback(from)
        }
        this.#retire(from)
        this.#order = this.#urls.all
        this.#use(connection, true)
        this.#handlers.up()
      })
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.#scheduleFailback(from, error.code === ErrorCode.unauthorized ? REFUSED_PAUSE_MS : FAILBACK_MS)
    }
  }

  #learn({ clientUrls, url, epoch }: Connection): void {
    if (!this.#learns) return
    this.#urls.learn(clientUrls, url, epoch)
    this.#order = this.#urls.refreshed(this.#order)
  }

  /** Waits before the next attempt to connect, unless a replica has not been tried yet. */
  async #pause(): Promise<void> {
    const rounds = Math.floor(this.#tries / this.#order.length)
    if (rounds === 0) return
    const isWanted = this.#handlers.wanted()
    const refusal = this.#refusal
    this.#idles = !isWanted && (refusal === null || this.#options.user === undefined)
    const jitter = 0.5 + 0.5 * this.#platform.random()
    let pauseMs = jitter * Math.min(FIRST_PAUSE_MS * 2 ** rounds, this.#idles ? MAX_IDLE_PAUSE_MS : MAX_PAUSE_MS)
    if (refusal !== null && this.#options.user !== undefined && this.#refusedMs.has(this.#order[0] as string)) {
      const untilFinalMs = refusal.isFinal ? Number.POSITIVE_INFINITY : refusal.finalMs - this.#platform.now()
      pauseMs = Math.max(pauseMs, Math.min(jitter * REFUSED_PAUSE_MS, Math.ceil(untilFinalMs) + 1))
    }
    await new Promise<void>((resolve) => {
      const timer = this.#platform.after(pauseMs, resolve)
      // An idle client must not keep the process alive.
      if (!isWanted) timer.unref()
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
    this.#idles = false
  }
}

function foreignCluster(): EpaxosError {
  return new EpaxosError(ErrorCode.foreignCluster, 'the reachable URLs now lead to a different cluster')
}
