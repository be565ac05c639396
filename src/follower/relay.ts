import type { Connection, ConnectionResponse } from '../client/connection/connection.ts'
import { USER_KEYS } from '../client/connection/handshake.ts'
import type { Clock } from '../consensus/base/clock.ts'
import type { RequestOptions } from '../consensus/codec/client.ts'
import { readToken } from '../consensus/codec/token.ts'
import { guarded } from '../consensus/node/base/guard.ts'
import { type GroupResponse, type Login, type Respond, refusalBy } from '../consensus/node/base/requests.ts'
import { acceptedSecrets, type Secrets } from '../consensus/tls/secrets.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import type { Vector } from '../core/engine/engine.ts'
import type { MemberLinks } from './member-links.ts'
import type { Replicator } from './replicator.ts'

/** The limits on the requests in flight. Their clients may have left, so the ports no longer count them. */
const MAX_REQUESTS = 1 << 16
const MAX_BYTES = 64 << 20

/** The connection of a user is closed after this long without a request. */
const IDLE_MS = 60_000

/** A connection that has failed to open is tried again after this time. */
const RETRY_MS = 1000

/** The timeout of each request decides, and the stream shows whether the member is alive. */
const SILENCE_MS = 5000

export interface RelayOptions {
  readonly links: MemberLinks
  readonly replicator: Pick<Replicator, 'source' | 'state'>
  /** The cluster secret, if this follower was given it. */
  readonly secret: Secrets
  readonly clock: Clock
  readonly requestTimeoutMs: number
  readonly arm: () => void
  readonly failed: (error: Error) => void
}

/** The connection to the source for the clients that have proved one credential. */
interface Channel {
  readonly url: string
  /** Null while it opens, and if that has failed. */
  link: Connection | null
  refusal: EpaxosError | null
  usedMs: number
  /** The requests that wait for it to open, in their order. */
  readonly unsent: Map<Forwarded, () => void>
}

interface Forwarded {
  readonly respond: Respond
  readonly deadlineMs: number
  readonly needsResults: boolean
  readonly channel: Channel
  /** The size of its group, and of its results once they have arrived. */
  bytes: number
  /** The response of the member, and what that member had executed. */
  done: { readonly results: Uint8Array; readonly epoch: number; readonly slots: Vector } | null
}

/**
 * Forwards requests to the source, each under the login of its own client, so that the member authorizes it. A request
 * is sent at most once: only the client's session can make a retry safe. Its response waits until the local state has
 * reached the token of the member, so that the client reads its own writes here.
 */
export class Relay {
  /** The requests that were sent to a member. */
  forwarded = 0
  /** Whether this follower has a cluster secret, and no member has accepted or refused one yet. */
  awaitsFirstVerdict: boolean
  readonly #options: RelayOptions
  /** By `Login.id`. */
  readonly #channels = new Map<object, Channel>()
  /** Oldest first, and those of them that wait only for the local state. */
  readonly #requests = new Set<Forwarded>()
  readonly #done = new Set<Forwarded>()
  #bytes = 0
  /** Whether a member has accepted each secret when it was last asked. */
  readonly #verdicts = new WeakMap<object, boolean>()

  constructor(options: RelayOptions) {
    this.#options = options
    this.awaitsFirstVerdict = options.secret !== null
  }

  get pending(): number {
    return this.#requests.size
  }

  /** See `FollowerPort.verdictOn`. */
  verdictOn(secret: Uint8Array): boolean | undefined {
    return this.#verdicts.get(secret)
  }

