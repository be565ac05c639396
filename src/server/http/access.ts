import { isIP } from 'node:net'
import { shown } from '../../consensus/base/input.ts'
import { formatAddress, isAnyHost, isLoopback } from '../../consensus/node/base/addresses.ts'
import type { Requests } from '../../consensus/node/base/requests.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type Accounts, isNeverOpen, type Principal } from '../auth/accounts.ts'
import type { HttpReply } from './reply.ts'
import type { Head } from './request.ts'

/** The paths that can be served without authentication: probes and metrics, never keys. */
const OPENABLE: readonly string[] = ['livez', 'readyz', 'metrics']
const OPEN_PATHS: readonly string[] = ['livez', 'readyz']

const LOOPBACK_HOSTS = ['localhost', '127.0.0.1', '[::1]']

/** Access control for the client port: origins, host names and credentials. */
export class Access {
  readonly #origins = new Set<string>()
  readonly #hosts = new Set<string>(['localhost'])
  readonly #host: string
  readonly #scheme: string
  readonly #accounts: Accounts
  readonly #replica: Requests
  /** The paths that need no authentication. */
  readonly openPaths: readonly string[]

  /** Throws an `EpaxosError` with code `configuration` for an invalid origin, or a path that cannot be open. */
  constructor(replica: Requests, accounts: Accounts, host: string, origins: readonly string[], openPaths = OPEN_PATHS) {
    const wrong = openPaths.find((path) => !OPENABLE.includes(path))
    if (wrong !== undefined)
      throw new EpaxosError(
        'configuration',
        `invalid path to serve without authentication: must be one of ${OPENABLE.join(', ')}, got ${wrong}`,
      )
    this.openPaths = openPaths
    this.#host = host
    this.#scheme = replica.security.tls === null ? 'http' : 'https'
    this.#accounts = accounts
    this.#replica = replica
    if (replica.clientUrl !== '') this.#allow(replica.clientUrl.replace(/^ws/, 'http'))
    for (const origin of origins) this.#allow(origin)
  }

  /** Allows the replica's own origins, once the port number is known. */
  listening(port: number): void {
    const host = this.#host
    this.#allow(`${this.#scheme}://${formatAddress({ host, port })}`)
    if (!isLoopback(host) && !isAnyHost(host)) return
    for (const name of LOOPBACK_HOSTS) this.#allow(`${this.#scheme}://${name}:${port}`)
  }

  /**
   * Throws `forbidden` for a request from another origin. The origin is compared with the configured addresses, never
   * with the Host header: after DNS rebinding, a web page sends its own name in both. Such a page sends no Origin on
   * reads, so without a secret the Host must also be a configured name or an IP address.
   */
  checkOrigin(origin: string, host: string): void {
    if (origin !== '' && !this.#origins.has(origin.toLowerCase())) {
      throw new EpaxosError(ErrorCode.forbidden, 'origin not allowed: it must be listed in --allowed-origins')
    }
    if (origin !== '' || this.#accounts.secrets !== null || host === '' || isNeverOpen(this.#replica)) return
    const name = host.toLowerCase().replace(/:\d*$/, '')
    if (isIP(name.replace(/^\[|\]$/g, '')) === 0 && !this.#hosts.has(name)) {
      throw new EpaxosError(
        ErrorCode.forbidden,
        `host ${name} not allowed: without a secret, it must be listed in --allowed-origins`,
      )
    }
  }

  /**
   * Authenticates the Authorization header: `Bearer SECRET`, `Bearer USER:PASSWORD`, or `Basic` with `USER:PASSWORD` in
   * base64. Returns a promise if a password must be hashed. Throws or rejects with an `EpaxosError`, usually
   * `unauthorized`. Responses never challenge for `Basic`: a browser would cache the password and attach it to requests
   * from any page.
   */
  principalOf(authorization: string, address: string): Principal | Promise<Principal> {
    const accounts = this.#accounts
    if (accounts.isOpen) return accounts.anonymous
    const [, scheme = '', encoded = ''] = /^(Bearer|Basic) +(.+)$/i.exec(authorization) ?? []
    const isBasic = scheme.toLowerCase() === 'basic'
    // Node's parser returns each byte of a line as one character.
    const bytes = Buffer.from(encoded, isBasic ? 'base64' : 'latin1')
    const administrator = isBasic ? null : accounts.administrator(bytes)
    if (administrator !== null) return administrator
    const [, name, password] = /^([^:]+):(.*)$/s.exec(bytes.toString()) ?? []
    if (name !== undefined && password !== undefined) {
      return accounts.known(name, password, address) ?? accounts.login(name, password, address)
    }
    const loading = this.#replica.follower?.notReadable
    if (loading) throw new EpaxosError(ErrorCode.notReady, loading.text)
    const why = 'missing or invalid credentials: send Authorization: Bearer SECRET, or Bearer USER:PASSWORD'
    throw new EpaxosError(ErrorCode.unauthorized, accounts.explained(why))
  }

  #allow(text: string): void {
    const url = URL.canParse(text) ? new URL(text) : null
    if (url === null || url.origin === 'null')
      throw new EpaxosError(
        'configuration',
        `invalid origin: must be a URL such as https://example.org, got ${shown(text)}`,
      )
    this.#origins.add(url.origin)
    this.#hosts.add(url.hostname)
  }
}

/** The request headers that CORS allows, besides the safelisted ones. */
const ALLOWED_HEADERS = [
  'Authorization',
  'Content-Type',
  'If-Match',
  'If-None-Match',
  'Last-Event-ID',
  'Epaxos-Session',
  'Epaxos-Request',
  'Epaxos-Acknowledged',
  'Epaxos-Token',
  'Epaxos-Max-Age-Ms',
].join(', ')

const EXPOSED_HEADERS = 'ETag, Epaxos-Token, Epaxos-Age-Ms, Epaxos-Ttl'

/** The max-age of preflight responses; browsers apply a lower cap of their own. */
const PREFLIGHT_MAX_AGE_S = 86_400

/**
 * Adds the CORS headers for a request whose origin has been checked. If the request is a preflight, responds to it and
 * returns true: a preflight carries no credentials and reads no key.
 */
export function handleCors({ method, origin, header }: Head, reply: HttpReply): boolean {
  if (origin === '') return false
  reply.setHeader('Access-Control-Allow-Origin', origin)
  reply.setHeader('Vary', 'Origin')
  if (method !== 'options' || header('access-control-request-method') === '') {
    reply.setHeader('Access-Control-Expose-Headers', EXPOSED_HEADERS)
    return false
  }
  reply.setHeader('Access-Control-Allow-Methods', 'GET, HEAD, PUT, POST, DELETE')
  reply.setHeader('Access-Control-Allow-Headers', ALLOWED_HEADERS)
  reply.setHeader('Access-Control-Max-Age', String(PREFLIGHT_MAX_AGE_S))
  reply.noContent()
  return true
}
