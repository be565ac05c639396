import { Connection, type ConnectionOptions, type ConnectionResponse } from '../client/connection/connection.ts'
import type { Platform } from '../client/connection/platform.ts'
import { ReplicaUrls } from '../client/connection/urls.ts'
import { encodeFollowRequest, type FollowerReport, type FollowRequest } from '../consensus/node/followers/messages.ts'
import type { FollowSettings } from '../consensus/node/followers/options.ts'
import { acceptedSecrets } from '../consensus/tls/secrets.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'

/** A follower leaves its member after this much silence, plus a round trip. Members send ten heartbeats a second. */
const SILENCE_MS = 1200

/** A follower gives up after this many reports that no member has accepted, if a URL has led to another cluster. */
const MAX_UNHEARD_REPORTS = 10

const REFUSES = 'it refuses this follower: both need the same follower secret, and a release with followers'

export interface MemberLinksOptions {
  readonly follow: FollowSettings
  readonly platform: Platform
  readonly report: () => FollowerReport
  /** Called when a link has become usable. */
  readonly onLink: () => void
  readonly failed: (error: Error) => void
}

/** Sends a request of a follower, and resolves with a copy of its results. Rejects with an `EpaxosError`. */
export function ask(link: Connection, request: FollowRequest): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    link.send(encodeFollowRequest(request), (response: ConnectionResponse) => {
      if (response.outcome === 'done') resolve(Uint8Array.from(response.results))
      else reject(new EpaxosError(response.code, response.message))
    })
  })
}

/**
 * The connections of a follower to all members, which use the follower's own secret, not a client's login. The follower
 * sends each member a regular report. A member that gets reports keeps a log of what it has recently executed, so the
 * follower can switch to it without loading a checkpoint.
 */
export class MemberLinks {
  /** Null until a member has admitted this follower. Members of other clusters are refused from then on. */
  clusterId: string | null = null
  /** The client URL of each member, by row, as a member has last reported them. */
  clientUrls: readonly string[] = []
  /** Whether the last member that responded has admitted a client without any credentials. */
  areMembersOpen = false
  /** Why each URL has failed, until it works again. */
  readonly problems = new Map<string, string>()
  /** The last round trip to each member, in ms. */
  readonly roundTripMs = new WeakMap<Connection, number>()
  /** The number of members that have not responded to {@link leave} yet. */
  leaving = 0
  readonly #options: MemberLinksOptions
  readonly #urls: ReplicaUrls
  readonly #links = new Map<string, Connection>()
  /** The URLs with a handshake or a report in flight. */
  readonly #busy = new Set<string>()
  /** The latest epoch that a member has reported. */
  #epoch = 0
  /** The calls of {@link report} since a member last accepted one. */
  #unheard = 0
  #isClosed = false

  constructor(options: MemberLinksOptions) {
    this.#options = options
    this.#urls = new ReplicaUrls(options.follow.urls)
  }

  /**
   * The links whose members have accepted a report: those of the given URLs first, in their order. A URL that has
   * neither worked nor failed yet hides the later ones, so that the preferred member need not respond first.
   */
  get usable(): Connection[] {
    const isTried = (url: string) => this.problems.has(url) || this.roundTripMs.has(this.#links.get(url) as Connection)
    const { all } = this.#urls
    const untried = all.findIndex((url) => !isTried(url))
    const links = all.slice(0, untried < 0 ? all.length : untried).flatMap((url) => this.#links.get(url) ?? [])
    return links.filter((link) => !link.closed && this.roundTripMs.has(link))
  }

  /** Opens another connection to a member. Rejects like `Connection.open`. */
  open(url: string, credentials: ConnectionOptions): Promise<Connection> {
    const { follow, platform } = this.#options
    const tls = follow.ca !== null && url.startsWith('wss:') && { tls: { ca: follow.ca } }
    return Connection.open(url, { ...credentials, ...tls, clusterId: this.clusterId ?? '' }, platform)
  }

  /** Reports to every member, and connects to those without a link. */
  report(): void {
    const { all } = this.#urls
    this.#unheard++
    for (const url of [...this.#links.keys(), ...this.problems.keys()]) {
      if (all.includes(url) || this.#links.get(url)?.closed === false) continue
      this.#links.delete(url)
      this.problems.delete(url)
    }
    for (const url of new Set([...all, ...this.#links.keys()])) {
      if (this.#busy.has(url) || this.#isClosed) continue
      this.#busy.add(url)
      this.#reportTo(url)
        .catch((error) => this.#onError(url, error))
        .finally(() => this.#busy.delete(url))
    }
  }

  async #reportTo(url: string): Promise<void> {
    const { platform, report, onLink } = this.#options
    const known = this.#links.get(url)
    const link = known === undefined || known.closed ? await this.#connect(url) : known
    const sinceMs = platform.now()
    await ask(link, { type: 'keep', ...report() })
    this.#unheard = 0
    this.#urls.reached()
    const isNew = !this.roundTripMs.has(link)
    this.roundTripMs.set(link, platform.now() - sinceMs)
    if (!isNew) return
    this.problems.delete(url)
    // The member may have named others.
    this.report()
    onLink()
  }

  async #connect(url: string): Promise<Connection> {
    const [secret] = acceptedSecrets(this.#options.follow.secret)
    const link = await this.open(url, { silenceMs: SILENCE_MS, ...(secret && { secret }) })
    // Two first connections may be opened at once.
    this.clusterId ??= link.clusterId
    if (this.#isClosed || link.clusterId !== this.clusterId) {
      link.close()
      throw new EpaxosError(ErrorCode.foreignCluster, `it belongs to another cluster: ${link.clusterId}`)
    }
    this.areMembersOpen = secret === undefined
    this.#links.set(url, link)
    link.onUrls = () => {
      this.#urls.learn(link.clientUrls, url, link.epoch)
      if (link.clientUrls.join() !== this.clientUrls.join() && link.epoch >= this.#epoch)
        this.clientUrls = link.clientUrls
      this.#epoch = Math.max(this.#epoch, link.epoch)
      // A removed member may be the only one that can name its successors.
      if (link.leaving) link.close()
    }
    link.onUrls()
    return link
  }

  #onError(url: string, error: unknown): void {
    if (!(error instanceof EpaxosError)) return this.#options.failed(error as Error)
    const { code, message } = error
    if (code === ErrorCode.unauthorized) this.areMembersOpen = false
    this.#urls.tried(url, code === ErrorCode.foreignCluster)
    const itself = 'it is a follower, perhaps this one: name a member'
    const hints: Partial<Record<ErrorCode, string>> = {
      unauthorized: `${REFUSES}; or ${itself}`,
      malformed: `it does not support followers; upgrade it (${message})`,
      not_ready: message.startsWith('this follower') ? itself : message,
    }
    this.problems.set(url, hints[code] ?? message)
    if (!this.#urls.hasMetForeign || this.#unheard <= MAX_UNHEARD_REPORTS) return
    // Otherwise it would serve the data and admit the users of the old cluster for ever.
    const what = 'another cluster is at the URLs of this follower, as after a restore: start it again to follow that'
    this.#options.failed(new EpaxosError(ErrorCode.foreignCluster, what))
  }

  /** Tells the members that this follower stops cleanly. */
  leave(): void {
    for (const link of this.#links.values().filter(({ closed }) => !closed)) {
      this.leaving++
      link.send(encodeFollowRequest({ type: 'leave' }), () => this.leaving--)
    }
  }

  close(): void {
    this.#isClosed = true
    for (const link of this.#links.values()) link.close()
  }
}