  /**
   * Copies the group. Throws an `EpaxosError` if it is refused at once; otherwise `respond` is called once, later.
   *
   * @param needsResults no retry could get its results, so it does not time out while its link is open
   */
  forward(group: Uint8Array, asked: RequestOptions, login: Login, respond: Respond, needsResults = false): void {
    const { clock, requestTimeoutMs, failed } = this.#options
    if (this.#requests.size >= MAX_REQUESTS || this.#bytes + group.length > MAX_BYTES)
      throw new EpaxosError(ErrorCode.busy, 'too many requests are being forwarded to a member')
    const channel = this.#channelOf(login)
    if (channel.refusal !== null) throw channel.refusal
    channel.usedMs = clock.now()
    const deadlineMs = channel.usedMs + requestTimeoutMs
    const request = { respond, deadlineMs, needsResults, channel, bytes: group.length, done: null }
    const onResponse = guarded(failed, (response: ConnectionResponse) => this.#onResponse(request, response))
    const send = (bytes: Uint8Array) => {
      channel.link?.send(bytes, onResponse, { ...asked, tokens: true })
      this.forwarded++
    }
    if (channel.link === null) channel.unsent.set(request, send.bind(null, Uint8Array.from(group)))
    else send(group)
    this.#requests.add(request)
    this.#bytes += group.length
  }

  #channelOf(login: Login): Channel {
    const { links, replicator, clock, failed } = this.#options
    const url = replicator.source?.url
    if (url === undefined) throw new EpaxosError(ErrorCode.notReady, 'this follower is moving to another member')
    const known = this.#channels.get(login.id)
    if (known !== undefined && known.url === url && known.link?.closed !== true) return known
    const channel: Channel = { url, link: null, refusal: null, usedMs: clock.now(), unsent: new Map() }
    this.#channels.set(login.id, channel)
    const { id, keys, ...credentials } = login
    links
      .open(url, { ...credentials, ...(keys && { [USER_KEYS]: keys }), silenceMs: SILENCE_MS })
      .then(
        (link) => this.#onOpen(id, channel, link),
        (error) => this.#onRefusal(id, channel, error),
      )
      .catch(failed)
    // A paused member withdraws only the writes of closed connections. Their clients are about to retry elsewhere.
    known?.link?.close()
    return channel
  }

  #onOpen(id: object, channel: Channel, link: Connection): void {
    this.#judged(id, true)
    if (this.#channels.get(id) !== channel || link.closed) {
      link.close()
      return this.#onRefusal(id, channel, new EpaxosError(ErrorCode.closed, 'the source has changed'))
    }
    channel.link = link
    for (const [request, send] of channel.unsent) {
      try {
        // The client of an overdue request may have written elsewhere since.
        if (this.#options.clock.now() >= request.deadlineMs) throw overdue()
        send()
      } catch (error) {
        this.#end(request, refusalBy(error))
      }
    }
    channel.unsent.clear()
  }

  #onRefusal(id: object, channel: Channel, error: unknown): void {
    if (!(error instanceof EpaxosError)) throw error
    const isRejected = error.code === ErrorCode.unauthorized
    if (isRejected) this.#judged(id, false)
    const message = `failed to forward the request to ${channel.url}: ${error.message}`
    channel.refusal = new EpaxosError(isRejected ? error.code : ErrorCode.notReady, message)
    channel.usedMs = this.#options.clock.now()
    for (const request of channel.unsent.keys()) this.#end(request, refusalBy(channel.refusal))
  }

  #judged(id: object, isAccepted: boolean): void {
    this.#verdicts.set(id, isAccepted)
    this.awaitsFirstVerdict = false
  }

  #onResponse(request: Forwarded, response: ConnectionResponse): void {
    if (!this.#requests.has(request)) return
    if (response.outcome !== 'done') return this.#end(request, response)
    if (this.#bytes > 2 * MAX_BYTES)
      return this.#giveUp(request, new EpaxosError(ErrorCode.busy, 'too many results wait for this follower'))
    const { links, arm } = this.#options
    request.done = { results: Uint8Array.from(response.results), ...readToken(response.token, links.clusterId ?? '') }
    request.bytes += response.results.length
    this.#bytes += response.results.length
    this.#done.add(request)
    arm()
  }

  #end(request: Forwarded, response: GroupResponse): void {
    this.#requests.delete(request)
    this.#done.delete(request)
    request.channel.unsent.delete(request)
    this.#bytes -= request.bytes
    request.respond(response)
    this.#options.arm()
  }

  /** Responds to the requests whose tokens the state has reached. */
  turn(): void {
    const { state } = this.#options.replicator
    for (const request of this.#done) {
      const { results, epoch, slots } = request.done as NonNullable<Forwarded['done']>
      if (state?.hasReached(epoch, slots)) this.#end(request, { outcome: 'done', results })
    }
  }

  /** Handles the timeouts, closes unused connections, and keeps one open for each secret to learn of its removal. */
  poll(nowMs: number): void {
    const { replicator, secret } = this.#options
    for (const request of this.#requests) {
      if (nowMs < request.deadlineMs) break
      if (request.needsResults && request.channel.link?.closed === false) request.channel.usedMs = nowMs
      else this.#giveUp(request, overdue())
    }
    const secrets: readonly object[] = acceptedSecrets(secret)
    for (const [id, { url, link, refusal, usedMs }] of this.#channels) {
      const maxIdleMs = refusal !== null ? RETRY_MS : secrets.includes(id) ? Number.POSITIVE_INFINITY : IDLE_MS
      if (url === replicator.source?.url && nowMs - usedMs < maxIdleMs) continue
      this.#channels.delete(id)
      // What is in flight to a lost source ends as unknown now, so that its clients need not wait to retry.
      link?.close()
    }
    if (replicator.source !== null) for (const id of acceptedSecrets(secret)) this.#channelOf({ id, secret: id })
  }

  #giveUp(request: Forwarded, { code, message }: EpaxosError): void {
    const isUnsent = request.channel.unsent.has(request)
    this.#end(
      request,
      isUnsent ? { outcome: 'refused', code: ErrorCode.notReady, message } : { outcome: 'unknown', code, message },
    )
  }

  /** Ends all requests, and closes all connections. */
  abandon(code: ErrorCode, message: string): void {
    for (const request of [...this.#requests]) this.#giveUp(request, new EpaxosError(code, message))
    for (const { link } of this.#channels.values()) link?.close()
    this.#channels.clear()
  }
}

function overdue(): EpaxosError {
  return new EpaxosError(ErrorCode.timeout, 'timed out waiting for a member')
}
