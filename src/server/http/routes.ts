import { readToken } from '../../consensus/codec/token.ts'
import type { PortMetrics } from '../../consensus/metrics/metrics.ts'
import type { Logger } from '../../consensus/node/base/logger.ts'
import { blocksOperators } from '../../consensus/node/base/not-ready.ts'
import type { Requests, Resume } from '../../consensus/node/base/requests.ts'
import { Subscribers } from '../../consensus/node/subscribers.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { Role } from '../../store/encoding/roles.ts'
import { localUsers } from '../../store/requests.ts'
import { type Accounts, Principal } from '../auth/accounts.ts'
import type { ShardMap } from '../shards.ts'
import { type Access, handleCors } from './access.ts'
import { browseKey } from './browse-route.ts'
import { callCollection } from './collection-routes.ts'
import type { Diagnostics } from './diagnostics.ts'
import { type ParsedChange, parseChange } from './json.ts'
import {
  callFunction,
  callLocal,
  deleteValue,
  getValue,
  type HttpCall,
  increment,
  listKeys,
  putValue,
  sendChanges,
  transact,
  watchOf,
} from './key-routes.ts'
import { instancesOf } from './peer-queries.ts'
import { ContentType, type HttpReply } from './reply.ts'
import {
  CLIENT_PATH,
  checkNoRead,
  consistencyOf,
  fieldsOf,
  type Head,
  malformed,
  maxAgeOf,
  NO_WEBSOCKET,
  parseConsistency,
  type RouteTarget,
  RULES,
  readHead,
  sessionOf,
  TOO_MANY_CONNECTIONS,
  targetOf,
  WEBSOCKET_ONLY,
} from './request.ts'
import { changeTimer, listTimers } from './timer-routes.ts'
import { changeUser, listUsers } from './user-routes.ts'

const MAX_CHANGE_BYTES = 4096

/** Bodies without meaning (of a GET, for instance) are read and discarded. */
const MAX_IGNORED_BODY_BYTES = 64 << 10

/** The limit on concurrent backups: each pins a checkpoint on disk until it has been downloaded. */
const MAX_BACKUPS = 2

/** The paths that are served even if the memory budget has no room for another connection. */
const HEALTH_CHECKS: readonly string[] = ['livez', 'readyz', 'metrics']

/** The dashboard and the paths that administer the cluster. */
const ONLY_ON_MEMBERS: readonly string[] = ['page', 'events', 'instances', 'members', 'backup', 'users', 'user']

/** The parts of the client port that the routes use. */
interface ClientPort {
  readonly replica: Requests
  readonly shards: ShardMap | null
  readonly accounts: Accounts
  readonly access: Access
  readonly diagnostics: Diagnostics
  readonly logger: Logger
  metrics(): PortMetrics
  /** See `ServeOptions.isPrepared`. */
  isPrepared(): boolean
  /** Marks the connection of this request as authenticated. */
  admitted(reply: HttpReply): void
}

/** The HTTP routes of the client port: the key-value API and the operator endpoints. */
export class Routes {
  readonly #port: ClientPort
  readonly #replica: Requests
  readonly #listeners: Subscribers
  /** The number of backups being created or downloaded. */
  #backups = 0
  /** When the last request for the store arrived, in ms of `performance.now`. */
  usedMs: number = Number.NEGATIVE_INFINITY

  constructor(port: ClientPort) {
    this.#port = port
    this.#replica = port.replica
    this.#listeners = new Subscribers(port.replica)
  }

  /** Handles a request. Every request gets a response, however malformed it is. */
  handle(reply: HttpReply): void {
    const { request } = reply
    const { access, accounts } = this.#port
    try {
      const head = readHead(request)
      reply.hasBody = head.hasBody
      if (request.headers.upgrade?.toLowerCase() === 'websocket') throw NO_WEBSOCKET
      access.checkOrigin(head.origin, head.host)
      if (handleCors(head, reply)) return
      if (head.path === CLIENT_PATH) {
        reply.setHeader('Upgrade', 'websocket')
        throw WEBSOCKET_ONLY
      }
      const target = targetOf(head.method, head.path)
      if (reply.connection.isSurplus && !HEALTH_CHECKS.includes(target.name)) throw TOO_MANY_CONNECTIONS
      const isOpen = target.name === 'page' || access.openPaths.includes(target.name)
      const principal = isOpen
        ? accounts.anonymous
        : access.principalOf(request.headers.authorization ?? '', request.socket.remoteAddress ?? '')
      if (principal instanceof Principal) this.#enter(target, reply, head, principal, isOpen)
      else {
        const enter = (principal: Principal) => this.#enter(target, reply, head, principal, isOpen)
        principal.then(enter).catch((error) => reply.fail(error))
      }
    } catch (error) {
      reply.fail(error)
    }
  }

