import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { Connection, type ConnectionOptions } from './connection.ts'
import type { Platform } from './platform.ts'
import { ReplicaUrls } from './urls.ts'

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

/** Errors of the first connection that are more informative than `unreachable`. */
const SPECIFIC_ERRORS: readonly ErrorCode[] = ['unauthorized', 'configuration', 'foreign_cluster', 'not_ready']

export interface FailoverOptions extends ConnectionOptions {
  /** Whether the client learns the URLs of replicas from other replicas. */
  readonly learn: boolean
}

export interface FailoverHandlers {
  /** Whether any request is pending. */
  wanted(): boolean
  /** Called when `current` has been connected. */
  up(): void
  /** Called when the current replica is not ready, so that its pending requests will be slow. */
  notReady(connection: Connection): void
  /** Called when every given URL leads to another cluster, and no other URL is reachable. */
  foreign(): void
}

/**
 * Maintains a connection to one replica, and fails over to the least recently tried one. It stays connected while idle,
 * to learn of membership changes. All connections go to one cluster: the first one reached, unless the caller names
 * one.
 */
export class Failover {
  readonly #urls: ReplicaUrls
  readonly #options: ConnectionOptions
  readonly #learns: boolean
  readonly #platform: Platform
  readonly #handlers: FailoverHandlers
  /** The cluster that all connections must lead to; empty until one is known. */
  clusterId: string
  current: Connection | null = null
  /** Connections that are no longer used but still have pending requests. */
  readonly #retired = new Set<Connection>()
  #order: string[]
  /** Replicas that have rejected the user since the last successful connection. */
  readonly #refusing = new Set<string>()
  /** Replicas tried since one last worked. */
  #tries = 0
  #dialling = false
  /** Whether the current backoff started with no request waiting. */
  #idles = false
  #closed = false
  #wake: () => void = () => {}
  /** {@link Connection.otherMachine} of the latest connection. */
  otherMachine = false
  lastError: EpaxosError | null = null

  /** Throws an `EpaxosError` with code `configuration`. */
  constructor(
    urls: readonly string[],
    { learn, ...options }: FailoverOptions,
    platform: Platform,
    handlers: FailoverHandlers,
  ) {
    this.#urls = new ReplicaUrls(urls)
    this.#options = options
    this.#learns = learn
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
    if (this.#idles) this.#wake()
    else this.#dial()
  }

  /** Resets the backoff after a successful request. */
  resetBackoff(): void {
    this.#tries = 0
  }

  /** Fails over from a replica that refuses or is slow. Its pending requests may still complete. */
  avoid(connection: Connection): void {
    if (connection !== this.current) return
    this.#leave(connection.url)
    this.#retired.add(connection)
    connection.closeWhenIdle()
    this.#dial()
  }

  close(): void {
    this.#closed = true
    this.#wake()
    this.current?.close()
    for (const connection of [...this.#retired]) connection.close()
  }

  #leave(url: string): void {
    this.current = null
    this.#putLast(url)
  }

  #putLast(url: string): void {
    this.#order = this.#urls.refreshed([...this.#order.filter((each) => each !== url), url])
  }

  #dial(): void {
    if (this.current === null && !this.#dialling && !this.#closed) void this.#dialUntilConnected()
  }

  async #dialUntilConnected(): Promise<void> {
    this.#dialling = true
    for (let tried = 1; this.current === null && !this.#closed; tried++) {
      await this.#pause()
      if (this.#closed) break
      const url = this.#order[0] as string
      await this.#try(url)
      this.#putLast(url)
      if (this.current === null && tried >= this.#order.length && this.#urls.allForeign) this.#handlers.foreign()
    }
    this.#dialling = false
    if (this.current !== null) this.#handlers.up()
  }

  async #try(url: string): Promise<boolean> {
    this.#tries++
    try {
      const connection = await Connection.open(url, { ...this.#options, clusterId: this.clusterId }, this.#platform)
      this.#urls.tried(url, false)
      this.#refusing.clear()
      if (this.#closed) connection.close()
      else this.#use(connection)
      return true
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.lastError = error
      if (error.code === ErrorCode.unauthorized && this.#options.user !== undefined) this.#refusing.add(url)
      this.#urls.tried(url, error.code === ErrorCode.foreignCluster)
      return false
    }
  }

  #use(connection: Connection): void {
    this.current = connection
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
  }

  #learn({ clientUrls, url, epoch }: Connection): void {
    if (!this.#learns) return
    this.#urls.learn(clientUrls, url, epoch)
    this.#order = this.#urls.refreshed(this.#order)
  }

  /** No pause within the first round. */
  async #pause(): Promise<void> {
    const rounds = Math.floor(this.#tries / this.#order.length)
    if (rounds === 0) return
    const isWanted = this.#handlers.wanted()
    const isRefused = this.#refusing.size > this.#order.length / 2
    this.#idles = !isWanted && !isRefused
    const longest = isRefused
      ? REFUSED_PAUSE_MS
      : Math.min(FIRST_PAUSE_MS * 2 ** rounds, isWanted ? MAX_PAUSE_MS : MAX_IDLE_PAUSE_MS)
    await new Promise<void>((resolve) => {
      const timer = this.#platform.after(longest * (0.5 + 0.5 * this.#platform.random()), resolve)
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
