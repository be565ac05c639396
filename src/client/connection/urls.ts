import { isUrlList, shownAddress } from '../../consensus/base/input.ts'
import { EpaxosError } from '../../core/base/errors.ts'

/** The path at which clients open WebSockets, after any path that a proxy adds. */
const PATH = '/client'

/**
 * The WebSocket URL of a replica; accepts `ws`, `wss`, `http` and `https` URLs. Throws an `EpaxosError` with code
 * `configuration`.
 */
export function socketUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null
  const protocol = url?.protocol.replace(/^http/, 'ws')
  if (url === null || (protocol !== 'ws:' && protocol !== 'wss:') || isUrlList(text)) {
    const rule = isUrlList(text) ? 'one URL; pass several as an array' : 'like ws://127.0.0.1:7001'
    throw invalid(`be ${rule}, got ${shownAddress(String(text))}`)
  }
  if (url.username !== '' || url.password !== '') throw invalid('have no login; pass user and password as options')
  if (url.search !== '') throw invalid('have no query; pass options such as secret to connect')
  const path = url.pathname.replace(/\/$/, '')
  return `${protocol}//${url.host}${path.endsWith(PATH) ? path : path + PATH}`
}

function invalid(rule: string): EpaxosError {
  return new EpaxosError('configuration', `invalid replica URL: must ${rule}`)
}

/** The client keeps at most this many learned replicas. */
const MAX_URLS = 32

/** Wildcard listen addresses, which cannot be connected to. */
const ANY_HOSTS = ['0.0.0.0', '[::]']

/** The known replicas: those that were given, and those learned from them. */
export class ReplicaUrls {
  readonly given: readonly string[]
  /** Maps each discovered URL to the epoch (the number of the membership) in which it was last reported. */
  readonly #learned = new Map<string, number>()
  /** The latest epoch that a replica has reported. */
  #epoch = 0
  /** URLs whose last attempt led to another cluster. Cleared whenever any URL leads to the right cluster. */
  readonly #foreign = new Set<string>()
  /** Discovered URLs that led to another cluster. They are ignored for the rest of this epoch. */
  readonly #rejected = new Set<string>()

  /** Throws an `EpaxosError` with code `configuration`. */
  constructor(urls: readonly string[]) {
    this.given = [...new Set(urls.map(socketUrl))]
    if (this.given.length === 0) throw new EpaxosError('configuration', 'at least one replica URL is required')
  }

  /** All URLs, the given ones first. */
  get all(): string[] {
    return [...this.given, ...this.#learned.keys()]
  }

  /** Whether every given URL led to another cluster when it was last tried. */
  get allForeign(): boolean {
    return this.given.every((url) => this.#foreign.has(url))
  }

  /** Whether any URL led to another cluster when it was last tried, and none has led to the right one since. */
  get hasMetForeign(): boolean {
    return this.#foreign.size > 0
  }

  /**
   * Records the member URLs that the replica at `from` reported for an epoch; unknown URLs are empty. Reports of
   * earlier epochs are ignored. A complete report replaces the discovered URLs. A partial one only adds to them: a
   * replica that has just started knows few URLs, and one that is down may return soon.
   *
   * Invalid URLs are ignored. So are URLs without TLS if `from` has TLS: their traffic would be plaintext, and an
   * address behind a TLS-terminating proxy is useless from outside.
   */
  learn(urls: readonly string[], from: string, epoch: number): void {
    if (epoch < this.#epoch) return
    if (epoch > this.#epoch) this.#rejected.clear()
    this.#epoch = epoch
    const found = urls.map((text) => learnable(text, from)).filter((url) => url !== null)
    if (urls.length > 0 && found.length === urls.length) this.#learned.clear()
    for (const url of found) {
      if (this.given.includes(url) || this.#rejected.has(url)) continue
      if (this.#learned.has(url) || this.#hasCapacity()) this.#learned.set(url, epoch)
    }
  }

  /** Whether another URL fits, if necessary after evicting one of an earlier epoch. */
  #hasCapacity(): boolean {
    if (this.given.length + this.#learned.size < MAX_URLS) return true
    const [old] = [...this.#learned].find(([, epoch]) => epoch < this.#epoch) ?? []
    return old !== undefined && this.#learned.delete(old)
  }

  /** Records that a URL led to the right cluster. */
  reached(): void {
    this.#foreign.clear()
  }

  /** Records a failure at `url`, and whether it led to another cluster. A discovered URL is then dropped. */
  tried(url: string, isForeign: boolean): void {
    if (isForeign) this.#foreign.add(url)
    else this.#foreign.delete(url)
    if (!isForeign || this.given.includes(url)) return
    this.#learned.delete(url)
    if (this.#rejected.size < MAX_URLS) this.#rejected.add(url)
  }

  /** Returns `order` without the URLs that have been dropped, and with the newly learned URLs at its end. */
  refreshed(order: readonly string[]): string[] {
    const { all } = this
    return [...order.filter((url) => all.includes(url)), ...all.filter((url) => !order.includes(url))]
  }
}

/** The WebSocket URL of a replica that the one at `from` reported; null if it is of no use. */
function learnable(text: string, from: string): string | null {
  const url = URL.canParse(text) && !isUrlList(text) ? new URL(text) : null
  if (url === null || !/^(http|ws)s?:$/.test(url.protocol) || ANY_HOSTS.includes(url.hostname)) return null
  const socket = socketUrl(url.origin + url.pathname)
  return from.startsWith('wss:') && !socket.startsWith('wss:') ? null : socket
}