  /** Authorizes and validates an authenticated request, then routes it. Throws if the request is invalid. */
  #enter(target: RouteTarget, reply: HttpReply, head: Head, principal: Principal, isOpen: boolean): void {
    const replica = this.#replica
    const { method, header, hasOptions } = head
    if (reply.connection.isUnauthenticated && (!isOpen || this.#port.accounts.isOpen)) {
      this.#port.admitted(reply)
      // A crowd of expensive requests says nothing about a client that comes for another route.
      reply.connection.account.flow.setKind(`${method} ${target.name}`)
      // The request is handled again in its quantum.
      if (reply.open) reply.connection.inQuantum(reply)
      return
    }
    const { methods, role, isOfStore } = RULES[target.name]
    const needed = target.name === 'members' && method === 'post' ? Role.admin : role
    if (needed !== null && !isOpen) principal.requireRole(needed)
    if (!methods.includes(method)) {
      const allowed = methods.map((method) => method.toUpperCase()).join(', ')
      return reply.refuse(ErrorCode.methodNotAllowed, `method not allowed: must be one of ${allowed}`, {
        Allow: allowed,
      })
    }
    if (replica.follower !== undefined && ONLY_ON_MEMBERS.includes(target.name))
      throw replica.follower.refusal('this path')
    if (isOfStore && localUsers(replica) === null) {
      throw new EpaxosError(
        ErrorCode.notFound,
        'path not found: the state machine of this cluster is not a key-value store',
      )
    }
    if (isOfStore) this.usedMs = performance.now()
    const session = hasOptions ? sessionOf(header) : undefined
    const token = hasOptions ? header('epaxos-token') : ''
    // Validate the token before executing anything: the response merges it with the replica's token.
    if (token !== '' && replica.clusterId !== null) readToken(token, replica.clusterId)
    const maxAgeMs = hasOptions ? maxAgeOf(header('epaxos-max-age-ms')) : 0
    const call = { replica, principal, reply, head, session, token, maxAgeMs }
    // Nothing runs until the request is complete, so that a malformed body cannot contradict the response.
    if (method === 'put' || (method === 'post' && target.name !== 'timer')) this.#route(target, call)
    else reply.read(MAX_IGNORED_BODY_BYTES, () => this.#route(target, call))
  }

  #route(target: RouteTarget, call: HttpCall): void {
    const { reply, head } = call
    const { method, query } = head
    // These routes leave the readiness check to the replica, which still serves reads that need no quorum.
    if (target.name === 'value') {
      if (method === 'put') return putValue(target.key, call)
      return method === 'delete' ? deleteValue(target.key, call) : getValue(target.key, call)
    }
    const isChange = method === 'post' || target.name === 'timer'
    if (isChange && (head.header('if-match') !== '' || head.header('if-none-match') !== ''))
      throw malformed('If-Match and If-None-Match are only valid for PUT and DELETE of /kv/KEY')
    if (target.name === 'collection') return callCollection(target, call)
    if (target.name === 'browse') return browseKey(target.key, call)
    if (target.name === 'keys') return listKeys(call)
    if (target.name === 'timers') return listTimers(call)
    const consistency = target.name === 'call' ? consistencyOf(query) : null
    if (target.name === 'call' && (consistency === 'stale' || consistency === 'min'))
      return callLocal(target.command, consistency, call)
    if (target.name === 'watch') return this.#afterChange(reply, () => this.#watch(call))
    if (target.name === 'instances')
      return void this.#port.diagnostics.histories(reply, instancesOf(target.instance, query))
    const fields = fieldsOf(query, target.name === 'readyz' ? ['for', 'consistency'] : ['consistency'])
    parseConsistency(fields.consistency)
    const isForWrites = fields.for !== undefined
    if (isForWrites && fields.for !== 'writes') throw malformed('invalid for parameter: must be writes')
    if (target.name === 'livez') return reply.json({ live: true })
    if (target.name === 'page') return this.#port.diagnostics.page(reply)
    if (target.name === 'events') return this.#events(call)
    if (target.name === 'status')
      return reply.json({ ...this.#replica.status(), shards: this.#port.shards?.entries ?? [] })
    if (target.name === 'metrics') return void this.#metrics(reply)
    if (target.name === 'members' && method !== 'post') return reply.json(this.#replica.members())
    if (target.name === 'readyz') return this.#whenReady(reply, () => this.#ready(reply, isForWrites))
    if (target.name === 'backup') return this.#whenOperable(reply, () => void this.#backup(call))
    if (target.name === 'members') return this.#whenOperable(reply, () => this.#readChange(call))
    // During a change of epoch, the commands of the remaining routes wait in the replica.
    const { notReady, isChanging } = this.#replica
    const mayBeLocal = call.maxAgeMs > 0 && (target.name === 'transaction' || target.name === 'call')
    if (notReady !== null && !isChanging && !mayBeLocal) return reply.refuse(ErrorCode.notReady, notReady.text)
    if (target.name === 'users') return listUsers(call)
    if (target.name === 'user') return changeUser(target.user, call, this.#port.accounts, this.#port.logger)
    checkNoRead(query)
    if (target.name === 'increment') increment(target.key, call)
    else if (target.name === 'transaction') transact(call)
    else if (target.name === 'timer') changeTimer(target.timer, call)
    else if (target.name === 'call') callFunction(target.command, call)
  }

  /** Calls `serve` now, or when the current change of epoch is over or has taken too long. */
  #afterChange(reply: HttpReply, serve: Resume): void {
    if (!this.#replica.isChanging) return serve(this.#replica.notReady)
    this.#replica.awaitChange((refusal) => {
      try {
        if (reply.open) serve(refusal)
      } catch (error) {
        reply.fail(error)
      }
    }, reply.connection.account)
  }

  #whenReady(reply: HttpReply, serve: () => void): void {
    this.#afterChange(reply, (refusal) => (refusal === null ? serve() : reply.refuse(ErrorCode.notReady, refusal.text)))
  }

  #whenOperable(reply: HttpReply, serve: () => void): void {
    this.#afterChange(reply, (refusal) =>
      blocksOperators(refusal) ? reply.refuse(ErrorCode.notReady, refusal.text) : serve(),
    )
  }

  #readChange({ reply, head }: HttpCall): void {
    checkNoRead(head.query)
    reply.read(MAX_CHANGE_BYTES, (body) => void this.#change(parseChange(body), reply))
  }

  /** With `for=writes`, only replicas that accept writes are ready: for proxies that cannot tell reads from writes. */
  #ready(reply: HttpReply, isForWrites: boolean): void {
    // On 404, HAProxy sends no new connections, but keeps the open ones (`http-check disable-on-404`).
    if (this.#replica.drain.hasBegun) return reply.refuse(ErrorCode.notFound, 'the replica is draining')
    if (!this.#port.isPrepared())
      return reply.refuse(ErrorCode.notReady, 'warming up; client requests are already served')
    const { id, forWrites } = this.#replica
    if (!isForWrites || (id !== null && forWrites.includes(id))) return reply.json({ ready: true })
    // A follower is no target for proxies that send Redis writes.
    if (this.#replica.follower)
      return reply.refuse(ErrorCode.notReady, this.#replica.follower.refusal('all writes').message)
    reply.refuse(ErrorCode.diskFull, 'this replica is not accepting writes, but other replicas are')
  }

  /** Never rejects. The Prometheus library is loaded on first use: it would add 10% to the CPU time of startup. */
  async #metrics(reply: HttpReply): Promise<void> {
    try {
      const { prometheusText } = await import('../../consensus/metrics/prometheus.ts')
      const { id, cluster, version, format, durability, engine, server, journal } = this.#replica.quickStatus()
      const stack = { durability, engine, server, journal: journal ?? 'none' }
      const info = { id: String(id ?? ''), cluster, version, format: String(format), ...stack }
      const metrics = { ...this.#replica.metrics(), ...this.#port.metrics() }
      reply.send(ContentType.metrics, await prometheusText(info, metrics, !this.#port.isPrepared()))
    } catch (error) {
      reply.refuse(ErrorCode.resources, `failed to collect metrics: ${(error as Error).message}`)
    }
  }

  /** Never rejects. */
  async #backup(call: HttpCall): Promise<void> {
    const { reply } = call
    if (this.#backups === MAX_BACKUPS) return reply.refuse(ErrorCode.busy, 'too many concurrent backups')
    this.#backups++
    try {
      const backup = await this.#replica.backup()
      this.#endWith(call)
      const cut = await reply.stream(ContentType.bytes, backup.bytes, backup.pieces)
      backup.close()
      if (cut !== undefined) this.#port.logger.error({ error: cut.message }, 'failed to read backup; download aborted')
    } catch (error) {
      if (error instanceof EpaxosError) reply.fail(error)
      else reply.refuse(ErrorCode.resources, `failed to create backup: ${(error as Error).message}`)
    } finally {
      this.#backups--
    }
  }

  #events(call: HttpCall): void {
    if (!this.#port.diagnostics.isFull) this.#endWith(call)
    void this.#port.diagnostics.events(call.reply)
  }

  #watch(call: HttpCall): void {
    const { reply, head, principal } = call
    const asked = watchOf(head.query, head.header('last-event-id'))
    this.#endWith(call)
    void sendChanges(reply, principal, asked, this.#listeners)
  }

  /** Aborts a streamed response when its user is changed or removed, or its secret is removed. */
  #endWith({ principal, reply }: HttpCall): void {
    if (!reply.open) return
    reply.response.once(
      'close',
      this.#port.accounts.onInvalidated(principal, () => reply.request.socket.destroy()),
    )
  }

  /** Never rejects. The change continues if the client disconnects. */
  async #change({ change, force }: ParsedChange, reply: HttpReply): Promise<void> {
    try {
      reply.json(await this.#replica.change(change, force))
    } catch (error) {
      const isUnknown = error instanceof CommandError && error.outcome === 'unknown'
      if (isUnknown) reply.unknown(error.code, error.message)
      else if (error instanceof EpaxosError) reply.fail(error)
      else reply.unknown(ErrorCode.resources, (error as Error).message)
    }
  }
}
